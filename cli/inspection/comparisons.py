"""Formats the comparison of two replicas as text and as JSON. Pure.

Invariant: each difference names the row and what each replica stores for it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from cli.inspection.agreement import Comparison, Difference
from cli.inspection.names import Names
from dynamo.keys import PARTITION_HASH_BYTES
from node.storage.keyspace import OWN_RECORDS

DIFFERENCES_SHOWN = 20
_TABLE_BYTES = len(OWN_RECORDS)


def comparison_document(name: str, found: Comparison, names: Names) -> dict[str, Any]:
    """Return the comparison of the replica on node `name` with the reference replica, for JSON output."""
    return {
        "name": name,
        "agrees": found.agrees,
        "applied_index": found.applied_index,
        "rows_compared": found.rows,
        "rows_ahead": found.ahead,
        "different_entries": found.entries,
        "different_rows": [
            {
                "row": _row_text(one, names),
                "reference_bytes": None if one.value is None else len(one.value),
                "bytes": None if one.other_value is None else len(one.other_value),
            }
            for one in found.differences
        ],
        "not_compared": found.unknown,
    }


def comparison_lines(reference: str, name: str, found: Comparison, names: Names) -> Iterator[str]:
    ahead = f"; {found.ahead} rows skipped because later entries write them" if found.ahead else ""
    compared = f"applied up to entry {found.applied_index}, {found.rows} rows compared{ahead}"
    yield f"{name} {'agrees' if found.agrees else 'DOES NOT AGREE'}: {compared}"
    for reason in found.unknown:
        yield f"  not compared: {reason}"
    for index in found.entries[:DIFFERENCES_SHOWN]:
        yield f"  log entry {index} differs"
    for one in found.differences[:DIFFERENCES_SHOWN]:
        yield f"  {_row_text(one, names)}: {_size(reference, one.value)}, {_size(name, one.other_value)}"
    left = len(found.entries[DIFFERENCES_SHOWN:]) + len(found.differences[DIFFERENCES_SHOWN:])
    if left:
        yield f"  and {left} more; use --json to list them"


def _size(name: str, value: bytes | None) -> str:
    return f"{name} has no such row" if value is None else f"{name} has {len(value)} bytes"


def _row_text(one: Difference, names: Names) -> str:
    table, key = one.key[:_TABLE_BYTES], one.key[_TABLE_BYTES:]
    if table == OWN_RECORDS:
        return f"state machine record {key!r}"
    if len(key) < PARTITION_HASH_BYTES:
        return f"internal record {one.key.hex()}"
    return names.row_text(int.from_bytes(table, "big"), key)
