"""Starts a child partition's replica on each node that applies the parent's Split entry.

Implements node.machine.state.Births. Invariant: every voter whose log has the Split entry applies it, even if the voter
is then sent a snapshot. A majority of the child's replicas therefore start with the child's rows.
"""

from collections.abc import Callable
from functools import partial

from node.hosting.replica_registry import NodeParts, Replicas
from node.machine.entries import SPLIT_ENTRY_START
from replication.log.child_groups import can_create_group, create_group, inherit_mark
from replication.log.records import FIRST_POSITION, REGULAR
from replication.raft.quorum_loss import INDEXES_SKIPPED, TERMS_SKIPPED
from replication.raft.replica import RaftReplica
from runtime.logs import get_logger
from wire import log_pb2

log = get_logger()


class ChildBirths:
    def __init__(
        self, parts: NodeParts, replicas: Replicas, open_group: Callable[[int, tuple[str, ...]], RaftReplica]
    ) -> None:
        self._parts = parts
        self._replicas = replicas
        self._open_group = open_group
        self.on_birth: Callable[[], None] = lambda: None
        # Called with the seconds for which a child had no leader, on the node that becomes its first leader.
        self.on_pause: Callable[[float], None] = lambda _: None

    def begin(self, parent_id: int, split: log_pb2.Split) -> bool:
        store, journal = self._parts.store, self._replicas.groups[parent_id].journal
        if split.child_exists:
            return False
        # A replica that joined after the split may still receive the entry, if the log has not been truncated.
        if self._parts.settings.node_id not in split.voters or not can_create_group(
            store, split.child, journal, split.index
        ):
            return False
        create_group(store, split.child, journal, split.index, split.term, split.voters)
        return True

    def finish(self, parent_id: int, split: log_pb2.Split) -> None:
        group = self._open_group(split.child, ())
        parent, child = self._replicas[parent_id], self._replicas[split.child]
        # A later term of the parent could hide a recovery of the child, whose terms start at that of the split.
        child.confirmed_term = min(parent.confirmed_term, split.term)
        for stream_id, stream in parent.state.history.streams.items():
            if stream.snapshot is not None:
                child.state.history.streams[stream_id].snapshot = stream.snapshot
        self._parts.host.journal_changed(split.child)
        self._parts.host.wake(split.child)
        log.info("partition_split", partition=parent_id, child=split.child, index=split.index)
        if parent.group.leader is not None:
            # Send the commit first, so that the followers have created the child when its first message arrives.
            parent.group.leader.replicator.notify_of_commit(to_all=True)
            group.inherit_leadership(parent.group.term)
        child.on_ready_to_lead = partial(self._measure_pause, split.child, split.index, split.hybrid_time)
        self.on_birth()

    def _measure_pause(self, child_id: int, split_index: int, split_time: int) -> None:
        # Each leader starts its term with an empty entry.
        if self._replicas[child_id].state.applied_index == split_index + 1:
            self.on_pause(((self._parts.hybrid_clock.reading() >> 16) - (split_time >> 16)) / 1000)

    def catch_up(self, parent_id: int, split: log_pb2.Split, snapshot_index: int) -> bool:
        """Prepare the parent's replica to install a snapshot that was taken after `split`.

        Return True if the caller must first create the child from the rows that the parent's replica has now, although
        those rows are older than the split.
        """
        store, parent = self._parts.store, self._replicas.groups[parent_id]
        journal = parent.journal
        parent.apply_through(split.index, split.term)
        if split.child_exists or parent.applied_index >= split.index:
            return False
        if not can_create_group(store, split.child, journal, split.index):
            return False
        # Inherit the parent's rebuild mark. Otherwise a disk that was lost long ago would keep the child's new replica
        # out of quorums at first.
        inherit_mark(store, split.child, journal)
        follows_recovery = (
            snapshot_index - journal.last_index >= INDEXES_SKIPPED and parent.term - journal.last_term >= TERMS_SKIPPED
        )
        if not (follows_recovery and journal.has_lost_tail and FIRST_POSITION[0] < journal.last_index < split.index):
            return False
        # All voters of the child may have lost the split, so the child starts from the rows in this log. The child's
        # log then ends before the real split, so an election prefers any replica that still has the split. A Split
        # entry in this log is not applied, because it may never have been committed.
        unapplied = journal.entries[parent.applied_index + 1 - journal.first_index :]
        for command, index, term in unapplied:
            if command.startswith(REGULAR + SPLIT_ENTRY_START):
                break
            parent.apply_through(index, term)
        return True

    def apply_committed_splits(self) -> None:
        """Make the follower replicas apply their committed splits now.

        Called when a message arrives for an unknown group, which may be the child of one of those splits.
        """
        for group_id, replica in list(self._replicas.items()):
            # A leader may apply only during a turn. Otherwise it would evaluate writes against a stale store.
            if not replica.group.is_leader and replica.group.apply_now(SPLIT_ENTRY_START):
                replica.state.flush()
                self._parts.host.wake(group_id)
