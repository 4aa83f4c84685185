"""Writes a model replica to an in-memory store, so that the production code can be run on it."""

import random
from collections.abc import Iterable

from node.storage.in_memory import MemoryStore
from replication.group import ReplicaParts
from replication.log.group_records import put_known_membership, put_membership, retire
from replication.log.journal import GroupJournal, put_base, put_hard_state
from replication.log.marks import has_lost_tail_mark, mark_lost_tail, read_mark
from replication.membership import Membership
from replication.messages import Message
from replication.raft.log_survey import LogCondition
from replication.raft.replica import RaftReplica
from runtime.clock import ManualClock
from simulation.model.state import DISK_LOST, INTACT, NODES, PARENT, TAIL_LOST, Replica
from simulation.scripted.lone import SETTINGS, ListMachine

GROUP_IDS = (1, 2)


class Disk:
    """Implements replication.ports.Host, and the part of DiskContents that simulation.safety.recoverable reads."""

    def __init__(self, replicas: Iterable[tuple[int, Replica]], known: Membership) -> None:
        """`replicas` are pairs of a group and its replica. `known` is the parent's membership in the catalog."""
        self.store = store = MemoryStore()
        self.logs: dict[int, GroupJournal] = {}
        self.sent: list[tuple[str, Message]] = []
        put_known_membership(store, GROUP_IDS[PARENT], known)
        for group, replica in replicas:
            group_id = GROUP_IDS[group]
            put_hard_state(store, group_id, replica.term, None)
            if replica.mark is not INTACT:
                mark_lost_tail(store, [group_id], [group_id] if replica.mark is TAIL_LOST else [], nonce=1)
            if replica.former is not None:
                retire(store, group_id, replica.former.position)
            if replica.log is not None:
                put_base(store, group_id, replica.log.index, replica.log.term)
                put_membership(store, group_id, replica.log.membership)
            store.write_batch()
            if replica.log is not None:
                self.logs[group_id] = GroupJournal(store, self, group_id, (), lambda _: None)

    def condition(self, group_id: int) -> LogCondition:
        if read_mark(self.store, group_id) is None:
            return INTACT
        return TAIL_LOST if has_lost_tail_mark(self.store, group_id) else DISK_LOST

    def start(self, node: str, known: Membership) -> RaftReplica:
        """Start the disk's only replica, and advance its clock until it follows no leader and is due to campaign."""
        ((group_id, journal),) = self.logs.items()
        clock, machine = ManualClock(), ListMachine()
        machine.applied_index = journal.last_index
        replica = RaftReplica(
            ReplicaParts(
                group_id=group_id,
                self_id=node,
                journal=journal,
                machine=machine,
                host=self,
                monotonic=clock.monotonic,
                randomness=random.Random(0),
                settings=SETTINGS,
            )
        )
        replica.recovery.set_known_membership(known)
        for peer in NODES:
            replica.peer_connected(peer)
        clock.advance(2 * SETTINGS.election_timeout_max_s)
        return replica

    def send(self, _group_id: int, target: str, message: Message, *, durable: bool) -> None:  # noqa: ARG002
        self.sent.append((target, message))

    def journal_changed(self, group_id: int) -> None:
        """Do nothing: the store is never synced."""

    wake = leadership_changed = follower_diverged = journal_changed
