"""Lets a job that writes items wait while a node is short of disk space (node.base.disk_space)."""

import asyncio
from contextlib import suppress
from typing import Final

from dynamo.errors import DynamoError
from services.jobs.cluster import Cluster
from services.jobs.table import Job
from topology.placement.assignment import CATALOG_PARTITION
from wire import data_pb2

RETRY_S: Final = 0.5


async def wait_for_space(cluster: Cluster, job: Job) -> None:
    """Wait until the next batch may be written. Has no timeout, so the caller must cancel it with the job."""
    problem = ""
    try:
        while True:
            with suppress(DynamoError):
                shortage = await cluster.submit(data_pb2.DISK_SHORTAGE, CATALOG_PARTITION, 0)
                if not shortage:
                    return
                problem = job.progress["problem"] = shortage.decode()
            await asyncio.sleep(RETRY_S)
    finally:
        if problem:
            job.progress.pop("problem", None)
