"""Converts the arguments of `aws_dynamodb_table` into a CreateTable request, as the AWS provider does. Pure."""

from collections.abc import Callable
from typing import Any, Final

from dynamo.requests.throughput import PAY_PER_REQUEST, PROVISIONED
from local.seed.definitions import Definition, check_names, define, region_name
from local.seed.model import Replicas
from local.seed.nodes import Node

# Arguments that are not evaluated: the settings that a seed does not apply, and Terraform's own.
SKIPPED: Final = frozenset({"point_in_time_recovery", "kms_key_arn", "region", "tags_all"})
_OWN: Final = {"count", "for_each", "depends_on", "provider", "lifecycle", "provisioner", "connection", "timeouts"}
IGNORED: Final = SKIPPED | _OWN
# The arguments of a call of the table module that are not settings of the table.
MODULE_OWN: Final = _OWN | {"source", "version", "providers", "create_table", "ignore_changes_global_secondary_index"}
_LIMITS: Final = {
    "on_demand_throughput": (
        "OnDemandThroughput",
        {"max_read_request_units": "MaxReadRequestUnits", "max_write_request_units": "MaxWriteRequestUnits"},
    ),
    "warm_throughput": (
        "WarmThroughput",
        {"read_units_per_second": "ReadUnitsPerSecond", "write_units_per_second": "WriteUnitsPerSecond"},
    ),
}
_KEYED: Final = ("name", "hash_key", "range_key", "read_capacity", "write_capacity", *_LIMITS)
_PROJECTION: Final = ("projection_type", "non_key_attributes")
_SOURCES: Final = (
    "import_table",
    "restore_backup_arn",
    "restore_date_time",
    "restore_source_name",
    "restore_source_table_arn",
    "restore_to_latest_time",
)
_SAME_IN_MODULE: Final = (
    *_KEYED,
    *_SOURCES,
    "billing_mode",
    "deletion_protection_enabled",
    "global_table_witness",
    "stream_enabled",
    "stream_view_type",
    "table_class",
    "tags",
)
# Maps each input of terraform-aws-modules/dynamodb-table to its path in the module's table resource.
MODULE_INPUTS: Final[dict[str, tuple[str, ...]]] = {name: (name,) for name in _SAME_IN_MODULE} | {
    "attributes": ("attribute",),
    "global_secondary_indexes": ("global_secondary_index",),
    "local_secondary_indexes": ("local_secondary_index",),
    "replica_regions": ("replica",),
    "server_side_encryption_enabled": ("server_side_encryption", "enabled"),
    "ttl_attribute_name": ("ttl", "attribute_name"),
    "ttl_enabled": ("ttl", "enabled"),
}


