"""Serves the eventually consistent reads of one partition from the local replica.

Most reads are served immediately. A read waits if this replica has received, but not yet applied, a write to the same
item. Otherwise a client that just got the response to its own write could miss that write.

Invariant: a read sends no message to other nodes and waits at most WAIT_S_MAX, so it succeeds even without a quorum.
"""

import math
from typing import Final, NamedTuple

from dynamo.keys import PARTITION_HASH_BYTES
from node.indexing.incoming import IncomingFeeds
from node.machine.state import PartitionState
from node.reads.disk_reads import DiskReads
from node.reads.range_slices import RangeSlices
from node.sessions.router import RouterSession
from replication.raft.replica import RaftReplica
from wire import data_pb2

_RANGE_EVENTUAL: Final = data_pb2.RANGE_EVENTUAL
_STREAM_KINDS: Final = frozenset((data_pb2.STREAM_READ, data_pb2.BASE_READ, data_pb2.VERSIONS_READ))
# A commit takes a few milliseconds, or a hundred on a busy machine. After this long the read returns stale data. The
# limit is shorter than the time after which a router tries the next replica.
WAIT_S_MAX = 0.2
# Once this many reads are waiting, further reads are served immediately.
READS_WAITING_MAX = 1024


class _Waiting(NamedTuple):
    """A read that waits for a log entry or an index feed to be applied."""

    session: RouterSession
    operation: data_pb2.Operation
    log_index: int  # 0 if the read waits for no entry
    feed: int  # the feed's number in node.indexing.incoming, or 0


class EventualReads:
    def __init__(
        self,
        group: RaftReplica,
        state: PartitionState,
        incoming_feeds: IncomingFeeds,
        range_slices: RangeSlices,
        disk_reads: DiskReads,
    ) -> None:
        self._group = group
        self._state = state
        self._incoming_feeds = incoming_feeds
        self._range_slices = range_slices
        self._disk_reads = disk_reads
        self._waiting: list[_Waiting] = []
        # When the waiting reads time out and are served anyway. It is set at the end of their first turn.
        self._deadline = math.inf

    @property
    def next_event_at(self) -> float:
        return self._deadline

    def arrive(self, session: RouterSession, operation: data_pb2.Operation) -> bool:
        """Serve, reject or queue a read. Return True if it was queued and the partition needs a turn."""
        group = self._group
        # A replica whose entries wait for a hung disk would return ever older items, and no new stream records.
        is_stuck = self._disk_reads.is_rejecting and group.blocked_entries > 0
        if is_stuck or group.journal.is_rebuilding or group.follower.has_conflict or not group.members.is_voter:
            session.refuse(operation.id, data_pb2.UNAVAILABLE)
            return False
        if operation.kind in _STREAM_KINDS:
            return self._read_stream(session, operation)
        # The next response carries this flag to the leader, which then notifies this replica of commits at once.
        group.follower.set_serves_reads(True)
        index = feed = 0
        if group.is_leader:
            if self._incoming_feeds and operation.kind == _RANGE_EVENTUAL:
                feed = self._incoming_feeds.last_containing(_key_part(operation))
        elif (
            group.journal.last_index > group.applied_index
            and group.leader_id is not None
            and not group.follower.delayed_commits.delay_s
        ):
            index = group.journal.last_containing(_key_part(operation), group.applied_index)
        if (index or feed) and len(self._waiting) < READS_WAITING_MAX:
            self._waiting.append(_Waiting(session, operation, index, feed))
            return True
        self._serve(session, operation)
        return False

    def _read_stream(self, session: RouterSession, operation: data_pb2.Operation) -> bool:
        stream = self._state.history.streams.get(operation.table_id)
        if stream is None or not stream.for_archive:
            # Archive reads do not set the flag: they can wait for entries that arrive in bulk, which is cheaper.
            self._group.follower.set_serves_reads(True)
        if self._group.leader_id is None:
            # An isolated replica would return empty pages forever, while the other replicas have records.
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
            self._disk_reads.get_item(self._state, session, operation)

    def batch_written(self, now: float) -> None:
        """At the end of a turn, serve the waiting reads whose writes are applied or whose deadline has passed."""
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
        """Reject all waiting reads because the replica is being deleted. Routers retry on another replica."""
        waiting, self._waiting = self._waiting, []
        for read in waiting:
            read.session.refuse(read.operation.id, data_pb2.UNAVAILABLE)


def _key_part(operation: data_pb2.Operation) -> bytes:
    """Return the bytes to search for in unapplied writes: the item's key, or the hash of a query's partition key.

    For a scan, this is only the hash at which the scan starts, so a scan does not wait for other writes in its range.
    """
    if operation.kind == _RANGE_EVENTUAL:
        return operation.range.start[:PARTITION_HASH_BYTES]
    return operation.key
