"""Records a worker's latencies and errors for each second. No I/O.

Each completed second is sent to load.totals as one JSON document. Invariant: every operation is counted either
in the latencies or as an error.
"""

import math
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from load.histogram import Latencies
from load.throttling import UNPROCESSED

DONE_IN_PART = "batch done in part"
_COUNTERS = ("errors", "throttled", "other_errors", "retried")


@dataclass(slots=True)
class Slice:
    """The latencies and error counts of one kind of operation, for one second or summed over several."""

    latencies: Latencies = field(default_factory=Latencies)
    # Failed operations, by DynamoDB error code or, if there was no response, by connection error.
    errors: Counter[str] = field(default_factory=Counter)
    # `errors` split in two: throttled operations by reason, and all other failures by code.
    throttled: Counter[str] = field(default_factory=Counter)
    other_errors: Counter[str] = field(default_factory=Counter)
    # Throttled attempts that the SDK retried, by reason. They are not operations.
    retried: Counter[str] = field(default_factory=Counter)
    unprocessed_items: int = 0
    # The failed operations that may have taken effect.
    unknown: int = 0

    def to_json(self) -> dict[str, Any]:
        """Encode the slice for the pipe to the parent process."""
        counts = {name: getattr(self, name) for name in (*_COUNTERS, "unprocessed_items", "unknown")}
        return {"latencies": self.latencies.encode() if self.latencies.count else "", **counts}

    @classmethod
    def from_json(cls, document: dict[str, Any]) -> Slice:
        text = document["latencies"]
        return cls(
            latencies=Latencies.decode(text) if text else Latencies(),
            unprocessed_items=document["unprocessed_items"],
            unknown=document["unknown"],
            **{name: Counter(document[name]) for name in _COUNTERS},
        )

    def add(self, other: Slice) -> None:
        self.latencies.add(other.latencies)
        self.unprocessed_items += other.unprocessed_items
        self.unknown += other.unknown
        for name in _COUNTERS:
            getattr(self, name).update(getattr(other, name))


class Recorder:
    """Counts operations by the second in which they ended. Warm-up seconds, before `measured_from_s`, are negative."""

    def __init__(self, measured_from_s: float, seconds: float = math.inf) -> None:
        self._from_s = measured_from_s
        self._seconds = seconds
        self._slices: dict[int, dict[str, Slice]] = {}

    def _slice(self, kind: str, ended_s: float) -> Slice:
        at_s = ended_s - self._from_s
        # If the run ends within a second, later operations must not raise the rate of that second.
        second = math.floor(at_s if at_s < self._seconds else max(at_s, math.ceil(self._seconds)))
        kinds = self._slices.setdefault(second, {})
        found = kinds.get(kind)
        if found is None:
            found = kinds[kind] = Slice()
        return found

    def done(self, kind: str, due_s: float, ended_s: float) -> None:
        """Record the latency of a successful operation, measured from the time when it was due."""
        self._slice(kind, ended_s).latencies.record(ended_s - due_s)

    def failed(
        self, kind: str, ended_s: float, code: str, throttling_reason: str = "", *, is_unknown: bool = False
    ) -> None:
        """Count a failed operation under its error code, and also under its throttling reason if it has one."""
        found = self._slice(kind, ended_s)
        found.errors[code] += 1
        found.unknown += is_unknown
        if throttling_reason:
            found.throttled[throttling_reason] += 1
        else:
            found.other_errors[code] += 1

    def done_in_part(self, kind: str, ended_s: float, unprocessed_items: int) -> None:
        """Count a batch that returned unprocessed items as a throttled operation."""
        self.failed(kind, ended_s, DONE_IN_PART, UNPROCESSED)
        self._slice(kind, ended_s).unprocessed_items += unprocessed_items

    def retried(self, kind: str, now_s: float, reason: str) -> None:
        """Count a throttled attempt that the driver is retrying."""
        self._slice(kind, now_s).retried[reason] += 1

    def take(self, before_s: float) -> list[dict[str, Any]]:
        """Remove and return the seconds that had ended by `before_s`, oldest first."""
        over = sorted(second for second in self._slices if self._from_s + second + 1 <= before_s)
        return [
            {"second": second, "kinds": {kind: one.to_json() for kind, one in self._slices.pop(second).items()}}
            for second in over
        ]
