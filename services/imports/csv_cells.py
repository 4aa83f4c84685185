"""The typed cells of the CSV files that `trizone export` writes. The console has a copy of `cell_of`. Pure.

An empty column named MARK identifies such a file. In any other file, an apostrophe is ordinary text.
Invariants: `value_of(cell_of(value)) == value`. A cell is never empty, never a formula, and never MARK.
"""

import re
from typing import Final

import orjson

from dynamo.values import AttributeValue

MARK: Final = "(trizone)"
# Always escaped, so that a row which starts with it was added in a spreadsheet.
TOTAL: Final = "Total"
_NUMBER: Final = re.compile(r"-?[0-9]+(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?")
# A number or date as a spreadsheet formats it, such as 1.234,5 or $3. Its value depends on the locale.
_FORMATTED: Final = re.compile(r"(?=.*[0-9\uff10-\uff19])[0-9\uff10-\uff19\uff0e.,()$€£¥%+\-\u2212/: \xa0\u202f]+")
# Spreadsheets save booleans in upper case.
_WORDS: Final = {"true": "BOOL", "false": "BOOL", "TRUE": "BOOL", "FALSE": "BOOL", "null": "NULL"}
# The start of a formula, of an escaped string or of JSON, or a character that a reader may skip.
_SPECIAL_START: Final = re.compile(r"[=+\-@'{\s\x00-\x1f\x85\ufeff]|$")


def cell_of(value: AttributeValue) -> str:
    ((kind, inner),) = value.items()
    if kind == "N":
        return str(inner)
    # Readers take NUL for damage.
    if kind == "S" and "\0" not in inner:
        is_ambiguous = inner in _WORDS or inner in (TOTAL, MARK) or _NUMBER.fullmatch(inner)
        is_ambiguous = is_ambiguous or _FORMATTED.fullmatch(inner)
        return f"'{inner}" if is_ambiguous or _SPECIAL_START.match(inner) else str(inner)
    return "null" if kind == "NULL" else orjson.dumps(inner if kind == "BOOL" else value).decode()


def value_of(cell: str) -> AttributeValue:
    """Return the value of a cell that is not empty. It is not validated. Raises ValueError if it is ambiguous."""
    if cell.startswith("{"):
        return dict(orjson.loads(cell))
    if cell in _WORDS:
        return {_WORDS[cell]: cell.lower() != "false"}
    if _NUMBER.fullmatch(cell):
        return {"N": cell}
    if _FORMATTED.fullmatch(cell):
        raise ValueError(cell)
    return {"S": cell.removeprefix("'")}


def name_of(cell: str) -> str:
    """Return the attribute name in a cell of a marked header, or "" for the mark."""
    try:
        return "" if cell == MARK else str(value_of(cell).get("S", cell))
    except ValueError:
        return cell
