"""Encodes and decodes the standard text format of HDR histograms: V2, compressed, in base64.

Bucket counts are variable-length integers, and a negative number stands for a run of empty buckets. Invariant: input is
untrusted, so its size is bounded and invalid data raises ValueError.

The PyPI package for this format is not used because it has wheels for only one CPU architecture, and needs a compiler
on the others.
"""

import base64
import struct
import zlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

# The high four bits of the lowest byte give the size of a count. The value 1 means variable length.
_PAYLOAD_COOKIE = 0x1C849313
_COMPRESSED_COOKIE = 0x1C849314
_SIZE_BITS = 0xF0
_OUTER = struct.Struct(">II")
# Cookie, size of the counts in bytes, offset, significant digits, lowest and highest value, integer-to-float ratio.
_HEADER = struct.Struct(">IIIIQQd")
# Well above what any latency histogram needs: five significant digits up to one hour take 2 MB.
_PAYLOAD_BYTES_MAX = 4 * 1024 * 1024
# A count has at most 9 bytes, and the ninth uses all 8 bits for data.
_LAST_SHIFT = 56


@dataclass(frozen=True, slots=True)
class Scale:
    """The range and the precision, in significant digits, of a histogram."""

    lowest: int
    highest: int
    digits: int


def to_text(scale: Scale, counts: Mapping[int, int]) -> str:
    """Encode a histogram. `counts` maps the index of each nonempty bucket to its count."""
    counters = bytearray()
    following = 0
    for index in sorted(counts):
        if index > following:
            _put(counters, following - index)
        _put(counters, counts[index])
        following = index + 1
    header = _HEADER.pack(_PAYLOAD_COOKIE, len(counters), 0, scale.digits, scale.lowest, scale.highest, 1.0)
    payload = zlib.compress(header + counters)
    return base64.b64encode(_OUTER.pack(_COMPRESSED_COOKIE, len(payload)) + payload).decode("ascii")


def from_text(text: str) -> tuple[Scale, dict[int, int]]:
    """Decode a histogram into its scale and its counts by bucket index. Raises ValueError."""
    payload = _payload(text)
    cookie, size, _, digits, lowest, highest, _ = _HEADER.unpack_from(payload)
    if cookie & ~_SIZE_BITS != _PAYLOAD_COOKIE & ~_SIZE_BITS or not 1 <= digits <= 5 or lowest < 1:
        raise ValueError("invalid header")
    if size != len(payload) - _HEADER.size:
        raise ValueError(f"expected {size} bytes of counters, found {len(payload) - _HEADER.size}")
    counts = {}
    index = 0
    for number in _numbers(payload[_HEADER.size :]):
        if number > 0:
            counts[index] = number
        # A single empty bucket may be encoded as 0.
        index += -number if number < 0 else 1
    return Scale(lowest, highest, digits), counts


def _payload(text: str) -> bytes:
    whole = base64.b64decode(text)
    if len(whole) < _OUTER.size:
        raise ValueError("the data is too short")
    cookie, size = _OUTER.unpack_from(whole)
    if cookie & ~_SIZE_BITS != _COMPRESSED_COOKIE & ~_SIZE_BITS or size != len(whole) - _OUTER.size:
        raise ValueError("invalid magic number or length")
    stream = zlib.decompressobj()
    try:
        payload = stream.decompress(whole[_OUTER.size :], _PAYLOAD_BYTES_MAX)
    except zlib.error as error:
        raise ValueError(str(error)) from error
    if not stream.eof or len(payload) < _HEADER.size:
        raise ValueError("the data is truncated or too large")
    return payload


def _put(counters: bytearray, number: int) -> None:
    """Append a zigzag-encoded varint, which is short for small numbers of either sign."""
    rest = number << 1 if number >= 0 else (-number << 1) - 1
    for _ in range(_LAST_SHIFT // 7):
        if rest < 0x80:
            break
        counters.append(rest & 0x7F | 0x80)
        rest >>= 7
    counters.append(rest)


def _numbers(counters: bytes) -> Iterator[int]:
    rest = shift = 0
    for byte in counters:
        if byte >= 0x80 and shift < _LAST_SHIFT:
            rest |= (byte & 0x7F) << shift
            shift += 7
        else:
            rest |= byte << shift
            yield -(rest + 1 >> 1) if rest & 1 else rest >> 1
            rest = shift = 0
    if shift:
        raise ValueError("the last counter is truncated")
