"""The entry points of a node: hands operations, peer messages, timer ticks and admin commands to its replicas.

Built by node.process.wiring with a real store and gRPC links, and by the simulation with in-memory ones. The host only
queues work and marks the groups that need a turn; node.hosting.turn_scheduler does the work. Invariant: an exception in
an entry point stops the process (`stops_process`).
"""

import random
from collections.abc import Callable
from functools import partial

from google.protobuf.message import DecodeError

from node.base.counters import NodeMetrics
from node.base.disk_space import DiskSpace
from node.base.interfaces import HostSettings, Links, Loop, stops_process
from node.base.transaction_statistics import TransactionStatistics
from node.hosting.colocated_reads import ColocatedReads
from node.hosting.disk_health import DiskHealth
from node.hosting.diverged_replicas import DivergedReplicas
from node.hosting.known_catalog import KnownCatalog
from node.hosting.latency_watch import LatencyWatch
from node.hosting.node_directory import NodeDirectory
from node.hosting.replica import Replica
from node.hosting.replica_registry import NodeParts, Replicas
from node.hosting.routers import Routers
from node.hosting.surviving_children import CHILD_QUERY_KINDS
from node.hosting.turn_scheduler import Turns
from node.indexing.partition_map import CatalogCluster
from node.leader.admission import NodeWrites
from node.reads.disk_reads import DiskReads
from node.reads.range_slices import RangeSlices
from node.sessions.router import RouterSession
from replication.batching.heartbeats import ALL_GROUPS
from replication.membership import Membership
from replication.messages import Kind, PeerMessage
from replication.ports import Store
from replication.raft.replica import RaftReplica
from runtime.clock import Clock
from runtime.hybrid_clock import HybridClock
from runtime.logs import get_logger
from topology.catalog.records import CatalogRecords
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, data_pb2, log_pb2
from wire.data_pb2 import READ_COLOCATED
from wire.operation_kinds import EVENTUAL_READS, STRONG_READS
from wire.partition_messages import PartitionMessage

log = get_logger()


