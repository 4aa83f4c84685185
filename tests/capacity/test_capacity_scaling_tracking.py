"""The decisions of target tracking, and the table changes that carry them out."""

from dataclasses import replace
from typing import Any

import orjson
import pytest

from dynamo.keys import KeyAttribute, KeySchema
from dynamo.throttling import Limit
from router.operations.replicas.shared_settings import settings_for, share
from router.operations.replicas.table_settings import scaling_values, values_of, with_shared_settings
from services.auto_scaling.changes import ACTIVITIES_MAX, plan_target
from services.auto_scaling.targets import CONFIGURATION, Address, Target, target_of
from services.auto_scaling.tracking import Decision, Window, decide, demand_in, scale_in_from_ms
from services.capacity.minutes import Flow, Minute
from services.global_tables.capacity import describe_capacity, set_capacity
from topology.catalog.capacity import Capacity
from topology.catalog.tables import ACTIVE, TableInfo
from topology.settings.capacity import CapacitySettings
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

Json = dict[str, Any]
SETTINGS = CapacitySettings()
MINUTE_MS = 60_000
NOW_MS = 100 * MINUTE_MS
WINDOW = Window(NOW_MS, period_s=60, periods=15)
IDLE, BUSY = [0.0] * 15, [0.0] * 13 + [100.0] * 2


def stored(suspended: str = "", created_ms: int = 0, **configuration: Any) -> Json:
    policy = {"PolicyName": "p", "CreatedMs": created_ms, CONFIGURATION: {"TargetValue": 50, **configuration}}
    return {"MinimumUnits": 5, "MaximumUnits": 500, "ScalingPolicies": [policy], "SuspendedState": {suspended: True}}


def table_with(settings: Json, group: pb.GlobalTable | None = None) -> TableInfo:
    keys = KeySchema(KeyAttribute("pk", "S"), None)
    return TableInfo(1, "music", "r1", ACTIVE, keys, 0, "uuid", settings, orjson.dumps(settings), global_table=group)


def target(scaling: Json, *changes: tuple[int, int, int], kind: str = "Write", **settings: Any) -> Target:
    """A target with 100 units. Each earlier change is (minutes ago, units before, units after)."""
    activities = [[NOW_MS - ago * MINUTE_MS, before, after, "cause"] for ago, before, after in changes]
    units = {"ProvisionedThroughput": {"ReadCapacityUnits": 100, "WriteCapacityUnits": 100}}
    table = table_with(units | {f"{kind}AutoScaling": scaling, f"{kind}ScalingActivities": activities} | settings)
    return target_of(table, Address("music", "", kind))


CASES = {
    "two periods above the target scale out": (target(stored()), BUSY, 200),
    "one period above the target is not enough": (target(stored()), [50.0] * 14 + [400.0], None),
    "not beyond the maximum": (target(stored()), [9000.0] * 15, 500),
    "fifteen low periods scale in to their peak": (target(stored()), [20.0] + [1.0] * 14, 40),
    "fourteen low periods are not enough": (target(stored()), [45.0] + [0.0] * 14, None),
    "no change just below the target": (target(stored()), [35.0] * 15, None),
    "not below the minimum": (target(stored()), IDLE, 5),
    "a new policy waits for its periods": (target(stored(created_ms=NOW_MS - MINUTE_MS)), IDLE, None),
    "scale-in is disabled": (target(stored(DisableScaleIn=True)), IDLE, None),
    "scale-in is suspended": (target(stored("DynamicScalingInSuspended")), IDLE, None),
    "suspended scale-in allows scale-out": (target(stored("DynamicScalingInSuspended")), BUSY, 200),
    "scale-out is suspended": (target(stored("DynamicScalingOutSuspended")), BUSY, None),
    "without a policy": (target(stored() | {"ScalingPolicies": []}), BUSY, None),
    "on demand": (target(stored(), BillingMode="PAY_PER_REQUEST"), BUSY, None),
    "another router has acted on these periods": (target(stored(), (0, 10, 100)), BUSY, None),
    "scales out again a period later": (target(stored(), (1, 10, 100)), BUSY, 200),
    "scale-out cooldown": (target(stored(ScaleOutCooldown=180), (2, 10, 100)), [60.0] * 15, None),
    "after the scale-out cooldown": (target(stored(ScaleOutCooldown=180), (3, 10, 100)), [60.0] * 15, 120),
    "a larger step interrupts the cooldown": (target(stored(ScaleOutCooldown=180), (2, 10, 100)), BUSY, 200),
    "scale-in cooldown": (target(stored(ScaleInCooldown=1800), (29, 400, 100)), IDLE, None),
    "after the scale-in cooldown": (target(stored(ScaleInCooldown=1800), (30, 400, 100)), IDLE, 5),
    "scale-out interrupts the scale-in cooldown": (target(stored(ScaleInCooldown=1800), (2, 400, 100)), BUSY, 200),
}


