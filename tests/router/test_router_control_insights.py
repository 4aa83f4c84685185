"""Enabling, describing and listing contributor insights."""

from typing import Any

import pytest
from control_bench import ARN, NOT_FOUND, UNITS, Bench
from refusals import refusal
from table_builder import GlobalIndex

from services.cloudwatch.metrics import provisioned
from services.cloudwatch.resources import resources_of
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

STATUS, MODE, RULES = "ContributorInsightsStatus", "ContributorInsightsMode", "ContributorInsightsRuleList"


@pytest.fixture
def bench() -> Bench:
    bench = Bench()
    bench.create_table(GlobalIndex("old", "g"))
    return bench


def update(bench: Bench, action: str = "ENABLE", table: str = "music", **more: str) -> Any:
    return bench.call("UpdateContributorInsights", TableName=table, ContributorInsightsAction=action, **more)


def describe(bench: Bench, table: str = "music", **more: str) -> Any:
    return bench.call("DescribeContributorInsights", TableName=table, **more)


def test_contributor_insights_lists_the_rules_of_the_selected_mode(bench: Bench) -> None:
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


def test_long_rule_names_are_shortened_and_stay_unique(bench: Bench) -> None:
    table, names = "t" * 255, ["i" * 254 + end for end in "ab"]
    bench.create_table(*(GlobalIndex(name, "g") for name in names), name=table)
    for name in names:
        update(bench, table=table, IndexName=name)
    rules = {rule for name in names for rule in describe(bench, table, IndexName=name)[RULES]}
    assert (len(rules), max(map(len, rules)) <= 128) == (4, True)


def test_list_contributor_insights_is_paginated_and_scoped_to_the_region(bench: Bench) -> None:
    bench.create_table(name="music2")
    for table, more in (("music2", {}), ("music", {"IndexName": "old"}), ("music", {})):
        update(bench, table=table, **more)
    first = bench.call("ListContributorInsights", MaxResults=2)
    second = bench.call("ListContributorInsights", MaxResults=2, NextToken=first["NextToken"])
    listed = [summary for page in (first, second) for summary in page["ContributorInsightsSummaries"]]
    names = [(summary["TableName"], summary.get("IndexName")) for summary in listed]
    assert (names, "NextToken" in second) == ([("music", None), ("music", "old"), ("music2", None)], False)
    assert bench.call("ListContributorInsights", TableName="music2") == second
    assert bench.call("ListContributorInsights", "eu-west-1") == {"ContributorInsightsSummaries": []}
    assert refusal(bench.call, "ListContributorInsights", NextToken="x") == ("ValidationException", "Invalid NextToken")


def create_index(bench: Bench, **more: Any) -> None:
    bench.update(**GlobalIndex("old", "g", **more).creation())
    bench.set_index_state("old", pb.INDEX_ACTIVE)


def test_an_index_that_is_created_again_starts_without_insights(bench: Bench) -> None:
    update(bench, IndexName="old")
    bench.update(GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "old"}}])
    bench.forget_index("old")
    enabling = {"TableName": "music", "IndexName": "old", "ContributorInsightsAction": "ENABLE"}
    assert refusal(bench.call, "UpdateContributorInsights", **enabling).code == NOT_FOUND
    create_index(bench)
    assert describe(bench, IndexName="old")[STATUS] == "DISABLED"


def test_provisioned_capacity_metrics_start_when_capacity_was_first_provisioned() -> None:
    bench = Bench()
    bench.create_table()
    bench.clock.advance(600)
    bench.update(BillingMode="PROVISIONED", ProvisionedThroughput=UNITS)
    bench.clock.advance(120)
    create_index(bench, ProvisionedThroughput=UNITS)
    bench.clock.advance(60)
    (table,) = bench.copy.tables.by_id.values()
    found = [provisioned(resource, [], 0, bench.clock.wall_ms()) for resource in resources_of(table)]
    assert [[len(series) for series in metrics.values()] for metrics in found] == [[4, 4], [2, 2]]
