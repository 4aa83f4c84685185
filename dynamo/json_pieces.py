"""JSON read in pieces: what orjson.loads gives, without holding up the process's other threads for longer than a piece.

Called in the threads in which routers and nodes read requests and items of many thousand values. Pure. Invariant: every
text means the same here and there, or is refused here.
"""

from __future__ import annotations

import re
from typing import Any, Final

import orjson

# Bytes that are read without a pause: some milliseconds at most.
PIECE_BYTES: Final = 16 * 1024
# orjson reads so many bytes in some 50 ms, whatever they hold.
_WHOLE_BYTES_MAX: Final = 2 * 1024 * 1024
# Around the innermost value of an item stand 31 lists or maps, of two brackets each, and those of the request.
_LEVELS_MAX: Final = 128
# Brackets within one element that a pattern follows; a deeper element is read by its own elements.
_PATTERN_LEVELS: Final = 6


def _value_pattern() -> bytes:
    text = rb'"[^"\\]*+(?:\\.[^"\\]*+)*+"'
    nested = rb"(?!)"
    for _ in range(_PATTERN_LEVELS):
        nested = rb'[\[{](?:[^"{}\[\]]++|' + text + rb"|" + nested + rb")*[\]}]"
    return rb'(?:[^"{}\[\],:\s]++|' + text + rb"|" + nested + rb")"


# What may follow is told by its first byte, so little is tried twice. The groups are greedy all the same: possessive
# ones with choices in them match too much in Python before 3.11.5.
_VALUE: Final = _value_pattern()
_NAME: Final = rb'\s*+"[^"\\]*+(?:\\.[^"\\]*+)*+"\s*+:'
_elements = re.compile(rb"(?:\s*+" + _VALUE + rb"\s*+,)+", re.DOTALL).match
_members = re.compile(rb"(?:" + _NAME + rb"\s*+" + _VALUE + rb"\s*+,)+", re.DOTALL).match
_name = re.compile(_NAME, re.DOTALL).match
_scalar = re.compile(rb'"[^"\\]*+(?:\\.[^"\\]*+)*+"|[^"{}\[\],:\s]++', re.DOTALL).match
_space = re.compile(rb"[ \t\r\n]*+").match


def loads(body: bytes) -> Any:
    """The value of a JSON text. Raises orjson.JSONDecodeError."""
    value, end = _read(body, _skip(body, 0), 0)
    if _skip(body, end) != len(body):
        raise _malformed(body, end)
    return value


def loads_any_size(text: bytes) -> Any:
    """The same, but in one piece if the text is short enough, which is faster."""
    return orjson.loads(text) if len(text) <= _WHOLE_BYTES_MAX else loads(text)


def _read(body: bytes, at: int, level: int) -> tuple[Any, int]:
    """The value that begins at `at`, and where it ends."""
    opening = body[at : at + 1]
    if opening in (b"[", b"{") and level >= _LEVELS_MAX:
        raise _malformed(body, at)
    if opening == b"[":
        return _read_list(body, at + 1, level + 1)
    if opening == b"{":
        return _read_map(body, at + 1, level + 1)
    found = _scalar(body, at)
    if found is None:
        raise _malformed(body, at)
    return orjson.loads(found[0]), found.end()


def _read_list(body: bytes, at: int, level: int) -> tuple[list[Any], int]:
    elements: list[Any] = []
    if body[(end := _skip(body, at)) : end + 1] == b"]":
        return elements, end + 1
    while True:
        while (some := _elements(body, at, at + PIECE_BYTES)) is not None:
            elements += orjson.loads(b"[" + body[at : some.end() - 1] + b"]")
            at = some.end()
        # The last one, one that is larger than a piece, or one that is nested deeply.
        element, at = _read(body, _skip(body, at), level)
        elements.append(element)
        at, is_last = _separator(body, at, b"]")
        if is_last:
            return elements, at


def _read_map(body: bytes, at: int, level: int) -> tuple[dict[str, Any], int]:
    members: dict[str, Any] = {}
    if body[(end := _skip(body, at)) : end + 1] == b"}":
        return members, end + 1
    while True:
        while (some := _members(body, at, at + PIECE_BYTES)) is not None:
            members |= orjson.loads(b"{" + body[at : some.end() - 1] + b"}")
            at = some.end()
        found = _name(body, at)
        if found is None:
            raise _malformed(body, at)
        name = orjson.loads(found[0][:-1])
        members[name], at = _read(body, _skip(body, found.end()), level)
        at, is_last = _separator(body, at, b"}")
        if is_last:
            return members, at


def _separator(body: bytes, at: int, closing: bytes) -> tuple[int, bool]:
    """Behind the comma or the closing bracket that follows a value, and whether it is the bracket."""
    at = _skip(body, at)
    found = body[at : at + 1]
    if found not in (b",", closing):
        raise _malformed(body, at)
    return at + 1, found == closing


def _skip(body: bytes, at: int) -> int:
    found = _space(body, at)
    return at if found is None else found.end()


def _malformed(body: bytes, at: int) -> orjson.JSONDecodeError:
    return orjson.JSONDecodeError("malformed", body[at : at + 20].decode("latin-1"), 0)
