"""Jobs as items of a hidden table: what is asked for, who works on it, and how far it has come.

Routers write `spec`, the holder of the lease writes `progress`. Invariants: the table is made with the first job; every
write is conditional; spec, lease and progress are one item, so deleting a job fences its worker and leaves nothing.
"""

from __future__ import annotations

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
# A lease that was not renewed for so long may be taken.
LEASE_S: Final = 10.0
# By then another worker should have taken it.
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
    # Grows with every change of what is asked for; the second is the one that a worker began with last.
    revision: int = 1
    started_revision: int = 0
    # The router whose worker holds the lease; the counter grows with every new holder, `renewals` with every write.
    owner: str = ""
    lease_counter: int = 0
    renewals: int = 0
    renewed_at_ms: int = 0

    def problem(self, now_ms: int, *, may_be_queued: bool = True) -> str:
        """Why it makes no progress, if that is known. A job that waits for its turn has no problem."""
        is_expected = self.is_active and self.renewed_at_ms > 0 and (bool(self.owner) or not may_be_queued)
        if is_expected and now_ms - self.renewed_at_ms > ABANDONED_AFTER_MS:
            return "no worker is running it"
        return str(self.progress.get("problem", ""))

    def for_catalog(self) -> bytes:
        """A new job as part of a catalog command: workers add it if its router dies before it can."""
        return orjson.dumps([self.kind, self.id, self.spec, self.progress])

    @staticmethod
    def from_catalog(encoded: bytes) -> Job:
        """The reverse of `for_catalog`."""
        return Job(*orjson.loads(encoded))


def jobs_in_catalog(copy: CatalogCopy) -> dict[int, bytes]:
    """Those that recordings and loading tables wait for, by the ids of these."""
    loads = {table.table_id: table.load_job_json for table in copy.tables.by_id.values() if table.load_job_json}
    return loads | {stream.stream_id: stream.job_json for stream in copy.recordings.values()}


def begun_jobs(copy: CatalogCopy, kind: str) -> dict[str, Job]:
    """Those of a kind among them, by their own ids. After a failed write the table lacks one until a worker adds it."""
    jobs = map(Job.from_catalog, jobs_in_catalog(copy).values())
    return {job.id: job for job in jobs if job.kind == kind}


@contextmanager
def ignoring(*codes: str) -> Iterator[None]:
    """Suppress the DynamoErrors with these codes."""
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
    # Attributes that a later program has added are left alone.
    known = {name: one for name, one in item.items() if name in Job.__dataclass_fields__}
    plain: Json = {name: int(one["N"]) if "N" in one else one.get("S", one.get("BOOL")) for name, one in known.items()}
    return Job(**plain | {name: orjson.loads(plain[name]) for name in ("spec", "progress")})


class JobTable:
    """Every method raises DynamoError when the cluster does not answer."""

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

    async def all_of(self, kind: str, *, unfinished: bool = False) -> list[Job]:
        """The jobs of a kind, in the order of their ids. `unfinished`: only those that are active or held."""
        jobs: list[Job] = []
        values = {":kind": _value(kind)}
        query: Json = {"KeyConditionExpression": "kind = :kind", "ExpressionAttributeValues": values}
        if unfinished:
            values |= {":yes": _value(True), ":nobody": _value("")}
            query["FilterExpression"] = "is_active = :yes OR #owner <> :nobody"
            query["ExpressionAttributeNames"] = {"#owner": "owner"}
        with ignoring("ResourceNotFoundException"):
            async for page in Pages(partial(self._call, "Query", ConsistentRead=True, **query)):
                jobs += map(_job, page["Items"])
        return jobs

    async def add(self, job: Job, check: Callable[[list[Job]], None] = lambda _others: None) -> None:
        """Add a job unless its id is there. `check` may refuse it by raising; it sees all that were added before."""
        await self.create()
        async with self._waking_workers():
            for attempt in range(ADD_ATTEMPTS_MAX):
                if attempt:
                    # Of uneven length, or those that have collided would do so again.
                    await asyncio.sleep(self._rng.randrange(ADD_PAUSE_MS_MAX) / 1000)
                with ignoring("TransactionCanceledException"):
                    await self._add_after_newest(job, check)
                    return
            raise service_unavailable("Too many jobs are being created concurrently")

    async def put(self, job: Job) -> bool:
        """The same without waking workers: the job is not active, or the catalog tells them of it. False: it exists."""
        await self.create()
        try:
            await self._call("PutItem", Item=_item(**asdict(job)), ConditionExpression="attribute_not_exists(id)")
        except DynamoError as error:
            if error.code != "ConditionalCheckFailedException":
                raise
            return False
        return True

    async def _add_after_newest(self, job: Job, check: Callable[[list[Job]], None]) -> None:
        # Additions take turns through an item that names the newest one.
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
            # Either it was removed, or its transaction has not been applied in its partition yet: a Query does not
            # wait for that. In the second case this check cancels, and the next attempt sees the job.
            actions.append({"ConditionCheck": {"Key": _item(kind=job.kind, id=newest_id), **is_absent}})
        await self._client.call("TransactWriteItems", TransactItems=actions)

    async def revise(self, job: Job, spec: Json, *, is_active: bool) -> Job | None:
        """Ask for something else; None: it was changed or removed since `job` was read."""
        async with self._waking_workers():
            changes = {"spec": spec, "is_active": is_active, "revision": job.revision + 1}
            return await self.update(job, changes, same=("revision",))

    async def deactivate(self, jobs: list[Job]) -> None:
        """Ask the workers to stop these jobs. One that was changed since it was read is left alone."""
        for job in jobs:
            await self.update(job, {"is_active": False, "revision": job.revision + 1}, same=("revision",))
        await self._touch()

    async def wake(self, kind: str) -> None:
        """Start or restart the only job of a kind, which has the kind as its id."""
        job = await self.get(kind, kind)
        if job is None:
            job = Job(kind, kind, {})
            await self.put(job)
        # If another request revises it first, the job restarts after the caller's changes too.
        await self.revise(job, {}, is_active=True)

    async def update(self, job: Job, changes: Json, *, same: tuple[str, ...], rising: str = "") -> Job | None:
        """Change fields if those in `same` are as in `job` and the field `rising` grows; else None."""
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
        """Delete a job."""
        async with self._waking_workers():
            await self.discard(job)

    async def discard(self, job: Job) -> None:
        """Delete a job that nobody has to stop working on."""
        await self._call("DeleteItem", Key=_item(kind=job.kind, id=job.id))

    @asynccontextmanager
    async def _waking_workers(self) -> AsyncIterator[None]:
        """Change the table's revision, which the catalog brings to every router: nobody has to poll for work.

        Before the write too, for this process may die behind it.
        """
        await self._touch()
        yield
        with suppress(DynamoError):
            await self._touch()

    async def _touch(self) -> None:
        tags = [{"Key": "changed", "Value": self._rng.randbytes(8).hex()}]
        # In use: others have changed the revision meanwhile.
        with ignoring("ResourceInUseException"):
            await self._client.call("TagResource", ResourceArn=table_arn(SYSTEM_REGION, TABLE), Tags=tags)

    async def create(self) -> None:
        """Make the table unless it is there."""
        await create_hidden_table(self._client, self._copy, self._now_s, TABLE, {"kind": "S", "id": "S"})
