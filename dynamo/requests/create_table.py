"""The rules for CreateTable that the service model does not cover: key schema, indexes and billing.

Invariant: a request for an unsupported feature is rejected with the feature's name, and never silently ignored.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

from dynamo.errors import DynamoError, invalid_parameter, validation
from dynamo.indexes import IndexKind
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.limits import GLOBAL_INDEXES_MAX, KEY_ATTRIBUTE_NAME_BYTES_MAX, LOCAL_INDEXES_MAX
from dynamo.requests import throughput
from dynamo.requests.encryption import requested_key
from dynamo.requests.indexes import (
    FIRST_NOT_HASH,
    SAME_NAME,
    SECOND_NOT_RANGE,
    IndexRequest,
    check_global_keys,
    check_local_keys,
    check_projected_sum,
    check_projection,
    definitions_of,
    index_request,
    undefined_keys,
)
from dynamo.requests.resource_policy import canonical_policy
from dynamo.requests.tags import check_tags
from dynamo.requests.vector_indexes import parse_vector_indexes

# Members that are stored with the table exactly as the client sent them.
_SETTINGS: Final = ("BillingMode", "ProvisionedThroughput", "Tags", "TableClass", "DeletionProtectionEnabled")
# Members that are stored with the table unless they are empty.
_STRUCTURES: Final = ("OnDemandThroughput", "WarmThroughput")
_MULTI_ACCOUNT_MEMBERS: Final = ("GlobalTableSourceArn", "GlobalTableSettingsReplicationMode")


@dataclass(frozen=True, slots=True)
class CreateTableRequest:
    """A validated CreateTable request.

    `settings` holds the members that are stored with the table, as JSON values. `policy` is the canonical
    ResourcePolicy. In `indexes`, local indexes come first.
    """

    name: str
    key_schema: KeySchema
    billing_mode: str
    indexes: tuple[IndexRequest, ...]
    settings: dict[str, Any]
    policy: str | None
    # The StreamSpecification, or None if the table has no stream.
    stream: dict[str, Any] | None
    # The id, ARN or alias of the KMS key, or empty for the AWS owned key.
    key_id: str


def parse_create_table(body: dict[str, Any]) -> CreateTableRequest:
    """Parse a CreateTable body that has passed model validation. Raises ValidationException."""
    refuse_unsupported(body)
    billing_mode = body.get("BillingMode", throughput.PROVISIONED)
    throughput.check_table_throughput(body.get("ProvisionedThroughput"), billing_mode)
    key_schema = _parse_key_schema(body)
    indexes = _parse_indexes(body, key_schema, billing_mode)
    throughput.check_on_demand(body.get("OnDemandThroughput"), billing_mode)
    throughput.check_initial_warm(body.get("WarmThroughput"), body.get("ProvisionedThroughput"), billing_mode)
    stream = body.get("StreamSpecification", {})
    _check_stream(stream)
    check_tags(body.get("Tags", []))
    policy = body.get("ResourcePolicy")
    settings = {name: body[name] for name in _SETTINGS if name in body}
    return CreateTableRequest(
        name=body["TableName"],
        key_schema=key_schema,
        billing_mode=billing_mode,
        indexes=indexes,
        settings=settings | {name: body[name] for name in _STRUCTURES if body.get(name)},
        policy=None if policy is None else canonical_policy(policy),
        stream=stream if stream.get("StreamEnabled") else None,
        key_id=requested_key(body.get("SSESpecification", {})),
    )


def _parse_key_schema(body: dict[str, Any]) -> KeySchema:
    elements = body["KeySchema"]
    defined = {definition["AttributeName"]: definition["AttributeType"] for definition in body["AttributeDefinitions"]}
    names = [element["AttributeName"] for element in elements]
    if len(names) > len(body["AttributeDefinitions"]):
        raise validation("Invalid KeySchema: Some index key attribute have no definition")
    if any(name not in defined for name in names):
        raise undefined_keys(names, _defined_names(body))
    if len(names) == 2 and names[0] == names[1]:
        raise validation(SAME_NAME)
    if elements[0]["KeyType"] != "HASH":
        raise validation(FIRST_NOT_HASH)
    if len(elements) == 2 and elements[1]["KeyType"] != "RANGE":
        raise validation(SECOND_NOT_RANGE)
    definitions_of(body["AttributeDefinitions"])
    # Extra definitions are allowed only if there are indexes that could use them.
    has_indexes = any(_INDEX_MEMBERS.keys() & body.keys()) or "VectorIndexes" in body
    if len(names) != len(body["AttributeDefinitions"]) and not has_indexes:
        raise invalid_parameter(
            "Number of attributes in KeySchema does not exactly match number of attributes defined in "
            "AttributeDefinitions"
        )
    # The model limits characters, not bytes. The message is DynamoDB Local's, because DynamoDB's was not recorded.
    if any(len(name.encode()) > KEY_ATTRIBUTE_NAME_BYTES_MAX for name in names):
        raise validation("Attribute name size has exceeded the maximum size")
    partition, *rest = (KeyAttribute(name, defined[name]) for name in names)
    return KeySchema(partition, rest[0] if rest else None)


_INDEX_MEMBERS: Final = {
    "LocalSecondaryIndexes": IndexKind.LOCAL,
    "GlobalSecondaryIndexes": IndexKind.GLOBAL,
}


def _parse_indexes(body: dict[str, Any], key_schema: KeySchema, billing_mode: str) -> tuple[IndexRequest, ...]:
    defined = _defined_names(body)
    listed = [(kind, index) for member, kind in _INDEX_MEMBERS.items() for index in body.get(member, ())]
    for member in (*_INDEX_MEMBERS, "VectorIndexes"):
        if body.get(member) == []:
            raise invalid_parameter(f"List of {member} is empty")
    if "LocalSecondaryIndexes" in body and key_schema.sort is None:
        raise invalid_parameter(
            "Table KeySchema does not have a range key, which is required when specifying a LocalSecondaryIndex"
        )
    for kind, index in listed:
        if kind is IndexKind.LOCAL:
            check_local_keys(index, key_schema, defined)
        else:
            check_global_keys(index, defined)
    definitions, vector_members = definitions_of(body["AttributeDefinitions"]), body.get("VectorIndexes", ())
    vector_indexes = parse_vector_indexes(vector_members, key_schema, definitions, billing_mode)
    every = [*listed, *[(None, index) for index in vector_members]]
    _check_all_used(defined, key_schema, [index for _, index in every])
    _check_each(every, billing_mode)
    return (*[index_request(kind, index, definitions) for kind, index in listed], *vector_indexes)


def _check_all_used(defined: Sequence[str], key_schema: KeySchema, indexes: Sequence[dict[str, Any]]) -> None:
    used = [*key_schema.names]
    for index in indexes:
        used += [element["AttributeName"] for element in index.get("KeySchema") or index.get("SearchSchema", ())]
    used = list(dict.fromkeys(used))
    if any(name not in used for name in defined):
        raise invalid_parameter(
            f"Some AttributeDefinitions are not used. AttributeDefinitions: [{', '.join(defined)}], "
            f"keys used: [{', '.join(used)}]"
        )


def _check_each(listed: Sequence[tuple[IndexKind | None, dict[str, Any]]], billing_mode: str) -> None:
    """Check each index's projection, throughput and name, then the table's limits. A vector index has no kind."""
    names: set[str] = set()
    for kind, index in listed:
        check_projection(index["Projection"])
        if kind is IndexKind.GLOBAL:
            provisioned = index.get("ProvisionedThroughput")
            throughput.check_index_throughput(index, billing_mode)
            throughput.check_on_demand(index.get("OnDemandThroughput"), billing_mode, index["IndexName"])
            warm = index.get("WarmThroughput")
            throughput.check_initial_warm(warm, provisioned, billing_mode, index["IndexName"])
        if index["IndexName"] in names:
            raise invalid_parameter(f"Duplicate index name: {index['IndexName']}")
        names.add(index["IndexName"])
    kinds = [kind for kind, _ in listed]
    if kinds.count(IndexKind.LOCAL) > LOCAL_INDEXES_MAX:
        raise invalid_parameter(f"Number of LocalSecondaryIndexes exceeds per-table limit of {LOCAL_INDEXES_MAX}")
    if kinds.count(IndexKind.GLOBAL) > GLOBAL_INDEXES_MAX:
        raise invalid_parameter(f"GlobalSecondaryIndex count exceeds the per-table limit of {GLOBAL_INDEXES_MAX}")
    check_projected_sum(index["Projection"] for _, index in listed)


def _defined_names(body: dict[str, Any]) -> list[str]:
    return [definition["AttributeName"] for definition in body["AttributeDefinitions"]]


def _check_stream(stream: dict[str, Any]) -> None:
    if stream.get("StreamEnabled"):
        if "StreamViewType" not in stream:
            raise invalid_parameter("Table is being created with a stream enabled, UpdateViewType is required")
    elif "StreamViewType" in stream:
        raise invalid_parameter("Table is being created with a stream disabled, UpdateViewType should not be specified")


def refuse_unsupported(body: dict[str, Any]) -> None:
    """Raise ValidationException if a CreateTable request asks for a feature that Trizone does not support."""
    for member in _MULTI_ACCOUNT_MEMBERS:
        if member in body:
            raise unsupported(f"Multi-account global tables ({member})")


def unsupported(what: str) -> DynamoError:
    return validation(f"{what}: not supported by this version of Trizone")
