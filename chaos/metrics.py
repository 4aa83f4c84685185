"""Computes chart samples, totals and gaps from the clients' operations. Pure.

A gap is a period without a successful request. Gaps are measured between the responses to probes that are sent at a
fixed rate (chaos.workloads.probes), so a hanging request cannot hide one.
"""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import TypedDict

from chaos.clients.log import CallOutcome, Operation
from chaos.result import Event, FaultSpan, Gap, Move, Sample, Total
from testbed.harness.observations import OUTAGES, REQUEST_FAULT
from testbed.histories.percentiles import percentile
from topology.status.raft_events import EventLine

SAMPLE_S = 0.25
# A fault's effect can outlast it, because its victims must reconnect, catch up and regain leadership.
AFTERMATH_S = 3.0
# The cause of a gap can precede it, because the last response was still on its way to the client.
CAUSE_S = 0.25
KINDS = ("write", "read", "eventual")


def samples(operations: Iterable[Operation]) -> list[Sample]:
    """Group the operations by kind and by the SAMPLE_S interval in which they ended."""
    slices: dict[tuple[int, str], list[Operation]] = defaultdict(list)
    for operation in operations:
        slices[int(operation.ended_s // SAMPLE_S), operation.kind].append(operation)
    found = []
    for (number, kind), ended in sorted(slices.items()):
        at_s, throttled = round(number * SAMPLE_S, 3), sum(one.is_throttled for one in ended)
        found.append(Sample(at_s=at_s, width_s=SAMPLE_S, kind=kind, throttled=throttled, **_statistics(ended)))
    return found


def totals(operations: Sequence[Operation]) -> list[Total]:
    kinds = (*KINDS, *sorted({operation.kind for operation in operations} - set(KINDS)))
    by_kind = {kind: [operation for operation in operations if operation.kind == kind] for kind in kinds}
    return [Total(kind=kind, **_statistics(own)) for kind, own in by_kind.items() if own]


def with_requests(move: Move, operations: Iterable[Operation]) -> Move:
    """Return a copy of `move` with statistics of the requests that were in flight during the move."""
    during = [one for one in operations if one.began_s <= move.ended_s and one.ended_s >= move.began_s]
    figures = _statistics(during)
    failed = figures["failed"] + figures["unknown"] + figures["not_sent"]
    return replace(move, requests=len(during), failed_requests=failed, p99_ms=figures["p99_ms"])


class _Statistics(TypedDict):
    """The fields that Sample and Total share."""

    ok: int
    failed: int
    unknown: int
    not_sent: int
    p50_ms: float
    p99_ms: float
    max_ms: float


def _statistics(operations: Iterable[Operation]) -> _Statistics:
    failed = unknown = not_sent = 0
    times = []
    for operation in operations:
        if operation.is_cancelled:
            continue
        if operation.outcome is CallOutcome.OK:
            times.append((operation.ended_s - operation.began_s) * 1000)
        elif not operation.was_sent:
            not_sent += 1
        elif operation.outcome is CallOutcome.FAILED:
            failed += 1
        else:
            unknown += 1
    times.sort()
    return _Statistics(
        ok=len(times),
        failed=failed,
        unknown=unknown,
        not_sent=not_sent,
        p50_ms=round(percentile(times, 0.5), 2),
        p99_ms=round(percentile(times, 0.99), 2),
        max_ms=round(times[-1] if times else 0.0, 2),
    )


def gaps(
    operations: Iterable[Operation], faults: Sequence[FaultSpan], led_by_victims: Mapping[int, frozenset[int]]
) -> list[Gap]:
    """Return the longest gap between successful probes, for each fault, kind of request and partition.

    A fault's time includes its aftermath (see `is_charged`). Only probes count, because the other clients stop sending
    while they wait for a response. A partition in which no probe succeeded still gets a row, so that it does not look
    unprobed. Each key is measured separately and the longest gap counts, because a split may separate the keys.

    `led_by_victims` maps a fault's index to the partitions that the fault's victims led when the fault began.
    """
    probes: dict[tuple[str, int, str], list[Operation]] = defaultdict(list)
    for operation in operations:
        if operation.is_probe:
            probes[operation.kind, operation.partition, operation.key].append(operation)
    periods: dict[tuple[int, str, int], list[tuple[float, float]]] = defaultdict(list)
    for (kind, partition, _), own in probes.items():
        sent = sorted(probe.began_s for probe in own)
        successes = sorted(probe.ended_s for probe in own if probe.outcome is CallOutcome.OK)
        # A gap that no success ends lasts as long as the key was probed, and likewise for its start.
        edges = [sent[0], *successes, max(probe.ended_s for probe in own)]
        for number, fault in enumerate(faults):
            periods[number, kind, partition].append(_longest_gap(fault, faults, sent, edges))
    found = []
    for (number, kind, partition), by_key in sorted(periods.items()):
        length_s, began_s = max(by_key)
        ms, led = round(length_s * 1000, 1), partition in led_by_victims.get(number, ())
        found.append(Gap(kind=kind, partition=partition, fault=number, ms=ms, led_by_victim=led, began_s=began_s))
    return found


def _longest_gap(
    fault: FaultSpan, faults: Sequence[FaultSpan], sent: Sequence[float], edges: Sequence[float]
) -> tuple[float, float]:
    """Return the length and the start of the longest gap of one key that is charged to `fault`."""
    from_s, to_s = max(fault.began_s, edges[0]), min(fault.ended_s + AFTERMATH_S, edges[-1])
    for length_s, began_s in sorted(_intervals(edges, from_s, to_s), reverse=True):
        # After a success, nothing is known to be wrong until the next probe is sent.
        following = bisect_left(sent, began_s)
        onset_s = sent[following] if following < len(sent) else began_s
        if is_charged(fault, faults, onset_s, began_s + length_s):
            return length_s, round(began_s, 3)
    return 0.0, fault.began_s


def is_charged(fault: FaultSpan, faults: Sequence[FaultSpan], began_s: float, ended_s: float) -> bool:
    """Whether a gap or lock that overlaps `fault` or its aftermath counts against that fault.

    It counts against the faults that were active or, if there were none, against the one that healed last.
    """
    is_superseded = any(other.began_s < ended_s and other.ended_s > fault.ended_s for other in faults)
    return began_s <= fault.ended_s or not is_superseded


def gap_events(
    gap: Gap | None, lines: Iterable[EventLine], zero_unix_s: float, founder_of: Callable[[int], int]
) -> tuple[Event, ...]:
    """Return the Raft events during `gap`, of its partition and of those that were split from it."""
    if gap is None or gap.began_s is None:
        return ()
    events = []
    for line in lines:
        at_s = round(line.at_s - zero_unix_s, 3)
        if founder_of(line.partition) == gap.partition and -CAUSE_S <= at_s - gap.began_s <= gap.ms / 1000:
            where = "" if line.partition == gap.partition else f" (partition {line.partition})"
            events.append(Event(at_s=at_s, kind=line.kind, text=line.text + where))
    return tuple(events)


def unexplained(observed: Iterable[FaultSpan], injected: Sequence[FaultSpan]) -> tuple[FaultSpan, ...]:
    """Return the observed faults, without the outages and request faults that the scenario caused."""
    found = []
    for span in observed:
        active = [fault for fault in injected if fault.began_s <= span.ended_s and span.began_s <= fault.ended_s]
        names = {fault.name for fault in active}
        are_victims = "kill_region" in names or not set(span.victims).difference(*(fault.victims for fault in active))
        if not ((span.name in OUTAGES and are_victims) or (span.name == REQUEST_FAULT and "request" in names)):
            found.append(span)
    return tuple(found)


def slowest_writes(
    operations: Sequence[Operation], faults: Sequence[FaultSpan], led_by_victims: Mapping[int, frozenset[int]]
) -> dict[int, float]:
    """Map each fault's index to the p99 write latency (ms) of the slowest partition that its victims led.

    Only writes during the fault count. A fault is omitted if none of them succeeded.
    """
    found = {}
    for number, fault in enumerate(faults):
        times: dict[int, list[float]] = defaultdict(list)
        led = led_by_victims.get(number, frozenset())
        for one in operations:
            is_inside = fault.began_s <= one.began_s and one.ended_s <= fault.ended_s
            if is_inside and one.kind == "write" and one.outcome is CallOutcome.OK and one.partition in led:
                times[one.partition].append((one.ended_s - one.began_s) * 1000)
        if times:
            found[number] = max(percentile(sorted(own), 0.99) for own in times.values())
    return found


def longest_s(moments: Sequence[float], from_s: float, to_s: float) -> float:
    return max((length_s for length_s, _ in _intervals(moments, from_s, to_s)), default=0.0)


def _intervals(moments: Sequence[float], from_s: float, to_s: float) -> list[tuple[float, float]]:
    """Return the length and start of each interval between sorted `moments` that overlaps `from_s` to `to_s`.

    An interval that is open at either end is cut off at the period's boundary.
    """
    begin, end = bisect_right(moments, from_s), bisect_left(moments, to_s)
    edges = [moments[begin - 1] if begin else from_s, *moments[begin:end], moments[end] if end < len(moments) else to_s]
    return [(later - earlier, earlier) for earlier, later in pairwise(edges)]
