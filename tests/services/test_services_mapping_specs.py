"""Event source mappings accept and describe the same parameters as Lambda does for a DynamoDB stream."""

import pytest
from refusals import refusal

from services.jobs.table import Job
from services.triggers import specs
from topology.settings.functions import DestinationSettings, FunctionSettings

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
def test_every_form_of_a_function_name_is_expanded_to_an_arn(given, arn) -> None:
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
def test_event_source_mapping_description_includes_the_requested_settings(members) -> None:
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
def test_empty_event_source_mapping_parameters_are_treated_as_omitted(members) -> None:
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
def test_event_source_mapping_rejects_the_same_parameters_as_aws_lambda(members) -> None:
    assert refusal(described, **members).code == "InvalidParameterValueException"


def test_lambda_settings_accept_long_names_and_do_not_save_unset_options() -> None:
    assert DestinationSettings(name="t" * 256, target="failed").name == "t" * 256
    written = FunctionSettings(name="f", target="f.py:handler").model_dump(mode="json")
    assert written.keys() == {"name", "target", "timeout_ms", "concurrency"}
