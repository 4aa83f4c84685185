"""Creates, changes, removes and lists backup schedules for the admin port. Each schedule is a job.

Invariant: a schedule is identified by its table and name, so setting it again updates it and keeps its backups.
"""

from typing import Annotated, Final

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from dynamo.arns import table_arn
from dynamo.errors import limit_exceeded, resource_in_use, resource_not_found, validation
from runtime.json_type import Json
from services.backups.timetable import KEEP_MAX, Timetable
from services.jobs.cluster import Cluster
from services.jobs.table import Job
from topology.base.job_kinds import SCHEDULE

# The number of schedules is limited because each one renews a lease every second.
SCHEDULES_MAX: Final = 100


class _ScheduleRequest(BaseModel):
    model_config = ConfigDict(extra="forbid", strict=True)

    table: Annotated[str, Field(pattern=r"^[a-zA-Z0-9_.-]{3,255}$")]
    name: Annotated[str, Field(pattern=r"^[a-zA-Z0-9_.-]{1,64}$")]
    # None removes the schedule.
    cron: Annotated[str, Field(max_length=256)] | None
    timezone: Annotated[str, Field(max_length=64)] = "UTC"
    keep: Annotated[int, Field(ge=1, le=KEEP_MAX)] = KEEP_MAX


async def schedule_rows(cluster: Cluster) -> list[Json]:
    """Return the settings and state of every schedule. Raises DynamoError."""
    return [_row(job, cluster.clock.wall_ms()) for job in await cluster.jobs.all_of(SCHEDULE)]


async def change_schedule(cluster: Cluster, region: str, request: Json) -> Json:
    """Add, change or remove a schedule, and return its row. Raises DynamoError."""
    try:
        wanted = _ScheduleRequest.model_validate(request)
    except ValidationError as error:
        first = error.errors()[0]
        raise validation(f"{first['loc'][0]}: {first['msg']}") from error
    await cluster.confirm()
    job_id = f"{region}/{wanted.table}/{wanted.name}"
    job = await cluster.jobs.get(SCHEDULE, job_id)
    if wanted.cron is None:
        if job is None:
            raise resource_not_found(f"{wanted.table} has no schedule {wanted.name!r}")
        await cluster.jobs.remove(job)
        return _row(job, cluster.clock.wall_ms())
    spec = await _spec(cluster, region, wanted, wanted.cron)
    if job is None:
        await cluster.jobs.add(Job(SCHEDULE, job_id, spec | {"mark": cluster.new_id()}), _check_quota)
        job = await cluster.jobs.get(SCHEDULE, job_id)
    else:
        job = await cluster.jobs.revise(job, job.spec | spec, is_active=True)
    if job is None or job.spec | spec != job.spec:
        raise resource_in_use("The schedule was modified by another request")
    return _row(job, cluster.clock.wall_ms())


async def _spec(cluster: Cluster, region: str, wanted: _ScheduleRequest, cron: str) -> Json:
    cluster.require_archive()
    if cluster.copy.tables.find(region, wanted.table) is None:
        raise resource_not_found(f"Table not found: {wanted.table}")
    now_ms = cluster.clock.wall_ms()
    try:
        first_ms = await cluster.offload(lambda: Timetable(cron, wanted.timezone).next_after(now_ms))
    except ValueError as error:
        raise validation(str(error)) from error
    return wanted.model_dump() | {"region": region, "table_arn": table_arn(region, wanted.table), "first_ms": first_ms}


def _check_quota(others: list[Job]) -> None:
    if len(others) >= SCHEDULES_MAX:
        raise limit_exceeded(f"A cluster can have at most {SCHEDULES_MAX} schedules")


def _row(job: Job, now_ms: int) -> Json:
    is_current = job.progress.get("revision") == job.revision
    return {key: job.spec[key] for key in ("table_arn", "name", "cron", "timezone", "keep")} | {
        "last_ms": job.progress.get("last_ms"),
        "next_ms": job.progress["next_ms"] if is_current else job.spec["first_ms"],
        "problem": job.problem(now_ms, may_be_queued=False),
    }
