"""What a router says of itself: does it serve, and can the cluster take writes through it?

Answered by router.http at HEALTH_PATH; asked by local.clients.status_probe and by the consoles, so that all of them say
the same. Invariant: an answer or the reason why there is none.
"""

from __future__ import annotations

import json
import ssl
from contextlib import closing
from dataclasses import dataclass

from wire.http_client import HttpClient, HttpError, http_url
from wire.tls_roles import ROUTER

HEALTH_PATH = "/writes"
# Of a router from before HEALTH_PATH: whether it is connected to a majority.
_LEGACY_PATH = "/majority"
# An answer is a short line; whatever else listens at the port may send more.
_RESPONSE_BYTES_MAX = 4096
# Why a router that responds does not serve. Each reads as a sentence after the router's name.
STOPPING = "is stopping"
NO_CATALOG = "has no catalog yet, or cannot reach any node"
OWN_REASONS = (STOPPING, NO_CATALOG)
_REASONS: dict[type, str] = {TimeoutError: "timed out", ConnectionRefusedError: "no connection"}


@dataclass(frozen=True, slots=True)
class RouterHealth:
    """`serves`: eventual reads at least. `reason`: why not everything; empty: every partition takes writes."""

    serves: bool
    reason: str = ""
    router_id: str = ""
    cluster_id: str = ""
    compiled: bool = False

    @property
    def takes_writes(self) -> bool:
        """Would a write to any partition succeed through it now?"""
        return self.serves and not self.reason

    def to_json(self) -> bytes:
        """What is sent."""
        health = {"serves": self.serves, "reason": self.reason, "router": self.router_id, "cluster_id": self.cluster_id}
        return json.dumps(health | {"compiled": self.compiled}).encode()


def fetch_health(
    router_id: str, cluster_id: str, host: str, port: int, timeout_s: float, tls: ssl.SSLContext | None = None
) -> RouterHealth:
    """How the router `router_id` of a cluster is, by what listens at its HTTP port. `cluster_id`: empty for any."""
    url = http_url(host, port, "https" if tls else "http")
    client = HttpClient(url, timeout_s, bytes_max=_RESPONSE_BYTES_MAX, truncate=True, idle_max=1, tls=tls, role=ROUTER)
    try:
        with closing(client):
            response = client.request("GET", HEALTH_PATH)
            if response.status == 404:
                response = client.request("GET", _LEGACY_PATH)
    except HttpError as error:
        return RouterHealth(False, _REASONS.get(type(error.__cause__), str(error)))
    return _check_identity(_parse_health(response.status, response.body), router_id, cluster_id)


def _parse_health(status: int, body: bytes) -> RouterHealth:
    text = body.decode("utf-8", errors="replace").strip()
    if status == 200 and text.startswith("healthy"):
        return RouterHealth(True)
    try:
        health = json.loads(text)
        return RouterHealth(
            bool(health["serves"]),
            str(health["reason"]),
            str(health["router"]),
            str(health["cluster_id"]),
            bool(health.get("compiled")),
        )
    except (ValueError, TypeError, KeyError):
        # Another program's page is long; its first line says enough.
        return RouterHealth(False, f"HTTP {status}: {text.partition(chr(10))[0][:200]}")


def _check_identity(health: RouterHealth, router_id: str, cluster_id: str) -> RouterHealth:
    """Its port may have been taken over by a router of another cluster: that one's health is not this one's."""
    if not health.cluster_id or not cluster_id or (health.router_id, health.cluster_id) == (router_id, cluster_id):
        return health
    return RouterHealth(False, f"its address is in use by router {health.router_id} of cluster {health.cluster_id}")
