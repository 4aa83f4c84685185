"""Connects router.routing.state to the clock, the timer, the streams and the catalog copy.

Operations are submitted here. Routing decisions are made in RoutingState, CatalogCopy and KnownNodes, which do no I/O.
Only this module, node_link and discovery use the network.
"""

import asyncio
import random
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import count

from router import limits
from router.counts import Counts
from router.routing.batch_sender import BatchSender
from router.routing.catalog_copy import CatalogCopy
from router.routing.discovery import Discovery, NodeSources
from router.routing.known_nodes import KnownNodes
from router.routing.link_queue import LinkQueue
from router.routing.node_latencies import NodeLatencies
from router.routing.node_link import NodeLink
from router.routing.pending import Pending
from router.routing.state import RoutingState
from runtime.clock import Clock
from runtime.logs import get_logger
from runtime.tasks import TaskOwner
from topology.catalog.records import ChangesDoNotFit
from topology.settings.certificates import certificates_of
from topology.settings.cluster import ClusterSettings
from wire import catalog_pb2, data_pb2
from wire.detours import Detours
from wire.http2.unary import UnaryChannel
from wire.levels import LEVEL
from wire.services import RELAY_ROUTER, OpenPipeChannel, open_pipe_channel
from wire.tls_roles import ROUTER

log = get_logger()


