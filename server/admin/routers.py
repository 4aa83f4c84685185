"""What the routers of the cluster say: what the others have counted, and whether each of them takes writes.

Used by server.admin.snapshots. Invariant: a router that is slow or gone delays nobody for longer than
limits.SNAPSHOT_WAIT_S; its answer is read at a later snapshot, or never.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait

import orjson

from server.admin import limits
from server.admin.traffic import Counters, checked_counters
from topology.settings import RouterSettings
from wire.http_client import HttpClient, http_url
from wire.router_health import RouterHealth, ask_health

COUNTERS_PATH = "/api/counters"


def _ask(router: RouterSettings) -> Counters:
    """Raises HttpError or ValueError."""
    url = http_url(router.http_host, router.metrics_port)
    response = HttpClient(url, limits.ANSWER_MAX_S, bytes_max=limits.COUNTERS_BYTES_MAX).request("GET", COUNTERS_PATH)
    if response.status != 200:
        raise ValueError(f"HTTP {response.status}")
    return checked_counters(orjson.loads(response.body))


class CounterReader:
    """Asks at each snapshot whoever has answered the question before. One thread uses it."""

    def __init__(self, routers: Sequence[RouterSettings]) -> None:
        self._routers = list(routers)[: limits.ROUTERS_ASKED_MAX]
        self._asked: dict[str, Future[Counters]] = {}
        self._new: list[Future[Counters]] = []
        # Those whose last question failed or timed out.
        self.silent: frozenset[str] = frozenset()
        # Threads begin with the first question: a cluster of one router has none.
        self._pool = ThreadPoolExecutor(limits.ROUTERS_ASKED_MAX, "console-counters")

    def ask(self) -> None:
        """Begin to ask whoever has answered the question before."""
        new = {router.id: self._pool.submit(_ask, router) for router in self._routers if router.id not in self._asked}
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

    def __init__(self, routers: Sequence[RouterSettings], cluster_id: str) -> None:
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
                asked = self._pool.submit(
                    ask_health, router.id, self._cluster_id, router.http_host, router.http_port, limits.ANSWER_MAX_S
                )
                self._asked[router.id] = asked
                self._new.append(asked)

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
