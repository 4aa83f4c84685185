"""A router core in the test's own process, connected to a cluster of real processes."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from runtime.clock import SystemClock
from runtime.tasks import TaskOwner
from server.core import RouterCore, build_core
from services.archive.locations import stores_of
from services.jobs.cluster import Cluster
from testbed.harness.cluster import LocalCluster


@asynccontextmanager
async def inside(cluster: LocalCluster, **sections: object) -> AsyncIterator[Cluster]:
    """The cluster as a worker sees it. `sections` replace those of its settings."""
    async with core_inside(cluster, **sections) as core:
        yield core.cluster


@asynccontextmanager
async def core_inside(cluster: LocalCluster, **sections: object) -> AsyncIterator[RouterCore]:
    """The same, with all parts of the core."""
    tasks, settings = TaskOwner(), cluster.settings.model_copy(update=sections)
    stores = stores_of(settings, cluster.data)
    core = build_core(
        settings, "r1", cluster.cluster_id, tasks, clock=SystemClock(), rng=random.Random(), stores=stores
    )
    core.dispatcher.start()
    try:
        yield core
    finally:
        core.dispatcher.close()
        await tasks.close()
