"""Checks Raft's safety properties throughout a run, by observing every message and every turn of every node.

The checks never modify a node, and their records survive crashes, as Raft's guarantees must. The properties are those
of Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014), figure 3.
"""

import bisect
import itertools
import re
import zlib
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from node.hosting.host import NodeHost
from node.hosting.replica import Replica
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from replication.membership import Membership
from replication.messages import Kind, Message, PeerMessage
from replication.ports import Family
from replication.raft.engine import FOLLOWER
from replication.raft.quorum_loss import TERMS_SKIPPED
from replication.raft.replica import RaftReplica
from simulation.base.clock import DriftingClock
from simulation.base.situations import ENTRIES_LOST, Situations
from simulation.base.world import World
from simulation.safety.leases import Leases
from simulation.safety.majorities import Majorities, log_ends
from simulation.safety.plaintext import PlaintextChecks
from simulation.safety.reopening import check_reopened
from simulation.safety.replay import LogReplay
from simulation.safety.split_ranges import RangeChecks
from simulation.safety.split_sums import RangeSums
from simulation.safety.transactions import TransactionChecks
from simulation.safety.trims import Trims
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, log_pb2

if TYPE_CHECKING:
    from simulation.cluster.process import Process

# Matches values that are written only once in a run. Each workload uses its own prefix letter.
_VALUES = re.compile(rb'"([uvw][0-9]+)"')
# A node's disk is reopened once per this many turns of the cluster, and after each of the events below.
_REOPENING_TURNS = 200
_REOPENING_EVENTS = frozenset(("writes_may_be_missing", "replica_rebuilt", "replica_closed"))
# Sending one of these messages counts as an event, named after the message kind.
_RARE_MESSAGES = frozenset(
    (
        *(Kind.SNAPSHOT_CHUNK, Kind.VOTE_GRANTED, Kind.RECOVERY_VOTE_REQUEST),
        *(Kind.REBUILD_REQUEST, Kind.TIMEOUT_NOW_REFUSED, Kind.NOT_A_MEMBER),
    )
)

# Applied index, commit index, last index, term and role.
_Position = tuple[int, int, int, int, int]


class _ReplicaRecord:
    """The last observed state of one replica object. A replica that is reopened gets a new record."""

    __slots__ = ("commit_checked", "position", "replica")

    def __init__(self, replica: RaftReplica) -> None:
        self.replica = replica
        # The position at the end of the replica's last turn.
        self.position: _Position | None = None
        # Committed entries up to this index have been compared with other replicas.
        self.commit_checked = 0


