"""The context that a worker passes to every job."""

import asyncio
import copy
from collections.abc import Callable
from pathlib import Path
from typing import Any

from services.jobs.cluster import Cluster
from services.jobs.delivery_reports import RouterChannel
from services.jobs.table import Job


class JobList:
    """The cluster's unfinished jobs. The worker polls them every second, and when the catalog changes."""

    def __init__(self) -> None:
        self.jobs: list[Job] = []
        self._polled = asyncio.Event()

    def update(self, jobs: list[Job]) -> None:
        self.jobs = jobs
        self._polled.set()
        self._polled.clear()

    async def next_poll(self) -> None:
        await self._polled.wait()


class Context:
    def __init__(self, cluster: Cluster, folder: Path, router_id: str, router: RouterChannel | None = None) -> None:
        """`router` is set only if fault injection is enabled."""
        self.router = router
        self.cluster = cluster
        self.folder = folder
        self.router_id = router_id
        self.job_list = JobList()
        self.settings, self.clock, self.copy = cluster.settings, cluster.clock, cluster.copy
        self.client, self.jobs = cluster.client, cluster.jobs

    def with_threads(self, threads_max: int) -> Context:
        """Return a copy whose users together occupy at most this many of the worker's threads."""
        free = asyncio.Semaphore(threads_max)

        async def offload[T](work: Callable[..., T], /, *arguments: Any) -> T:
            async with free:
                return await self.cluster.offload(work, *arguments)

        limited = copy.copy(self)
        limited.cluster = copy.copy(self.cluster)
        limited.cluster.offload = offload
        return limited
