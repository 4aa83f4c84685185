"""Capacity units of reads and writes, and the ConsumedCapacity member of a response.

Sizes are measured by dynamo.values.item_size. Source: developer guide, "DynamoDB read and write operations".
"""

from collections.abc import Mapping
from typing import Any

from dynamo.limits import READ_UNIT_BYTES, WRITE_UNIT_BYTES


def read_units(size_bytes: int, consistent: bool, *, transactional: bool = False) -> float:
    """Return the units consumed by reading an item. A missing item (size 0) costs as much as the smallest item."""
    blocks = max(1, -(-size_bytes // READ_UNIT_BYTES))
    if transactional:
        return 2.0 * blocks
    return float(blocks) if consistent else 0.5 * blocks


def write_units(before_bytes: int, after_bytes: int, *, transactional: bool = False) -> float:
    """Return the units consumed by a write, based on the larger of the old and new size (0 for a missing item).

    A write whose condition fails is also charged: pass the size of the existing item for both arguments.
    """
    blocks = _write_blocks(max(before_bytes, after_bytes))
    return 2.0 * blocks if transactional else float(blocks)


def index_write_units(
    old_entry_bytes: int | None, new_entry_bytes: int | None, *, same_key: bool, changed: bool
) -> int:
    """Return the units that one write consumes in one index. An entry size of None means that there is no entry.

    Inserting, deleting or changing an entry is charged once, by its projected size. A key change is charged as a delete
    plus a put, and an unchanged entry is free. `same_key` and `changed` apply only if both entries exist.
    """
    if old_entry_bytes is None or new_entry_bytes is None:
        return sum(_write_blocks(size) for size in (old_entry_bytes, new_entry_bytes) if size is not None)
    if not same_key:
        return _write_blocks(old_entry_bytes) + _write_blocks(new_entry_bytes)
    return _write_blocks(max(old_entry_bytes, new_entry_bytes)) if changed else 0


def _write_blocks(size_bytes: int) -> int:
    return max(1, -(-size_bytes // WRITE_UNIT_BYTES))


def consumed_capacity_json(
    mode: str | None,
    table_name: str,
    table_units: float,
    local_units: Mapping[str, float] | None = None,
    global_units: Mapping[str, float] | None = None,
    vector_bytes: Mapping[str, float] | None = None,
    *,
    kind: str = "",
) -> dict[str, Any] | None:
    """Build the ConsumedCapacity member of a response, or return None if the request did not ask for it.

    `mode` is the request's ReturnConsumedCapacity. `local_units` and `global_units` map the name of each index that
    consumed capacity to its units, and the total includes them (API reference: ConsumedCapacity). Transactions also
    report the units under `kind`, which is ReadCapacityUnits or WriteCapacityUnits. The total excludes `vector_bytes`.
    """

    def shown(units: float) -> dict[str, Any]:
        return {"CapacityUnits": units, kind: units} if kind else {"CapacityUnits": units}

    if mode != "TOTAL" and mode != "INDEXES":
        return None
    total = table_units + sum((local_units or {}).values()) + sum((global_units or {}).values())
    consumed: dict[str, Any] = {"TableName": table_name, **shown(total)}
    if mode == "INDEXES":
        consumed["Table"] = shown(table_units)
        for member, units in (("LocalSecondaryIndexes", local_units), ("GlobalSecondaryIndexes", global_units)):
            if units:
                consumed[member] = {name: shown(taken) for name, taken in units.items()}
        if vector_bytes:
            consumed["VectorIndexes"] = {name: {"VectorWriteRequestBytes": size} for name, size in vector_bytes.items()}
    return consumed
