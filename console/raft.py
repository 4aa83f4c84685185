"""Polls the nodes for a partition's replicas, logs and Raft events, but only when the console requests them."""

import copy
import threading
from collections.abc import Callable, Mapping
from functools import lru_cache
from http import HTTPStatus

import orjson

from console import limits
from console.replies import Refusal
from runtime.json_type import Json
from topology.status.raft_events import RaftHistory
from topology.status.raft_logs import partition_view
from wire.catalog_pb2 import Catalog
from wire.channels import Channels
from wire.raft_reports import fetch_raft
from wire.tls import Certificates

REPORT_CACHE_S = 0.25
# The newest EVENTS_MAX events are kept for each of the HISTORIES_MAX partitions that were requested most recently.
EVENTS_MAX = 300
HISTORIES_MAX = 64


class _Watch:
    def __init__(self, partition: int) -> None:
        self.lock = threading.Lock()
        self.history = RaftHistory([partition], EVENTS_MAX)
        self.report, self.fetched_s = b"", 0.0


class RaftReports:
    def __init__(self, cluster_id: str, now_s: Callable[[], float], certificates: Certificates | None = None) -> None:
        self._cluster_id, self._now_s = cluster_id, now_s
        self._lock = threading.Lock()
        self._channels = Channels({}, certificates)
        self._watch_of = lru_cache(HISTORIES_MAX)(_Watch)

    def take(self, request: Json, layout: Catalog, addresses: Mapping[str, str]) -> bytes:
        """Return the requested partition as JSON. `addresses` is keyed by node id. Thread-safe. Raises Refusal."""
        number = request.get("partition")
        if type(number) is not int or len(request) > 1:
            raise Refusal(HTTPStatus.BAD_REQUEST, "specify only partition, an integer; the catalog is partition 0")
        if not layout.partitions:
            raise Refusal(HTTPStatus.SERVICE_UNAVAILABLE, "no node has reported the cluster's partitions yet")
        members = next((partition.replicas for partition in layout.partitions if partition.id == number), None)
        if members is None:
            raise Refusal(HTTPStatus.NOT_FOUND, f"partition {number} does not exist in this cluster")
        with self._lock:
            self._channels.set_addresses(addresses)
            channels, watch = copy.copy(self._channels), self._watch_of(number)
        # With a lock per partition, the timeouts of a paused node do not add up across pages.
        with watch.lock:
            if not watch.report or self._now_s() - watch.fetched_s >= REPORT_CACHE_S:
                replies = fetch_raft(channels, self._cluster_id, limits.SILENT_AFTER_S, watch.history.request_for)
                for reply in replies.values():
                    watch.history.add(reply)
                view = partition_view(number, members, replies, watch.history.lines())
                watch.report, watch.fetched_s = orjson.dumps(view), self._now_s()
            return watch.report

    def close(self) -> None:
        with self._lock:
            self._channels.set_addresses({})
