"""CloudWatch's metrics, periods, reports and request checks, computed from given minutes."""

import asyncio
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import cbor2
import orjson
import pytest
from refusals import refusal, refused

from access.callers import UNRESTRICTED
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.throttling import Limit
from router.http.cloudwatch import json_of_cbor
from services.capacity.minutes import Flow, HotKey, KeyMinute, Minute, Samples
from services.capacity.recorder import Recorder
from services.capacity.records import Kind, Record, name_at, record_of
from services.capacity.tallies import Tally
from services.cloudwatch import metrics
from services.cloudwatch.endpoint import HANDLERS, parse_request
from services.cloudwatch.metrics import AWS_NAMESPACE, TRIZONE_NAMESPACE, Metric
from services.cloudwatch.metrics_api import METRICS_PER_PAGE_MAX
from services.cloudwatch.periods import Window, timestamp, window_of
from services.cloudwatch.report import METRICS, report
from services.cloudwatch.resources import Resource
from services.cloudwatch.rules import Rule
from services.cloudwatch.unavailable import NOT_KEPT
from topology.catalog.capacity import Capacity
from topology.catalog.tables import ACTIVE, TableInfo, TablesByName
from topology.settings.capacity import CapacitySettings
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

MINUTE, DAY = 60_000, 86_400_000
ZERO = 20_000 * DAY
NOW = ZERO + 9 * MINUTE + 30_000
REGION = "us-east-1"


def table(name: str = "T", units: int = 10, **settings: Any) -> TableInfo:
    keys = KeySchema(KeyAttribute("pk", "S"), KeyAttribute("sk", "N"))
    settings["ProvisionedThroughput"] = {"ReadCapacityUnits": units, "WriteCapacityUnits": units}
    return TableInfo(hash(name), name, REGION, ACTIVE, keys, ZERO + 5000, "uuid", settings, b"")


def minute(number: int, capacity: Capacity = Capacity(is_write=False), **reads: Any) -> Minute:  # noqa: B008
    return Minute(ZERO + number * MINUTE, Flow(capacity, **{"events": 1} | reads), Flow(Capacity(is_write=True)))


def test_consumed_capacity_statistics_treat_each_request_as_one_sample() -> None:
    minutes = [
        minute(1, units={0: 1.0, 30: 5.0}, events=3, smallest=0.5, largest=4.0),
        minute(2, units={7: 2.0}, events=1, smallest=2.0, largest=2.0),
        minute(3, units={7: 9.0}, events=1, smallest=9.0, largest=9.0),
        minute(5, units={7: 9.0}, events=1, smallest=9.0, largest=9.0),
    ]
    ((metric, series),) = metrics.recorded(minutes).items()
    periods = metrics.by_period(series, Window(ZERO + MINUTE, ZERO + 5 * MINUTE, 2 * MINUTE))
    assert (metric.name, list(periods)) == ("ConsumedReadCapacityUnits", [ZERO + MINUTE, ZERO + 3 * MINUTE])
    assert [metrics.statistic(periods[ZERO + MINUTE], name) for name in metrics.STATISTICS] == [4, 2, 8, 0.5, 4]


def test_estimated_throttling_is_published_in_the_trizone_namespace() -> None:
    limits = {Limit.PROVISIONED: 3, Limit.KEY_RANGE: 2}
    real = metrics.recorded([minute(0, events=0, throttled_events=4, throttled=limits, throttled_requests={"Scan": 1})])
    assert {metric: series[ZERO] for metric, series in real.items()} == {
        Metric(AWS_NAMESPACE, "ReadThrottleEvents"): Samples(4, 4, 1, 1),
        Metric(AWS_NAMESPACE, "ReadProvisionedThroughputThrottleEvents"): Samples(3, 3, 1, 1),
        Metric(AWS_NAMESPACE, "ReadKeyRangeThroughputThrottleEvents"): Samples(2, 2, 1, 1),
        Metric(AWS_NAMESPACE, "ThrottledRequests", "Scan"): Samples(1, 1, 1, 1),
    }
    estimated = metrics.estimated({ZERO: ({}, {Limit.MAX_ON_DEMAND: 7, Limit.ACCOUNT: 1})})
    assert {metric: series[ZERO].total for metric, series in estimated.items()} == {
        Metric(TRIZONE_NAMESPACE, "WriteThrottleEvents"): 8,
        Metric(TRIZONE_NAMESPACE, "WriteMaxOnDemandThroughputThrottleEvents"): 7,
        Metric(TRIZONE_NAMESPACE, "WriteAccountLimitThrottleEvents"): 1,
    }


