"""Reads one item with and without the DAX cache, and shows a stale read after a write that bypassed the cache.

It needs a cluster started with `trizone up --dax`, and AWS's DAX client:

    python -m pip install amazon-dax-client
    python examples/cached_reads.py [--endpoint http://127.0.0.1:8000]

For a secure cluster, run `eval "$(trizone env)"` first. The example creates a table and deletes it at the end.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import time
import uuid
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

try:
    from amazondax import AmazonDaxClient
except ModuleNotFoundError:
    sys.exit(f"This example needs AWS's DAX client. Install it with: {sys.executable} -m pip install amazon-dax-client")

READS = 200
KEY = {"product": {"S": "teapot"}}
CONFIG = Config(connect_timeout=5, retries={"max_attempts": 1})


def cache_endpoints(control: Any) -> list[str]:
    """Return the URLs of all cache nodes, or an empty list if there are none."""
    urls = []
    for cluster in control.describe_clusters()["Clusters"]:
        scheme = "daxs" if cluster["ClusterEndpointEncryptionType"] == "TLS" else "dax"
        urls += [f"{scheme}://{node['Endpoint']['Address']}:{node['Endpoint']['Port']}" for node in cluster["Nodes"]]
    return urls


def write_price(client: Any, table: str, price: int) -> None:
    """Store the item."""
    client.put_item(TableName=table, Item=KEY | {"price": {"N": str(price)}})


def read_price(client: Any, table: str, *, strong: bool = False) -> str:
    """Return the item's price."""
    return client.get_item(TableName=table, Key=KEY, ConsistentRead=strong)["Item"]["price"]["N"]


def median_read_ms(client: Any, table: str) -> float:
    """Return the median latency of a read, including the time spent in the client library."""
    seconds = []
    for _ in range(READS):
        began = time.perf_counter()
        client.get_item(TableName=table, Key=KEY)
        seconds.append(time.perf_counter() - began)
    return 1000 * statistics.median(seconds)


def demonstrate(dynamodb: Any, dax: Any, table: str) -> None:
    """Compare the latencies, and then show the effect of a write that bypasses the cache."""
    write_price(dax, table, 20)
    print(f"Median of {READS} reads:")
    print(f"  without the cache  {median_read_ms(dynamodb, table):.2f} ms")
    print(f"  with the cache     {median_read_ms(dax, table):.2f} ms")

    write_price(dynamodb, table, 25)
    print("After changing the price from 20 to 25 without DAX:")
    print(f"  a read through DAX returns {read_price(dax, table)}")
    print(f"  a strongly consistent read through DAX returns {read_price(dax, table, strong=True)}")

    write_price(dax, table, 30)
    print("After changing the price to 30 through DAX:")
    print(f"  a read through DAX returns {read_price(dax, table)}")


def run(endpoint: str) -> None:
    """Connect, and demonstrate the cache on a temporary table."""
    # An open cluster accepts any credentials.
    session = boto3.Session(
        aws_access_key_id=os.environ.get("AWS_ACCESS_KEY_ID", "local"),
        aws_secret_access_key=os.environ.get("AWS_SECRET_ACCESS_KEY", "local"),
        aws_session_token=os.environ.get("AWS_SESSION_TOKEN"),
        region_name=os.environ.get("AWS_DEFAULT_REGION", "us-east-1"),
    )
    if "AWS_CA_BUNDLE" in os.environ:
        # The DAX client does not read AWS_CA_BUNDLE.
        os.environ["SSL_CERT_FILE"] = os.environ["AWS_CA_BUNDLE"]
    urls = cache_endpoints(session.client("dax", endpoint_url=endpoint, config=CONFIG))
    if not urls:
        sys.exit(f"The cluster at {endpoint} has no DAX cache. Run `trizone down`, and then `trizone up --dax`.")
    dynamodb = session.client("dynamodb", endpoint_url=endpoint, config=CONFIG)
    table = f"prices-{uuid.uuid4().hex[:8]}"
    dynamodb.create_table(
        TableName=table,
        KeySchema=[{"AttributeName": "product", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "product", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    try:
        dynamodb.get_waiter("table_exists").wait(TableName=table)
        with AmazonDaxClient(session, endpoints=urls, config=CONFIG) as dax:
            demonstrate(dynamodb, dax, table)
    finally:
        dynamodb.delete_table(TableName=table)


def main() -> None:
    """Run the example, and report a failure in one line."""
    parser = argparse.ArgumentParser(description="Read one item with and without the DAX cache.")
    default = os.environ.get("AWS_ENDPOINT_URL", "http://127.0.0.1:8000")
    parser.add_argument("--endpoint", default=default, help="URL of a router (default: %(default)s)")
    endpoint = parser.parse_args().endpoint
    try:
        run(endpoint)
    except ClientError as error:
        sys.exit(str(error))
    except (BotoCoreError, OSError, ValueError) as error:
        sys.exit(f"{error}\nThis example needs a cluster at {endpoint} that was started with `trizone up --dax`.")


if __name__ == "__main__":
    main()
