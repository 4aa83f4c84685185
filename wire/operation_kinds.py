"""What the kinds of operations mean, for routers and nodes: one row for each. Pure.

Read by router.routing and by node. Invariant: a kind that is sent has its row here, and a set below is never written
out by hand elsewhere, so that router and node cannot take one operation for two things.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Final, NamedTuple

from wire import data_pb2 as pb


class KindProperties(NamedTuple):
    """What is true of every operation of a kind."""

    # It stores nothing.
    is_read: bool = False
    # Any replica may answer it; the leader alone answers or takes all others.
    is_eventual: bool = False
    # It reads a page, not an item.
    is_range: bool = False
    # Of items: with a request id their partition remembers that it has applied it.
    is_deduplicated: bool = False
    # It must see the item that is there, whatever else it carries.
    needs_item: bool = False
    # Its partition finds by itself whether it did this before: it may be sent again whatever became of it.
    is_idempotent: bool = False
    # It may have to wait for a turn among the writes, and is then judged in their order.
    is_evaluated: bool = False
    # Others wait for it: it goes first.
    is_urgent: bool = False
    # It belongs to the partition that owns `Operation.key`, and follows that key when the partition splits.
    is_keyed: bool = False
    # It concerns the whole partition, so it states in `Operation.splits` which range it means.
    is_partition_wide: bool = False


KIND_PROPERTIES: Final[Mapping[int, KindProperties]] = MappingProxyType(
    {
        pb.GET_STRONG: KindProperties(is_read=True, is_keyed=True),
        pb.GET_EVENTUAL: KindProperties(is_read=True, is_eventual=True, is_keyed=True),
        pb.RANGE_STRONG: KindProperties(is_read=True, is_range=True),
        pb.RANGE_EVENTUAL: KindProperties(is_read=True, is_range=True, is_eventual=True),
        pb.CATALOG_READ: KindProperties(is_read=True),
        pb.READ_COLOCATED: KindProperties(is_read=True),
        pb.STREAM_READ: KindProperties(is_read=True, is_range=True, is_eventual=True),
        pb.STREAM_SHARDS: KindProperties(is_read=True, is_partition_wide=True),
        pb.RECORDING_STATE: KindProperties(is_read=True, is_partition_wide=True),
        pb.BASE_READ: KindProperties(is_read=True, is_range=True, is_eventual=True, is_partition_wide=True),
        pb.RECORDING_MARK: KindProperties(is_partition_wide=True),
        pb.VERSIONS_READ: KindProperties(is_read=True, is_range=True, is_eventual=True, is_partition_wide=True),
        pb.MERGE: KindProperties(is_idempotent=True, is_partition_wide=True),
        pb.JOURNAL: KindProperties(is_idempotent=True, is_keyed=True),
        pb.TRY_WRITES: KindProperties(is_idempotent=True),
        pb.DISK_SHORTAGE: KindProperties(is_idempotent=True),
        pb.LOAD_ROWS: KindProperties(),
        pb.LOAD_ITEM: KindProperties(is_keyed=True),
        pb.PUT: KindProperties(is_deduplicated=True, is_keyed=True),
        pb.UPDATE: KindProperties(is_deduplicated=True, needs_item=True, is_keyed=True),
        pb.DELETE: KindProperties(is_deduplicated=True, is_keyed=True),
        pb.WRITE_ROWS: KindProperties(is_deduplicated=True),
        pb.EXPIRE: KindProperties(needs_item=True, is_keyed=True),
        pb.CATALOG_COMMAND: KindProperties(),
        pb.TRANSACT: KindProperties(is_idempotent=True),
        pb.TRANSACTION_END: KindProperties(is_idempotent=True, is_urgent=True),
        pb.TRANSACTION_ASK: KindProperties(is_idempotent=True, is_urgent=True),
        pb.TRANSACTIONS_APPLIED: KindProperties(is_idempotent=True, is_urgent=True),
        pb.READ_TOGETHER: KindProperties(is_read=True, is_evaluated=True),
        pb.READ_UNCHANGED: KindProperties(is_read=True, is_evaluated=True),
    }
)


def _kinds(belongs: Callable[[KindProperties], bool]) -> frozenset[int]:
    return frozenset(kind for kind, properties in KIND_PROPERTIES.items() if belongs(properties))


# For the hot path, which looks a kind up in a set.
READS: Final = _kinds(lambda properties: properties.is_read)
EVALUATED: Final = _kinds(lambda properties: properties.is_evaluated or not properties.is_read)
EVENTUAL_READS: Final = _kinds(lambda properties: properties.is_eventual)
STRONG_READS: Final = READS - EVENTUAL_READS
# The two rounds of a transaction that reads.
READ_ROUNDS: Final = READS & EVALUATED
URGENT: Final = _kinds(lambda properties: properties.is_urgent)
IDEMPOTENT: Final = _kinds(lambda properties: properties.is_idempotent)
RANGE_READS: Final = _kinds(lambda properties: properties.is_range)
DEDUPLICATED: Final = _kinds(lambda properties: properties.is_deduplicated)
NEEDS_ITEM: Final = _kinds(lambda properties: properties.needs_item)
KEYED: Final = _kinds(lambda properties: properties.is_keyed)
PARTITION_WIDE: Final = _kinds(lambda properties: properties.is_partition_wide)
# Reads of one item.
GETS: Final = (
    READS - RANGE_READS - EVALUATED - {pb.CATALOG_READ, pb.READ_COLOCATED, pb.STREAM_SHARDS, pb.RECORDING_STATE}
)