RAISED = table(ThroughputHistory={"LastIncreaseMs": ZERO + 6 * MINUTE + 1})
REPLICA = replace(table(), global_table=pb.GlobalTable(settings=[pb.SharedSetting(changed_at_ms=ZERO + 8 * MINUTE)]))
FIVE = Capacity(is_write=False, provisioned=5)


@pytest.mark.parametrize(
    ("given", "minutes", "expected"),
    [
        pytest.param(table(), [], [10] * 10, id="an idle table, since its creation"),
        pytest.param(RAISED, [], [0] * 6 + [10] * 4, id="unknown before a change"),
        pytest.param(RAISED, [minute(6, FIVE)], [0] * 6 + [10] * 4, id="a minute shows its last value"),
        pytest.param(
            RAISED,
            [minute(3, FIVE._replace(changed_at_ms=ZERO + 2 * MINUTE))],
            [0, 0, 5, 5, 0, 0, 10, 10, 10, 10],
            id="an active minute is valid back to its own change",
        ),
        pytest.param(table(BillingMode="PAY_PER_REQUEST"), [minute(1, FIVE)], [5, 5] + [0] * 8, id="now on-demand"),
        pytest.param(table(ProvisionedSinceMs=ZERO + 7 * MINUTE), [minute(2)], [0] * 7 + [10] * 3, id="was on-demand"),
        pytest.param(REPLICA, [minute(1, FIVE)], [0, 5] + [0] * 6 + [10] * 2, id="changed by another region"),
    ],
)
def test_provisioned_capacity_metric_has_datapoints_only_for_minutes_with_a_known_value(
    given: TableInfo, minutes: list[Minute], expected: list[int]
) -> None:
    found = metrics.provisioned(Resource(given), minutes, ZERO - DAY, NOW)
    series = found[Metric(AWS_NAMESPACE, "ProvisionedReadCapacityUnits")]
    assert {time_ms: samples.total for time_ms, samples in series.items()} == {
        ZERO + number * MINUTE: units for number, units in enumerate(expected) if units
    }


@pytest.mark.parametrize(
    ("age_days", "period_s", "start_s", "is_empty"),
    [
        (0, 60, 420, False),
        (0, 10, 450, False),
        (1, 10, 420, True),
        (16, 60, 300, True),
        (16, 600, 300, False),
        (64, 3600, 0, False),
    ],
)
def test_older_start_times_are_rounded_to_coarser_periods(
    age_days: int, period_s: int, start_s: int, is_empty: bool
) -> None:
    window = window_of(ZERO + 454_000, NOW, period_s, NOW + age_days * DAY)
    assert (window.start_ms, window.end_ms == window.start_ms) == (ZERO + start_s * 1000, is_empty)


def test_contributor_insights_ranks_keys_by_total_or_peak_traffic() -> None:
    def hot(**weights: float) -> list[HotKey]:
        return [HotKey(b"", {"pk": {"S": name}}, weight) for name, weight in weights.items()]

    minutes = [
        KeyMinute(ZERO, {"reads": hot(steady=4, rare=1), "writes": hot(steady=1)}, {"reads": 6, "writes": 1}),
        KeyMinute(ZERO + MINUTE, {"reads": hot(spike=10, steady=6)}, {"reads": 16}),
    ]
    rule = Rule(Resource(table()), has_sort_key=False, is_throttled=False, created_ms=ZERO)
    window = Window(ZERO, NOW, 5 * MINUTE)
    found = report(rule, minutes, window, "Sum", 2, list(METRICS))
    ranking = [(contributor["Keys"], contributor["ApproximateAggregateValue"]) for contributor in found["Contributors"]]
    assert ranking == [(["steady"], 13), (["spike"], 10)]
    assert found["Contributors"][0]["Datapoints"] == [{"Timestamp": timestamp(ZERO), "ApproximateValue": 13}]
    assert (found["AggregateValue"], found["ApproximateUniqueCount"]) == (25, 3)
    assert found["MetricDatapoints"] == [
        {"Timestamp": timestamp(ZERO), "UniqueContributors": 3, "MaxContributorValue": 13, "SampleCount": 4}
        | {"Sum": 25, "Minimum": 1, "Maximum": 10, "Average": 6}
    ]
    assert report(rule, minutes, window, "Maximum", 1, [])["Contributors"][0]["Keys"] == ["spike"]


