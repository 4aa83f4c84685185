"""ARNs of this cluster's resources, which all belong to one account.

A process serves one cluster, so it calls `use_account` once, after it has read the settings. Never store the account in
a constant: modules are imported before that call.
"""

import re
from typing import Final

DEFAULT_ACCOUNT: Final = "000000000000"
ACCOUNT_PATTERN: Final = re.compile(r"[0-9]{12}")
TABLE_ARN_PATTERN: Final = re.compile(r"arn:[^:]*:dynamodb:(?P<region>[^:]*):[^:]*:table/(?P<name>[^/]+)")

_DYNAMO_ARN = re.compile(r"arn:[^:]*:dynamodb:([^:]*):([^:]*):(.+)")
_account = DEFAULT_ACCOUNT


def use_account(account_id: str) -> None:
    global _account
    _account = account_id


def own_account() -> str:
    return _account


def root_arn() -> str:
    return f"arn:aws:iam::{_account}:root"


def scaling_role_arn() -> str:
    """Return the ARN of the service-linked role that auto scaling uses by default."""
    path = "aws-service-role/dynamodb.application-autoscaling.amazonaws.com"
    return f"arn:aws:iam::{_account}:role/{path}/AWSServiceRoleForApplicationAutoScaling_DynamoDBTable"


def table_arn(region: str, name: str) -> str:
    return f"arn:aws:dynamodb:{region}:{_account}:table/{name}"


def cache_arn(region: str, name: str) -> str:
    """Return the ARN of a DAX cluster."""
    return f"arn:aws:dax:{region}:{_account}:cache/{name}"


def account_of(arn: str) -> str:
    """Return the account id in a DynamoDB ARN, or "" if `arn` has no account or is not a DynamoDB ARN."""
    parts = _DYNAMO_ARN.fullmatch(arn)
    return parts[2] if parts else ""


def in_own_account(arn: str) -> str:
    """Replace the account in a DynamoDB ARN with this cluster's. Any other text is returned unchanged."""
    parts = _DYNAMO_ARN.fullmatch(arn)
    return f"arn:aws:dynamodb:{parts[1]}:{_account}:{parts[3]}" if parts else arn


def canonical_arn(arn: str) -> str:
    """Normalise a DynamoDB ARN to the partition `aws`. Any other text is returned unchanged.

    Clients derive the partition from their region (`arn:aws-cn:...`), and some omit the account.
    """
    parts = _DYNAMO_ARN.fullmatch(arn)
    return f"arn:aws:dynamodb:{parts[1]}:{parts[2] or _account}:{parts[3]}" if parts else arn
