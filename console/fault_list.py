"""Gathers the list of active faults (topology.status.faults) for the console's snapshots."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import orjson

from console.cluster_view import SILENT, UP
from console.dax import DaxBridge
from console.request_faults import RequestFaultBridge
from console.routers import NO_RESPONSE_YET, RouterCredentials, RouterReader, fetch_rules
from runtime.json_type import Json
from runtime.pauses import Pause, pause_of
from topology.settings.cluster import RouterSettings
from topology.status.fault_links import Network
from topology.status.faults import ActiveFault, failing_routers, injected_faults, outage
from wire.channels import TIMED_OUT
from wire.data_pb2 import NodeStatus
from wire.router_health import RouterHealth


class FaultList:
    """Only `pause_of` is thread-safe."""

    def __init__(
        self, router_id: str, folder: Path, credentials: RouterCredentials, rules: RequestFaultBridge, dax: DaxBridge
    ) -> None:
        self._router_id, self._folder, self._own_rules, self._dax = router_id, folder, rules, dax
        self._routers = RouterReader(partial(fetch_rules, credentials=credentials, token=rules.fault_token))
        # The routers on which a request fault fails every write, as of the last call of `injected`.
        self.failing_routers: frozenset[str] = frozenset()

    def poll(self, other_routers: Sequence[RouterSettings]) -> None:
        self._routers.poll(other_routers if self._own_rules.fault_token else ())

    def close(self) -> None:
        self._routers.close()

    def injected(self, network: Network, statuses: Sequence[NodeStatus]) -> list[ActiveFault]:
        self._routers.read()
        rules = {self._router_id: self._own_rules.rules(), **self._routers.latest}
        self.failing_routers = failing_routers(rules)
        return injected_faults(network, statuses, rules)

    def outages(self, nodes: Sequence[Json], routers: Mapping[str, RouterHealth]) -> Iterator[ActiveFault]:
        """`nodes` come from cluster_view.node_of."""
        silent = {
            "node": {
                one["id"]: one["state"] == SILENT
                for one in nodes
                if one["state"] != UP and (not one["retired"] or self.pause_of(one["id"]))
            },
            "router": {
                name: one.reason in (TIMED_OUT, NO_RESPONSE_YET)
                for name, one in routers.items()
                if not (one.responds or name == self._router_id)
            },
            "cache node": {name: reason == TIMED_OUT for name, reason in self._dax.absent.items()},
        }
        for role, processes in silent.items():
            for name, is_silent in processes.items():
                yield outage(role, name, self.pause_of(name) if is_silent else None, is_silent=is_silent)

    def pause_of(self, name: str) -> Pause | None:
        with suppress(OSError, ValueError, KeyError, TypeError):
            return pause_of(orjson.loads((self._folder / "run" / f"{name}.pid").read_bytes())["pid"])
        return None