class GivenHistory(Recorder):
    """Tables whose names start with Busy have consumed one read unit in every minute. The others are idle."""

    def __init__(self, tables: list[TableInfo]) -> None:
        self.reads = asyncio.Semaphore()
        self._busy = {info.table_id: info for info in tables if info.name.startswith("Busy")}
        latencies = {
            ("SuccessfulRequestLatency", "ExecuteStatement Verb=PartiQLSelect"): Samples(2, 6, 1, 5),
            ("SuccessfulRequestLatency", "ExecuteStatement Verb=PartiQLInsert"): Samples(1, 9, 9, 9),
        }
        errors = {("UserErrors", REGION): Samples(3, 3, 1, 1), ("UserErrors", "other"): Samples(1, 1, 1, 1)}
        self._requests = {hash("Requested"): latencies, -1: errors} if tables[0].name == "Requested" else {}

    def records(self, resource_id: int, kind: Kind, starts: range) -> list[Record]:
        if resource_id in self._requests:
            tally = Tally(table(), None, ZERO, 0)
            tally.requests = self._requests[resource_id]
            return [record_of(tally, kind, writer) for writer in ("r1", "r2")]
        if resource_id not in self._busy:
            return []
        tally = Tally(self._busy[resource_id], None, 0, 0)
        tally.reads.events, tally.reads.units = 1, {0: 1.0}
        data = record_of(tally, kind, "r1").data
        return [Record(f"{name_at(kind, start_ms)}/r1/0", data) for start_ms in starts[::MINUTE]]


def call(operation: str, tables: list[TableInfo], **request: Any) -> Any:
    async def offload(work: Any, *arguments: Any) -> Any:
        return work(*arguments)

    by_name = {(REGION, info.name): info for info in tables}
    known = TablesByName(1, by_name, {}, by_name)
    cluster: Any = SimpleNamespace(
        copy=SimpleNamespace(tables=known, catalog=pb.Catalog(), partition_map=None),
        confirm=lambda: asyncio.sleep(0),
        clock=SimpleNamespace(wall_ms=lambda: NOW),
        settings=SimpleNamespace(capacity=CapacitySettings()),
        part={Recorder: GivenHistory(tables)}.get,
        offload=offload,
    )
    parsed = parse_request(operation, orjson.dumps(request))
    return asyncio.run(HANDLERS[operation](cluster, UNRESTRICTED, REGION, parsed))


def pages(operation: str, tables: list[TableInfo], **request: Any) -> list[Any]:
    found = [call(operation, tables, **request)]
    while "NextToken" in found[-1]:
        found.append(call(operation, tables, **request, NextToken=found[-1]["NextToken"]))
    return found


def test_listing_returns_every_metric_once() -> None:
    tables = [table(f"T{number}") for number in range(260)] + [table("A", BillingMode="PAY_PER_REQUEST")]
    listed = pages("ListMetrics", tables)
    assert [len(page["Metrics"]) for page in listed] == [METRICS_PER_PAGE_MAX, METRICS_PER_PAGE_MAX, 42]
    assert len({str(metric) for page in listed for metric in page["Metrics"]}) == 1042
    few = pages("ListMetrics", tables, MetricName="ConsumedReadCapacityUnits", Dimensions=[{"Name": "TableName"}])
    assert [len(page["Metrics"]) for page in few] == [250, 11]
    for wanted in ({"Namespace": "AWS/EC2"}, {"Dimensions": [{"Name": "Operation"}]}, {"OwningAccount": "1"}):
        assert call("ListMetrics", tables[:1], **wanted) == {"Metrics": []}


