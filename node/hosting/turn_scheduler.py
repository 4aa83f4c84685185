"""Schedules and runs the turns of a node. A turn is all work that has arrived, then one write batch, then one sync.

node.hosting.host marks the groups that have work. A turn evaluates and proposes writes, ticks the groups, sends
appends, writes the shared batch, and starts a sync in a thread unless one is running. Most groups skip some of these
steps, because they have only new writes or only entries to commit. A response is sent only after the batch that holds
its effect is written (invariant 2 of docs/development/architecture.md). A failed write or sync stops the process,
because the contents of the disk are then unknown.
"""

from collections.abc import Callable

from node.base.counters import NodeMetrics
from node.base.interfaces import Links, Loop, stops_process
from node.hosting.quiescence import Quiescence
from node.hosting.replica_manager import ReplicaManager
from node.hosting.replica_registry import NodeParts, Replicas
from node.hosting.routers import Routers
from node.hosting.syncs import Covered, Syncs
from node.leader.reads import StrongReads
from node.sessions.router import RouterSession
from replication.batching.appends import SharedAppends
from replication.batching.heartbeats import ALL_GROUPS
from replication.batching.read_rounds import ReadRounds
from replication.messages import Message
from topology.placement.assignment import CATALOG_PARTITION


class Turns:
    def __init__(
        self,
        parts: NodeParts,
        replicas: Replicas,
        routers: Routers,
        links: Links,
        loop: Loop,
        metrics: NodeMetrics,
        dispatch: Callable[[str, int, Message], None],
        stop_process: Callable[[BaseException], None],
    ) -> None:
        """`dispatch` receives each per-group message that is unpacked from a multi-group message."""
        settings, groups, monotonic = parts.settings, replicas.groups, parts.clock.monotonic
        self._replicas, self._groups = replicas, groups
        self._links = links
        self._loop = loop
        self._monotonic = monotonic
        self._metrics = metrics
        self._busy_arrivals = settings.busy_arrivals
        self.stop_process = stop_process
        self.syncs = Syncs(settings, groups, parts.store, links, loop, monotonic, metrics, self._sync_ended)
        self.quiescence = Quiescence(replicas, settings.replication, parts.clock, links.send, dispatch)
        has_leases, other_clocks = settings.replication.short_lease, parts.directory.other_clocks
        read_rounds = ReadRounds(groups, links.send, asks_for_leases=has_leases, other_clocks=other_clocks)
        self.strong_reads = StrongReads(replicas, read_rounds)
        self.shared_appends = SharedAppends(groups, links.send, self._send_when_synced, dispatch)
        self.manager = ReplicaManager(parts, replicas, routers, self.syncs, self.shared_appends)
        # Group ids. `dirty` need a full turn, `writing` have new writes, `committing` have entries to commit or apply.
        self.dirty, self.writing, self.committing = set[int](), set[int](), set[int]()
        # The number of operations and messages received since the last turn.
        self.arrivals = 0
        self._dirty_sessions: list[RouterSession] = []
        self._is_kicked = self._is_in_turn = self._is_busy = False

    def wake(self, group_id: int) -> None:
        """Schedule a full turn for a group, if this node still hosts it."""
        if group_id in self._groups:
            self.dirty.add(group_id)
            self.kick()

    def session_dirty(self, session: RouterSession) -> None:
        """Note that a session has responses to send. They are sent at the end of the current or next turn."""
        self._dirty_sessions.append(session)
        if not self._is_in_turn:
            self.kick()

    @property
    def has_work(self) -> bool:
        return bool(self.dirty or self.writing or self.committing or self.syncs.durability.wants_sync)

    def kick(self) -> None:
        """Schedule a turn, unless one is already scheduled."""
        if not self._is_kicked:
            self._is_kicked = True
            if not self._is_in_turn:
                self._plan_turn()

    def _plan_turn(self) -> None:
        # With replication.pacing_us set, a busy node waits briefly so that more work shares the turn.
        if self._is_busy:
            self._loop.call_spaced(self._turn)
        else:
            self._loop.call_soon(self._turn)

    @stops_process
    def _turn(self) -> None:
        self._is_kicked = False
        self._is_in_turn = True
        self.quiescence.end()
        now = self._monotonic()
        self._is_busy = self.arrivals >= self._busy_arrivals
        self.arrivals = 0
        if self._replicas.unplaced:
            for group_id in self._replicas.deletable():
                self.manager.close(group_id)
                for waiting in (self.dirty, self.writing, self.committing):
                    waiting.discard(group_id)
        self._advance_groups(now)
        if self.manager.catalog.is_withheld:
            self.manager.catalog.release(self._groups.get(CATALOG_PARTITION), now)
        if self.manager.catalog.has_changed and self.manager.publish_catalog():
            self.kick()
        sessions, self._dirty_sessions = self._dirty_sessions, []
        if sessions:
            # Send commits and index changes first. Otherwise a read that follows the response could overtake them.
            self._links.flush()
        for session in sessions:
            session.wake()
        self._is_in_turn = False
        if self._is_kicked:
            self._plan_turn()
        metrics = self._metrics
        metrics.turns += 1
        metrics.turn_seconds += self._monotonic() - now

    def _advance_groups(self, now: float) -> None:
        """Run the steps that each group needs, write the shared batch, and notify the groups."""
        dirty, writing, committing = self.dirty, self.writing, self.committing
        self.dirty, self.writing, self.committing = set(), set(), set()
        replicas, is_busy = self._replicas, self._is_busy
        dirty.update([group_id for group_id in writing | committing if not replicas[group_id].is_steady])
        reading = self.strong_reads.begin(dirty, now)
        # The order of effects must not depend on hashing, or simulated runs would not be reproducible.
        ordered, written, committed = sorted(dirty), sorted(writing - dirty), sorted(committing - dirty)
        # Evaluate before applying: evaluation sees the store and the writes in flight, but not the unwritten batch.
        for group_id in ordered:
            replicas[group_id].turn(now)
        for group_id in written:
            replicas[group_id].write(now, is_busy=is_busy)
        for group_id in ordered:
            if replicas[group_id].advance(now, is_busy=is_busy):
                self.wake(group_id)
        self.shared_appends.flush(now)
        if written:
            # Send the appends now, so that followers write and sync in parallel with this node.
            self._links.flush()
        for group_id in committed:
            if replicas[group_id].commit():
                self.writing.add(group_id)
                self.kick()
        self.strong_reads.send_rounds(ordered + written + reading, now)
        self.syncs.write_and_sync()
        for group_id in ordered + committed:
            if replicas[group_id].batch_written(now):
                self.wake(group_id)

    def _send_when_synced(self, target: str, message: Message) -> None:
        self.syncs.send(ALL_GROUPS, target, message, durable=True)

    @stops_process
    def _sync_ended(self, covered: Covered, error: BaseException | None) -> None:
        if error is not None:
            # After a failed sync the kernel may have dropped the dirty pages, so later syncs prove nothing.
            self.stop_process(error)
            return
        self.committing.update(self.syncs.release(covered))
        if self.has_work:
            self.kick()
