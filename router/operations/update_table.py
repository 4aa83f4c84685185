"""UpdateTable: billing, throughput, indexes, streams, table class, deletion protection and encryption.

A request is applied atomically, as one catalog command. Changes to settings take effect immediately. Even so, as in
DynamoDB, the response shows the previous throughput, and reports UPDATING for the table and for each index whose units
change.
"""

from collections.abc import Mapping
from typing import Any, Final

import orjson

from dynamo.errors import DynamoError, invalid_parameter, limit_exceeded, resource_in_use
from dynamo.indexes import IndexState
from dynamo.requests import throughput
from dynamo.requests.update_table import SETTINGS_REPLICATION, check_update_table, online_actions
from router.operations.call import Call, Counts, Services
from router.operations.change_table import TableChange, change_table
from router.operations.index_updates import IN_USE, plan_index_updates
from router.operations.replicas.descriptions import DISASSOCIATION_PROTECTION
from router.operations.replicas.rules import check_separable
from router.operations.stream_specification import plan_stream
from router.operations.table_description import (
    LAST_ON_DEMAND_MS,
    LAST_TABLE_CLASS_MS,
    PREVIOUS_TABLE_CLASS_MS,
    billing_mode,
    describe,
    index_settings,
    warm_throughput,
)
from router.operations.tasks import run_as_task
from router.operations.throughput_changes import PROVISIONED_SINCE_MS, with_other_mode, with_throughput, with_warm
from topology.catalog.tables import TableInfo

# The task that handles SSESpecification. The task "UpdateTable" handles ReplicaUpdates.
UPDATE_ENCRYPTION: Final = "UpdateTable.SSESpecification"
_CLASS_PERIOD_MS: Final = 30 * 24 * 3600 * 1000
# Parameters that take effect immediately in DynamoDB too. The response shows ACTIVE unless an index is changing.
_IMMEDIATE: Final = frozenset(
    {"TableName", "AttributeDefinitions", "OnDemandThroughput", "WarmThroughput", "GlobalSecondaryIndexUpdates"}
    | {SETTINGS_REPLICATION}
)


