"""UpdateTable: billing, provisioned units, on-demand limits and warm throughput."""

from __future__ import annotations

from typing import Any

import pytest
from control_bench import (
    INVALID,
    KEYS,
    LIMIT,
    NO_UNITS,
    PROVISIONED,
    UNITS,
    VALIDATION,
    WARM,
    Bench,
    changes,
    creation,
    definitions,
    index,
)

from topology.catalog.capacity import capacity_of, rules_of
from topology.settings.capacity import CapacitySettings

pytestmark = pytest.mark.unit


@pytest.fixture
def bench() -> Bench:
    return Bench()


def test_billing_goes_to_provisioned_with_every_index_and_back(bench: Bench) -> None:
    bench.table(
        AttributeDefinitions=definitions("pk", "sk", "g"),
        GlobalSecondaryIndexes=[index("gsi", "g", OnDemandThroughput={"MaxReadRequestUnits": 3})],
        OnDemandThroughput={"MaxReadRequestUnits": 3},
    )
    answer = bench.update(**PROVISIONED, **changes({"Update": {"IndexName": "gsi", "ProvisionedThroughput": UNITS}}))
    assert (answer["TableStatus"], answer["ProvisionedThroughput"]) == ("UPDATING", NO_UNITS)
    assert index_in(answer) == ("UPDATING", 0, 0)
    table = bench.describe()
    for shown in (table, table["GlobalSecondaryIndexes"][0]):
        assert shown["ProvisionedThroughput"] == {**UNITS, "NumberOfDecreasesToday": 0}
        assert "OnDemandThroughput" not in shown
    assert table["WarmThroughput"] == WARM
    assert table["BillingModeSummary"]["BillingMode"] == "PROVISIONED"
    bench.clock.advance(60)
    answer = bench.update(BillingMode="PAY_PER_REQUEST")
    assert (answer["TableStatus"], index_in(answer)) == ("UPDATING", ("UPDATING", 5, 6))
    table = bench.describe()
    assert index_in(table) == ("ACTIVE", 0, 0)
    assert table["ProvisionedThroughput"] == table["GlobalSecondaryIndexes"][0]["ProvisionedThroughput"] == NO_UNITS
    summary = table["BillingModeSummary"]
    assert summary["BillingMode"] == "PAY_PER_REQUEST"
    assert summary["LastUpdateToPayPerRequestDateTime"] == bench.clock.wall_ms() / 1000
    assert bench.update(BillingMode="PAY_PER_REQUEST")["TableStatus"] == "UPDATING"


def index_in(table: dict[str, Any]) -> tuple[str, int, int]:
    """Status, read and write units of its only global index."""
    (shown,) = table["GlobalSecondaryIndexes"]
    provisioned = shown["ProvisionedThroughput"]
    return shown["IndexStatus"], provisioned["ReadCapacityUnits"], provisioned["WriteCapacityUnits"]


def units(read: int, write: int) -> dict[str, Any]:
    return {"ProvisionedThroughput": {"ReadCapacityUnits": read, "WriteCapacityUnits": write}}


def test_throughput_changes_leave_their_dates_and_are_counted(bench: Bench) -> None:
    bench.table(**PROVISIONED)
    message = (
        "The provisioned throughput for the table will not change. The requested value equals the current value. "
        "Current ReadCapacityUnits provisioned for the table: 5. Requested ReadCapacityUnits: 5. "
        "Current WriteCapacityUnits provisioned for the table: 6. Requested WriteCapacityUnits: 6. "
        "Refer to the Amazon DynamoDB Developer Guide for current limits and how to request higher limits."
    )
    assert bench.update_refused(**units(5, 6)) == (VALIDATION, message)
    increased_s = bench.clock.wall_ms() / 1000
    answer = bench.update(**units(9, 6))["ProvisionedThroughput"]
    assert answer == {**UNITS, "NumberOfDecreasesToday": 0, "LastIncreaseDateTime": increased_s}
    bench.clock.advance(1)
    answer = bench.update(**units(8, 6))["ProvisionedThroughput"]
    assert (answer["ReadCapacityUnits"], answer["NumberOfDecreasesToday"]) == (9, 0)
    table = bench.describe()
    assert table["ProvisionedThroughput"] == {
        "ReadCapacityUnits": 8,
        "WriteCapacityUnits": 6,
        "NumberOfDecreasesToday": 1,
        "LastIncreaseDateTime": increased_s,
        "LastDecreaseDateTime": increased_s + 1,
    }
    assert table["WarmThroughput"]["ReadUnitsPerSecond"] == 9


