"""Formats items as DynamoDB JSON, Ion or CSV. Pure.

Invariant: a string never becomes a spreadsheet formula, unless the user passes --raw.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

import orjson

from dynamo.ion_text import ion_struct
from dynamo.values import AttributeValue, Item

# Excel's column limit. Without a limit, a table whose attribute names are data would give a file of quadratic size.
COLUMNS_MAX: Final = 16_384
_FORMULA_STARTS: Final = ("=", "+", "-", "@", "\t", "\r")


def json_line(item: Item) -> str:
    """Format an item as a line in the data files of ExportTableToPointInTime."""
    return orjson.dumps({"Item": item}).decode() + "\n"


def ion_line(item: Item) -> str:
    return f"$ion_1_0 {{Item:{ion_struct(item)}}}\n"


class CsvRows:
    """Formats rows with fixed columns, and counts what CSV cannot represent exactly."""

    def __init__(self, columns: Sequence[str], delimiter: str, *, escapes_formulas: bool) -> None:
        self.escaped = 0
        self.flattened = 0
        self._columns = columns
        self._escapes_formulas = escapes_formulas
        self._delimiter = delimiter
        # A spreadsheet may also split at other delimiters, and the text after one could be a formula.
        self._needs_quotes = re.compile(f'[",;\t\r\n{re.escape(delimiter)}]').search

    def header(self) -> str:
        return self._line([self._text(name) for name in self._columns])

    def row(self, item: Item) -> str:
        """Format an item as a line. A missing attribute becomes an empty field."""
        return self._line([self._field(item[name]) if name in item else "" for name in self._columns])

    def _line(self, fields: list[str]) -> str:
        cells = ['"' + text.replace('"', '""') + '"' if self._needs_quotes(text) else text for text in fields]
        # CSV readers skip an empty line, so write an empty quoted field instead.
        return (self._delimiter.join(cells) or '""') + "\r\n"

    def _field(self, value: AttributeValue) -> str:
        ((kind, inner),) = value.items()
        if kind in ("S", "B"):
            return self._text(inner)
        if kind == "N":
            return str(inner)
        self.flattened += 1
        return "" if kind == "NULL" else orjson.dumps(inner if kind == "BOOL" else value).decode()

    def _text(self, text: str) -> str:
        if self._escapes_formulas and text.startswith(_FORMULA_STARTS):
            self.escaped += 1
            return f"'{text}"
        return text
