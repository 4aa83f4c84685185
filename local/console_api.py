"""Calls of a router's admin port, made as the console's page makes them.

Used by `trizone status`, `backup` and `region`. Invariant: nothing is asked of another cluster's router that has the
port.
"""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import quote

from local.probe import ask_routers
from topology.settings import ClusterSettings, RouterSettings
from wire.http_client import HttpClient, HttpError, http_url

Json = dict[str, Any]


class Unanswered(Exception):
    """The router, or the cluster behind it, gave no answer: what was asked for may have happened."""


class Refused(Exception):
    """The request was wrong."""


class ConsoleApi:
    """Good for the life of one router process. Making it and `post` raise Unanswered and Refused."""

    def __init__(self, router: RouterSettings, cluster_id: str, timeout_s: float) -> None:
        self._router = router
        self._client = HttpClient(http_url(router.http_host, router.metrics_port), timeout_s)
        said = self._ask("GET", "token", None, {})
        if said.get("cluster_id") != cluster_id:
            raise Unanswered(f"the admin port of {router.id} is in use by another cluster")
        self._token: str = said["token"]

    def post(self, path: str, request: Json | None = None, region: str = "") -> Json:
        """The answer of /api/`path`."""
        headers = {"X-Trizone-Console": self._token, "X-Trizone-Region": quote(region)}
        return self._ask("POST", path, None if request is None else json.dumps(request).encode(), headers)

    def _ask(self, method: str, path: str, body: bytes | None, headers: dict[str, str]) -> Json:
        try:
            response = self._client.request(method, f"/api/{path}", body, headers)
            answer: Json = dict(json.loads(response.body))
        except (HttpError, ValueError, TypeError) as error:
            raise Unanswered(f"no response from the admin port of {self._router.id}: {error}") from error
        if response.status == 200:
            return answer
        text = answer.get("error") or answer.get("message") or answer.get("Message")
        raise Refused(text) if response.status == 400 else Unanswered(text)


def best_api(settings: ClusterSettings, cluster_id: str, timeout_s: float) -> ConsoleApi:
    """That of a router that takes writes, or else of one that is ready. Raises Unanswered."""
    best = max(ask_routers(settings.routers, cluster_id), key=lambda one: (one.takes_writes, one.ready))
    if not best.ready:
        raise Unanswered("no router is responding")
    return ConsoleApi(settings.router(best.router_id), cluster_id, timeout_s)
