"""A node's Prometheus counters and histograms.

Values that can be read during a scrape are in node.monitoring.host_metrics. Invariant: labels on the hot path are bound
in advance, so no operation pays for a label lookup.
"""

from typing import Final

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram

from wire import data_pb2

_SECONDS: Final[tuple[float, ...]] = (0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0)
_SIZES: Final = (1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024)


class NodeMetrics:
    def __init__(self, registry: CollectorRegistry) -> None:
        operations = Counter("trizone_node_operations", "Operations received, by kind", ["kind"], registry=registry)
        # Kind 0 counts the unknown kinds that a newer router may send.
        self._operations = {
            value: operations.labels(kind=name.lower()) for name, value in data_pb2.OperationKind.items()
        }
        # Plain numbers, because a lock and a histogram would be too expensive for every turn.
        self.turns = 0
        self.turn_seconds = 0.0
        self.sync_seconds = Histogram(
            "trizone_node_sync_seconds", "Duration of log syncs", buckets=_SECONDS, registry=registry
        )
        self.frames = Counter(
            "trizone_node_frames", "gRPC frames sent and received", ["stream", "direction"], registry=registry
        )
        self.router_frames_in = self.frames.labels(stream="router", direction="in")
        self.router_frames_out = self.frames.labels(stream="router", direction="out")
        self.peer_frames_in = self.frames.labels(stream="peer", direction="in")
        self.peer_frames_out = self.frames.labels(stream="peer", direction="out")
        self.unknown_messages = Counter(
            "trizone_node_unknown_messages", "Messages of unknown kinds, sent by a newer version", registry=registry
        )
        self.frame_operations = Histogram(
            "trizone_node_frame_operations", "Operations per frame from a router", buckets=_SIZES, registry=registry
        )
        self.elections = Counter(
            "trizone_node_elections_won", "Elections won by this node", ["partition"], registry=registry
        )
        self.leader_changes = Counter(
            "trizone_node_leader_changes", "Leader changes observed", ["partition"], registry=registry
        )
        self.split_pause_seconds = Histogram(
            "trizone_node_split_pause_seconds",
            "Time from the proposal of a split until this node could serve the new partition as its first leader",
            buckets=_SECONDS,
            registry=registry,
        )
        self.snapshot_bytes = Counter(
            "trizone_node_snapshot_received_bytes", "Bytes of snapshots received from leaders", registry=registry
        )
        self.store_damaged = Gauge(
            "trizone_node_store_damaged", "1 if the store was found damaged at startup", registry=registry
        )
        self.ttl_deleted = Counter("trizone_ttl_deleted", "Expired items deleted by this node", registry=registry)
        self._ttl_sweep_seconds = Gauge(
            "trizone_ttl_sweep_seconds", "Duration of the last TTL sweep", registry=registry
        )
        self._ttl_last_sweep = Gauge(
            "trizone_ttl_last_sweep_timestamp_seconds", "Unix time at which the last TTL sweep ended", registry=registry
        )

    def swept(self, took_s: float, ended_at_s: float) -> None:
        self._ttl_sweep_seconds.set(took_s)
        self._ttl_last_sweep.set(ended_at_s)

    def count_operations(self, counts: dict[int, int]) -> None:
        """Count the operations of one frame. `counts` is keyed by operation kind."""
        for kind, count in counts.items():
            self._operations.get(kind, self._operations[0]).inc(count)
