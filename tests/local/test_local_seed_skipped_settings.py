"""A seed applies each setting of a table, or names it in a warning."""

import json
from pathlib import Path
from typing import Any

import pytest
from table_builder import table_definition

from local.seed.reading import read_seed

pytestmark = pytest.mark.unit

REASON = " was skipped; a seed does not apply this setting"
KEYS = {
    "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
    "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    "BillingMode": "PAY_PER_REQUEST",
}
ARN = {"Fn::GetAtt": ["Other", "Arn"]}
POLICY = {"PolicyDocument": {"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "*", "Resource": ARN}]}}
RECOVERY = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}
INSIGHTS = {"ContributorInsightsSpecification": {"Enabled": "true"}}
INDEX = {"IndexName": "again", "KeySchema": KEYS["KeySchema"], "Projection": {"ProjectionType": "ALL"}}
TABLE = """resource "aws_dynamodb_table" "t" {
name = "orders"
billing_mode = "PAY_PER_REQUEST"
hash_key = "id"
attribute {
name = "id"
type = "S"
}
%s
}"""
MODULE = """module "t" {
source = "terraform-aws-modules/dynamodb-table/aws"
version = "5.0"
create_table = true
name = "orders"
hash_key = "id"
attributes = [{ name = "id", type = "S" }]
tags = { a = "b" }
%s
}"""


def warnings_of(directory: Path, name: str, content: Any) -> tuple[str, ...]:
    (directory / name).write_text(content if isinstance(content, str) else json.dumps(content))
    return read_seed([directory / name], "eu-west-1", environment={}).warnings


def skipped(directory: Path, name: str, content: Any) -> list[str]:
    """The settings that the warnings name, without the path of their resource."""
    warnings = warnings_of(directory, name, content)
    assert all(one.startswith(f"{directory / name}:") and one.endswith(REASON) for one in warnings), warnings
    return [one.removesuffix(REASON).split(": ")[-1].removeprefix("Resources.Orders.Properties.") for one in warnings]


def template(kind: str, properties: dict[str, Any], **others: Any) -> dict[str, Any]:
    return {"Resources": {"Orders": {"Type": f"AWS::{kind}", "Properties": properties}, **others}}


@pytest.mark.parametrize(
    ("properties", "names"),
    [
        (RECOVERY | INSIGHTS, [*RECOVERY, *INSIGHTS]),
        ({"ResourcePolicy": POLICY}, ["ResourcePolicy"]),
        ({"KinesisStreamSpecification": {"StreamArn": ARN}}, ["KinesisStreamSpecification"]),
        ({"SSESpecification": {"SSEEnabled": True, "KMSMasterKeyId": ARN}}, ["SSESpecification.KMSMasterKeyId"]),
        (
            {"StreamSpecification": {"StreamViewType": "KEYS_ONLY", "ResourcePolicy": POLICY}},
            ["StreamSpecification.ResourcePolicy"],
        ),
        (
            {"GlobalSecondaryIndexes": [INDEX | INSIGHTS]},
            ["GlobalSecondaryIndexes[0].ContributorInsightsSpecification"],
        ),
        ({"Tags": [{"Key": "a", "Value": "b"}, {"Key": "c", "Value": ARN}]}, ["Tags[1].Value"]),
        ({"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": False}}, []),
        ({"ContributorInsightsSpecification": {"Enabled": "false"}, "ResourcePolicy": None}, []),
    ],
)
def test_table_setting_that_is_not_applied_gets_a_warning(tmp_path: Path, properties: Any, names: list[str]) -> None:
    assert skipped(tmp_path, "stack.json", template("DynamoDB::Table", KEYS | properties)) == names


def test_simple_table_of_a_serverless_service_gets_the_warning_too(tmp_path: Path) -> None:
    service = {"service": "shop", "resources": template("Serverless::SimpleTable", RECOVERY)}
    (name,) = skipped(tmp_path, "serverless.json", service)
    assert name.endswith("PointInTimeRecoverySpecification")


def test_kms_key_in_the_globals_of_a_sam_template_gets_a_warning(tmp_path: Path) -> None:
    defaults = {"Globals": {"SimpleTable": {"SSESpecification": {"SSEEnabled": True, "KMSMasterKeyId": ARN}}}}
    stack = template("Serverless::SimpleTable", {}) | defaults
    assert skipped(tmp_path, "stack.json", stack) == ["Globals.SimpleTable.SSESpecification.KMSMasterKeyId"]


