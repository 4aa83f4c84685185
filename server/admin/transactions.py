"""The transactions of the cluster for the console's page, asked of all nodes.

Made by server.admin.console, used by the threads of the admin port. Invariant: the nodes are asked once at a time and
at most every REPORT_CACHE_S, however many pages are open; with none nobody is asked.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping

import orjson

from server.admin import limits
from topology.status.transaction_view import view_of
from wire.channels import Channels
from wire.tls import Certificates
from wire.transaction_reports import fetch_transactions

# Half of how often a page asks.
REPORT_CACHE_S = 0.5


class TransactionReports:
    """Asks the nodes, and keeps what they said for a moment."""

    def __init__(self, cluster_id: str, now_s: Callable[[], float], certificates: Certificates | None = None) -> None:
        self._cluster_id = cluster_id
        self._now_s = now_s
        self._lock = threading.Lock()
        self._channels = Channels({}, certificates)
        self._report = b""
        self._fetched_s = 0.0

    def take(self, addresses: Mapping[str, str]) -> bytes:
        """What the nodes at these addresses, by id, say: JSON as `trizone transactions --json` prints it."""
        with self._lock:
            if not self._report or self._now_s() - self._fetched_s >= REPORT_CACHE_S:
                self._channels.set_addresses(addresses)
                found = view_of(fetch_transactions(self._channels, self._cluster_id, limits.SILENT_AFTER_S))
                self._report, self._fetched_s = orjson.dumps(found.to_json()), self._now_s()
            return self._report

    def close(self) -> None:
        with self._lock:
            self._channels.set_addresses({})
