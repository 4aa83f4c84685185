"""One operation on its way to a node and back.

Made by router.operations, carried by router.routing. Invariant: exactly one of `complete` and `give_up` is called,
once; what happened to a write is never guessed (`Failure.UNKNOWN` is its own outcome).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import Enum, auto
from typing import Final, cast

from mypy_extensions import mypyc_attr

from wire import data_pb2 as pb
from wire.operation_kinds import DEDUPLICATED, EVENTUAL_READS, GETS, IDEMPOTENT, KEYED, READS

_NONE_TRIED: Final[frozenset[str]] = frozenset()
# The results with which an operation completes.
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
    """Why an operation ended without a node's verdict."""

    UNKNOWN = auto()  # a write that may have happened or may still happen
    NOT_DONE = auto()  # nothing happened: no leader, no replica or no quorum until the deadline
    OVERLOADED = auto()  # nothing happened: a named queue limit was reached
    MOVED = auto()  # nothing happened: the partition has split, and the router's map now shows that


@mypyc_attr(allow_interpreted_subclasses=True)
class Pending:
    """An operation and what becomes of it. Subclasses say what the result means to the client. Not reused.

    A class of its own and no message: messages are slow to make and to read, and this is read a dozen times on its way.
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
        # The operation, as wire.data_pb2.Operation has it.
        self.id = 0
        self.kind = kind
        self.partition = partition
        self.table_id = table_id
        self.key = key
        self.item = b""
        self.expressions = b""
        self.flags = 0
        # Only together with flags.
        self.exhausted_indexes: Sequence[pb.ExhaustedIndex] = ()
        self.request_id = b""
        # Of the request id: ROUTER, CLIENT or CLIENT_AGAIN. A client's write comes with its `issued_at`.
        self.owner = 0
        self.range: pb.RangeRead | None = None
        self.term = 0
        self.is_repeat = False
        self.issued_at = 0
        # For a whole partition: PartitionMap.splits of the map that the caller goes by.
        self.splits = 0
        self.moved_from = 0
        # On the router's monotonic clock; 0.0 until it is submitted: then it has the usual time.
        self.deadline_s = 0.0
        # Another read of the same request and table has been answered: a journal need not be asked again.
        self.follows_read = False
        # The rest belongs to router.routing.state.
        self.is_eventual = kind in EVENTUAL_READS
        # An eventual read that is to go to the leader while there is one, and not to the nearest replica.
        self.prefers_leader = False
        # Or to the follower that commits need least: it is large, and no client waits for it.
        self.avoids_leader = False
        self.done = False
        # A write that was sent, and what became of that is not known: it may only be repeated or end as UNKNOWN.
        self.in_doubt = False
        # A hybrid time: every log entry in which it may be is later.
        self.entries_after = 0
        # The node whose stream has it now ("" while it waits here), and whether writing it there has begun.
        self.node = ""
        self.sent = False
        self.attempts = 0
        # When it was given to that stream.
        self.placed_at_s = 0.0
        # Replicas that could not serve this eventual read, or did not answer in time.
        self.tried: frozenset[str] = _NONE_TRIED
        # The last refusal was a full queue: at the deadline the client is told to slow down.
        self.overloaded = False
        self.queued_bytes = 0

    @property
    def is_read(self) -> bool:
        """Whether it may be done again whatever became of it."""
        return self.kind in READS

    @property
    def is_remembered(self) -> bool:
        """Whether its partition remembers having applied it."""
        return self.kind in DEDUPLICATED and bool(self.request_id)

    @property
    def is_retryable(self) -> bool:
        """Whether it may be sent again although it was sent, and what became of that is not known."""
        return self.kind in IDEMPOTENT or (self.is_remembered and bool(self.term))

    def prepare_retry(self, new_id: int, node_time: int) -> None:
        """It is to be sent again, to a node that stamps later than `node_time`."""
        self.id = new_id
        self.is_repeat = True
        if not self.owner:  # what a client said of its write holds for all sendings, by all routers
            self.issued_at = self.entries_after
            self.entries_after = min(self.entries_after, node_time)

    def follow(self, moved: pb.Moved, new_id: int) -> bool:
        """Its partition has not applied it, and never will. Readdress it; False: only its maker can do that.

        It goes one generation at a time, because each may have applied a client's write that another router sent.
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
        """Put the operation into a frame; `add` is that of its operations."""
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
        # Each member costs to be named, also an empty one.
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
        """The node's verdict: OK, a refusal of the write, TABLE_GONE, TABLE_INDEXED (UNKNOWN comes through give_up)."""
        raise NotImplementedError

    def give_up(self, failure: Failure) -> None:
        """No verdict until the deadline, or none will come."""
        raise NotImplementedError
