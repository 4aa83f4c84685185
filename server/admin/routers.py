"""What the routers of the cluster say: what the others have counted, and whether each of them takes writes.

Used by server.admin.snapshots. Invariant: a router that is slow or gone delays nobody for longer than
limits.SNAPSHOT_WAIT_S; its answer is read at a later snapshot, or never.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass

import orjson

from server.admin import limits
from server.admin.routes import COUNTERS
from server.admin.traffic import Counters, checked_counters
from topology.settings.cluster import RouterSettings
from wire.http_client import HttpClient, http_url
from wire.router_health import RouterHealth, fetch_health
from wire.tls import Certificates
from wire.tls_roles import ROUTER


@dataclass(frozen=True, slots=True)
class RouterProof:
    """How this router identifies itself to the others: by its certificate, or without TLS by headers."""

    certificates: Certificates | None
    headers: Callable[[], Mapping[str, str]]

    def tls(self) -> ssl.SSLContext | None:
        """Raises OSError."""
        return self.certificates.client_context("http/1.1") if self.certificates else None


def _ask(router: RouterSettings, proof: RouterProof) -> Counters:
    """Raises OSError or ValueError."""
    tls = proof.tls()
    url = http_url(router.http_host, router.metrics_port, "https" if tls else "http")
    client = HttpClient(url, limits.ANSWER_MAX_S, bytes_max=limits.COUNTERS_BYTES_MAX, tls=tls, role=ROUTER)
    response = client.request("GET", COUNTERS, headers=proof.headers())
    if response.status != 200:
        raise ValueError(f"HTTP {response.status}")
    return checked_counters(orjson.loads(response.body))


class CounterReader:
    """Asks at each snapshot whoever has answered the question before. One thread uses it."""

    def __init__(self, routers: Sequence[RouterSettings], proof: RouterProof) -> None:
        self._proof = proof
        self._routers = list(routers)[: limits.ROUTERS_ASKED_MAX]
        self._asked: dict[str, Future[Counters]] = {}
        self._new: list[Future[Counters]] = []
        # Those whose last question failed or timed out.
        self.silent: frozenset[str] = frozenset()
        # Threads begin with the first question: a cluster of one router has none.
        self._pool = ThreadPoolExecutor(limits.ROUTERS_ASKED_MAX, "console-counters")

    def ask(self) -> None:
        """Begin to ask whoever has answered the question before."""
        new = {
            router.id: self._pool.submit(_ask, router, self._proof)
            for router in self._routers
            if router.id not in self._asked
        }
        self._asked |= new
        self._new = list(new.values())

    def read(self) -> dict[str, Counters]:
        """The counters that have arrived since the last snapshot, by router."""
        wait(self._new, limits.SNAPSHOT_WAIT_S)
        found = {}
        for name in [name for name, asked in self._asked.items() if asked.done()]:
            asked = self._asked.pop(name)
            if (error := asked.exception()) is None:
                found[name] = asked.result()
            is_silent = error is not None and isinstance(error.__cause__, OSError)
            self.silent = self.silent | {name} if is_silent else self.silent - {name}
        return found

    def close(self) -> None:
        """Ask nobody any more."""
        self._pool.shutdown(wait=False, cancel_futures=True)


class HealthReader:
    """Asks every router whether it takes writes, this one too: it says the same to everybody. One thread uses it."""

    def __init__(self, routers: Sequence[RouterSettings], cluster_id: str, proof: RouterProof) -> None:
        self._proof = proof
        self._routers = list(routers)
        self._cluster_id = cluster_id
        self._asked: dict[str, Future[RouterHealth]] = {}
        self._new: list[Future[RouterHealth]] = []
        self._said: dict[str, RouterHealth] = {}
        self._pool = ThreadPoolExecutor(min(len(self._routers), limits.ROUTERS_ASKED_MAX), "console-health")

    def ask(self) -> None:
        """Begin to ask whoever has answered the question before."""
        self._new = []
        for router in self._routers:
            if router.id not in self._asked:
                asked = self._pool.submit(self._ask, router)
                self._asked[router.id] = asked
                self._new.append(asked)

    def _ask(self, router: RouterSettings) -> RouterHealth:
        try:
            tls = self._proof.tls()
        except OSError as error:
            return RouterHealth(False, str(error))
        return fetch_health(router.id, self._cluster_id, router.http_host, router.http_port, limits.ANSWER_MAX_S, tls)

    def read(self) -> Mapping[str, RouterHealth]:
        """What each router said last; before its first answer, that it was not heard."""
        # Who has not answered an earlier question is not waited for again.
        wait(self._new, limits.SNAPSHOT_WAIT_S)
        for name in [name for name, asked in self._asked.items() if asked.done()]:
            self._said[name] = self._asked.pop(name).result()
        unheard = RouterHealth(False, "no response yet")
        return {router.id: self._said.get(router.id, unheard) for router in self._routers}

    def close(self) -> None:
        """Ask nobody any more."""
        self._pool.shutdown(wait=False, cancel_futures=True)
