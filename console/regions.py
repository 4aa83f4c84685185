"""Regions and their links, for the console, `trizone region` and Prometheus.

Invariant: a scrape never contacts another region. Without global tables, it uses neither the event loop nor a node.
"""

import math
from collections.abc import Iterator

import orjson
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

from console.loop_bridge import LoopBridge
from console.replies import Refusal
from runtime.logs import get_logger
from services.global_tables.status import READ_TIMEOUT_S, read_all, read_own, set_link

log = get_logger()


class RegionBridge(LoopBridge, Collector):
    """Serves the region endpoints and the replication lag metric."""

    def report(self) -> bytes:
        """Return the report that `trizone region --json` prints. Raises Refusal."""
        return orjson.dumps(self._run(read_all(self._cluster)))

    def link(self, body: bytes) -> bytes:
        """Delay, pause or resume a link. Raises Refusal."""
        result = self._run(set_link(self._cluster, body))
        log.warning("region_link_set", **result)
        return orjson.dumps(result)

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yield the replication lag metric. prometheus_client calls this for each scrape."""
        if all(table.global_table is None for table in self._cluster.copy.tables.by_id.values()):
            return
        try:
            replicas = self._run(read_own(self._cluster), READ_TIMEOUT_S)["replicas"]
        except Refusal:
            # Do not fail the scrape: the other metrics matter most when the event loop is stuck.
            return
        lags = GaugeMetricFamily(
            "trizone_region_lag_seconds",
            "Age of the oldest write of the source that the target has not confirmed; NaN: unknown",
            labels=("table", "source", "target"),
        )
        for replica in replicas:
            for target, peer in replica["peers"].items():
                lag_s = math.nan if peer["lag_ms"] is None else peer["lag_ms"] / 1000
                lags.add_metric((replica["table"]["name"], replica["region"], target), lag_s)
        yield lags
