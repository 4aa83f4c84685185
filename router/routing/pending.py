"""The state of one operation from its submission until its result.

Invariants: exactly one of `complete` and `give_up` is called, once. The outcome of a write is never guessed: if it is
not known, the write fails with `Failure.UNKNOWN`.
"""

from collections.abc import Callable, Sequence
from enum import Enum, auto
from typing import Final, cast

from mypy_extensions import mypyc_attr

from wire import data_pb2 as pb
from wire.operation_kinds import DEDUPLICATED, EVENTUAL_READS, GETS, IDEMPOTENT, KEYED, READS

_NONE_TRIED: Final[frozenset[str]] = frozenset()
# The statuses that complete an operation, as opposed to those that lead to a retry or a `Failure`.
FINAL_STATUSES: Final = frozenset(
    {
        pb.OK,
        pb.CONDITION_FAILED,
        pb.VALIDATION_FAILED,
        pb.TABLE_GONE,
        pb.COLLECTION_TOO_LARGE,
        pb.TABLE_INDEXED,
        pb.TRANSACTION_CONFLICT,
        pb.HISTORY_FULL,
        pb.THROTTLED,
    }
)


class Failure(Enum):
    """Why an operation ended without a final result from a node."""

    UNKNOWN = auto()  # the write may have been applied, or may still be
    NOT_DONE = auto()  # no effect: there was no leader, replica or quorum before the deadline
    OVERLOADED = auto()  # no effect: a queue was full
    FORGOTTEN = auto()  # no effect: the partition no longer knows whether it has applied this client's request id
    MOVED = auto()  # no effect: the partition has split, and the router's map now has the children


