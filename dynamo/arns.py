"""The names of this cluster's resources. It has one account."""

from __future__ import annotations

import re

ACCOUNT_ID = "000000000000"

_DYNAMO_ARN = re.compile(r"arn:[^:]*:dynamodb:([^:]*):([^:]*):(.+)")


def table_arn(region: str, name: str) -> str:
    return f"arn:aws:dynamodb:{region}:{ACCOUNT_ID}:table/{name}"


def cache_arn(region: str, name: str) -> str:
    """The ARN of a DAX cluster."""
    return f"arn:aws:dax:{region}:{ACCOUNT_ID}:cache/{name}"


def account_of(arn: str) -> str:
    """The account in a DynamoDB ARN; empty if it names none or is no such ARN."""
    parts = _DYNAMO_ARN.fullmatch(arn)
    return parts[2] if parts else ""


def canonical_arn(arn: str) -> str:
    """A DynamoDB ARN as this cluster writes it: in the partition `aws`. Any other text is returned unchanged.

    Clients build ARNs from their region (`arn:aws-cn:...`), and some leave the account out.
    """
    parts = _DYNAMO_ARN.fullmatch(arn)
    return f"arn:aws:dynamodb:{parts[1]}:{parts[2] or ACCOUNT_ID}:{parts[3]}" if parts else arn
