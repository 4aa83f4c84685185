"""Computes chart samples, totals and gaps from the clients' operations. Pure.

A gap is a period without a successful request. Gaps are measured between the responses to probes that are sent at a
fixed rate (chaos.workloads.probes), so a hanging request cannot hide one.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import TypedDict

from chaos.clients.log import CallOutcome, Operation
from chaos.result import FaultSpan, Gap, Move, Sample, Total
from testbed.histories.percentiles import percentile

SAMPLE_S = 0.25
# A fault's effect can outlast it, because its victims must reconnect, catch up and regain leadership.
AFTERMATH_S = 3.0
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
    return replace(move, requests=len(during), failed_requests=len(during) - figures["ok"], p99_ms=figures["p99_ms"])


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

    A fault's time includes its aftermath. Only probes count, because the other clients stop sending while they wait for
    a response. A partition in which no probe succeeded still gets a row, so that it does not look unprobed. Each key is
    measured separately and the longest gap counts, because a split may separate a partition's keys.

    `led_by_victims` maps a fault's index to the partitions that the fault's victims led when the fault began.
    """
    successes: dict[tuple[str, int], dict[str, list[float]]] = defaultdict(dict)
    for operation in operations:
        if operation.is_probe:
            moments = successes[operation.kind, operation.partition].setdefault(operation.key, [])
            if operation.outcome is CallOutcome.OK:
                moments.append(operation.ended_s)
    for by_key in successes.values():
        for moments in by_key.values():
            moments.sort()
    return [
        Gap(
            kind=kind,
            partition=partition,
            fault=number,
            ms=round(
                max(longest_s(one, fault.began_s, fault.ended_s + AFTERMATH_S) for one in keys.values()) * 1000, 1
            ),
            led_by_victim=partition in led_by_victims.get(number, frozenset()),
        )
        for number, fault in enumerate(faults)
        for (kind, partition), keys in sorted(successes.items())
    ]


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
    """Return the longest interval between consecutive sorted `moments` that overlaps the period `from_s` to `to_s`.

    An interval that is open at either end is cut off at the period's boundary.
    """
    begin = max(0, bisect_right(moments, from_s) - 1)
    end = bisect_left(moments, to_s)
    inside = list(moments[begin : end + 1])
    if not inside:
        return to_s - from_s
    longest = max((later - earlier for earlier, later in pairwise(inside)), default=0.0)
    before = max(0.0, inside[0] - from_s)
    after = max(0.0, to_s - inside[-1]) if end >= len(moments) else 0.0
    return max(longest, before, after)
