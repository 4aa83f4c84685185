"""Decides whether an operation refers to hashes that a split has moved to a child. Pure.

Invariant: an operation is checked when it is evaluated, not when it arrives, because the partition may split in
between. Only a partition with children needs the check. Operations whose key is a transaction id are never rejected.
"""

from collections.abc import Iterable

from node.machine.lineage import Lineage
from wire import data_pb2, journal_pb2
from wire.operation_kinds import KEYED, PARTITION_WIDE


def is_moved(lineage: Lineage, operation: data_pb2.Operation) -> bool:
    """Whether the response to the operation must be MOVED. A TRANSACT is checked later, by `has_moved_part`."""
    return lineage.splits > 0 and _exceeds(operation, lineage.end, lineage.splits)


def belongs_to_child(operation: data_pb2.Operation, child_hashes: list[bytes]) -> bool:
    """Whether any part of the operation belongs to the children whose ranges start at `child_hashes`."""
    if operation.kind == data_pb2.TRANSACT:
        return has_moved_part(data_pb2.Transaction.FromString(operation.item), operation.partition, min(child_hashes))
    return _exceeds(operation, min(child_hashes), len(child_hashes))


def _exceeds(operation: data_pb2.Operation, end: bytes, splits: int) -> bool:
    kind = operation.kind
    if kind in KEYED:
        return operation.key >= end
    if kind in PARTITION_WIDE:
        return operation.splits < splits
    if kind in (data_pb2.RANGE_STRONG, data_pb2.RANGE_EVENTUAL):
        return not b"" < operation.range.end <= end
    return any(key >= end for key in batch_keys(operation))


def batch_keys(operation: data_pb2.Operation) -> Iterable[bytes]:
    """Return the item keys of an operation that carries a batch of rows, trial writes or reads."""
    kind = operation.kind
    if kind in (data_pb2.WRITE_ROWS, data_pb2.LOAD_ROWS):
        return data_pb2.Rows.FromString(operation.item).keys
    if kind == data_pb2.TRY_WRITES:
        return [write.key for write in journal_pb2.Trial.FromString(operation.item).writes]
    if kind == data_pb2.READ_TOGETHER:
        return [action.key for action in data_pb2.Transaction.FromString(operation.item).actions]
    return ()


def has_moved_part(request: data_pb2.Transaction, partition: int, end: bytes) -> bool:
    """Whether the share of `request` for `partition` has an item key or an idempotency token at or above `end`."""
    keeps_token = request.HasField("token") and request.partitions[0] == partition
    return (keeps_token and request.token.key >= end) or any(action.key >= end for action in request.actions)


def must_ask_parent(lineage: Lineage, operation: data_pb2.Operation) -> bool:
    """Whether the parent partition may already have applied this client write, via another router before the split."""
    is_older = operation.issued_at < lineage.record.birth_time
    return is_older and operation.owner != data_pb2.ROUTER and operation.moved_from != lineage.parent
