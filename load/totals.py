"""Sums the per-second reports of all workers, for the progress display and the result. No I/O.

Invariant: a rate divides only the operations that ended within a period by the length of that period.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from load.recorder import Slice
from load.result import ALL, Contention, KindTotal, Second, count_not_sent
from load.steps import Steps
from load.transfers import CANCELLED

SHARES = (0.5, 0.9, 0.99, 0.999)
# The kinds of operation that can be cancelled by a conflicting transaction.
TRANSACTIONS = ("transfer", "transact_get")


# Histograms are large, so seconds older than this are reduced to summary rows. No worker should lag this far.
SECONDS_KEPT = 10


class Totals:
    def __init__(self, steps: Steps | None = None) -> None:
        """`steps` gives the fraction of hot items over time, if the workload varies it."""
        self._steps = steps
        # Transaction statistics by (step index, kind).
        self._by_step: dict[tuple[int, str], Slice] = {}
        self._measured: dict[str, Slice] = {}
        self._recent: dict[int, dict[str, Slice]] = {}
        self._rows: dict[tuple[int, str], Second] = {}

    def add(self, event: Mapping[str, Any]) -> None:
        """Add one worker's report for one second."""
        second = event["second"]
        kinds = self._recent.setdefault(second, {})
        for kind, document in event["kinds"].items():
            reported = Slice.from_json(document)
            kinds.setdefault(kind, Slice()).add(reported)
            if second >= 0:
                self._measured.setdefault(kind, Slice()).add(reported)
                if self._steps is not None and kind in TRANSACTIONS and second < self._steps.whole_seconds:
                    self._by_step.setdefault((self._steps.index(second), kind), Slice()).add(reported)
        newest = max(self._recent)
        for old in [one for one in self._recent if one < newest - SECONDS_KEPT]:
            self._condense(old)

    def end_early(self, elapsed_s: float) -> None:
        """Note that the run is being interrupted after `elapsed_s` measured seconds."""
        if self._steps is not None:
            self._steps.whole_seconds = min(self._steps.whole_seconds, int(elapsed_s))

    def _condense(self, number: int) -> None:
        for kind, one in with_total(self._recent.pop(number)).items():
            row, before = _second(number, kind, one), self._rows.get((number, kind))
            self._rows[number, kind] = row if before is None else _joined(before, row)

    def during(self, seconds: range) -> dict[str, Slice]:
        """Return the sums over some recent seconds, for each kind and in total."""
        found: dict[str, Slice] = {}
        for number in seconds:
            for kind, one in self._recent.get(number, {}).items():
                found.setdefault(kind, Slice()).add(one)
        return with_total(found)

    def summary(self, elapsed_s: float) -> tuple[KindTotal, ...]:
        """Return the totals for the `elapsed_s` measured seconds, excluding the warm-up.

        Rates count only the operations that completed within that time. Latencies also include those of an open loop's
        overdue operations, which complete afterwards.
        """
        in_time: Counter[str] = Counter()
        for one in self.series():
            if 0 <= one.second < elapsed_s:
                in_time[one.kind] += one.done
        return tuple(
            kind_total(kind, one, elapsed_s, in_time[kind]) for kind, one in with_total(self._measured).items()
        )

    def contention(self) -> tuple[Contention, ...]:
        """Return the transaction statistics for each fraction of hot items."""
        steps = self._steps
        if steps is None:
            return ()
        return tuple(
            _contention(kind, steps.shares[index], steps.length_s(index), one)
            for (index, kind), one in sorted(self._by_step.items(), key=lambda item: (item[0][1], item[0][0]))
        )

    def series(self) -> tuple[Second, ...]:
        """Return one row per second for each kind, and for the total over all kinds."""
        for number in list(self._recent):
            self._condense(number)
        return tuple(one for _, one in sorted(self._rows.items(), key=lambda item: (item[0][0], item[0][1] == ALL)))


def _contention(kind: str, hot_items: float, seconds: int, one: Slice) -> Contention:
    p50, p99 = one.latencies.percentiles_ms((0.5, 0.99))
    return Contention(
        kind=kind,
        hot_items=hot_items,
        seconds=seconds,
        done=one.latencies.count,
        cancelled=one.other_errors[CANCELLED],
        failed=one.errors.total() - one.other_errors[CANCELLED],
        throttled=one.throttled.total(),
        p50_ms=p50,
        p99_ms=p99,
    )


def with_total(kinds: Mapping[str, Slice]) -> dict[str, Slice]:
    """Return the slices sorted by kind, followed by their sum under the key ALL."""
    total = Slice()
    for one in kinds.values():
        total.add(one)
    return dict(sorted(kinds.items())) | {ALL: total}


def _joined(first: Second, second: Second) -> Second:
    """Merge a second's row with a report that arrived very late. The percentiles are taken from the larger part."""
    larger = max(first, second, key=lambda one: one.done)
    return replace(
        larger,
        done=first.done + second.done,
        failed=first.failed + second.failed,
        throttled=first.throttled + second.throttled,
        retried=first.retried + second.retried,
        not_sent=first.not_sent + second.not_sent,
        unknown=first.unknown + second.unknown,
        max_ms=max(first.max_ms, second.max_ms),
    )


def kind_total(kind: str, one: Slice, elapsed_s: float, in_time: int | None = None) -> KindTotal:
    """Summarize a slice as a result row.

    The rate is based on `in_time`, the number of operations that succeeded within `elapsed_s`. By default it is based
    on all successful operations.
    """
    latencies = one.latencies
    counted = latencies.count if in_time is None else in_time
    p50, p90, p99, p999 = latencies.percentiles_ms(SHARES)
    return KindTotal(
        kind=kind,
        done=latencies.count,
        per_s=round(counted / elapsed_s, 2) if elapsed_s > 0 else 0.0,
        mean_ms=round(latencies.mean_ms, 3),
        p50_ms=p50,
        p90_ms=p90,
        p99_ms=p99,
        p999_ms=p999,
        max_ms=latencies.max_ms,
        errors=dict(one.errors.most_common()),
        throttled=dict(one.throttled.most_common()),
        other_errors=dict(one.other_errors.most_common()),
        retried=dict(one.retried.most_common()),
        unprocessed_items=one.unprocessed_items,
        histogram=latencies.encode() if latencies.count else "",
    )


def _second(number: int, kind: str, one: Slice) -> Second:
    p50, p99 = one.latencies.percentiles_ms((0.5, 0.99))
    return Second(
        second=number,
        kind=kind,
        done=one.latencies.count,
        failed=one.errors.total(),
        p50_ms=p50,
        p99_ms=p99,
        max_ms=one.latencies.max_ms,
        throttled=one.throttled.total(),
        retried=one.retried.total(),
        not_sent=count_not_sent(one.errors),
        unknown=one.unknown,
    )
