"""The properties of each kind of operation, shared by routers and nodes. Pure.

Invariant: every kind that is sent has a row here, and the sets below are never duplicated elsewhere, so that routers
and nodes always classify an operation the same way.
"""

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Final, NamedTuple

from wire import data_pb2 as pb


class KindProperties(NamedTuple):
    # The operation stores nothing.
    is_read: bool = False
    # Any replica may serve the operation. Only the leader serves the other kinds.
    is_eventual: bool = False
    # The operation reads a page instead of a single item.
    is_range: bool = False
    # If the write has a request id, the partition records the id to detect retries.
    is_deduplicated: bool = False
    # The operation needs the current item, even if it has no expressions or flags.
    needs_item: bool = False
    # The partition detects a retry without a request id, so it is safe to resend after any outcome.
    is_idempotent: bool = False
    # A read that may have to queue with the writes, and is then evaluated in order with them.
    is_evaluated: bool = False
    # Other operations wait for this one, so it takes priority.
    is_urgent: bool = False
    # The operation belongs to the partition that owns `Operation.key`, and follows that key across a split.
    is_keyed: bool = False
    # The operation covers the whole partition, so `Operation.splits` identifies the range that the sender expects.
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


# Precomputed sets, so that the hot path needs only a membership test.
READS: Final = _kinds(lambda properties: properties.is_read)
EVALUATED: Final = _kinds(lambda properties: properties.is_evaluated or not properties.is_read)
EVENTUAL_READS: Final = _kinds(lambda properties: properties.is_eventual)
STRONG_READS: Final = READS - EVENTUAL_READS
# The two rounds of a read transaction.
READ_ROUNDS: Final = READS & EVALUATED
URGENT: Final = _kinds(lambda properties: properties.is_urgent)
IDEMPOTENT: Final = _kinds(lambda properties: properties.is_idempotent)
RANGE_READS: Final = _kinds(lambda properties: properties.is_range)
DEDUPLICATED: Final = _kinds(lambda properties: properties.is_deduplicated)
NEEDS_ITEM: Final = _kinds(lambda properties: properties.needs_item)
KEYED: Final = _kinds(lambda properties: properties.is_keyed)
PARTITION_WIDE: Final = _kinds(lambda properties: properties.is_partition_wide)
# Reads of a single item.
GETS: Final = (
    READS - RANGE_READS - EVALUATED - {pb.CATALOG_READ, pb.READ_COLOCATED, pb.STREAM_SHARDS, pb.RECORDING_STATE}
)
