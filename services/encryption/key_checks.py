"""The job that checks the KMS keys of tables, and archives the tables whose keys stay unusable.

It exists only while a table has an external key or an unusable one. The built-in KMS reports its changes itself.
"""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress

from dynamo.errors import DynamoError
from runtime.logs import get_logger
from services.encryption.archival import begin_archival, continue_archival
from services.encryption.schedule import CheckSchedule
from services.jobs.cluster import Cluster
from services.jobs.context import Context
from services.jobs.leases import Lease
from services.jobs.table import Job
from services.kms.table_keys import check_each
from topology.base.job_kinds import KEY_CHECKS
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb

log = get_logger()


async def follow_catalog(context: Context, jobs: list[Job]) -> None:
    if not jobs and context.copy.tables.with_watched_keys():
        await context.jobs.put(Job(KEY_CHECKS, KEY_CHECKS, {}))


async def run(context: Context, lease: Lease) -> None:
    """Check KMS keys when due and continue archiving tables, until no key is watched. Safe to cancel at any point."""
    cluster = context.cluster
    schedule = CheckSchedule(context.settings.kms, lease.job.progress.setdefault("refused_ms", {}))
    await cluster.confirm()
    while tables := context.copy.tables.with_watched_keys():
        unarchived = [table for table in tables if table.archival == pb.NOT_ARCHIVED]
        await _check(cluster, schedule, schedule.due(unarchived, _now_ms(cluster)))
        for table in tables:
            if table.archival != pb.NOT_ARCHIVED:
                await _try_archival(table, continue_archival(cluster, table))
        with suppress(TimeoutError):
            async with asyncio.timeout(schedule.wait_ms(_now_ms(cluster)) / 1000):
                await context.job_list.next_poll()


def _now_ms(cluster: Cluster) -> int:
    return int(cluster.clock.monotonic() * 1000)


async def _check(cluster: Cluster, schedule: CheckSchedule, due: list[TableInfo]) -> None:
    now_ms = _now_ms(cluster)
    if errors := await check_each(cluster, due):
        log.warning("table_keys_not_checked", tables=len(errors), reason=next(iter(errors.values())).message)
    for table in due:
        # Look up the table again, because the check may have changed it.
        checked = cluster.copy.tables.by_id.get(table.table_id)
        if checked is None or table.table_id in errors:
            schedule.postpone(table, now_ms)
        elif schedule.confirmed(checked, now_ms):
            await _try_archival(checked, begin_archival(cluster, checked))


async def _try_archival(table: TableInfo, step: Awaitable[None]) -> None:
    try:
        await step
    except DynamoError as error:
        log.warning("archival_interrupted", table_id=table.table_id, reason=error.message)
