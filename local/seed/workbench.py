"""The tables and sample data of a NoSQL Workbench model. Pure."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from dynamo.requests.throughput import PAY_PER_REQUEST, PROVISIONED
from local.seed.definitions import Definition, check_names, checked_member, define
from local.seed.nodes import Node

_ROLES: Final = {"PartitionKey": "HASH", "SortKey": "RANGE"}
# Workbench's default for a provisioned table.
_DEFAULT_THROUGHPUT: Final = {"ReadCapacityUnits": "5", "WriteCapacityUnits": "5"}


def is_model(record: dict[str, Any]) -> bool:
    tables = record.get("DataModel")
    return isinstance(tables, list) and (
        "ModelMetadata" in record or any(isinstance(table, dict) and "KeyAttributes" in table for table in tables)
    )


def read_model(model: Node) -> Iterator[Definition]:
    """Yield each table of the model, with its own items and the items of its facets. Raises CommandError."""
    for table in model["DataModel"].elements():
        items = [item for part in (table, *table["TableFacets"].elements()) for item in part["TableData"].elements()]
        capacity = table["ProvisionedCapacitySettings"].members() if table["BillingMode"].value == PROVISIONED else {}
        scaling = [setting for name, setting in capacity.items() if name.startswith("AutoScaling")]
        yield replace(define(table.holding(_request(table))), items=items, skipped=scaling)


def _request(table: Node) -> dict[str, Any]:
    types: dict[str, str] = {}
    mode = table["BillingMode"].value or PAY_PER_REQUEST
    throughput = None
    if mode == PROVISIONED:
        units = table["ProvisionedCapacitySettings"]["ProvisionedThroughput"]
        throughput = checked_member(units, "ProvisionedThroughput") if units.value else _DEFAULT_THROUGHPUT
    keys = _key_schema(table["KeyAttributes"], types)
    indexes = [
        {
            "IndexName": index["IndexName"].text(),
            "KeySchema": _key_schema(index["KeyAttributes"], types),
            "Projection": _projection(index["Projection"]),
            "ProvisionedThroughput": throughput,
        }
        for index in table["GlobalSecondaryIndexes"].elements()
    ]
    return {
        "TableName": table["TableName"].text(),
        "KeySchema": keys,
        "AttributeDefinitions": [{"AttributeName": name, "AttributeType": kind} for name, kind in types.items()],
        "GlobalSecondaryIndexes": indexes or None,
        "BillingMode": mode,
        "ProvisionedThroughput": throughput,
    }


def _key_schema(keys: Node, types: dict[str, str]) -> list[dict[str, str]]:
    """Return the KeySchema for `keys`, and add the types of its attributes to `types`."""
    check_names(keys, _ROLES)
    if not keys["PartitionKey"].value:
        raise keys.refuse("PartitionKey is required")
    schema = []
    for member, role in _ROLES.items():
        if not (key := keys[member]).value:
            continue
        # The key of an index can have several attributes.
        for attribute in key.elements() if isinstance(key.value, list) else [key]:
            name, kind = attribute["AttributeName"].text(), attribute["AttributeType"].text()
            if kind not in ("S", "N", "B"):
                raise attribute["AttributeType"].refuse(f"a key must have the type S, N or B, got {kind!r}")
            if types.setdefault(name, kind) != kind:
                raise attribute.refuse(f"{name!r} has the type {kind} here, but {types[name]} in another key")
            schema.append({"AttributeName": name, "KeyType": role})
    return schema


def _projection(projection: Node) -> dict[str, Any]:
    kind = projection["ProjectionType"].value or "ALL"
    # Workbench may keep NonKeyAttributes after the projection type was changed from INCLUDE.
    included = projection["NonKeyAttributes"].value if kind == "INCLUDE" else None
    return {"ProjectionType": kind, "NonKeyAttributes": included}