def test_auto_scaling_in_a_workbench_model_gets_a_warning(tmp_path: Path) -> None:
    table = {
        "TableName": "orders",
        "KeyAttributes": {"PartitionKey": KEYS["AttributeDefinitions"][0]},
        "BillingMode": "PROVISIONED",
        "ProvisionedCapacitySettings": {"AutoScalingRead": {"ScalableTargetRequest": {"MinCapacity": 1}}},
    }
    (name,) = skipped(tmp_path, "model.json", {"DataModel": [table]})
    assert name == "DataModel[0].ProvisionedCapacitySettings.AutoScalingRead"


def test_replica_settings_and_auto_scaling_of_a_global_table_get_warnings(tmp_path: Path) -> None:
    own = {
        "Region": "eu-west-1",
        "TableClass": "STANDARD",
        "ReadProvisionedThroughputSettings": {"ReadCapacityUnits": 1},
        "ReplicaStreamSpecification": {"ResourcePolicy": POLICY},
    }
    properties = KEYS | {
        "BillingMode": "PROVISIONED",
        "WriteProvisionedThroughputSettings": {"WriteCapacityAutoScalingSettings": {"MinCapacity": 1}},
        "Replicas": [own | RECOVERY, {"Region": "us-west-2", "DeletionProtectionEnabled": True}],
    }
    assert sorted(skipped(tmp_path, "stack.json", template("DynamoDB::GlobalTable", properties))) == [
        "Replicas[0].PointInTimeRecoverySpecification",
        "Replicas[0].ReplicaStreamSpecification.ResourcePolicy",
        "Replicas[1].DeletionProtectionEnabled",
        "WriteProvisionedThroughputSettings.WriteCapacityAutoScalingSettings",
    ]


@pytest.mark.parametrize("kind", ["AWS::CloudFormation::Stack", "AWS::Serverless::Application"])
def test_nested_stack_gets_a_warning(tmp_path: Path, kind: str) -> None:
    (warning,) = warnings_of(tmp_path, "stack.json", template("DynamoDB::Table", KEYS, Data={"Type": kind}))
    assert "the nested stack Data was skipped" in warning


def test_kms_key_of_a_request_or_description_gets_a_warning(tmp_path: Path) -> None:
    key = {"SSESpecification": {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": "alias/main"}}
    request = table_definition("orders", "id") | key
    assert skipped(tmp_path, "request.json", request) == ["SSESpecification.KMSMasterKeyId"]
    described = KEYS | {"TableName": "orders", "SSEDescription": {"SSEType": "KMS", "KMSMasterKeyArn": "alias/main"}}
    assert skipped(tmp_path, "described.json", {"Table": described}) == ["Table.SSEDescription.KMSMasterKeyArn"]


@pytest.mark.parametrize(
    ("main", "names"),
    [
        (TABLE % "point_in_time_recovery { enabled = var.missing }", ["point_in_time_recovery"]),
        (TABLE % "point_in_time_recovery { enabled = false }\nlifecycle {}\ndepends_on = []", []),
        (TABLE % 'region = "us-west-2"', ["region"]),
        (TABLE % "server_side_encryption { kms_key_arn = aws_kms_key.missing.arn }", ["kms_key_arn"]),
        (
            TABLE % 'replica {\nregion_name = "us-west-2"\npoint_in_time_recovery = true\npropagate_tags = true\n}',
            ["point_in_time_recovery", "propagate_tags"],
        ),
        (MODULE % "resource_policy = var.missing\nautoscaling_enabled = false", ["resource_policy"]),
        (MODULE % "point_in_time_recovery_enabled = true", ["point_in_time_recovery_enabled"]),
        (MODULE % 'replica_regions = [{ region_name = "us-west-2", kms_key_arn = "a" }]', ["kms_key_arn"]),
    ],
    ids=["recovery", "off", "region", "key", "replica", "module's policy", "module's recovery", "module's replica"],
)
def test_terraform_argument_that_is_not_applied_gets_a_warning(tmp_path: Path, main: str, names: list[str]) -> None:
    assert skipped(tmp_path, "main.tf", main) == names


@pytest.mark.parametrize("kind", ["resource_policy", "kinesis_streaming_destination", "contributor_insights", "tag"])
def test_terraform_resource_that_configures_a_table_gets_a_warning(tmp_path: Path, kind: str) -> None:
    main = f'resource "aws_dynamodb_{kind}" "a" {{}}\n' + TABLE % ""
    assert skipped(tmp_path, "main.tf", main) == [f"aws_dynamodb_{kind}.a"]
