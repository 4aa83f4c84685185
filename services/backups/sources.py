"""Opens the backup or recording that a restore or an export reads, as named by `spec["source"]` of its job."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing

from runtime.json_type import Json
from services.archive.chain import Chain, end_of_ms
from services.archive.replay import Replay
from services.archive.runs import Damaged
from services.archive.stores import ObjectStore, StoreUnavailable
from services.backups.keys import backup_key, backup_store, recording_reader
from services.backups.records import Backup, wake_upkeep
from services.backups.start_recording import recording_name
from services.jobs.context import Context
from services.jobs.leases import Lease
from services.jobs.table import Job
from topology.base.job_kinds import BACKUP


class ClosableStore:
    """An ObjectStore whose `get` fails once the store is closed.

    A replay runs in a thread, which cannot be cancelled, and a single step of the replay may read past a whole table.
    Closing the store makes the step fail when it gets its next object.
    """

    def __init__(self, store: ObjectStore) -> None:
        self.put, self.open, self.list, self.delete = store.put, store.open, store.list, store.delete
        self._store = store
        self._is_closed = False

    def get(self, name: str) -> bytes:
        if self._is_closed:
            raise StoreUnavailable("the job has stopped")
        return self._store.get(name)

    def close(self) -> None:
        self._is_closed = True


@asynccontextmanager
async def open_source(context: Context, lease: Lease) -> AsyncIterator[Replay]:
    """Wait until the archive has the data that the job reads, and yield a Replay of that data. Raises Damaged.

    The Replay can no longer read once the `async with` block has ended.
    """
    cluster, source = context.cluster, lease.job.spec["source"]
    time, since = end_of_ms(source["time_ms"]), source["since_ms"] and end_of_ms(source["since_ms"])
    job, chain = await _closed_chain(context, source, time)
    if job.kind == BACKUP:
        manifest = Backup.of(job).manifest
        reader = backup_store(cluster, manifest, await backup_key(cluster, manifest))
    else:
        reader = await recording_reader(cluster, job.progress)
    with closing(ClosableStore(reader)) as store:
        yield Replay(store, chain, time, since)


async def _closed_chain(context: Context, source: Json, time: int) -> tuple[Job, Chain]:
    await context.cluster.confirm()
    while True:
        # Check this before reading the chain, because a chain is final only once its stream has ended.
        is_recording = recording_name(source["kind"], source["id"]) in context.copy.recordings
        job = await context.jobs.get(source["kind"], source["id"])
        plain = job and (job.spec["manifest"] if job.kind == BACKUP else job.progress).get("chain")
        if job and plain and (chain := Chain.from_json(plain)).bases and chain.closed_time >= time:
            return job, chain
        if not is_recording:
            raise Damaged("its source was deleted")
        await context.job_list.next_poll()


async def report_damage(context: Context, lease: Lease) -> None:
    """Request an immediate check of the backup or recording that this job reads."""
    source = lease.job.spec["source"]
    job = await context.jobs.get(source["kind"], source["id"])
    if job is not None and job.kind == BACKUP:
        await context.jobs.update(job, {"progress": job.progress | {"checked_ms": 0}}, same=("id",))
        await wake_upkeep(context.cluster)
    elif job is not None:
        await context.jobs.revise(job, job.spec, is_active=True)
