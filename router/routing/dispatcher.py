"""The shell around router.routing.state: clock, timer, streams, catalog copy.

Owned by server.router_process; router.operations submit to it. Invariant: only this module and node_link act; what to
do is decided in RoutingState and CatalogCopy.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from itertools import count

from router import limits
from router.counts import Counts
from router.routing.batch_sender import BatchSender
from router.routing.catalog_copy import CatalogCopy
from router.routing.link_queue import LinkQueue
from router.routing.node_link import NodeLink
from router.routing.pending import Pending
from router.routing.state import RoutingState
from runtime.clock import Clock
from runtime.logs import get_logger
from runtime.tasks import TaskOwner
from topology.settings import ClusterSettings
from wire import catalog_pb2, data_pb2
from wire.levels import LEVEL
from wire.services import OpenPipeChannel, open_pipe_channel

log = get_logger()


class Dispatcher:
    """Routes operations to nodes. Must be made on the running loop."""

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
    ) -> None:
        self._open_channel = open_channel
        self._loop = asyncio.get_running_loop()
        self._settings = settings
        self._copy = copy
        self._counts = counts
        self._now_s = clock.monotonic
        self._rng = rng
        self._tasks = tasks
        self._operation_s = settings.timeouts.operation_ms / 1000
        own = settings.router(router_id)
        self._hello = data_pb2.RouterHello(
            router_id=router_id, cluster_id=cluster_id, az=own.az, process_id=rng.randbytes(8), level=LEVEL
        )
        self._batch_sender = BatchSender(clock.monotonic, shares_cores=settings.partitions.shares_cores)
        self._links: dict[str, NodeLink] = {}
        self._queues: dict[str, LinkQueue] = {}
        self._addresses = {node.id: node.address for node in settings.nodes}
        self._ids = count(1)
        self._timer: asyncio.TimerHandle | None = None
        self._is_idle = False
        # The node whose results are being handled now; "" between frames. Set once a frame, for traced answers.
        self.answering = ""
        # A worker has its router's id, so that faults cut both off, and must not say for it what catalog it serves.
        self.acknowledges_catalog = True
        self.state = RoutingState(
            streams=self._queues,
            own_az=own.az,
            node_ids=tuple(self._addresses),
            in_flight_max=settings.limits.operations_in_flight_max,
            next_id=self._ids.__next__,
            replica_delay_ms=settings.replication.replica_delay_ms,
        )

    # --- life ---------------------------------------------------------------------------------------------------

    def start(self) -> None:
        """Connect to every node of the settings."""
        for node_id, address in self._addresses.items():
            self._add_link(node_id, address)
        self._tick()

    def close(self) -> None:
        """Stop the timer; the links end with the task owner."""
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
        """The newest hybrid time that a live node has told; 0 when there is none.

        Clients date their writes by it. Not the oldest: nodes that lead nothing say nothing for hours.
        """
        return max(self.state.node_times.values(), default=0)

    @property
    def reaches_majority(self) -> bool:
        """Whether nodes of most AZs are connected: without them no partition can be written or read strongly."""
        azs = {node.id: node.az for node in self._settings.nodes}
        return self.ready and 2 * len({azs.get(node) for node in self.state.live_nodes}) > len(set(azs.values()))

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
        )
        self._links[node_id] = link
        self._queues[node_id] = link.queue
        if self._copy.version and self.acknowledges_catalog:
            link.acknowledge(self._copy.version)
        self._tasks.start(f"link:{node_id}", link.run())

    def _tick(self) -> None:
        now_s = self._now_s()
        self.state.tick(now_s)
        self._copy.tick(now_s)
        self._counts.retries = self.state.retries
        self._counts.repeats = self.state.repeats
        self._counts.late_results = self.state.late_results
        self._is_idle = self.state.idle and not self._copy.is_watched
        tick_ms = limits.IDLE_TICK_MS if self._is_idle else limits.TICK_MS
        self._timer = self._loop.call_later(tick_ms / 1000, self._tick)

    def _end_idleness(self) -> None:
        self._is_idle = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = self._loop.call_later(limits.TICK_MS / 1000, self._tick)

    # --- for operations -----------------------------------------------------------------------------------------

    def submit(self, pending: Pending) -> None:
        """Route a new operation; its end is a call of `complete` or `give_up`, possibly before this returns."""
        if self._is_idle:
            self._end_idleness()
        now_s = self._now_s()
        pending.id = next(self._ids)
        if not pending.deadline_s:
            pending.deadline_s = now_s + self._operation_s
        self.state.submit(pending, now_s)

    def new_deadline_s(self) -> float:
        """The deadline of an operation that begins now, for several that share it."""
        return self._now_s() + self._operation_s

    def deadline_in_s(self, delay_ms: int) -> float:
        """The deadline of an operation that has another time than the usual one."""
        return self._now_s() + delay_ms / 1000

    def call_later(self, delay_ms: int, callback: Callable[[], None]) -> None:
        """Run `callback` once after a delay."""
        self._loop.call_later(delay_ms / 1000, callback)

    # --- the LinkOwner of NodeLink ------------------------------------------------------------------------------

    def link_up(self, node_id: str, hybrid_time: int) -> None:
        """A stream is open; the node stamps later than `hybrid_time` from now on."""
        self.state.node_up(node_id, self._now_s(), hybrid_time)

    def link_down(self, node_id: str) -> None:
        """A stream is lost."""
        self.state.node_down(node_id, self._now_s())

    def frame_received(self, node_id: str, frame: data_pb2.NodeFrame) -> None:
        """Results, leaders and catalogs of one node. Hot path."""
        now_s = self._now_s()
        self.state.node_heard(node_id, now_s, frame.hybrid_time)
        # Before the results: a refusal is then followed with the newest knowledge there is.
        if frame.HasField("catalog"):
            self.catalog_received(frame.catalog)
        for hint in frame.leaders[:]:
            self.state.leader_hint(node_id, hint.partition, hint.leader, hint.term, now_s)
        state = self.state
        self.answering = node_id
        try:
            for result in frame.results[:]:
                state.result(node_id, result, now_s)
        finally:
            self.answering = ""

    def catalog_received(self, catalog: catalog_pb2.Catalog) -> None:
        """Put a catalog into the copy if it is newer, then tell every node: tables turn ACTIVE on that word."""
        try:
            if not self._copy.replace(catalog):
                return
        except ValueError as error:
            log.error("catalog_refused", version=catalog.version, reason=str(error))
            return
        partition_map = self._copy.partition_map
        assert partition_map is not None, "replace has just set it"
        log.info("catalog_replaced", version=catalog.version, tables=len(catalog.tables))
        for node_id, address in partition_map.addresses.items():
            if node_id not in self._links:
                self._add_link(node_id, address)
        self.state.map_changed(partition_map, self._now_s())
        if self.acknowledges_catalog:
            for link in self._links.values():
                link.acknowledge(catalog.version)