def update_table(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Validate and apply an UpdateTable request. Respond once this router's catalog copy shows the change."""
    check_update_table(request)
    if "ReplicaUpdates" in request:
        run_as_task("UpdateTable", services, call, request)
        return
    if request.get("SSESpecification"):
        run_as_task(UPDATE_ENCRYPTION, services, call, request)
        return
    clock = services.clock

    def plan(table: TableInfo) -> TableChange:
        change = plan_update(table, request, clock.wall_ms())
        if "StreamSpecification" in request:
            plan_stream(services, table, request["StreamSpecification"], change)
        if "TableClass" in request and change.settings is not None:
            _count_class_change(table.settings, change.settings)
        return change

    change_table(
        services,
        call,
        request["TableName"],
        plan,
        lambda before, after: _render(
            before, after, request, clock.wall_ms(), services.table_counts.known(after.table_id)
        ),
    )


def plan_update(table: TableInfo, request: dict[str, Any], now_ms: int) -> TableChange:
    """Plan the change for a valid request, except for its stream, replicas and encryption. Raises DynamoError."""
    was_on_demand = billing_mode(table.settings) == throughput.PAY_PER_REQUEST
    mode = request.get("BillingMode", billing_mode(table.settings))
    settings = dict(table.settings)
    change = TableChange()
    if "BillingMode" in request or "ProvisionedThroughput" in request:
        if table.vector_indexes and mode != throughput.PAY_PER_REQUEST:
            raise invalid_parameter("Vector indexes are only supported for PAY_PER_REQUEST tables")
        _check_settled(table)
        settings = _with_billing(settings, request, was_on_demand, now_ms)
    if request.get("OnDemandThroughput"):
        wanted = request["OnDemandThroughput"]
        throughput.check_on_demand(wanted, mode, may_clear=True)
        settings["OnDemandThroughput"] = throughput.merged_on_demand(settings.get("OnDemandThroughput"), wanted)
    if request.get("WarmThroughput"):
        settings = with_warm(settings, warm_throughput(settings, mode), request["WarmThroughput"])
    plan_index_updates(table, request, mode, was_on_demand, now_ms, change)
    _switch_indexes(table, change, was_on_demand, mode)
    change.settings = _with_plain_members(table, settings, request, now_ms)
    return change


def _count_class_change(before: Mapping[str, Any], after: dict[str, Any]) -> None:
    """Record a change of the table's class in `after`, or raise LimitExceededException if it is one too many."""
    previous_ms = before.get(PREVIOUS_TABLE_CLASS_MS)
    if previous_ms is not None and after[LAST_TABLE_CLASS_MS] - previous_ms < _CLASS_PERIOD_MS:
        raise limit_exceeded("Subscriber limit exceeded: Updates to TableClass are limited to 2 times in 30 day(s).")
    if LAST_TABLE_CLASS_MS in before:
        after[PREVIOUS_TABLE_CLASS_MS] = before[LAST_TABLE_CLASS_MS]


def _check_settled(table: TableInfo) -> None:
    for state, doing in ((IndexState.DELETING, "deleted"), (IndexState.CREATING, "created")):
        names = [index.name for index in table.indexes if index.state is state]
        if names:
            raise resource_in_use(
                f"{IN_USE}Can't change table IOPS when an index is being {doing}. Table: {table.name} "
                f"Indexes: [{', '.join(names)}]"
            )


def _with_billing(
    settings: dict[str, Any], request: dict[str, Any], was_on_demand: bool, now_ms: int
) -> dict[str, Any]:
    """Return the settings with the request's BillingMode and ProvisionedThroughput applied."""
    mode = request.get("BillingMode", billing_mode(settings))
    wanted = request.get("ProvisionedThroughput")
    if mode == throughput.PAY_PER_REQUEST:
        if wanted is not None:
            raise throughput.units_not_allowed_error()
        if was_on_demand:
            return settings
        return with_other_mode(settings, None) | {"BillingMode": mode, LAST_ON_DEMAND_MS: now_ms}
    if wanted is None:
        raise _must_be_specified()
    if not was_on_demand:
        return with_throughput(settings, wanted, now_ms) | {"BillingMode": mode}
    return with_other_mode(settings, wanted) | {"BillingMode": mode, PROVISIONED_SINCE_MS: now_ms}


def _must_be_specified() -> DynamoError:
    return invalid_parameter("ProvisionedThroughput must be specified when BillingMode is PROVISIONED")


def _switch_indexes(table: TableInfo, change: TableChange, was_on_demand: bool, mode: str) -> None:
    """Switch the global indexes along with the table's billing mode. Provisioned units must be given explicitly."""
    is_on_demand = mode == throughput.PAY_PER_REQUEST
    if is_on_demand == was_on_demand:
        return
    for index in table.global_indexes:
        if index.index_id not in change.index_settings:
            if not is_on_demand:
                raise invalid_parameter(f"ProvisionedThroughput must be specified for index: {index.name}")
            change.index_settings[index.index_id] = with_other_mode(index_settings(index), None)


def _with_plain_members(
    table: TableInfo, settings: dict[str, Any], request: dict[str, Any], now_ms: int
) -> dict[str, Any] | None:
    """Apply the parameters that are simply stored. Return the new settings, or None if they equal the table's."""
    if "DeletionProtectionEnabled" in request:
        settings["DeletionProtectionEnabled"] = request["DeletionProtectionEnabled"]
    if DISASSOCIATION_PROTECTION in request:
        check_separable(table)
        settings[DISASSOCIATION_PROTECTION] = request[DISASSOCIATION_PROTECTION]
    if SETTINGS_REPLICATION in request:
        if table.global_table is not None:
            raise invalid_parameter(f"{SETTINGS_REPLICATION} can only be changed on a table without replicas")
        settings[SETTINGS_REPLICATION] = request[SETTINGS_REPLICATION]
    if "TableClass" in request and request["TableClass"] != settings.get("TableClass", "STANDARD"):
        settings |= {"TableClass": request["TableClass"], LAST_TABLE_CLASS_MS: now_ms}
    return None if settings == table.settings else settings


def _render(before: TableInfo, after: TableInfo, request: dict[str, Any], now_ms: int, counts: Counts) -> bytes:
    old = describe(before, now_ms)
    shown = describe(after, now_ms, counts=counts)
    _keep_units(shown, old)
    old_indexes = {index["IndexName"]: index for index in old.get("GlobalSecondaryIndexes", ())}
    updating = [
        index
        for index in shown.get("GlobalSecondaryIndexes", ())
        if index["IndexName"] in old_indexes and _keep_units(index, old_indexes[index["IndexName"]])
    ]
    for index in updating:
        index["IndexStatus"] = "UPDATING"
    if after.key_problem is None and (updating or online_actions(request) or not _IMMEDIATE.issuperset(request)):
        shown["TableStatus"] = "UPDATING"
    return orjson.dumps({"TableDescription": shown})


def _keep_units(shown: dict[str, Any], old: dict[str, Any]) -> bool:
    """Copy the provisioned throughput of the description `old` into `shown`. Returns whether the units differed."""
    units, before = shown["ProvisionedThroughput"], old["ProvisionedThroughput"]
    differs = any(units[name] != before[name] for name in throughput.UNITS)
    units |= {name: before[name] for name in (*throughput.UNITS, "NumberOfDecreasesToday")}
    return differs
