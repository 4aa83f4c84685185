"""The key distributions that choose each operation's item: uniform, zipfian, latest, hotspot and hotkey. No I/O.

A position is a rank among the existing items, where 0 is the oldest. Invariants: randomness is passed in, and every
choice is between 0 and count - 1, even while `count` grows.

The distributions are those of YCSB's core package (Cooper et al., "Benchmarking Cloud Serving Systems with YCSB",
2010). Zipfian sampling follows Gray et al., "Quickly Generating Billion-Record Synthetic Databases" (1994).
"""

from collections.abc import Callable
from random import Random
from typing import Protocol

ZIPFIAN_CONSTANT = 0.99
# As in YCSB, the scrambled distribution samples from this many ranks and hashes them onto the items.
SCRAMBLED_RANKS = 10_000_000_000
# The sum of 1 / rank ** 0.99 over SCRAMBLED_RANKS ranks. It takes minutes to compute, so YCSB also hardcodes it.
SCRAMBLED_ZETA = 26.46902820178302
_FNV_OFFSET, _FNV_PRIME, _MASK = 0xCBF29CE484222325, 0x100000001B3, (1 << 64) - 1


class Chooser(Protocol):
    def choose(self, count: int) -> int:
        """Return a position from 0 to `count` - 1. `count` must be at least 1."""
        ...


def scramble(value: int) -> int:
    """Hash a number as YCSB does: the absolute value of FNV-1a over its eight bytes. This scatters adjacent numbers."""
    hashed = _FNV_OFFSET
    for _ in range(8):
        hashed = ((hashed ^ (value & 0xFF)) * _FNV_PRIME) & _MASK
        value >>= 8
    # Equivalent to Java's Math.abs on the same bits as a signed 64-bit integer.
    return (1 << 64) - hashed if hashed >> 63 else hashed


class Uniform:
    def __init__(self, random: Random) -> None:
        self._random = random.random

    def choose(self, count: int) -> int:
        return int(self._random() * count)


class Zipfian:
    """Chooses position n with a probability proportional to 1 / (n + 1) ** theta, which favors the first items."""

    def __init__(self, random: Random, theta: float = ZIPFIAN_CONSTANT, *, count: int = 0, zeta: float = 0.0) -> None:
        """`zeta` is the sum of 1 / rank ** theta over `count` ranks. It is computed if it is not given."""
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
        # With one or two items, `choose` returns before it uses eta.
        rest = 1.0 - self._two / self._zeta
        return (1.0 - (2.0 / count) ** (1.0 - self._theta)) / rest if count > 2 else 0.0

    def _grow(self, count: int) -> None:
        """Update zeta for a new count. The sum is extended, and restarted only if the count has shrunk."""
        if count < self._count:
            self._count, self._zeta = 0, 0.0
        theta = self._theta
        self._zeta += sum(1.0 / rank**theta for rank in range(self._count + 1, count + 1))
        self._count = count
        self._eta = self._eta_of(count)

    def choose(self, count: int) -> int:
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
    """A zipfian distribution whose popular items are scattered over all positions. This is YCSB's `zipfian`."""

    def __init__(self, random: Random) -> None:
        self._zipfian = Zipfian(random, count=SCRAMBLED_RANKS, zeta=SCRAMBLED_ZETA)
        # The size of the hash range. It leaves spare positions, so that a rank keeps its position as items are added.
        self._places = 0

    def choose(self, count: int) -> int:
        if count > self._places:
            self._places = max(count, 2 * self._places)
        while True:
            position = scramble(self._zipfian.choose(SCRAMBLED_RANKS)) % self._places
            if position < count:
                return position


class Latest:
    """A zipfian distribution that favors the most recently inserted items."""

    def __init__(self, random: Random) -> None:
        self._zipfian = Zipfian(random)

    def choose(self, count: int) -> int:
        return count - 1 - self._zipfian.choose(count)


class Hotspot:
    """Sends the fraction `operations` of all operations to the first fraction `items` of the items."""

    def __init__(self, random: Random, *, items: float = 0.2, operations: float = 0.8) -> None:
        self._random = random.random
        self._items = items
        self._operations = operations

    def choose(self, count: int) -> int:
        hot = min(max(1, int(count * self._items)), count)
        if hot == count or self._random() < self._operations:
            return int(self._random() * hot)
        return hot + int(self._random() * (count - hot))


class MovingHotspot(Hotspot):
    """A hotspot whose fraction of hot items changes during the run."""

    def __init__(self, random: Random, share_now: Callable[[], float], *, operations: float) -> None:
        super().__init__(random, operations=operations)
        self._share_now = share_now

    def choose(self, count: int) -> int:
        self._items = self._share_now()
        return super().choose(count)


# The distributions by their names in workload files. The generator builds hotspots itself, to pass their fractions.
CHOOSERS: dict[str, Callable[[Random], Chooser]] = {
    "uniform": Uniform,
    "zipfian": ScrambledZipfian,
    "latest": Latest,
    "hotspot": Hotspot,
}
