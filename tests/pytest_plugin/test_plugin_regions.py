"""The fixture trizone_cluster with a separate cluster for each region, and with TLS, signatures and cache nodes."""

from __future__ import annotations

import json
import os
from contextlib import closing
from pathlib import Path

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError, EndpointConnectionError
from plugin_helpers import ORDERS, add_replica, as_a_test, count_of, increment, options

from trizone_server.testing import TrizoneError
from trizone_server.testing.shared import SharedCluster

pytestmark = pytest.mark.cluster

EAST, WEST = "us-east-1", "us-west-2"


@pytest.mark.fast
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


def test_a_region_is_reached_by_its_name_and_can_be_cut_or_lost(tmp_path: Path) -> None:
    seed = tmp_path / "orders.json"
    seed.write_text(json.dumps(ORDERS))
    with closing(SharedCluster(options(region=WEST, regions=(EAST, WEST)))) as shared:
        with as_a_test(shared, [seed]) as cluster:
            assert cluster.endpoint == cluster.endpoint_for(WEST) != cluster.endpoint_for(EAST)
            assert os.environ["AWS_ENDPOINT_URL_DYNAMODB"] == cluster.endpoint
            west = boto3.resource("dynamodb").Table("orders")
            add_replica(cluster, EAST)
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
            assert [later.client_for(region=one).list_tables()["TableNames"] for one in later.regions] == [[], []]


def test_an_early_client_and_faults_work_on_a_secure_cluster_with_dax() -> None:
    keys = {"aws_access_key_id": "own", "aws_secret_access_key": "own"}
    early = boto3.Session(region_name=EAST, **keys).resource("dynamodb", endpoint_url="http://127.0.0.1:1")
    with closing(SharedCluster(options(secure=True, dax=True, partitions=2))) as shared, as_a_test(shared) as cluster:
        assert cluster.endpoint.startswith("https://")
        assert os.environ["TRIZONE_DAX_ENDPOINT"].startswith("daxs://")
        assert "Keys" in cluster.client_for("kms").list_keys()
        orders = early.create_table(**ORDERS)
        with cluster.kill_leader():
            increment(orders)
        with cluster.stale_reads():
            increment(orders)
            assert count_of(orders) == 1
