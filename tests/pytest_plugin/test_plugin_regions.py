"""The fixture trizone_cluster with a separate cluster for each region, and with TLS, signatures and cache nodes."""

import json
import os
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import boto3
import pytest
import yaml
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import ClientError, EndpointConnectionError
from plugin_helpers import ORDERS, add_replica, as_a_test, count_of, increment, options
from pytest_trizone.options import Seed
from pytest_trizone.shared import SharedCluster

from testbed.harness.waiting import wait_until
from trizone_server.testing import TrizoneError

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating("plugins/pytest", "local/control", "local/data_dir", "local/reset", "local/temporary"),
]

EAST, WEST = "us-east-1", "us-west-2"
UNKNOWN_KEY = {"aws_access_key_id": "own", "aws_secret_access_key": "own"}
UNRECOGNIZED, DENIED = "UnrecognizedClientException", "AccessDeniedException"


def test_a_write_in_one_region_reaches_the_cluster_of_another() -> None:
    with (
        closing(SharedCluster(options(region=WEST, regions=(EAST, WEST), partitions=1))) as shared,
        as_a_test(shared) as cluster,
    ):
        assert cluster.endpoint_for(WEST) != cluster.endpoint_for(EAST)
        west = boto3.resource("dynamodb").create_table(**ORDERS)
        add_replica(cluster, EAST)
        increment(west)
        cluster.settle()
        assert count_of(boto3.resource("dynamodb", region_name=EAST).Table("orders")) == 1


def test_each_region_can_be_isolated_stopped_throttled_and_reset(tmp_path: Path) -> None:
    seed = tmp_path / "orders.json"
    seed.write_text(json.dumps(ORDERS))
    with closing(SharedCluster(options(region=WEST, regions=(EAST, WEST)))) as shared:
        with as_a_test(shared, [seed]) as cluster:
            assert cluster.endpoint == cluster.endpoint_for(WEST) != cluster.endpoint_for(EAST)
            assert os.environ["AWS_ENDPOINT_URL_DYNAMODB"] == cluster.endpoint
            west = boto3.resource("dynamodb").Table("orders")
            shared.call("watch", is_reset=True)
            add_replica(cluster, EAST)
            cluster.resource_for(EAST).create_table(**ORDERS | {"TableName": "eastern"}).put_item(Item={"id": "a"})
            layer = shared.call("capture")
            config = Config(retries={"total_max_attempts": 1})
            east = boto3.resource("dynamodb", region_name=EAST, config=config).Table("orders")
            with pytest.raises(TrizoneError, match="region 'eu-west-1' not found"):
                cluster.lose_region("eu-west-1")
            with cluster.cut_region(EAST):
                increment(west)
                cluster.settle()
                assert count_of(east) == 0
            assert count_of(east) == 1
            with cluster.lose_region(EAST):
                with pytest.raises(EndpointConnectionError):
                    count_of(east)
                increment(west)
            assert count_of(east) == 2
            with cluster.throttle("orders", left=1, frozen=True, region=EAST):
                increment(west)
                cluster.settle()
                assert count_of(east, consistent=True) == 3
                with pytest.raises(ClientError, match="ThrottlingException"):
                    count_of(east, consistent=True)
            cluster.throttle()
            cluster.cut_region(WEST)
            cluster.lose_region(WEST)
        with as_a_test(shared) as later:
            assert later.data_directory == cluster.data_directory
            assert [later.client_for(region=name).list_tables()["TableNames"] for name in later.regions] == [[], []]
            shared.reset(Seed([seed]), [layer])
            assert later.client_for(region=EAST).list_tables()["TableNames"] == ["eastern", "orders"]
            assert later.client.list_tables()["TableNames"] == ["orders"]
            assert later.resource_for(EAST).Table("eastern").scan(ConsistentRead=True)["Count"] == 1


@pytest.fixture(scope="module")
def secure() -> Iterator[SharedCluster]:
    with closing(SharedCluster(options(secure=True, dax=True, partitions=2))) as shared:
        yield shared


