"""boto3's `dax` client and `trizone dax` on real clusters. The one with DAX has TLS and an access file."""

import json
from collections.abc import Callable
from typing import Any

import pytest
from botocore.exceptions import ClientError
from dax_clients import dax_client
from in_process_cli import run_trizone
from refusals import refusal
from table_builder import create_table

from local.clients.console_api import Refused, best_api
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.cluster

STATEMENT = {"Effect": "Allow", "Action": "dax:Describe*", "Resource": "arn:aws:dax:*:*:cache/*"}
ALICE = {
    "access_keys": [{"id": "ALICE", "secret": "the-secret-key-of-alice"}],
    "policies": [{"Version": "2012-10-17", "Statement": [STATEMENT]}],
}


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    access, overrides = json.dumps({"users": {"alice": ALICE}}), {"partitions": {"count": 1}}
    cluster = make_cluster(dax=2, secure=True, access=access, overrides=overrides)
    cluster.wait_whole()
    return cluster


def report(cluster: LocalCluster) -> Any:
    return json.loads(run_trizone("dax", "--json", "--data", cluster.data).out)


def ttls(cluster: LocalCluster) -> set[tuple[int, int]]:
    return {(node["item_cache"]["ttl_ms"], node["query_cache"]["ttl_ms"]) for node in report(cluster)["nodes"]}


def test_read_only_user_can_describe_but_not_update_the_dax_cluster(cluster: LocalCluster) -> None:
    alice = cluster.client("dax", user="alice")
    (described,) = alice.describe_clusters()["Clusters"]
    assert described["ClusterDiscoveryEndpoint"]["URL"] == cluster.dax_endpoint()
    assert (described["ActiveNodes"], described["ClusterEndpointEncryptionType"]) == (2, "TLS")
    with pytest.raises(ClientError, match=r"AccessDeniedException.*dax:UpdateCluster on resource: \S+:cache/trizone"):
        alice.update_cluster(ClusterName="trizone", Description="mine")


def test_flush_command_drops_a_stale_result_that_was_being_served_from_the_cache(cluster: LocalCluster) -> None:
    create_table(http := cluster.dynamodb(), "songs")
    key = {"pk": {"S": "a"}}
    with dax_client(cluster, node="d2") as dax:
        dax.get_item(TableName="songs", Key=key)
        wait_until(lambda: report(cluster)["nodes"][1]["item_cache"]["entries"], timeout_s=30, what="d2 has the entry")
        http.put_item(TableName="songs", Item=key)
        assert not dax.get_item(TableName="songs", Key=key).get("Item")
        items = report(cluster)["total"]["item_cache"]
        assert (items["hits"], items["misses"], items["hit_rate"]) == (1, 1, 0.5)
        assert run_trizone("dax", "--data", cluster.data, "flush").code == 0
        assert report(cluster)["total"]["item_cache"]["entries"] == 0
        assert dax.get_item(TableName="songs", Key=key)["Item"] == key


@pytest.mark.parametrize("given", [{}, {"item_ttl_ms": True}, {"query_ttl_ms": -1}])
def test_the_admin_port_refuses_invalid_ttls(cluster: LocalCluster, given: dict[str, Any]) -> None:
    with pytest.raises(Refused):
        best_api(cluster.settings, cluster.cluster_id, 30).post("dax-ttls", given)


def test_ttl_changes_apply_immediately_and_reach_a_node_that_was_down(cluster: LocalCluster) -> None:
    dax = cluster.client("dax")
    dax.create_parameter_group(ParameterGroupName="short")
    dax.update_cluster(ClusterName="trizone", ParameterGroupName="short")
    values = [{"ParameterName": "record-ttl-millis", "ParameterValue": "1001"}]
    dax.update_parameter_group(ParameterGroupName="short", ParameterNameValues=values)
    assert ttls(cluster) == {(1001, 300_000)}
    replica = next(name for name in cluster.cache_node_names if name != cluster.dax_leader())
    cluster.kill(replica)
    assert dax.describe_clusters()["Clusters"][0]["ActiveNodes"] == 1
    assert f"cache node {replica} is down: " in run_trizone("dax", "--data", cluster.data).out
    changed = run_trizone("dax", "ttl", "--query-ms", 2000, "--data", cluster.data)
    assert changed.out == "item cache: 1001 ms, query cache: 2 s (parameter group short)\n"
    cluster.start_process(replica)
    wait_until(lambda: ttls(cluster) == {(1001, 2000)}, timeout_s=30, what="both nodes have the new TTLs")
    assert run_trizone("dax", "ttl", "--setting", "--data", cluster.data).code == 0
    assert ttls(cluster) == {(300_000, 300_000)}
    for name in cluster.cache_node_names:
        cluster.kill(name)
    for command in ("status", "flush"):
        code, message = refusal(run_trizone, "dax", command, "--data", cluster.data)
        assert (code, "no cache node is responding (d1: " in message) == (1, True)


@pytest.mark.fast
def test_cluster_without_dax_explains_how_to_enable_it(shared_cluster: LocalCluster) -> None:
    dax = shared_cluster.client("dax")
    assert dax.describe_clusters()["Clusters"] == []
    with pytest.raises(dax.exceptions.ClusterNotFoundFault, match="trizone up --dax"):
        dax.delete_cluster(ClusterName="trizone")
    for arguments in ([], ["flush"], ["ttl", "--setting"]):
        code, message = refusal(run_trizone, "dax", *arguments, "--data", shared_cluster.data)
        assert (code, "has no DAX" in message, " --dax`" in message) == (1, True, True)
    assert run_trizone("dax", "ttl", "--data", shared_cluster.data).code == 2
    with pytest.raises(Refused, match="has no DAX"):
        best_api(shared_cluster.settings, shared_cluster.cluster_id, 30).post("dax")
