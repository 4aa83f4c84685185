"""What Lambda accepts in an event source mapping of a DynamoDB stream is accepted and described."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from dynamo.errors import DynamoError
from runtime.clock import ManualClock
from services.jobs.table import Job
from services.triggers import specs
from services.triggers.mappings import Mappings
from topology.settings.functions import DestinationSettings, FunctionSettings
from wire.levels import WINDOWS_LEVEL

pytestmark = pytest.mark.unit

PREFIX = "arn:aws:lambda:us-east-1"
REQUEST = {
    "EventSourceArn": "arn:aws:dynamodb:us-east-1:000000000000:table/t/stream/2026-01-01T00:00:00.000",
    "FunctionName": "f",
    "StartingPosition": "LATEST",
}


def described(**members):
    return specs.configuration(Job("mapping", "id", specs.revised(specs.DEFAULTS, REQUEST | members, "us-east-1", 0)))


@pytest.mark.parametrize(
    ("given", "arn"),
    [
        ("f:$LATEST", f"{PREFIX}:000000000000:function:f:$LATEST"),
        ("function:f:7", f"{PREFIX}:000000000000:function:f:7"),
        ("123456789012:function:f", f"{PREFIX}:123456789012:function:f"),
        ("us-east-1:123456789012:f:PROD", f"{PREFIX}:123456789012:function:f:PROD"),
        (f"{PREFIX}:123456789012:function:f:PROD", f"{PREFIX}:123456789012:function:f:PROD"),
    ],
)
def test_every_form_of_a_function_name(given, arn) -> None:
    assert described(FunctionName=given)["FunctionArn"] == arn


@pytest.mark.parametrize(
    "members",
    [
        {"TumblingWindowInSeconds": 900},
        {"MetricsConfig": {"Metrics": ["EventCount"]}},
        {"MetricsConfig": {"Metrics": []}},
        {"DestinationConfig": {"OnFailure": {"Destination": "arn:aws-cn:sns:cn-north-1:123456789012:topic"}}},
    ],
    ids=str,
)
def test_members_are_repeated(members) -> None:
    assert members.items() <= described(**members).items()


@pytest.mark.parametrize(
    "members",
    [
        {"DestinationConfig": {}},
        {"DestinationConfig": {"OnFailure": {"Destination": ""}, "OnSuccess": {"Destination": ""}}},
        {"KMSKeyArn": "", "ScalingConfig": {}, "FilterCriteria": {}, "SelfManagedEventSource": {"Endpoints": {}}},
    ],
    ids=str,
)
def test_empty_members_mean_the_default(members) -> None:
    assert described(**members) == described()


@pytest.mark.parametrize(
    "members",
    [
        {"FunctionName": "us-west-2:000000000000:function:f"},
        {"MetricsConfig": {"Metrics": ["KafkaMetrics"]}},
        {"ScalingConfig": {"MaximumConcurrency": 2}},
        {"DestinationConfig": {"OnFailure": {"Destination": "kafka://topic"}}},
    ],
    ids=str,
)
def test_what_lambda_refuses_for_a_stream_is_refused(members) -> None:
    with pytest.raises(DynamoError) as refused:
        described(**members)
    assert refused.value.code == "InvalidParameterValueException"


def test_a_tumbling_window_waits_for_the_end_of_an_upgrade() -> None:
    cluster = SimpleNamespace(
        copy=SimpleNamespace(level=WINDOWS_LEVEL - 1), client=None, jobs=None, clock=ManualClock()
    )
    with pytest.raises(DynamoError, match="trizone upgrade finish"):
        asyncio.run(Mappings(cluster, None).create("us-east-1", REQUEST | {"TumblingWindowInSeconds": 1}))


def test_long_topic_names_can_be_configured_and_unused_keys_are_not_written() -> None:
    assert DestinationSettings(name="t" * 256, target="failed").name == "t" * 256
    written = FunctionSettings(name="f", target="f.py:handler").model_dump(mode="json")
    assert written.keys() == {"name", "target", "timeout_ms", "concurrency"}
