"""The worker loop, which finds, leases and runs jobs of every kind.

Invariants: a job runs only under a lease. A job that fails restarts from its saved progress and affects no other job.
Long-lived jobs (triggers, recovery, replication) never wait for one-off jobs, either in a queue or for a thread.
"""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from dynamo.errors import DynamoError
from runtime.logs import get_logger
from runtime.tasks import TaskOwner
from runtime.threads import THREADS_MAX
from services.archive.stores import StoreUnavailable
from services.jobs.context import Context
from services.jobs.kinds import Declined, Kind
from services.jobs.leases import Lease, LeaseLost, LeaseWatch
from services.jobs.queues import Lane, admit
from services.jobs.supervisor import STOP_S_MAX, work_indicators
from services.jobs.table import Job, jobs_in_catalog
from services.jobs.waiting import take_signal

log = get_logger()

POLL_S: Final = 1.0
FAILURE_PAUSE_S: Final = 5.0
CRASH_REASON_CHARACTERS_MAX: Final = 200
EXPIRY_S: Final = 3600.0
STORE_PAUSE_S: Final = 1.0
# The idle timeout, in multiples of `timeouts.operation_ms`. It covers the delay between a wake-up and the job's write.
IDLE_OPERATIONS: Final = 4


def _first_reason(error: BaseException) -> str:
    return _first_reason(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else str(error)


class Worker:
    def __init__(self, context: Context, kinds: Mapping[str, Kind]) -> None:
        self._context = context
        self._queued_context = context.with_threads(THREADS_MAX // 2)
        self._kinds = kinds
        self._lanes: dict[tuple[str, str], Lane] = {}
        self._watch = LeaseWatch(context.router_id)
        self._tasks = TaskOwner()
        self._running: dict[tuple[str, str], tuple[Lease, asyncio.Task[None]]] = {}
        self._is_stopping = False
        self._expiry_due_s = context.clock.monotonic()
        self._added: set[int] = set()
        self._changed = asyncio.Event()
        context.copy.listeners.append(self._changed.set)

    def stop(self) -> None:
        """Ask all jobs to stop, and make `run` return."""
        self._is_stopping = True
        self._changed.set()
        for lease, _ in self._running.values():
            lease.stopping.set()

    async def run(self) -> int:
        """Run jobs until idle for a while, and return the catalog version seen last. Return 0 if `stop` ended the
        run.
        """
        context, now_s = self._context, self._context.clock.monotonic
        idle_s = IDLE_OPERATIONS * context.settings.timeouts.operation_ms / 1000
        busy_s, indicators = now_s(), work_indicators(context.copy)
        try:
            while not self._is_stopping:
                if await self._poll() or indicators != work_indicators(context.copy):
                    busy_s, indicators = now_s(), work_indicators(context.copy)
                elif now_s() - busy_s > idle_s:
                    return context.copy.version
                await take_signal(self._changed, POLL_S)
            if self._running:
                await asyncio.wait([task for _, task in self._running.values()], timeout=STOP_S_MAX - 1)
            return 0
        finally:
            await self._tasks.close()

    async def _poll(self) -> bool:
        """Start and stop jobs to match the job table. Return whether any job is unfinished, or True on error."""
        context = self._context
        jobs: list[Job] = []
        try:
            await self._add_from_catalog()
            await self._remove_expired()
            # Read concurrently to share one frame. Each separate read would wake a node that may be serving clients.
            reads = [
                context.jobs.all_of(name, unfinished=one.follow_catalog is None) for name, one in self._kinds.items()
            ]
            for kind, found in zip(self._kinds.values(), await asyncio.gather(*reads), strict=True):
                if kind.follow_catalog is not None:
                    await kind.follow_catalog(context, found)
                # Include inactive jobs with an owner: one that was disabled while its worker was dead must be released.
                jobs += [job for job in found if job.is_active or job.owner]
        except DynamoError as error:
            log.warning("jobs_not_read", reason=error.message)
            return True
        context.job_list.update(jobs)
        revisions = {(job.kind, job.id): job.revision for job in jobs}
        for key, (lease, _) in self._running.items():
            if revisions.get(key) != lease.job.revision:
                lease.stopping.set()
        if not self._is_stopping:
            self._start_all(self._watch.free(jobs, context.clock.monotonic()))
        return bool(jobs)

    def _start_all(self, free: list[Job]) -> None:
        waiting = []
        for job in free:
            if (job.kind, job.id) in self._running:
                continue
            if job.is_active and self._kinds[job.kind].is_queued:
                waiting.append(job)
            else:
                self._start(job)
        for job, lane in admit(waiting, self._lanes.values(), self._is_urgent):
            self._lanes[job.kind, job.id] = lane
            self._start(job)

    def _start(self, job: Job) -> None:
        lease = Lease(self._context.jobs, job, self._context.clock)
        self._running[job.kind, job.id] = lease, self._tasks.start(f"job:{job.id}", self._guarded(lease))

    def _is_urgent(self, job: Job) -> bool:
        urgent_work = self._kinds[job.kind].urgent_work
        return urgent_work is not None and urgent_work.is_due(self._context, job)

    async def _work(self, lease: Lease) -> None:
        kind, lane = self._kinds[lease.job.kind], self._lanes.get((lease.job.kind, lease.job.id))
        if lane is None:
            await kind.run(self._context, lease)
        elif lane.is_urgent and kind.urgent_work is not None:
            await kind.urgent_work.run(self._queued_context, lease)
        else:
            await kind.run(self._queued_context, lease)

    async def _add_from_catalog(self) -> None:
        """Add the jobs that exist only in the catalog. The router that created such a job may have died midway."""
        context = self._context
        wanted = jobs_in_catalog(context.copy)
        for owner_id in sorted(wanted.keys() - self._added):
            job = Job.from_catalog(wanted[owner_id])
            if await context.jobs.get(job.kind, job.id) is None:
                # Refresh the catalog, because the job may have finished and been removed since this copy was read.
                await context.cluster.confirm()
                if owner_id in jobs_in_catalog(context.copy):
                    await context.jobs.put(job)
        self._added = set(wanted)

    async def _remove_expired(self) -> None:
        cluster = self._context.cluster
        clock, table = cluster.clock, cluster.jobs
        if clock.monotonic() < self._expiry_due_s:
            return
        for name, kind in self._kinds.items():
            for job in await table.all_of(name) if kind.kept_ms else ():
                if not job.is_active and 0 < job.renewed_at_ms < cluster.steady_clock.wall_ms() - kind.kept_ms:
                    await table.discard(job)
        self._expiry_due_s = clock.monotonic() + EXPIRY_S

    async def _guarded(self, lease: Lease) -> None:
        job = lease.job
        try:
            if await lease.take(self._context.router_id):
                await self._hold(lease)
                self._changed.set()
        except* LeaseLost:
            log.info("lease_lost", kind=job.kind, job=job.id)
        except* Declined:
            with suppress(LeaseLost):
                await lease.release(is_done=False)
            await take_signal(lease.stopping, FAILURE_PAUSE_S)
        except* StoreUnavailable as errors:
            reason = lease.job.progress["problem"] = _first_reason(errors)
            log.warning("store_unavailable", kind=job.kind, job=job.id, reason=reason)
            with suppress(LeaseLost):
                await lease.release(is_done=False)
            await take_signal(lease.stopping, STORE_PAUSE_S)
        except* DynamoError as errors:
            log.warning("job_interrupted", kind=job.kind, job=job.id, reason=_first_reason(errors))
        except* Exception as errors:
            log.error("job_failed", kind=job.kind, job=job.id, exc_info=errors)
            await self._note_crash(lease.job, _first_reason(errors))
            await asyncio.sleep(FAILURE_PAUSE_S)
        finally:
            del self._running[job.kind, job.id]
            self._lanes.pop((job.kind, job.id), None)

    async def _note_crash(self, job: Job, reason: str) -> None:
        """Add a problem to the saved progress. The in-memory progress may be inconsistent, so it is not saved."""
        jobs = self._context.jobs
        problem = f"internal error, see the log of {self._context.router_id}: {reason[:CRASH_REASON_CHARACTERS_MAX]}"
        with suppress(DynamoError):
            saved = await jobs.get(job.kind, job.id)
            if saved is not None and saved.lease_counter == job.lease_counter:
                await jobs.update(saved, {"progress": saved.progress | {"problem": problem}}, same=("renewals",))

    async def _hold(self, lease: Lease) -> None:
        job = lease.job
        log.info("lease_taken", kind=job.kind, job=job.id, counter=job.lease_counter)
        if job.is_active:
            async with asyncio.TaskGroup() as group:
                keeping = group.create_task(lease.keep(), name=f"lease:{job.id}")
                clearing = group.create_task(_clear_problem_later(job), name=f"problem:{job.id}")
                await self._work(lease)
                keeping.cancel()
                clearing.cancel()
            job.progress.pop("problem", None)
            if self._kinds[job.kind].is_discarded and not lease.stopping.is_set():
                await self._context.jobs.discard(job)
                return
        await lease.release(is_done=not lease.stopping.is_set())


async def _clear_problem_later(job: Job) -> None:
    """Clear the previous attempt's problem from the progress, after a pause in which users can still see it."""
    if problem := job.progress.get("problem"):
        await asyncio.sleep(FAILURE_PAUSE_S)
        if job.progress.get("problem") is problem:
            del job.progress["problem"]
