"""Collects the status of all regions, and delays or pauses the link between two of them.

Invariants: these calls bypass a link's delay or pause. An unreachable region costs only a short wait and is named in
the result. A cluster without global tables queries no node for its status.
"""

import asyncio
from collections.abc import Coroutine
from typing import Annotated, Final

import orjson
from pydantic import BaseModel, ConfigDict, Field, ValidationError

from dynamo.errors import DynamoError, validation
from router.operations.replicas.descriptions import FAILED_REPLICAS
from router.operations.tables import SYSTEM_REGION
from runtime.json_type import Json
from runtime.spelling import did_you_mean
from services.global_tables.overview import joined_link, link_row, overview, replica_row
from services.jobs.cluster import Cluster, RegionCall, RegionHandler
from services.jobs.table import Job
from topology.catalog.global_tables import REPLICATION, job_id_of
from topology.catalog.region_links import DELAY_MS_MAX, LINKS_MAX, link_between
from topology.settings.functions import must_be
from topology.settings.regions import REGION_NAME, REGION_NAME_RULE
from wire import catalog_pb2 as pb

# router.regions.link recognizes these methods by their `status.` prefix.
READ: Final = "status.read"
SET_LINK: Final = "status.link"
# Shorter than READ_TIMEOUT_S, so that a router that cannot reach its nodes has time to report that.
JOBS_TIMEOUT_S: Final = 1.5
READ_TIMEOUT_S: Final = 2.0
SET_TIMEOUT_S: Final = 8.0

RegionName = Annotated[str, must_be(REGION_NAME.fullmatch, REGION_NAME_RULE)]


class LinkChange(BaseModel):
    """A request to change a link. Omitted fields keep their current values."""

    model_config = ConfigDict(extra="forbid", strict=True)

    first: RegionName
    second: RegionName
    delay_ms: int | None = Field(default=None, ge=0, le=DELAY_MS_MAX)
    is_paused: bool | None = None


def link_change(body: bytes) -> LinkChange:
    """Parse and validate a request to change a link. Raises DynamoError."""
    try:
        change = LinkChange.model_validate_json(body)
    except ValidationError as error:
        wrong = error.errors()[0]
        raise validation(": ".join((*map(str, wrong["loc"]), wrong["msg"]))) from error
    if change.first == change.second:
        raise validation("a link must connect two different regions")
    return change


async def read_own(cluster: Cluster) -> Json:
    """The `replicas` and `links` of all regions of this cluster, and the `problem` if its nodes are not responding."""
    tables = [(one, one.global_table) for one in cluster.copy.tables.by_id.values() if one.global_table is not None]
    jobs: dict[str, Job] = {}
    problem = ""
    if tables:
        try:
            async with asyncio.timeout(JOBS_TIMEOUT_S):
                jobs = {job.id: job for job in await cluster.jobs.all_of(REPLICATION, unfinished=True)}
        except DynamoError, TimeoutError:
            problem = "its nodes are not responding"
    now_ms = cluster.clock.wall_ms()
    replicas = [replica_row(one.name, one.region, group, jobs.get(job_id_of(group)), now_ms) for one, group in tables]
    return {"replicas": replicas, "links": [link_row(link) for link in cluster.copy.region_links], "problem": problem}


async def read_all(cluster: Cluster) -> Json:
    """Return the overview of this cluster's regions and the remote regions listed in its settings."""
    others = [other.name for other in cluster.settings.regions.others]
    own, *responses = await asyncio.gather(read_own(cluster), *[_read_other(cluster, name) for name in others])
    linked = {link[end] for link in own["links"] for end in ("first", "second")}
    local = (_known_regions(cluster) | linked) - set(others)
    reports = {region: _region_report(own, region) for region in sorted(local)} | dict(
        zip(others, responses, strict=True)
    )
    failed = [
        {"table": table.name, "region": region, "reason": reason}
        for table in cluster.copy.tables.by_id.values()
        for region, reason in table.settings.get(FAILED_REPLICAS, {}).items()
    ]
    return overview(reports, local) | {"failed_replicas": failed}


