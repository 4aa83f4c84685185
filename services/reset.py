"""Empties a cluster for `trizone reset` and the pytest fixture: its tables, streams, jobs and run-time settings.

Invariants: jobs are stopped before their tables disappear. Every step is idempotent. No worker is started unless there
is a job to stop. A backup that another cluster made is never deleted.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from dynamo.errors import DynamoError, service_unavailable, validation
from services.archive.manifest import backup_root, manifest_name
from services.backups.objects import delete_objects, names_below
from services.backups.recovery_api import recovery_root
from services.capacity.history import read_minutes
from services.capacity.tallies import account_table
from services.global_tables.strong.journal import close_journal
from services.jobs.cluster import Cluster
from services.jobs.table import TABLE, Job
from services.kms.escrow import delete_from_archive
from services.kms.store import key_of
from services.triggers.specs import KINESIS, MAPPING
from services.triggers.window_states import WindowStates
from topology.base import job_kinds as kinds
from topology.catalog.global_tables import REPLICATION, others_of, own_member
from topology.catalog.reset import RETIRED_IDS_MAX, can_retire, is_needed
from topology.catalog.tables import SYSTEM_REGION, TableInfo
from wire import catalog_pb2 as pb

# How long a job, such as a function in the middle of a batch, gets to stop before it loses its lease.
STOP_S_MAX: Final = 3.0
STOP_POLL_S: Final = 0.01
# Deleting a table with point-in-time recovery takes a last backup first.
DELETE_MS_MAX: Final = 60_000

_ALWAYS_DELETED: Final = (MAPPING, KINESIS, REPLICATION, kinds.SCHEDULE, kinds.RESTORE, kinds.IMPORT, kinds.BULK_PUT)
# Backups, and the jobs and keys that write, read or decrypt them.
_KEPT_WITH_BACKUPS: Final = (
    *(kinds.TAKE_BACKUP, kinds.RECOVERY, kinds.BACKUP, kinds.UPKEEP, kinds.EXPORT),
    *(kinds.KMS_KEY, kinds.KMS_ALIAS, kinds.KMS_DELETION, kinds.KMS_DELETED_KEY),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ResetRequest:
    keeps_backups: bool
    # The regions of the other clusters that are reset together with this one.
    regions: Collection[str] = ()
    # The tables to empty instead of deleting, as a map from table id to expected revision.
    kept: Mapping[int, int] = field(default_factory=dict)
    # Whether no region that is being reset has a second router or a cache node.
    has_one_router: bool = False


async def reset(cluster: Cluster, request: ResetRequest, authorize: Callable[[], None]) -> list[TableInfo]:
    """Reset the cluster, wait until each table is either gone or empty and ACTIVE, and return the tables from before.

    Raises DynamoError, StoreUnavailable, or any error from `authorize`.
    """
    # With a single router, a catalog copy that has the previous reset's tables is current for all client changes.
    if not (_is_alone(cluster, request) and request.kept and request.kept.keys() <= cluster.copy.tables.by_id.keys()):
        await cluster.confirm()
    authorize()
    _check(cluster, request)
    jobs = await _stop_jobs(cluster, request)
    tables = user_tables(cluster)
    if is_needed(cluster.copy.records) or await _has_user_errors(cluster):
        # Stopping the jobs takes time, in which tables and policies may have changed.
        authorize()
        await _reset_catalog(cluster, request)
        # Workers derive some jobs from the catalog, and may have added one meanwhile.
        jobs = await _stop_jobs(cluster, request)
    await _delete_jobs(cluster, jobs)
    await _close_witnesses(cluster, tables)
    await _wait_until_settled(cluster, tables)
    return tables


def is_predictable(cluster: Cluster, request: ResetRequest) -> bool:
    """Whether the reset will wait for no job and empty all kept tables, given that an earlier reset emptied them."""
    tables = cluster.copy.tables
    kept = [table for table in user_tables(cluster) if request.kept.get(table.table_id) == table.revision]
    ids = len(cluster.copy.catalog.retired_ids) + sum(1 + len(table.indexes) for table in user_tables(cluster))
    return (
        _is_alone(cluster, request)
        and tables.find(SYSTEM_REGION, TABLE) is None
        and len(kept) == len(request.kept)
        and all(can_retire(cluster.copy.records.tables.by_id[table.table_id]) for table in kept)
        and ids < RETIRED_IDS_MAX
    )


def _is_alone(cluster: Cluster, request: ResetRequest) -> bool:
    return request.has_one_router and cluster.services.is_lone_test_router


def user_tables(cluster: Cluster) -> list[TableInfo]:
    return [table for table in cluster.copy.tables.by_id.values() if table.region != SYSTEM_REGION]


async def _has_user_errors(cluster: Cluster) -> bool:
    """Whether the UserErrors metric has data. It belongs to no table, so only a catalog reset clears it."""
    return bool(await read_minutes(cluster, account_table(cluster.copy.catalog), None, 0, cluster.clock.wall_ms() + 1))


def _check(cluster: Cluster, request: ResetRequest) -> None:
    for table in user_tables(cluster):
        for member in others_of(table.global_table) if table.global_table is not None else ():
            if not cluster.regions.is_local(member.region) and member.region not in request.regions:
                raise validation(
                    f"global table {table.name} is also in {member.region}, which is not being reset; "
                    "reset all regions together, or remove that region from the table first"
                )


async def _reset_catalog(cluster: Cluster, request: ResetRequest) -> None:
    command = pb.Reset(
        number=cluster.copy.catalog.resets + 1,
        keeps_backups=request.keeps_backups,
        kept=request.kept,
        has_one_router=_is_alone(cluster, request),
        now_ms=cluster.clock.wall_ms(),
    )
    await cluster.command(pb.CatalogCommand(reset=command))


async def _wait_until_settled(cluster: Cluster, tables: list[TableInfo]) -> None:
    # An emptied table keeps its uuid.
    old_ids = {table.uuid: table.table_id for table in tables}

    def remaining() -> list[str]:
        same = [table for table in user_tables(cluster) if table.uuid in old_ids]
        return [table.name for table in same if table.table_id == old_ids[table.uuid] or not table.is_active]

    await cluster.wait_for(lambda: not remaining(), DELETE_MS_MAX)
    if names := remaining():
        raise service_unavailable(f"table {names[0]} is still being deleted or emptied")


async def _close_witnesses(cluster: Cluster, tables: list[TableInfo]) -> None:
    """Free the journals of witnesses. Unlike a replica, a witness has no job that would do it."""
    groups = [table.global_table for table in tables if table.global_table is not None]
    witnesses = {one.id: (group, one) for group in groups for one in group.members if one.is_witness}
    for group, witness in witnesses.values():
        # A journal that stays open is small, and no client can see it.
        with suppress(DynamoError):
            await close_journal(cluster, own_member(group).region, witness)


async def _list_jobs(cluster: Cluster, request: ResetRequest) -> list[Job]:
    if cluster.copy.tables.find(SYSTEM_REGION, TABLE) is None:
        return []
    wanted = _ALWAYS_DELETED if request.keeps_backups else _ALWAYS_DELETED + _KEPT_WITH_BACKUPS
    found = await asyncio.gather(*map(cluster.jobs.all_of, wanted))
    return [job for jobs in found for job in jobs if not _is_kept(job)]


def _is_kept(job: Job) -> bool:
    if job.kind == REPLICATION:
        # An active replication job ends automatically, after notifying the other regions and closing its journal.
        return job.is_active
    return bool(job.spec.get("is_adopted") or job.spec.get("is_aws_managed"))


async def _stop_jobs(cluster: Cluster, request: ResetRequest) -> list[Job]:
    """Stop the jobs that the reset will delete, wait up to STOP_S_MAX for their workers, and return those jobs."""
    deadline_s = cluster.clock.monotonic() + STOP_S_MAX
    while True:
        jobs = await _list_jobs(cluster, request)
        if not any(job.is_active or job.owner for job in jobs) or cluster.clock.monotonic() >= deadline_s:
            return jobs
        if active := [job for job in jobs if job.is_active]:
            await cluster.jobs.deactivate(active)
        else:
            await asyncio.sleep(STOP_POLL_S)


async def _delete_jobs(cluster: Cluster, jobs: list[Job]) -> None:
    if any(job.kind == MAPPING for job in jobs):
        states = WindowStates(cluster.client)
        await states.remove(await states.names())
    for job in jobs:
        # Delete the objects first: a manifest without a record would be listed as another cluster's backup.
        await _delete_from_archive(cluster, job)
        await cluster.jobs.discard(job)


async def _delete_from_archive(cluster: Cluster, job: Job) -> None:
    backup_id = job.id if job.kind in (kinds.TAKE_BACKUP, kinds.BACKUP) else None
    if job.kind == kinds.RECOVERY:
        await delete_objects(cluster, await names_below(cluster, recovery_root(cluster, job.id)))
        backup_id = job.progress.get("backup_id")
    elif job.kind == kinds.KMS_KEY:
        await delete_from_archive(cluster, key_of(job))
    if backup_id:
        await delete_objects(cluster, [manifest_name(backup_id), *await names_below(cluster, backup_root(backup_id))])
