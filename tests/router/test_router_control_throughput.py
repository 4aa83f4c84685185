"""UpdateTable: billing, provisioned units, on-demand limits and warm throughput."""

from typing import Any

import pytest
from control_bench import INVALID, KEY, LIMIT, NO_UNITS, PROVISIONED, UNITS, VALIDATION, WARM, Bench, index_updates
from refusals import refusal
from table_builder import GlobalIndex, provisioned, table_definition

from topology.catalog.capacity import capacity_of, rules_of
from topology.settings.capacity import CapacitySettings

pytestmark = pytest.mark.unit


@pytest.fixture
def bench() -> Bench:
    return Bench()


def test_billing_mode_switches_to_provisioned_and_back_with_the_indexes(bench: Bench) -> None:
    bench.create_table(
        GlobalIndex("gsi", "g", OnDemandThroughput={"MaxReadRequestUnits": 3}),
        OnDemandThroughput={"MaxReadRequestUnits": 3},
    )
    response = bench.update(
        **PROVISIONED, **index_updates({"Update": {"IndexName": "gsi", "ProvisionedThroughput": UNITS}})
    )
    assert (response["TableStatus"], response["ProvisionedThroughput"]) == ("UPDATING", NO_UNITS)
    assert index_status_and_units(response) == ("UPDATING", 0, 0)
    table = bench.describe()
    for described in (table, table["GlobalSecondaryIndexes"][0]):
        assert described["ProvisionedThroughput"] == {**UNITS, "NumberOfDecreasesToday": 0}
        assert "OnDemandThroughput" not in described
    assert table["WarmThroughput"] == WARM
    assert table["BillingModeSummary"]["BillingMode"] == "PROVISIONED"
    bench.clock.advance(60)
    response = bench.update(BillingMode="PAY_PER_REQUEST")
    assert (response["TableStatus"], index_status_and_units(response)) == ("UPDATING", ("UPDATING", 5, 6))
    table = bench.describe()
    assert index_status_and_units(table) == ("ACTIVE", 0, 0)
    assert table["ProvisionedThroughput"] == table["GlobalSecondaryIndexes"][0]["ProvisionedThroughput"] == NO_UNITS
    summary = table["BillingModeSummary"]
    assert summary["BillingMode"] == "PAY_PER_REQUEST"
    assert summary["LastUpdateToPayPerRequestDateTime"] == bench.clock.wall_ms() / 1000
    assert bench.update(BillingMode="PAY_PER_REQUEST")["TableStatus"] == "UPDATING"


def index_status_and_units(table: dict[str, Any]) -> tuple[str, int, int]:
    """The status, read units and write units of the table's only global index."""
    (described,) = table["GlobalSecondaryIndexes"]
    throughput = described["ProvisionedThroughput"]
    return described["IndexStatus"], throughput["ReadCapacityUnits"], throughput["WriteCapacityUnits"]


def test_throughput_changes_are_timestamped_and_decreases_are_counted(bench: Bench) -> None:
    bench.create_table(**PROVISIONED)
    message = (
        "The provisioned throughput for the table will not change. The requested value equals the current value. "
        "Current ReadCapacityUnits provisioned for the table: 5. Requested ReadCapacityUnits: 5. "
        "Current WriteCapacityUnits provisioned for the table: 6. Requested WriteCapacityUnits: 6. "
        "Refer to the Amazon DynamoDB Developer Guide for current limits and how to request higher limits."
    )
    assert refusal(bench.update, **provisioned(read=5, write=6)) == (VALIDATION, message)
    increased_s = bench.clock.wall_ms() / 1000
    response = bench.update(**provisioned(read=9, write=6))["ProvisionedThroughput"]
    assert response == {**UNITS, "NumberOfDecreasesToday": 0, "LastIncreaseDateTime": increased_s}
    bench.clock.advance(1)
    response = bench.update(**provisioned(read=8, write=6))["ProvisionedThroughput"]
    assert (response["ReadCapacityUnits"], response["NumberOfDecreasesToday"]) == (9, 0)
    table = bench.describe()
    assert table["ProvisionedThroughput"] == {
        "ReadCapacityUnits": 8,
        "WriteCapacityUnits": 6,
        "NumberOfDecreasesToday": 1,
        "LastIncreaseDateTime": increased_s,
        "LastDecreaseDateTime": increased_s + 1,
    }
    assert table["WarmThroughput"]["ReadUnitsPerSecond"] == 9


