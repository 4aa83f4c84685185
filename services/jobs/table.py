"""Stores each job as one item of a hidden table, with its spec, its lease and its progress.

Routers write `spec`, and the lease holder writes `progress`. The table is created with the first job. Invariants: every
update is conditional. Because a job is one item, deleting it fences its worker and leaves nothing behind.
"""

import asyncio
import random
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import asdict, dataclass, field
from functools import partial
from typing import Any, Final

import orjson

from dynamo.arns import table_arn
from dynamo.errors import DynamoError, service_unavailable
from router.operations.tables import SYSTEM_REGION
from router.routing.catalog_copy import CatalogCopy
from runtime.json_type import Json
from runtime.pages import Pages
from services.jobs.client import LocalClient
from services.jobs.hidden_tables import create_hidden_table
from topology.catalog.tables import JOBS_TABLE

TABLE: Final = JOBS_TABLE
# A lease that has not been renewed for this long may be taken by another worker.
LEASE_S: Final = 10.0
# By this time after the last renewal, another worker should have taken over the job.
ABANDONED_AFTER_MS: Final = 30_000
ADD_ATTEMPTS_MAX: Final = 20
ADD_PAUSE_MS_MAX: Final = 50


@dataclass(frozen=True, slots=True)
class Job:
    kind: str
    id: str
    spec: Json
    progress: Json = field(default_factory=dict)
    is_active: bool = True
    # `revision` increases with every requested change. `started_revision` is the one that a worker last started with.
    revision: int = 1
    started_revision: int = 0
    # `owner` is the router whose worker holds the lease. `lease_counter` counts holders, and `renewals` their writes.
    owner: str = ""
    lease_counter: int = 0
    renewals: int = 0
    renewed_at_ms: int = 0

    def problem(self, now_ms: int, *, may_be_queued: bool = True) -> str:
        """Return why the job is not making progress, or "". Waiting in a queue is not a problem."""
        is_expected = self.is_active and self.renewed_at_ms > 0 and (bool(self.owner) or not may_be_queued)
        if is_expected and now_ms - self.renewed_at_ms > ABANDONED_AFTER_MS:
            return "no worker is running it"
        return str(self.progress.get("problem", ""))

    def for_catalog(self) -> bytes:
        """Encode a new job for a catalog command, so that a worker can add the job if its router dies first."""
        return orjson.dumps([self.kind, self.id, self.spec, self.progress])

    @staticmethod
    def from_catalog(encoded: bytes) -> Job:
        return Job(*orjson.loads(encoded))


def jobs_in_catalog(copy: CatalogCopy) -> dict[int, bytes]:
    """Return the encoded jobs that the catalog holds: a recording's by stream id, and a table load's by table id."""
    loads = {key: table.load_job_json for key, table in copy.tables.with_background_work.items() if table.load_job_json}
    return loads | {stream.stream_id: stream.job_json for stream in copy.recordings.values()}


def begun_jobs(copy: CatalogCopy, kind: str) -> dict[str, Job]:
    """Return the catalog's jobs of one kind by job id. The job table may lack them until a worker adds them."""
    jobs = map(Job.from_catalog, jobs_in_catalog(copy).values())
    return {job.id: job for job in jobs if job.kind == kind}


@contextmanager
def ignoring(*codes: str) -> Iterator[None]:
    try:
        yield
    except DynamoError as error:
        if error.code not in codes:
            raise


def _value(plain: Any) -> Json:
    if isinstance(plain, bool):
        return {"BOOL": plain}
    if isinstance(plain, int):
        return {"N": str(plain)}
    return {"S": plain if isinstance(plain, str) else orjson.dumps(plain).decode()}


def _item(**plain: Any) -> Json:
    return {name: _value(one) for name, one in plain.items()}


def _job(item: Json) -> Job:
    # Ignore attributes that a newer version has added.
    known = {name: one for name, one in item.items() if name in Job.__dataclass_fields__}
    plain: Json = {name: int(one["N"]) if "N" in one else one.get("S", one.get("BOOL")) for name, one in known.items()}
    return Job(**plain | {name: orjson.loads(plain[name]) for name in ("spec", "progress")})


