"""Validates CreateTable requests and DescribeTable responses as the router would, and builds their tables. Pure."""

import re
from collections.abc import Callable, Collection
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import Any, Final

from dynamo.errors import DynamoError
from dynamo.indexes import IndexKind
from dynamo.requests import CreateTableRequest, parse_create_table, validator_for
from dynamo.requests.model import Shape, input_shape
from dynamo.requests.replica_updates import parse_replica_updates, strong_consistency_error
from dynamo.requests.throughput import PAY_PER_REQUEST, PROVISIONED, UNITS
from local.seed.model import Replicas, SeedTable
from local.seed.nodes import Node
from runtime.spelling import did_you_mean
from topology.settings.regions import REGION_NAME, REGION_NAME_RULE

_WHOLE_NUMBER: Final = re.compile(r"(-?[0-9]{1,19})(?:\.0{1,2})?")
_WRAPPERS: Final = ("Table", "TableDescription")
_DESCRIBED: Final = ("TableName", "AttributeDefinitions", "KeySchema", "StreamSpecification")
_DESCRIBED_INDEX: Final = ("IndexName", "KeySchema", "Projection")
_VECTOR_INDEX: Final = ("IndexName", "VectorAttribute", "Dimensions", "DistanceFunction", "SearchSchema", "Projection")
NOT_APPLIED: Final = "a seed does not apply this setting"

# Is given each object of a request, and the names that its members may have.
NameCheck = Callable[[Node, Collection[str]], None]


@dataclass(frozen=True, slots=True)
class Definition:
    """A validated table, with the alias and the items that its file provides."""

    table: SeedTable
    parsed: CreateTableRequest
    # The table's logical id in a template. An item file may be named after it.
    alias: str = ""
    # Items in DynamoDB JSON or plain JSON, and files with more of them.
    items: list[Node] = field(default_factory=list)
    item_files: list[Path] = field(default_factory=list)
    # The settings that are not applied. Each gets a warning.
    skipped: list[Node] = field(default_factory=list)


def check_names(node: Node, known: Collection[str]) -> None:
    """Raise CommandError for a member that is not `known`. Ignoring a typo would create a different table."""
    for name, member in node.members().items():
        if name not in known:
            raise member.refuse(f"unknown property{did_you_mean(name, known)}")


def define(
    request: Node, *, ttl_attribute: str = "", replicas: Replicas | None = None, check: NameCheck = check_names
) -> Definition:
    """Validate a CreateTable request, whose numbers and booleans may be strings. Raises CommandError."""
    body = _typed(request, _create_table_shape(), check)
    replicas = replicas or Replicas()
    try:
        body = validator_for("CreateTable").validate(body)
        parsed = parse_create_table(body)
        _check_replicas(replicas, parsed, ttl_attribute)
    except DynamoError as error:
        if "'tableName'" in error.message or error.message.startswith("TableName"):
            raise request["TableName"].refuse(error.message) from error
        raise request.refuse(f"table {body['TableName']!r}: {error.message}") from error
    if parsed.name.startswith("arn:"):
        raise request["TableName"].refuse("expected the name of a table, not an ARN")
    if parsed.key_id:
        # Use the default key, because the user's KMS key exists only in their AWS account.
        body["SSESpecification"] = {"Enabled": True}
    skipped = [request["SSESpecification"]["KMSMasterKeyId"]] if parsed.key_id else []
    return Definition(SeedTable(body, request.where, ttl_attribute, replicas), parsed, skipped=skipped)


def _check_replicas(replicas: Replicas, table: CreateTableRequest, ttl_attribute: str) -> None:
    if not replicas.is_strong:
        return
    if ttl_attribute:
        raise strong_consistency_error("Time To Live is not supported")
    if any(index.kind is IndexKind.LOCAL for index in table.indexes):
        raise strong_consistency_error("Local secondary indexes are not supported")
    if len(replicas.regions) < 2:
        raise strong_consistency_error("Unsupported replica count")
    parse_replica_updates(replica_updates(replicas, replicas.regions[1:]))


def replica_updates(replicas: Replicas, regions: Collection[str]) -> dict[str, Any]:
    """Return the members of an UpdateTable request that adds replicas in `regions`."""
    updates: dict[str, Any] = {"ReplicaUpdates": [{"Create": {"RegionName": name}} for name in regions]}
    if replicas.is_strong:
        updates["MultiRegionConsistency"] = "STRONG"
    if replicas.witnesses:
        updates["GlobalTableWitnessUpdates"] = [{"Create": {"RegionName": name}} for name in replicas.witnesses]
    return updates


def region_name(node: Node) -> str:
    """Validate and return the name of a replica's region. Raises CommandError."""
    if not REGION_NAME.fullmatch(name := node.text()):
        raise node.refuse(f"the region {name!r} must be {REGION_NAME_RULE}")
    return name


