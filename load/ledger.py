"""Records the outcomes of a worker's writes for load.verify, in a few bytes per item.

Invariants: an acknowledged write is counted once. A write without a definite response is counted as unknown. A rejected
write is not counted, because it must have had no effect.

Every update increments its item's `rev`. So regardless of concurrent writers, `rev` must be at least the number of
acknowledged updates, and at most that number plus the unknown updates.
"""

import json
from array import array
from pathlib import Path

# The possible outcomes of an insert.
ABSENT, UNKNOWN, WRITTEN = 0, 1, 2
_COUNT, _STATE = "I", "B"


class Ledger:
    """The write counts of one worker.

    All workers share the first `records` items. The items inserted later are assigned to the workers round-robin.
    """

    def __init__(self, records: int, worker: int, workers: int) -> None:
        self.records, self.worker, self.workers = records, worker, workers
        self.acknowledged = array(_COUNT, bytes(4 * records))
        self.unknown = array(_COUNT, bytes(4 * records))
        self.inserted = array(_STATE)

    def index(self, number: int) -> int:
        """Convert an item number to its index in the count arrays."""
        return number if number < self.records else self.records + (number - self.records) // self.workers

    def number(self, index: int) -> int:
        """Convert an index in the count arrays to its item number."""
        return index if index < self.records else self.records + self.worker + (index - self.records) * self.workers

    def insert(self, number: int, state: int) -> None:
        """Record that an insert was acknowledged (WRITTEN), was rejected (ABSENT) or has an UNKNOWN outcome."""
        position = self.index(number) - self.records
        missing = position + 1 - len(self.inserted)
        if missing > 0:
            self.inserted.frombytes(bytes(missing))
            self.acknowledged.frombytes(bytes(4 * missing))
            self.unknown.frombytes(bytes(4 * missing))
        self.inserted[position] = state

    def update(self, number: int, *, is_known: bool) -> None:
        """Count an update as acknowledged if `is_known`, and otherwise as having an unknown outcome."""
        counts = self.acknowledged if is_known else self.unknown
        counts[self.index(number)] += 1

    def merge(self, other: Ledger) -> None:
        """Add another worker's counts for the initial items, which all workers share."""
        for mine, theirs in ((self.acknowledged, other.acknowledged), (self.unknown, other.unknown)):
            for index in range(self.records):
                if theirs[index]:
                    mine[index] += theirs[index]

    def save(self, path: Path) -> None:
        head = {"records": self.records, "worker": self.worker, "workers": self.workers, "items": len(self.inserted)}
        with path.open("wb") as file:
            file.write(json.dumps(head).encode() + b"\n")
            for part in (self.acknowledged, self.unknown, self.inserted):
                part.tofile(file)

    @classmethod
    def load(cls, path: Path) -> Ledger:
        """Read a ledger written by `save`. Raises ValueError or EOFError if the file is incomplete."""
        with path.open("rb") as file:
            head = json.loads(file.readline())
            made = cls(head["records"], head["worker"], head["workers"])
            made.acknowledged, made.unknown = array(_COUNT), array(_COUNT)
            made.acknowledged.fromfile(file, head["records"] + head["items"])
            made.unknown.fromfile(file, head["records"] + head["items"])
            made.inserted.fromfile(file, head["items"])
            return made