class Dispatcher:
    """Routes operations to nodes. Must be created on the running event loop."""

    def __init__(
        self,
        *,
        settings: ClusterSettings,
        router_id: str,
        cluster_id: str,
        copy: CatalogCopy,
        counts: Counts,
        clock: Clock,
        rng: random.Random,
        tasks: TaskOwner,
        open_channel: OpenPipeChannel = open_pipe_channel,
        node_sources: NodeSources | None = None,
    ) -> None:
        """Without `node_sources`, nodes are learned only from the settings and from the catalogs that nodes send."""
        self.certificates = certificates_of(settings, ROUTER, router_id)
        if self.certificates is not None:
            open_channel = partial(open_pipe_channel, certificates=self.certificates)
            if node_sources is not None:
                node_sources = replace(node_sources, open_channel=partial(UnaryChannel, certificates=self.certificates))
        self._open_channel = open_channel
        self._loop = asyncio.get_running_loop()
        self._settings = settings
        self._copy = copy
        self._counts = counts
        self._now_s = clock.monotonic
        self._rng = rng
        self._tasks = tasks
        self._operation_s = settings.timeouts.operation_ms / 1000
        az = settings.read_az_of(router_id)
        self._hello = data_pb2.RouterHello(
            router_id=router_id, cluster_id=cluster_id, az=az, process_id=rng.randbytes(8), level=LEVEL
        )
        self._batch_sender = BatchSender(clock.monotonic, shares_cores=settings.partitions.shares_cores)
        self._links: dict[str, NodeLink] = {}
        self._queues: dict[str, LinkQueue] = {}
        self._link_tasks: dict[str, asyncio.Task[None]] = {}
        # Removed nodes whose links stay open for the operations in flight.
        self._removed: list[str] = []
        self._nodes = KnownNodes({node.id: node.address for node in settings.nodes})
        self._discovery = Discovery(node_sources, self._nodes, cluster_id) if node_sources is not None else None
        self._detours = None if node_sources is None else self._create_detours(node_sources)
        self._ids = count(1)
        self._responded_s: dict[str, float] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due_s = self._now_s()
        self._is_idle = False
        # The node whose results are being handled, or "" between frames. Traced responses report it.
        self.responding_node = ""
        # False in a worker process. A worker shares its router's id, so that injected faults isolate both, and must not
        # acknowledge catalog versions on the router's behalf.
        self.acknowledges_catalog = True
        self.state = RoutingState(
            streams=self._queues,
            own_az=az,
            node_ids=tuple(self._nodes.addresses),
            in_flight_max=settings.limits.operations_in_flight_max,
            next_id=self._ids.__next__,
            replica_delay_ms=settings.replication.replica_delay_ms,
        )
        self.state.on_split = self._learn_split
        self._latencies = NodeLatencies(self.state.slow_nodes)

    def _create_detours(self, node_sources: NodeSources) -> Detours:
        return Detours(
            data_pb2.RelayHello(sender=self._hello.router_id, cluster_id=self._hello.cluster_id),
            RELAY_ROUTER,
            addresses=lambda: self._nodes.addresses,
            neighbors=lambda: self.state.live_nodes,
            open_channel=node_sources.open_channel,
            tasks=self._tasks,
        )

    # --- lifecycle -------------------------------------------------------------------------------------------------

    def start(self) -> None:
        self._update_links()
        if self._detours is not None:
            self._tasks.start("detours", self._detours.run())
        if (discovery := self._discovery) is not None:
            self._tasks.start("find-nodes", discovery.poll_nodes(lambda: self.reaches_majority, self._update_nodes))
            self._tasks.start("save-nodes", discovery.keep_saving())
        self._tick()

    def close(self) -> None:
        """Stop the timers. The links are cancelled by the task owner."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._batch_sender.close()

    @property
    def ready(self) -> bool:
        """Whether operations can be served: a catalog is known and at least one node is connected."""
        return self._copy.version > 0 and bool(self.state.live_nodes)

    @property
    def cluster_time(self) -> int:
        """The newest hybrid time reported by a connected node, or 0 if there is none. Clients timestamp writes with it.

        The oldest reported time would not do: a node that leads no partition sends nothing, so it can be hours behind.
        """
        return max(self.state.node_times.values(), default=0)

    @property
    def reaches_majority(self) -> bool:
        """Whether replicas in a majority of the AZs are connected, which writes and strong reads require."""
        partition_map = self._copy.partition_map
        return partition_map is not None and partition_map.is_majority(self.state.live_nodes)

    @property
    def joined_addresses(self) -> list[str]:
        """The addresses of the known nodes that are not in the settings."""
        return [address for node_id, address in self._nodes.addresses.items() if node_id not in self._nodes.founders]

    @property
    def live_addresses(self) -> list[str]:
        return [self._links[node_id].address for node_id in self.state.live_nodes]

    def _update_nodes(self, catalog: catalog_pb2.Catalog) -> None:
        if self._nodes.update(catalog):
            log.info("nodes_changed", version=catalog.version, nodes=list(self._nodes.addresses))
            self._update_links()
            if self._discovery is not None:
                self._discovery.nodes_changed()

    def _update_links(self) -> None:
        addresses = self._nodes.addresses
        for node_id, address in addresses.items():
            link = self._links.get(node_id)
            if link is None:
                self._add_link(node_id, address)
            elif link.address != address:
                link.address = address
                # Keep an open stream until it breaks. Without a stream, reconnect to the new address now.
                if node_id not in self.state.live_nodes:
                    self._link_tasks[node_id].cancel()
                    self._run_link(link)
        self._removed = [node_id for node_id in self._link_tasks if node_id not in addresses]
        for node_id in self._removed:
            self.state.node_removed(node_id)

    def _add_link(self, node_id: str, address: str) -> None:
        link = NodeLink(
            node_id=node_id,
            address=address,
            hello=self._hello,
            owner=self,
            batch_sender=self._batch_sender,
            counts=self._counts.stream(node_id),
            connect_ms=self._settings.timeouts.connect_ms,
            rng=self._rng,
            open_channel=self._open_channel,
            cluster_level=lambda: self._copy.level,
            is_encrypting=lambda: bool(self._copy.tables.encryption.root_key_id),
            detours=self._detours,
        )
        self._links[node_id] = link
        self._queues[node_id] = link.queue
        if self._copy.version and self.acknowledges_catalog:
            link.acknowledge(self._copy.version)
        self._run_link(link)

    def _run_link(self, link: NodeLink) -> None:
        self._link_tasks[link.node_id] = self._tasks.start(f"link:{link.node_id}", link.run())

    def _end_removed_links(self) -> None:
        """Close the links to removed nodes once they have no operations in flight.

        Closing earlier would leave the outcome of writes unknown. The operations' deadlines bound the wait.
        """
        in_flight = self.state.outstanding()
        for node_id in [node_id for node_id in self._removed if not in_flight.get(node_id)]:
            self._removed.remove(node_id)
            task = self._link_tasks.pop(node_id)
            task.add_done_callback(partial(self._delete_link, node_id))
            task.cancel()

    def _delete_link(self, node_id: str, _task: asyncio.Task[None]) -> None:
        del self._links[node_id], self._counts.streams[node_id]
        self._queues.pop(node_id).close()

    def _tick(self) -> None:
        now_s = self._now_s()
        for node_id, ping in self._latencies.pings(self.state.live_nodes, now_s, self._timer_due_s):
            self._links[node_id].ping(ping)
        self.state.tick(now_s)
        if self._detours is not None:
            self._follow_detours(self._detours, now_s)
        if self._removed:
            self._end_removed_links()
        self._copy.tick(now_s)
        self._counts.retries = self.state.retries
        self._counts.repeats = self.state.repeats
        self._counts.late_results = self.state.late_results
        self._is_idle = self.state.idle and not self._copy.is_watched
        self._schedule_tick(limits.IDLE_TICK_MS if self._is_idle else limits.TICK_MS)

    def _schedule_tick(self, delay_ms: int) -> None:
        self._timer_due_s = self._now_s() + delay_ms / 1000
        self._timer = self._loop.call_later(delay_ms / 1000, self._tick)

    def _follow_detours(self, detours: Detours, now_s: float) -> None:
        """Have the links to slow or unresponsive nodes checked, and move each stream to the route that works."""
        unresponsive = self.state.unresponsive_nodes(now_s)
        for node_id in (*unresponsive, *self.state.slow_nodes):
            detours.suspect(node_id)
        for node_id, link in self._links.items():
            via = detours.via.get(node_id, "")
            # A stream that may still work is not interrupted while that would leave the outcome of a write unknown.
            if link.via != via and ((via and node_id in unresponsive) or self.state.can_reconnect(node_id)):
                link.reconnect()

    def _end_idleness(self) -> None:
        self._is_idle = False
        if self._timer is not None:
            self._timer.cancel()
            self._schedule_tick(limits.TICK_MS)

    # --- for operations -----------------------------------------------------------------------------------------

    def submit(self, pending: Pending) -> None:
        """Route a new operation. Its `complete` or `give_up` is called later, or before this returns."""
        if self._is_idle:
            self._end_idleness()
        now_s = self._now_s()
        pending.id = next(self._ids)
        if not pending.deadline_s:
            pending.deadline_s = now_s + self._operation_s
        self.state.submit(pending, now_s)

    def new_deadline_s(self) -> float:
        """Return the default deadline as of now, for several operations that share one."""
        return self._now_s() + self._operation_s

    def deadline_in_s(self, delay_ms: int) -> float:
        """Return the deadline for an operation with a custom timeout."""
        return self._now_s() + delay_ms / 1000

    def has_responded(self, node_id: str, within_ms: int) -> bool:
        return node_id in self._responded_s and self._now_s() - self._responded_s[node_id] < within_ms / 1000

    def call_later(self, delay_ms: int, callback: Callable[[], None]) -> None:
        self._loop.call_later(delay_ms / 1000, callback)

    # --- LinkOwner interface ---------------------------------------------------------------------------------------

    def link_up(self, node_id: str, hybrid_time: int) -> None:
        self.state.node_up(node_id, self._now_s(), hybrid_time)

    def link_down(self, node_id: str) -> None:
        self._responded_s.pop(node_id, None)
        self._latencies.forget(node_id)
        self.state.node_down(node_id, self._now_s())

    def frame_received(self, node_id: str, frame: data_pb2.NodeFrame) -> None:
        """Apply the catalog, leader hints and results in a node's frame. Hot path."""
        now_s = self._now_s()
        if has_pong := frame.HasField("pong"):
            self._latencies.pong(node_id, frame.pong, now_s)
        # A node that only responds to pings is still silent for the operations that wait for it.
        if not has_pong or frame.results or frame.leaders or frame.HasField("catalog"):
            self.state.node_responded(node_id, now_s, frame.hybrid_time)
            self._responded_s[node_id] = now_s
        # Apply the catalog and the hints first, so that rejected operations are rerouted with the latest information.
        if frame.HasField("catalog") and not self.catalog_received(frame.catalog):
            self._links[node_id].request_whole_catalog()
        for hint in frame.leaders[:]:
            self.state.leader_hint(node_id, hint.partition, hint.leader, hint.term, now_s)
        state = self.state
        self.responding_node = node_id
        try:
            for result in frame.results[:]:
                state.result(node_id, result, now_s)
        finally:
            self.responding_node = ""

    def _learn_split(self, parent: int, moved: data_pb2.Moved) -> None:
        if self._copy.learn_split(parent, moved) and self._copy.partition_map is not None:
            self.state.map_changed(self._copy.partition_map, self._now_s())

    def catalog_received(self, catalog: catalog_pb2.Catalog) -> bool:
        """Adopt `catalog` if it is newer, and send every node the acknowledgement that tables need to become ACTIVE.

        Returns False if it holds changes that do not fit this router's copy.
        """
        try:
            if not self._copy.replace(catalog):
                return True
        except ChangesDoNotFit:
            log.warning("catalog_changes_do_not_fit", version=catalog.version, own_version=self._copy.version)
            return False
        except ValueError as error:
            log.error("catalog_refused", version=catalog.version, reason=str(error))
            return True
        partition_map = self._copy.partition_map
        assert partition_map is not None, "replace has just set it"
        log.info("catalog_replaced", version=catalog.version, tables=len(self._copy.tables.by_id))
        self._update_nodes(catalog)
        self.state.map_changed(partition_map, self._now_s())
        if self.acknowledges_catalog:
            for link in self._links.values():
                link.acknowledge(catalog.version)
        return True
