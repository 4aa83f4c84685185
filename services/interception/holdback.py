"""Produces stale reads by holding the followers back, which is done by setting the replica delay to a reserved value.

Invariants: only the catalog records whether the followers are held, so the hold ends when the cluster is reset or a
user sets a delay. A delay that a user has set is left alone. Every wait is bounded, and requests proceed even if
holding or releasing fails.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, Protocol

import grpc.aio

from dynamo.errors import DynamoError
from router.routing.dispatcher import Dispatcher
from runtime.logs import get_logger
from runtime.tasks import TaskOwner
from services.jobs.cluster import Cluster
from topology.base.tunables import HELD_MS, effective_value, override_of
from topology.status.snapshot import Snapshot
from wire import catalog_pb2
from wire.data_pb2 import NodeStatus, StatusRequest
from wire.http2.unary import RepeatedCall, UnaryChannel
from wire.services import ADMIN_STATUSES

log = get_logger()

# The timeout for holding or releasing. It is below 5 s, the shortest request timeout among the SDKs.
STEP_S_MAX: Final = 3.0
# After this long, a step stops waiting for replicas that are still behind.
CATCH_UP_S_MAX: Final = 1.5
STATUS_S_MAX: Final = 0.5
POLL_S: Final = 0.001
POLL_S_MAX: Final = 0.02
RETRY_S: Final = 0.2


class Probe(Protocol):
    async def snapshot(self) -> Snapshot: ...

    async def close(self) -> None: ...


class NodeProbe:
    """Fetches the status of the nodes that the router is connected to. Opens its channels on first use."""

    def __init__(self, dispatcher: Dispatcher) -> None:
        self._dispatcher = dispatcher
        self._calls: dict[str, tuple[UnaryChannel, RepeatedCall]] = {}

    async def snapshot(self) -> Snapshot:
        """Return the nodes' statuses, omitting unresponsive or isolated nodes because they cannot catch up."""
        statuses = await asyncio.gather(*map(self._status_of, self._dispatcher.live_addresses))
        found = [status for status in statuses if status is not None]
        return Snapshot(status for status in found if any(replica.leader for replica in status.replicas))

    async def _status_of(self, address: str) -> NodeStatus | None:
        if address not in self._calls:
            channel = UnaryChannel(address, self._dispatcher.certificates)
            call = RepeatedCall(channel, ADMIN_STATUSES, StatusRequest.SerializeToString, NodeStatus.FromString)
            self._calls[address] = channel, call
        try:
            status: NodeStatus = await self._calls[address][1](StatusRequest(hurry=True), STATUS_S_MAX)
        except grpc.aio.AioRpcError:
            return None
        return status

    async def close(self) -> None:
        while self._calls:
            await self._calls.popitem()[1][0].close()


class Holdback:
    def __init__(self, cluster: Cluster, probe: Probe, tasks: TaskOwner) -> None:
        self._tasks = tasks
        self._cluster = cluster
        self._snapshot = probe.snapshot
        self.close = probe.close
        # Locked while the followers are being held or released. Requests wait for it in order.
        self.step = asyncio.Lock()
        # The catalog's replica delay override from before the hold, which is restored on release.
        self._before: int | None = None
        self._catch_up_until_s = 0.0
        self._releasing: asyncio.Task[None] | None = None
        self._is_wanted = False

    @property
    def is_held(self) -> bool:
        return self._cluster.copy.catalog.replica_delay_ms == HELD_MS

    async def hold(self) -> None:
        """Let followers and indexes catch up, and then hold the followers back. Check `is_held` afterwards."""
        self._is_wanted = True
        await self._run(self._hold)

    async def release(self) -> None:
        """Release the followers and wait for them to catch up. If that fails, keep trying in the background."""
        self._is_wanted = False
        # A hold that is in progress is not in the catalog yet.
        if self.is_held or self.step.locked():
            await self._run(self._release)
            self.release_leftover()

    def release_leftover(self) -> None:
        """In the background, release followers that a killed router or a failed release has left held back."""
        if self._releasing is None or self._releasing.done():
            self._releasing = self._tasks.start("held-followers", self._keep_releasing())

    async def _keep_releasing(self) -> None:
        while not self._is_wanted and (self.is_held or not self._cluster.copy.version):
            await self._run(self._release)
            await asyncio.sleep(RETRY_S)

    async def await_indexes(self) -> None:
        """Wait until the leaders have applied all pending global index updates."""
        await self._run(self._await_indexes)

    async def _run(self, work: Callable[[], Awaitable[object]]) -> None:
        try:
            # The timeout includes the wait for earlier steps. Otherwise queued writes could wait several times as long.
            async with asyncio.timeout(STEP_S_MAX), self.step:
                self._catch_up_until_s = self._cluster.clock.monotonic() + CATCH_UP_S_MAX
                await work()
        except (TimeoutError, DynamoError) as error:
            log.warning("followers_not_changed", is_held=self.is_held, reason=repr(error))

    @property
    def _is_delayed(self) -> bool:
        setting_ms = self._cluster.settings.replication.replica_delay_ms
        return effective_value(self._cluster.copy.catalog, "replica_delay_ms", setting_ms) > 0

    async def _await_indexes(self) -> Snapshot:
        snapshot = await self._snapshot()
        if self._cluster.copy.catalog.index_delay_ms or not snapshot.has_majority:
            return snapshot
        return await self._until(Snapshot.missing_index_updates, snapshot)

    async def _hold(self) -> None:
        if self._is_delayed or not (snapshot := await self._await_indexes()).has_majority:
            return
        await self._catch_up(snapshot)
        if not self._is_delayed:
            self._before = override_of(self._cluster.copy.catalog, "replica_delay_ms")
            await self._tune(HELD_MS)

    async def _release(self) -> None:
        if self.is_held and (await self._snapshot()).has_majority and self.is_held:
            await self._catch_up(await self._tune(self._before))

    async def _tune(self, delay_ms: int | None) -> Snapshot:
        tuning = catalog_pb2.Tuning(tunable=catalog_pb2.REPLICA_DELAY_MS, value=delay_ms)
        version = (await self._cluster.command(catalog_pb2.CatalogCommand(tune=tuning))).version
        return await self._until(lambda now: now.missing_catalog(version), await self._snapshot())

    async def _catch_up(self, snapshot: Snapshot) -> None:
        log_ends = snapshot.log_ends()
        await self._until(lambda now: now.missing_entries(log_ends), snapshot)

    async def _until(self, missing: Callable[[Snapshot], str], snapshot: Snapshot) -> Snapshot:
        pause_s = POLL_S
        while missing(snapshot) and self._cluster.clock.monotonic() < self._catch_up_until_s:
            await asyncio.sleep(pause_s)
            snapshot, pause_s = await self._snapshot(), min(POLL_S_MAX, pause_s * 1.3)
        return snapshot
