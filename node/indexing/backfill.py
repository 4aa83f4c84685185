"""Computes one step of a backfill, which adds a table's existing items to a new global index. Pure.

It runs after the turn's writes have been evaluated. Invariant: a step uses the latest value of each item, including
writes in flight, and is proposed after those writes. Any later write carries its own index change. The changes to each
index entry are therefore in log order, and no item is missed.
"""

import math
from collections.abc import Callable, Iterator

from dynamo.capacity import write_units
from dynamo.indexes import IndexDefinition
from dynamo.records import record_size
from node.indexing.changes import Locate, put_of, version_of
from wire import log_pb2

STEP_ITEMS_MAX = 200
# A step ends with the item that reaches this size. Each item counts with the larger of its bytes read and logged.
STEP_BYTES_MAX = 256 * 1024


def units_of(change: log_pb2.IndexChange) -> float:
    return write_units(0, record_size(change.item))


def next_step(
    index: IndexDefinition,
    rows: Iterator[tuple[bytes, bytes]],
    newest: Callable[[bytes, bytes], bytes | None],
    cursor: bytes,
    locate: Locate,
    units_max: float = math.inf,
) -> log_pb2.BackfillStep:
    """Compute the backfill step after the item key `cursor`. `rows` yields the table's stored rows after that key.

    `newest` maps a key and its stored record to the latest record, or to None if the item is deleted. The step ends
    with the item that reaches `units_max`, which must be positive.
    """
    step = log_pb2.BackfillStep(index_id=index.index_id, cursor=cursor, done=True)
    size, units = 0, 0.0
    for count, (key, stored) in enumerate(rows):
        if count >= STEP_ITEMS_MAX or size >= STEP_BYTES_MAX or units >= units_max:
            step.done = False
            break
        step.cursor = key
        record = newest(key, stored)
        version = version_of(record)
        change = put_of(index, key, version, locate) if version is not None else None
        if change is not None:
            step.index_changes.append(change)
            units += units_of(change)
        # A small stored row may have a large update in flight.
        read, added = max(len(stored), len(record or b"")), len(change.key) + len(change.item) if change else 0
        size += max(read, added)
    return step
