"""Builds a TableDescription from a table's catalog entry, its counts and the current time."""

from typing import Any, Final

import orjson

from dynamo.arns import table_arn
from dynamo.indexes import IndexDefinition, IndexKind, IndexState
from dynamo.requests.throughput import PAY_PER_REQUEST, PROVISIONED, initial_warm
from dynamo.requests.update_table import SETTINGS_REPLICATION
from dynamo.requests.vector_indexes import vector_members
from dynamo.streams.names import stream_arn
from router.operations.call import Counts, ItemCounts
from router.operations.replicas.descriptions import describe_regions
from router.operations.throughput_changes import HISTORY, decreases_today
from topology.catalog.tables import ACTIVE, CREATING, TableInfo
from topology.status.table_status import INACCESSIBLE, table_status
from wire import catalog_pb2 as pb

_NOTHING: Final = ItemCounts(0, 0)
_UNCOUNTED: Final[Counts] = {}

# Internal keys of a table's settings, holding the times of changes in milliseconds since the epoch.
LAST_ON_DEMAND_MS = "LastUpdateToPayPerRequestMs"
LAST_TABLE_CLASS_MS = "LastTableClassUpdateMs"
PREVIOUS_TABLE_CLASS_MS = "PreviousTableClassUpdateMs"

_OMITTED_WHEN_DELETED = frozenset(
    {
        "AttributeDefinitions",
        "KeySchema",
        "CreationDateTime",
        "WarmThroughput",
        "LocalSecondaryIndexes",
        "GlobalSecondaryIndexes",
        "VectorIndexes",
    }
)

_SHOWN_STATES = {
    IndexState.CREATING: "CREATING",
    IndexState.BACKFILLING: "CREATING",
    IndexState.ACTIVE: "ACTIVE",
    IndexState.DELETING: "DELETING",
}


def billing_mode(settings: dict[str, Any]) -> str:
    return str(settings.get("BillingMode", PROVISIONED))


def describe(
    table: TableInfo, now_ms: int, status: str | None = None, *, counts: Counts = _UNCOUNTED
) -> dict[str, Any]:
    """Return a TableDescription. `status` overrides the catalog's, so that CreateTable can report CREATING."""
    counted = counts.get(table.table_id, _NOTHING)
    settings = table.settings
    mode = billing_mode(settings)
    description: dict[str, Any] = {
        "AttributeDefinitions": _attribute_definitions(table),
        "TableName": table.name,
        "KeySchema": table.key_schema.key_schema_json(),
        "TableStatus": status or table_status(table),
        "CreationDateTime": table.created_at_ms / 1000,
        "ProvisionedThroughput": _throughput(settings, now_ms),
        "TableSizeBytes": counted.size_bytes,
        "ItemCount": counted.items,
        "TableArn": table_arn(table.region, table.name),
        "TableId": table.uuid,
        "DeletionProtectionEnabled": settings.get("DeletionProtectionEnabled", False),
    }
    if LAST_ON_DEMAND_MS in settings:
        description["BillingModeSummary"] = {
            "BillingMode": mode,
            "LastUpdateToPayPerRequestDateTime": settings[LAST_ON_DEMAND_MS] / 1000,
        }
    if "TableClass" in settings:
        description["TableClassSummary"] = {"TableClass": settings["TableClass"]}
        if LAST_TABLE_CLASS_MS in settings:
            description["TableClassSummary"]["LastUpdateDateTime"] = settings[LAST_TABLE_CLASS_MS] / 1000
    if "RestoreSummary" in settings:
        description["RestoreSummary"] = settings["RestoreSummary"] | {"RestoreInProgress": table.state == CREATING}
    description |= {name: settings[name] for name in ("StreamSpecification", SETTINGS_REPLICATION) if name in settings}
    if label := settings.get("LatestStreamLabel"):
        description |= {"LatestStreamLabel": label, "LatestStreamArn": stream_arn(table.region, table.name, label)}
    if settings.get("OnDemandThroughput"):
        description["OnDemandThroughput"] = settings["OnDemandThroughput"]
    # DynamoDB's CreateTable response has WarmThroughput only if the request had it.
    if status != "CREATING" or "WarmThroughput" in settings:
        description["WarmThroughput"] = warm_throughput(settings, mode) | {"Status": _warm_status(status)}
    _add_indexes(description, table, mode, now_ms, status)
    _add_counts(description, table, counts)
    return description | describe_regions(table) | _describe_encryption(table)


def _describe_encryption(table: TableInfo) -> dict[str, Any]:
    """Return SSEDescription and ArchivalSummary. A table that uses the AWS owned key has neither."""
    if table.key is None:
        return {}
    status = "ENABLED" if table.encryption == pb.ENCRYPTED else "UPDATING"
    shown: dict[str, Any] = {"SSEDescription": {"Status": status, "SSEType": "KMS", "KMSMasterKeyArn": table.key.arn}}
    if (problem := table.key_problem) is None:
        return shown
    shown["SSEDescription"]["InaccessibleEncryptionDateTime"] = problem.since_ms / 1000
    if problem.archival != pb.NOT_ARCHIVED:
        shown["ArchivalSummary"] = {
            "ArchivalDateTime": problem.archived_at_ms / 1000,
            "ArchivalReason": INACCESSIBLE,
            "ArchivalBackupArn": f"{table_arn(table.region, table.name)}/backup/{problem.backup_id}",
        }
    return shown