METRIC = {
    "Namespace": AWS_NAMESPACE,
    "MetricName": "ProvisionedReadCapacityUnits",
    "Dimensions": [{"Name": "TableName", "Value": "T"}],
}
RANGE = {"StartTime": ZERO / 1000, "EndTime": NOW / 1000}
STATISTICS = METRIC | RANGE | {"Period": 60, "Statistics": ["Sum"]}


def query(name: str = "a", **changes: Any) -> dict[str, Any]:
    return {"Id": name, "MetricStat": {"Metric": METRIC, "Period": 60, "Stat": "Sum"} | changes}


@pytest.mark.parametrize("order", ["TimestampAscending", "TimestampDescending"])
def test_pages_of_metric_data_add_up_to_the_unpaged_result(order: str) -> None:
    queries = [query(), query("hidden") | {"ReturnData": False}, query("b", Period=300), query("c", Unit="Bytes")]
    request = RANGE | {"MetricDataQueries": queries, "ScanBy": order}
    unpaged = call("GetMetricData", [table()], **request)["MetricDataResults"]
    assert {result["Id"]: result["Values"] for result in unpaged} == {"a": [10] * 10, "b": [50] * 2, "c": []}
    assert unpaged[0]["Timestamps"] == sorted(unpaged[0]["Timestamps"], reverse=order == "TimestampDescending")
    for size in (1, 5, 11):
        parts = [page["MetricDataResults"] for page in pages("GetMetricData", [table()], **request, MaxDatapoints=size)]
        assert len(parts) == -(-12 // size)
        assert [part[1]["StatusCode"] for part in (parts[0], parts[-1])] == ["PartialData", "Complete"]
        for number, result in enumerate(unpaged):
            assert [time for part in parts for time in part[number]["Timestamps"]] == result["Timestamps"]


def test_metrics_with_long_histories_are_paginated() -> None:
    tables = [table(f"Busy{number}") for number in range(5)]
    listed = pages("ListMetrics", tables, Namespace=AWS_NAMESPACE, MetricName="ConsumedReadCapacityUnits")
    assert [len(page["Metrics"]) for page in listed] == [4, 1]
    wanted = [metric for page in listed for metric in page["Metrics"]]
    queries = [query(f"m{number}", Metric=metric, Period=86_400) for number, metric in enumerate(wanted)]
    day = {"StartTime": (NOW - DAY) / 1000, "EndTime": (NOW - MINUTE) / 1000}
    found = pages("GetMetricData", tables, MetricDataQueries=queries, **day)
    values = [[result["Values"] for result in page["MetricDataResults"]] for page in found]
    assert values == [[[1440]] * 4 + [[]], [[]] * 4 + [[1440]]]


@pytest.mark.parametrize(
    "changes",
    [
        {"Namespace": "AWS/EC2"},
        {"Dimensions": []},
        {"Dimensions": [*METRIC["Dimensions"], {"Name": "Other", "Value": "x"}]},
        {"Dimensions": [*METRIC["Dimensions"], {"Name": "GlobalSecondaryIndexName", "Value": "x"}]},
        {"Unit": "Percent"},
    ],
)
def test_metric_has_no_datapoints_unless_namespace_dimensions_and_unit_match(changes: dict[str, Any]) -> None:
    assert len(call("GetMetricStatistics", [table()], **STATISTICS)["Datapoints"]) == 10
    assert call("GetMetricStatistics", [table()], **STATISTICS | changes)["Datapoints"] == []


def test_request_metrics_are_listed_and_served_with_their_dimensions_and_units() -> None:
    tables, found = [table("Requested", BillingMode="PAY_PER_REQUEST")], {}
    for metric in call("ListMetrics", tables)["Metrics"]:
        request = STATISTICS | metric | {"Statistics": list(metrics.STATISTICS)}
        for point in call("GetMetricStatistics", tables, **request)["Datapoints"]:
            dimensions = [f"{pair['Name']}={pair['Value']}" for pair in metric["Dimensions"]]
            found[" ".join([metric["MetricName"], *dimensions])] = list(point.values())[1:]
            data = call("GetMetricData", tables, **RANGE, MetricDataQueries=[query(Metric=metric, Unit=point["Unit"])])
            assert data["MetricDataResults"][0]["Values"] == [point["Sum"]]
    latency = "SuccessfulRequestLatency TableName=Requested Operation=ExecuteStatement"
    assert found == {
        "UserErrors": ["Count", 6, 1, 6, 1, 1],
        latency: ["Milliseconds", 6, 5, 30, 1, 9],
        f"{latency} Verb=PartiQLInsert": ["Milliseconds", 2, 9, 18, 9, 9],
        f"{latency} Verb=PartiQLSelect": ["Milliseconds", 4, 3, 12, 1, 5],
    }
    assert len(call("ListMetrics", tables, Dimensions=[{"Name": "Verb"}])["Metrics"]) == 2


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"MetricName": "ReplicationLatency"}, "does not keep the metric ReplicationLatency"),
        ({"MetricName": "ConsumedWriteCapacityUnits", "Dimensions": [{"Name": "Source", "Value": "x"}]}, "Source"),
    ],
)
def test_query_for_an_unsupported_metric_gets_an_explanation_instead_of_empty_data(
    changes: dict[str, Any], reason: str
) -> None:
    queries = [query(), query("b", Metric=METRIC | changes)]
    assert reason in refusal(call, "GetMetricStatistics", [table()], **STATISTICS | changes).message
    response = call("GetMetricData", [table()], **RANGE, MetricDataQueries=queries)
    kept, missing = response["MetricDataResults"]
    assert (len(kept["Values"]), "Messages" in kept, missing["Messages"]) == (10, False, response["Messages"])
    assert reason in missing["Messages"][0]["Value"]


