"""Describes the individual operations in a log entry, as text and as JSON. Pure."""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from cli.inspection.names import Names
from runtime.plurals import counted


@dataclass(frozen=True, slots=True)
class Action:
    """One operation in a log entry. `fields` is its JSON form."""

    text: str
    fields: dict[str, Any]

    @property
    def do(self) -> str:
        word: str = self.fields["do"]
        return word


def time_text(hybrid_time: int) -> str:
    """Format the wall clock part of a hybrid timestamp in UTC."""
    try:
        return datetime.fromtimestamp((hybrid_time >> 16) / 1000, UTC).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3] + "Z"
    except ValueError, OverflowError, OSError:
        return "invalid time"


def write_action(table_id: int, key: bytes, item: bytes, names: Names, *, deletes: bool, index_rows: int = 0) -> Action:
    word = "delete" if deletes else "put"
    text = f"{word} {names.row_text(table_id, key)}"
    if not deletes:
        text += f" ({len(item)} bytes)"
    fields = {
        "do": word,
        "table": names.of(table_id),
        "key": names.key(table_id, key) or key.hex(),
        "bytes": len(item),
        "index_rows": index_rows,
    }
    return Action(text + (f", {counted(index_rows, 'index row')}" if index_rows else ""), fields)
