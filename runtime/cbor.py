"""Decodes CBOR from clients with any supported version of cbor2.

Before 6.2, cbor2 cannot restrict tags and map keys, so this module reads the containers and tags itself, and cbor2
reads only the scalars. That is slower, but Intel Macs have no wheel after 5.9.
"""

import io
from collections.abc import Callable, Mapping
from typing import Any, Final

import cbor2

# Maps each tag to its decoder, which takes the tag's content and whether the result must be hashable.
Tags = Mapping[int, Callable[[Any, bool], Any]]

# cbor2 decodes this many bytes within a few milliseconds, whatever they contain.
_PIECE_BYTES: Final = 16 * 1024
_ARRAY, _MAP, _TAG = 4, 5, 6
_BIGNUM, _NEGATIVE_BIGNUM = 2, 3
_INDEFINITE, _BREAK = 31, b"\xff"

try:
    _IS_RECENT = cbor2.loads(b"\xf5", strict_hashable_types=True)
except TypeError:
    _IS_RECENT = False


class _YieldingReader(io.BytesIO):
    """Runs Python code on each read by cbor2, which would otherwise hold the GIL and block the event loop."""

    def read(self, size: int | None = -1, /) -> bytes:
        return super().read(size)


def decode(data: bytes, tags: Tags, levels: int, *, keys_are_checked: bool = False) -> Any:
    """Decode the first item in `data`. `tags` must cover every tag except bignums. Raises cbor2.CBORDecodeError.

    Map keys whose hashes could be made to collide are rejected, unless the caller has already checked them.
    """
    if not _IS_RECENT:
        return walk(data, tags, levels)
    strict = not keys_are_checked
    if len(data) <= _PIECE_BYTES:
        return cbor2.loads(data, semantic_decoders=tags, max_depth=levels, strict_hashable_types=strict)
    return cbor2.load(
        _YieldingReader(data),
        semantic_decoders=tags,
        max_depth=levels,
        strict_hashable_types=strict,
        read_size=_PIECE_BYTES,
    )


def walk(data: bytes, tags: Tags, levels: int) -> Any:
    """Decode with any version of cbor2. It is not recursive, because `levels` may exceed Python's recursion limit."""
    stream = io.BytesIO(data)
    # The major type, the argument (-1 for an indefinite length) and the items so far of each open container or tag.
    opened: list[tuple[int, int, list[Any]]] = [(_ARRAY, 1, [])]
    while True:
        major, argument, items = opened[-1]
        count = 1 if major == _TAG else 2 * argument if major == _MAP else argument
        initial = data[stream.tell() : stream.tell() + 1]
        if len(items) == count or (count < 0 and initial == _BREAK and stream.read(1)):
            opened.pop()
            if not opened:
                return items[0]
            opened[-1][2].append(items if major == _ARRAY else _decode_map_or_tag(major, argument, items, tags))
        elif len(opened) > levels + 1:
            raise cbor2.CBORDecodeError(f"maximum nesting depth ({levels}) exceeded")
        elif initial in (b"", _BREAK):
            raise cbor2.CBORDecodeError("an item is missing")
        elif initial[0] >> 5 in (_ARRAY, _MAP, _TAG):
            major, info = divmod(stream.read(1)[0], 32)
            # The argument is encoded like an unsigned integer.
            unsigned = bytes([info]) + stream.read(1 << (info - 24) if 24 <= info < 28 else 0)
            opened.append((major, -1 if info == _INDEFINITE and major != _TAG else cbor2.loads(unsigned), []))
        else:
            items.append(cbor2.load(stream, read_size=1))


def _decode_map_or_tag(major: int, tag: int, items: list[Any], tags: Tags) -> Any:
    if major == _MAP:
        if len(items) % 2 or any(type(key) not in (str, int) for key in items[::2]):
            raise cbor2.CBORDecodeError("a map key has no value, or is neither text nor an integer")
        return dict(zip(items[::2], items[1::2], strict=True))
    try:
        return tags[tag](items[0], False)
    except KeyError:
        if tag not in (_BIGNUM, _NEGATIVE_BIGNUM) or type(items[0]) is not bytes:
            raise cbor2.CBORDecodeError(f"invalid content for tag {tag}") from None
        return int.from_bytes(items[0]) if tag == _BIGNUM else -1 - int.from_bytes(items[0])
