"""A single real replica over a real journal, whose peers are played by a test in tests/replication.

Time, turns, syncs and messages happen only when the test triggers them.
"""

import random
from collections.abc import Iterator

from node.storage.in_memory import MemoryStore
from replication.group import ReplicaParts, ReplicationSettings
from replication.log.journal import GroupJournal
from replication.messages import Kind, LogEntry, Message
from replication.ports import StateInstaller
from replication.raft.replica import RaftReplica
from runtime.clock import ManualClock

SETTINGS = ReplicationSettings(election_timeout_min_s=0.5, election_timeout_max_s=1.0, heartbeat_s=0.1)


class ListMachine:
    """A state machine that keeps the applied payloads in a list. Implements replication.ports.StateMachine."""

    def __init__(self) -> None:
        self.applied: list[bytes] = []
        self.applied_index = 1
        self.applied_time = 0

    def time_of(self, _payload: bytes) -> int:
        return 0

    def apply(self, index: int, payload: bytes) -> object:
        """Append the payload and return the number of payloads applied so far."""
        assert index == self.applied_index + 1
        self.applied_index = index
        self.applied.append(payload)
        return len(self.applied)

    def note_applied(self, index: int) -> None:
        self.applied_index = index

    def recover_from_quorum_loss(self) -> int:
        return 0

    def release_entries(self, last_index: int) -> None:
        """Do nothing: the state does not refer to log entries."""

    def flush(self) -> None:
        """Do nothing: the state is not persisted."""

    def snapshot(self) -> Iterator[tuple[bytes, bytes]]:
        return iter([(b"%d" % number, payload) for number, payload in enumerate(self.applied)])

    def begin_install(self) -> StateInstaller:
        return ListInstaller(self)


class ListInstaller:
    def __init__(self, machine: ListMachine) -> None:
        self._machine = machine
        self._staged: list[bytes] = []

    def put(self, _key: bytes, value: bytes) -> None:
        self._staged.append(value)

    def commit(self, applied_index: int) -> None:
        self._machine.applied, self._machine.applied_index = self._staged, applied_index

    def finish(self) -> None:
        """Do nothing: a list has no children to start."""

    def abort(self) -> None:
        self._staged.clear()


class Lone:
    """A replica n1 whose peers are played by the test. Implements replication.ports.Host.

    `sent` collects every message immediately. In a real node, node.hosting.durability holds durable ones until a sync.
    """

    def __init__(
        self, peers: int = 2, store: MemoryStore | None = None, settings: ReplicationSettings = SETTINGS
    ) -> None:
        self.clock = ManualClock()
        self.settings = settings
        self.store = store or MemoryStore()
        self.machine = ListMachine()
        self.sent: list[tuple[str, Message, bool]] = []
        self.peers = [f"n{number}" for number in range(2, peers + 2)]
        self.replica = self.make_replica()
        for peer in self.peers:
            self.replica.peer_connected(peer)

    def make_replica(self, machine: ListMachine | None = None, group_id: int = 1, self_id: str = "n1") -> RaftReplica:
        machine = machine or self.machine
        return RaftReplica(
            ReplicaParts(
                group_id=group_id,
                self_id=self_id,
                journal=GroupJournal(self.store, self, group_id, ["n1", *self.peers], machine.release_entries),
                machine=machine,
                host=self,
                monotonic=self.clock.monotonic,
                randomness=random.Random(group_id),
                settings=self.settings,
            )
        )

    def send(self, _group_id: int, target: str, message: Message, *, durable: bool) -> None:
        self.sent.append((target, message, durable))

    def journal_changed(self, group_id: int) -> None:
        """Do nothing: the test decides when to write and sync."""

    def wake(self, group_id: int) -> None:
        """Do nothing: the test decides when to tick."""

    def leadership_changed(self, group_id: int) -> None:
        """Do nothing: the test reads the role from the replica."""

    def follower_diverged(self, group_id: int) -> None:
        """Do nothing: the test reads the DIVERGED message."""

    def take_sent(self, kind: Kind) -> list[Message]:
        """Return the sent messages of one kind, and clear all sent messages."""
        taken = [message for _, message, _ in self.sent if message.kind is kind]
        self.sent.clear()
        return taken

    def tick(self, seconds: float = 0.0) -> None:
        """Advance the clock by `seconds` and run one turn, without syncing."""
        self.clock.advance(seconds)
        self.replica.tick()
        self.replica.ship()
        self.store.write_batch()
        self.replica.batch_written()

    def sync(self) -> None:
        self.store.write_batch()
        covered = self.replica.journal.sync_starts()
        self.store.sync()
        self.replica.synced(covered)

    def receive(self, kind: Kind, term: int, sender: str = "n2", **fields: object) -> None:
        """Deliver one message to the replica. For a granted vote, `candidacy` defaults to the current candidacy."""
        if kind is Kind.VOTE_GRANTED:
            fields.setdefault("candidacy", self.replica.election.candidacy)
        self.replica.receive(sender, Message(kind, term, **fields))  # type: ignore[arg-type]

    def append(
        self, term: int, index: int, log_term: int, terms: list[int], commit: int = 1, sender: str = "n2"
    ) -> None:
        """Deliver an append with one entry for each of `terms`, following (`index`, `log_term`), and run a turn."""
        entries = [LogEntry(b"\x00e%d" % (index + 1 + i), index + 1 + i, t) for i, t in enumerate(terms)]
        self.receive(Kind.APPEND, term, sender, index=index, log_term=log_term, commit_index=commit, entries=entries)
        self.tick()

    def elect(self) -> int:
        """Make n1 a ready leader and return its term."""
        self.tick(SETTINGS.election_timeout_max_s * 1.1)
        term = self.replica.term + 1
        for peer in self.peers[: (len(self.peers) + 1) // 2]:
            self.receive(Kind.PRE_VOTE_GRANTED, term, peer)
        for peer in self.peers[: (len(self.peers) + 1) // 2]:
            self.receive(Kind.VOTE_GRANTED, term, peer)
        assert self.replica.is_leader
        self.tick()
        self.sync()
        self.acknowledge()
        assert self.replica.is_ready_leader
        return term

    def acknowledge(self, index: int | None = None, term: int | None = None) -> None:
        """Acknowledge the log up to `index`, by default all of it, from enough peers for a quorum."""
        for peer in self.peers[: (len(self.peers) + 1) // 2]:
            self.receive(
                Kind.APPEND_OK,
                self.replica.term if term is None else term,
                peer,
                index=self.replica.journal.last_index if index is None else index,
            )
        self.tick()
