"""Ends the replica, index and stream delays and restores the links between regions, for *Heal all*."""

import orjson

from console.loop_bridge import LoopBridge
from console.replies import Refusal
from runtime.json_type import Json
from services.global_tables.status import set_link
from topology.status.faults import DELAYS, REGION_LINK, ActiveFault, delay_faults, link_repair
from wire import catalog_pb2 as pb


class DelayBridge(LoopBridge):
    def heal(self) -> dict[str, str]:
        """Return the error for each delay that remains, by its id."""
        errors = {}
        for fault in delay_faults(self._cluster.copy.catalog):
            try:
                for region, why in self._run(self._heal(fault))["missed"].items():
                    errors[fault.id] = f"{region} did not confirm the change: {why}"
            except Refusal as refusal:
                errors[fault.id] = refusal.text
        return errors

    async def _heal(self, fault: ActiveFault) -> Json:
        if fault.kind == REGION_LINK:
            return await set_link(self._cluster, orjson.dumps(link_repair(fault)))
        if (tunable := DELAYS[fault.kind].tunable) is None:
            await self._cluster.command(pb.CatalogCommand(set_index_delay=pb.SetIndexDelay()))
        else:
            await self._cluster.command(pb.CatalogCommand(tune=pb.Tuning(tunable=tunable)))
        return {"missed": {}}
