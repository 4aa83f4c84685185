"""Exports the counters of a cache node to Prometheus, on the thread of the scrape.

Invariant: a scrape only reads, so at worst it sees a count that is a moment old.
"""

from collections.abc import Callable, Iterable
from typing import Final, get_args

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector

from dax.serving.server import DaxServer, DropReason
from wire.dax_pb2 import DaxStatus

# The type, the name, the field of DaxCacheStatus, and the help text.
_CACHE_METRICS: Final = (
    (CounterMetricFamily, "trizone_dax_cache_hits", "hits", "Reads answered from the cache"),
    (CounterMetricFamily, "trizone_dax_cache_misses", "misses", "Reads that the cache could not answer"),
    (CounterMetricFamily, "trizone_dax_cache_evictions", "evictions", "Entries removed to stay within the size limit"),
    (GaugeMetricFamily, "trizone_dax_cache_entries", "entries", "Entries in the cache"),
    (GaugeMetricFamily, "trizone_dax_cache_used_bytes", "bytes", "Memory used by the cache"),
    (GaugeMetricFamily, "trizone_dax_cache_limit_bytes", "bytes_max", "Memory limit of the cache"),
)


class DaxCollector(Collector):
    def __init__(self, server: DaxServer, status: Callable[[], DaxStatus]) -> None:
        self._server = server
        self._status = status

    def collect(self) -> Iterable[Metric]:
        """Yield the cache node's metrics. prometheus_client calls this for each scrape."""
        server, status = self._server, self._status()
        yield from self._requests()
        yield from self._failures()
        for family_type, name, field, text in _CACHE_METRICS:
            family = family_type(name, text, labels=("cache",))
            family.add_metric(("item",), getattr(status.items, field))
            family.add_metric(("query",), getattr(status.queries, field))
            yield family
        gauges = (
            ("trizone_dax_is_leader", "1 on the leader, and 0 on a replica", status.leader_id == status.node_id),
            ("trizone_dax_is_caching", "1 if the node serves and fills its caches", status.is_caching),
            ("trizone_dax_epoch", "Number of the leader's term, which grows with each failover", status.epoch),
            ("trizone_dax_attribute_lists", "Attribute lists that the cluster has defined", status.attribute_lists),
            ("trizone_dax_connections", "Open client connections", status.connections),
            ("trizone_dax_buffered_bytes", "Memory held by requests and unread replies", server.buffers.used_bytes),
        )
        for name, text, value in gauges:
            yield GaugeMetricFamily(name, text, value=value)

    def _requests(self) -> Iterable[Metric]:
        counts = self._server.responder.counts
        requests = CounterMetricFamily(
            "trizone_dax_requests", "Requests by method and error code", labels=("method", "error")
        )
        for name, code, number in counts.outcomes():
            requests.add_metric((name, code), number)
        latency = HistogramMetricFamily(
            "trizone_dax_request_seconds", "Time from starting a request to sending its reply", labels=("method",)
        )
        for name, histogram in zip(counts.operations, counts.latency, strict=True):
            if (buckets := histogram.buckets())[-1][1]:
                latency.add_metric((name,), buckets, histogram.total)
        return requests, latency

    def _failures(self) -> Iterable[Metric]:
        signatures = CounterMetricFamily(
            "trizone_dax_authentication_failures", "Refused signatures by error code", labels=("error",)
        )
        for code, number in list(self._server.responder.counts.authentication_failures.items()):
            signatures.add_metric((code,), number)
        dropped = CounterMetricFamily(
            "trizone_dax_connections_dropped", "Connections closed for a limit or malformed input", labels=("reason",)
        )
        for reason in get_args(DropReason):
            dropped.add_metric((reason,), self._server.dropped.get(reason, 0))
        return signatures, dropped
