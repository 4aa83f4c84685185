"""Writes and reads a few items while only a majority of each group is healed (simulation.liveness.majority)."""

from simulation.base.knobs import ROUTERS
from simulation.workloads.base import Workload, concurrently

_TABLE = "probe"
# Enough to reach most partitions.
_KEYS = 8


class Probe(Workload):
    name = "probe"

    async def setup(self) -> None:
        await self.make_table(_TABLE, ("k",))

    async def write_and_read(self) -> None:
        await concurrently(self._probe_key(number) for number in range(_KEYS))

    async def _probe_key(self, number: int) -> None:
        routers = [router_id for router_id in ROUTERS if not self.clients.routers[router_id].is_kept_down]
        router_id, key = routers[number % len(routers)], {"k": {"S": f"probe{number}"}}
        # A seed's own clients may give up sooner than the router does, which would measure them and not the cluster.
        timeout_s = self.context.knobs.operation_ms / 1000 + 1.0
        for action, members in (("PutItem", {"Item": key}), ("GetItem", {"Key": key, "ConsistentRead": True})):
            request = {"TableName": _TABLE, **members}
            while not (await self.clients.send(router_id, action, request, timeout_s, may_use_sdk=False)).is_ok:
                await self.pause()
