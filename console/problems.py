"""Polls the state of triggers, backups, regions and encryption for the console's header.

The snapshot thread never waits for the result. A cluster without jobs or other regions is checked without querying any
node.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Future
from datetime import UTC, datetime

from console import limits
from console.backups import backup_report
from console.encryption import with_own_key
from dynamo.errors import DynamoError
from services.global_tables.status import read_all
from services.jobs.cluster import Cluster
from services.jobs.supervisor import work_indicators
from services.triggers.mappings import Mappings
from topology.status.problems import (
    Problem,
    backup_problems,
    failed_jobs,
    region_problems,
    router_key_problems,
    table_key_problems,
    trigger_problems,
)
from topology.status.table_status import encryption_report

Check = Callable[[], Awaitable[list[Problem]]]


def utc_text(time_ms: int) -> str:
    """Format a time in UTC, because the browser and the router may be in different time zones."""
    return f"{datetime.fromtimestamp(time_ms // 1000, UTC):%Y-%m-%d %H:%M:%S} UTC"


def checks_of(cluster: Cluster, mappings: Mappings) -> dict[str, Check]:
    """Return the problem checks, keyed by the console view that shows their details."""

    async def triggers() -> list[Problem]:
        return list(trigger_problems(await mappings.status())) if work_indicators(cluster.copy) else []

    async def backups() -> list[Problem]:
        report = await backup_report(cluster)
        return [*backup_problems(report, utc_text), *failed_jobs(report, cluster.clock.wall_ms(), utc_text)]

    async def regions() -> list[Problem]:
        return list(region_problems(await read_all(cluster)))

    async def encryption() -> list[Problem]:
        report = await with_own_key(cluster, encryption_report(cluster.copy.tables, cluster.settings.kms.endpoint))
        return [*table_key_problems(report), *router_key_problems("this router", report)]

    return {"streams": triggers, "backups": backups, "regions": regions, "encryption": encryption}


class ProblemReader:
    """Runs checks on the router's event loop and keeps their latest results. Not thread-safe."""

    def __init__(self, checks: Mapping[str, Check], loop: asyncio.AbstractEventLoop) -> None:
        self._checks = checks
        self._loop = loop
        self._running: dict[str, Future[list[Problem]]] = {}
        self._started_s: float | None = None
        self._found: dict[str, list[Problem]] = {page: [] for page in checks}

    def read(self, now_s: float, interval_s: float) -> dict[str, list[Problem]]:
        """Return the latest results, and restart the checks if `interval_s` has passed since they last started."""
        for page in [page for page, running in self._running.items() if running.done()]:
            self._found[page] = self._running.pop(page).result()
        if self._started_s is None or now_s - self._started_s >= interval_s:
            self._started_s = now_s
            for page in self._checks.keys() - self._running.keys():
                self._running[page] = asyncio.run_coroutine_threadsafe(self._check(page), self._loop)
        return dict(self._found)

    async def _check(self, page: str) -> list[Problem]:
        try:
            async with asyncio.timeout(limits.PROBLEM_CHECK_S_MAX):
                return await self._checks[page]()
        except DynamoError, TimeoutError:
            # Keep the previous result: an unresponsive cluster does not mean that a problem is resolved.
            return self._found[page]

    def close(self) -> None:
        for running in self._running.values():
            running.cancel()
