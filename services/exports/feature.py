"""Registers exports."""

from typing import Final

from services.exports import api
from services.jobs.feature import Feature
from services.jobs.kinds import DESCRIBED_MS, Kind
from topology.base import job_kinds


def _job_kinds() -> dict[str, Kind]:
    from services.exports import job

    return {job_kinds.EXPORT: Kind(job.run, kept_ms=DESCRIBED_MS, is_queued=True)}


EXPORTS: Final = Feature(tasks=api.HANDLERS, job_kinds=_job_kinds)
