"""Shows and sets the throttling switches for console.throttling. Invalid requests raise DynamoError."""

from typing import Final

from dynamo.errors import validation
from runtime.json_type import Json
from runtime.spelling import did_you_mean
from services.jobs.cluster import Cluster
from topology.catalog.tables import DELETING, SYSTEM_REGION, TableInfo
from topology.catalog.throttling import LEFT_UNITS_MAX, Switches
from wire import catalog_pb2 as pb

_STATES: Final = ("on", "off", "default")
_MEMBERS: Final[dict[str, tuple[type, ...]]] = {
    **dict.fromkeys(("state", "table", "region", "index"), (str,)),
    **dict.fromkeys(("frozen", "keep_tables"), (bool,)),
    "left": (int, float),
}


async def describe_throttling(cluster: Cluster) -> Json:
    """Return the cluster's default throttling switch as `on`, and the tables that differ from it as `tables`."""
    await cluster.confirm()
    return _report(cluster)


async def set_throttling(cluster: Cluster, request: Json, own_region: str) -> Json:
    """Set the throttling `state` of one `table`, or of the cluster. Returns the report of `describe_throttling`.

    The state `default` removes an earlier override. Setting the cluster's state also removes the tables' overrides,
    unless `keep_tables` is set.
    """
    given = checked_request(request)
    await cluster.confirm()
    entry = pb.Throttling(
        is_on=given["state"] == "on",
        inherits=given["state"] == "default",
        since_ms=cluster.clock.wall_ms(),
        left=given.get("left"),
        is_frozen=given.get("frozen", False),
    )
    if "table" in given:
        table = find_table(cluster, given.get("region") or own_region, given["table"])
        entry.table_id = table.table_id
        entry.index_id = _index_id(table, given["index"]) if "index" in given else 0
    setting, keeps_tables = cluster.settings.capacity.throttling, given.get("keep_tables", False)
    command = pb.SetThrottling(entry=entry, setting=setting, keeps_tables=keeps_tables)
    if (await cluster.command(pb.CatalogCommand(set_throttling=command))).outcome != pb.CATALOG_OK:
        raise validation("the table or index was not found, because it has just been deleted")
    return _report(cluster)


def checked_request(request: Json) -> Json:
    """Validate a request, and return its non-null fields."""
    given = {name: value for name, value in request.items() if value is not None}
    for name, value in given.items():
        if name not in _MEMBERS:
            raise validation(f"unknown member {name!r}; expected {', '.join(_MEMBERS)}")
        if type(value) not in _MEMBERS[name]:
            raise validation(f"{name} must be of type {_MEMBERS[name][-1].__name__}, not {value!r}")
    if given.get("state") not in _STATES:
        raise validation("state must be on, off or default")
    if "left" not in given:
        if given.get("frozen") or "index" in given:
            raise validation(f"{'frozen' if given.get('frozen') else 'index'} requires left")
    elif not 0 <= given["left"] <= LEFT_UNITS_MAX:
        raise validation(f"left must be a number from 0 to {LEFT_UNITS_MAX}")
    elif given["state"] != "on" or "table" not in given:
        raise validation("left requires a table whose throttling is being turned on")
    return given


def find_table(cluster: Cluster, region: str, name: str) -> TableInfo:
    """Look up a table that a user has named. If it is missing, the error suggests another name or region."""
    tables = cluster.copy.tables
    usable = [key for key, table in tables.by_name.items() if key[0] != SYSTEM_REGION and table.state != DELETING]
    if (region, name) in usable:
        return tables.by_name[region, name]
    elsewhere = sorted(other for other, known in usable if known == name)
    nearest = did_you_mean(name, [known for other, known in usable if other == region])
    note = f", but it exists in {elsewhere[0]}" if elsewhere else nearest
    raise validation(f"table {name!r} not found in {region}{note}")


def _index_id(table: TableInfo, name: str) -> int:
    index = table.index(name)
    if index is None:
        nearest = did_you_mean(name, [one.name for one in table.global_indexes])
        raise validation(f"index {name!r} not found in table {table.name}{nearest}")
    if index.vector is not None:
        raise validation(f"{name} is a vector index, which has no capacity units; omit the index")
    if index not in table.global_indexes:
        raise validation(f"{name} is a local index, which uses the capacity of its table; omit the index")
    return index.index_id


def _report(cluster: Cluster) -> Json:
    switches = Switches(cluster.copy.catalog, setting=cluster.settings.capacity.throttling)
    rows = [_row(cluster.copy.tables.by_id[table_id], entry) for table_id, entry in switches.exceptions().items()]
    return {"on": switches.default.is_on, "tables": sorted(rows, key=lambda row: (row["region"], row["table"]))}


def _row(table: TableInfo, entry: pb.Throttling) -> Json:
    return {
        "region": table.region,
        "table": table.name,
        "on": entry.is_on,
        "left": entry.left if entry.HasField("left") else None,
        "frozen": entry.is_frozen,
        "index": next((index.name for index in table.indexes if index.index_id == entry.index_id), None),
    }
