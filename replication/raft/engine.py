"""The adapter around pysyncobj 0.3.17, and the only module that knows its private names and message dictionaries.

The engine owns the term, vote, role, commit index and applied index. pysyncobj decides votes and replaces
conflicting log entries. The other modules of this package check every message before it gets here. Because the adapter
depends on private names, it refuses to run with any other build of pysyncobj (docs/decisions/0003).
"""

import hashlib
import inspect
import zlib
from collections.abc import Callable, Iterable, Sequence
from operator import attrgetter
from typing import Any, Final

from mypy_extensions import mypyc_attr
from pysyncobj import SyncObjConf, syncobj
from pysyncobj.node import Node
from pysyncobj.transport import Transport
from pysyncobj.version import VERSION

from replication.events import Events
from replication.group import ReplicaParts
from replication.invariants import broken
from replication.log.records import NO_OP, REGULAR, JournalCorrupt
from replication.messages import LogEntry
from replication.raft.timeouts import ElectionTimeouts
from runtime.plurals import counted

ENGINE_VERSION: Final = "0.3.17"
ENGINE_SHA256: Final = "e8bdf06797085d734df86e24ab4802fe87893dff77268565ec036f7ad4a1cfe4"
FOLLOWER: Final = 0
CANDIDATE: Final = 1
LEADER: Final = 2
_LEFT_ROLE: Final = {CANDIDATE: "ended its campaign", LEADER: "stepped down"}


class UnsupportedEngine(Exception):
    """The installed pysyncobj is not the build whose private methods this module overrides."""


def check_engine(version: str = ENGINE_VERSION, sha256: str = ENGINE_SHA256) -> None:
    """Raise UnsupportedEngine unless pysyncobj is exactly the expected build."""
    with open(inspect.getfile(syncobj), "rb") as source:
        digest = hashlib.sha256(source.read()).hexdigest()
    if (VERSION, digest) != (version, sha256):
        raise UnsupportedEngine(f"pysyncobj {VERSION} ({digest[:12]}) is not the build that Trizone was tested with")


class _Clock:
    """The time that pysyncobj reads through a module global. Each replica sets it before calling pysyncobj."""

    def __init__(self) -> None:
        self.now = 0.0

    def set(self, now: float) -> None:
        self.now = now


class _NullPoller:
    def poll(self, timeout: float) -> None:
        """Return at once: the node's event loop does the waiting."""


@mypyc_attr(native_class=False)
class _Node(Node):
    """A peer whose hash does not depend on PYTHONHASHSEED, so that a seed fixes the order of pysyncobj's sets."""

    def __hash__(self) -> int:
        return zlib.crc32(self.id.encode()) | 1 << 32


class _Outbox(Transport):
    """Collects the messages that pysyncobj sends during one call."""

    def __init__(self) -> None:
        super().__init__(None, None, None)
        self.messages: list[tuple[str, dict[str, Any]]] = []

    def send(self, node: Node, message: dict[str, Any]) -> bool:
        self.messages.append((node.id, message))
        return True

    def take(self) -> list[tuple[str, dict[str, Any]]]:
        messages, self.messages = self.messages, []
        return messages


def _alias(name: str) -> property:
    return property(attrgetter(name), lambda engine, value: setattr(engine, name, value))


_CLOCK: Final = _Clock()
_POLLER: Final = _NullPoller()
syncobj.monotonicTime = lambda: _CLOCK.now
syncobj.createPoller = lambda _: _POLLER
# pysyncobj has no parameter for a journal object, so the journal is passed as the configuration's file name.
syncobj.createJournal = lambda journal_file: journal_file

# Trizone reads these fields about a hundred times per batch of writes, and pysyncobj rarely does. They are therefore
# stored under their plain names, and pysyncobj's private names become properties.
for _private, _property in {
    "raftState": _alias("role"),
    "raftCurrentTerm": _alias("term"),
    "raftCommitIndex": _alias("commit_index"),
    "raftLastApplied": _alias("applied_index"),
    "raftElectionDeadline": _alias("election_deadline"),
    "raftLeader": property(
        lambda engine: engine.leader_id and _Node(engine.leader_id),
        lambda engine, node: setattr(engine, "leader_id", node and node.id),
    ),
}.items():
    setattr(syncobj.SyncObj, f"_SyncObj__{_private}", _property)


