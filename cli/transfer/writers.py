"""Formats items as DynamoDB JSON, Ion or CSV. Pure.

Invariant: unless the user passes --raw, `trizone import` restores every item exactly, and no string becomes a formula.
"""

import re
from collections.abc import Sequence
from typing import Final

import orjson

from dynamo.ion_text import ion_struct
from dynamo.values import AttributeValue, Item
from services.imports.csv_cells import MARK, cell_of

# Excel's column limit, less the mark. If attribute names are data, the size of the file is quadratic.
COLUMNS_MAX: Final = 16_383


def json_line(item: Item) -> str:
    """Format an item as a line in the data files of ExportTableToPointInTime."""
    return orjson.dumps({"Item": item}).decode() + "\n"


def ion_line(item: Item) -> str:
    return f"$ion_1_0 {{Item:{ion_struct(item)}}}\n"


class CsvRows:
    """Formats rows with fixed columns."""

    def __init__(self, columns: Sequence[str], delimiter: str, *, is_raw: bool) -> None:
        self._columns = columns
        self._field = _raw_cell if is_raw else cell_of
        self._marks = [] if is_raw else [MARK]
        self._delimiter = delimiter
        # A spreadsheet may also split at other delimiters, and the text after one could be a formula. A space at the
        # end could be taken for padding.
        self._needs_quotes = re.compile(f'[",;\t\r\n{re.escape(delimiter)}]| $').search

    def header(self) -> str:
        return self._line([*(self._field({"S": name}) for name in self._columns), *self._marks])

    def row(self, item: Item) -> str:
        """Format an item as a line. A missing attribute becomes an empty field."""
        fields = [self._field(item[name]) if name in item else "" for name in self._columns]
        return self._line(fields + [""] * len(self._marks))

    def _line(self, fields: list[str]) -> str:
        cells = ['"' + text.replace('"', '""') + '"' if self._needs_quotes(text) else text for text in fields]
        # CSV readers skip an empty line, so write an empty quoted field instead.
        return (self._delimiter.join(cells) or '""') + "\r\n"


def _raw_cell(value: AttributeValue) -> str:
    ((kind, inner),) = value.items()
    return str(inner) if kind in ("S", "B") else "" if kind == "NULL" else cell_of(value)
