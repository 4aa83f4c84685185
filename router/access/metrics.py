"""Exports the counters of authentication and of private links to Prometheus. No label comes from a request."""

from collections.abc import Iterable, Mapping

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.registry import Collector

from router.access.files import AccessFiles
from router.counts import Counts

Family = CounterMetricFamily | GaugeMetricFamily


class AccessCollector(Collector):
    """The Prometheus collector of a router that checks signatures. `links` has each private link's counts by name."""

    def __init__(self, access: AccessFiles, total: Counts, links: Mapping[str, Counts]) -> None:
        self._access = access
        self._total = total
        self._links = links

    def collect(self) -> Iterable[Family]:
        text = "1 while the access file or an endpoint policy is invalid and an earlier version is in force"
        yield GaugeMetricFamily("trizone_router_access_file_refused", text, value=bool(self._access.problem))
        failures = CounterMetricFamily(
            "trizone_router_authentication_failures", "Requests without a valid signature", labels=("error",)
        )
        for code, number in list(self._total.authentication_failures.items()):
            failures.add_metric((code,), number)
        yield failures
        if self._links:
            yield from self._link_families()

    def _link_families(self) -> Iterable[Family]:
        requests = CounterMetricFamily(
            "trizone_link_requests", "Requests by operation and error code", labels=("link", "operation", "error")
        )
        failures = CounterMetricFamily(
            "trizone_link_authentication_failures", "Requests without a valid signature", labels=("link", "error")
        )
        labels = ("link",)
        limited = CounterMetricFamily("trizone_link_rate_limited", "Requests beyond requests_per_s", labels=labels)
        refused = CounterMetricFamily(
            "trizone_link_connections_refused", "Connections beyond connections_max", labels=labels
        )
        connections = GaugeMetricFamily("trizone_link_connections", "Open HTTP connections", labels=labels)
        sessions = GaugeMetricFamily("trizone_link_sdk_sessions", "Open SDK client streams", labels=labels)
        for link, counts in self._links.items():
            for operation, code, number in counts.outcomes():
                requests.add_metric((link, operation, code), number)
            for code, number in list(counts.authentication_failures.items()):
                failures.add_metric((link, code), number)
            limited.add_metric((link,), counts.rate_limited)
            refused.add_metric((link,), counts.connections_refused)
            connections.add_metric((link,), counts.connections)
            sessions.add_metric((link,), counts.sdk_sessions)
        yield from (requests, failures, limited, refused, connections, sessions)
