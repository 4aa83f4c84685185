"""The names of this cluster's resources. It has one account.

A process works for one cluster, so it calls `use_account` once, when it has read the settings. Never keep the account
in a constant: modules are imported before that.
"""

from __future__ import annotations

import re
from typing import Final

DEFAULT_ACCOUNT: Final = "000000000000"
ACCOUNT_PATTERN: Final = re.compile(r"[0-9]{12}")

_DYNAMO_ARN = re.compile(r"arn:[^:]*:dynamodb:([^:]*):([^:]*):(.+)")
_account = DEFAULT_ACCOUNT


def use_account(account_id: str) -> None:
    """Set the account of this process."""
    global _account
    _account = account_id


def own_account() -> str:
    """The id of the cluster's account."""
    return _account


def root_arn() -> str:
    return f"arn:aws:iam::{_account}:root"


def table_arn(region: str, name: str) -> str:
    return f"arn:aws:dynamodb:{region}:{_account}:table/{name}"


def cache_arn(region: str, name: str) -> str:
    """The ARN of a DAX cluster."""
    return f"arn:aws:dax:{region}:{_account}:cache/{name}"


def account_of(arn: str) -> str:
    """The account in a DynamoDB ARN; empty if it names none or is no such ARN."""
    parts = _DYNAMO_ARN.fullmatch(arn)
    return parts[2] if parts else ""


def in_own_account(arn: str) -> str:
    """The ARN that a DynamoDB resource of any account would have in this one."""
    parts = _DYNAMO_ARN.fullmatch(arn)
    return f"arn:aws:dynamodb:{parts[1]}:{_account}:{parts[3]}" if parts else arn


def canonical_arn(arn: str) -> str:
    """A DynamoDB ARN as this cluster writes it: in the partition `aws`. Any other text is returned unchanged.

    Clients build ARNs from their region (`arn:aws-cn:...`), and some leave the account out.
    """
    parts = _DYNAMO_ARN.fullmatch(arn)
    return f"arn:aws:dynamodb:{parts[1]}:{parts[2] or _account}:{parts[3]}" if parts else arn