def test_after_four_decreases_in_a_day_one_an_hour_is_left(bench: Bench) -> None:
    noon_ms = 1_791_460_800_000  # Thursday, October 8, 2026, 12:00:00 UTC
    bench.clock.advance((noon_ms - bench.clock.wall_ms()) / 1000)
    bench.table(**(PROVISIONED | units(20, 20)))
    for read in (19, 18, 17, 16):
        bench.update(**units(read, 20))
    assert bench.update_refused(**units(15, 21)) == (
        LIMIT,
        "Subscriber limit exceeded: Provisioned throughput decreases are limited within a given UTC day. After the "
        "first 4 decreases, each subsequent decrease in the same UTC day can be performed at most once every 3600 "
        "seconds. Number of decreases today: 4. "
        "Last decrease at Thursday, October 8, 2026 at 12:00:00 PM Coordinated Universal Time. "
        "Next decrease can be made at Thursday, October 8, 2026 at 1:00:00 PM Coordinated Universal Time",
    )
    bench.update(**units(17, 21))
    bench.clock.advance(3600)
    bench.update(**units(16, 21))
    assert bench.update_refused(**units(15, 21))[0] == LIMIT
    bench.clock.advance(11 * 3600)
    assert bench.describe()["ProvisionedThroughput"]["NumberOfDecreasesToday"] == 0
    bench.update(**units(15, 21))


def test_the_throughput_of_an_index_is_its_own(bench: Bench) -> None:
    bench.table(
        AttributeDefinitions=definitions("pk", "sk", "g"),
        GlobalSecondaryIndexes=[index("gsi", "g", ProvisionedThroughput=UNITS)],
        **PROVISIONED,
    )
    answer = bench.update(**changes({"Update": {"IndexName": "gsi", **units(7, 7)}}))
    assert (answer["TableStatus"], index_in(answer)) == ("UPDATING", ("UPDATING", 5, 6))
    table = bench.describe()
    assert (table["TableStatus"], index_in(table)) == ("ACTIVE", ("ACTIVE", 7, 7))
    assert table["ProvisionedThroughput"]["ReadCapacityUnits"] == 5
    code, message = bench.update_refused(**changes({"Update": {"IndexName": "gsi", **units(7, 7)}}))
    assert code == VALIDATION
    assert message.startswith("The provisioned throughput for the index gsi will not change.")
    assert bench.update_refused(**changes({"Update": {"IndexName": "ghost", **units(10**12 + 1, 1)}})) == (
        VALIDATION,
        "This operation cannot be performed with given input values. Please contact DynamoDB service team for more "
        "info: Action Blocked: IndexUpdate",
    )
    assert bench.update_refused(**creation("other", "g", "g")) == (
        VALIDATION,
        INVALID + "Both ReadCapacityUnits and WriteCapacityUnits must be specified for index: other",
    )


def provisioned_table(bench: Bench, read: int, write: int) -> None:
    bench.table(
        AttributeDefinitions=definitions("pk", "sk", "g"),
        GlobalSecondaryIndexes=[index("gsi", "g", **units(read, write))],
        **PROVISIONED | units(read, write),
    )


def provision(bench: Bench, read: int, write: int) -> None:
    bench.update(**PROVISIONED | units(read, write), **changes({"Update": {"IndexName": "gsi", **units(read, write)}}))


def warmth(bench: Bench) -> list[tuple[int, int]]:
    """The warm read and write units of the table and of its index."""
    table = bench.describe()
    shown = [one["WarmThroughput"] for one in (table, *table["GlobalSecondaryIndexes"])]
    return [(one["ReadUnitsPerSecond"], one["WriteUnitsPerSecond"]) for one in shown]


@pytest.mark.parametrize("history", [[24_000], [5, 24_000], [24_000, 5]], ids=["created", "raised", "lowered"])
def test_a_table_and_its_index_stay_warm_through_switches_of_the_billing_mode(bench: Bench, history: list[int]) -> None:
    provisioned_table(bench, history[0], 8000)
    for read in history[1:]:
        provision(bench, read, 8000)
    bench.update(BillingMode="PAY_PER_REQUEST")
    assert warmth(bench) == [(24_000, 8000)] * 2
    (table,) = bench.copy.tables.by_id.values()
    for one in (None, *table.global_indexes):
        limits = [rules_of(capacity_of(table, one, is_write=kind), CapacitySettings(), 1) for kind in (False, True)]
        assert [(rules.whole[0].rate, rules.slices) for rules in limits] == [(24_000, 8), (8000, 8)]
    provision(bench, 1, 1)
    assert warmth(bench) == [(24_000, 8000)] * 2


def test_a_small_table_and_its_index_keep_the_warm_throughput_of_on_demand_mode(bench: Bench) -> None:
    provisioned_table(bench, 5, 5000)
    bench.update(BillingMode="PAY_PER_REQUEST")
    assert warmth(bench) == [(12_000, 5000)] * 2
    provision(bench, 5, 6)
    assert warmth(bench) == [(12_000, 5000)] * 2


