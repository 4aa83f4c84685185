"""The permissions that AWS's guides require for calls which Trizone does not make.

A cluster does not check them, but `trizone policy record` adds them, because its policy is meant for AWS.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from access.callers import Need
from dynamo.arns import own_account

_KEY_USE: Final = ("Encrypt", "ReEncryptFrom", "ReEncryptTo", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext")
_ALARMS: Final = ("DescribeAlarms", "PutMetricAlarm", "DeleteAlarms")
_LOGS: Final = (
    *("CreateLogGroup", "CreateLogStream", "DescribeLogGroups", "DescribeLogStreams"),
    *("PutLogEvents", "PutRetentionPolicy"),
)


def with_aws_only_needs(needs: Iterable[Need]) -> list[Need]:
    """Return the needs, each followed by the additional permissions that AWS requires for it."""
    return [one for need in needs for one in (need, *_companions(need))]


def _companions(need: Need) -> Iterator[Need]:
    place = f"{''.join(need.resource.split(':')[3:4])}:{own_account()}"
    match need.action:
        case "kms:CreateGrant":
            # Only a request that assigns a KMS key to a table needs a grant.
            keys = {key: values for key, values in need.context.items() if key != "kms:grantisforawsresource"}
            yield from (Need(f"kms:{name}", need.resource, keys) for name in _KEY_USE)
        case "application-autoscaling:RegisterScalableTarget" | "application-autoscaling:PutScalingPolicy":
            yield from (Need(f"cloudwatch:{name}", "*") for name in _ALARMS)
        case "dynamodb:EnableKinesisStreamingDestination":
            yield Need("kinesis:ListStreams", "*")
        case "dynamodb:DescribeKinesisStreamingDestination":
            streams = f"arn:aws:kinesis:{place}:stream/*"
            yield from (Need(f"kinesis:{name}", streams) for name in ("DescribeStream", "DescribeStreamSummary"))
        case "s3:PutObject":
            yield from (
                Need(f"s3:{name}", need.resource, need.context) for name in ("AbortMultipartUpload", "PutObjectAcl")
            )
        case "dynamodb:ImportTable":
            yield from (Need(f"logs:{name}", f"arn:aws:logs:{place}:log-group:/aws-dynamodb/*") for name in _LOGS)
