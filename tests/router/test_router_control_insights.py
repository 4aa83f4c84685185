"""Enabling, describing and listing contributor insights."""

from __future__ import annotations

from typing import Any

import pytest
from control_bench import ALL, ARN, NOT_FOUND, UNITS, Bench, definitions, index, schema

from services.cloudwatch.metrics import provisioned
from services.cloudwatch.resources import resources_of
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

STATUS, MODE, RULES = "ContributorInsightsStatus", "ContributorInsightsMode", "ContributorInsightsRuleList"


@pytest.fixture
def bench() -> Bench:
    bench = Bench()
    bench.table(AttributeDefinitions=definitions("pk", "sk", "g"), GlobalSecondaryIndexes=[index("old", "g")])
    return bench


def update(bench: Bench, action: str = "ENABLE", table: str = "music", **more: str) -> Any:
    return bench.call("UpdateContributorInsights", TableName=table, ContributorInsightsAction=action, **more)


def describe(bench: Bench, table: str = "music", **more: str) -> Any:
    return bench.call("DescribeContributorInsights", TableName=table, **more)


def test_rules_follow_the_mode(bench: Bench) -> None:
    now_ms = bench.clock.wall_ms()
    assert update(bench, table=ARN) == {"TableName": "music", STATUS: "ENABLING", MODE: "ACCESSED_AND_THROTTLED_KEYS"}
    first = describe(bench)
    kinds = ("PKC", "SKC", "PKT", "SKT")
    assert first[RULES] == [f"DynamoDBContributorInsights-{kind}-music-{now_ms}" for kind in kinds]
    assert (first[STATUS], first["LastUpdateDateTime"]) == ("ENABLED", now_ms / 1000)
    update(bench)
    assert describe(bench) == first
    assert describe(bench, IndexName="old")[STATUS] == "DISABLED"

    update(bench, ContributorInsightsMode="THROTTLED_KEYS")
    assert (describe(bench)[MODE], describe(bench)[RULES]) == ("THROTTLED_KEYS", first[RULES][2:])
    update(bench)
    assert set(describe(bench)[RULES]) & set(first[RULES]) == set(first[RULES][2:])

    assert update(bench, "DISABLE") == {"TableName": "music", STATUS: "DISABLING"}
    assert describe(bench).keys() == {"TableName", STATUS, "LastUpdateDateTime"}
    assert bench.call("ListContributorInsights") == {"ContributorInsightsSummaries": []}


def test_long_names_are_shortened_and_stay_unique(bench: Bench) -> None:
    table, names = "t" * 255, ["i" * 254 + end for end in "ab"]
    indexes = [index(name, "g") for name in names]
    bench.table(table, AttributeDefinitions=definitions("pk", "sk", "g"), GlobalSecondaryIndexes=indexes)
    for name in names:
        update(bench, table=table, IndexName=name)
    rules = {rule for name in names for rule in describe(bench, table, IndexName=name)[RULES]}
    assert (len(rules), max(map(len, rules)) <= 128) == (4, True)


def test_the_list_has_pages_and_one_region(bench: Bench) -> None:
    bench.table("music2")
    for table, more in (("music2", {}), ("music", {"IndexName": "old"}), ("music", {})):
        update(bench, table=table, **more)
    first = bench.call("ListContributorInsights", MaxResults=2)
    second = bench.call("ListContributorInsights", MaxResults=2, NextToken=first["NextToken"])
    listed = [one for page in (first, second) for one in page["ContributorInsightsSummaries"]]
    names = [(one["TableName"], one.get("IndexName")) for one in listed]
    assert (names, "NextToken" in second) == ([("music", None), ("music", "old"), ("music2", None)], False)
    assert bench.call("ListContributorInsights", TableName="music2") == second
    assert bench.call("ListContributorInsights", "eu-west-1") == {"ContributorInsightsSummaries": []}
    assert bench.refused("ListContributorInsights", NextToken="x") == ("ValidationException", "Invalid NextToken")


def create_index(bench: Bench, **more: Any) -> None:
    created = {"IndexName": "old", "KeySchema": schema("g"), "Projection": ALL, **more}
    bench.update(AttributeDefinitions=definitions("g"), GlobalSecondaryIndexUpdates=[{"Create": created}])
    bench.set_index("old", pb.INDEX_ACTIVE)


def test_an_index_that_is_created_again_starts_without_insights(bench: Bench) -> None:
    update(bench, IndexName="old")
    bench.update(GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "old"}}])
    bench.forget_index("old")
    enabling = {"TableName": "music", "IndexName": "old", "ContributorInsightsAction": "ENABLE"}
    assert bench.refused("UpdateContributorInsights", **enabling)[0] == NOT_FOUND
    create_index(bench)
    assert describe(bench, IndexName="old")[STATUS] == "DISABLED"


def test_provisioned_capacity_is_not_reported_before_it_existed() -> None:
    bench = Bench()
    bench.table()
    bench.clock.advance(600)
    bench.update(BillingMode="PROVISIONED", ProvisionedThroughput=UNITS)
    bench.clock.advance(120)
    create_index(bench, ProvisionedThroughput=UNITS)
    bench.clock.advance(60)
    (table,) = bench.copy.tables.by_id.values()
    found = [provisioned(resource, [], 0, bench.clock.wall_ms()) for resource in resources_of(table)]
    assert [[len(series) for series in metrics.values()] for metrics in found] == [[4, 4], [2, 2]]
