"""What a worker was told about its writes, compactly: a few bytes an item. Pure but for its file.

Filled by testbed.load.client, judged by testbed.load.verify. Invariants: an acknowledged write is counted once; one
without a clear answer is counted as unknown, which may have happened or not; what was refused is not counted, for it
must not have happened.

Every update adds 1 to its item's `rev`. So the item must hold at least the acknowledged ones, and at most these and the
unknown ones, whoever wrote at the same time.
"""

from __future__ import annotations

import json
from array import array
from pathlib import Path

# States of an item that a worker has inserted.
ABSENT, UNKNOWN, WRITTEN = 0, 1, 2
_COUNT, _STATE = "I", "B"


class Ledger:
    """One worker's. Items up to `records` were there before; of the others this worker owns every `workers`th."""

    def __init__(self, records: int, worker: int, workers: int) -> None:
        self.records, self.worker, self.workers = records, worker, workers
        self.acknowledged = array(_COUNT, bytes(4 * records))
        self.unknown = array(_COUNT, bytes(4 * records))
        self.inserted = array(_STATE)

    def index(self, number: int) -> int:
        """Where an item is in the counts."""
        return number if number < self.records else self.records + (number - self.records) // self.workers

    def number(self, index: int) -> int:
        """The item at an index."""
        return index if index < self.records else self.records + self.worker + (index - self.records) * self.workers

    def insert(self, number: int, state: int) -> None:
        """An insert was answered (WRITTEN), refused (ABSENT) or neither (UNKNOWN)."""
        position = self.index(number) - self.records
        missing = position + 1 - len(self.inserted)
        if missing > 0:
            self.inserted.frombytes(bytes(missing))
            self.acknowledged.frombytes(bytes(4 * missing))
            self.unknown.frombytes(bytes(4 * missing))
        self.inserted[position] = state

    def update(self, number: int, *, is_known: bool) -> None:
        """An update was acknowledged, or may have happened."""
        counts = self.acknowledged if is_known else self.unknown
        counts[self.index(number)] += 1

    def merge(self, other: Ledger) -> None:
        """Add what another worker knows of the items that all write."""
        for mine, theirs in ((self.acknowledged, other.acknowledged), (self.unknown, other.unknown)):
            for index in range(self.records):
                if theirs[index]:
                    mine[index] += theirs[index]

    def save(self, path: Path) -> None:
        """Write it for `load`."""
        head = {"records": self.records, "worker": self.worker, "workers": self.workers, "items": len(self.inserted)}
        with path.open("wb") as file:
            file.write(json.dumps(head).encode() + b"\n")
            for part in (self.acknowledged, self.unknown, self.inserted):
                part.tofile(file)

    @classmethod
    def load(cls, path: Path) -> Ledger:
        """What `save` has written. Raises ValueError or EOFError when it is not whole."""
        with path.open("rb") as file:
            head = json.loads(file.readline())
            made = cls(head["records"], head["worker"], head["workers"])
            made.acknowledged, made.unknown = array(_COUNT), array(_COUNT)
            made.acknowledged.fromfile(file, head["records"] + head["items"])
            made.unknown.fromfile(file, head["records"] + head["items"])
            made.inserted.fromfile(file, head["items"])
            return made
