"""The operation behind `trizone keys` and the console's Capacity view, which diagnoses a table's history.

Invariant: a caller that may not read the keys gets none, either in the lists or in the summary sentence.
"""

from typing import Annotated, Final

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from access.callers import Caller, Need
from dynamo.arns import table_arn
from dynamo.errors import DynamoError, resource_not_found, service_unavailable, validation
from dynamo.indexes import IndexDefinition
from router.operations.tables import check_key
from runtime.json_type import Json
from runtime.spelling import did_you_mean
from services.capacity.history import read_keys, read_minutes
from services.capacity.key_access import require_keys
from services.capacity.keys_report import History, ReportScope, build_report
from services.jobs.cluster import Cluster
from topology.catalog.capacity import capacity_of
from topology.catalog.tables import TableInfo
from topology.catalog.throttling import Switches

SINCE_S_MAX: Final = 24 * 3600
TOP_MAX: Final = 100

_Name = Annotated[str, Field(min_length=1, max_length=255)]


class _Request(BaseModel):
    model_config = ConfigDict(extra="forbid", strict=True)

    table: _Name
    index: _Name | Annotated[list[_Name], Field(min_length=1)] | None = None
    since_s: Annotated[int, Field(ge=1, le=SINCE_S_MAX)] = 900
    top: Annotated[int, Field(ge=1, le=TOP_MAX)] = 10


async def describe_keys(cluster: Cluster, caller: Caller, region: str, body: Json) -> Json:
    """Return the hot key report for a table (see services.capacity.keys_report). Raises DynamoError."""
    request = _parse(body)
    await cluster.confirm()
    cluster.authorizer.require(caller, [Need("dynamodb:DescribeTable", table_arn(region, request.table))])
    if (table := cluster.copy.tables.find(region, request.table)) is None:
        raise resource_not_found(f"table {request.table!r} not found in {region}")
    if (partition_map := cluster.copy.partition_map) is None:
        raise service_unavailable("the cluster has no partitions yet")
    names = dict.fromkeys([request.index] if isinstance(request.index, str) else request.index or ())
    scope = ReportScope(
        table=table,
        index=", ".join(names) or None,
        since_s=request.since_s,
        end_ms=cluster.clock.wall_ms(),
        top=request.top,
        settings=cluster.settings.capacity,
        switch=Switches(cluster.copy.catalog, setting=cluster.settings.capacity.throttling).of(table),
        partitions=partition_map.founding_count,
        locate=partition_map.locate,
        births={one.id: (one.parent, one.created_at_ms) for one in cluster.copy.catalog.partitions if one.parent},
    )
    indexes = [_global_index(table, name) for name in names] if names else [None, *table.global_indexes]
    histories = [await _read_history(cluster, caller, scope, index) for index in indexes]
    return await cluster.offload(build_report, scope, histories)


def _parse(body: Json) -> _Request:
    try:
        return _Request.model_validate(body)
    except ValidationError as error:
        first = error.errors()[0]
        raise validation(f"invalid parameter {first['loc'][0]!r:.100}: {first['msg']}") from None


def _global_index(table: TableInfo, name: str) -> IndexDefinition:
    indexes = {index.name: index for index in table.global_indexes}
    if name in indexes:
        return indexes[name]
    if table.index(name) in table.vector_indexes:
        raise validation(f"{name} is a vector index, which has no capacity units or recorded keys")
    if table.index(name) is not None:
        raise validation(f"{name} is a local index, which uses the capacity of its table")
    raise validation(f"table {table.name} has no global index {name!r}{did_you_mean(name, indexes)}")


async def _read_history(cluster: Cluster, caller: Caller, scope: ReportScope, index: IndexDefinition | None) -> History:
    table, settings = scope.table, scope.settings
    # Earlier minutes decide how much burst capacity was left, and how far an on-demand table had grown.
    earlier_s = settings.burst_s if capacity_of(table, index, is_write=True).provisioned else 2 * settings.peak_age_s
    minutes = await read_minutes(cluster, table, index, scope.start_ms - earlier_s * 1000, scope.end_ms + 1)
    try:
        require_keys(cluster.authorizer, caller, table, index)
        check_key(table)
    except DynamoError as error:
        return History(index=index, minutes=minutes, keys_error=error.message)
    keys = await read_keys(cluster, table, index, scope.start_ms, scope.end_ms + 1)
    return History(index=index, minutes=minutes, keys=keys)
