"""Registers the encryption of tables."""

from typing import Final

from services.encryption import table_api
from services.jobs.feature import Feature
from services.jobs.kinds import Kind, cancel_on_stop
from topology.base.job_kinds import KEY_CHECKS


def _job_kinds() -> dict[str, Kind]:
    from services.encryption import key_checks

    return {KEY_CHECKS: Kind(cancel_on_stop(key_checks.run), key_checks.follow_catalog, is_discarded=True)}


ENCRYPTION: Final = Feature(tasks=table_api.HANDLERS, job_kinds=_job_kinds)
