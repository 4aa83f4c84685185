"""Time to live of a table."""

from typing import Any

import pytest
from control_bench import NOT_FOUND, VALIDATION, Bench
from recorded_call import REGION
from refusals import refusal

pytestmark = pytest.mark.unit


@pytest.fixture
def bench() -> Bench:
    return Bench()


def test_time_to_live_is_turned_on_and_off(bench: Bench) -> None:
    bench.create_table()

    def update(attribute: str, enabled: bool) -> dict[str, Any]:
        return {"TableName": "music", "TimeToLiveSpecification": {"AttributeName": attribute, "Enabled": enabled}}

    def status() -> Any:
        return bench.call("DescribeTimeToLive", TableName="music")["TimeToLiveDescription"]

    assert status() == {"TimeToLiveStatus": "DISABLED"}
    assert refusal(bench.call, "UpdateTimeToLive", **update("at", enabled=False)) == (
        VALIDATION,
        "TimeToLive is already disabled",
    )
    assert refusal(bench.call, "UpdateTimeToLive", **update("", enabled=True)) == (
        VALIDATION,
        "1 validation error detected: Value '' at 'timeToLiveSpecification.attributeName' failed to satisfy "
        "constraint: Member must have length greater than or equal to 1",
    )
    response = bench.call("UpdateTimeToLive", **update("at", enabled=True))
    assert response == {"TimeToLiveSpecification": {"AttributeName": "at", "Enabled": True}}
    assert status() == {"TimeToLiveStatus": "ENABLED", "AttributeName": "at"}
    table = bench.copy.tables.find(REGION, "music")
    assert table is not None
    changed = {"AttributeName": "at", "Enabled": True, "ChangedAtMs": bench.clock.wall_ms()}
    assert table.settings["TimeToLive"] == changed
    assert refusal(bench.call, "UpdateTimeToLive", **update("at", enabled=True)) == (
        VALIDATION,
        "TimeToLive is already enabled",
    )
    for enabled in (True, False):
        assert refusal(bench.call, "UpdateTimeToLive", **update("other", enabled)) == (
            VALIDATION,
            "TimeToLive is active on a different AttributeName: current AttributeName is at",
        )
    bench.call("UpdateTimeToLive", **update("at", enabled=False))
    assert status() == {"TimeToLiveStatus": "DISABLED"}


@pytest.mark.parametrize("name", ["UpdateTimeToLive", "DescribeTimeToLive"])
def test_time_to_live_operations_refuse_a_missing_table(bench: Bench, name: str) -> None:
    members = {"TimeToLiveSpecification": {"AttributeName": "at", "Enabled": True}} if name[0] == "U" else {}
    message = "Requested resource not found: Table: nope not found"
    assert refusal(bench.call, name, TableName="nope", **members) == (NOT_FOUND, message)
    message = "The parameter 'TableName' is required but was not present in the request"
    assert refusal(bench.call, name, **members) == (VALIDATION, message)
