"""Polls all nodes for their transactions, for the console.

Invariant: however many pages are open, the nodes are polled by one thread at a time and at most once per
REPORT_CACHE_S. They are not polled while no page requests the report.
"""

import threading
from collections.abc import Callable, Mapping

import orjson

from console import limits
from topology.status.transaction_view import view_of
from wire.channels import Channels
from wire.tls import Certificates
from wire.transaction_reports import fetch_transactions

# Half of the interval at which a page polls.
REPORT_CACHE_S = 0.5


class TransactionReports:
    """Fetches the transaction report from the nodes and caches it briefly. Thread-safe."""

    def __init__(self, cluster_id: str, now_s: Callable[[], float], certificates: Certificates | None = None) -> None:
        self._cluster_id = cluster_id
        self._now_s = now_s
        self._lock = threading.Lock()
        self._channels = Channels({}, certificates)
        self._report = b""
        self._fetched_s = 0.0

    def take(self, addresses: Mapping[str, str]) -> bytes:
        """Return the JSON that `trizone transactions --json` prints. `addresses` is keyed by node id."""
        with self._lock:
            if not self._report or self._now_s() - self._fetched_s >= REPORT_CACHE_S:
                self._channels.set_addresses(addresses)
                found = view_of(fetch_transactions(self._channels, self._cluster_id, limits.SILENT_AFTER_S))
                self._report, self._fetched_s = orjson.dumps(found.to_json()), self._now_s()
            return self._report

    def close(self) -> None:
        with self._lock:
            self._channels.set_addresses({})
