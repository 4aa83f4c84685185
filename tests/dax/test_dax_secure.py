"""AWS's Python client on a secure cluster: TLS, signatures, and table policies that also apply to hits."""

import json
import sys
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
from botocore.exceptions import ClientError
from dax_clients import dax_client
from table_builder import create_table

from access.signing import Credentials
from testbed.harness import dax_raw as raw
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.cluster

CACHE_ARN = "arn:aws:dax:us-east-1:000000000000:cache/trizone"
TABLE_ARN = "arn:aws:dynamodb:us-east-1:000000000000:table/"
ACCESS = f"""
policies:
  cache:
    Statement: [{{Effect: Allow, Action: ["dax:GetItem", "dax:PutItem"], Resource: "{CACHE_ARN}"}}]
  tables:
    Statement: [{{Effect: Allow, Action: "dynamodb:*", Resource: "{TABLE_ARN}*"}}]
  own-item:
    Statement:
      - Effect: Allow
        Action: dynamodb:GetItem
        Resource: "{TABLE_ARN}*"
        Condition: {{"ForAllValues:StringEquals": {{"dynamodb:LeadingKeys": [bob]}}}}
users:
  alice: {{access_keys: [{{id: ALICE, secret: {"a" * 20}}}], policies: [cache, tables]}}
  bob: {{access_keys: [{{id: BOB, secret: {"b" * 20}}}], policies: [cache, own-item]}}
  carol: {{access_keys: [{{id: CAROL, secret: {"c" * 20}}}], policies: [cache]}}
  dave: {{access_keys: [{{id: DAVE, secret: {"d" * 20}}}], policies: [tables]}}
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    with closing(LocalCluster(tmp_path_factory.mktemp("dax-secure"), dax=1, secure=True, access=ACCESS)) as cluster:
        cluster.start()
        cluster.wait_whole()
        yield cluster


def cached_table(cluster: LocalCluster, name: str) -> None:
    """A table whose items `alice` and `bob` exist only in the cache."""
    create_table(cluster.dynamodb(), name)
    with dax_client(cluster, user="alice") as dax:
        for key in ("alice", "bob"):
            dax.put_item(TableName=name, Item={"pk": {"S": key}, "n": {"N": "1"}})
            cluster.dynamodb().delete_item(TableName=name, Key={"pk": {"S": key}})


def outcome(dax: Any, table: str, key: str) -> str:
    try:
        return "hit" if "Item" in dax.get_item(TableName=table, Key={"pk": {"S": key}}) else "miss"
    except ClientError as error:
        return str(error.response["Error"]["Code"])


def test_cache_hits_require_the_caller_to_have_permission_on_the_table(cluster: LocalCluster) -> None:
    cached_table(cluster, "notes")
    denied = "AccessDeniedException"
    for user, expected in {"alice": ["hit", "hit"], "bob": ["hit", denied], "carol": [denied, denied]}.items():
        with dax_client(cluster, user=user) as dax:
            assert [outcome(dax, "notes", key) for key in ("bob", "bob", "alice")][1:] == expected, user


def test_new_deny_resource_policy_blocks_cache_hits_on_an_open_connection(cluster: LocalCluster) -> None:
    cached_table(cluster, "orders")
    deny = {"Effect": "Deny", "Principal": "*", "Action": "dynamodb:GetItem", "Resource": f"{TABLE_ARN}orders"}
    with dax_client(cluster, user="alice") as dax:
        assert [outcome(dax, "orders", "alice") for _ in range(3)] == ["hit"] * 3
        policy = json.dumps({"Version": "2012-10-17", "Statement": [deny]})
        cluster.dynamodb().put_resource_policy(ResourceArn=f"{TABLE_ARN}orders", Policy=policy)
        wait_until(lambda: outcome(dax, "orders", "alice") == "AccessDeniedException", timeout_s=10, what="denied")


@pytest.mark.parametrize(
    ("credentials", "name"),
    [
        (Credentials("ALICE", "wrong"), "InvalidSignatureException"),
        (Credentials("DAVE", "d" * 20), "AccessDeniedException"),
    ],
)
def test_endpoint_discovery_needs_a_valid_signature_and_a_dax_permission(
    cluster: LocalCluster, credentials: Credentials, name: str
) -> None:
    node, opening = cluster.settings.dax.nodes[0], raw.hello() + raw.authorization(credentials)
    with raw.RawClient(node.host, node.port, opening=opening, ca_file=cluster.ca_file) as client:
        assert client.call(raw.request(raw.ENDPOINTS)).name == name


def test_policy_record_command_warns_that_dax_requests_are_not_recorded(cluster: LocalCluster) -> None:
    program = "import boto3; boto3.client('dynamodb').list_tables()"
    result = cluster.command("policy", "record", "--data", str(cluster.data), "--", sys.executable, "-c", program)
    assert "dynamodb:ListTables" in result.stdout
    assert "requests through DAX are not recorded" in result.stderr


def test_policy_test_command_evaluates_dax_actions(cluster: LocalCluster) -> None:
    result = cluster.command("policy", "test", "dax:GetItem", CACHE_ARN, "--user", "carol")
    assert result.stdout.startswith(f"allowed: dax:GetItem on {CACHE_ARN}")