def test_an_index_can_be_warmed_but_not_cooled_while_the_billing_mode_is_switched(bench: Bench) -> None:
    def warming(read: int, **more: Any) -> dict[str, Any]:
        return changes({"Update": {"IndexName": "gsi", "WarmThroughput": {"ReadUnitsPerSecond": read}, **more}})

    provisioned_table(bench, 24_000, 5)
    assert "decreasing WarmThroughput" in bench.update_refused(BillingMode="PAY_PER_REQUEST", **warming(13_000))[1]
    bench.update(BillingMode="PAY_PER_REQUEST", **warming(25_000))
    assert warmth(bench) == [(24_000, 4000), (25_000, 4000)]
    assert bench.update_refused(**PROVISIONED, **warming(26_000)) == (
        VALIDATION,
        INVALID + "ProvisionedThroughput must be specified for index: gsi",
    )
    bench.update(**PROVISIONED, **warming(26_000, **units(1, 1)))
    assert warmth(bench) == [(24_000, 4000), (26_000, 4000)]


def test_on_demand_limits_are_merged_and_cleared(bench: Bench) -> None:
    bench.table()
    answer = bench.update(OnDemandThroughput={"MaxReadRequestUnits": 5, "MaxWriteRequestUnits": 6})
    assert answer["TableStatus"] == "ACTIVE"
    bench.update(OnDemandThroughput={"MaxReadRequestUnits": -1})
    assert bench.describe()["OnDemandThroughput"] == {"MaxWriteRequestUnits": 6}
    bench.update(OnDemandThroughput={"MaxWriteRequestUnits": -1})
    assert "OnDemandThroughput" not in bench.describe()


def test_limits_of_an_index_are_in_force_with_the_answer(bench: Bench) -> None:
    bench.table(AttributeDefinitions=definitions("pk", "sk", "g"), GlobalSecondaryIndexes=[index("gsi", "g")])
    answer = bench.update(**changes({"Update": {"IndexName": "gsi", "OnDemandThroughput": {"MaxReadRequestUnits": 3}}}))
    assert (answer["TableStatus"], index_in(answer)) == ("ACTIVE", ("ACTIVE", 0, 0))
    assert answer["GlobalSecondaryIndexes"][0]["OnDemandThroughput"] == {"MaxReadRequestUnits": 3}


TRILLION = 10**12
OUTSIDE = INVALID + "Requested MaxReadRequestUnits for OnDemandThroughput for {} is outside of valid range"
BEYOND = "Given value 1000000000001 for ReadUnitsPerSecond is out of bounds"
TOO_WARM = {"WarmThroughput": {"ReadUnitsPerSecond": TRILLION + 1}}
TOO_MANY_UNITS = {"OnDemandThroughput": {"MaxReadRequestUnits": TRILLION + 1}}
NOT_A_LONG = ("SerializationException", "NUMBER_VALUE cannot be converted to Long")


@pytest.mark.parametrize(
    ("members", "error"),
    [
        pytest.param(TOO_MANY_UNITS, (VALIDATION, OUTSIDE.format("table")), id="on-demand limit of a table"),
        pytest.param(TOO_WARM, (VALIDATION, BEYOND), id="warmth of a table"),
        pytest.param(
            changes({"Update": {"IndexName": "gsi", **TOO_MANY_UNITS}}),
            (VALIDATION, OUTSIDE.format("index : gsi")),
            id="on-demand limit of an index",
        ),
        pytest.param(
            changes({"Update": {"IndexName": "gsi", **TOO_WARM}}),
            (VALIDATION, BEYOND + " for index gsi"),
            id="warmth of an index",
        ),
        pytest.param({"WarmThroughput": {"ReadUnitsPerSecond": float(2**64)}}, NOT_A_LONG, id="more than 64 bits"),
        pytest.param({"WarmThroughput": {"ReadUnitsPerSecond": 2**63}}, NOT_A_LONG, id="more than a Long"),
        pytest.param({"OnDemandThroughput": {"MaxReadRequestUnits": 1e300}}, NOT_A_LONG, id="a huge float"),
    ],
)
def test_more_units_than_there_can_be(bench: Bench, members: dict[str, Any], error: tuple[str, str]) -> None:
    wanted = {"AttributeDefinitions": definitions("pk", "sk", "g"), "GlobalSecondaryIndexes": [index("gsi", "g")]}
    if "GlobalSecondaryIndexUpdates" not in members:
        assert bench.refused("CreateTable", TableName="other", **(KEYS | wanted | members)) == error
    bench.table(**wanted)
    before = bench.describe()
    assert bench.update_refused(**members) == error
    assert bench.describe() == before
