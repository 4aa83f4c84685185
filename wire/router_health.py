"""A router's health check, which reports whether the router serves and whether writes through it can succeed.

The router's HTTP port serves it at HEALTH_PATH. The commands and the consoles share this client, so that they agree.
Invariant: a check always returns a RouterHealth, which contains the reason for any failure.
"""

import json
import ssl
from contextlib import closing
from dataclasses import dataclass

from wire.http_client import HttpClient, HttpError, http_url
from wire.tls_roles import ROUTER

HEALTH_PATH = "/writes"
# A router's response is one short line, but another program on the port might send more.
_RESPONSE_BYTES_MAX = 4096
# The reasons why a responding router does not serve. Each forms a sentence when it follows the router's name.
STOPPING = "is stopping"
NO_CATALOG = "has no catalog yet, or cannot reach any node"
OWN_REASONS = (STOPPING, NO_CATALOG)
# The reason of a router whose check timed out although the nodes respond. Writes may still succeed.
SLOW_RESPONSES = "gets only slow responses from the nodes"
_REASONS: dict[type, str] = {TimeoutError: "timed out", ConnectionRefusedError: "no connection"}


@dataclass(frozen=True, slots=True)
class RouterHealth:
    """`serves` is whether the router serves at least eventually consistent reads.

    `reason` explains what does not work, and is empty if every partition accepts writes.
    """

    serves: bool
    reason: str = ""
    router_id: str = ""
    cluster_id: str = ""
    compiled: bool = False

    @property
    def responds(self) -> bool:
        return self.serves or self.reason in OWN_REASONS

    @property
    def takes_writes(self) -> bool:
        """Whether a write to any partition would currently succeed through this router."""
        return self.serves and not self.reason

    def to_json(self) -> bytes:
        health = {"serves": self.serves, "reason": self.reason, "router": self.router_id, "cluster_id": self.cluster_id}
        return json.dumps(health | {"compiled": self.compiled}).encode()


def fetch_health(
    router_id: str, cluster_id: str, host: str, port: int, timeout_s: float, tls: ssl.SSLContext | None = None
) -> RouterHealth:
    """Query the health of a router at its HTTP port. An empty `cluster_id` accepts any router that responds."""
    url = http_url(host, port, "https" if tls else "http")
    client = HttpClient(url, timeout_s, bytes_max=_RESPONSE_BYTES_MAX, truncate=True, idle_max=1, tls=tls, role=ROUTER)
    try:
        with closing(client):
            response = client.request("GET", HEALTH_PATH)
    except HttpError as error:
        return RouterHealth(False, _REASONS.get(type(error.__cause__), str(error)))
    return _check_identity(_parse_health(response.status, response.body), router_id, cluster_id)


def _parse_health(status: int, body: bytes) -> RouterHealth:
    text = body.decode("utf-8", errors="replace").strip()
    try:
        health = json.loads(text)
        return RouterHealth(
            bool(health["serves"]),
            str(health["reason"]),
            str(health["router"]),
            str(health["cluster_id"]),
            bool(health["compiled"]),
        )
    except ValueError, TypeError, KeyError:
        # Another program's page can be long, and its first line is enough to identify it.
        return RouterHealth(False, f"HTTP {status}: {text.partition(chr(10))[0][:200]}")


def _check_identity(health: RouterHealth, router_id: str, cluster_id: str) -> RouterHealth:
    """Return `health`, or a failure if the response came from a different router that now uses the port."""
    if not health.cluster_id or not cluster_id or (health.router_id, health.cluster_id) == (router_id, cluster_id):
        return health
    return RouterHealth(False, f"its address is in use by router {health.router_id} of cluster {health.cluster_id}")
