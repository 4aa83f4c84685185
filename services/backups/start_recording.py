"""Starts a recording, which is a hidden stream of a table plus the job that ships it to the archive.

Invariant: one catalog command creates both the stream and the job, so neither ever exists without the other.
"""

from contextlib import suppress
from typing import Final

from dynamo.errors import DynamoError, limit_exceeded
from router import limits
from router.operations.change_table import ChangePlanner
from services.jobs.cluster import Cluster
from services.jobs.table import Job
from topology.base.job_kinds import RECOVERY
from topology.catalog.tables import TableInfo
from wire import catalog_pb2

# Each recording may store another copy of every write.
RECORDINGS_OF_TABLE_MAX: Final = 50
# The wait for all partitions to record. It outlasts an election, so a backup has no writes from after the response.
OPENING_MS_MAX: Final = 10_000


def recording_name(kind: str, job_id: str) -> str:
    """Return the consumer name of a job's stream in the catalog."""
    return f"{kind} {job_id}"


def new_recording(cluster: Cluster, table: TableInfo, job: Job) -> catalog_pb2.Stream:
    """Build the stream of a new recording for a catalog command. Raises LimitExceededException."""
    if len(table.recordings) >= RECORDINGS_OF_TABLE_MAX or len(cluster.copy.recordings) >= limits.RECORDINGS_MAX:
        raise limit_exceeded(
            f"Subscriber limit exceeded: Only {RECORDINGS_OF_TABLE_MAX} backups of a table can be created at a time, "
            f"and {limits.RECORDINGS_MAX} backups and tables with recovery can be recorded"
        )
    return catalog_pb2.Stream(
        view=catalog_pb2.StreamView(for_archive=True, old_image=job.kind == RECOVERY, defers_rows=True),
        created_at_ms=cluster.clock.wall_ms(),
        consumer=recording_name(job.kind, job.id),
        job_json=job.for_catalog(),
    )


def is_opening(cluster: Cluster, job: Job) -> bool:
    """Whether some partition may not have started recording for this job yet."""
    stream = cluster.copy.recordings.get(recording_name(job.kind, job.id))
    return stream is not None and stream.state == catalog_pb2.STREAM_ENABLING


async def until_open(cluster: Cluster, job: Job) -> None:
    await cluster.wait_for(lambda: not is_opening(cluster, job), OPENING_MS_MAX)


async def begin_recording(cluster: Cluster, table: TableInfo, job: Job, plan: ChangePlanner) -> None:
    """Change the table as `plan` says. If that starts a recording for `job`, wait until all partitions record."""
    await cluster.jobs.create()
    await cluster.change_table(table, plan)
    if recording_name(job.kind, job.id) in cluster.copy.recordings:
        # The recording already exists. Returning an error would make the client retry and create a second one.
        with suppress(DynamoError):
            await cluster.jobs.put(job)
        await until_open(cluster, job)