def read_table(table: Node, home: Callable[[set[str]], str]) -> Definition:
    """Convert a table resource's arguments, given as text, to a Definition. Raises CommandError.

    `home` is called with the regions of the table's replicas, and returns the table's own region.
    """
    check_names(table, {path[0] for path in MODULE_INPUTS.values()})
    for name in _SOURCES:
        if table[name].value not in (None, False, "", [], {}):
            raise table[name].refuse(
                "a seed cannot import or restore a table", "remove it, and put the items in a file"
            )
    mode = table["billing_mode"].value or PROVISIONED
    if mode not in (PROVISIONED, PAY_PER_REQUEST):
        raise table["billing_mode"].refuse(f"expected {PROVISIONED} or {PAY_PER_REQUEST}, got {mode!r}")
    attributes = {(one["name"].text(), one["type"].text()): one for one in _blocks(table["attribute"], "name", "type")}
    keys = _keys(table)
    local = _blocks(table["local_secondary_index"], "name", "range_key", *_PROJECTION)
    others = _blocks(table["global_secondary_index"], *_KEYED, "key_schema", *_PROJECTION)
    request = _throughput(table, mode) | {
        "TableName": table["name"].text(),
        "BillingMode": mode,
        "AttributeDefinitions": [{"AttributeName": name, "AttributeType": kind} for name, kind in attributes],
        "KeySchema": keys,
        "LocalSecondaryIndexes": [_index(one, [keys[0], _key(one["range_key"], "RANGE")]) for one in local] or None,
        "GlobalSecondaryIndexes": [_index(one, _keys(one)) | _throughput(one, mode) for one in others] or None,
        "TableClass": table["table_class"].value or None,
        "DeletionProtectionEnabled": table["deletion_protection_enabled"].flag() or None,
        "Tags": [{"Key": key, "Value": one.value} for key, one in table["tags"].members().items()] or None,
    }
    if table["stream_enabled"].flag():
        view = table["stream_view_type"].text().upper()
        request["StreamSpecification"] = {"StreamEnabled": True, "StreamViewType": view}
    if _block(table["server_side_encryption"], "enabled")["enabled"].flag():
        request["SSESpecification"] = {"Enabled": True}
    ttl = _block(table["ttl"], "enabled", "attribute_name")
    expiry = ttl["attribute_name"].text() if ttl["enabled"].flag() else ""
    if ttl["enabled"].flag() and not 1 <= len(expiry) <= 255:
        raise ttl["attribute_name"].refuse("expected 1 to 255 characters")
    return define(table.holding(request), ttl_attribute=expiry, replicas=_replicas(table, home))


def _blocks(node: Node, *names: str) -> list[Node]:
    blocks = [node] if isinstance(node.value, dict) else node.elements()
    for block in blocks if names else ():
        check_names(block, names)
    return blocks


def _block(node: Node, *names: str) -> Node:
    if len(blocks := _blocks(node, *names)) > 1:
        raise blocks[1].refuse("the block can appear only once")
    return blocks[0] if blocks else node.holding(None)


def _key(name: Node, kind: str) -> dict[str, str]:
    return {"AttributeName": name.text(), "KeyType": kind}


def _keys(node: Node) -> list[dict[str, str]]:
    if schema := _blocks(node["key_schema"], "attribute_name", "key_type"):
        return [_key(one["attribute_name"], one["key_type"].text()) for one in schema]
    return [_key(node["hash_key"], "HASH"), *([_key(node["range_key"], "RANGE")] if node["range_key"].value else [])]


def _index(index: Node, keys: list[dict[str, str]]) -> dict[str, Any]:
    attributes = list(dict.fromkeys(one.text() for one in index["non_key_attributes"].elements()))
    projection = {"ProjectionType": index["projection_type"].text(), "NonKeyAttributes": attributes or None}
    return {"IndexName": index["name"].text(), "KeySchema": keys, "Projection": projection}


def _throughput(node: Node, mode: str) -> dict[str, Any]:
    members: dict[str, Any] = {}
    for name, (member, units) in _LIMITS.items():
        limits = _block(node[name], *units).members()
        given = {units[key]: one.value for key, one in limits.items() if one.value not in (None, "0", "-1")}
        members[member] = given or None
    if mode == PROVISIONED:
        reads, writes = node["read_capacity"].value, node["write_capacity"].value
        if None in (reads, writes):
            raise node.refuse(f"read_capacity and write_capacity are required unless billing_mode is {PAY_PER_REQUEST}")
        members["ProvisionedThroughput"] = {"ReadCapacityUnits": reads, "WriteCapacityUnits": writes}
    return members


def _replicas(table: Node, home: Callable[[set[str]], str]) -> Replicas | None:
    if not (replicas := _blocks(table["replica"])):
        return None
    regions = [region_name(one["region_name"]) for one in replicas]
    witnesses = tuple(region_name(one["region_name"]) for one in _blocks(table["global_table_witness"]))
    is_strong = any(one["consistency_mode"].value == "STRONG" for one in replicas)
    return Replicas(tuple(dict.fromkeys([home({*regions, *witnesses}), *regions])), witnesses, is_strong)
