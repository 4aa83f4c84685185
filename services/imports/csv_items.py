"""Reads items from CSV. Table and index keys have their declared types, and all other values are strings.

Only a file from `trizone export` has typed cells (services.imports.csv_cells).
An empty field yields no attribute. Invariant: a row that does not match the header field by field is a fault, because
its values may have shifted.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from runtime.spelling import did_you_mean
from services.imports.csv_cells import MARK, TOTAL, name_of, value_of
from services.imports.csv_header import HEAD_CHARACTERS_MAX, Header, find_header, rows_above
from services.imports.entries import Entry, InputFault, Place
from services.imports.text import Text, Unreadable

# Concatenated files can contain byte-order marks in the middle, and DOS files end with Ctrl-Z.
_ROW_START: Final = re.compile(r"[^\r\n\ufeff\x1a]")
_MAYBE_THOUSANDS: Final = re.compile(r"[+-]?[1-9][0-9]{0,2}\.[0-9]{3}")
_TOTAL: Final = re.compile(r"[\s\",;|]*(?:(?:grand )?totals?|sum|summe|gesamt):?\"?[,;|\t][\W0-9]*", re.IGNORECASE)
_TAIL_CHARACTERS: Final = 1024


class CsvOptions(NamedTuple):
    """How to read a CSV file: the key names, AttributeDefinitions, Delimiter, HeaderList, and required columns."""

    keys: Sequence[str]
    types: Mapping[str, str]
    delimiter: str = ""
    names: Sequence[str] = ()
    required: Sequence[str] = ()


def read_csv(text: Text, options: CsvOptions) -> Iterator[Entry | InputFault]:
    """Yield an entry or a fault for each non-empty row. Raises Unreadable."""
    head = text.peek(HEAD_CHARACTERS_MAX)
    if len(head) < HEAD_CHARACTERS_MAX and not head.strip():
        return
    header = _header_of(text, head, options)
    for place, above in rows_above(head, header):
        yield InputFault(place, "this row comes before the header, which is the first row that names the keys", above)
    text.take(header.end)
    columns = _Columns(header, options)
    while True:
        text.skip_to(_ROW_START)
        if not text.peek(1):
            return
        line, row = text.place.line, header.dialect.take_row(text)
        if isinstance(row, InputFault):
            yield row
        elif columns.is_data(row[0]):
            total = None if header.marked and row[0][0] != TOTAL else _total(text, line, *row)
            yield _garbled(text, line, *row) or total or columns.entry(line, *row)


def _header_of(text: Text, head: str, options: CsvOptions) -> Header:
    try:
        header = find_header(head, options.keys, options.delimiter, options.names)
    except Unreadable as error:
        if undecoded := text.undecoded(head):
            raise Unreadable(Place().after(head[: undecoded[0]]), f"{undecoded[1]}; {error}") from error
        raise
    line = Place().after(head[: header.start]).line
    cells = list(header.marked or header.names)
    if fault := _garbled(text, line, cells, "".join(cells)):
        raise Unreadable(fault.place, fault.reason)
    seen: dict[str, int] = {}
    for column, name in enumerate(header.names, 1):
        if name and seen.setdefault(name, column) != column:
            raise Unreadable(Place(line, column), f"the header has {name!r} twice, also in column {seen[name]}")
    for name in options.required:
        if name not in seen:
            raise Unreadable(Place(line), f"the header has no column {name!r}{did_you_mean(name, seen)}")
    return header


def _garbled(text: Text, line: int, fields: list[str], row: str) -> InputFault | None:
    if "\0" in row or text.undecoded(row):
        for column, field in enumerate(fields, 1):
            if undecoded := text.undecoded(field):
                return InputFault(Place(line, column), undecoded[1], row)
            if "\0" in field:
                return InputFault(
                    Place(line, column), "unexpected NUL byte: the file is damaged or mixes encodings", row
                )
    return None


def _total(text: Text, line: int, fields: list[str], row: str) -> InputFault | None:
    if "" in fields and _TOTAL.fullmatch(row) and not re.search(r"\w", text.peek(_TAIL_CHARACTERS)):
        return InputFault(
            Place(line), "the last row looks like a spreadsheet's total; if it is an item, move it up", row
        )
    return None


class _Columns:
    def __init__(self, header: Header, options: CsvOptions) -> None:
        self._names = header.names
        self._marked = header.marked
        self._options = options
        self._types = [options.types.get(name, "S") for name in header.names]
        self._fields_min = max(column for column, name in enumerate(header.names, 1) if name)
        # Spreadsheets use semicolons in locales where the comma is the decimal mark and the period groups thousands.
        self._is_period_ambiguous = header.dialect.delimiter == ";" and not options.delimiter

    def is_data(self, fields: list[str]) -> bool:
        """Whether a row is neither empty nor a repetition of the header."""
        stripped = list(map(str.strip, fields))
        is_header = fields == self._marked if self._marked else stripped == self._names and len(fields) > 1
        return any(stripped) and not is_header

    def entry(self, line: int, fields: list[str], row: str) -> Entry | InputFault:
        if MARK in fields and self._options.keys[0] in map(name_of, fields):
            reason = "this is a header of `trizone export`; import each such file by itself, with its own header"
            return InputFault(Place(line), reason, row, ends_file=True)
        count, wanted = len(fields), len(self._names)
        if not self._fields_min <= count <= wanted:
            advice = "quote values that contain the delimiter" if count > wanted else "empty fields must be included"
            reason = f"the header has {wanted} fields but this row has {count}; {advice}"
            return InputFault(Place(line, min(count, wanted) + 1), reason, row)
        item = {}
        for column, (name, kind, field) in enumerate(zip(self._names, self._types, fields, strict=False), 1):
            if not (value := field if name and (kind == "S" or self._marked) else field.strip()):
                continue
            if not name:
                return InputFault(Place(line, column), "this column has a value but no name in the header", row)
            if self._marked:
                try:
                    item[name] = value_of(value)
                except ValueError:
                    reason = f"{value[:40]!r} is neither a plain number nor valid JSON; if it is text, put ' before it"
                    return InputFault(Place(line, column), reason, row)
                if name in self._options.required and kind not in item[name]:
                    return InputFault(Place(line, column), f"the file gives this value a type other than {kind}", row)
                continue
            if kind == "N" and self._is_period_ambiguous and _MAYBE_THOUSANDS.fullmatch(value):
                reason = (
                    f"the period in {value} may be a thousands separator; "
                    "remove it, or specify the Delimiter if it is a decimal point"
                )
                return InputFault(Place(line, column), reason, row)
            item[name] = {kind: value}
        return Entry(Place(line), {"Item": item}, row, self._names)
