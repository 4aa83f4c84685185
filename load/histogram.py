"""Records latencies in HDR histograms. No other module depends on the layout of the buckets.

Bucket widths are powers of two. There are 1,024 buckets of each width, and 2,048 of the smallest (one microsecond),
which gives three significant digits throughout.

Invariants: a latency is never dropped, and one above the maximum is recorded as the maximum. Saved histograms are
readable by any HDR histogram tool (format V2, base64, in microseconds; see load.hdr_format).
"""

import math
from collections.abc import Sequence

from load.hdr_format import Scale, from_text, to_text

# One hour, which is far longer than any timeout in Trizone.
LATENCY_US_MAX = 3_600_000_000
VALUE_BITS_MAX = 64
SCALE = Scale(lowest=1, highest=LATENCY_US_MAX, digits=3)


def _half_bits(digits: int) -> int:
    """Return log2 of the number of buckets of each width, for a precision of `digits` significant digits."""
    distinct_values: int = 2 * 10**digits
    return (distinct_values - 1).bit_length() - 1


HALF_BITS = _half_bits(SCALE.digits)


def _index(value: int) -> int:
    """Return the index of the bucket that contains `value`."""
    width_bits = max(value.bit_length() - HALF_BITS - 1, 0)
    return (width_bits << HALF_BITS) + (value >> width_bits)


def _bounds(index: int, half_bits: int = HALF_BITS) -> tuple[int, int]:
    """Return the lowest value and the width of a bucket."""
    width_bits = max((index >> half_bits) - 1, 0)
    return index - (width_bits << half_bits) << width_bits, 1 << width_bits


class Latencies:
    __slots__ = ("_counts", "count")

    def __init__(self) -> None:
        self._counts: dict[int, int] = {}
        self.count = 0

    def record(self, seconds: float) -> None:
        self._add(_index(min(max(int(seconds * 1e6), 1), LATENCY_US_MAX)), 1)

    def _add(self, index: int, count: int) -> None:
        self._counts[index] = self._counts.get(index, 0) + count
        self.count += count

    def add(self, other: Latencies) -> None:
        for index, count in other._counts.items():
            self._add(index, count)

    def percentiles_ms(self, shares: Sequence[float]) -> list[float]:
        """Return the nearest-rank latency in ms at each quantile (0 to 1) in `shares`, or zeros if there is none."""
        if not self.count:
            return [0.0] * len(shares)
        found = {}
        buckets = iter(sorted(self._counts.items()))
        index, reached = next(buckets)
        for share in sorted(set(shares)):
            wanted = max(math.ceil(min(share, 1.0) * self.count), 1)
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
        """Encode the histogram in the standard HDR text format."""
        return to_text(SCALE, self._counts)

    @classmethod
    def decode(cls, text: str) -> Latencies:
        """Decode a histogram written by `encode` or by another HDR tool. Raises ValueError."""
        made = cls()
        try:
            scale, counts = from_text(text)
        except (ValueError, TypeError) as error:
            raise ValueError(f"not an HDR histogram: {error}") from error
        half_bits, unit_bits = _half_bits(scale.digits), scale.lowest.bit_length() - 1
        # Values have at most 64 bits. In damaged data, a bucket's lowest value could be large enough to exhaust memory.
        if counts and max(counts) >> half_bits > VALUE_BITS_MAX:
            raise ValueError("not an HDR histogram: it has too many buckets")
        for index, count in counts.items():
            lowest, _ = _bounds(index, half_bits)
            # If the scales are equal, this yields the original bucket.
            made._add(_index(min(lowest << unit_bits, LATENCY_US_MAX)), count)
        return made
