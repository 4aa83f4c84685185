"""Feeds that other partitions send to this one: each becomes a log entry here, and its sender is told.

Owned by node.replica. Invariant: what is applied is accepted whoever asks and whoever leads, for applied means
committed; anything else is taken only by a leader that is ready, and answered when its entry has ended.
"""

from __future__ import annotations

from collections.abc import Callable

from node.indexing.cluster import ClusterView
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
        # Those that wait here to be proposed or committed, by number: one of each partition, usually.
        self._feeds: dict[int, bytes] = {}
        self._feed_number = 0
        # Source -> the last sequence that this leadership has proposed; nothing after an entry whose end is not known.
        self._proposed: dict[int, int] = {}

    def __bool__(self) -> bool:
        """Whether any feed is on its way into this partition."""
        return bool(self._feeds)

    def arrived(self, sender: str, message: PartitionMessage, is_splitting: bool) -> None:
        """A FEED of another partition's leader, or of this one's. The partition wants a turn.

        While a Split entry is in flight (`is_splitting`), it is not known which range the feed would meet.
        """
        feed = log_pb2.IndexFeed.FromString(message.body)
        source, lineage = feed.source, self._state.lineage
        if feed.index_changes[-1].sequence <= self._state.feed_position(source):
            self._respond(sender, source, accepted=True)
        elif lineage.splits and any(lineage.has_moved(change.key) for change in feed.index_changes):
            # All of it is refused: a position beyond a change that was left out would make the source drop that change.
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
                # This leader may have been deposed, and have missed the entry that started the encryption.
                entry.version = ENCRYPTION_ENTRY_VERSION
            self._propose_own(entry, ended)
        else:
            self._respond(sender, source, accepted=False)

    def _leave_out_proposed(self, feed: log_pb2.IndexFeed) -> None:
        """What was sent again with newer changes need not be in the log twice: its entry comes before this one's."""
        last = feed.index_changes[-1].sequence
        proposed = self._proposed.get(feed.source, 0)
        if proposed < last:
            self._proposed[feed.source] = last
            while feed.index_changes[0].sequence <= proposed:
                del feed.index_changes[0]

    def last_containing(self, part: bytes) -> int:
        """The number of the last feed on its way into this partition that holds `part`; 0: none does."""
        if not part:
            return 0
        return next((number for number, feed in reversed(self._feeds.items()) if part in feed), 0)

    def has_ended(self, feed: int) -> bool:
        """Whether the feed with this number is applied or given up."""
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
