"""Registers backups and point-in-time recovery."""

from typing import Final

from services.backups import backup_api, recovery_api, restore_api
from services.jobs.feature import Feature
from services.jobs.kinds import Kind, UrgentWork, cancel_on_stop, cancellable
from topology.base import job_kinds


def _job_kinds() -> dict[str, Kind]:
    from services.backups import encrypting, point_in_time, restore, schedules, take_backup, upkeep

    return {
        job_kinds.TAKE_BACKUP: Kind(
            cancel_on_stop(take_backup.run),
            is_discarded=True,
            is_queued=True,
            urgent_work=UrgentWork(take_backup.is_recording_changes, cancel_on_stop(take_backup.pause_while_queued)),
        ),
        job_kinds.RECOVERY: Kind(cancel_on_stop(point_in_time.run), is_discarded=True),
        job_kinds.RESTORE: cancellable(cancel_on_stop(restore.run), restore.is_cancelled),
        job_kinds.UPKEEP: Kind(upkeep.run),
        job_kinds.ENCRYPT_ARCHIVE: Kind(cancel_on_stop(encrypting.run), encrypting.follow_catalog, is_discarded=True),
        job_kinds.SCHEDULE: Kind(schedules.run),
    }


BACKUPS: Final = Feature(
    tasks=backup_api.HANDLERS | recovery_api.HANDLERS | restore_api.HANDLERS,
    job_kinds=_job_kinds,
)
