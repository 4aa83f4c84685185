"""Latencies in HDR histograms: the only module that knows how their buckets lie.

Used by workers, which record, and by the command, which merges. Invariants: a latency is never dropped: one beyond the
largest that can be told apart counts as that one; what is saved can be read by any tool for HDR histograms (format V2,
base64, values in microseconds: testbed.load.hdr_format).

A bucket is as wide as a power of two, and there are 1,024 of each width (2,048 of the first, of one microsecond): three
significant digits everywhere.
"""

from __future__ import annotations

from collections.abc import Sequence

from testbed.load.hdr_format import Scale, from_text, to_text

# An hour: far beyond every time-out of ours.
LATENCY_US_MAX = 3_600_000_000
VALUE_BITS_MAX = 64
SCALE = Scale(lowest=1, highest=LATENCY_US_MAX, digits=3)


def _half_bits(digits: int) -> int:
    """The binary logarithm of how many buckets there are of each width."""
    distinct_values: int = 2 * 10**digits
    return (distinct_values - 1).bit_length() - 1


HALF_BITS = _half_bits(SCALE.digits)


def _index(value: int) -> int:
    """The bucket of a value."""
    width_bits = max(value.bit_length() - HALF_BITS - 1, 0)
    return (width_bits << HALF_BITS) + (value >> width_bits)


def _bounds(index: int, half_bits: int = HALF_BITS) -> tuple[int, int]:
    """The lowest value of a bucket, and how many it holds."""
    width_bits = max((index >> half_bits) - 1, 0)
    return index - (width_bits << half_bits) << width_bits, 1 << width_bits


class Latencies:
    """How many operations took how long."""

    __slots__ = ("_counts", "count")

    def __init__(self) -> None:
        self._counts: dict[int, int] = {}
        self.count = 0

    def record(self, seconds: float) -> None:
        """Count one."""
        self._add(_index(min(max(int(seconds * 1e6), 1), LATENCY_US_MAX)), 1)

    def _add(self, index: int, count: int) -> None:
        self._counts[index] = self._counts.get(index, 0) + count
        self.count += count

    def add(self, other: Latencies) -> None:
        """Count all that the other has counted."""
        for index, count in other._counts.items():
            self._add(index, count)

    def percentiles_ms(self, shares: Sequence[float]) -> list[float]:
        """For each share (0 to 1) the latency that it does not exceed, in ms; zeros without any."""
        if not self.count:
            return [0.0] * len(shares)
        found = {}
        buckets = iter(sorted(self._counts.items()))
        index, reached = next(buckets)
        for share in sorted(set(shares)):
            wanted = max(int(min(share * 100, 100.0) * self.count / 100 + 0.5), 1)
            while reached < wanted:
                index, more = next(buckets)
                reached += more
            lowest, width = _bounds(index)
            found[share] = (lowest + width - 1) / 1000
        return [found[share] for share in shares]

    @property
    def max_ms(self) -> float:
        if not self.count:
            return 0.0
        lowest, width = _bounds(max(self._counts))
        return (lowest + width - 1) / 1000

    @property
    def mean_ms(self) -> float:
        if not self.count:
            return 0.0
        total = 0
        for index, count in self._counts.items():
            lowest, width = _bounds(index)
            total += (lowest + width // 2) * count
        return total / self.count / 1000

    def encode(self) -> str:
        """Its text, for files and pipes."""
        return to_text(SCALE, self._counts)

    @classmethod
    def decode(cls, text: str) -> Latencies:
        """What `encode`, or another tool, has written. Raises ValueError."""
        made = cls()
        try:
            scale, counts = from_text(text)
        except (ValueError, TypeError) as error:
            raise ValueError(f"not an HDR histogram: {error}") from error
        half_bits, unit_bits = _half_bits(scale.digits), scale.lowest.bit_length() - 1
        # Values have 64 bits. A damaged text may name a bucket whose lowest value fills the memory.
        if counts and max(counts) >> half_bits > VALUE_BITS_MAX:
            raise ValueError("not an HDR histogram: it has too many buckets")
        for index, count in counts.items():
            lowest, _ = _bounds(index, half_bits)
            # Of the same scale this is the same bucket.
            made._add(_index(min(lowest << unit_bits, LATENCY_US_MAX)), count)
        return made
