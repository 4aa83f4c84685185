"""The job that restores a backup or a point in time. Invariant: the table gets all its items, or it is deleted."""

from collections.abc import Iterator

from dynamo.keys import KeySchema
from runtime.logs import get_logger
from services.archive.replay import fraction_before
from services.archive.runs import Damaged, Version, take_object
from services.archive.stores import StoreRefused
from services.backups.loader import Loader, LoadRefused, TableDeleted, is_table_deleted
from services.backups.sources import open_source, report_damage
from services.jobs.context import Context
from services.jobs.disk_space import wait_for_space
from services.jobs.leases import Lease
from services.jobs.table import Job
from services.jobs.waiting import await_checking

log = get_logger()


async def run(context: Context, lease: Lease) -> None:
    job = lease.job
    loader = Loader(context, lease, job.spec["uuid"])
    if "failure" not in job.progress:
        try:
            if not job.progress.get("has_read") and await loader.begin() is not None:
                await await_checking(_load(context, lease, loader), loader.table)
            job.progress.update(done=1.0, has_read=True)
            await loader.finish()
            return
        except (Damaged, LoadRefused, StoreRefused, TableDeleted) as error:
            # The error may name attributes, so it is kept out of the log. The job's progress is encrypted.
            is_withheld = isinstance(error, LoadRefused) and bool(context.copy.tables.encryption.root_key_id)
            reason = "the table has refused an item" if is_withheld else str(error)
            log.error("restore_failed", table=job.spec["table_arn"], reason=reason)
            status = "CANCELLED" if isinstance(error, TableDeleted) else "FAILED"
            job.progress.update(failure=str(error), status=status, has_read=True)
            await lease.save()
            if isinstance(error, Damaged):
                await report_damage(context, lease)
    await loader.abandon()


def is_cancelled(context: Context, job: Job) -> bool:
    """Whether the target table was deleted, which cancels a restore."""
    return is_table_deleted(context, job.spec["uuid"])


async def _load(context: Context, lease: Lease, loader: Loader) -> None:
    progress, schema = lease.job.progress, loader.table().key_schema
    async with open_source(context, lease) as replay:
        versions = replay.as_base(bytes.fromhex(progress.get("cursor", "")))
        while step := await context.cluster.offload(next_rows, versions, schema):
            rows, cursor = step
            await wait_for_space(context.cluster, lease.job)
            await loader.write(rows)
            progress.update(
                cursor=cursor.hex(), done=fraction_before(cursor), items=progress.get("items", 0) + len(rows)
            )


def next_rows(versions: Iterator[Version], target: KeySchema) -> tuple[list[tuple[bytes, bytes]], bytes] | None:
    """Return the next rows for the target table and the last source key, or None at the end."""
    rows = [(key, record) for key, _, record in take_object(versions)]
    if not rows:
        return None
    last_key = rows[-1][0]
    # The source's hash key may no longer be known, so rehash one item key to find out if the target's differs.
    if target.rehashed(last_key) != last_key:
        rows = [(target.rehashed(key), record) for key, record in rows]
    return rows, last_key
