"""The engine: pysyncobj 0.3.17 behind readable names. The only place that knows its private ones.

Subclassed by replication.raft.members and what builds on it, which add the guards. pysyncobj keeps terms and
votes, and the append rule and the commit rule but for the short ways to the same (docs/decisions/0021).
Invariant: the engine sees only messages that passed a guard, and says only what a guard stamped. The adapter depends on
private names of the engine, so it refuses to run with any other source (docs/decisions/0003).
"""

from __future__ import annotations

import hashlib
import inspect
import zlib
from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from operator import attrgetter
from typing import Any, Final

import pysyncobj.syncobj as engine
from mypy_extensions import mypyc_attr
from pysyncobj import SyncObjConf
from pysyncobj.node import Node
from pysyncobj.transport import Transport
from pysyncobj.version import VERSION

from replication.group import ReplicaParts, ReplicationSettings
from replication.log.journal import MEMBERSHIP_TYPE, GroupJournal
from replication.log.records import REGULAR, JournalCorrupt
from replication.membership import Membership, to_entry
from replication.messages import LogEntry

ENGINE_VERSION: Final = "0.3.17"
ENGINE_SHA256: Final = "e8bdf06797085d734df86e24ab4802fe87893dff77268565ec036f7ad4a1cfe4"
FOLLOWER: Final = 0
CANDIDATE: Final = 1
LEADER: Final = 2
# What the engine's callbacks get with a committed entry, and with one that another leader put in its place.
SUCCESS, DISCARDED = 0, 3
FinishedCallback = Callable[[object, int], None]


class RaftInvariantBroken(Exception):
    """The engine or a peer contradicts what Raft guarantees: this process must stop before it does harm."""


def check_engine(version: str = ENGINE_VERSION, sha256: str = ENGINE_SHA256) -> None:
    """Raise unless the engine is exactly the one whose private methods this module overrides."""
    with open(inspect.getfile(engine), "rb") as source:
        digest = hashlib.sha256(source.read()).hexdigest()
    if (VERSION, digest) != (version, sha256):
        raise RaftInvariantBroken(f"pysyncobj {VERSION} ({digest[:12]}) is not the build that Trizone was tested with")


class _Time:
    """The time of the replica that runs now: the engine reads it through a module global.

    It stands still while a replica works: were it read twice, an election could fall due between the look before the
    pre-vote and the engine's own, and the engine would campaign without asking.
    """

    def __init__(self) -> None:
        self.now = 0.0


class _NullPoller:
    def poll(self, timeout: float) -> None:
        """The node's event loop does the waiting."""


class _NullSerializer:
    """The engine never makes, loads or ships a snapshot of its own."""

    def cancelTransmisstion(self, node: Node) -> None:
        """Nothing is ever under way."""


@mypyc_attr(native_class=False)
class ReplicaNode(Node, int):
    """A peer whose hash does not depend on PYTHONHASHSEED: the engine keeps peers in a set and iterates over it.

    The number that it is serves only as its hash: the engine and the guards look peers up some fifty times for each
    entry, and a hash that is a method of ours would be called each time.
    """

    def __new__(cls, node_id: str) -> ReplicaNode:
        """The number of an id; never 0, for that would be false."""
        node = int.__new__(cls, zlib.crc32(node_id.encode()) | 1 << 32)
        node.__dict__["id"] = node_id
        return node

    __hash__ = int.__hash__
    # In the stead of the engine's property, which is a call for each of the fifty.
    id = ""


@lru_cache(maxsize=1024)
def node_of(node_id: str) -> ReplicaNode:
    """One for all groups: that of a single group has left the processor's cache by its next turn."""
    return ReplicaNode(node_id)


class _EngineTransport(Transport):
    """Where the engine sends: everything goes to the guards."""

    def __init__(self, replica: EngineReplica, self_node: Node, other_nodes: set[Node]) -> None:
        super().__init__(replica, self_node, other_nodes)
        self._replica = replica

    def send(self, node: ReplicaNode, message: dict[str, Any]) -> bool:
        """Hand one engine message over."""
        self._replica.engine_says(node, message)
        return True