class Checks:
    def __init__(self, world: World) -> None:
        self._world = world
        # (group, term) -> the leader of that term.
        self._leaders: dict[tuple[int, int], str] = {}
        # (group, term, voter) -> the candidate that got the vote, and those of the two whose disks still have it.
        self._votes: dict[tuple[int, int, str], tuple[str, set[str]]] = {}
        # (group, index) -> (term, checksum) of the entry that a replica reported as committed.
        self._committed: dict[tuple[int, int], tuple[int, int]] = {}
        # (group, index) -> a term by which the entry was committed. Leaders of that term and later ones must have it.
        self._committed_by: dict[tuple[int, int], int] = {}
        # (group, index) -> term and checksum of the payload that some replica applied.
        self._applied: dict[tuple[int, int], tuple[int, int]] = {}
        # Value written by a workload, such as "v17" -> when it was first applied, an upper bound on its commit time.
        self.committed_at: dict[bytes, float] = {}
        self._last_committed: dict[int, int] = {}
        # Group -> the memberships that a replica reported as committed, ordered by log index.
        self._memberships: dict[int, list[Membership]] = {}
        # Group -> the index at which the winner of its latest recovery started a new log.
        self._recovered_at: dict[int, int] = {}
        # (group, applied index) -> hybrid time and checksum of the state.
        self._states: dict[tuple[int, int], tuple[int, int]] = {}
        # The same for children at the base of their log, by group, index and term.
        self._first_states: dict[tuple[int, int, int], tuple[int, int]] = {}
        # Keyed by (node, group).
        self._seen: dict[tuple[str, int], _ReplicaRecord] = {}
        # (source node, target process) -> epoch and number of the last frame received.
        self._frames: dict[tuple[str, Process], tuple[int, int]] = {}
        self.transactions = TransactionChecks(world)
        self.ranges = RangeChecks(world)
        self.plaintext = PlaintextChecks(world)
        # Set only by workloads that need it.
        self.replay: LogReplay | None = None
        self.on_state: Callable[[Replica], None] = lambda _replica: None
        self.on_catalog: Callable[[catalog_pb2.Catalog], None] = lambda _catalog: None
        self.clocks: dict[str, DriftingClock] = {}
        # The running nodes.
        self.hosts: dict[str, NodeHost] = {}
        self.majorities = Majorities(world)
        self.trims = Trims(self.clocks)
        self.leases = Leases(world, self.hosts, self.clocks)
        self._turns = 0
        self._to_reopen: set[str] = set()
        # Whether disk failures may have destroyed committed entries, and the workload values in those entries,
        # each with the time of the first failure that may have destroyed it.
        self.may_have_lost = False
        self.forgettable_values: dict[bytes, float] = {}
        # Whether replicas may have different histories. Only the clients and the final state are checked then.
        self.may_diverge = False
        self.situations = Situations()
        self.on_event: list[Callable[[Process, str, Mapping[str, Any]], None]] = [self.situations.event]
        self.on_turn: list[Callable[[Process], None]] = []
        self.elections = 0
        self.snapshots = 0

    # ------------------------------------------------------------------ messages
    def message_sent(self, process: Process, target: str, group_id: int, message: PeerMessage) -> None:
        """Record the votes, lease promises and rare events in an outgoing message. A vote must hold across crashes."""
        source = process.node_id
        if message.kind is Kind.VOTE_GRANTED:
            self._vote(group_id, message.term, source, target)
        elif message.kind is Kind.VOTE_REQUEST:
            self._vote(group_id, message.term, source, source)
        elif message.kind is Kind.SNAPSHOT_CHUNK and message.is_last_chunk:
            self.snapshots += 1
        elif message.kind is Kind.READ_ROUNDS_CONFIRMED and message.sent_at:
            self.leases.promised(source, target, message.sent_at)
        # A message that has waited for a sync may outlive its replica.
        if isinstance(message, Message) and message.kind in _RARE_MESSAGES and group_id in process.host.replicas:
            self.event(process, message.kind.name.lower(), {"partition": group_id, "target": target})

    def frame_received(self, source: str, target: Process, epoch: int, number: int) -> None:
        """Check invariant 3: frames arrive in FIFO order, and none from an older epoch follows a newer one."""
        last = self._frames.get((source, target))
        if last is not None and (epoch, number) <= last:
            raise self._world.violation(
                f"{target.node_id} received frame {number} of epoch {epoch} from {source} after frame {last}"
            )
        self._frames[source, target] = epoch, number

    def _vote(self, group_id: int, term: int, voter: str, candidate: str) -> None:
        first, _ = self._votes.setdefault((group_id, term, voter), (candidate, {voter, candidate}))
        if first != candidate and not self.may_diverge:
            raise self._world.violation(
                f"group {group_id}: {voter} voted for {first} and for {candidate} in term {term}"
            )

    # ------------------------------------------------------------------ events
    def event(self, process: Process, event: str, fields: Mapping[str, Any]) -> None:
        """Handle a node's log event or rare message, and pass it to the listeners."""
        if event == "writes_may_be_missing":
            group = process.host.group(fields["partition"])
            if not self.majorities.recovered(process.node_id, group, may_lose=self.may_have_lost):
                self.situations.add(ENTRIES_LOST)
            self._note_recovery(group.group_id, group.journal.first_index)
        if event in ("log_conflict", "follower_diverged", "two_leaders") and not self.may_have_lost:
            raise self._world.violation(f"{process.node_id} reports {event} {fields}, but no disk has lost writes")
        if event in _REOPENING_EVENTS:
            self._to_reopen.add(process.node_id)
        for listener in self.on_event:
            listener(process, event, fields)

    def _note_recovery(self, group_id: int, index: int) -> None:
        """Let a recovery reuse the index of one that committed nothing, whose winner may have lost the only copy."""
        previous = self._recovered_at.get(group_id, 0)
        self._recovered_at[group_id] = index
        if index <= previous and not any(group == group_id and at > previous for group, at in self._committed):
            self._memberships[group_id] = [one for one in self._memberships.get(group_id, ()) if one.index != previous]
            self._states.pop((group_id, previous), None)
            self._first_states = {at: one for at, one in self._first_states.items() if at[:2] != (group_id, previous)}

    def forget_since(self, moment: float) -> None:
        """Allow for the loss of everything stored since `moment`. Groups may then reuse terms and indexes."""
        self.may_have_lost = True
        self.majorities.forget_splits()
        lost = {value: self._world.now for value, at in self.committed_at.items() if at >= moment}
        self.forgettable_values = lost | self.forgettable_values
        for records in (self._leaders, self._votes, self._committed, self._applied, self._states, self._memberships):
            records.clear()
        self._first_states.clear()

    def allow_divergence(self) -> None:
        self.may_diverge = True
        self.majorities.newest.clear()

    def disk_failed(self, node_id: str) -> None:
        """Record a disk's data loss. A vote that elected nobody is void once voter and candidate have lost it."""
        self.majorities.disk_failed(node_id)
        self.ranges.disk_lost(node_id)
        for key, (candidate, remembered_by) in list(self._votes.items()):
            remembered_by.discard(node_id)
            if not remembered_by and self._leaders.get(key[:2]) != candidate:
                del self._votes[key]

    # ------------------------------------------------------------------ applying
    def watch(self, process: Process) -> None:
        """Hook into a new process, so that each log entry is checked at the moment when the process applies it.

        Checking at the end of the turn would be too late, because the entry may have been truncated by then.
        """
        node_id, host = process.node_id, process.host
        self.hosts[node_id] = host
        self.majorities.synced(node_id, log_ends(host.replicas.groups))

        def watch_replica(replica: Replica) -> None:
            replica.group.engine.observe_applies(partial(self._check_applied, replica.group))
            if not self.may_have_lost:
                self.ranges.opened(node_id, replica)

        for opened in host.replicas.values():
            watch_replica(opened)
        # A replica that is opened later starts applying in its first turn, so it must be hooked when it opens.
        host.replicas.on_opened = watch_replica

    def _check_applied(self, group: RaftReplica, index: int, payload: bytes) -> None:
        """Check State Machine Safety: no two replicas apply different entries at the same index."""
        node_id, group_id, checksum = group.self_id, group.group_id, (group.journal.term_at(index), zlib.crc32(payload))
        # After a recovery, a follower that lost its log's tail applies its old log, committed or not, to build a
        # fallback copy of a child (decision 0042). A copy from a replica that has the split takes precedence, and the
        # follower discards the resulting parent state in the same turn.
        if group.journal.has_lost_tail and group.engine.role == FOLLOWER and group.term - checksum[0] >= TERMS_SKIPPED:
            return
        agreed = self._applied.get((group_id, index))
        # A recovery may apply a stale entry at an index whose committed entry all voters have lost.
        if agreed is None or self.may_diverge or (self.may_have_lost and agreed[0] != checksum[0]):
            self._applied[group_id, index] = checksum
            entry = log_pb2.LogEntry.FromString(payload)
            if self.may_have_lost:
                if entry.split.child:
                    self.ranges.children[entry.split.child] = group_id
            else:
                self.ranges.applied(group_id, entry)
                self.transactions.applied(group_id, payload)
                if entry.split.child:
                    self.majorities.split(group_id, index, entry.split)
            if self.replay is not None:
                self.replay.applied(group_id, payload)
            for value in _VALUES.findall(payload):
                self.committed_at.setdefault(value, self._world.now)
        elif agreed != checksum:
            raise self._world.violation(
                f"group {group_id}: {node_id} applied {checksum} at index {index}, where {agreed} was committed"
            )

    # ------------------------------------------------------------------ turns
    def process_ended(self, node_id: str) -> None:
        """Drop the records of a node's replicas, so that their whole logs are checked again after the restart."""
        del self.hosts[node_id]
        for key in [key for key in self._seen if key[0] == node_id]:
            del self._seen[key]

    def turn_ended(self, process: Process) -> None:
        node_id, host, store = process.node_id, process.host, process.machine.store
        if not self.may_diverge:
            if self._check_replicas(node_id, host, store) or node_id in self._to_reopen:
                self.majorities.check_copies(node_id, host.replicas.groups)
            if host.settings.replication.read_lease or host.settings.replication.short_lease:
                self.leases.turn_ended(node_id, host)
        self._turns += 1
        if not self._turns % _REOPENING_TURNS:
            self._to_reopen.add(node_id)
        if node_id in self._to_reopen and not store.has_open_batch:
            self._to_reopen.remove(node_id)
            check_reopened(process)
        for listener in self.on_turn:
            listener(process)

    def _check_replicas(self, node_id: str, host: NodeHost, store: MemoryStore) -> bool:
        """Check every replica of a node that changed since its last turn. Returns whether any had changed."""
        has_changed = False
        for group_id, partition in host.replicas.items():
            replica = partition.group
            journal = replica.journal
            position = (
                replica.applied_index,
                replica.commit_index,
                journal.last_index,
                replica.term,
                replica.engine.role,
            )
            seen = self._seen.get((node_id, group_id))
            if seen is None or seen.replica is not replica:
                seen = self._seen[node_id, group_id] = _ReplicaRecord(replica)
            before = seen.position
            if position == before:
                continue
            seen.position, has_changed = position, True
            name = f"group {group_id} on {node_id}"
            self._check_order(name, journal.first_index, position, before)
            self.majorities.changed(node_id, replica, (before or position)[1])
            self._check_committed(node_id, group_id, seen)
            self._check_members(name, group_id, replica)
            if replica.is_leader:
                self._check_leader(name, group_id, node_id, replica)
                if not self.may_have_lost:
                    self.ranges.leads(node_id, partition)
            if before is None or before[0] != position[0]:
                self.trims.record_stream_arns(host.manager.catalog.whole())
                self._check_state(name, partition, store)
                if group_id == CATALOG_PARTITION and host.catalog is not None:
                    self.on_catalog(host.catalog_records.whole())
        return has_changed

    def _check_order(self, name: str, first: int, position: _Position, before: _Position | None) -> None:
        applied, commit, last, term, _ = position
        if not first <= applied <= commit <= last:
            raise self._world.violation(f"{name} has invalid indexes: {first=}, {applied=}, {commit=}, {last=}")
        if before is not None and (applied < before[0] or commit < before[1] or term < before[3]):
            raise self._world.violation(f"{name} went backwards from {before} to {position}")

    def _check_committed(self, node_id: str, group_id: int, seen: _ReplicaRecord) -> None:
        """Check State Machine Safety and Log Matching: all replicas agree on every committed entry."""
        replica = seen.replica
        entries = replica.journal.entries
        first, commit = entries[0].index, replica.commit_index
        start = max(first, seen.commit_checked) + 1
        for payload, index, term in entries[start - first : commit + 1 - first]:
            entry_id = (term, zlib.crc32(payload))
            agreed = self._committed.setdefault((group_id, index), entry_id)
            if agreed != entry_id:
                raise self._world.violation(
                    f"group {group_id}: {node_id} committed {entry_id} at index {index}, where {agreed} was committed"
                )
            self._committed_by.setdefault((group_id, index), replica.term)
        seen.commit_checked = max(commit, first)
        self._last_committed[group_id] = max(self._last_committed.get(group_id, 1), commit)

    def _check_members(self, name: str, group_id: int, replica: RaftReplica) -> None:
        """Check that replicas agree on committed memberships, voters change one at a time, and a leader is a voter."""
        membership, commit = replica.membership, replica.commit_index
        if replica.is_leader and replica.self_id not in membership.voters:
            raise self._world.violation(f"{name} is the leader but not a voter in {membership}")
        if membership.index > commit:
            return
        known = self._memberships.setdefault(group_id, [])
        if not membership.voters and not membership.index:
            # The replica was opened by a leader's message and has not received a membership yet.
            return
        place = bisect.bisect_right(known, commit, key=lambda one: one.index)
        if place and known[place - 1] == membership:
            return
        if place and known[place - 1].index >= membership.index:
            raise self._world.violation(f"{name} uses {membership} at commit {commit}, rather than {known[place - 1]}")
        known.insert(place, membership)
        for one, other in itertools.pairwise(known[max(0, place - 1) : place + 2]):
            if len(set(one.voters) ^ set(other.voters)) > 1 and not self.may_have_lost:
                raise self._world.violation(f"{name}: {other} was committed right after {one}")

    def _check_leader(self, name: str, group_id: int, node_id: str, replica: RaftReplica) -> None:
        """Check Election Safety and, once per term, Leader Completeness."""
        term = replica.term
        leader = self._leaders.get((group_id, term))
        if leader == node_id:
            return
        if leader is not None:
            raise self._world.violation(f"{name} leads term {term}, and so does {leader}")
        self._leaders[group_id, term] = node_id
        self.elections += 1
        entries = replica.journal.entries
        first, last = entries[0].index, entries[-1].index
        for index in range(first + 1, self._last_committed[group_id] + 1):
            agreed = self._committed.get((group_id, index))
            if agreed is None or self._committed_by[group_id, index] > term:
                # A candidate that was paused may win a term that is already over. It cannot commit anything.
                continue
            own = (entries[index - first].term, zlib.crc32(entries[index - first].command)) if index <= last else None
            if own != agreed:
                raise self._world.violation(f"{name} leads term {term} without committed entry {index}: has {own}")

    def check_final_states(self, processes: Iterable[Process]) -> None:
        """Check that the replicas of a quiescent cluster agree, even if they have had different histories."""
        self._states.clear()
        self._first_states.clear()
        for process in processes:
            for group_id, replica in process.host.replicas.items():
                self._check_state(f"group {group_id} on {process.node_id}", replica, process.machine.store)

    def _check_state(self, name: str, replica: Replica, store: MemoryStore) -> None:
        """Check that replicas with the same applied index have the same state, even after crashes and snapshots."""
        group_id = replica.group.group_id
        applied = keyspace.decode_applied(store.get(Family.META, keyspace.applied_key(group_id)))
        self.trims.observe(group_id, replica.state.history, self._world.now)
        history = replica.state.history
        if history.size_bytes != sum(stream.size_bytes for stream in history.streams.values()):
            raise self._world.violation(f"{name}: the size of the history differs from the sum of its streams")
        self.on_state(replica)
        assert isinstance(store.sums, RangeSums)
        prefix = keyspace.prefix(group_id, replica.state.generation)
        checksum = (applied.hybrid_time, store.sums.of_replica(prefix, replica.state.lineage))
        journal = replica.group.journal
        is_child_at_base = bool(replica.state.lineage.parent) and applied.applied_index == journal.first_index
        agreed = checksum
        if is_child_at_base:
            agreed = self._first_states.setdefault((group_id, journal.first_index, journal.entries[0].term), checksum)
        # A child without its tail may have started from its parent's uncommitted entries (node.hosting.child_replicas).
        if agreed == checksum and not (is_child_at_base and journal.has_lost_tail):
            agreed = self._states.setdefault((group_id, applied.applied_index), checksum)
        if agreed != checksum:
            raise self._world.violation(
                f"{name}: the state differs between replicas at applied index {applied.applied_index}"
            )
