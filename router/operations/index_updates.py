"""Validates and plans UpdateTable's changes to global and vector indexes. One index is created or deleted at a time."""

from collections.abc import Mapping
from typing import Any

from dynamo.errors import (
    DynamoError,
    invalid_parameter,
    limit_exceeded,
    resource_in_use,
    resource_not_found,
    validation,
)
from dynamo.indexes import IndexDefinition, IndexKind, IndexState
from dynamo.limits import CAPACITY_UNITS_MAX, GLOBAL_INDEXES_MAX, VECTOR_INDEXES_MAX
from dynamo.requests import throughput
from dynamo.requests.indexes import (
    Definitions,
    check_global_keys,
    check_projected_sum,
    check_projection,
    definitions_of,
    index_request,
)
from dynamo.requests.update_table import action_of, online_actions, online_index_limit
from dynamo.requests.vector_indexes import parse_vector_indexes
from router.operations.change_table import TableChange
from router.operations.index_messages import index_message
from router.operations.table_description import index_settings, warm_throughput
from router.operations.throughput_changes import PROVISIONED_SINCE_MS, with_other_mode, with_throughput, with_warm
from topology.catalog.tables import TableInfo

IN_USE = "Attempt to change a resource which is still in use: "


def plan_index_updates(
    table: TableInfo, body: Mapping[str, Any], mode: str, was_on_demand: bool, now_ms: int, change: TableChange
) -> None:
    """Add the request's index updates to `change`. `mode` is the table's billing mode after the request.

    Raises ValidationException, LimitExceededException, ResourceInUseException or ResourceNotFoundException.
    """
    if online_actions(body) > 1:
        raise online_index_limit()
    for update in body.get("GlobalSecondaryIndexUpdates", ()):
        action, member = action_of(update)
        if action == "Create":
            _create(table, member, body, mode, now_ms, change)
        elif action == "Delete":
            _delete(table, _global_index(table, member["IndexName"], "delete"), change)
        else:
            _update(table, member, mode, was_on_demand, now_ms, change)
    for update in body.get("VectorIndexUpdates", ()):
        action, member = action_of(update)
        if action == "Create":
            _create_vector_index(table, member, body, mode, change)
        elif (index := table.index(member["IndexName"])) is not None and index.vector is not None:
            _delete(table, index, change)
        else:
            raise _index_not_found(table, member["IndexName"])


def _create(
    table: TableInfo, member: Mapping[str, Any], body: Mapping[str, Any], mode: str, now_ms: int, change: TableChange
) -> None:
    name = member["IndexName"]
    _check_can_add(table, name)
    if not body.get("AttributeDefinitions"):
        raise invalid_parameter(f"AttributeDefinitions is not specified for index: {name}")
    definitions = _definitions(table, body)
    check_global_keys(member, list(definitions))
    check_projection(member["Projection"])
    _check_new_throughput(member, mode)
    if len(table.global_indexes) >= GLOBAL_INDEXES_MAX:
        raise limit_exceeded(
            "Subscriber limit exceeded: Number of global secondary indexes exceeds per-table limit of "
            f"{GLOBAL_INDEXES_MAX}"
        )
    _check_projected_sum(table, member)
    wanted = index_request(IndexKind.GLOBAL, member, definitions)
    if mode != throughput.PAY_PER_REQUEST:
        wanted.settings[PROVISIONED_SINCE_MS] = now_ms
    change.add_indexes.append(index_message(wanted))


def _create_vector_index(
    table: TableInfo, member: Mapping[str, Any], body: Mapping[str, Any], mode: str, change: TableChange
) -> None:
    name, attribute = member["IndexName"], member["VectorAttribute"]["AttributeName"]
    if (known := table.index(name)) is not None and known.state in (IndexState.CREATING, IndexState.BACKFILLING):
        # DynamoDB's message also has two spaces.
        raise resource_in_use(f"{IN_USE}Index is being created.  Table: {table.name} Index: {name}")
    _check_can_add(table, name)
    (wanted,) = parse_vector_indexes([member], table.key_schema, _definitions(table, body), mode)
    _check_not_redefined(table, {attribute: member["Dimensions"]})
    if len(table.vector_indexes) >= VECTOR_INDEXES_MAX:
        raise limit_exceeded(
            "Subscriber limit exceeded: Number of vector secondary indexes exceeds per-table limit of "
            f"{VECTOR_INDEXES_MAX}"
        )
    _check_projected_sum(table, member)
    change.add_indexes.append(index_message(wanted))


def _check_can_add(table: TableInfo, name: str) -> None:
    if any(index.state is not IndexState.ACTIVE for index in table.indexes):
        raise online_index_limit()
    if table.index(name) is not None:
        raise validation("Attempting to create an index which already exists")


def _check_projected_sum(table: TableInfo, added: Mapping[str, Any]) -> None:
    present = [index_settings(index).get("Projection", {}) for index in table.indexes]
    check_projected_sum([*present, added["Projection"]])


