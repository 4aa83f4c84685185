"""The text of HDR histograms, as every tool for them reads and writes it: format V2, compressed, in base64.

Called by testbed.load.histogram. Pure. The counters of the buckets are numbers of variable length, and a negative one
stands for that many empty buckets. Invariant: what is read may come from anywhere, so it is bounded, and refused with
ValueError.

Ours, because the package for it has wheels for one kind of processor only: elsewhere installing needed a compiler.
"""

from __future__ import annotations

import base64
import struct
import zlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

# The upper half of the lowest byte says the size of a counter: 1 stands for a variable one.
_PAYLOAD_COOKIE = 0x1C849313
_COMPRESSED_COOKIE = 0x1C849314
_SIZE_BITS = 0xF0
_OUTER = struct.Struct(">II")
# Cookie, bytes of counters, offset, significant digits, lowest and highest value, ratio to floating-point values.
_HEADER = struct.Struct(">IIIIQQd")
# Far more than the finest histogram of latencies needs: five digits up to an hour are 2 MB.
_PAYLOAD_BYTES_MAX = 4 * 1024 * 1024
# A counter has at most 9 bytes, and all bits of the last one count.
_LAST_SHIFT = 56


@dataclass(frozen=True, slots=True)
class Scale:
    """Which values a histogram can tell apart."""

    lowest: int
    highest: int
    digits: int


def to_text(scale: Scale, counts: Mapping[int, int]) -> str:
    """A histogram whose buckets have these counts, by index; buckets without any are left out."""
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
    """Scale and counts of a histogram. Raises ValueError."""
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
        # An empty bucket may stand alone, as 0.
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
    """Zigzag first: small numbers are short, whatever their sign."""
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
