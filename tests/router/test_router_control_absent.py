"""Control plane responses for limits, endpoints, disabled features and missing resources."""

from typing import Any

import pytest
from control_bench import ARN, MISSING_ARN, NOT_FOUND, Bench
from refusals import refusal
from table_builder import GlobalIndex

pytestmark = pytest.mark.unit


@pytest.fixture
def bench() -> Bench:
    return Bench()


@pytest.mark.parametrize(
    ("name", "members", "expected"),
    [
        (
            "DescribeLimits",
            {},
            {
                "AccountMaxReadCapacityUnits": 80000,
                "AccountMaxWriteCapacityUnits": 80000,
                "TableMaxReadCapacityUnits": 40000,
                "TableMaxWriteCapacityUnits": 40000,
            },
        ),
        ("DescribeEndpoints", {}, {"Endpoints": [{"Address": "localhost:8000", "CachePeriodInMinutes": 1440}]}),
        ("ListContributorInsights", {"TableName": "music"}, {"ContributorInsightsSummaries": []}),
        ("ListContributorInsights", {}, {"ContributorInsightsSummaries": []}),
        (
            "DescribeContributorInsights",
            {"TableName": "music"},
            {"TableName": "music", "ContributorInsightsStatus": "DISABLED"},
        ),
        (
            "DescribeContributorInsights",
            {"TableName": ARN, "IndexName": "old"},
            {"TableName": "music", "IndexName": "old", "ContributorInsightsStatus": "DISABLED"},
        ),
        (
            "DescribeKinesisStreamingDestination",
            {"TableName": "music"},
            {"TableName": "music", "KinesisDataStreamDestinations": []},
        ),
    ],
)
def test_describe_calls_return_default_limits_endpoints_and_disabled_features(
    bench: Bench, name: str, members: dict[str, Any], expected: dict[str, Any]
) -> None:
    bench.create_table(GlobalIndex("old", "g"))
    assert bench.call(name, **members) == expected


TABLE_NOT_FOUND = (NOT_FOUND, "Requested resource not found: Table: nope not found")


@pytest.mark.parametrize(
    ("name", "members", "error"),
    [
        ("ListContributorInsights", {"TableName": "nope"}, TABLE_NOT_FOUND),
        ("DescribeContributorInsights", {"TableName": "nope"}, TABLE_NOT_FOUND),
        (
            "DescribeContributorInsights",
            {"TableName": "music", "IndexName": "ghost"},
            (NOT_FOUND, "Requested resource not found: Index: ghost not found for table: music"),
        ),
        ("DescribeKinesisStreamingDestination", {"TableName": "nope"}, TABLE_NOT_FOUND),
        ("GetResourcePolicy", {"ResourceArn": MISSING_ARN}, (NOT_FOUND, TABLE_NOT_FOUND[1].replace("nope", "missing"))),
    ],
)
def test_missing_table_or_index_is_not_found(
    bench: Bench, name: str, members: dict[str, Any], error: tuple[str, str]
) -> None:
    bench.create_table()
    assert refusal(bench.call, name, **members) == error