class NodeHost:
    """Hosts all replicas of one node. Implements replication.ports.Host."""

    def __init__(
        self,
        settings: HostSettings,
        *,
        store: Store,
        links: Links,
        loop: Loop,
        clock: Clock,
        randomness: random.Random,
        metrics: NodeMetrics,
        stop_process: Callable[[BaseException], None],
        keep_copy: Callable[[], str] | None = None,
    ) -> None:
        self.settings, self.metrics, self.stop_process = settings, metrics, stop_process
        self.hybrid_clock = HybridClock(clock)
        self.memory = NodeWrites(settings.requests_bytes, settings.proposals_in_flight_max)
        self.transactions = TransactionStatistics(clock.wall_ms)
        self.space = DiskSpace(settings.node_id, clock.monotonic)
        self._known_catalog = KnownCatalog(clock.monotonic())
        self.directory = NodeDirectory(settings.node_id, settings.address, settings.founders, store)
        self._links, self._loop, self._monotonic = links, loop, clock.monotonic
        # Set by node.relay. `divert` returns True if it has taken a partition message, to send it around a cut link.
        self.divert: Callable[[str, int, PartitionMessage], bool] = lambda _node_id, _group_id, _message: False
        self.partition_message_seen: Callable[[str], None] = lambda _sender: None
        timeout_s = settings.replication.election_timeout_max_s
        self.disk_reads = DiskReads(store.load, self._read_in_thread, loop.call_soon, clock.monotonic, timeout_s)
        self._range_slices = RangeSlices(
            lambda: loop.call_soon(self._read_ranges),
            clock.monotonic,
            partial(self._compute, "reads"),
            self.disk_reads.try_load,
            settings.pages_max,
            settings.vector_cache_bytes,
        )
        self._cluster = self._create_cluster_view(settings)
        parts = NodeParts(
            settings=settings,
            store=store,
            space=self.space,
            host=self,
            clock=clock,
            hybrid_clock=self.hybrid_clock,
            randomness=randomness,
            range_slices=self._range_slices,
            disk_reads=self.disk_reads,
            compute=partial(self._compute, "writes"),
            cluster=self._cluster,
            writes=self.memory,
            transactions=self.transactions,
            catalog=self._known_catalog,
            directory=self.directory,
        )
        self.replicas = Replicas(parts)
        self._groups = self.replicas.groups
        self._routers = Routers(settings, self._groups, self._known_catalog)
        self.sessions = self._routers.sessions
        turns = Turns(parts, self.replicas, self._routers, links, loop, metrics, self.message_arrived, stop_process)
        self._turns, self.manager, self.quiescence = turns, turns.manager, turns.quiescence
        self.latency_watch = LatencyWatch(parts, self.replicas, turns, links)
        self.disk_health = DiskHealth(parts, self.replicas, turns, self.latency_watch)
        self.manager.births.on_pause = metrics.split_pause_seconds.observe
        self.diverged = DivergedReplicas(self.replicas, keep_copy, self._read_in_thread, self._replace_replica)
        # These are called for every message, append or response, so they are bound directly instead of wrapped.
        self.send, self.journal_changed = turns.syncs.send, turns.syncs.journal_changed
        self.wake, self.kick, self.session_dirty = turns.wake, turns.kick, turns.session_dirty
        for group_id, voters in self.replicas.at_start().items():
            self.manager.open(group_id, voters)
        # Opening the groups may have added a first entry, or the deletion of a partial snapshot, to the batch.
        self._turns.kick()

    def _create_cluster_view(self, settings: HostSettings) -> CatalogCluster:
        return CatalogCluster(
            lambda: self._known_catalog.records,
            settings.partitions,
            leader_of=self._leader_of,
            send=self._send_to_partition,
            space=self.space,
            index_wait_ms=settings.index_wait_ms,
            capacity=settings.capacity,
        )

    def leadership_changed(self, group_id: int) -> None:
        """Record a change of leader or term, and notify the routers."""
        group = self._groups[group_id]
        self.metrics.leader_changes.labels(partition=group_id).inc()
        log.info("leader_seen", partition=group_id, leader=group.leader_id, term=group.term)
        if group.is_leader:
            self.metrics.elections.labels(partition=group_id).inc()
        self._routers.publish_leader(group)

    def follower_diverged(self, group_id: int) -> None:
        """Make the catalog supersede the versions that its diverged replica has passed to routers and nodes."""
        if group_id == CATALOG_PARTITION:
            command = catalog_pb2.CatalogCommand(skip_forgotten=catalog_pb2.SkipForgotten())
            self.replicas[group_id].propose_own(log_pb2.LogEntry(catalog_commands=[command]))
        self._turns.wake(group_id)

    def _replace_replica(self, group_id: int) -> None:
        self.quiescence.end()
        self.manager.replace(group_id)
        self._turns.wake(group_id)

    # ------------------------------------------------------------------ arrivals
    @stops_process
    def operations_arrived(self, session: RouterSession, operations: list[data_pb2.Operation]) -> None:
        """Queue a router's operations. Drop them if the router has replaced this stream with a newer one."""
        if session.is_outdated:
            return
        replicas, writing, reading = self.replicas, self._turns.writing, self._turns.strong_reads.waiting
        counts: dict[int, int] = {}
        session.in_flight += len(operations)
        session.arrived_at = self._monotonic()
        self._turns.arrivals += len(operations)
        colocated: ColocatedReads | None = None
        for operation in operations:
            partition_id, kind = operation.partition, operation.kind
            counts[kind] = counts.get(kind, 0) + 1
            replica = replicas.get(partition_id)
            try:
                if replica is None:
                    session.refuse(operation.id, data_pb2.WRONG_PARTITION)
                elif kind == READ_COLOCATED:
                    colocated = colocated or ColocatedReads(replicas, session)
                    colocated.read(operation)
                elif replica.arrive(session, operation, kind):
                    waiting = (
                        reading if kind in STRONG_READS else self._turns.dirty if kind in EVENTUAL_READS else writing
                    )
                    waiting.add(partition_id)
            except DecodeError:
                # A malformed operation must not stop the process: the router would retry it on the next leader.
                session.refuse(operation.id, data_pb2.UNAVAILABLE)
        if colocated is not None:
            reading.update(colocated.confirm())
        self.metrics.count_operations(counts)
        self._turns.kick()

    @stops_process
    def message_arrived(self, sender: str, group_id: int, message: PeerMessage) -> None:
        """Dispatch a message from another node, or from another partition on this node."""
        if isinstance(message, PartitionMessage):
            self._partition_message_arrived(sender, group_id, message)
            return
        kind = message.kind
        if kind is Kind.HEARTBEATS or kind is Kind.HEARTBEATS_OK:
            self.quiescence.heartbeats.arrived(sender, message)
            return
        if kind is Kind.PING or kind is Kind.PONG:
            self.latency_watch.arrived(sender, message)
            return
        if self.quiescence.is_on:
            self.quiescence.end()
        if kind is Kind.APPENDS or kind is Kind.APPENDS_OK:
            advancing = self._turns.shared_appends.arrived(sender, message)
            self._turns.committing.update(advancing)
            # A follower always has entries to write. A leader needs a turn only if it can commit.
            if advancing or kind is Kind.APPENDS:
                self._turns.arrivals += max(len(advancing), len(message.payloads))
                self._turns.kick()
            return
        if group_id == ALL_GROUPS:
            if self._turns.strong_reads.receive(sender, message, self._monotonic()):
                self._turns.kick()
            return
        if kind is Kind.SPLIT_QUERY or kind is Kind.SPLIT_POSITION:
            self.manager.missed_splits.receive(sender, group_id, message)
            return
        if kind in CHILD_QUERY_KINDS:
            self.manager.surviving_children.receive(sender, group_id, message)
            return
        group = self._groups.get(group_id)
        if group is None:
            self.manager.births.apply_committed_splits()
            group = self._groups.get(group_id)
        if group is None:
            if not self.replicas.may_open(group_id, kind):
                self.manager.missed_splits.message_dropped(sender, group_id, kind)
                return
            log.info("replica_opened", partition=group_id, leader=sender, term=message.term)
            group = self.manager.open(group_id, ())
        if kind is Kind.SNAPSHOT_CHUNK:
            # The catalog and single-chunk snapshots are too small to matter.
            is_exempt = group_id == CATALOG_PARTITION or (message.is_last_chunk and message.chunk_number == 0)
            if not (is_exempt or self._admit_snapshot()):
                group.follower.chunk_dropped(message)
                return
            self.metrics.snapshot_bytes.inc(len(message.chunk))
        elif kind is Kind.HEARTBEAT and group.follower.has_dropped_chunk and self._admit_snapshot():
            group.follower.restart_snapshot(sender)
        elif message.is_optional and self.disk_health.declines_leadership:
            text = f"declined to take over from {sender}, because its own disk or network is slow"
            group.engine.events.record_attempt("declined", text)
            return  # a refusal would also rule this node out for necessary transfers
        group.receive(sender, message)
        if kind is Kind.DIVERGED:
            self.diverged.check(group)
        if group.wants_tick_after(kind):
            self._turns.dirty.add(group_id)
        elif group.can_advance():
            self._turns.committing.add(group_id)
        elif kind is Kind.APPEND_OK:
            return  # this acknowledgement does not commit anything yet
        self._turns.arrivals += 1
        self._turns.kick()

    def _admit_snapshot(self) -> bool:
        is_peer_down = not self.directory.peers.keys() <= self.manager.connected_peers.keys()
        return self.space.admit_snapshot(is_peer_down=is_peer_down)

    def _partition_message_arrived(self, sender: str, group_id: int, message: PartitionMessage) -> None:
        self.quiescence.end()
        self.partition_message_seen(sender)
        replica = self.replicas.get(group_id)
        if replica is not None:
            replica.partition_message(sender, message, self._monotonic())
            self._turns.wake(group_id)

    def _send_to_partition(self, node_id: str, group_id: int, message: PartitionMessage) -> None:
        """Send a message to a replica on this or another node. It is dropped if that node is unreachable."""
        if node_id == self.settings.node_id:
            self.message_arrived(node_id, group_id, message)
        elif not self.divert(node_id, group_id, message):
            self._links.send(node_id, group_id, message)

    def _leader_of(self, group_id: int) -> str | None:
        group = self._groups.get(group_id)
        return group.leader_id if group is not None else None

    @stops_process
    def peer_connected(self, peer: str) -> None:
        self.manager.connected_peers[peer] = None
        self._notify_groups(lambda group: group.peer_connected(peer))

    @stops_process
    def peer_disconnected(self, peer: str) -> None:
        self.manager.connected_peers.pop(peer, None)
        self.latency_watch.forget(peer)
        self._notify_groups(lambda group: group.peer_disconnected(peer))

    @stops_process
    def peer_lost(self, peer: str) -> None:
        """Notify the groups that the incoming stream from `peer` has ended."""
        self.latency_watch.forget(peer)
        self._notify_groups(lambda group: group.peer_lost(peer))

    def _notify_groups(self, notify: Callable[[RaftReplica], None]) -> None:
        """Notify every group of a peer event, even if the peer is not a member, because it may become one later."""
        self.quiescence.end()
        for group_id, group in self._groups.items():
            notify(group)
            self._turns.dirty.add(group_id)
        self._turns.kick()

    @stops_process
    def session_opened(self, session: RouterSession) -> None:
        """Send the catalog and all leaders to a router that has connected."""
        self._routers.opened(session)
        self._turns.kick()

    def resend_catalog(self, session: RouterSession) -> None:
        """Send the whole catalog to a router that could not apply the changes."""
        session.forget_sent_catalog()
        self._routers.push_catalog(session)
        self._turns.kick()

    def session_closed(self, session: RouterSession) -> None:
        """Remove a router that has disconnected. Its operations continue, but their responses are discarded."""
        self._routers.closed(session)

    @stops_process
    def frame_taken(self, session: RouterSession) -> None:
        """Resume the reads that were waiting for memory, now that a frame has been sent to the router."""
        session.read_held(self._monotonic())

    @stops_process
    def timer(self) -> None:
        """Schedule a turn for groups with a timer due. Call it every few milliseconds, or as `quiescence` specifies."""
        now = self._monotonic()
        self.disk_reads.probe_if_due(now, self.led_groups, is_idle=self.quiescence.is_on)
        self.latency_watch.timer(now)
        is_reading = bool(self.disk_reads.watch.running)
        if is_reading:
            self.quiescence.end()
        elif self.quiescence.try_continue(now):
            return
        self.disk_health.check(now, self.led_groups)
        self._turns.dirty.update(self.quiescence.due(now))
        if self._turns.has_work:
            self._turns.kick()
        elif not (is_reading or self._turns.syncs.durability.must_hold):
            self.quiescence.begin(now)

    # ------------------------------------------------------------------ the catalog
    @property
    def catalog(self) -> catalog_pb2.Catalog | None:
        """The newest catalog on this node without its tables and streams, or None if it has none yet."""
        return self._known_catalog.newest()

    @property
    def catalog_records(self) -> CatalogRecords:
        """The same catalog with its tables and streams. Read-only."""
        return self._known_catalog.records

    @property
    def catalog_version(self) -> int:
        return self._known_catalog.version

    @property
    def level(self) -> int:
        """The cluster level (wire.levels)."""
        return self.manager.level

    def expect_encryption(self) -> None:
        """Stop proposing plaintext entries, because a router has reported that the cluster uses encryption."""
        self._cluster.is_encrypting = True

    def take_remote_catalog(self, catalog: catalog_pb2.Catalog) -> None:
        """Adopt a newer catalog from another node."""
        if self._known_catalog.adopt(catalog):
            self._turns.kick()

    def terms_awaiting_catalog(self) -> dict[Replica, int]:
        """Return the argument for `confirm_catalog`. Call it before the catalog's leader is contacted."""
        return {replica: replica.group.term for replica in self.replicas.values() if replica.awaits_catalog}

    def confirm_catalog(self, terms: dict[Replica, int]) -> None:
        """Let recovered replicas serve, because the catalog's leader has found this node's catalog to be current."""
        if terms and self._known_catalog.has_changed:
            self.manager.publish_catalog()
            self._turns.kick()
        for replica, term in terms.items():
            replica.confirmed_term = term

    def take_reported_membership(self, group_id: int, membership: Membership) -> None:
        """Pass a membership from another node's report to this node's replica, if that has no leader.

        The replica normally learns its group's voters from the catalog, but the catalog may have no leader either.
        """
        group = self.replicas.groups.get(group_id)
        if group is None or group.leader_id is not None:
            return
        # A recovered catalog may have lost the join of a voter, which the replica could then never reach.
        are_known = all(voter == self.settings.node_id or voter in self.directory.peers for voter in membership.voters)
        if are_known and self.replicas.learn_membership(group_id, membership):
            self._turns.kick()

    # ------------------------------------------------------------------ callbacks of the event loop
    @stops_process
    def _read_ranges(self) -> None:
        self._range_slices.run()

    def _compute(self, thread: str, work: Callable[[], object], ended: Callable[[object], None]) -> None:
        self._loop.compute_in_thread(thread, work, partial(self._computed, ended))

    @stops_process
    def _read_in_thread(self, work: Callable[[], object], ended: Callable[[object], None]) -> None:
        self._loop.read_in_thread(work, partial(self._computed, ended))

    @stops_process
    def _computed(self, ended: Callable[[object], None], result: object) -> None:
        ended(result)

    # ------------------------------------------------------------------ administration
    def start_transfer(
        self,
        group_id: int,
        target: str | None,
        reason: str = "",
        *,
        is_optional: bool = False,
        has_alternative: bool = False,
    ) -> None:
        transfer = self.replicas[group_id].transfer
        transfer.start(self._monotonic(), target, reason, is_optional=is_optional, has_alternative=has_alternative)
        self._turns.wake(group_id)

    def hurry(self) -> None:
        """Notify followers of commits and trim the outboxes now, instead of with the next heartbeat or batch."""
        for replica in self.replicas.values():
            if replica.leadership is not None:
                replica.leadership.indexing.trim_soon()
        self._notify_groups(RaftReplica.expedite_commits)

    def hurry_first_elections(self, founding: catalog_pb2.Catalog) -> None:
        """Elect a new cluster's preferred leaders at once. Call it only when a founder starts without any data."""
        for partition in founding.partitions:
            if partition.id in self._groups:
                is_preferred = partition.preferred_leader == self.settings.node_id
                self._groups[partition.id].election.skip_first_timeout(is_preferred=is_preferred)

    def refuse_leadership(self) -> None:
        """Reject leadership transfers to this node, because it is about to stop."""
        for group in self._groups.values():
            group.election.refuse_transfers()

    def refuse_held(self) -> None:
        """Before exit, reject the operations that have not started, so that routers retry them elsewhere."""
        for replica in self.replicas.values():
            replica.refuse_held()

    def led_groups(self) -> list[int]:
        return [group_id for group_id, group in self._groups.items() if group.is_leader]

    def group(self, group_id: int) -> RaftReplica:
        """This node's replica of a group. Raises KeyError if it has none."""
        return self._groups[group_id]

    @property
    def held_messages(self) -> int:
        return len(self._turns.syncs.durability)