@pytest.mark.parametrize(("scaled", "demand", "expected"), CASES.values(), ids=CASES)
def test_target_tracking_chooses_the_capacity_for_the_demand(
    scaled: Target, demand: list[float], expected: int | None
) -> None:
    decision = decide(scaled, WINDOW, demand, SETTINGS)
    assert (decision and decision.capacity) == expected


@pytest.mark.parametrize(("limit", "expected"), [(Limit.PROVISIONED, [4.0, 20.0]), (Limit.KEY_RANGE, [3.0, 10.0])])
def test_demand_from_throttled_requests_is_capped_at_provisioned_capacity(limit: Limit, expected: list[float]) -> None:
    def minute(start_ms: int, units: dict[int, float], refused: dict[int, float]) -> Minute:
        writes = Flow(
            Capacity(is_write=True, provisioned=10), units=units, throttled={limit: 1}, throttled_units=refused
        )
        return Minute(start_ms, Flow(Capacity(is_write=False, provisioned=10), units={0: 99.0}), writes)

    minutes = [minute(0, {57: 99.0, 58: 2.0, 59: 4.0}, {59: 2.0}), minute(MINUTE_MS, {0: 20.0, 2: 99.0}, {1: 900.0})]
    assert demand_in(Window(end_ms=62_000, period_s=2, periods=2), minutes, is_write=True) == expected


def test_scale_in_is_postponed_when_the_daily_decrease_limit_is_reached() -> None:
    history = {"Day": 0, "Decreases": 4, "LastDecreaseMs": NOW_MS - MINUTE_MS}
    scaled = target(stored(), *[(50, 1, 100)] * ACTIVITIES_MAX, ThroughputHistory=history)
    change = plan_target(scaled, scaled.stored, NOW_MS, Decision(5, "idle"))
    after = target_of(table_with(change.settings), scaled.address)
    assert (after.capacity, len(after.activities)) == (100, ACTIVITIES_MAX)
    assert "decreases are limited" in after.activities[-1].failure
    assert scale_in_from_ms(after, SETTINGS) == NOW_MS + 59 * MINUTE_MS


def replicated(scaled: Target) -> Target:
    members = [pb.Member(id=number, region=f"r{number}", state=pb.MEMBER_ACTIVE) for number in (1, 2)]
    group = pb.GlobalTable(id="g", own_id=1, members=members)
    share(group, values_of(scaled.table) | scaling_values(scaled.table, group), 1)
    return replace(scaled, table=replace(scaled.table, global_table=group))


@pytest.mark.parametrize(("kind", "elsewhere"), [("Read", (100, False)), ("Write", (200, True))])
def test_global_table_replicas_share_write_scaling_but_not_read_scaling(kind: str, elsewhere: tuple[int, bool]) -> None:
    scaled = replicated(target(stored(), kind=kind))
    group = plan_target(scaled, scaled.stored, NOW_MS, Decision(200, "busy")).global_table
    own, other = (
        target_of(table_with(with_shared_settings({}, settings_for(group, member))), scaled.address)
        for member in (1, 2)
    )
    assert (own.capacity, own.stored, len(own.activities)) == (200, scaled.stored, 1)
    assert (other.capacity, bool(other.stored)) == elsewhere


def test_updating_replica_auto_scaling_keeps_existing_tags() -> None:
    scaled = replicated(target(stored() | {"Tags": {"team": "music"}, "CreatedMs": 7}))
    update = {"MinimumUnits": 150, "MaximumUnits": 160, "ScalingPolicyUpdate": {CONFIGURATION: {"TargetValue": 70}}}
    set_capacity(scaled.table.global_table, "music", {"ProvisionedWriteCapacityAutoScalingUpdate": update}, NOW_MS)
    after = target_of(table_with(with_shared_settings({}, settings_for(scaled.table.global_table, 2))), scaled.address)
    assert (after.capacity, after.created_ms, after.stored["Tags"]) == (150, 7, {"team": "music"})
    shown = orjson.dumps(describe_capacity(scaled.table, NOW_MS))
    assert b"Tags" not in shown
    assert b"CreatedMs" not in shown
