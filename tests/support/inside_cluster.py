"""A router core in the test's own process, connected to a cluster of real processes."""

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from runtime.clock import SystemClock
from runtime.tasks import TaskOwner
from server.core import build_core
from services.archive.locations import stores_of
from services.jobs.cluster import Cluster
from services.router_core import RouterCore
from testbed.harness.cluster import LocalCluster


@asynccontextmanager
async def worker_view(cluster: LocalCluster, **sections: object) -> AsyncIterator[Cluster]:
    """The cluster as a worker sees it. `sections` replace those of its settings."""
    async with router_core(cluster, **sections) as core:
        yield core.cluster


@asynccontextmanager
async def router_core(cluster: LocalCluster, **sections: object) -> AsyncIterator[RouterCore]:
    """A running router core. `sections` replace those of the cluster's settings."""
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