class Engine(syncobj.SyncObj):
    """The Raft state that every role shares, with the only methods that change it."""

    role: int
    term: int
    # The leader of the current term, if it is known.
    leader_id: str | None
    commit_index: int
    # The effects of the last applied entries may still be in the write batch.
    applied_index: int
    # When a follower that has not heard from a leader starts a pre-vote.
    election_deadline: float

    def __init__(self, parts: ReplicaParts, timeouts: ElectionTimeouts) -> None:
        """Raises JournalCorrupt if the log does not contain the state machine's applied index."""
        journal = self._journal = parts.journal
        self._group_id = parts.group_id
        self._self_id = parts.self_id
        self._machine = parts.machine
        self._monotonic = parts.monotonic
        self._timeouts = timeouts
        self._delayed_index = 0
        self._outbox = _Outbox()
        self._before_apply: Callable[[int, bytes], None] | None = None
        _CLOCK.set(parts.monotonic())
        configuration = SyncObjConf(autoTick=False, appendEntriesUseBatch=True, journalFile=journal)
        super().__init__(_Node(parts.self_id), [], configuration, nodeClass=_Node, transport=self._outbox)
        applied = max(parts.machine.applied_index, 1)
        if not journal.first_index <= applied <= journal.last_index:
            # Only a lost log file can cause this. It counts as disk damage, which a rebuild repairs.
            raise JournalCorrupt(
                f"applied index {applied} is outside the log {journal.first_index}..{journal.last_index}"
            )
        # The commit index is not stored, because it could outlive the log. Everything applied was committed.
        self.applied_index = self.commit_index = applied
        self.events = Events(parts.event_time or parts.monotonic, journal.getCurrentTerm)
        log = f"a log up to entry {journal.last_index:,}" if journal.last_term else "an empty log"
        warning = ", and must be rebuilt, because it may have lost data" if journal.is_rebuilding else ""
        self.events.record("started", f"started with {log}{warning}")

    def __dir__(self) -> list[str]:
        """Return nothing, because pysyncobj's constructor would read every attribute before it is set."""
        return []

    def _deliver(self, sender: str, message: dict[str, Any]) -> list[tuple[str, dict[str, Any]]]:
        """Pass a message to pysyncobj and return its responses."""
        _CLOCK.set(self._monotonic())
        role, term, leader_id = self.role, self.term, self.leader_id
        self._SyncObj__onMessageReceived(_Node(sender), message)
        if role != FOLLOWER and self.term > term:
            self.events.record("stepped_down", f"{_LEFT_ROLE[role]}, because {sender} had started term {self.term}")
        if self.leader_id is not None and (self.leader_id != leader_id or self.term != term):
            self.events.record("following", f"accepted {sender} as the leader of term {self.term}")
        return self._outbox.take()

    # ------------------------------------------------------------------ terms and elections
    def follows(self, peer: str, term: int) -> bool:
        return self.term == term and self.leader_id == peer and self.role == FOLLOWER

    def set_term(self, term: int, voted_for: str | None = None) -> None:
        self._SyncObj__setCurrentTerm(term, voted_for)

    def set_other_voters(self, voters: Iterable[str]) -> None:
        self._SyncObj__otherNodes = {_Node(voter) for voter in voters}

    def set_election_deadline(self, deadline: float) -> None:
        self.election_deadline = deadline

    def restart_election_timer(self, now: float) -> None:
        self.election_deadline = now + self._timeouts.sample(self.leader_id)

    def forget_leader(self) -> None:
        self.leader_id = None

    def step_down(self, term: int, reason: str) -> None:
        """Become a follower without a leader, and adopt `term` if it is newer."""
        if term > self.term:
            self.set_term(term)
            if self.role == FOLLOWER:
                self.events.record("vote", f"moved to term {term}, because {reason}")
        if self.role != FOLLOWER:
            self.events.record("stepped_down", f"{_LEFT_ROLE[self.role]}, because {reason}")
            self.role = FOLLOWER
            self.restart_election_timer(self._monotonic())
        self.leader_id = None

    def become_candidate(self) -> list[str]:
        """Start the next term with a vote for this replica. Returns the voters to request votes from."""
        self.election_deadline = -1.0
        _CLOCK.set(self._monotonic())
        self.doTick(0.0)
        return [voter for voter, _ in self._outbox.take()]

    def request_vote(self, candidate: str, term: int, last_index: int, last_term: int) -> bool:
        """Apply the voting rules of Raft sections 5.2 and 5.4.1. Returns whether the vote was granted."""
        request = {"type": "request_vote", "term": term, "last_log_index": last_index, "last_log_term": last_term}
        return bool(self._deliver(candidate, request))

    def become_leader(self, how: str, nonce: bytes = b"") -> None:
        """Become the leader of the current term, and append the term's no-op entry, which ends with `nonce`."""
        journal = self._journal
        if journal.is_rebuilding or not journal.covers_previous_replica:
            raise broken(self._group_id, f"a replica that may lack committed entries won term {self.term}")
        self.events.record("elected", f"became the leader of term {self.term} {how}")
        self.role, self.leader_id = LEADER, self._self_id
        journal.add(NO_OP + nonce, journal.last_index + 1, self.term)

    # ------------------------------------------------------------------ a follower's log
    def accept_leader(self, leader: str, term: int, commit_index: int = 0) -> None:
        """Follow `leader` and restart the election timer. The log must match the leader's up to `commit_index`."""
        self._deliver(leader, {"type": "append_entries", "term": term, "commit_index": commit_index})

    def append_after(
        self, leader: str, term: int, index: int, log_term: int, entries: Sequence[LogEntry], commit_index: int
    ) -> None:
        """Follow `leader`, and replace everything after the entry (`index`, `log_term`) with `entries`."""
        journal = self._journal
        removed, newest = journal.last_index - index, journal.last_term
        if index < self.known_commit_index:
            raise broken(self._group_id, f"{leader} would replace committed entry {index + 1}")
        oldest = journal.term_at(index + 1) if removed > 0 else newest
        append = {"type": "append_entries", "term": term, "commit_index": commit_index, "entries": entries}
        ((_, response),) = self._deliver(leader, append | {"prevLogIdx": index, "prevLogTerm": log_term})
        if not response["success"]:
            raise broken(self._group_id, f"the engine rejected a validated append from {leader}")
        self._check_last_term()
        if removed > 0:
            lost = counted(removed, "uncommitted entry", "uncommitted entries")
            terms = f"term {newest}" if oldest == newest else f"terms {oldest} to {newest}"
            self.events.record("truncated", f"removed {lost} of {terms}, which conflicted with the log of {leader}")

    def append_to_end(self, entries: Sequence[LogEntry], commit_index: int, now: float) -> None:
        """The fast path of `append_after`, for entries of the current leader that continue the log."""
        self.restart_election_timer(now)
        journal = self._journal
        for command, index, term in entries:
            journal.add(command, index, term)
        self._check_last_term()
        if commit_index > self.commit_index:
            self.commit_index = min(commit_index, journal.last_index)

    def _check_last_term(self) -> None:
        if self._journal.last_term > self.term:
            raise broken(self._group_id, f"an entry of term {self._journal.last_term} arrived in term {self.term}")

    def drop_applied(self, last_index: int) -> None:
        """Drop the log up to `last_index`, which becomes its base."""
        if last_index > self.applied_index:
            raise broken(self._group_id, f"entry {last_index} was to be truncated before it was applied")
        self._journal.deleteEntriesTo(last_index - self._journal.first_index)

    # ------------------------------------------------------------------ commit and apply
    def commit_up_to(self, index: int) -> None:
        """Raise the commit index. The caller guarantees that the log is committed up to `index`."""
        if index > self.commit_index:
            self.commit_index = index

    def delay_commits_after(self, index: int) -> None:
        """Lower the commit index to `index` in order to delay commits. `index` must not be below the applied index."""
        self._delayed_index, self.commit_index = self.known_commit_index, index

    @property
    def known_commit_index(self) -> int:
        """The commit index, including the commits that are delayed."""
        return max(self.commit_index, self._delayed_index)

    def skip_to(self, index: int) -> None:
        """Treat everything up to `index` as committed and applied, after the state machine was replaced."""
        if index < self.commit_index:
            raise broken(self._group_id, f"a snapshot moves the commit index back from {self.commit_index} to {index}")
        self.commit_index = self.applied_index = index

    def apply_committed(self, on_applied: Callable[[int, object], None] | None = None, blocked: int = 0) -> None:
        """Apply the committed entries in order, except the last `blocked`. `on_applied` gets each index and result."""
        entries, first, last = self._journal.entries, self._journal.first_index, self._journal.last_index
        if not first <= self.applied_index <= self.commit_index <= last:
            indexes = f"first {first}, applied {self.applied_index}, commit {self.commit_index}, last {last}"
            raise broken(self._group_id, f"the log's indexes are out of order: {indexes}")
        for position in range(self.applied_index + 1 - first, self.commit_index - blocked + 1 - first):
            command, index, _ = entries[position]
            result: object = None
            if command[:1] == REGULAR:
                if self._before_apply is not None:
                    self._before_apply(index, command[1:])
                result = self._machine.apply(index, command[1:])
            else:
                self._machine.note_applied(index)
            if on_applied is not None:
                on_applied(index, result)
            self.applied_index = index

    def observe_applies(self, before_apply: Callable[[int, bytes], None]) -> None:
        """Pass the index and payload of each entry to `before_apply`, for the simulation's checks."""
        self._before_apply = before_apply

    # ------------------------------------------------------------------ overridden methods of pysyncobj
    def _SyncObj__generateRaftTimeout(self) -> float:
        return self._timeouts.sample(self.leader_id)

    def _SyncObj__connectedToAnyone(self) -> bool:
        return True

    def _SyncObj__onBecomeLeader(self) -> None:
        """Replaced by `become_leader`, because pysyncobj's count of votes does not allow for joint memberships."""

    def _SyncObj__applyLogEntries(self) -> None:
        """Replaced by `apply_committed`, because pysyncobj would unpickle the entries."""

    def _SyncObj__sendAppendEntries(self) -> None:
        """Replaced by replication.raft.replicator."""

    def _SyncObj__tryLogCompaction(self) -> None:
        """Replaced by replication.raft.truncation and replication.raft.snapshot."""

    def _checkCommandsToApply(self) -> None:
        """Disable pysyncobj's command queue, which forwards proposals to a new leader and so obscures their outcome."""