def describe_deleted(table: TableInfo, now_ms: int, counts: Counts) -> dict[str, Any]:
    """Return the TableDescription for DeleteTable, which omits the schema and indexes, as in DynamoDB."""
    description = describe(table, now_ms, "DELETING", counts=counts)
    return {name: value for name, value in description.items() if name not in _OMITTED_WHEN_DELETED}


def _warm_status(status: str | None) -> str:
    """Return the Status of WarmThroughput, which is UPDATING while the table is being created."""
    return "UPDATING" if status == "CREATING" else "ACTIVE"


def warm_throughput(settings: dict[str, Any], mode: str) -> dict[str, int]:
    """Return the WarmThroughput of a table or index: the higher of its requested value and its baseline."""
    initial = initial_warm(None if mode == PAY_PER_REQUEST else settings.get("ProvisionedThroughput"))
    raised: dict[str, int] = settings.get("WarmThroughput", {})
    return {name: max(value, raised.get(name, 0)) for name, value in initial.items()}


def index_settings(index: IndexDefinition) -> dict[str, Any]:
    settings: dict[str, Any] = orjson.loads(index.settings_json) if index.settings_json else {}
    return settings


def _attribute_definitions(table: TableInfo) -> list[dict[str, str]]:
    return [{"AttributeName": name, "AttributeType": kind} for name, kind in sorted(table.attribute_types.items())]


def _throughput(settings: dict[str, Any], now_ms: int) -> dict[str, Any]:
    units = settings.get("ProvisionedThroughput", {})
    history = settings.get(HISTORY, {})
    shown: dict[str, Any] = {
        "NumberOfDecreasesToday": decreases_today(history, now_ms),
        "ReadCapacityUnits": units.get("ReadCapacityUnits", 0),
        "WriteCapacityUnits": units.get("WriteCapacityUnits", 0),
    }
    for member, name in (("LastIncreaseDateTime", "LastIncreaseMs"), ("LastDecreaseDateTime", "LastDecreaseMs")):
        if name in history:
            shown[member] = history[name] / 1000
    return shown


def _add_indexes(description: dict[str, Any], table: TableInfo, mode: str, now_ms: int, status: str | None) -> None:
    local = [_index(table, index) for index in table.local_indexes]
    if local:
        description["LocalSecondaryIndexes"] = local
    indexes = [_global_index(table, index, mode, now_ms, status) for index in table.global_indexes]
    if indexes:
        description["GlobalSecondaryIndexes"] = indexes
    if table.vector_indexes:
        description["VectorIndexes"] = [_index(table, index) | _status(table, index) for index in table.vector_indexes]


def _add_counts(description: dict[str, Any], table: TableInfo, counts: Counts) -> None:
    ids = {index.name: index.index_id for index in table.indexes}
    for member in ("LocalSecondaryIndexes", "GlobalSecondaryIndexes", "VectorIndexes"):
        for shown in description.get(member, ()):
            counted = counts.get(ids[shown["IndexName"]], _NOTHING)
            shown |= {"IndexSizeBytes": counted.size_bytes, "ItemCount": counted.items}


def _index(table: TableInfo, index: IndexDefinition) -> dict[str, Any]:
    partition = (table.key_schema.partition,) if index.kind is IndexKind.LOCAL else index.partition
    roles = [("HASH", partition), ("RANGE", index.sort)]
    keys = [
        {"AttributeName": attribute.name, "KeyType": role} for role, attributes in roles for attribute in attributes
    ]
    return {
        "IndexName": index.name,
        **({"KeySchema": keys} if index.vector is None else vector_members(index.vector)),
        "Projection": index_settings(index).get("Projection", {"ProjectionType": "ALL"}),
        "IndexArn": f"{table_arn(table.region, table.name)}/index/{index.name}",
    }


def _status(table: TableInfo, index: IndexDefinition) -> dict[str, Any]:
    shown: dict[str, Any] = {"IndexStatus": _SHOWN_STATES[index.state]}
    # An index that was created together with its table never reports Backfilling.
    if table.state == ACTIVE and index.state in (IndexState.CREATING, IndexState.BACKFILLING):
        shown["Backfilling"] = index.state is IndexState.BACKFILLING
    return shown


def _global_index(
    table: TableInfo, index: IndexDefinition, mode: str, now_ms: int, status: str | None
) -> dict[str, Any]:
    settings = index_settings(index)
    shown = _index(table, index) | _status(table, index)
    shown["ProvisionedThroughput"] = _throughput(settings, now_ms)
    if settings.get("OnDemandThroughput"):
        shown["OnDemandThroughput"] = settings["OnDemandThroughput"]
    if status != "CREATING" or "WarmThroughput" in settings:
        shown["WarmThroughput"] = warm_throughput(settings, mode) | {"Status": _warm_status(status)}
    return shown
