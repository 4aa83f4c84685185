"""The table changes that store a target and set its capacity. Pure.

Invariant: a new capacity and its activity are one catalog change, and follow the rules of UpdateTable.
"""

from typing import Any, Final

from dynamo.errors import DynamoError
from dynamo.requests.throughput import UNITS
from router.operations.change_table import TableChange
from router.operations.replicas.shared_settings import Key, share
from router.operations.replicas.table_settings import scaling_key
from router.operations.table_description import index_settings
from router.operations.throughput_changes import SCALING, SCALING_ACTIVITIES
from router.operations.update_table import plan_update
from runtime.json_type import Json
from services.auto_scaling.targets import Activity, Target
from services.auto_scaling.tracking import Decision
from services.global_tables.membership import group_of

# The number of activities kept per target. They are stored in the catalog, which every process holds in memory.
ACTIVITIES_MAX: Final = 20


def plan_target(target: Target, stored: Json, now_ms: int, decision: Decision | None = None) -> TableChange | None:
    """Return the change that stores a target (or removes it, if `stored` is empty) and applies `decision`.

    A decrease beyond the daily limit becomes a failed activity. UpdateTable's other errors are raised.
    """
    table, index, kind = target.table, target.index, target.address.kind
    before = table.settings if index is None else index_settings(index)
    settings = {**before, SCALING[kind]: stored}
    if decision is not None:
        activity = Activity(now_ms, target.capacity, *decision)
        try:
            settings |= _with_capacity(target, before, decision.capacity, now_ms) | {SCALING[kind]: stored}
        except DynamoError as error:
            if error.code != "LimitExceededException":
                raise
            activity = activity._replace(failure=error.message)
        settings[SCALING_ACTIVITIES[kind]] = [list(one) for one in (*target.activities, activity)[-ACTIVITIES_MAX:]]
    if not stored:
        del settings[SCALING[kind]]
    if settings == before:
        return None
    change = TableChange(settings) if index is None else TableChange(index_settings={index.index_id: settings})
    if table.global_table is not None:
        change.global_table = group_of(table)
        share(change.global_table, _shared_values(target, table.global_table.own_id, before, settings), now_ms)
    return change


def _with_capacity(target: Target, settings: Json, capacity: int, now_ms: int) -> Json:
    units = {name: settings.get("ProvisionedThroughput", {}).get(name, 1) for name in UNITS}
    request: Json = {"ProvisionedThroughput": units | {f"{target.address.kind}CapacityUnits": capacity}}
    if target.index is None:
        return plan_update(target.table, request, now_ms).settings or settings
    request = {"GlobalSecondaryIndexUpdates": [{"Update": request | {"IndexName": target.index.name}}]}
    return plan_update(target.table, request, now_ms).index_settings[target.index.index_id]


def _shared_values(target: Target, member_id: int, before: Json, after: Json) -> dict[Key, Any]:
    """Return the shared settings that changed. Unlike UpdateTable, this sets read capacity for one replica only."""
    index_name, kind = target.address.index_name, target.address.kind

    def values(settings: Json) -> dict[Key, Any]:
        flat = settings | settings.get("ProvisionedThroughput", {})
        names = (SCALING[kind], SCALING_ACTIVITIES[kind], f"{kind}CapacityUnits")
        warm = {Key(index_name, name): units for name, units in settings.get("WarmThroughput", {}).items()}
        return warm | {scaling_key(index_name, name, member_id): flat.get(name) for name in names}

    old = values(before)
    return {key: value for key, value in values(after).items() if value != old.get(key)}
