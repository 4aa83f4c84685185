"""Ends a run with an expiry and a test reset, while one node or router is dead. Both must finish without it.

The reset deletes the data that the other checks examine, so this phase comes after them. TTL is covered here because
its workload cannot run in seeds whose clocks jump.
"""

import asyncio
from contextlib import suppress

from dynamo.errors import DynamoError
from services.reset import ResetRequest, reset, user_tables
from simulation.base.knobs import ROUTERS, Fault
from simulation.base.loop import run_on
from simulation.cluster.assembly import Cluster
from simulation.workloads.base import Workload, WorkloadContext

_PROBABILITY = 0.25
_TABLE = "emptied"
# Longer than all the clock jumps of a run together.
_EXPIRED_FOR_S = 100 * 24 * 3600
_KEY = {"k": {"S": "item"}}


class LastPhase(Workload):
    name = "last phase"

    def __init__(self, cluster: Cluster, context: WorkloadContext, pause_s: float) -> None:
        super().__init__(context, pause_s)
        self._cluster = cluster
        self.is_chosen = bool(cluster.knobs.faults) and self.rng.random() < _PROBABILITY

    async def run(self) -> None:
        """The cluster must be quiescent, with every process running."""
        router_id = self._kill_one_part()
        await self.make_table(_TABLE, ("k",))
        if Fault.CLOCK_JUMP in self.context.knobs.faults:
            await self._expire_item(router_id)
        await self.send_until_ok(router_id, "PutItem", {"TableName": _TABLE, "Item": _KEY})
        await self._reset(router_id)
        if await self._has_item():
            raise self.violation("an item has survived the reset")
        while (catalog := self._cluster.newest_catalog()) is None or catalog.retired_ids:
            await self.pause()

    def _kill_one_part(self) -> str:
        """Return a router that is still running."""
        survivor, other = self.rng.sample(ROUTERS, 2)
        if self.rng.random() < 0.3:
            self._cluster.routers[other].is_kept_down = True
            self._cluster.routers[other].crash()
        else:
            machine = self.rng.choice(list(self._cluster.machines.values()))
            machine.is_kept_down = True
            machine.crash(power_loss=False)
        return survivor

    async def _has_item(self) -> bool:
        request = {"TableName": _TABLE, "Key": _KEY, "ConsistentRead": True}
        return "Item" in (await self.send_until("GetItem", request, lambda response: response.is_ok)).body

    async def _expire_item(self, router_id: str) -> None:
        request = {"TableName": _TABLE, "TimeToLiveSpecification": {"Enabled": True, "AttributeName": "expires"}}
        await self.send_until("UpdateTimeToLive", request, lambda reply: reply.is_ok or "Validation" in reply.code)
        expires_s = self._cluster.routers[router_id].clock.wall_ms() // 1000 - _EXPIRED_FOR_S
        item = _KEY | {"expires": {"N": str(expires_s)}}
        await self.send_until_ok(router_id, "PutItem", {"TableName": _TABLE, "Item": item})
        while await self._has_item():  # noqa: ASYNC110 (a client can only poll)
            await asyncio.sleep(self.context.knobs.ttl_sweep_interval_ms / 4000)

    async def _reset(self, router_id: str) -> None:
        """Empty this phase's table, and delete all others."""
        router = self._cluster.routers[router_id].process
        assert router is not None
        cluster, keeps_backups = router.core.cluster, self.rng.random() < 0.5
        while True:
            kept = {table.table_id: table.revision for table in user_tables(cluster) if table.name == _TABLE}
            request = ResetRequest(keeps_backups=keeps_backups, kept=kept)
            with suppress(DynamoError):
                await run_on(router.loop, reset(cluster, request, lambda: None))
                break
            await self.pause()
        if names := [table.name for table in user_tables(cluster) if table.name != _TABLE]:
            raise self.violation(f"tables have survived the reset: {names}")
        # A table that had a KMS key, or was being changed, is deleted instead of emptied.
        await self.make_table(_TABLE, ("k",))
