"""Lambda's operations on event source mappings and their tags. Requests already satisfy the service model.

Invariant: a new mapping is stored together with its first checkpoints. The starting position LATEST therefore means the
time at which the mapping was created, however late a worker starts its job.
"""

import asyncio
import uuid
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final

from dynamo.errors import DynamoError, resource_in_use
from runtime.json_type import Json
from runtime.pages import page_after
from services.jobs.cluster import Cluster
from services.jobs.table import Job, ignoring
from services.triggers import specs
from services.triggers.names import Names, name_in
from services.triggers.specs import KINESIS, MAPPING, configuration, invalid, qualified_name
from services.triggers.window_states import WindowStates

MAPPINGS_MAX: Final = 100


class Mappings:
    """The operations on event source mappings. Each raises DynamoError with one of Lambda's error codes."""

    def __init__(self, cluster: Cluster, names: Names) -> None:
        self._copy = cluster.copy
        self._client = cluster.client
        self._jobs = cluster.jobs
        self._states = WindowStates(self._client)
        self._names = names
        self._clock = cluster.clock

    async def create(self, region: str, request: Json) -> Json:
        spec = specs.revised(specs.DEFAULTS, request, region, self._clock.wall_ms())
        if specs.region_of(spec) != region:
            raise invalid(f"The event source must be in region {region}")
        await asyncio.to_thread(self._check_names, spec, request)
        progress = {"checkpoints": await self._first_checkpoints(spec)}
        job = Job(MAPPING, str(uuid.uuid4()), spec, progress, is_active=request.get("Enabled", True))
        await self._jobs.add(job, lambda others: _check_against_others(job, others))
        return configuration(job)

    async def get(self, region: str, request: Json) -> Json:
        return configuration(await self._find(region, request))

    async def page(self, region: str, request: Json) -> Json:
        """Handle ListEventSourceMappings."""
        wanted = specs.function_arn(request["FunctionName"], region) if "FunctionName" in request else ""
        jobs = [
            job
            for job in await self._jobs.all_of(MAPPING)
            if specs.region_of(job.spec) == region
            if request.get("EventSourceArn") in (None, job.spec["EventSourceArn"])
            if not wanted or qualified_name(wanted) == qualified_name(job.spec["FunctionArn"])
        ]
        page, has_more = page_after(
            jobs, lambda job: job.id, request.get("Marker"), request.get("MaxItems", MAPPINGS_MAX)
        )
        more = {"NextMarker": page[-1].id} if has_more else {}
        return {"EventSourceMappings": [configuration(job) for job in page], **more}

    async def update(self, region: str, request: Json) -> Json:
        return await self._revise(await self._find(region, request), request)

    async def delete(self, region: str, request: Json) -> Json:
        job = await self._find(region, request)
        await self._jobs.remove(job)
        # The mapping is already deleted. If this cleanup fails, the next deletion repeats it.
        with suppress(DynamoError):
            await self._remove_unowned_states()
        return configuration(job) | {"State": "Deleting"}

    async def tags(self, region: str, request: Json) -> Json:
        return {"Tags": (await self._find(region, request)).spec.get("Tags", {})}

    async def change_tags(self, region: str, request: Json) -> Json:
        """Handle TagResource and UntagResource."""
        job = await self._find(region, request)
        kept = {key: value for key, value in job.spec.get("Tags", {}).items() if key not in request.get("TagKeys", ())}
        return await self._revise(job, {"Tags": kept | request.get("Tags", {})})

    async def status(self) -> Json:
        """Return the last saved status of all mappings and Kinesis destinations in all regions."""
        jobs = await self._jobs.all_of(MAPPING) + await self._jobs.all_of(KINESIS)
        rows = [specs.status_row(job, self._clock.wall_ms()) for job in jobs]
        return {"triggers": sorted(rows, key=lambda row: (row["table"], row["function"]))}

    async def _find(self, region: str, request: Json) -> Job:
        if "Resource" in request and ":event-source-mapping:" not in request["Resource"]:
            raise invalid("Tags of this resource are not supported by Trizone: only event source mappings have tags.")
        job = await self._jobs.get(MAPPING, specs.mapping_id_in(request))
        if job is None or specs.region_of(job.spec) != region:
            raise DynamoError("ResourceNotFoundException", "The resource you requested does not exist.", status=404)
        return job

    async def _revise(self, job: Job, request: Json) -> Json:
        spec = specs.revised(job.spec, request, specs.region_of(job.spec), self._clock.wall_ms())
        await asyncio.to_thread(self._check_names, spec, request)
        if "FunctionName" in request:
            _check_against_others(
                replace(job, spec=spec), [one for one in await self._jobs.all_of(MAPPING) if one.id != job.id]
            )
        changed = await self._jobs.revise(job, spec, is_active=request.get("Enabled", job.is_active))
        if changed is None:
            raise resource_in_use("Cannot update the event source mapping because it is in use.")
        return configuration(changed)

    def _check_names(self, spec: Json, request: Json) -> None:
        """Check only the names in the request, so that a mapping whose function is gone can still be disabled."""
        if "FunctionName" in request:
            _require("Function", self._names.function, spec["FunctionArn"])
        if "DestinationConfig" in request and specs.destination_of(spec):
            _require("Destination", self._names.destination, specs.destination_of(spec))

    async def _first_checkpoints(self, spec: Json) -> Json:
        arn = spec["EventSourceArn"]
        shards: list[Json] = []
        with ignoring("ResourceNotFoundException"):
            shards = await self._client.shards(arn)
        stream = self._copy.streams.get(arn)
        if stream is None or stream.consumer:
            raise invalid(f"Stream not found: {arn}")
        if spec["StartingPosition"] != "LATEST":
            return {}
        open_shards = {one["ShardId"] for one in shards} - {one.get("ParentShardId") for one in shards}
        return {
            shard: str(await self._client.next_sequence_number(arn, shard, self._clock.wall_ms()))
            for shard in sorted(open_shards)
        }

    async def _remove_unowned_states(self) -> None:
        """Delete the window states of all deleted mappings, because a worker may store one even after the deletion."""
        # List the states before the mappings, so that the state of a newly created mapping is not taken for unowned.
        names = await self._states.names()
        ids = {job.id for job in await self._jobs.all_of(MAPPING)}
        await self._states.remove(sorted(name for name in names if name.partition("/")[0] not in ids))


def _require(what: str, find: Callable[[str], object], arn: str) -> None:
    try:
        find(name_in(arn))
    except LookupError as error:
        raise invalid(f"{what} does not exist: {error}") from error


def _check_against_others(job: Job, others: list[Job]) -> None:
    source, function = job.spec["EventSourceArn"], qualified_name(job.spec["FunctionArn"])
    for other in others:
        if (other.spec["EventSourceArn"], qualified_name(other.spec["FunctionArn"])) == (source, function):
            text = (
                f'The event source arn (" {source} ") and function (" {function} ") provided mapping already '
                f"exists. Please update or delete the existing mapping with UUID {other.id}"
            )
            raise DynamoError("ResourceConflictException", text, status=409)
    if len(others) >= MAPPINGS_MAX:
        raise invalid(f"A Trizone cluster can have at most {MAPPINGS_MAX} event source mappings.")
