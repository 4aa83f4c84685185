"""Which item the next operation is about: uniform, zipfian, latest, hotspot and hotkey choices. Pure.

Used by testbed.load.generator. A position is a rank among the items that exist, 0 the oldest. Invariants: randomness is
an argument; every choice is one of 0 to count - 1, also while `count` grows.

The distributions are those of YCSB's core package (Cooper et al., "Benchmarking Cloud Serving Systems with YCSB",
2010); the zipfian one is drawn as in Gray et al., "Quickly Generating Billion-Record Synthetic Databases" (1994).
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Protocol

ZIPFIAN_CONSTANT = 0.99
# The scrambled distribution draws from so many ranks and folds them onto the items, as YCSB does.
SCRAMBLED_RANKS = 10_000_000_000
# The sum of 1 / rank ** 0.99 over these ranks, which takes minutes to add up; YCSB gives it as a constant as well.
SCRAMBLED_ZETA = 26.46902820178302
_FNV_OFFSET, _FNV_PRIME, _MASK = 0xCBF29CE484222325, 0x100000001B3, (1 << 64) - 1


class Chooser(Protocol):
    def choose(self, count: int) -> int:
        """A position among `count` items (at least one)."""
        ...


def scramble(value: int) -> int:
    """FNV-1a over the eight bytes of a number, made positive as YCSB makes it: neighbours end far apart."""
    hashed = _FNV_OFFSET
    for _ in range(8):
        hashed = ((hashed ^ (value & 0xFF)) * _FNV_PRIME) & _MASK
        value >>= 8
    # What Java's Math.abs makes of the same 64 bits read as a signed number.
    return (1 << 64) - hashed if hashed >> 63 else hashed


class Uniform:
    """Every item alike."""

    def __init__(self, random: Random) -> None:
        self._random = random.random

    def choose(self, count: int) -> int:
        """Any position."""
        return int(self._random() * count)


class Zipfian:
    """Position n as often as 1 / (n + 1) ** theta says: the first are the popular ones."""

    def __init__(self, random: Random, theta: float = ZIPFIAN_CONSTANT, *, count: int = 0, zeta: float = 0.0) -> None:
        """`zeta`, the sum of 1 / rank ** theta over `count` ranks, is added up here when it is not known."""
        self._random = random.random
        self._theta = theta
        self._alpha = 1.0 / (1.0 - theta)
        self._two = 1.0 + 0.5**theta
        self._count = 0
        self._zeta = self._eta = 0.0
        if zeta:
            self._count, self._zeta = count, zeta
            self._eta = self._eta_of(count)
        elif count:
            self._grow(count)

    def _eta_of(self, count: int) -> float:
        # Of one or two items the first two branches of `choose` take all.
        rest = 1.0 - self._two / self._zeta
        return (1.0 - (2.0 / count) ** (1.0 - self._theta)) / rest if count > 2 else 0.0

    def _grow(self, count: int) -> None:
        """Go on adding up where the last sum ended; from the beginning only when there are fewer items than before."""
        if count < self._count:
            self._count, self._zeta = 0, 0.0
        theta = self._theta
        self._zeta += sum(1.0 / rank**theta for rank in range(self._count + 1, count + 1))
        self._count = count
        self._eta = self._eta_of(count)

    def choose(self, count: int) -> int:
        """A position; small ones are likely."""
        if count != self._count:
            self._grow(count)
        sample = self._random()
        scaled = sample * self._zeta
        if scaled < 1.0:
            return 0
        if scaled < self._two:
            return min(1, count - 1)
        return min(int(count * (self._eta * sample - self._eta + 1.0) ** self._alpha), count - 1)


class ScrambledZipfian:
    """Popular items, but strewn over all positions: YCSB's `zipfian`."""

    def __init__(self, random: Random) -> None:
        self._zipfian = Zipfian(random, count=SCRAMBLED_RANKS, zeta=SCRAMBLED_ZETA)
        # Positions, with room for items that are still to come: a rank keeps its position while items are added.
        self._places = 0

    def choose(self, count: int) -> int:
        """A position; some are far likelier than others."""
        if count > self._places:
            self._places = max(count, 2 * self._places)
        while True:
            position = scramble(self._zipfian.choose(SCRAMBLED_RANKS)) % self._places
            if position < count:
                return position


class Latest:
    """What was added last is the most popular."""

    def __init__(self, random: Random) -> None:
        self._zipfian = Zipfian(random)

    def choose(self, count: int) -> int:
        """A position; the last are likely."""
        return count - 1 - self._zipfian.choose(count)


class Hotspot:
    """The first items, a share of `items`, get a share of `operations`; the others get the rest."""

    def __init__(self, random: Random, *, items: float = 0.2, operations: float = 0.8) -> None:
        self._random = random.random
        self._items = items
        self._operations = operations

    def choose(self, count: int) -> int:
        """A position: hot, or any other."""
        hot = min(max(1, int(count * self._items)), count)
        if hot == count or self._random() < self._operations:
            return int(self._random() * hot)
        return hot + int(self._random() * (count - hot))


class MovingHotspot(Hotspot):
    """The same, with a share of hot items that changes while the load runs."""

    def __init__(self, random: Random, share_now: Callable[[], float], *, operations: float) -> None:
        super().__init__(random, operations=operations)
        self._share_now = share_now

    def choose(self, count: int) -> int:
        """A position: hot by the share of this moment, or any other."""
        self._items = self._share_now()
        return super().choose(count)


# What a workload file may name; a hotspot's shares are arguments of its own.
CHOOSERS: dict[str, Callable[[Random], Chooser]] = {
    "uniform": Uniform,
    "zipfian": ScrambledZipfian,
    "latest": Latest,
    "hotspot": Hotspot,
}
