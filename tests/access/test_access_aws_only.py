"""A recorded policy also includes the permissions that only AWS requires."""

import pytest

from access.aws_only import with_aws_only_needs
from access.callers import Need
from access.least_privilege import policy_for, relocate

pytestmark = pytest.mark.unit

TABLE = "arn:aws:dynamodb:eu-west-1:000000000000:table/orders"
KEY = "arn:aws:kms:eu-west-1:000000000000:key/1"
VIA = {"kms:viaservice": ("dynamodb.eu-west-1.amazonaws.com",)}
ALARMS = "cloudwatch:DeleteAlarms cloudwatch:DescribeAlarms cloudwatch:PutMetricAlarm"
KEY_USE = "kms:Encrypt kms:GenerateDataKey kms:GenerateDataKeyWithoutPlaintext kms:ReEncryptFrom kms:ReEncryptTo"
LOGS = "CreateLogGroup CreateLogStream DescribeLogGroups DescribeLogStreams PutLogEvents PutRetentionPolicy"


@pytest.mark.parametrize(
    ("need", "actions", "resource"),
    [
        (Need("kms:CreateGrant", KEY, VIA), KEY_USE, "arn:aws:kms:eu-west-1:000000000000:key/*"),
        (Need("application-autoscaling:RegisterScalableTarget", TABLE), ALARMS, "*"),
        (Need("application-autoscaling:PutScalingPolicy", TABLE), ALARMS, "*"),
        (Need("dynamodb:EnableKinesisStreamingDestination", TABLE), "kinesis:ListStreams", "*"),
        (
            Need("dynamodb:DescribeKinesisStreamingDestination", TABLE),
            "kinesis:DescribeStream kinesis:DescribeStreamSummary",
            "arn:aws:kinesis:eu-west-1:000000000000:stream/*",
        ),
        (Need("s3:PutObject", "arn:aws:s3:::b/p/*"), "s3:AbortMultipartUpload s3:PutObjectAcl", "arn:aws:s3:::b/p/*"),
        (
            Need("dynamodb:ImportTable", TABLE),
            " ".join(f"logs:{name}" for name in LOGS.split()),
            "arn:aws:logs:eu-west-1:000000000000:log-group:/aws-dynamodb/*",
        ),
    ],
)
def test_generated_policy_adds_the_dependent_actions_that_aws_documents(
    need: Need, actions: str, resource: str
) -> None:
    statements = policy_for(with_aws_only_needs([need]))["Statement"]
    statement = next(entry for entry in statements if resource in entry["Resource"])
    assert [action for action in statement["Action"] if action != need.action] == actions.split()
    assert ("Condition" in statement) == bool(need.context)


def test_policy_adapted_to_another_account_keeps_third_party_account_ids() -> None:
    needs = [Need("s3:PutObject", "arn:aws:s3:::b/*", {"aws:resourceaccount": (owner,)}) for owner in ("0" * 12, "1")]
    moved = relocate(with_aws_only_needs(needs), account="2")
    assert [need.context["aws:resourceaccount"] for need in moved] == [("2",)] * 3 + [("1",)] * 3


def test_policy_for_kms_decrypt_and_get_item_gets_no_extra_aws_permissions() -> None:
    needs = [Need("kms:Decrypt", KEY, VIA), Need("dynamodb:GetItem", TABLE)]
    assert with_aws_only_needs(needs) == needs
