"""Reads records from text and binary Amazon Ion.

Invariant: this module cuts the input into pieces of bounded size before the Ion library parses them. A bad record
therefore has a known location, and does not affect other records.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import IO, Final

from dynamo.limits import ITEM_BYTES_MAX
from services.imports.entries import BINARY_MARK, Entry, InputFault, Place
from services.imports.ion_values import NotIon, entry_of, parse_binary, parse_text
from services.imports.text import TOO_LONG, NoRecordEnd, Text, Unreadable

VALUE_BYTES_MAX: Final = 3 * ITEM_BYTES_MAX // 2
_GROUP_BYTES: Final = 1 << 16
_LENGTH_BYTES_MAX: Final = 9
# The first byte of a binary value has the type in its high four bits, and the length in its low four bits.
_PADDING, _BOOL, _STRUCT, _ANNOTATED = 0, 1, 13, 14
_LENGTH_FOLLOWS, _NULL = 14, 15
_SYMBOL_TABLE: Final = re.compile(rb"(?:\xee[\0-\x7f]*[\x80-\xff]|[\xe3-\xed])[\x81-\xff]\x83")

_CONTENT: Final = re.compile(r"[^\s\ufeff\x1a]")
_NO_RECORD: Final = re.compile(r"\$ion_1_0\b|//[^\r\n]*|/\*.*?(?:\*/|\Z)", re.DOTALL)
_NEXT_RECORD: Final = re.compile(r"[\r\n](?:[ \t]*\$ion_1_0|\{)")
_TOKEN: Final = re.compile(
    r"""\{\{[\sA-Za-z0-9+/=]*+(?:\}\}|\}?\Z)
    | '''(?:[^'\\]++|\\.?|'(?!''))*+(?:'''|\Z)
    | "(?:[^"\\\r\n]++|\\\r\n|\\.)*+"? | '(?:[^'\\\r\n]++|\\\r\n|\\.)*+'?
    | //[^\r\n]* | /\*.*?(?:\*/|\Z)
    | (?P<sexp>\() | (?P<huge>\b[0-9][\w.]{1000})
    | (?P<open>\{) | (?P<close>\}) | (?P<more>,|::) | (?P<next>[\r\n](?:\$ion_1_0\s|\{\s*Item\s*:))""",
    re.DOTALL | re.VERBOSE,
)
_UNCLOSED: Final = "not valid Ion: this record has an unclosed quote or brace"
# S-expressions and huge numbers could cost the parser unbounded time or memory.
_REFUSALS: Final = {"next": _UNCLOSED, "sexp": "DynamoDB has no type for an Ion sexp", "huge": "a number is too long"}
_LEFT_OVER: Final = re.compile(r"[ \t]*[,}]")


def read_ion_text(text: Text) -> Iterator[Entry | InputFault]:
    """Yield an entry or a fault for each record of text Ion. Raises Unreadable."""
    while True:
        text.skip_to(_CONTENT)
        if not text.peek(1):
            return
        if entry := _take_text(text):
            yield entry


def _take_text(text: Text) -> Entry | InputFault | None:
    place = text.place
    for window, is_all in text.windows():
        other = _NO_RECORD.match(window)
        if not other and window[0] != "{":
            return text.skip_broken(place, 'expected an Ion record such as {Item:{id:"a"}}', _NEXT_RECORD)
        end, reason = (other.end(), "") if other else _struct_end(window)
        if end == len(window) and not is_all:
            continue
        if window.startswith("/*") and not window.endswith("*/", 0, end):
            reason = "not valid Ion: a comment is not closed"
        if reason:
            return text.skip_broken(
                place if other or reason == _UNCLOSED else place.after(window[:end]), reason, _NEXT_RECORD
            )
        taken = text.take(end)
        if other:
            return None
        if undecoded := text.undecoded(taken):
            return InputFault(place.after(taken[: undecoded[0]]), undecoded[1], taken)
        try:
            values = parse_text(taken)
        except NotIon as error:
            return InputFault(place.after(taken[: error.offset]), str(error), taken)
        return entry_of(values[0] if len(values) == 1 else values, place, taken)
    return text.skip_broken(place, TOO_LONG, _NEXT_RECORD)


def _struct_end(window: str) -> tuple[int, str]:
    """Return the end offset of the struct at the start of `window`, and the reason if the struct is invalid."""
    depth = 0
    for count, token in enumerate(one for one in _TOKEN.finditer(window) if one.lastgroup):
        # A parsed value takes about a hundred times as much memory as its text.
        if count > ITEM_BYTES_MAX:
            return token.start(), "the record has more values than an item of 400 KB can hold"
        if token.lastgroup in _REFUSALS:
            return token.start(), _REFUSALS[token.lastgroup]
        depth += (token.lastgroup == "open") - (token.lastgroup == "close")
        if depth <= 0:
            is_early = _LEFT_OVER.match(window, token.end())
            return token.end(), "not valid Ion: unexpected text after the record's closing brace" if is_early else ""
    return len(window), _UNCLOSED


def read_ion_binary(stream: IO[bytes]) -> Iterator[Entry | InputFault]:
    """Yield an entry or a fault for each record. BINARY_MARK must already have been read. Raises Unreadable."""
    symbols = BINARY_MARK
    # Records are parsed in groups, so that a large symbol table is not parsed again for every record.
    group: list[tuple[Place, bytes]] = []
    for place, value in _binary_values(stream):
        is_record = isinstance(value, bytes) and value != BINARY_MARK and not _SYMBOL_TABLE.match(value)
        if group and (not is_record or place.column - group[0][0].column > _GROUP_BYTES):
            yield from _parse_group(symbols, group)
            group = []
        if isinstance(value, InputFault):
            yield value
        elif is_record:
            group.append((place, value))
        else:
            symbols = value if value == BINARY_MARK else symbols + value
            if len(symbols) > VALUE_BYTES_MAX:
                raise Unreadable(place, f"more than {VALUE_BYTES_MAX} bytes of symbols; the rest was not read")
    yield from _parse_group(symbols, group)


def _parse_group(symbols: bytes, group: list[tuple[Place, bytes]]) -> list[Entry | InputFault]:
    with suppress(NotIon):
        values = parse_binary(symbols + b"".join(value for _, value in group))
        if len(values) == len(group):
            return [entry_of(value, place) for value, (place, _) in zip(values, group, strict=True)]
    if len(group) <= 1:
        return [InputFault(place, "not valid binary Ion") for place, _ in group]
    return _parse_group(symbols, group[: len(group) // 2]) + _parse_group(symbols, group[len(group) // 2 :])


def _binary_values(stream: IO[bytes]) -> Iterator[tuple[Place, bytes | InputFault]]:
    place = Place(0, len(BINARY_MARK) + 1)
    while True:
        try:
            if not (first := stream.read(1)):
                return
            head, length = _binary_head(first, stream)
            value = head + stream.read(min(length, VALUE_BYTES_MAX))
            left = len(head) + length - len(value)
            while left and (passed := stream.read(min(left, _GROUP_BYTES))):
                left -= len(passed)
        except NoRecordEnd as error:
            yield place, InputFault(place, str(error), ends_file=True)
            return
        if left:
            yield place, InputFault(place, "the file ends in the middle of this binary Ion value", ends_file=True)
        elif length > VALUE_BYTES_MAX and not _SYMBOL_TABLE.match(value):
            yield place, InputFault(place, f"the record is {length} bytes; the maximum item size is 400 KB")
        elif first[0] >> 4 != _PADDING or first[0] == _NULL:
            yield place, value
        place = Place(0, place.column + len(head) + length)


def _binary_head(head: bytes, stream: IO[bytes]) -> tuple[bytes, int]:
    """Read the rest of a value's header. Return the header's raw bytes, and the number of bytes that follow it."""
    kind, length = divmod(head[0], 16)
    if (kind, length) == (_ANNOTATED, 0):
        return head, len(BINARY_MARK) - 1
    if kind == _BOOL or length == _NULL:
        return head, 0
    if length != _LENGTH_FOLLOWS and (kind, length) != (_STRUCT, 1):
        return head, length
    length = 0
    while len(head) <= _LENGTH_BYTES_MAX and (byte := stream.read(1)):
        head, length = head + byte, length << 7 | byte[0] & 0x7F
        if byte[0] & 0x80:
            break
    return head, length
