"""Exports the counters of a router to Prometheus, on the thread of the scrape.

Invariant: a scrape only reads integers, so at worst it sees a count that is a moment old.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.registry import Collector

from router.counts import Counts
from router.transactions.counting import TransactionCounts
from runtime.memory import MemoryBudget


@dataclass(frozen=True, slots=True)
class Gauges:
    """The sources of values that are read at scrape time. They run in the scrape's thread and must not modify state."""

    parked: Callable[[], int]
    outstanding: Callable[[], dict[str, int]]
    catalog_version: Callable[[], int]
    catalog_reads: Callable[[], int]
    memory: MemoryBudget
    # Keyed by the kind of transaction.
    transactions: Mapping[str, TransactionCounts]


class RouterCollector(Collector):
    def __init__(self, counts: Counts, gauges: Gauges) -> None:
        self._counts = counts
        self._gauges = gauges

    def collect(self) -> Iterable[CounterMetricFamily | GaugeMetricFamily | HistogramMetricFamily]:
        """Yield the router's metric families for one scrape."""
        yield from self._requests()
        yield from self._streams()
        yield from self._transactions()
        counts = self._counts
        gauges = (
            ("in_flight", "Requests in flight", counts.in_flight),
            ("connections", "Open HTTP connections", counts.connections),
            ("sdk_sessions", "Open SDK client streams", counts.sdk_sessions),
            ("parked_operations", "Operations waiting for a leader or a retry backoff", self._gauges.parked()),
            ("catalog_version", "Catalog version in use by this router", self._gauges.catalog_version()),
            ("memory_used_bytes", "Memory held by large requests and unread responses", self._gauges.memory.used_bytes),
            (
                "memory_limit_bytes",
                "Memory limit for large requests and unread responses",
                self._gauges.memory.bytes_max,
            ),
        )
        for name, text, value in gauges:
            yield GaugeMetricFamily(f"trizone_router_{name}", text, value=value)
        totals = (
            (
                "connections_refused",
                "Connections rejected because connections_max was reached",
                counts.connections_refused,
            ),
            ("memory_push_backs", "Requests rejected or delayed by the memory limit", self._gauges.memory.pushed_back),
            ("retries", "Operations resent to a node", counts.retries),
            ("write_repeats", "Writes with an unknown outcome, retried with the same request ID", counts.repeats),
            ("catalog_reads", "Strong catalog reads for unknown table names", self._gauges.catalog_reads()),
            ("late_results", "Results received after the operation was abandoned", counts.late_results),
        )
        for name, text, value in totals:
            yield CounterMetricFamily(f"trizone_router_{name}", text, value=value)

    def _requests(self) -> Iterable[CounterMetricFamily | HistogramMetricFamily]:
        counts = self._counts
        requests = CounterMetricFamily(
            "trizone_router_requests", "Requests by operation and error code", labels=("operation", "error")
        )
        latency = HistogramMetricFamily(
            "trizone_router_request_seconds",
            "Time from receiving the complete request to sending the response",
            labels=("operation",),
        )
        for name, code, number in counts.outcomes():
            requests.add_metric((name, code), number)
        for name, histogram in zip(counts.operations, counts.latency, strict=True):
            buckets = histogram.buckets()
            if buckets[-1][1]:
                latency.add_metric((name,), buckets, histogram.total)
        yield requests
        yield latency
        refusals = CounterMetricFamily(
            "trizone_router_http_refusals", "Requests rejected by the HTTP layer, by status", labels=("status",)
        )
        for status, number in list(counts.http_refusals.items()):
            refusals.add_metric((str(status),), number)
        yield refusals

    def _transactions(self) -> Iterable[CounterMetricFamily | GaugeMetricFamily]:
        labels = ("kind",)
        endings = CounterMetricFamily(
            "trizone_router_transactions", "Transactions by kind and outcome", labels=("kind", "ending")
        )
        conflicts = CounterMetricFamily(
            "trizone_router_transaction_conflicts",
            "Transactions that encountered an item locked by another transaction",
            labels=labels,
        )
        are_open = GaugeMetricFamily("trizone_router_transactions_open", "Transactions in progress", labels=labels)
        oldest = GaugeMetricFamily(
            "trizone_router_transaction_oldest_open_ms", "Age of the oldest open transaction", labels=labels
        )
        for kind, counts in self._gauges.transactions.items():
            for ending, number in list(counts.endings.items()):
                endings.add_metric((kind, ending), number)
            conflicts.add_metric((kind,), counts.conflicts)
            are_open.add_metric((kind,), counts.open)
            oldest.add_metric((kind,), counts.oldest_ms)
        yield from (endings, conflicts, are_open, oldest)

    def _streams(self) -> Iterable[CounterMetricFamily | GaugeMetricFamily | HistogramMetricFamily]:
        labels = ("node",)
        connected = GaugeMetricFamily(
            "trizone_router_stream_connected", "1 if the stream to the node is connected", labels=labels
        )
        connects = CounterMetricFamily("trizone_router_stream_connects", "Streams opened to the node", labels=labels)
        sent = CounterMetricFamily("trizone_router_frames_sent", "Frames written to the node", labels=labels)
        received = CounterMetricFamily("trizone_router_frames_received", "Frames read from the node", labels=labels)
        sent_batch = HistogramMetricFamily(
            "trizone_router_frame_operations", "Operations per frame sent", labels=labels
        )
        received_batch = HistogramMetricFamily(
            "trizone_router_frame_results", "Results per frame received", labels=labels
        )
        for node_id, stream in list(self._counts.streams.items()):
            connected.add_metric((node_id,), stream.connected)
            connects.add_metric((node_id,), stream.connects)
            sent.add_metric((node_id,), stream.frames_sent)
            received.add_metric((node_id,), stream.frames_received)
            sent_batch.add_metric((node_id,), stream.sent_batches.buckets(), stream.sent_batches.total)
            received_batch.add_metric((node_id,), stream.received_batches.buckets(), stream.received_batches.total)
        outstanding = GaugeMetricFamily(
            "trizone_router_outstanding_operations", "Outstanding operations on the stream to the node", labels=labels
        )
        for node_id, number in self._gauges.outstanding().items():
            outstanding.add_metric((node_id,), number)
        yield from (connected, connects, sent, received, sent_batch, received_batch, outstanding)