_TIME: Final = _Time()
_POLLER: Final = _NullPoller()
engine.monotonicTime = lambda: _TIME.now
engine.createPoller = lambda _: _POLLER
# The journal travels through the configuration's file name: the engine has no other way in.
engine.createJournal = lambda journal_file: journal_file


def _configuration(journal: GroupJournal, settings: ReplicationSettings) -> SyncObjConf:
    return SyncObjConf(
        autoTick=False,
        appendEntriesUseBatch=True,
        journalFile=journal,
        raftMinTimeout=settings.election_timeout_min_s,
        raftMaxTimeout=settings.election_timeout_max_s,
        appendEntriesPeriod=settings.heartbeat_s,
        leaderFallbackTimeout=settings.election_timeout_max_s,
        connectionTimeout=max(5.0, settings.election_timeout_max_s),
        logCompactionMinEntries=10**12,
        logCompactionMinTime=10**12,
        dynamicMembershipChange=False,
    )


def _alias(name: str) -> property:
    return property(attrgetter(name), lambda replica, value: setattr(replica, name, value))


# A batch of writes reads these some hundred times and the engine hardly ever: they are kept under their plain names,
# and it is the engine that goes through a property.
for _private, _plain in {
    "raftState": "role",
    "raftCurrentTerm": "term",
    "raftLeader": "leader_node",
    "raftCommitIndex": "commit_index",
    "leaderCommitIndex": "_leader_commit_index",
    "raftLastApplied": "applied_index",
    "noopIDx": "_noop_index",
    "raftElectionDeadline": "election_deadline",
    "newAppendEntriesTime": "heartbeat_due",
}.items():
    setattr(engine.SyncObj, f"_SyncObj__{_private}", _alias(_plain))