def test_get_metric_data_warns_about_unsupported_query_options() -> None:
    queries = [query() | {"Label": "$5 {a}"}, query("b") | {"Label": "at ${MAX_TIME}"}, query("c") | {"AccountId": "1"}]
    response = call("GetMetricData", [table()], **RANGE, MetricDataQueries=queries, LabelOptions={"Timezone": "-0330"})
    results = response["MetricDataResults"]
    codes = [[message["Code"] for message in result.get("Messages", ())] for result in results]
    assert codes == [[], ["LabelNotExpanded"], ["MetricNotAvailable"]]
    assert [len(result["Values"]) for result in results] == [10, 10, 0]
    assert response["Messages"] == results[1]["Messages"] + results[2]["Messages"]


def test_cloudwatch_guide_lists_every_unsupported_metric() -> None:
    guide = (Path(__file__).parents[2] / "docs/aws/cloudwatch.md").read_text()
    assert [name for name in NOT_KEPT if f"`{name}`" not in guide] == []


DATA = RANGE | {"MetricDataQueries": [query()]}
REPORT = RANGE | {"RuleName": "absent", "Period": 60}


@pytest.mark.parametrize(
    ("operation", "members", "code", "text"),
    [
        ("GetMetricStatistics", STATISTICS | {"Period": None}, "MissingRequiredParameter", "Period is required."),
        ("GetMetricStatistics", STATISTICS | {"Period": 90}, "InvalidParameterValue", "must be a multiple of 60."),
        ("GetMetricStatistics", STATISTICS | {"Period": 7}, "InvalidParameterValue", "set [1, 5, 10, 20, 30]."),
        ("GetMetricStatistics", STATISTICS | {"EndTime": 1}, "InvalidParameterValue", "must be less than"),
        ("GetMetricStatistics", STATISTICS | {"EndTime": 1e308}, "InvalidParameterValue", "1970 and 9999"),
        ("GetMetricStatistics", STATISTICS | {"Statistics": None}, "InvalidParameterCombination", "At least one"),
        ("GetMetricStatistics", STATISTICS | {"Statistics": ["sum"]}, "Validation", "enum value set"),
        ("GetMetricStatistics", STATISTICS | {"ExtendedStatistics": ["p99"]}, "InvalidParameterValue", "percentiles"),
        (
            "GetMetricStatistics",
            STATISTICS | {"EndTime": ZERO / 1000 + 1441 * 60},
            "InvalidParameterCombination",
            "up to 1,441 datapoints, which exceeds the limit of 1,440.",
        ),
        ("GetMetricData", DATA | {"MetricDataQueries": [{"Id": "e", "Expression": "a*2"}]}, "Validation", "math"),
        ("GetMetricData", DATA | {"MetricDataQueries": [{"Id": "e"}]}, "Validation", "1.MetricStat is required.\n"),
        ("GetMetricData", DATA | {"MetricDataQueries": [query("A")]}, "Validation", "expected pattern ^[a-z]"),
        ("GetMetricData", DATA | {"MetricDataQueries": [query()] * 2}, "Validation", "are not unique"),
        ("GetMetricData", DATA | {"MetricDataQueries": [query()] * 501}, "Validation", "greater than 500"),
        ("GetMetricData", DATA | {"MetricDataQueries": [query(Stat="p99")]}, "Validation", "percentiles"),
        ("GetMetricData", DATA | {"MetricDataQueries": [query(Period=61)]}, "Validation", "multiple of 60"),
        ("GetMetricData", DATA | {"MetricDataQueries": [query(Metric={})]}, "Validation", "Namespace is required"),
        ("GetMetricData", DATA | {"MetricDataQueries": [None]}, "Validation", "must not be null"),
        ("GetMetricData", DATA | {"MetricDataQueries": [query() | {"Period": 60}]}, "Validation", "1.Period and Metr"),
        ("GetMetricData", DATA | {"LabelOptions": {"Timezone": "UTC"}}, "Validation", "LabelOptions.Timezone"),
        ("GetMetricData", DATA | {"LabelOptions": {"Timezone": "+0160"}}, "Validation", "LabelOptions.Timezone"),
        ("GetMetricData", DATA | {"MaxDatapoints": 0}, "Validation", "must not equal 0"),
        ("GetMetricData", DATA | {"NextToken": "é"}, "InvalidNextToken", "not valid"),
        ("DescribeInsightRules", {"NextToken": "WzFd"}, "InvalidNextToken", "not valid"),
        ("GetInsightRuleReport", REPORT, "ResourceNotFound", "absent does not exist"),
        ("GetInsightRuleReport", REPORT | {"MaxContributorCount": 26}, "InvalidParameterValue", "between 1 and 25"),
        ("GetInsightRuleReport", REPORT | {"OrderBy": "Average"}, "InvalidParameterValue", "[Sum, Maximum]"),
        ("GetInsightRuleReport", REPORT | {"Metrics": ["p99"]}, "InvalidParameterValue", "UniqueContributors"),
    ],
)
def test_invalid_requests_are_refused(operation: str, members: dict[str, Any], code: str, text: str) -> None:
    with refused(message_part=text) as error:
        call(operation, [table()], **members)
    assert error.code.removesuffix("Exception") == code


def test_cbor_timestamps_become_numbers() -> None:
    body = cbor2.dumps({"A": [timestamp(1500), timestamp(2000)]}, datetime_as_timestamp=True)
    assert json_of_cbor(body) == b'{"A":[1.5,2]}'


@pytest.mark.parametrize(
    "body",
    [
        pytest.param(cbor2.dumps({"A": [[1]] * 2}, value_sharing=True), id="shared references"),
        pytest.param(cbor2.dumps({"A": 1 << 70}), id="a big number"),
        pytest.param(cbor2.dumps({"A": b"x"}), id="bytes"),
        pytest.param(cbor2.dumps({1: 1}), id="a key that is not text"),
        pytest.param(b"\xa1\x61A" + b"\x81" * 100 + b"\x01", id="deep nesting"),
        pytest.param(b"\xa1\x61A\x9b\x00\x00\x00\xff\xff\xff\xff\xff", id="a length without content"),
        pytest.param(b"\xa1\x61\xff\x01", id="invalid UTF-8"),
        pytest.param(b"\x80", id="not a map"),
    ],
)
def test_malformed_or_unsupported_cbor_is_rejected(body: bytes) -> None:
    assert refusal(json_of_cbor, body).code == "SerializationException"
