"""How a feature describes a kind of job to the worker."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from typing import Final

from services.jobs.context import Context
from services.jobs.leases import Lease
from services.jobs.table import Job
from topology.settings.cluster import DAY_MS

# How long finished exports and imports can still be described, as in DynamoDB.
DESCRIBED_MS: Final = 90 * DAY_MS


class Declined(Exception):
    """This worker lacks something that the job needs. It releases the lease, so that another worker can take it."""


Work = Callable[[Context, Lease], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class UrgentWork:
    """Short work for a queued job that cannot wait until the job's turn.

    When `is_due` returns True, the worker calls `run`. To put the job back in the queue, `run` sets `Lease.stopping`.
    """

    is_due: Callable[[Context, Job], bool]
    run: Work


@dataclass(frozen=True, slots=True)
class Kind:
    """Defines how the worker runs and cleans up the jobs of one kind."""

    # Returns when the job is finished, or soon after `Lease.stopping` is set. May be cancelled at any time.
    run: Work
    # Adds and removes jobs to match the catalog. It is called with the existing jobs of this kind.
    follow_catalog: Callable[[Context, list[Job]], Awaitable[None]] | None = None
    # How long a finished job is kept. 0 keeps it until it is removed explicitly.
    kept_ms: int = 0
    # The job is deleted as soon as it is done.
    is_discarded: bool = False
    # One-off jobs wait for their turn (services.jobs.queues); all others start at once.
    is_queued: bool = False
    urgent_work: UrgentWork | None = None


def cancel_on_stop(run: Callable[[Context, Lease], Coroutine[None, None, None]]) -> Work:
    """Wrap `run` to be cancelled when `Lease.stopping` is set. Its saved progress must be valid at every `await`."""

    async def until_stopped(context: Context, lease: Lease) -> None:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(run(context, lease)), group.create_task(lease.stopping.wait())]
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in tasks:
                task.cancel()

    return until_stopped


def cancellable(run: Work, is_cancelled: Callable[[Context, Job], bool]) -> Kind:
    """Return a queued kind of job that users can cancel. A cancelled job ends without waiting for its turn."""

    async def end(context: Context, lease: Lease) -> None:
        # The job's table may be missing from an outdated copy of the catalog only because the table is new.
        await context.cluster.confirm()
        if is_cancelled(context, lease.job):
            await run(context, lease)
        else:
            lease.stopping.set()

    return Kind(run, kept_ms=DESCRIBED_MS, is_queued=True, urgent_work=UrgentWork(is_cancelled, end))
