"""Decodes CBOR from clients with any supported version of cbor2.

Before 6.2, cbor2 cannot restrict tags and map keys, so this module reads the containers and tags itself, and cbor2
reads only the scalars. That is slower, but Intel Macs have no wheel after 5.9.
"""

from __future__ import annotations

import io
from collections.abc import Callable, Mapping
from typing import Any, Final

import cbor2

# By tag, a function of the tag's content and of whether the result must be hashable.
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


class _Pieces(io.BytesIO):
    """Runs Python code for each piece that cbor2 reads. Otherwise it would hold the GIL, and stop the event loop."""

    def read(self, size: int | None = -1, /) -> bytes:
        return super().read(size)


def decode(data: bytes, tags: Tags, levels: int, *, keys_are_checked: bool = False) -> Any:
    """The first item. `tags` must cover every tag in `data` except bignums. Raises cbor2.CBORDecodeError.

    Map keys whose hashes could be made to collide are refused, unless the caller has already checked them.
    """
    if not _IS_RECENT:
        return walk(data, io.BytesIO(data), tags, levels)
    strict = not keys_are_checked
    if len(data) <= _PIECE_BYTES:
        return cbor2.loads(data, semantic_decoders=tags, max_depth=levels, strict_hashable_types=strict)
    return cbor2.load(
        _Pieces(data), semantic_decoders=tags, max_depth=levels, strict_hashable_types=strict, read_size=_PIECE_BYTES
    )


def walk(data: bytes, stream: io.BytesIO, tags: Tags, levels: int) -> Any:
    """Like `decode`, for the item at the position of `stream`, which reads `data`."""
    at = stream.tell()
    if levels < 0 or data[at : at + 1] in (b"", _BREAK):
        raise cbor2.CBORDecodeError("maximum nesting depth exceeded" if levels < 0 else "an item is missing")
    major, info = divmod(data[at], 32)
    if major not in (_ARRAY, _MAP, _TAG):
        return cbor2.load(stream, read_size=1)
    is_open = info == _INDEFINITE and major != _TAG
    stream.seek(at + 1)
    # The argument of a head is encoded like an unsigned integer.
    argument = 0 if is_open else cbor2.loads(bytes([info]) + stream.read(1 << info - 24 if 24 <= info < 28 else 0))
    if major == _TAG:
        return _tagged(argument, walk(data, stream, tags, levels - 1), tags)
    items: list[Any] = []
    while not data.startswith(_BREAK, stream.tell()) if is_open else len(items) < argument * (1 + (major == _MAP)):
        items.append(walk(data, stream, tags, levels - 1))
    stream.seek(is_open, io.SEEK_CUR)
    if major == _MAP and (len(items) % 2 or any(type(key) not in (str, int) for key in items[::2])):
        raise cbor2.CBORDecodeError("a map key has no value, or is neither text nor an integer")
    return dict(zip(items[::2], items[1::2], strict=True)) if major == _MAP else items


def _tagged(tag: int, content: Any, tags: Tags) -> Any:
    try:
        return tags[tag](content, False)
    except KeyError:
        if tag not in (_BIGNUM, _NEGATIVE_BIGNUM) or type(content) is not bytes:
            raise cbor2.CBORDecodeError(f"invalid content for tag {tag}") from None
        return int.from_bytes(content) if tag == _BIGNUM else -1 - int.from_bytes(content)
