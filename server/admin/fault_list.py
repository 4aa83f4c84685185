"""Gathers the list of active faults (topology.status.faults) for the console's snapshots."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import orjson

from runtime.json_type import Json
from runtime.pauses import Pause, pause_of
from server.admin.cluster_view import SILENT, UP
from server.admin.dax import DaxBridge
from server.admin.request_faults import RequestFaultBridge
from server.admin.routers import RouterCredentials, RouterReader, fetch_rules
from topology.settings.cluster import ClusterSettings
from topology.status.fault_links import Network
from topology.status.faults import ActiveFault, injected_faults, outage
from wire.channels import TIMED_OUT
from wire.data_pb2 import NodeStatus
from wire.router_health import OWN_REASONS, RouterHealth


class FaultList:
    """Not thread-safe."""

    def __init__(
        self,
        settings: ClusterSettings,
        router_id: str,
        folder: Path,
        credentials: RouterCredentials,
        rules: RequestFaultBridge,
        dax: DaxBridge,
    ) -> None:
        self._router_id, self._folder, self._own_rules, self._dax = router_id, folder, rules, dax
        others = [router for router in settings.routers if router.id != router_id and rules.fault_token]
        self.routers = RouterReader(others, partial(fetch_rules, credentials=credentials, token=rules.fault_token))

    def injected(self, network: Network, statuses: Sequence[NodeStatus]) -> list[ActiveFault]:
        self.routers.read()
        return injected_faults(network, statuses, {self._router_id: self._own_rules.rules(), **self.routers.latest})

    def outages(self, nodes: Sequence[Json], routers: Mapping[str, RouterHealth]) -> Iterator[ActiveFault]:
        """`nodes` come from cluster_view.node_of."""
        silent = {
            "node": {one["id"]: one["state"] == SILENT for one in nodes if one["state"] != UP and not one["retired"]},
            "router": {
                name: one.reason in (TIMED_OUT, "no response yet")
                for name, one in routers.items()
                if not (one.serves or one.reason in OWN_REASONS or name == self._router_id)
            },
            "cache node": {name: reason == TIMED_OUT for name, reason in self._dax.absent.items()},
        }
        for role, processes in silent.items():
            for name, is_silent in processes.items():
                yield outage(role, name, self._pause_of(name) if is_silent else None, is_silent=is_silent)

    def _pause_of(self, name: str) -> Pause | None:
        with suppress(OSError, ValueError, KeyError, TypeError):
            return pause_of(orjson.loads((self._folder / "run" / f"{name}.pid").read_bytes())["pid"])
        return None
