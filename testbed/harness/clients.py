"""Ordinary boto3 clients for tests. By default they use dummy credentials and short timeouts, and do not retry."""

from pathlib import Path
from typing import Any

import boto3  # type: ignore[import-untyped]
from botocore.config import Config  # type: ignore[import-untyped]

from access.signing import Credentials

CREDENTIALS = {"aws_access_key_id": "local", "aws_secret_access_key": "local"}
CONNECT_TIMEOUT_S = 2.0
READ_TIMEOUT_S = 15.0


def client_of(
    endpoint: str,
    *,
    region: str = "us-east-1",
    retries: bool = False,
    service: str = "dynamodb",
    credentials: Credentials | None = None,
    ca_file: Path | None = None,
) -> Any:
    """Create a boto3 client for the router at `endpoint`. Unless `retries` is set, the caller sees every failure."""
    keys = CREDENTIALS
    if credentials is not None:
        keys = {"aws_access_key_id": credentials.access_key, "aws_secret_access_key": credentials.secret}
        keys |= {"aws_session_token": credentials.token} if credentials.token else {}
    return boto3.client(
        service,
        endpoint_url=endpoint,
        region_name=region,
        verify=str(ca_file) if ca_file else None,
        **keys,
        config=Config(
            retries={"total_max_attempts": 5 if retries else 1, "mode": "standard"},
            connect_timeout=CONNECT_TIMEOUT_S,
            read_timeout=READ_TIMEOUT_S,
            max_pool_connections=64,
        ),
    )


def make_table(client: Any, name: str, *, active_within_s: int = 20, stream_view: str = "") -> None:
    """Create a table with the string key `pk`, and wait until it is ACTIVE. Raises boto3's errors."""
    stream = {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": stream_view}} if stream_view else {}
    client.create_table(
        TableName=name,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
        **stream,
    )
    client.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1, "MaxAttempts": active_within_s})
