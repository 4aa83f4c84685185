"""Parses large JSON texts in pieces, so that other threads of the process can run between the pieces.

Invariant: a text either parses to the same value as with orjson.loads, or is rejected.
"""

import re
from typing import Any, Final

import orjson

# The bytes parsed without a pause, which takes a few milliseconds at most.
PIECE_BYTES: Final = 16 * 1024
# The first search for the end of an element looks only this far, because a search that fails is slow.
_PROBE_BYTES: Final = 256
# A larger element is faster to parse by itself, and the next one probably is too.
_LARGE_BYTES: Final = 4096
# orjson parses this many bytes in about 50 ms, whatever their content.
_WHOLE_BYTES_MAX: Final = 2 * 1024 * 1024
# An item can have 31 nested lists or maps, with two JSON levels each. The request adds a few more levels.
_LEVELS_MAX: Final = 128
# The nesting depth that the regular expressions can match. Deeper elements are parsed recursively.
_PATTERN_LEVELS: Final = 6


def _value_pattern() -> bytes:
    text = rb'"[^"\\]*+(?:\\.[^"\\]*+)*+"'
    nested = rb"(?!)"
    for _ in range(_PATTERN_LEVELS):
        nested = rb'[\[{](?:[^"{}\[\]]++|' + text + rb"|" + nested + rb")*[\]}]"
    return rb'(?:[^"{}\[\],:\s]++|' + text + rb"|" + nested + rb")"


# The first byte determines which alternative matches, so there is little backtracking.
_VALUE: Final = _value_pattern()
_NAME: Final = rb'\s*+"[^"\\]*+(?:\\.[^"\\]*+)*+"\s*+:'
_elements = re.compile(rb"(?:\s*+" + _VALUE + rb"\s*+,)+", re.DOTALL).match
_members = re.compile(rb"(?:" + _NAME + rb"\s*+" + _VALUE + rb"\s*+,)+", re.DOTALL).match
_name = re.compile(_NAME, re.DOTALL).match
_scalar = re.compile(rb'"[^"\\]*+(?:\\.[^"\\]*+)*+"|[^"{}\[\],:\s]++', re.DOTALL).match
_space = re.compile(rb"[ \t\r\n]*+").match


def loads(body: bytes) -> Any:
    """Parse a JSON text in pieces. Raises orjson.JSONDecodeError."""
    value, end = _read(body, _skip(body, 0), 0)
    if _skip(body, end) != len(body):
        raise _malformed(body, end)
    return value


def loads_any_size(text: bytes) -> Any:
    """Parse a JSON text. A short text is parsed in one piece, which is faster."""
    return orjson.loads(text) if len(text) <= _WHOLE_BYTES_MAX else loads(text)


def _read(body: bytes, at: int, level: int) -> tuple[Any, int]:
    """Parse the value that starts at `at`, and return it with its end offset."""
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
    at, reach = _read_simple_elements(body, at, elements), _PROBE_BYTES
    while True:
        while (some := _elements(body, at, at + reach)) is not None:
            elements += orjson.loads(b"[" + body[at : some.end() - 1] + b"]")
            at, reach = some.end(), _next_reach(some.end() - at)
        # This element is the last one, is large, or is deeply nested.
        element, end = _read(body, _skip(body, at), level)
        elements.append(element)
        reach = _PROBE_BYTES if end - at > _LARGE_BYTES else _next_reach(end - at)
        at, is_last = _separator(body, end, b"]")
        if is_last:
            return elements, at


def _read_simple_elements(body: bytes, at: int, elements: list[Any]) -> int:
    """Parse the start of a list whose elements have no commas or lists, such as a vector. Return the offset after it.

    This is several times faster than a regular expression. If a piece is cut inside an element, it does not parse.
    """
    while True:
        bracket = body.find(b"]", at, at + PIECE_BYTES)
        comma = body.rfind(b",", at, at + PIECE_BYTES if bracket < 0 else bracket)
        try:
            some = orjson.loads(b"[" + body[at:comma] + b"]") if comma > at else []
        except orjson.JSONDecodeError:
            some = []
        if not some:
            return at
        elements += some
        at = comma + 1


def _read_map(body: bytes, at: int, level: int) -> tuple[dict[str, Any], int]:
    members: dict[str, Any] = {}
    if body[(end := _skip(body, at)) : end + 1] == b"}":
        return members, end + 1
    reach = _PROBE_BYTES
    while True:
        while (some := _members(body, at, at + reach)) is not None:
            members |= orjson.loads(b"{" + body[at : some.end() - 1] + b"}")
            at, reach = some.end(), _next_reach(some.end() - at)
        found = _name(body, at)
        if found is None:
            raise _malformed(body, at)
        name = orjson.loads(found[0][:-1])
        members[name], end = _read(body, _skip(body, found.end()), level)
        reach = _PROBE_BYTES if end - at > _LARGE_BYTES else _next_reach(end - at)
        at, is_last = _separator(body, end, b"}")
        if is_last:
            return members, at


def _next_reach(parsed_bytes: int) -> int:
    """Search further after each success, so that the search that finally fails wastes little."""
    return min(PIECE_BYTES, _PROBE_BYTES + 2 * parsed_bytes)


def _separator(body: bytes, at: int, closing: bytes) -> tuple[int, bool]:
    """Return the offset after the next comma or closing bracket, and whether it was the bracket."""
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
