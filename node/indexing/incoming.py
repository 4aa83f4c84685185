"""Receives the feeds (batches of global index changes) of other partitions, and proposes each as a log entry.

Invariant: any replica may acknowledge a feed that it has already applied, because applied entries are committed. Any
other feed is accepted only by a ready leader, which acknowledges it after its entry is committed.
"""

from collections.abc import Callable

from node.indexing.partition_map import ClusterView
from node.machine.entries import ENCRYPTION_ENTRY_VERSION
from node.machine.state import PartitionState
from replication.raft.replica import RaftReplica
from wire import log_pb2
from wire.partition_messages import PartitionKind, PartitionMessage


class IncomingFeeds:
    def __init__(
        self,
        group: RaftReplica,
        state: PartitionState,
        cluster: ClusterView,
        propose_own: Callable[[log_pb2.LogEntry, Callable[[bool], None]], None],
    ) -> None:
        self._group = group
        self._state = state
        self._cluster = cluster
        self._propose_own = propose_own
        # The serialized feeds that wait to be proposed or committed, by number. There is usually one per source.
        self._feeds: dict[int, bytes] = {}
        self._feed_number = 0
        # The last sequence proposed, by source. A source is removed if one of its entries may not have committed.
        self._proposed: dict[int, int] = {}

    def __bool__(self) -> bool:
        """Whether any feed is waiting to be proposed or committed."""
        return bool(self._feeds)

    def arrived(self, sender: str, message: PartitionMessage, is_splitting: bool) -> None:
        """Handle a FEED message, which carries another partition's index changes. The caller must schedule a turn.

        New changes are rejected while a split is about to be applied (`is_splitting`), as the range may soon shrink.
        """
        feed = log_pb2.IndexFeed.FromString(message.body)
        source, lineage = feed.source, self._state.lineage
        if feed.index_changes[-1].sequence <= self._state.feed_position(source):
            self._respond(sender, source, accepted=True)
        elif lineage.splits and any(lineage.has_moved(change.key) for change in feed.index_changes):
            # Reject the whole feed. If a later position were acknowledged, the source would drop the skipped change.
            moved = PartitionMessage(PartitionKind.FEED_MOVED, 0, partition=self._state.group_id, body=lineage.moved)
            self._cluster.send(sender, source, moved)
        elif self._group.is_ready_leader and not is_splitting:
            self._feed_number = number = self._feed_number + 1
            self._feeds[number] = message.body
            self._leave_out_proposed(feed)

            def ended(committed: bool) -> None:
                del self._feeds[number]
                if not committed:
                    self._proposed.pop(source, None)
                self._respond(sender, source, accepted=committed)

            entry = log_pb2.LogEntry(feeds=[feed])
            if not self._state.encryption.is_started and any(change.is_encrypted for change in feed.index_changes):
                # This leader may have been deposed and missed the entry that started encryption.
                entry.version = ENCRYPTION_ENTRY_VERSION
            self._propose_own(entry, ended)
        else:
            self._respond(sender, source, accepted=False)

    def _leave_out_proposed(self, feed: log_pb2.IndexFeed) -> None:
        """Remove the changes that an earlier entry already contains, unless that would leave the feed empty."""
        last = feed.index_changes[-1].sequence
        proposed = self._proposed.get(feed.source, 0)
        if proposed < last:
            self._proposed[feed.source] = last
            while feed.index_changes[0].sequence <= proposed:
                del feed.index_changes[0]

    def last_containing(self, part: bytes) -> int:
        """Return the number of the last pending feed whose bytes contain `part`, or 0 if there is none."""
        if not part:
            return 0
        return next((number for number, feed in reversed(self._feeds.items()) if part in feed), 0)

    def has_ended(self, feed: int) -> bool:
        """Whether the feed with this number has been applied or abandoned."""
        return feed not in self._feeds

    def _respond(self, sender: str, source: int, *, accepted: bool) -> None:
        response = PartitionMessage(
            PartitionKind.FEED_DONE,
            self._group.term,
            partition=self._state.group_id,
            sequence=self._state.feed_position(source),
            is_accepted=accepted,
            body=b"" if accepted else (self._group.leader_id or "").encode(),
        )
        self._cluster.send(sender, source, response)
