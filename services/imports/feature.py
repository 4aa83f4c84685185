"""Registers imports and bulk puts."""

from typing import Final

from services.imports import api, bulk_api
from services.jobs.feature import Feature
from services.jobs.kinds import Kind, cancellable
from topology.base import job_kinds


def _job_kinds() -> dict[str, Kind]:
    from services.imports import bulk, job

    return {
        job_kinds.IMPORT: cancellable(job.run, job.is_cancelled),
        job_kinds.BULK_PUT: cancellable(bulk.run, bulk.is_cancelled),
    }


IMPORTS: Final = Feature(
    tasks=api.HANDLERS | bulk_api.HANDLERS,
    job_kinds=_job_kinds,
)
