"""A transaction taken apart: which partitions take part, and with which actions. Pure.

Used by router.transactions.writing and router.transactions.reading.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from dynamo.keys import PARTITION_HASH_BYTES
from wire import data_pb2
from wire.fields import framed

HASH_BYTES: Final = PARTITION_HASH_BYTES
_ACTIONS: Final[int] = data_pb2.Transaction.ACTIONS_FIELD_NUMBER
# The partition that owns a hash, according to the router's current map.
Locate = Callable[[bytes], int]


def partitions_of(actions: Iterable[data_pb2.Operation]) -> tuple[int, ...]:
    """All partitions of the actions; first the one with the smallest key, so that a repeat finds the same one."""
    ordered = sorted((action.key, action.partition) for action in actions)
    return tuple(dict.fromkeys([partition for _, partition in ordered]))


def regroup(actions: Sequence[data_pb2.Operation], locate: Locate) -> tuple[int, ...]:
    """Address each action to the partition that owns its item now, and return `partitions_of` them."""
    for action in actions:
        action.partition = locate(action.key[:HASH_BYTES])
    return partitions_of(actions)


def parts_of(
    transaction_id: bytes,
    partitions: Sequence[int],
    actions: Sequence[data_pb2.Operation],
    token: data_pb2.TokenClaim | None = None,
) -> dict[int, bytes]:
    """What each partition is sent: a serialized Transaction with its own actions."""
    # Serialized messages behind each other are their merger.
    common = data_pb2.Transaction(id=transaction_id, partitions=partitions, token=token).SerializeToString()
    by_partition: dict[int, list[data_pb2.Operation]] = {partition: [] for partition in partitions}
    for action in actions:
        by_partition[action.partition].append(action)
    return {partition: common + serialized(own) for partition, own in by_partition.items()}


def serialized(actions: Iterable[data_pb2.Operation]) -> bytes:
    """A Transaction with nothing but these."""
    return b"".join([framed(_ACTIONS, action.SerializeToString()) for action in actions])
