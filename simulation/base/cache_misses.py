"""Chooses the seeds in which rows keep dropping out of the cache, so that requests wait for disk reads."""

import random
from typing import NamedTuple

# Applies to the seeds with cache misses.
_HANG_PROBABILITY = 0.5


class CacheMisses(NamedTuple):
    """The longest time that a read of a working disk takes, and how long its rows stay cached at most."""

    read_s: float
    cached_ms: int
    # Whether one of the faults is that reads hang.
    may_hang: bool = False


def cache_misses_of(seed: int) -> CacheMisses | None:
    """Return None for two thirds of the seeds, in which all rows are always cached."""
    draw = random.Random(f"{seed}/cache misses")
    if draw.random() >= 1 / 3:
        return None
    read_s = draw.choice((0.002, 0.02, 0.1))
    return CacheMisses(read_s, int(read_s * draw.choice((20_000, 100_000))), may_hang=draw.random() < _HANG_PROBABILITY)
