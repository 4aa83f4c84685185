"""Divides the actions of a transaction among its partitions."""

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from dynamo.keys import PARTITION_HASH_BYTES
from wire import data_pb2
from wire.fields import framed

HASH_BYTES: Final = PARTITION_HASH_BYTES
_ACTIONS: Final[int] = data_pb2.Transaction.ACTIONS_FIELD_NUMBER
# Returns the partition that owns a hash, according to the router's current map.
Locate = Callable[[bytes], int]


def partitions_of(actions: Iterable[data_pb2.Operation]) -> tuple[int, ...]:
    """Return the actions' partitions, starting with the partition of the smallest key.

    The first partition stores the transaction's idempotency token, so a retry must choose the same one.
    """
    ordered = sorted((action.key, action.partition) for action in actions)
    return tuple(dict.fromkeys([partition for _, partition in ordered]))


def regroup(actions: Sequence[data_pb2.Operation], locate: Locate) -> tuple[int, ...]:
    """Readdress each action to the partition that now owns its item, and return the new partitions."""
    for action in actions:
        action.partition = locate(action.key[:HASH_BYTES])
    return partitions_of(actions)


def parts_of(
    transaction_id: bytes,
    partitions: Sequence[int],
    actions: Sequence[data_pb2.Operation],
    token: data_pb2.TokenClaim | None = None,
) -> dict[int, bytes]:
    """Return a serialized Transaction for each partition, containing only that partition's actions."""
    # Concatenating serialized protobuf messages merges them, so the common fields are encoded only once.
    common = data_pb2.Transaction(id=transaction_id, partitions=partitions, token=token).SerializeToString()
    by_partition: dict[int, list[data_pb2.Operation]] = {partition: [] for partition in partitions}
    for action in actions:
        by_partition[action.partition].append(action)
    return {partition: common + serialized(own) for partition, own in by_partition.items()}


def serialized(actions: Iterable[data_pb2.Operation]) -> bytes:
    """Return a serialized Transaction that has only its `actions` field set."""
    return b"".join([framed(_ACTIONS, action.SerializeToString()) for action in actions])
