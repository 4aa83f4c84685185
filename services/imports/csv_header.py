"""Finds the header and the delimiter of a CSV file.

Invariant: neither is guessed from appearance. The header is the row that names the table's keys, and the delimiter is
the one that splits the row into those names.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple

from services.imports.csv_cells import MARK, name_of
from services.imports.csv_rows import Dialect
from services.imports.entries import Place
from services.imports.text import Unreadable

HEAD_LINES_MAX: Final = 100
HEAD_CHARACTERS_MAX: Final = 1 << 19
# How far a header with quoted line breaks may extend beyond its first line.
_FURTHER_CHARACTERS_MAX: Final = 1 << 14
# The API also allows colon and space, but they are common in title lines and must be specified explicitly.
_USUAL_DELIMITERS: Final = ",;\t|"
_ALL_DELIMITERS: Final = _USUAL_DELIMITERS + ": "
_LINE: Final = re.compile(r"[^\r\n\ufeff][^\r\n]*")
_EXCEL_HINT: Final = re.compile(r"sep=([,;:|\t ])(?=[\r\n])")


class Header(NamedTuple):
    """The header of a CSV file. An unnamed column has the name "". `start` and `end` are offsets in the text."""

    names: list[str]
    dialect: Dialect
    start: int
    end: int
    # The cells of the header if it has the mark of `trizone export`, so that the file's cells are typed.
    marked: Sequence[str] = ()


def find_header(head: str, keys: Sequence[str], delimiter: str, names: Sequence[str]) -> Header:
    """Find the header in the start of a file, given the request's Delimiter and HeaderList. Raises Unreadable."""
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
    # Prefer a line with several names, because a title line may consist of just the key's name.
    return next((one for one in found if one.marked or sum(map(bool, one.names)) > 1), found[0])


def rows_above(head: str, header: Header) -> Iterator[tuple[Place, str]]:
    """Yield the lines above the header that fill all of its columns, and may therefore be data rather than titles."""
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
            marked = row.fields if MARK in row.fields else []
            names = list(map(name_of, marked)) or [name if name in keys else name.strip() for name in row.fields]
            end = line.start() + row.length
            if (
                not row.is_broken
                and set(keys) <= set(names)
                and end < min(HEAD_CHARACTERS_MAX, line.end() + _FURTHER_CHARACTERS_MAX)
            ):
                gaps = max(line[0].count(f"{delimiter} "), line[0].count(f" {delimiter}"))
                is_padded = 0 < len(names) - 1 <= gaps and Dialect(delimiter).split(rest) != row
                yield Header(names, Dialect(delimiter, is_padded=is_padded), line.start(), end, marked)


def _missing(head: str, keys: Sequence[str]) -> Unreadable:
    reason = f"no header: none of the first {HEAD_LINES_MAX} lines has a column for {' and '.join(map(repr, keys))}"
    if other := next(_candidates(head, keys, _ALL_DELIMITERS), None):
        advice = f"this line would match with the Delimiter {other.dialect.delimiter!r}"
        return Unreadable(Place().after(head[: other.start]), f"{reason}; {advice}")
    first = next((line[0][:200] for line in _lines(head)), "")
    return Unreadable(
        Place(), f"{reason}; the first line is {first!r}. Use the file's column names as keys, or specify a HeaderList"
    )
