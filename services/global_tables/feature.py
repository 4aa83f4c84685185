"""Registers global tables."""

from typing import Final

from services.global_tables import auto_scaling, control, encryption, legacy, receiving, replica_updates, status
from services.global_tables.strong import methods as strong
from services.jobs.feature import Feature
from services.jobs.kinds import Kind, cancel_on_stop
from topology.catalog.global_tables import REPLICATION
from topology.settings.cluster import DAY_MS


def _job_kinds() -> dict[str, Kind]:
    from services.global_tables import job

    return {REPLICATION: Kind(cancel_on_stop(job.run), kept_ms=DAY_MS)}


GLOBAL_TABLES: Final = Feature(
    tasks=replica_updates.HANDLERS | legacy.HANDLERS | auto_scaling.HANDLERS,
    region_methods=control.METHODS | encryption.METHODS | receiving.METHODS | status.METHODS | strong.METHODS,
    job_kinds=_job_kinds,
)
