"""The simulated cache nodes: the real CacheNode, data operations and attribute lists in processes that can fail."""

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, cast

from dax.attribute_lists import AttributeLists
from dax.cache.links import LEASE_WAIT_S
from dax.cache.node import CacheNode
from dax.cache.record import Record, RecordStore
from dax.operations import DataOperations
from dax.operations.tables import ItemKey, Tables
from dynamo.errors import DynamoError
from dynamo.values import Item
from simulation.base.dax_plan import DaxPlan
from simulation.base.world import World
from simulation.dax.database import Database
from simulation.dax.history import History
from simulation.dax.links import DaxNetwork, LinkEnd
from topology.settings.dax import CacheNodeSettings, DaxSettings

Work = Callable[[], Coroutine[Any, Any, None]]
_DRAIN_S_MAX = 0.3
# Small enough that nodes evict attribute lists and have to read them again.
_REMEMBERED_LIST_BYTES = 2000


class _WatchedRecord:
    """A RecordStore that counts writes and reports takeovers."""

    def __init__(self, store: RecordStore, cluster: CacheCluster) -> None:
        self._store = store
        self._cluster = cluster
        self._last_read = Record()

    async def read(self) -> Record:
        self._last_read = await self._store.read()
        return self._last_read

    async def write(self, record: Record) -> bool:
        cluster, previous = self._cluster, self._last_read
        cluster.record_writes += 1
        is_written = await self._store.write(record)
        if is_written and record.epoch > previous.epoch:
            cluster.world.trace_event(f"{record.leader} takes over as leader; the previous record was {previous}")
            cluster.takeovers += 1
            # A member removes itself from the record when it takes over, so an unchanged list means a non-member.
            if record.members == previous.members and not previous.is_settled:
                write_s = cluster.settings.timeouts.operation_ms / 1000
                cluster.history.outsider_took_over(write_s + (LEASE_WAIT_S if previous.leader else 0.0))
        return is_written


class _WatchedTables:
    """Wraps Tables to record which requests fall back to an eventually consistent read, which may be stale."""

    def __init__(self, tables: Tables, fallbacks: set[object]) -> None:
        self._tables = tables
        self._fallbacks = fallbacks

    def __getattr__(self, name: str) -> Any:
        return getattr(self._tables, name)

    async def load(self, keys: Sequence[ItemKey], *, is_strong: bool) -> dict[bytes, Item | None]:
        if not is_strong:
            self._fallbacks.add(asyncio.current_task())
        return await self._tables.load(keys, is_strong=is_strong)


class CacheProcess:
    def __init__(self, cluster: CacheCluster, node_id: str) -> None:
        self.node_id = node_id
        self.host = host = cluster.database.start_process(node_id)
        self.life, self.clock = host.life, host.clock
        # The tasks of the requests in flight. `fallbacks` holds those that made an eventually consistent read.
        self.requests: dict[asyncio.Task[Any], None] = {}
        self.fallbacks: set[object] = set()
        self.has_left = asyncio.Event()
        self._world = cluster.world
        dial = partial(cluster.network.dial, node_id, self.life)
        record = _WatchedRecord(host.record, cluster)
        self.node = CacheNode(cluster.settings, node_id, "simulated", host.clock, record, dial)
        self.lists = AttributeLists(host.lists, cluster.settings.dax.attribute_lists_max, _REMEMBERED_LIST_BYTES)
        tables = cast(Tables, _WatchedTables(host.tables, self.fallbacks))
        self.operations = DataOperations(self.node, tables, self.lists)

    @property
    def has_lease(self) -> bool:
        return self.clock.monotonic() < self.node.caches.lease_until_s

    @property
    def is_leader(self) -> bool:
        return self.node.state.leader_id == self.node_id and self.has_lease

    def has_write_ticket(self, cache_key: bytes) -> bool:
        """Whether this node is the leader and has issued a write ticket for the key."""
        leader = self.node._election._leader
        return leader is not None and leader._coordinator._tickets.is_being_written(cache_key)

    def begin(self, work: Work) -> None:
        """Start a coroutine as soon as the process is running. If it raises an exception, the run fails."""

        def start() -> None:
            self.life.loop.create_task(work()).add_done_callback(self._ended)

        self.life.post(start)

    async def run(self) -> None:
        await self.node.run()
        self.has_left.set()

    def accept(self, link: LinkEnd) -> None:
        self.begin(partial(self.node.accept, link))

    async def flush(self) -> None:
        with suppress(DynamoError):
            await self.node.flush()

    def _ended(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) and self.life.is_alive:
            raise self._world.violation(f"a task of {self.node_id} failed: {error!r}") from error


class CacheCluster:
    def __init__(self, world: World, plan: DaxPlan, database: Database, history: History) -> None:
        self.world = world
        self.plan = plan
        self.database = database
        self.history = history
        self.network = DaxNetwork(world, plan.link_latency_s)
        dax = DaxSettings(
            nodes=tuple(
                CacheNodeSettings(id=node_id, az="az-a", port=1, peer_port=2, metrics_port=3)
                for node_id in plan.node_ids
            ),
            item_ttl_ms=plan.ttl_ms,
            item_cache_bytes=plan.cache_bytes,
        )
        self.settings = database.settings.model_copy(update={"dax": dax})
        self.processes: dict[str, CacheProcess] = {}
        # Processes that stay paused until the end of the run.
        self.suspended: list[CacheProcess] = []
        self.takeovers = 0
        self.record_writes = 0
        self._rng = world.random_stream("dax/nodes")

    def start(self, node_id: str) -> None:
        self.world.trace_event(f"{node_id} starts")
        process = self.processes[node_id] = CacheProcess(self, node_id)
        self.network.listeners[node_id] = process.life, process.accept
        process.begin(process.run)

    def leader(self) -> CacheProcess | None:
        """Return the node that acts as the leader, if any. Raises Violation if there are several."""
        leaders = [process for process in self.processes.values() if process.is_leader]
        if len(leaders) > 1:
            raise self.world.violation(f"{leaders[0].node_id} and {leaders[1].node_id} both lead under valid leases")
        return leaders[0] if leaders else None

    def kill(self, node_id: str, down_s: float, *, is_silent: bool = False) -> None:
        """Kill the node if it is running, and restart it after `down_s`."""
        if (process := self.processes.pop(node_id, None)) is not None:
            self.world.trace_event(f"{node_id} exits")
            self.database.end_process(process.host)
            self.network.died(node_id, is_silent=is_silent)
            self.world.at(down_s, partial(self.start, node_id))

    def stop(self, node_id: str, down_s: float) -> None:
        """Stop the node gracefully and restart it after `down_s`. The node resigns without waiting for slow
        requests.
        """
        if (process := self.processes.get(node_id)) is None or process.node.state.is_draining:
            return

        async def stop() -> None:
            await asyncio.sleep(self._rng.uniform(0.0, _DRAIN_S_MAX))
            process.node.stop()
            await process.has_left.wait()
            self.kill(node_id, down_s)

        process.node.state.is_draining = True
        process.begin(stop)

    def end(self) -> None:
        for process in (*self.processes.values(), *self.suspended):
            process.life.die()
            process.life.loop.shut_down()