def test_decreases_are_limited_to_one_per_hour_after_four_in_a_day(bench: Bench) -> None:
    noon_ms = 1_791_460_800_000  # Thursday, October 8, 2026, 12:00:00 UTC
    bench.clock.advance((noon_ms - bench.clock.wall_ms()) / 1000)
    bench.create_table(**(PROVISIONED | provisioned(read=20, write=20)))
    for read in (19, 18, 17, 16):
        bench.update(**provisioned(read=read, write=20))
    assert refusal(bench.update, **provisioned(read=15, write=21)) == (
        LIMIT,
        "Subscriber limit exceeded: Provisioned throughput decreases are limited within a given UTC day. After the "
        "first 4 decreases, each subsequent decrease in the same UTC day can be performed at most once every 3600 "
        "seconds. Number of decreases today: 4. "
        "Last decrease at Thursday, October 8, 2026 at 12:00:00 PM Coordinated Universal Time. "
        "Next decrease can be made at Thursday, October 8, 2026 at 1:00:00 PM Coordinated Universal Time",
    )
    bench.update(**provisioned(read=17, write=21))
    bench.clock.advance(3600)
    bench.update(**provisioned(read=16, write=21))
    assert refusal(bench.update, **provisioned(read=15, write=21)).code == LIMIT
    bench.clock.advance(11 * 3600)
    assert bench.describe()["ProvisionedThroughput"]["NumberOfDecreasesToday"] == 0
    bench.update(**provisioned(read=15, write=21))


def test_index_throughput_changes_independently_of_the_table(bench: Bench) -> None:
    bench.create_table(
        GlobalIndex("gsi", "g", ProvisionedThroughput=UNITS),
        **PROVISIONED,
    )
    response = bench.update(**index_updates({"Update": {"IndexName": "gsi", **provisioned(read=7, write=7)}}))
    assert (response["TableStatus"], index_status_and_units(response)) == ("UPDATING", ("UPDATING", 5, 6))
    table = bench.describe()
    assert (table["TableStatus"], index_status_and_units(table)) == ("ACTIVE", ("ACTIVE", 7, 7))
    assert table["ProvisionedThroughput"]["ReadCapacityUnits"] == 5
    code, message = refusal(
        bench.update, **index_updates({"Update": {"IndexName": "gsi", **provisioned(read=7, write=7)}})
    )
    assert code == VALIDATION
    assert message.startswith("The provisioned throughput for the index gsi will not change.")
    assert refusal(
        bench.update, **index_updates({"Update": {"IndexName": "ghost", **provisioned(read=10**12 + 1, write=1)}})
    ) == (
        VALIDATION,
        "This operation cannot be performed with given input values. Please contact DynamoDB service team for more "
        "info: Action Blocked: IndexUpdate",
    )
    assert refusal(bench.update, **GlobalIndex("other", "g").creation()) == (
        VALIDATION,
        INVALID + "Both ReadCapacityUnits and WriteCapacityUnits must be specified for index: other",
    )


def provisioned_table(bench: Bench, read: int, write: int) -> None:
    bench.create_table(
        GlobalIndex("gsi", "g", **provisioned(read=read, write=write)),
        **PROVISIONED | provisioned(read=read, write=write),
    )


def provision(bench: Bench, read: int, write: int) -> None:
    bench.update(
        **PROVISIONED | provisioned(read=read, write=write),
        **index_updates({"Update": {"IndexName": "gsi", **provisioned(read=read, write=write)}}),
    )


def warm_units(bench: Bench) -> list[tuple[int, int]]:
    """The warm read and write units of the table and of its index."""
    table = bench.describe()
    described = [resource["WarmThroughput"] for resource in (table, *table["GlobalSecondaryIndexes"])]
    return [(warm["ReadUnitsPerSecond"], warm["WriteUnitsPerSecond"]) for warm in described]


@pytest.mark.parametrize("history", [[24_000], [5, 24_000], [24_000, 5]], ids=["created", "raised", "lowered"])
def test_warm_throughput_of_table_and_index_survives_billing_mode_switches(bench: Bench, history: list[int]) -> None:
    provisioned_table(bench, read=history[0], write=8000)
    for read in history[1:]:
        provision(bench, read=read, write=8000)
    bench.update(BillingMode="PAY_PER_REQUEST")
    assert warm_units(bench) == [(24_000, 8000)] * 2
    (table,) = bench.copy.tables.by_id.values()
    for index in (None, *table.global_indexes):
        limits = [rules_of(capacity_of(table, index, is_write=kind), CapacitySettings(), 1) for kind in (False, True)]
        assert [(rules.whole[0].rate, rules.slices) for rules in limits] == [(24_000, 8), (8000, 8)]
    provision(bench, read=1, write=1)
    assert warm_units(bench) == [(24_000, 8000)] * 2