def _definitions(table: TableInfo, body: Mapping[str, Any]) -> Definitions:
    """Parse AttributeDefinitions. A changed type is ignored for a table key, and rejected for an index key."""
    own = {attribute.name: attribute.type for attribute in table.key_schema.attributes}
    wanted = {key: own.get(key, kind) for key, kind in definitions_of(body.get("AttributeDefinitions", ())).items()}
    _check_not_redefined(table, wanted)
    return wanted


def _check_not_redefined(table: TableInfo, wanted: Mapping[str, str | int]) -> None:
    """Check attributes against the table's. `wanted` has the type of each scalar and the dimensions of each vector."""
    known: dict[str, str | int] = {**table.attribute_types, **table.vector_dimensions}
    for name, kind in wanted.items():
        if known.get(name, kind) != kind:
            raise invalid_parameter(
                "Attributes cannot be redefined. Please check that your attribute has the same type as previously "
                f"defined. Existing schema: {_schema_text(name, known[name])} New schema: {_schema_text(name, kind)}"
            )


def _schema_text(name: str, kind: str | int) -> str:
    if isinstance(kind, int):
        return f"VectorIndexSchema:[VectorAttribute: key{{{name}:L:{kind}}}]"
    return f"Schema:[SchemaElement: key{{{name}:{kind}:HASH}}]"


def _check_new_throughput(member: Mapping[str, Any], mode: str) -> None:
    name, provisioned = member["IndexName"], member.get("ProvisionedThroughput")
    if mode == throughput.PAY_PER_REQUEST:
        if provisioned is not None:
            raise invalid_parameter(
                f"Neither ReadCapacityUnits nor WriteCapacityUnits can be specified for index: {name} when "
                "BillingMode is PAY_PER_REQUEST"
            )
    elif provisioned is None:
        raise invalid_parameter(f"Both ReadCapacityUnits and WriteCapacityUnits must be specified for index: {name}")
    else:
        throughput.check_bounds(provisioned, name)
    throughput.check_on_demand(member.get("OnDemandThroughput"), mode, name)
    throughput.check_initial_warm(member.get("WarmThroughput"), provisioned, mode, name)


def _delete(table: TableInfo, index: IndexDefinition, change: TableChange) -> None:
    name = index.name
    if index.state is IndexState.DELETING:
        raise resource_in_use(f"{IN_USE}Index is being deleted. Table: {table.name} Index: {name}")
    if index.state is IndexState.CREATING:
        raise resource_in_use(
            f"{IN_USE}Index creation is in resource allocation phase. Retry deletion during backfilling phase or when "
            f"the index is active. Table: {table.name} Index: {name}"
        )
    if any(other.state is not IndexState.ACTIVE for other in table.indexes if other is not index):
        raise online_index_limit()
    change.delete_indexes.append(index.index_id)


def _update(
    table: TableInfo, member: Mapping[str, Any], mode: str, was_on_demand: bool, now_ms: int, change: TableChange
) -> None:
    name = member["IndexName"]
    wanted = member.get("ProvisionedThroughput")
    if wanted is not None and max(wanted.values()) > CAPACITY_UNITS_MAX:
        raise validation(
            "This operation cannot be performed with given input values. Please contact DynamoDB service team for more "
            "info: Action Blocked: IndexUpdate"
        )
    index = _global_index(table, name, "update")
    if index.state is not IndexState.ACTIVE:
        doing = "deleted" if index.state is IndexState.DELETING else "created"
        raise resource_in_use(f"{IN_USE}Index is being {doing}. Table: {table.name} Index: {name}")
    settings = index_settings(index)
    on_demand, warm = member.get("OnDemandThroughput"), member.get("WarmThroughput")
    is_on_demand = mode == throughput.PAY_PER_REQUEST
    if is_on_demand and (wanted is not None or not (on_demand or warm)):
        raise invalid_parameter(
            f"The only Updates for index: {name} when TableThroughputMode is PAY_PER_REQUEST can be to "
            "OnDemandThroughput, WarmThroughput"
        )
    if not is_on_demand and wanted is None and (was_on_demand or not warm):
        raise invalid_parameter(f"ProvisionedThroughput must be specified for index: {name}")
    throughput.check_on_demand(on_demand, mode, name, may_clear=True)
    if is_on_demand != was_on_demand:
        settings = with_other_mode(settings, wanted)
    elif wanted is not None:
        settings = with_throughput(settings, wanted, now_ms, name)
    if on_demand:
        settings["OnDemandThroughput"] = throughput.merged_on_demand(settings.get("OnDemandThroughput"), on_demand)
    if warm:
        settings = with_warm(settings, warm_throughput(settings, mode), warm, name)
    change.index_settings[index.index_id] = settings


def _global_index(table: TableInfo, name: str, verb: str) -> IndexDefinition:
    index = table.index(name)
    if index is None:
        raise _index_not_found(table, name)
    if index not in table.global_indexes:
        raise validation(f"Cannot {verb} an index that is not a GlobalSecondaryIndex: {name}")
    return index


def _index_not_found(table: TableInfo, name: str) -> DynamoError:
    return resource_not_found(f"Requested resource not found: Index {name} for table {table.name}")
