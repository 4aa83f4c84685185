"""UpdateTimeToLive and DescribeTimeToLive. They only manage the setting, and the nodes delete expired items.

The setting is stored as {"AttributeName", "Enabled", "ChangedAtMs"}. It can be changed at any time, whereas DynamoDB
requires 30 to 60 minutes between changes.
"""

from typing import Any

import orjson

from dynamo.errors import DynamoError, validation
from dynamo.requests.replica_updates import strong_consistency_error
from router.operations.call import Call, Services
from router.operations.change_table import TableChange, change_table
from router.operations.tables import check_key, denied, find_any
from topology.catalog.tables import ACTIVE, CREATING, TableInfo

SETTING = "TimeToLive"


def update_time_to_live(services: Services, call: Call, request: dict[str, Any]) -> None:
    wanted = request["TimeToLiveSpecification"]
    body = orjson.dumps({"TimeToLiveSpecification": wanted})

    def plan(table: TableInfo) -> TableChange:
        check_key(table)
        if table.global_table is not None and table.global_table.is_strong:
            raise strong_consistency_error("Time To Live is not supported")
        _check(table.settings.get(SETTING, {}), wanted)
        changed = {**wanted, "ChangedAtMs": services.clock.wall_ms()}
        return TableChange(settings={**table.settings, SETTING: changed})

    change_table(services, call, request["TableName"], plan, lambda _before, _after: body)


def describe_time_to_live(services: Services, call: Call, request: dict[str, Any]) -> None:
    table = find_any(services, call, request["TableName"])
    if table.state != ACTIVE:
        state = "CREATING" if table.state == CREATING else "DELETING"
        raise denied(call, _wrong_state(state))
    call.succeed(orjson.dumps({"TimeToLiveDescription": time_to_live_of(table)}))


def time_to_live_of(table: TableInfo) -> dict[str, str]:
    setting = table.settings.get(SETTING, {})
    if setting.get("Enabled"):
        return {"TimeToLiveStatus": "ENABLED", "AttributeName": setting["AttributeName"]}
    return {"TimeToLiveStatus": "DISABLED"}


def _check(current: dict[str, Any], wanted: dict[str, Any]) -> None:
    if not current.get("Enabled"):
        if not wanted["Enabled"]:
            raise validation("TimeToLive is already disabled")
        return
    if wanted["AttributeName"] != current["AttributeName"]:
        raise validation(
            "TimeToLive is active on a different AttributeName: current AttributeName is " + current["AttributeName"]
        )
    if wanted["Enabled"]:
        raise validation("TimeToLive is already enabled")


def _wrong_state(state: str) -> DynamoError:
    return validation(f"Cannot describe time to live while table is in {state} state: Current table state is {state}")
