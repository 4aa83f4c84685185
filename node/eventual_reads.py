"""Eventual reads of one partition, from arrival to answer.

Owned by node.replica, which says when a batch is written. They are answered at once from this replica's store, but
for those of an item that is being written right now: its change is in this replica's log, or on its way into it, and a
client that has just been told of its own write would miss it by a moment. These wait for the turn that applies it.

Invariant: no message is sent for a read, and nothing keeps one longer than WAIT_S_MAX: without a majority it shows what
is here.
"""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from dynamo.keys import PARTITION_HASH_BYTES
from node.indexing.incoming import IncomingFeeds
from node.machine.state import PartitionState
from node.range_slices import RangeSlices
from node.sessions import RouterSession
from node.storage import keyspace
from replication.raft.replica import RaftReplica
from wire import data_pb2

_RANGE_EVENTUAL: Final = data_pb2.RANGE_EVENTUAL
_STREAM_KINDS: Final = frozenset((data_pb2.STREAM_READ, data_pb2.BASE_READ, data_pb2.VERSIONS_READ))
# A commit takes a few milliseconds, a hundred on a busy machine. One that takes longer than this is what staleness is
# made of. Less than a router waits before it asks the next replica.
WAIT_S_MAX = 0.2
# More than these are answered at once.
READS_WAITING_MAX = 1024


class _Waiting(NamedTuple):
    """A read, and what is to be applied before it is answered."""

    session: RouterSession
    operation: data_pb2.Operation
    log_index: int  # 0: none
    feed: int  # as node.indexing.incoming numbers them; 0: none


class EventualReads:
    def __init__(
        self, group: RaftReplica, state: PartitionState, incoming_feeds: IncomingFeeds, range_slices: RangeSlices
    ) -> None:
        self._group = group
        self._state = state
        self._incoming_feeds = incoming_feeds
        self._range_slices = range_slices
        self._waiting: list[_Waiting] = []
        # When all that wait are answered, whatever is applied; infinite until the first turn that they wait for.
        self._deadline = math.inf

    @property
    def next_event_at(self) -> float:
        """When time alone makes this want a turn."""
        return self._deadline

    def arrive(self, session: RouterSession, operation: data_pb2.Operation) -> bool:
        """Take a read. True: it waits, and the partition wants a turn."""
        group = self._group
        if group.rebuild is not None or not group.is_voter:
            session.refuse(operation.id, data_pb2.UNAVAILABLE)
            return False
        if operation.kind in _STREAM_KINDS:
            return self._read_stream(session, operation)
        # The leader hears of it with the next answer, and tells this replica of commits at once from then on.
        group.is_read = True
        index = feed = 0
        if group.is_leader:
            if self._incoming_feeds and operation.kind == _RANGE_EVENTUAL:
                feed = self._incoming_feeds.last_containing(_key_part(operation))
        elif (
            group.journal.last_index > group.applied_index
            and group.leader_node is not None
            and not group.late_commits.delay_s
        ):
            index = group.last_unapplied_containing(_key_part(operation))
        if (index or feed) and len(self._waiting) < READS_WAITING_MAX:
            self._waiting.append(_Waiting(session, operation, index, feed))
            return True
        self._serve(session, operation)
        return False

    def _read_stream(self, session: RouterSession, operation: data_pb2.Operation) -> bool:
        stream = self._state.history.streams.get(operation.table_id)
        if stream is None or not stream.for_archive:
            # The archive can wait for a replica that gets its entries in bulk, which is cheaper.
            self._group.is_read = True
        if self._group.leader_node is None:
            # Cut off, it would answer empty pages for ever while the other replicas have records.
            session.refuse(operation.id, data_pb2.UNAVAILABLE)
        else:
            self._range_slices.read(self._state, session, operation)
        return False

    def _serve(self, session: RouterSession, operation: data_pb2.Operation) -> None:
        lineage = self._state.lineage
        if operation.kind == _RANGE_EVENTUAL:
            self._range_slices.read(self._state, session, operation)
        elif lineage.splits and lineage.has_moved(operation.key):
            session.respond(operation.id, data_pb2.MOVED, lineage.moved)
        else:
            item = self._state.get(keyspace.item_key(operation.table_id, operation.key))
            session.respond_to_read(self._state, operation, item)

    def batch_written(self, now: float) -> None:
        """The end of a turn: what is applied can be read."""
        if not self._waiting:
            return
        waiting, self._waiting = self._waiting, []
        applied_index, has_ended = self._group.applied_index, self._incoming_feeds.has_ended
        is_over = now >= self._deadline
        for read in waiting:
            if is_over or (read.log_index <= applied_index and has_ended(read.feed)):
                self._serve(read.session, read.operation)
            else:
                self._waiting.append(read)
        if not self._waiting:
            self._deadline = math.inf
        elif self._deadline == math.inf:
            self._deadline = now + WAIT_S_MAX

    def refuse_waiting(self) -> None:
        """This replica ends: routers ask another one."""
        waiting, self._waiting = self._waiting, []
        for read in waiting:
            read.session.refuse(read.operation.id, data_pb2.UNAVAILABLE)


def _key_part(operation: data_pb2.Operation) -> bytes:
    """What a change of what is read has in it: the key of an item, or the hash of the partition key of a query.

    A scan begins at the boundary of a partition, or behind an item: it waits for nothing.
    """
    if operation.kind == _RANGE_EVENTUAL:
        return operation.range.start[:PARTITION_HASH_BYTES]
    return operation.key