def _known_regions(cluster: Cluster) -> set[str]:
    """The regions that are configured, have a table here, or are members of a global table."""
    regions, tables = cluster.settings.regions, cluster.copy.tables.by_id.values()
    named = {regions.own, *(other.name for other in regions.others), *(table.region for table in tables)}
    members = [member for table in tables if table.global_table is not None for member in table.global_table.members]
    named.update(member.region for member in members if member.state != pb.MEMBER_GONE)
    return named - {"", SYSTEM_REGION}


async def _require_known(cluster: Cluster, first: str, second: str) -> None:
    """Refuse a misspelt region: pausing its link would cut nothing, and a partition test would pass by mistake."""
    if {first, second} <= _known_regions(cluster):
        return
    # Another router may just have created the region's first table.
    await cluster.confirm()
    known = _known_regions(cluster)
    if unknown := sorted({first, second} - known):
        suggestion = did_you_mean(unknown[0], known - {first, second})
        raise validation(f"region {unknown[0]!r} is not configured and has no table{suggestion}")


async def set_link(cluster: Cluster, body: bytes) -> Json:
    """Change a link at both ends. Returns the new `link` and, under `missed`, the error of any end that failed.

    Raises DynamoError if the request is invalid or neither end applied it.
    """
    change = link_change(body)
    first, second = sorted((change.first, change.second))
    # An existing pause or delay can always be ended, even after the last table of a region is gone.
    is_set = any((link.first, link.second) == (first, second) for link in cluster.copy.region_links)
    if not is_set or change.is_paused or change.delay_ms:
        await _require_known(cluster, first, second)
    cluster.regions.check_together((first, second))
    is_inside = cluster.regions.is_local(first) and cluster.regions.is_local(second)
    rows: list[Json] = []
    errors: dict[str, DynamoError] = {}

    async def set_at(end: str) -> None:
        try:
            rows.append(orjson.loads(await _call(cluster, end, SET_LINK, body, SET_TIMEOUT_S)))
        except DynamoError as error:
            errors[end] = error

    await asyncio.gather(*map(set_at, (first,) if is_inside else (first, second)))
    if not rows:
        raise errors[first]
    return {"link": joined_link(first, second, rows), "missed": {end: one.message for end, one in errors.items()}}


def _call(cluster: Cluster, target: str, method: str, body: bytes, timeout_s: float) -> Coroutine[None, None, bytes]:
    source = cluster.settings.regions.own or target
    return cluster.regions.call(source, target, method, body, timeout_s=timeout_s, is_delayed=False)


def _region_report(own: Json, region: str) -> Json:
    return own | {
        "replicas": [one for one in own["replicas"] if one["region"] == region],
        "links": [one for one in own["links"] if region in (one["first"], one["second"])],
    }


async def _read_other(cluster: Cluster, region: str) -> Json:
    try:
        return dict(orjson.loads(await _call(cluster, region, READ, b"", READ_TIMEOUT_S)))
    except DynamoError as error:
        return {"replicas": [], "links": [], "problem": error.message or error.code}


async def _serve_read(cluster: Cluster, call: RegionCall) -> bytes:
    return orjson.dumps(_region_report(await read_own(cluster), call.target))


async def _serve_link(cluster: Cluster, call: RegionCall) -> bytes:
    change = link_change(call.body)
    await cluster.confirm()
    row = link_row(link_between(cluster.copy.region_links, change.first, change.second))
    row |= change.model_dump(exclude={"first", "second"}, exclude_none=True)
    result = await cluster.command(pb.CatalogCommand(set_region_link=pb.RegionLink(**row)))
    if result.outcome != pb.CATALOG_OK:
        raise validation(f"at most {LINKS_MAX} links can be delayed or paused")
    return orjson.dumps(row)


METHODS: Final[dict[str, RegionHandler]] = {READ: _serve_read, SET_LINK: _serve_link}
