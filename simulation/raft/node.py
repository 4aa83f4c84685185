"""A node of a Raft scenario: one real replica over a store in memory."""

import random
from collections.abc import Callable

from node.storage.in_memory import MemoryStore
from replication.events import Event
from replication.group import ReplicaParts, ReplicationSettings
from replication.log.journal import GroupJournal
from replication.messages import Message
from replication.ports import Family
from replication.raft.replica import RaftReplica
from simulation.raft.script import FOUNDERS
from simulation.scripted.lone import ListMachine

GROUP = 2
_STATE_KEY = b"scenario state"


class FixedRandom(random.Random):
    """Gives each node its own constant timeouts, so that one more sample in Raft does not change every scenario."""

    def __init__(self, node_number: int) -> None:
        super().__init__(node_number)
        self._fraction = node_number / 5 if node_number < 5 else (node_number - 4.5) / 5

    def random(self) -> float:
        return self._fraction


class Node:
    """One run of a node's process, with a single replica. Implements replication.ports.Host."""

    def __init__(
        self, name: str, store: MemoryStore, settings: ReplicationSettings, monotonic: Callable[[], float]
    ) -> None:
        self.name, self.store, self.machine, self.disk = name, store, ListMachine(), "works"
        self.outbox: list[tuple[str, Message]] = []
        self.awaiting_sync: list[tuple[str, Message]] = []
        # By id, each event and its count when it was last taken. Holding the event keeps its id from being reused.
        self._taken: dict[int, tuple[Event, int]] = {}
        if state := store.get(Family.META, _STATE_KEY):
            applied_index, *self.machine.applied = state.split()
            self.machine.applied_index = int(applied_index)
        self.replica = RaftReplica(
            ReplicaParts(
                group_id=GROUP,
                self_id=name,
                journal=GroupJournal(store, self, GROUP, FOUNDERS if name in FOUNDERS else (), lambda _: None),
                machine=self.machine,
                host=self,
                monotonic=monotonic,
                randomness=FixedRandom(int(name[1:])),
                settings=settings,
            )
        )
        self._first_index = self.replica.journal.first_index

    def send(self, _group_id: int, target: str, message: Message, *, durable: bool) -> None:
        (self.awaiting_sync if durable else self.outbox).append((target, message))

    def wake(self, group_id: int) -> None:
        """Do nothing: every message and command is followed by a turn."""

    journal_changed = leadership_changed = follower_diverged = wake

    def take_events(self) -> list[Event]:
        """Return the events that are new, or have been repeated, since the last call."""
        taken, recent = self._taken, self.replica.engine.events.recent
        self._taken = {id(event): (event, event.count) for event in recent}
        return [event for event in recent if id(event) not in taken or taken[id(event)][1] != event.count]

    def turn(self) -> None:
        self.replica.tick()
        self.replica.ship()
        if self._first_index != self.replica.journal.first_index:
            # A restart can no longer replay the dropped entries, so their effect is stored in the same batch.
            self._first_index = self.replica.journal.first_index
            self.store.put(
                Family.META, _STATE_KEY, b" ".join([b"%d" % self.machine.applied_index, *self.machine.applied])
            )
        self.store.write_batch()
        self.replica.batch_written()
        if self.disk == "works":
            self.store.sync()
        if self.disk != "stalls":
            if self.replica.synced(self.replica.journal.sync_starts()):
                self.replica.advance()
            self.outbox += self.awaiting_sync
            self.awaiting_sync.clear()
