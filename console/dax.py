"""The DAX endpoints, for the console's DAX view and header and for `trizone dax ttl`.

Invariant: in a cluster without DAX, this module opens no connections.
"""

from http import HTTPStatus
from typing import Any, Final

import orjson

from console.loop_bridge import LoopBridge
from console.replies import Refusal
from dax.control.endpoint import control_of
from dax.control.group_api import set_ttls, use_default_group
from dax.control.nodes import RELOAD_TIMEOUT_S, CacheNodes, FlushFailed
from dax.control.report import CACHING, DOWN, dax_problems, dax_report
from runtime.json_type import Json
from runtime.logs import get_logger
from services.jobs.cluster import Cluster
from topology.settings.dax import TTL_MS_MAX
from topology.status.problems import Problem

log = get_logger()

# Cache nodes start after the routers, and then have to elect a leader.
START_UP_S: Final = 20.0


class DaxBridge(LoopBridge):
    """Serves the DAX endpoints. The synchronous methods can raise Refusal."""

    def __init__(self, cluster: Cluster, wait_s: float) -> None:
        super().__init__(cluster, wait_s + RELOAD_TIMEOUT_S)
        self._nodes = CacheNodes(cluster.settings.dax, cluster.cluster_id, cluster.certificates)
        self._control = control_of(cluster, self._nodes)
        # Why each cache node did not respond to the last check. The dictionary is replaced as a whole.
        self.absent: dict[str, str] = {}
        self._starting_until_s = cluster.clock.monotonic() + START_UP_S

    def report(self) -> bytes:
        """Return the report that `trizone dax --json` prints."""
        self._require_dax()
        return orjson.dumps(dax_report(self._cluster.settings, self._nodes.status()))

    def flush(self) -> bytes:
        """Empty both caches on all nodes."""
        self._require_dax()
        try:
            self._nodes.flush()
        except FlushFailed as error:
            raise Refusal(HTTPStatus.SERVICE_UNAVAILABLE, str(error)) from error
        log.info("console_dax_flush")
        return b"{}"

    def set_ttls(self, request: Json) -> bytes:
        """Set one or both TTLs, or revert to cluster.yaml. Returns the parameter group in use and its TTLs."""
        self._require_dax()
        item_ms, query_ms = (_checked_ttl(request.get(name)) for name in ("item_ttl_ms", "query_ttl_ms"))
        is_setting = request.get("is_setting") is True
        if is_setting != (item_ms is None and query_ms is None):
            raise Refusal(HTTPStatus.BAD_REQUEST, "expected either is_setting, or item_ttl_ms or query_ttl_ms")
        work = use_default_group(self._control) if is_setting else set_ttls(self._control, item_ms, query_ms)
        return orjson.dumps(self._run(work))

    async def problems(self) -> list[Problem]:
        """Return the DAX problems to show in the console's header. Runs on the event loop."""
        if not self._cluster.settings.dax.nodes:
            return []
        report = dax_report(self._cluster.settings, await self._control.status())
        if all(node["state"] == CACHING for node in report["nodes"]):
            self._starting_until_s = 0.0
        if self._cluster.clock.monotonic() < self._starting_until_s:
            return []
        self.absent = {node["id"]: node["reason"] for node in report["nodes"] if node["state"] == DOWN}
        return list(dax_problems(report))

    def absent_now(self) -> list[str]:
        return [name for name, reply in self._nodes.status().items() if isinstance(reply, str)]

    def _require_dax(self) -> None:
        if not self._cluster.settings.dax.nodes:
            raise Refusal(HTTPStatus.BAD_REQUEST, "this cluster has no DAX cache; start it with `trizone up --dax`")


def _checked_ttl(given: Any) -> int | None:
    if given is None or (type(given) is int and 0 <= given <= TTL_MS_MAX):
        return given
    raise Refusal(HTTPStatus.BAD_REQUEST, f"a TTL must be an integer from 0 to {TTL_MS_MAX}")
