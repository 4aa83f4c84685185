"""Adds up what the workers tell, second by second. Pure.

Filled by testbed.load.runner; read by cli.load.progress while it runs and for the result at its end. Invariant: a
second is complete when every worker has told it; until then the display may show less than there was, the result never
does.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from testbed.load.recorder import Slice
from testbed.load.result import ALL, Contention, KindTotal, Second
from testbed.load.steps import Steps
from testbed.load.transfers import CANCELLED

SHARES = (0.5, 0.9, 0.99, 0.999)
# The kinds of operation that another transaction may cancel.
TRANSACTIONS = ("transfer", "transact_get")


# Histograms of single seconds are large: older ones become rows of figures. No worker is that far behind the others.
SECONDS_KEPT = 10


class Totals:
    """The whole run so far."""

    def __init__(self, steps: Steps | None = None) -> None:
        """`steps`: what the workload's hot items are when."""
        self._steps = steps
        # Transactions by step and kind.
        self._by_step: dict[tuple[int, str], Slice] = {}
        self._measured: dict[str, Slice] = {}
        self._recent: dict[int, dict[str, Slice]] = {}
        self._rows: dict[tuple[int, str], Second] = {}

    def add(self, event: Mapping[str, Any]) -> None:
        """One second of one worker."""
        second = event["second"]
        kinds = self._recent.setdefault(second, {})
        for kind, document in event["kinds"].items():
            reported = Slice.from_json(document)
            kinds.setdefault(kind, Slice()).add(reported)
            if second >= 0:
                self._measured.setdefault(kind, Slice()).add(reported)
                if self._steps is not None and kind in TRANSACTIONS:
                    self._by_step.setdefault((self._steps.index(second), kind), Slice()).add(reported)
        newest = max(self._recent)
        for old in [one for one in self._recent if one < newest - SECONDS_KEPT]:
            self._condense(old)

    def _condense(self, number: int) -> None:
        for kind, one in with_total(self._recent.pop(number)).items():
            row, before = _second(number, kind, one), self._rows.get((number, kind))
            self._rows[number, kind] = row if before is None else _joined(before, row)

    def last(self, seconds: int) -> dict[str, Slice]:
        """The newest seconds: each kind, and all kinds together."""
        found: dict[str, Slice] = {}
        for number in sorted(self._recent)[-seconds:]:
            for kind, one in self._recent[number].items():
                found.setdefault(kind, Slice()).add(one)
        return with_total(found)

    def summary(self, elapsed_s: float) -> tuple[KindTotal, ...]:
        """The measured part: `elapsed_s` seconds without the warm-up.

        Rates are of what was answered within them. An open loop that is late goes on a little; its latencies count.
        """
        in_time: Counter[str] = Counter()
        for one in self.series():
            if 0 <= one.second < elapsed_s:
                in_time[one.kind] += one.done
        return tuple(
            kind_total(kind, one, elapsed_s, in_time[kind]) for kind, one in with_total(self._measured).items()
        )

    def contention(self) -> tuple[Contention, ...]:
        """What became of transactions with each share of hot items."""
        steps = self._steps
        if steps is None:
            return ()
        return tuple(
            _contention(kind, steps.shares[index], steps.length_s(index), one)
            for (index, kind), one in sorted(self._by_step.items(), key=lambda item: (item[0][1], item[0][0]))
        )

    def series(self) -> tuple[Second, ...]:
        """Every second of every kind, and of all together."""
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
    """The kinds in order, and all of them as the last."""
    total = Slice()
    for one in kinds.values():
        total.add(one)
    return dict(sorted(kinds.items())) | {ALL: total}


def _joined(first: Second, second: Second) -> Second:
    """Two parts of one second, of which one came very late: its percentiles are those of the larger part."""
    larger = max(first, second, key=lambda one: one.done)
    return replace(
        larger,
        done=first.done + second.done,
        failed=first.failed + second.failed,
        throttled=first.throttled + second.throttled,
        retried=first.retried + second.retried,
        max_ms=max(first.max_ms, second.max_ms),
    )


def kind_total(kind: str, one: Slice, elapsed_s: float, in_time: int | None = None) -> KindTotal:
    """A row of the result; `in_time`: how many of them count for the rate, without it all."""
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
    )
