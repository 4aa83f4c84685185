"""How a feature describes a kind of job to the worker."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from typing import Final

from services.jobs.context import Context
from services.jobs.leases import Lease
from services.jobs.table import Job
from topology.settings.cluster import DAY_MS

# How long DynamoDB describes finished exports and imports.
DESCRIBED_MS: Final = 90 * DAY_MS


class Declined(Exception):
    """This worker lacks something that a job needs: it lets go for a while, and another may have it."""


Work = Callable[[Context, Lease], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class UrgentWork:
    """Short work that a job may need before its turn. It sets `Lease.stopping` to return the job to its queue."""

    is_due: Callable[[Context, Job], bool]
    run: Work


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of job."""

    # Returns when the job is done for good, or soon after `Lease.stopping` is set. May be cancelled at any time.
    run: Work
    # Adds and removes jobs that follow from the catalog; it gets those that there are.
    follow_catalog: Callable[[Context, list[Job]], Awaitable[None]] | None = None
    # So long a job stays when it is done; 0: until somebody removes it.
    kept_ms: int = 0
    # The job is deleted as soon as it is done.
    is_discarded: bool = False
    # One-off jobs wait for their turn (services.jobs.queues); all others start at once.
    is_queued: bool = False
    urgent_work: UrgentWork | None = None


def cancel_on_stop(run: Callable[[Context, Lease], Coroutine[None, None, None]]) -> Work:
    """Cancel `run` when `Lease.stopping` is set. For work whose saved progress is valid at every `await`."""

    async def until_stopped(context: Context, lease: Lease) -> None:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(run(context, lease)), group.create_task(lease.stopping.wait())]
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in tasks:
                task.cancel()

    return until_stopped


def cancellable(run: Work, is_cancelled: Callable[[Context, Job], bool]) -> Kind:
    """A queued kind of job that users can cancel. A cancelled job ends without waiting for its turn."""

    async def end(context: Context, lease: Lease) -> None:
        # An outdated copy of the catalog may lack the job's table only because that is new.
        await context.cluster.confirm()
        if is_cancelled(context, lease.job):
            await run(context, lease)
        else:
            lease.stopping.set()

    return Kind(run, kept_ms=DESCRIBED_MS, is_queued=True, urgent_work=UrgentWork(is_cancelled, end))