def test_on_demand_warm_throughput_is_kept_after_switching_back_to_provisioned(bench: Bench) -> None:
    provisioned_table(bench, read=5, write=5000)
    bench.update(BillingMode="PAY_PER_REQUEST")
    assert warm_units(bench) == [(12_000, 5000)] * 2
    provision(bench, read=5, write=6)
    assert warm_units(bench) == [(12_000, 5000)] * 2


def test_index_warm_throughput_cannot_be_lowered_while_changing_billing_mode(bench: Bench) -> None:
    def warming(read: int, **more: Any) -> dict[str, Any]:
        return index_updates({"Update": {"IndexName": "gsi", "WarmThroughput": {"ReadUnitsPerSecond": read}, **more}})

    provisioned_table(bench, read=24_000, write=5)
    assert (
        "decreasing WarmThroughput" in refusal(bench.update, BillingMode="PAY_PER_REQUEST", **warming(13_000)).message
    )
    bench.update(BillingMode="PAY_PER_REQUEST", **warming(25_000))
    assert warm_units(bench) == [(24_000, 4000), (25_000, 4000)]
    assert refusal(bench.update, **PROVISIONED, **warming(26_000)) == (
        VALIDATION,
        INVALID + "ProvisionedThroughput must be specified for index: gsi",
    )
    bench.update(**PROVISIONED, **warming(26_000, **provisioned(read=1, write=1)))
    assert warm_units(bench) == [(24_000, 4000), (26_000, 4000)]


def test_on_demand_read_and_write_limits_are_cleared_separately_with_minus_one(bench: Bench) -> None:
    bench.create_table()
    response = bench.update(OnDemandThroughput={"MaxReadRequestUnits": 5, "MaxWriteRequestUnits": 6})
    assert response["TableStatus"] == "ACTIVE"
    bench.update(OnDemandThroughput={"MaxReadRequestUnits": -1})
    assert bench.describe()["OnDemandThroughput"] == {"MaxWriteRequestUnits": 6}
    bench.update(OnDemandThroughput={"MaxWriteRequestUnits": -1})
    assert "OnDemandThroughput" not in bench.describe()


def test_on_demand_limits_of_an_index_take_effect_immediately(bench: Bench) -> None:
    bench.create_table(GlobalIndex("gsi", "g"))
    response = bench.update(
        **index_updates({"Update": {"IndexName": "gsi", "OnDemandThroughput": {"MaxReadRequestUnits": 3}}})
    )
    assert (response["TableStatus"], index_status_and_units(response)) == ("ACTIVE", ("ACTIVE", 0, 0))
    assert response["GlobalSecondaryIndexes"][0]["OnDemandThroughput"] == {"MaxReadRequestUnits": 3}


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
        pytest.param(TOO_WARM, (VALIDATION, BEYOND), id="warm throughput of a table"),
        pytest.param(
            index_updates({"Update": {"IndexName": "gsi", **TOO_MANY_UNITS}}),
            (VALIDATION, OUTSIDE.format("index : gsi")),
            id="on-demand limit of an index",
        ),
        pytest.param(
            index_updates({"Update": {"IndexName": "gsi", **TOO_WARM}}),
            (VALIDATION, BEYOND + " for index gsi"),
            id="warm throughput of an index",
        ),
        pytest.param({"WarmThroughput": {"ReadUnitsPerSecond": float(2**64)}}, NOT_A_LONG, id="more than 64 bits"),
        pytest.param({"WarmThroughput": {"ReadUnitsPerSecond": 2**63}}, NOT_A_LONG, id="more than a Long"),
        pytest.param({"OnDemandThroughput": {"MaxReadRequestUnits": 1e300}}, NOT_A_LONG, id="a huge float"),
    ],
)
def test_out_of_range_throughput_is_refused(bench: Bench, members: dict[str, Any], error: tuple[str, str]) -> None:
    index = GlobalIndex("gsi", "g")
    if "GlobalSecondaryIndexUpdates" not in members:
        assert refusal(bench.call, "CreateTable", **table_definition("other", KEY, index, **members)) == error
    bench.create_table(index)
    before = bench.describe()
    assert refusal(bench.update, **members) == error
    assert bench.describe() == before
