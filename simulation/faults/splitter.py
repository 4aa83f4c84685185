"""A simulated operator who splits partitions through Admin.Split during the faults, and often moves one half.

Invariant: a request always names its split point, so a retry never plans a second split, and a cluster never has more
children than `Knobs.splits`.
"""

import asyncio
from collections.abc import Callable

from simulation.base.world import World
from simulation.cluster.assembly import Cluster
from simulation.faults.moves import Operator
from simulation.safety.transactions import leaders_of
from topology.base.ring import HASH_BYTES
from topology.placement import splits
from topology.placement.moves import find
from wire import catalog_pb2, data_pb2, services

# These times are in seconds, and are scaled by `Knobs.pace`.
_POLL_S = 0.05
_FINISH_BOUND_S = 30.0
# The probabilities of splitting a half of the previous split, of splitting at a key in use, and of moving one half.
_FAMILY_PROBABILITY = 0.5
_AT_KEY_PROBABILITY = 0.7
_MOVE_PROBABILITY = 0.5


class Splitter:
    def __init__(self, cluster: Cluster, operator: Operator) -> None:
        self._cluster = cluster
        self._knobs = cluster.knobs
        self._operator = operator
        self._rng = cluster.world.random_stream("splits")
        self._task: asyncio.Task[None] | None = None
        self._is_stopped = False
        self._waiting_for = ""
        self._catalog = catalog_pb2.Catalog()
        # The parent and the child of the last split that was planned.
        self._family: tuple[int, ...] = ()

    def begin(self) -> None:
        if self._knobs.splits:
            self._task = self._cluster.clients.loop.create_task(self._run(), name="splits")

    def stop(self) -> None:
        """Plan no further splits, except that the first split is always planned."""
        self._is_stopped = True
        self._cluster.held_reports.stop()

    def finish(self, world: World) -> None:
        """Run the simulation until the catalog has the child of every planned split. Raises Violation."""
        if self._task is None:
            return
        bound_s = _FINISH_BOUND_S * self._knobs.pace
        world.run_until(world.now + bound_s, self._task.done)
        if not self._task.done():
            raise self._cluster.world.violation(f"a split has not finished in {bound_s:.0f} s: {self._waiting_for}")
        self._task.result()

    async def _run(self) -> None:
        rng, count = self._rng, self._knobs.splits
        for _ in range(count):
            resume_at = self._cluster.world.now + rng.uniform(0.0, 1.5 * self._knobs.faults_end_s / (count + 1))
            await self._sleep_until(resume_at)
            while not (self._is_stopped and self._family) and not await self._split():
                if not self._family and len(self._cluster.checks.ranges.children) == len(self._knobs.children):
                    return  # automatic splits have reached the limit of partitions
                await self._wait("no partition can be split")
            if rng.random() < _MOVE_PROBABILITY and len(self._cluster.machines) > 3:
                await self._until("the child is not in the catalog", self._has_last_child)
                if not self._is_stopped:
                    self._operator.move(rng.choice(self._family))
        await self._until("the catalog still has a plan", self._is_done)

    def _has_last_child(self) -> bool:
        return find(self._catalog, self._family[1]) is not None

    def _is_done(self) -> bool:
        return self._has_last_child() and not splits.has_plans(self._catalog)

    async def _split(self) -> bool:
        """Plan one split. Returns whether that was possible."""
        rng, catalog = self._rng, self._catalog
        free = [partition.id for partition in splits.data_partitions(catalog) if not partition.split.child]
        related = [partition for partition in self._family if partition in free]
        if not free:
            return False
        parent = rng.choice(related if related and rng.random() < _FAMILY_PROBABILITY else free)
        in_use = self._hashes_in_use(parent) if rng.random() < _AT_KEY_PROBABILITY else []
        first_hash = rng.choice(in_use) if in_use else splits.middle_of(catalog, parent)
        reply = await self._request_split(data_pb2.SplitRequest(partition=parent, first_hash=first_hash))
        result = f"accepted with child {reply.child}" if reply.accepted else reply.reason
        self._cluster.world.trace_event(f"request to split partition {parent} at {first_hash.hex()}: {result}")
        if reply.accepted:
            self._family = parent, reply.child
            await self._until("the plan is not in the catalog", lambda: self._has_plan(parent, first_hash))
        return reply.accepted

    def _has_plan(self, parent: int, first_hash: bytes) -> bool:
        return bool(splits.child_at(self._catalog, parent, first_hash))

    def _hashes_in_use(self, partition: int) -> list[bytes]:
        """Return the hashes of a partition's items and index entries, except the first hash of its range."""
        leader = leaders_of(self._cluster.machines).get(partition)
        if leader is None:
            return []
        state, tables = leader.host.replicas[partition].state, self._catalog.tables
        ids = [table.table_id for table in tables] + [index.index_id for table in tables for index in table.indexes]
        hashes = {key[:HASH_BYTES] for rows_id in ids for key, _ in state.rows_after(rows_id, b"")}
        return sorted(hashes - {state.lineage.first_hash})

    async def _request_split(self, request: data_pb2.SplitRequest) -> data_pb2.SplitReply:
        """Send the request to each node in turn until the catalog's leader responds."""
        while True:
            for node_id in list(self._cluster.machines):
                reply = await self._operator.call(node_id, services.ADMIN_SPLIT, request, data_pb2.SplitReply)
                if reply is not None and (reply.accepted or reply.reason):
                    return reply
            await self._wait(f"there is no response to the split of {request.partition}")

    async def _sleep_until(self, resume_at: float) -> None:
        await self._until("", lambda: self._is_stopped or self._cluster.world.now >= resume_at)

    async def _until(self, reason: str, is_over: Callable[[], bool]) -> None:
        while not is_over():
            await self._wait(reason)

    async def _wait(self, reason: str) -> None:
        self._waiting_for = reason
        await asyncio.sleep(_POLL_S * self._knobs.pace)
        self._catalog = max(self._catalog, self._cluster.newest_catalog() or self._catalog, key=lambda one: one.version)
