"""Finds the heaviest keys of a stream in bounded memory, by the Space-Saving algorithm. Pure.

Invariant: the weight of a listed key is never too high, and too low by at most the total divided by the number of keys
that are kept. Uniform load therefore never makes a key look hot.
"""

from __future__ import annotations

from dataclasses import dataclass
from operator import attrgetter
from typing import Final

from router.capacity.usage import Sample

KEYS_MAX: Final = 128
# What Python needs for an entry, without the bytes of its key.
_ENTRY_BYTES: Final = 320


@dataclass(slots=True)
class Entry:
    """A key of a sketch. It is user data."""

    # Any one sample of the key.
    sample: Sample
    # What was counted since the key entered the sketch.
    weight: float
    # The most that its true weight can be.
    bound: float


class Sketch:
    """Holds more than KEYS_MAX keys only between `add` and the next `trim`, which makes eviction cheap."""

    __slots__ = ("_entries", "_floor", "size_bytes", "total")

    def __init__(self) -> None:
        self._entries: dict[bytes, Entry] = {}
        # The most that a key which is not listed can weigh.
        self._floor = 0.0
        self.total = 0.0
        # As of the last `trim`.
        self.size_bytes = 0

    def add(self, identity: bytes, sample: Sample) -> None:
        """Count a sample. Samples with equal identities are the same key."""
        weight = sample.weight
        self.total += weight
        entry = self._entries.get(identity)
        if entry is None:
            self._entries[identity] = Entry(sample, weight, self._floor + weight)
        else:
            entry.weight += weight
            entry.bound += weight

    def trim(self, keys_max: int = KEYS_MAX) -> None:
        """Evict the keys that are least likely to be hot."""
        if len(self._entries) > keys_max:
            ranked = sorted(self._entries.items(), key=lambda pair: pair[1].bound, reverse=True)
            self._floor = ranked[keys_max][1].bound
            self._entries = dict(ranked[:keys_max])
        samples = [entry.sample for entry in self._entries.values()]
        self.size_bytes = sum([_ENTRY_BYTES + len(one.key) + len(one.attributes_json) for one in samples])

    def heaviest(self) -> list[Entry]:
        """All entries, the heaviest first."""
        return sorted(self._entries.values(), key=attrgetter("weight"), reverse=True)
