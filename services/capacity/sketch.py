"""Finds the heaviest keys of a stream in bounded memory, by the Space-Saving algorithm. Pure.

Invariant: a key's weight is never overestimated, so uniform load never makes a key look hot. It is underestimated by at
most the total weight divided by the number of keys that are kept.
"""

import random
from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil
from operator import attrgetter
from typing import Final

from router.capacity.usage import Sample, Usage

KEYS_MAX: Final = 128
# The sample limit per drain. Each table is sampled separately, so the cost would grow with the number of busy tables.
SAMPLES_MAX: Final = 1536
# Python's memory use for an entry (excluding the bytes of its key), and for an empty sketch.
_ENTRY_BYTES: Final = 320
_SKETCH_BYTES: Final = 200


@dataclass(slots=True)
class Entry:
    """A key tracked by a sketch. Contains user data."""

    # An arbitrary sample of the key.
    sample: Sample
    # The weight counted since the key entered the sketch.
    weight: float
    # An upper bound on the key's true weight.
    bound: float


def _entry_bytes(sample: Sample) -> int:
    return _ENTRY_BYTES + len(sample.key) + len(sample.attributes_json)


class Sketch:
    """A Space-Saving sketch. It grows to twice KEYS_MAX keys and then evicts half, which is cheaper than one by one."""

    __slots__ = ("_entries", "_floor", "size_bytes", "total")

    def __init__(self) -> None:
        self._entries: dict[bytes, Entry] = {}
        # An upper bound on the weight of any key that is not tracked.
        self._floor = 0.0
        self.total = 0.0
        self.size_bytes = _SKETCH_BYTES

    def add(self, identity: bytes, sample: Sample) -> None:
        """Count a sample. Samples with equal identities are the same key."""
        weight = sample.weight
        self.total += weight
        entry = self._entries.get(identity)
        if entry is None:
            self._entries[identity] = Entry(sample, weight, self._floor + weight)
            self.size_bytes += _entry_bytes(sample)
            if len(self._entries) > 2 * KEYS_MAX:
                self.trim(KEYS_MAX)
        else:
            entry.weight += weight
            entry.bound += weight

    def trim(self, keys_max: int) -> None:
        if len(self._entries) > keys_max:
            ranked = sorted(self._entries.items(), key=lambda pair: pair[1].bound, reverse=True)
            self._floor = ranked[keys_max][1].bound
            self._entries = dict(ranked[:keys_max])
            self.size_bytes = _SKETCH_BYTES + sum([_entry_bytes(entry.sample) for entry in self._entries.values()])

    def heaviest(self) -> list[Entry]:
        return sorted(self._entries.values(), key=attrgetter("weight"), reverse=True)


def downsample(usages: Sequence[Usage], rng: random.Random) -> None:
    """If there are more than SAMPLES_MAX samples in total, keep a random subset and scale up its weights."""
    samplers = [sampler for usage in usages for sampler in (usage.keys, usage.throttled_keys) if sampler.samples]
    total = sum([len(sampler.samples) for sampler in samplers])
    if total <= SAMPLES_MAX:
        return
    for sampler in samplers:
        count = len(sampler.samples)
        kept = rng.sample(sampler.samples, ceil(count * SAMPLES_MAX / total))
        sampler.samples = [Sample(one.key, one.attributes_json, one.weight * count / len(kept)) for one in kept]
