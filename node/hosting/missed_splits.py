"""Starts a child partition's replica on a node whose replica of the parent is stuck before the split.

A node normally waits for its parent replica to create the child (node.hosting.child_replicas). If the parent's leader
cannot reach the node, the child may need the node's vote meanwhile. The node then asks a replica of the child where the
Split entry is. It applies that entry if its own log has it, and otherwise opens an empty replica for a snapshot.

Invariant: a node whose copy of the Split entry may have counted for the commit opens no empty replica, unless the
child's rows are on a majority without it (docs/decisions/0042).
"""

from collections.abc import Callable
from typing import Final

from node.hosting.placement import OPENING_OR_ELECTING
from node.hosting.replica import Replica
from node.hosting.replica_registry import NodeParts, Replicas
from replication.log.child_groups import can_create_group, inherit_mark
from replication.messages import Kind, Message
from replication.raft.quorum_loss import INDEXES_SKIPPED, TERMS_SKIPPED
from replication.raft.replica import RaftReplica
from runtime.logs import get_logger

log = get_logger()

# A parent that has applied nothing for this many heartbeats is stuck. Waiting for it saves a snapshot of the child.
_STUCK_HEARTBEATS: Final = 3


class MissedSplits:
    def __init__(
        self, parts: NodeParts, replicas: Replicas, open_group: Callable[[int, tuple[str, ...]], RaftReplica]
    ) -> None:
        self._parts = parts
        self._replicas = replicas
        self._open_group = open_group
        # By child: the ancestor's applied index, and since when the child's messages have found it at that index.
        self._waiting: dict[int, tuple[int, float]] = {}

    def _ancestor(self, child_id: int) -> Replica | None:
        """Return the awaited ancestor, unless it leads, or is cut and so may have the child's last rows."""
        replica = self._replicas.awaited_ancestor(child_id)
        return None if replica is None or replica.group.is_leader or replica.group.journal.has_lost_tail else replica

    def message_dropped(self, sender: str, child_id: int, kind: Kind) -> None:
        """Query the sender of a message for a group that has no replica here, if a stuck ancestor is the reason."""
        if kind not in OPENING_OR_ELECTING or (ancestor := self._ancestor(child_id)) is None:
            return
        group, now = ancestor.group, self._parts.clock.monotonic()
        applied_index, since = self._waiting.get(child_id, (0, now))
        if applied_index != group.applied_index:
            self._waiting[child_id] = group.applied_index, now
        elif now - since >= _STUCK_HEARTBEATS * self._parts.settings.replication.heartbeat_s:
            self._parts.host.send(child_id, sender, Message(Kind.SPLIT_QUERY, 0, parent=group.group_id), durable=False)

    def receive(self, sender: str, child_id: int, message: Message) -> None:
        if message.kind is Kind.SPLIT_QUERY:
            self._respond(sender, child_id, message.parent)
        elif (ancestor := self._ancestor(child_id)) is not None and ancestor.group.group_id == message.parent:
            self._start_child(ancestor, child_id, message)

    def _respond(self, sender: str, child_id: int, parent_id: int) -> None:
        """Send the split's position. A replica that has the child's rows but not the split got them from a majority."""
        parent, child = self._replicas.get(parent_id), self._replicas.groups.get(child_id)
        if child is not None and child.membership.voters:
            split = None if parent is None else parent.state.lineage.split_of(child_id)
            index, term = (0, 0) if split is None or split.child_exists else (split.index, split.term)
            response = Message(Kind.SPLIT_POSITION, 0, index=index, log_term=term, parent=parent_id)
            self._parts.host.send(child_id, sender, response, durable=True)

    def _start_child(self, ancestor: Replica, child_id: int, position: Message) -> None:
        store, group = self._parts.store, ancestor.group
        group.apply_through(position.index, position.log_term)
        ancestor.state.write_batch_now()
        self._parts.host.wake(group.group_id)
        if self._ancestor(child_id) is ancestor:
            # A recovery can rebuild the ancestor without the split, although the lost disk voted in the child.
            may_have_lost_split = group.term >= TERMS_SKIPPED and group.applied_index >= max(
                INDEXES_SKIPPED, position.index
            )
            if not may_have_lost_split and can_create_group(store, child_id, group.journal, group.applied_index + 1):
                inherit_mark(store, child_id, group.journal)
                ancestor.state.write_batch_now()
            log.info("replica_opened", partition=child_id, missed_split_of=group.group_id)
            self._open_group(child_id, ())
