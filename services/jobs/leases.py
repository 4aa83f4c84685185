"""Leases, which give one worker the right to run a job and to save its progress.

Invariants: every write of a holder is conditional on its lease counter, so a deposed holder changes nothing. A holder
that cannot renew stops before another worker may take over. Clocks of different machines are never compared.
"""

import asyncio
from collections.abc import Iterable
from typing import Final

from dynamo.errors import DynamoError
from runtime.clock import Clock
from services.jobs.table import LEASE_S, Job, JobTable
from services.jobs.waiting import take_signal

RENEW_S: Final = 1.0
HELD_S: Final = 0.8 * LEASE_S
RETRY_S: Final = 0.1


class LeaseLost(Exception):
    """The job was removed, another worker took its lease, or the cluster did not respond for too long."""


class LeaseWatch:
    def __init__(self, owner: str) -> None:
        self._owner = owner
        self._since_s: dict[tuple[str, str, int], float] = {}

    def free(self, jobs: Iterable[Job], now_s: float) -> list[Job]:
        """Return the jobs whose lease is free or expired. `jobs` must be all unfinished jobs.

        A lease under this router's own name is free, because a router has only one worker at a time.
        """
        seen = {(job.kind, job.id, job.renewals): job for job in jobs}
        self._since_s = {key: self._since_s.get(key, now_s) for key in seen}
        return [
            job for key, job in seen.items() if job.owner in ("", self._owner) or now_s - self._since_s[key] >= LEASE_S
        ]


class Lease:
    """A worker's lease on a job. The job changes `job.progress` in place, and every renewal saves it."""

    def __init__(self, table: JobTable, job: Job, clock: Clock) -> None:
        self.job = job
        # Asks the job to return at the next point where no work would have to be repeated.
        self.stopping = asyncio.Event()
        self._table = table
        self._clock = clock
        self._renewals = job.renewals
        self._until_s = 0.0
        self._wanted = asyncio.Event()
        self._saved = asyncio.Event()

    async def take(self, owner: str) -> bool:
        """Try to take the lease. Returns False if the job has changed since it was read. Raises DynamoError."""
        self._until_s = self._clock.monotonic() + HELD_S
        changes = {"owner": owner, "lease_counter": self.job.lease_counter + 1, "started_revision": self.job.revision}
        taken = await self._table.update(self.job, changes | self._renewal(), same=("renewals", "revision"))
        self.job = taken or self.job
        return taken is not None

    def check(self) -> None:
        """Raise LeaseLost if the lease has expired. Call before external effects: the process may have been paused."""
        if self._clock.monotonic() >= self._until_s:
            raise LeaseLost

    async def save(self) -> None:
        """Wait until the current progress is durable. Concurrent callers share one write."""
        self._wanted.set()
        await self._saved.wait()

    async def keep(self) -> None:
        """Renew the lease and save the progress until cancelled. Raises LeaseLost."""
        while True:
            await take_signal(self._wanted, RENEW_S)
            saved, self._saved = self._saved, asyncio.Event()
            await self._write(self.job.owner)
            saved.set()

    async def release(self, *, is_done: bool) -> None:
        """Save the progress and release the lease. Raises LeaseLost and DynamoError."""
        await self._write("")
        if is_done:
            await self._table.update(self.job, {"is_active": False}, same=("lease_counter", "revision"))

    def _renewal(self) -> dict[str, int]:
        self._renewals += 1
        return {"renewals": self._renewals, "renewed_at_ms": self._clock.wall_ms()}

    async def _write(self, owner: str) -> None:
        while True:
            self.check()
            sent_s = self._clock.monotonic()
            changes = {"owner": owner, "progress": self.job.progress, **self._renewal()}
            try:
                async with asyncio.timeout(self._until_s - sent_s):
                    # `rising` keeps a timed-out write that arrives late from undoing a later one.
                    written = await self._table.update(self.job, changes, same=("lease_counter",), rising="renewals")
            except DynamoError, TimeoutError:
                await asyncio.sleep(RETRY_S)
                continue
            if written is None:
                raise LeaseLost
            self._until_s = sent_s + HELD_S
            return