class EngineReplica(engine.SyncObj):
    """One replica of one group as the engine sees it, with its state under plain names.

    The subclass supplies `engine_says`, `send_heartbeats`, `random_election_timeout` and `truncate_log`.
    """

    def __init__(self, parts: ReplicaParts) -> None:
        self.journal = parts.journal
        self.machine = parts.machine
        # For who checks what replicas apply: gets index and payload.
        self.before_apply: Callable[[int, bytes], None] | None = None
        self._monotonic = parts.monotonic
        journal, machine = self.journal, self.machine
        _TIME.now = parts.monotonic()
        super().__init__(
            node_of(parts.self_id),
            [],
            _configuration(journal, parts.settings),
            nodeClass=ReplicaNode,
            transportClass=_EngineTransport,
        )
        self._SyncObj__serializer: object = _NullSerializer()
        self._SyncObj__needLoadDumpFile = False
        applied = max(machine.applied_index, 1)
        if not journal.first_index <= applied <= journal.last_index:
            # One that is left behind by a lost log file, not by what this process did: damage, which a rebuild mends.
            raise JournalCorrupt(
                f"applied index {applied} is outside the log {journal.first_index}..{journal.last_index}"
            )
        # A commit index stored apart from the log can outlive it; what is applied was committed.
        self.applied_index = self.commit_index = applied
        # These the engine changes in place and never replaces. It counts the other voters only; learners it knows as
        # nodes that only read.
        self.other_voters: set[ReplicaNode] = self._SyncObj__otherNodes
        self._learners: set[ReplicaNode] = self._SyncObj__readonlyNodes
        self.next_index: dict[ReplicaNode, int] = self._SyncObj__raftNextIndex
        self.match_index: dict[ReplicaNode, int] = self._SyncObj__raftMatchIndex
        self.last_response: dict[ReplicaNode, float] = self._SyncObj__lastResponseTime
        self.connected_nodes: set[ReplicaNode] = self._SyncObj__connectedNodes
        self.waiting_proposals: dict[int, list[tuple[int, FinishedCallback]]] = self._SyncObj__commandsWaitingCommit
        self.to_engine: Callable[[ReplicaNode, dict[str, Any]], None] = (
            self._SyncObj__transport._onMessageReceivedCallback
        )

    def __dir__(self) -> list[str]:
        """Nothing: the engine's constructor would read all of it, before it is set."""
        return []

    # ------------------------------------------------------------------ the engine's state under plain names
    # FOLLOWER, CANDIDATE or LEADER.
    role: int
    term: int
    # As far as this replica knows.
    leader_node: ReplicaNode | None
    # The last index known to be committed, and the last one applied to the machine (its batch may wait to be written).
    commit_index: int
    applied_index: int
    # When a follower that hears nothing acts, and when a leader sends its next heartbeat.
    election_deadline: float
    heartbeat_due: float
    _leader_commit_index: int | None
    _noop_index: int | None

    @property
    def is_leader(self) -> bool:
        """Leader by its own belief; only a read barrier or a commit proves it."""
        return self.role == LEADER

    @property
    def is_ready_leader(self) -> bool:
        """A leader that has applied its own no-op, so its state holds everything committed before its term."""
        noop_index = self._noop_index
        return self.role == LEADER and noop_index is not None and self.applied_index >= noop_index

    @property
    def leader_id(self) -> str | None:
        """The leader by node id."""
        leader = self.leader_node
        return None if leader is None else str(leader.id)

    def standing(self) -> tuple[ReplicaNode | None, int, int]:
        """Who leads, the term, and this replica's role."""
        return self.leader_node, self.term, self.role

    def enter(self) -> float:
        """Make this replica's time the engine's and return it. Every way in begins with this."""
        _TIME.now = now = self._monotonic()
        return now

    def run_engine(self) -> None:
        """One step of the engine: elections that are due, commit, apply, heartbeats."""
        self.doTick(0.0)

    # ------------------------------------------------------------------ what the engine does, without its step
    # A step of the engine looks for everything that could be due and costs more than a write. What nearly every turn
    # brings is done here, on the engine's own state and by its own rules (docs/decisions/0021).
    def append_to_end(self, entries: Sequence[LogEntry], commit_index: int) -> None:
        """On a follower: take what its leader in this term puts behind the end of the log (Raft section 5.3)."""
        self.election_deadline = _TIME.now + self.random_election_timeout()
        add = self.journal.add
        for command, index, term in entries:
            add(command, index, term)
        last_index = entries[-1][1]
        self._leader_commit_index = commit_index
        if commit_index > self.commit_index:
            self.commit_index = min(commit_index, last_index)

    def hear_of_commit(self, index: int) -> None:
        """On a follower: its leader in this term says that the log, which has it, is committed up to `index`."""
        if index > self.commit_index:
            self.commit_index = self._leader_commit_index = index

    def commit_up_to(self, index: int) -> None:
        """On a leader: a majority has the log up to `index`. Only an entry of its own term commits (section 5.4.2)."""
        if self.journal.term_at(index) == self.term:
            self.commit_index = self._leader_commit_index = index

    def apply_committed(self) -> None:
        """Apply what is committed, in order, and tell those who wait."""
        entries, waiting = self.journal.entries, self.waiting_proposals
        first = self.journal.first_index
        for position in range(self.applied_index + 1 - first, self.commit_index + 1 - first):
            command, index, term = entries[position]
            finished = waiting.pop(index, None)
            result = self._SyncObj__doApplyCommand(command)
            if finished is not None:
                for proposed_in, callback in finished:
                    if proposed_in == term:
                        callback(result, SUCCESS)
                    else:
                        callback(None, DISCARDED)
            self.applied_index = index

    def adopt_term(self, term: int) -> None:
        """Move to a later term without a vote."""
        self._SyncObj__setCurrentTerm(term, None)

    def adopt_vote(self, term: int, voted_for: str) -> None:
        """Remember a vote of this term that was cast in a life that is forgotten."""
        self._SyncObj__setCurrentTerm(term, voted_for)

    def become_follower(self) -> None:
        """Give up leadership or candidacy."""
        self._SyncObj__setState(FOLLOWER)

    def become_leader(self) -> None:
        """Lead in the current term, as if its election had just been won."""
        self._SyncObj__onBecomeLeader()

    def node_connected(self, node: ReplicaNode) -> None:
        """Tell the engine that messages can be sent to `node`."""
        self._SyncObj__onNodeConnected(node)

    def node_disconnected(self, node: ReplicaNode) -> None:
        """Tell the engine that they cannot."""
        self._SyncObj__onNodeDisconnected(node)

    def append_own(self, payload: bytes, finished: FinishedCallback) -> int:
        """Append an entry to this leader's log and return its index.

        Straight into the log: the engine's own command queue forwards to another leader when leadership is lost in
        between, which would turn a refusal into an unknown outcome.
        """
        return self._append_own(REGULAR + payload, finished)

    def append_membership(self, membership: Membership, finished: FinishedCallback) -> int:
        """The same for an entry that says who the members are."""
        return self._append_own(MEMBERSHIP_TYPE + to_entry(membership), finished)

    def _append_own(self, command: bytes, finished: FinishedCallback) -> int:
        index = self.journal.last_index + 1
        term = self.term
        self.journal.add(command, index, term)
        self.waiting_proposals[index].append((term, finished))
        return index

    def count_by(self, voters: Iterable[ReplicaNode], learners: Iterable[ReplicaNode]) -> None:
        """Let the engine count by these other voters from now on, and know these learners."""
        before = self.other_voters | self._learners
        for group, now in ((self.other_voters, voters), (self._learners, learners)):
            group.clear()
            group.update(now)
        for node in before - self.other_voters - self._learners:
            for known in (self.next_index, self.match_index, self.last_response):
                known.pop(node, None)
        for node in (self.other_voters | self._learners) - before:
            # Begin with the entry that brought it, at once rather than with the next heartbeat.
            self.next_index[node] = max(self.journal.last_index, self.journal.first_index + 1)
            self.match_index[node] = 0
            self.last_response[node] = self._monotonic()

    # ------------------------------------------------------------------ what the subclass supplies
    def engine_says(self, node: ReplicaNode, message: dict[str, Any]) -> None:
        """Stamp and send one message of the engine."""
        raise NotImplementedError

    def send_heartbeats(self) -> None:
        """The engine wants every follower to hear from the leader."""
        raise NotImplementedError

    def random_election_timeout(self) -> float:
        """Seconds, drawn anew each time."""
        raise NotImplementedError

    def truncate_log(self) -> None:
        """Called after every step: drop what no replica needs any more."""
        raise NotImplementedError

    def leadership_begins(self) -> None:
        """The engine won an election; called before the first heartbeat."""
        raise NotImplementedError

    # ------------------------------------------------------------------ overridden methods of the engine
    def _checkCommandsToApply(self) -> None:
        """The engine's command queue is never used: see append_own."""

    def _SyncObj__generateRaftTimeout(self) -> float:
        return self.random_election_timeout()

    def _SyncObj__onBecomeLeader(self) -> None:
        self.leadership_begins()
        super()._SyncObj__onBecomeLeader()

    def _SyncObj__doApplyCommand(self, command: bytes) -> object:
        index = self.applied_index + 1
        if command[:1] == REGULAR:
            if self.before_apply is not None:
                self.before_apply(index, command[1:])
            return self.machine.apply(index, command[1:])
        self.machine.note_applied(index)
        return None

    def _SyncObj__parseChangeClusterRequest(self, _command: bytes) -> None:
        # The engine's own parser would unpickle the entry (invariant 4): members are replication.raft.members' matter.
        return None

    def _SyncObj__sendAppendEntries(self) -> None:
        self.send_heartbeats()

    def _SyncObj__tryLogCompaction(self) -> None:
        self.truncate_log()