@cache
def _create_table_shape() -> Shape:
    return input_shape("CreateTable")


def checked_member(node: Node, name: str) -> Any:
    """Return the node's value after checking it against the CreateTable member `name`. Raises CommandError."""
    _typed(node, next(member.shape for member in _create_table_shape().members if member.name == name))
    return node.value


def _typed(node: Node, shape: Shape, check: NameCheck = check_names) -> Any:
    """Return the node's value, converted to the JSON types that `shape` requires."""
    if shape.kind == "Structure":
        check(node, [member.name for member in shape.members])
        for member in shape.members:
            if member.required and node[member.name].value is None:
                raise node.refuse(f"{member.name} is required")
        given = [member for member in shape.members if node[member.name].value is not None]
        return {member.name: _typed(node[member.name], member.shape, check) for member in given}
    if shape.kind == "List":
        assert shape.element is not None
        return [_typed(element, shape.element, check) for element in node.elements()]
    if shape.kind == "Boolean":
        return node.flag()
    text = node.text()
    if shape.kind in ("Integer", "Long"):
        if not (number := _WHOLE_NUMBER.fullmatch(text)):
            raise node.refuse(f"expected a whole number, got {text!r}")
        return int(number[1])
    if shape.enum and text not in shape.enum:
        raise node.refuse(f"expected one of {', '.join(shape.enum)}, got {text!r}")
    return text


def is_table(record: dict[str, Any]) -> bool:
    """Whether a record is a CreateTable request or a table's description."""
    tables = [record, *(record[name] for name in _WRAPPERS if isinstance(record.get(name), dict))]
    return any(isinstance(table.get(name), list) for table in tables for name in ("KeySchema", "AttributeDefinitions"))


def read_table(record: Node) -> Definition:
    """Convert a record that `is_table` has accepted to a Definition. Raises CommandError."""
    for name in _WRAPPERS:
        if isinstance(record[name].value, dict):
            return _read_description(record[name])
    is_description = any(name in record.value for name in ("TableStatus", "TableArn", "CreationDateTime"))
    if is_description:
        return _read_description(record)
    if (ttl := record["TimeToLiveSpecification"]).value is not None:
        raise ttl.refuse("CreateTable has no such member", "define the table in a CloudFormation template instead")
    return define(record)


def _read_description(table: Node) -> Definition:
    has_units = table["ProvisionedThroughput"]["ReadCapacityUnits"].value not in (None, "0")
    mode = table["BillingModeSummary"]["BillingMode"].value or (PROVISIONED if has_units else PAY_PER_REQUEST)

    def picked(node: Node, names: Collection[str]) -> dict[str, Any]:
        return {name: node[name].value for name in names}

    def throughput(node: Node) -> dict[str, Any]:
        if mode == PROVISIONED:
            return {"ProvisionedThroughput": picked(node["ProvisionedThroughput"], UNITS)}
        limits = {name: one.value for name, one in node["OnDemandThroughput"].members().items() if one.value != "-1"}
        return {"OnDemandThroughput": limits or None}

    local = [picked(index, _DESCRIBED_INDEX) for index in table["LocalSecondaryIndexes"].elements()]
    others = [picked(one, _DESCRIBED_INDEX) | throughput(one) for one in table["GlobalSecondaryIndexes"].elements()]
    request = picked(table, (*_DESCRIBED, "DeletionProtectionEnabled")) | throughput(table)
    request |= {
        "BillingMode": mode,
        "LocalSecondaryIndexes": local or None,
        "GlobalSecondaryIndexes": others or None,
        "VectorIndexes": [picked(index, _VECTOR_INDEX) for index in table["VectorIndexes"].elements()] or None,
        "TableClass": table["TableClassSummary"]["TableClass"].value,
        "SSESpecification": {"Enabled": True} if table["SSEDescription"]["SSEType"].value == "KMS" else None,
    }
    regions = [region_name(replica["RegionName"]) for replica in table["Replicas"].elements()]
    arn = str(table["TableArn"].value).split(":")
    if regions and len(arn) > 3:
        # Add the table's own region, because a description may list only the other regions.
        regions.append(region_name(table["TableArn"].holding(arn[3])))
    witnesses = tuple(region_name(witness["RegionName"]) for witness in table["GlobalTableWitnesses"].elements())
    is_strong = table["MultiRegionConsistency"].value == "STRONG"
    defined = define(table.holding(request), replicas=Replicas(tuple(dict.fromkeys(regions)), witnesses, is_strong))
    return replace(defined, skipped=[key] if (key := table["SSEDescription"]["KMSMasterKeyArn"]).value else [])