class JobTable:
    """Reads and writes jobs. Every method raises DynamoError if the cluster does not respond."""

    def __init__(self, client: LocalClient, copy: CatalogCopy, now_s: Callable[[], float], rng: random.Random) -> None:
        self._rng = rng
        self._client = client
        self._copy = copy
        self._now_s = now_s

    async def _call(self, operation: str, **request: Any) -> Json:
        return await self._client.call(operation, TableName=TABLE, **request)

    async def get(self, kind: str, job_id: str) -> Job | None:
        found: Json = {}
        with ignoring("ResourceNotFoundException"):
            found = await self._call("GetItem", Key=_item(kind=kind, id=job_id), ConsistentRead=True)
        return _job(found["Item"]) if "Item" in found else None

    async def all_of(self, kind: str, *, unfinished: bool = False, consistent: bool = True) -> list[Job]:
        """Return the jobs of a kind in id order. With `unfinished`, return only jobs that are active or leased."""
        jobs: list[Job] = []
        values = {":kind": _value(kind)}
        query: Json = {"KeyConditionExpression": "kind = :kind", "ExpressionAttributeValues": values}
        if unfinished:
            values |= {":yes": _value(True), ":nobody": _value("")}
            query["FilterExpression"] = "is_active = :yes OR #owner <> :nobody"
            query["ExpressionAttributeNames"] = {"#owner": "owner"}
        with ignoring("ResourceNotFoundException"):
            async for page in Pages(partial(self._call, "Query", ConsistentRead=consistent, **query)):
                jobs += map(_job, page["Items"])
        return jobs

    async def add(self, job: Job, check: Callable[[list[Job]], None] = lambda _others: None) -> None:
        """Add a job unless its id exists. `check` gets the existing jobs of its kind, and may raise to reject it."""
        await self.create()
        async with self._waking_workers():
            for attempt in range(ADD_ATTEMPTS_MAX):
                if attempt:
                    # Use a random delay, or callers that have collided would collide again.
                    await asyncio.sleep(self._rng.randrange(ADD_PAUSE_MS_MAX) / 1000)
                with ignoring("TransactionCanceledException"):
                    await self._add_after_newest(job, check)
                    return
            raise service_unavailable("Too many jobs are being created concurrently")

    async def put(self, job: Job) -> bool:
        """Add a job without waking the workers. Returns False if the job already exists.

        Use this for inactive jobs, and for jobs that a kind's `follow_catalog` adds.
        """
        await self.create()
        try:
            await self._call("PutItem", Item=_item(**asdict(job)), ConditionExpression="attribute_not_exists(id)")
        except DynamoError as error:
            if error.code != "ConditionalCheckFailedException":
                raise
            return False
        return True

    async def _add_after_newest(self, job: Job, check: Callable[[list[Job]], None]) -> None:
        # Additions are serialized by a conditional write to an item that names the newest job.
        key = _item(kind="newest", id=job.kind)
        newest = (await self._call("GetItem", Key=key, ConsistentRead=True)).get("Item", _item(job=""))
        others = await self.all_of(job.kind)
        if any(other.id == job.id for other in others):
            return
        check(others)
        turn = {
            "Item": key | _item(job=job.id),
            "ConditionExpression": "attribute_not_exists(job) OR job = :seen",
            "ExpressionAttributeValues": {":seen": newest["job"]},
        }
        is_absent = {"TableName": TABLE, "ConditionExpression": "attribute_not_exists(id)"}
        actions = [{"Put": {"TableName": TABLE, **turn}}, {"Put": {"Item": _item(**asdict(job)), **is_absent}}]
        newest_id = newest["job"]["S"]
        if newest_id not in ("", job.id, *(other.id for other in others)):
            # The newest job was either removed, or its transaction is not yet applied in its partition, which a Query
            # does not wait for. In the second case this check fails, and the next attempt sees the job.
            actions.append({"ConditionCheck": {"Key": _item(kind=job.kind, id=newest_id), **is_absent}})
        await self._client.call("TransactWriteItems", TransactItems=actions)

    async def revise(self, job: Job, spec: Json, *, is_active: bool) -> Job | None:
        """Replace a job's spec. Returns None if the job was revised or removed since it was read."""
        async with self._waking_workers():
            changes = {"spec": spec, "is_active": is_active, "revision": job.revision + 1}
            return await self.update(job, changes, same=("revision",))

    async def deactivate(self, jobs: list[Job]) -> None:
        """Ask the workers to stop these jobs. Skips any job that was revised since it was read."""
        for job in jobs:
            await self.update(job, {"is_active": False, "revision": job.revision + 1}, same=("revision",))
        await self._touch()

    async def wake(self, kind: str) -> None:
        """Start or restart the singleton job of a kind, whose id is the name of the kind."""
        job = await self.get(kind, kind)
        if job is None:
            job = Job(kind, kind, {})
            await self.put(job)
        # Losing to a concurrent revision is fine, because that also restarts the job after the caller's changes.
        await self.revise(job, {}, is_active=True)

    async def update(self, job: Job, changes: Json, *, same: tuple[str, ...], rising: str = "") -> Job | None:
        """Apply `changes` to the stored job and return the result, or return None if one of these conditions fails.

        The stored fields named in `same` must equal those of `job`. If `rising` names a field, `changes` must increase
        it.
        """
        expected = {name: {"Value": _value(getattr(job, name))} for name in same}
        below: Json = {}
        if rising:
            below[rising] = {"ComparisonOperator": "LT", "AttributeValueList": [_value(changes[rising])]}
        response: Json = {}
        with ignoring("ConditionalCheckFailedException"):
            response = await self._call(
                "UpdateItem",
                Key=_item(kind=job.kind, id=job.id),
                AttributeUpdates={name: {"Value": one} for name, one in _item(**changes).items()},
                Expected=expected | below,
                ReturnValues="ALL_NEW",
            )
        return _job(response["Attributes"]) if response else None

    async def remove(self, job: Job) -> None:
        """Delete a job and wake the workers, so that its lease holder stops."""
        async with self._waking_workers():
            await self.discard(job)

    async def discard(self, job: Job) -> None:
        """Delete a job without waking workers. Use this only if no worker has to be stopped."""
        await self._call("DeleteItem", Key=_item(kind=job.kind, id=job.id))

    @asynccontextmanager
    async def _waking_workers(self) -> AsyncIterator[None]:
        """Wake the workers before and after a write. The first wake-up matters if this process dies right after
        writing.

        Waking changes the job table's revision, which the catalog sends to every router, so no polling is needed.
        """
        await self._touch()
        yield
        with suppress(DynamoError):
            await self._touch()

    async def _touch(self) -> None:
        tags = [{"Key": "changed", "Value": self._rng.randbytes(8).hex()}]
        # ResourceInUseException means that another caller has just changed the revision, which is enough.
        with ignoring("ResourceInUseException"):
            await self._client.call("TagResource", ResourceArn=table_arn(SYSTEM_REGION, TABLE), Tags=tags)

    async def create(self) -> None:
        await create_hidden_table(self._client, self._copy, self._now_s, TABLE, {"kind": "S", "id": "S"})
