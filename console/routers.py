"""Polls routers for their request counters, fault rules and health, and forwards fault rules to them.

Invariant: a slow or unreachable router delays a read by at most limits.SNAPSHOT_WAIT_S. A late response is read at a
later snapshot.
"""

import ssl
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass
from typing import Any

import orjson

from console import limits
from console.routes import COUNTERS
from console.traffic import Counters, checked_counters
from runtime.json_type import Json
from topology.settings.cluster import RouterSettings
from wire.http_client import HttpClient, http_url
from wire.router_health import RouterHealth, fetch_health
from wire.tls import Certificates
from wire.tls_roles import ROUTER

NO_RESPONSE_YET = "no response yet"


@dataclass(frozen=True, slots=True)
class RouterCredentials:
    """How this router identifies itself to the others: by its certificate, or without TLS by headers."""

    certificates: Certificates | None
    headers: Callable[[], Mapping[str, str]]

    def tls(self) -> ssl.SSLContext | None:
        """Return the client TLS context, or None without certificates. Raises OSError."""
        return self.certificates.client_context("http/1.1") if self.certificates else None


def _call(router: RouterSettings, credentials: RouterCredentials, path: str, request: Json | None = None) -> Any:
    """GET a route of a router's admin port, or POST `request` to it. Raises OSError or ValueError."""
    tls, headers = credentials.tls(), dict(credentials.headers())
    if request:
        headers["X-Trizone-Console"] = _call(router, credentials, "/api/token")["token"]
    url = http_url(router.http_host, router.metrics_port, "https" if tls else "http")
    client = HttpClient(url, limits.RESPONSE_S_MAX, bytes_max=limits.COUNTERS_BYTES_MAX, tls=tls, role=ROUTER)
    response = client.request("POST" if request else "GET", path, orjson.dumps(request) if request else None, headers)
    if response.status != 200:
        raise ValueError(f"HTTP {response.status}")
    return orjson.loads(response.body)


def fetch_counters(router: RouterSettings, credentials: RouterCredentials) -> Counters:
    return checked_counters(_call(router, credentials, COUNTERS))


def fetch_rules(router: RouterSettings, credentials: RouterCredentials, token: str) -> list[Json]:
    """Return another router's rules for single requests. Raises OSError or ValueError."""
    return list(_call(router, credentials, "/api/request-faults", {"command": "list", "token": token})["rules"])


def forward_rule_command(router: RouterSettings, credentials: RouterCredentials, command: Json) -> str:
    """Change another router's rules for single requests. Returns the error, or "" for success."""
    try:
        _call(router, credentials, "/api/request-faults", command)
    except (OSError, ValueError) as error:
        return f"{error}; if this router is running, use its own console"
    return ""


class RouterReader[Report]:
    """Polls other routers for a report, with one request in flight to each. Not thread-safe."""

    def __init__(self, fetch: Callable[[RouterSettings], Report]) -> None:
        self._fetch = fetch
        self._in_flight: dict[str, Future[Report]] = {}
        self._new: list[Future[Report]] = []
        # The latest report of each router, unless its last request failed.
        self.latest: dict[str, Report] = {}
        # The routers whose last request failed to connect or timed out.
        self.silent: frozenset[str] = frozenset()
        # The pool starts its threads on demand, so a cluster with one router has none.
        self._pool = ThreadPoolExecutor(limits.ROUTERS_POLLED_MAX, "console-routers")

    def poll(self, routers: Sequence[RouterSettings]) -> None:
        """Send a request to each router that has none in flight, and forget all other routers."""
        names = {router.id for router in routers}
        self.silent &= names
        self.latest = {name: report for name, report in self.latest.items() if name in names}
        new = {
            router.id: self._pool.submit(self._fetch, router)
            for router in routers[: limits.ROUTERS_POLLED_MAX]
            if router.id not in self._in_flight
        }
        self._in_flight |= new
        self._new = list(new.values())

    def read(self) -> dict[str, Report]:
        """Return the reports that have arrived since the last snapshot, keyed by router."""
        wait(self._new, limits.SNAPSHOT_WAIT_S)
        found = {}
        for name in [name for name, future in self._in_flight.items() if future.done()]:
            future = self._in_flight.pop(name)
            if (error := future.exception()) is None:
                found[name] = self.latest[name] = future.result()
            else:
                self.latest.pop(name, None)
            is_silent = error is not None and isinstance(error.__cause__, OSError)
            self.silent = self.silent | {name} if is_silent else self.silent - {name}
        return found

    def close(self) -> None:
        self._pool.shutdown(wait=False, cancel_futures=True)


class HealthReader:
    """Polls every router to learn whether it accepts writes. Not thread-safe.

    Even the local router is polled over HTTP, so that all consoles show the same result for it.
    """

    def __init__(self, cluster_id: str, credentials: RouterCredentials) -> None:
        self._credentials = credentials
        self._routers: Sequence[RouterSettings] = ()
        self._cluster_id = cluster_id
        self._in_flight: dict[str, Future[RouterHealth]] = {}
        self._new: list[Future[RouterHealth]] = []
        self._latest: dict[str, RouterHealth] = {}
        self._pool = ThreadPoolExecutor(limits.ROUTERS_POLLED_MAX, "console-health")

    def poll(self, routers: Sequence[RouterSettings]) -> None:
        """Send a request to each router that has none in flight."""
        self._routers, self._new = routers, []
        for router in self._routers:
            if router.id not in self._in_flight:
                future = self._pool.submit(self._fetch_health, router)
                self._in_flight[router.id] = future
                self._new.append(future)

    def _fetch_health(self, router: RouterSettings) -> RouterHealth:
        try:
            tls = self._credentials.tls()
        except OSError as error:
            return RouterHealth(False, str(error))
        return fetch_health(router.id, self._cluster_id, router.http_host, router.http_port, limits.RESPONSE_S_MAX, tls)

    def read(self) -> Mapping[str, RouterHealth]:
        """Return each router's latest health. A router counts as not serving until its first response."""
        # Do not wait again for requests that were sent for an earlier snapshot.
        wait(self._new, limits.SNAPSHOT_WAIT_S)
        for name in [name for name, future in self._in_flight.items() if future.done()]:
            self._latest[name] = self._in_flight.pop(name).result()
        no_response = RouterHealth(False, NO_RESPONSE_YET)
        return {router.id: self._latest.get(router.id, no_response) for router in self._routers}

    def close(self) -> None:
        self._pool.shutdown(wait=False, cancel_futures=True)
