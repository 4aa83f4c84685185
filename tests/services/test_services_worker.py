"""A job that keeps crashing records the error in its saved progress, where `trizone status` finds it."""

import asyncio
import copy
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from runtime.clock import SystemClock
from services.jobs.context import Context
from services.jobs.kinds import Kind
from services.jobs.table import Job
from services.jobs.worker import Worker
from topology.catalog.streams import StreamIndex
from topology.catalog.tables import NO_TABLES
from topology.settings.loader import load_settings

pytestmark = pytest.mark.unit


class OneJob:
    """services.jobs.table.JobTable with a single job in memory."""

    def __init__(self):
        self.job = Job("export", "id", {}, {"cursor": 1})
        self.has_problem = asyncio.Event()

    async def get(self, kind, job_id):
        return copy.deepcopy(self.job)

    async def all_of(self, kind, *, unfinished=False):
        return [copy.deepcopy(self.job)]

    async def update(self, job, changes, *, same, rising=""):
        self.job = replace(self.job, **copy.deepcopy(changes))
        if "problem" in self.job.progress:
            self.has_problem.set()
        return copy.deepcopy(self.job)


def test_crashed_job_saves_its_error_but_not_its_partial_progress() -> None:
    async def crash(context, lease):
        lease.job.progress["cursor"] = 2
        raise KeyError("files")

    async def saved_progress():
        jobs, tables = OneJob(), NO_TABLES
        catalog = SimpleNamespace(tables=tables, stream_index=StreamIndex(), recordings={}, listeners=[])
        settings = load_settings("", "cluster.yaml")
        cluster = SimpleNamespace(settings=settings, clock=SystemClock(), copy=catalog, client=None, jobs=jobs)
        running = asyncio.create_task(Worker(Context(cluster, Path(), "r1"), {"export": Kind(crash)}).run())
        try:
            await asyncio.wait_for(jobs.has_problem.wait(), 30)
        finally:
            running.cancel()
            await asyncio.wait([running])
        return jobs.job.progress

    assert asyncio.run(saved_progress()) == {"cursor": 1, "problem": "internal error, see the log of r1: 'files'"}
