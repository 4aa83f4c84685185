"""Finds the header and the delimiter of a CSV file.

Invariant: neither is guessed from looks. The header is the row that names the table's keys, the delimiter what makes it
so.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple

from services.imports.csv_rows import Dialect
from services.imports.entries import Place
from services.imports.text import Unreadable

HEAD_LINES_MAX: Final = 100
HEAD_CHARACTERS_MAX: Final = 1 << 19
# Of a header with quoted line breaks, behind its first line.
_FURTHER_CHARACTERS_MAX: Final = 1 << 14
# The API's other two are common in titles, so they have to be asked for.
_USUAL_DELIMITERS: Final = ",;\t|"
_ALL_DELIMITERS: Final = _USUAL_DELIMITERS + ": "
_LINE: Final = re.compile(r"[^\r\n\ufeff][^\r\n]*")
_EXCEL_HINT: Final = re.compile(r"sep=([,;:|\t ])(?=[\r\n])")


class Header(NamedTuple):
    """A column without a name has "". `start` and `end` are offsets in the text."""

    names: list[str]
    dialect: Dialect
    start: int
    end: int


def find_header(head: str, keys: Sequence[str], delimiter: str, names: Sequence[str]) -> Header:
    """That of a text which begins with `head`; `delimiter` and `names` as the request has them. Raises Unreadable."""
    hint = _EXCEL_HINT.match(head)
    delimiters = delimiter or (hint[1] if hint else _USUAL_DELIMITERS)
    if names:
        rests = list(map(_rest, _lines(head)))
        dialect = max(
            map(Dialect, delimiters),
            key=lambda one: sum(len(one.split(rest).fields) == len(names) for rest in rests),
        )
        return Header(list(names), dialect if len(names) > 1 else Dialect(delimiters[0]), 0, hint.end() if hint else 0)
    found = list(_candidates(head, keys, delimiters))
    if not found:
        raise _missing(head, keys)
    # A title may be the very name of the key.
    return next((one for one in found if sum(map(bool, one.names)) > 1), found[0])


def rows_above(head: str, header: Header) -> Iterator[tuple[Place, str]]:
    """The lines above the header that fill all its columns: no titles, so they may be data."""
    width = max(2, sum(map(bool, header.names)))
    for line in _lines(head[: header.start]):
        if sum(map(bool, header.dialect.split(line[0]).fields)) == width:
            yield Place().after(head[: line.start()]), line[0]


def _lines(head: str) -> Iterator[re.Match[str]]:
    return islice(_LINE.finditer(head), HEAD_LINES_MAX)


def _rest(line: re.Match[str]) -> str:
    return line.string[line.start() : line.end() + _FURTHER_CHARACTERS_MAX]


def _candidates(head: str, keys: Sequence[str], delimiters: str) -> Iterator[Header]:
    for line in _lines(head):
        rest = _rest(line)
        for delimiter in delimiters:
            row = Dialect(delimiter, is_padded=True).split(rest)
            names = [name if name in keys else name.strip() for name in row.fields]
            end = line.start() + row.length
            if (
                not row.is_broken
                and set(keys) <= set(names)
                and end < min(HEAD_CHARACTERS_MAX, line.end() + _FURTHER_CHARACTERS_MAX)
            ):
                gaps = max(line[0].count(f"{delimiter} "), line[0].count(f" {delimiter}"))
                is_padded = 0 < len(names) - 1 <= gaps and Dialect(delimiter).split(rest) != row
                yield Header(names, Dialect(delimiter, is_padded=is_padded), line.start(), end)


def _missing(head: str, keys: Sequence[str]) -> Unreadable:
    reason = f"no header: none of the first {HEAD_LINES_MAX} lines has a column for {' and '.join(map(repr, keys))}"
    if other := next(_candidates(head, keys, _ALL_DELIMITERS), None):
        advice = f"this line would match with the Delimiter {other.dialect.delimiter!r}"
        return Unreadable(Place().after(head[: other.start]), f"{reason}; {advice}")
    first = next((line[0][:200] for line in _lines(head)), "")
    return Unreadable(
        Place(), f"{reason}; the first line is {first!r}. Use the file's column names as keys, or specify a HeaderList"
    )