def test_cluster_fixture_works_with_tls_and_dax_enabled(secure: SharedCluster) -> None:
    early = boto3.Session(region_name=EAST, **UNKNOWN_KEY).resource("dynamodb", endpoint_url="http://127.0.0.1:1")
    with as_a_test(secure) as cluster:
        assert cluster.endpoint.startswith("https://")
        assert os.environ["TRIZONE_DAX_ENDPOINT"].startswith("daxs://")
        assert "Keys" in cluster.client_for("kms").list_keys()
        secure.call("watch", is_reset=True)
        orders = early.create_table(**ORDERS)
        secure.reset(Seed([]), [secure.call("capture")])
        with cluster.kill_leader():
            increment(orders)
        with cluster.stale_reads():
            increment(orders)
            assert count_of(orders) == 1


def outcome(call: Callable[[], object]) -> str:
    try:
        call()
    except ClientError as error:
        return error.response["Error"]["Code"]
    return "allowed"


def listing(**arguments: Any) -> str:
    """The outcome of ListTables for a new client of the default session."""
    return outcome(boto3.client("dynamodb", **arguments).list_tables)


def test_client_with_an_explicit_secure_endpoint_keeps_the_credentials_it_was_given(secure: SharedCluster) -> None:
    unsigned = Config(signature_version=UNSIGNED)
    with as_a_test(secure) as cluster:
        named = {"endpoint_url": cluster.endpoint}
        assert listing(**named, **UNKNOWN_KEY) == UNRECOGNIZED
        assert listing(**named, config=unsigned) == "MissingAuthenticationTokenException"
        assert outcome(boto3.client("dynamodbstreams", **named, **UNKNOWN_KEY).list_streams) == UNRECOGNIZED
        assert outcome(boto3.client("kms", **named, **UNKNOWN_KEY).list_keys) == UNRECOGNIZED
        table = boto3.resource("dynamodb", endpoint_url=f"{cluster.endpoint}/", **UNKNOWN_KEY).Table("orders")
        assert [listing(**named), listing(**UNKNOWN_KEY), listing(config=unsigned)] == ["allowed"] * 3
    with as_a_test(secure):
        assert outcome(table.scan) == UNRECOGNIZED


def test_requests_signed_as_a_user_or_role_keep_that_identity_on_a_secure_cluster(secure: SharedCluster) -> None:
    alice = {"aws_access_key_id": "ALICE", "aws_secret_access_key": "a" * 40}
    trust = {"Effect": "Allow", "Principal": {"AWS": "000000000000"}, "Action": "sts:AssumeRole"}
    user = {
        "access_keys": [{"id": "ALICE", "secret": "a" * 40}],
        "policies": [{"Statement": {"Effect": "Allow", "Action": "sts:AssumeRole", "Resource": "*"}}],
    }
    with as_a_test(secure) as cluster:
        path = cluster.data_directory.with_name("data.secrets") / "access.yaml"
        added = {"users": {"alice": user}, "roles": {"guest": {"trust_policy": {"Statement": trust}}}}
        path.write_text(json.dumps(yaml.safe_load(path.read_text()) | added))
        client = boto3.client("dynamodb", **alice)
        wait_until(lambda: outcome(client.list_tables) != UNRECOGNIZED, timeout_s=30, what="the router knows alice")
        assert outcome(client.list_tables) == DENIED
        assert listing(**alice | {"aws_secret_access_key": "wrong"}) == "InvalidSignatureException"
        sts = boto3.client("sts", endpoint_url=cluster.endpoint, **alice)
        role = sts.assume_role(RoleArn="arn:aws:iam::000000000000:role/guest", RoleSessionName="test")["Credentials"]
        keys = {"aws_access_key_id": role["AccessKeyId"], "aws_secret_access_key": role["SecretAccessKey"]}
        with pytest.raises(ClientError, match="assumed-role/guest/test is not authorized"):
            boto3.client("dynamodb", aws_session_token=role["SessionToken"], **keys).list_tables()
        assert listing() == "allowed"
    # Tests share the default session, but not the credentials that it has found in the environment.
    with as_a_test(secure), pytest.MonkeyPatch.context() as monkeypatch:
        for name, value in alice.items():
            monkeypatch.setenv(name.upper(), value)
        assert listing() == DENIED
    with as_a_test(secure):
        assert listing() == "allowed"
