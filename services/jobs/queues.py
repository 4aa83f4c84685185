"""Decides which one-off jobs (backups, restores, exports, imports, bulk puts) a worker starts next. Pure.

A queued job is simply one whose lease nobody has taken, so waiting costs no writes and survives every restart.
Invariants: each kind has its own queue, so a slow bulk put never delays a backup; a job that keeps failing cannot
starve the others.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from services.jobs.table import Job

# The limit for each lane of each worker.
RUNNING_MAX: Final = 4


class Lane(NamedTuple):
    """A pool of running jobs of one kind. The urgent lane is for short work that cannot wait, such as cancelling."""

    kind: str
    is_urgent: bool = False


def admit(waiting: Iterable[Job], running: Iterable[Lane], is_urgent: Callable[[Job], bool]) -> list[tuple[Job, Lane]]:
    counts, admitted = Counter(running), []
    for job in sorted(waiting, key=_waiting_since):
        for lane in (Lane(job.kind), Lane(job.kind, is_urgent=True)):
            if counts[lane] < RUNNING_MAX and (not lane.is_urgent or is_urgent(job)):
                counts[lane] += 1
                admitted.append((job, lane))
                break
    return admitted


def _waiting_since(job: Job) -> str:
    """Return the sort key: the creation time (the start of the id), or the last renewal if the job has run before."""
    return max(job.id, f"{job.renewed_at_ms:014}")