@mypyc_attr(allow_interpreted_subclasses=True)
class Pending:
    """An operation in flight. Subclasses turn its result into the client's response. Instances are not reused.

    It is a plain class because protobuf messages are slow to create and to read, and routing reads it a dozen times.
    """

    __slots__ = (
        "attempts",
        "avoids_leader",
        "deadline_s",
        "done",
        "entries_after",
        "exhausted_indexes",
        "expressions",
        "flags",
        "follows_read",
        "id",
        "in_doubt",
        "is_eventual",
        "is_repeat",
        "issued_at",
        "item",
        "key",
        "kind",
        "moved_from",
        "node",
        "overloaded",
        "owner",
        "partition",
        "placed_at_s",
        "prefers_leader",
        "queued_bytes",
        "range",
        "request_id",
        "sent",
        "splits",
        "table_id",
        "term",
        "tried",
    )

    def __init__(self, kind: int, partition: int, table_id: int = 0, key: bytes = b"") -> None:
        # These fields mirror wire.data_pb2.Operation.
        self.id = 0
        self.kind = kind
        self.partition = partition
        self.table_id = table_id
        self.key = key
        self.item = b""
        self.expressions = b""
        self.flags = 0
        # Sent only if `flags` is not 0.
        self.exhausted_indexes: Sequence[pb.ExhaustedIndex] = ()
        self.request_id = b""
        # The request id's owner: ROUTER, CLIENT or CLIENT_AGAIN. With a client's id, the client sets `issued_at`.
        self.owner = 0
        self.range: pb.RangeRead | None = None
        self.term = 0
        self.is_repeat = False
        self.issued_at = 0
        # For an operation on a whole partition: the partition's number of children in the caller's PartitionMap.
        self.splits = 0
        self.moved_from = 0
        # On the router's monotonic clock. If it is 0.0, `submit` sets the default deadline.
        self.deadline_s = 0.0
        # An earlier read of this request and table has completed, so a strong global table needs no new read barrier.
        self.follows_read = False
        # The remaining fields belong to router.routing.state.
        self.is_eventual = kind in EVENTUAL_READS
        # Send this eventually consistent read to the leader, if there is one, instead of the nearest replica.
        self.prefers_leader = False
        # Send this large background read to the follower that commits depend on least.
        self.avoids_leader = False
        self.done = False
        # The write was sent and its outcome is unknown. It must be retried to get a result, or fail as UNKNOWN.
        self.in_doubt = False
        # A hybrid time that precedes every log entry that may contain this write.
        self.entries_after = 0
        # The node whose stream has the operation ("" while it waits in the router), and whether it is in a frame yet.
        self.node = ""
        self.sent = False
        self.attempts = 0
        # When the operation was handed to that node's stream.
        self.placed_at_s = 0.0
        # The replicas that rejected this eventually consistent read or did not respond in time.
        self.tried: frozenset[str] = _NONE_TRIED
        # The last rejection was due to a full queue, so the operation fails as OVERLOADED at its deadline.
        self.overloaded = False
        self.queued_bytes = 0

    @property
    def is_read(self) -> bool:
        """Whether the operation changes nothing, and is therefore always safe to retry."""
        return self.kind in READS

    @property
    def is_remembered(self) -> bool:
        """Whether the partition records this write's request id, and can therefore detect a retry."""
        return self.kind in DEDUPLICATED and bool(self.request_id)

    @property
    def is_retryable(self) -> bool:
        """Whether the operation is safe to resend after an attempt with an unknown outcome."""
        return self.kind in IDEMPOTENT or (self.is_remembered and bool(self.term))

    def prepare_retry(self, new_id: int, node_time: int) -> None:
        """Mark an in-doubt write as a retry, for a node whose future timestamps are all later than `node_time`."""
        self.id = new_id
        self.is_repeat = True
        if not self.owner:  # a client's `issued_at` applies to all attempts, through all routers
            self.issued_at = self.entries_after
            self.entries_after = min(self.entries_after, node_time)

    def follow(self, moved: pb.Moved, new_id: int) -> bool:
        """Readdress the operation after MOVED or ASK_PARENT. Returns False if the operation's creator must do that.

        The partition that responded has not applied the operation and never will. The operation goes only to the direct
        parent or child, because any partition on the way may have applied the same client write through another router.
        """
        self.in_doubt = self.is_repeat = self.sent = False
        self.id, self.term, self.tried = new_id, 0, _NONE_TRIED
        if moved.parent:
            self.partition = moved.parent
            return True
        if self.kind in KEYED:
            for child in moved.children:
                if self.key >= child.first_hash:
                    self.moved_from, self.partition = self.partition, child.partition
                    return True
        return False

    def write_to(self, add: Callable[..., pb.Operation]) -> None:
        """Append the operation to a frame. `add` is the frame's `operations.add`."""
        if self.kind in GETS and not self.flags:
            add(id=self.id, partition=self.partition, kind=self.kind, table_id=self.table_id, key=self.key)
            return
        written = add(
            id=self.id,
            partition=self.partition,
            kind=self.kind,
            key=self.key,
            item=self.item,
        )
        # Setting a protobuf field takes time even if the value is empty, so skip the empty ones.
        if self.table_id:
            written.table_id = self.table_id
        if self.request_id:
            written.request_id = self.request_id
        if self.term:
            written.term = self.term
        if self.range is not None:
            written.range.CopyFrom(self.range)
        if self.expressions:
            written.expressions = self.expressions
        if self.flags:
            written.flags = self.flags
            if self.exhausted_indexes:
                written.exhausted_indexes.extend(self.exhausted_indexes)
        if self.owner:
            written.owner = cast(pb.RequestOwner, self.owner)
            if self.moved_from:
                written.moved_from = self.moved_from
        if self.splits:
            written.splits = self.splits
        if self.is_repeat:
            written.is_repeat = True
        if self.issued_at:
            written.issued_at = self.issued_at

    def complete(self, result: pb.Result) -> None:
        """Handle the node's result, whose status is in FINAL_STATUSES."""
        raise NotImplementedError

    def give_up(self, failure: Failure) -> None:
        """Handle the failure to get a final result, at the deadline or earlier."""
        raise NotImplementedError
