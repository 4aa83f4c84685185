"""Splits CSV text into rows (RFC 4180, with any line ending).

The standard `csv` module neither reports which field is malformed nor recovers from an unclosed quote.
"""

import re
from typing import Final, NamedTuple

from services.imports.entries import InputFault, Place
from services.imports.text import LINE_END, TOO_LONG, Text

_UNCLOSED: Final = "a quoted field does not end with a closing quote (a quote inside a quoted field must be doubled)"


class Row(NamedTuple):
    """A CSV row. `length` counts characters without the line end. A broken row has the fields before its bad quote."""

    fields: list[str]
    length: int
    is_broken: bool = False


class Dialect:
    """Splits rows at one delimiter. With `is_padded`, spaces around a field are ignored."""

    def __init__(self, delimiter: str, *, is_padded: bool = False) -> None:
        self.delimiter = delimiter
        self._padding = " " if is_padded and delimiter != " " else ""
        gap, end = " *+" if self._padding else "", re.escape(delimiter)
        self._field = re.compile(rf'{gap}(?:"((?:[^"]++|"")*+)("?){gap}|([^{end}\r\n]*+))')

    def split(self, window: str) -> Row:
        """Parse the row at the start of `window`. If the row fills the whole window, it may be incomplete."""
        line = window.partition("\n")[0].partition("\r")[0]
        if '"' not in line and not self._padding:
            return Row(line.split(self.delimiter), len(line))
        fields: list[str] = []
        at = 0
        while True:
            found = self._field.match(window, at)
            assert found is not None, "a field may be empty"
            (quoted, closing, plain), at = found.groups(), found.end()
            following = window[at : at + 1]
            if closing == "" or following not in (self.delimiter, "\r", "\n", ""):
                return Row(fields, at, is_broken=True)
            fields.append(plain.rstrip(self._padding) if quoted is None else quoted.replace('""', '"'))
            if following != self.delimiter:
                return Row(fields, at)
            at += 1

    def take_row(self, text: Text) -> tuple[list[str], str] | InputFault:
        """Consume the next row, and return its fields and its text. For a broken row, skip only one line."""
        line = text.place.line
        for window, is_all in text.windows():
            row = self.split(window)
            if has_end := is_all or row.length < len(window):
                break
        if has_end and not row.is_broken:
            return row.fields, text.take(row.length + 1)
        place = Place(line, len(row.fields) + row.is_broken)
        reason = f"{_UNCLOSED if row.is_broken else TOO_LONG}; line {line + 1} was read as a new row"
        return InputFault(place, reason, text.skip_to(LINE_END))
