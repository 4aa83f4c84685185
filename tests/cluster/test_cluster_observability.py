"""The status, metrics and logs of a running cluster."""

import json
import re
import urllib.request
from collections.abc import Callable
from typing import Any

import pytest
from in_process_cli import run_on
from prometheus_client.parser import text_string_to_metric_families

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.cluster

KEY = {"pk": {"S": "a"}}


# --- trizone status -------------------------------------------------------------------------------------------------


@pytest.mark.fast
def test_status_as_json_shows_every_partition_and_replica(shared_cluster: LocalCluster) -> None:
    def status_without_lag() -> dict | None:
        shown = run_on(shared_cluster, "status", "--json")
        assert shown.code == 0, shown.err
        status = json.loads(shown.out)
        lags = {replica["lag"] for partition in status["partitions"] for replica in partition["replicas"]}
        return status if lags <= {0} else None

    shared_cluster.wait_spread()
    # The routers may still be saving the capacity history of earlier tests.
    status = wait_until(status_without_lag, timeout_s=20, what="no replica lags")
    assert status["healthy"] is True
    assert {node["id"]: (node["az"], node["up"]) for node in status["nodes"]} == {
        "n1": ("az-a", True),
        "n2": ("az-b", True),
        "n3": ("az-c", True),
    }
    assert [router["ready"] for router in status["routers"]] == [True, True]
    assert [partition["id"] for partition in status["partitions"]] == list(range(7))
    for partition in status["partitions"]:
        replicas = {replica["node"]: replica for replica in partition["replicas"]}
        # Every node is in a different AZ, so each has a replica.
        assert replicas.keys() == {"n1", "n2", "n3"}
        assert partition["term"] >= 1
        leading = [name for name, replica in replicas.items() if replica["role"] == "leader"]
        assert leading == [partition["leader"]]
        for replica in replicas.values():
            assert replica["last_index"] >= replica["commit_index"] >= replica["applied_index"] >= 1
    led = [sum(part["leader"] == name for part in status["partitions"] if part["id"]) for name in ("n1", "n2", "n3")]
    assert led == [2, 2, 2]


@pytest.mark.fast
def test_status_as_text_shows_partitions_nodes_and_the_endpoint(shared_cluster: LocalCluster) -> None:
    shown = run_on(shared_cluster, "status")
    assert shown.code == 0, shown.err
    for text in ("partition", "leader", "term", "commit", "applied", "lag", "0 catalog", "3 of 3 nodes up"):
        assert text in shown.out
    assert shared_cluster.endpoint() in shown.out


@pytest.mark.fast
def test_committed_transaction_is_listed_by_the_cli_and_the_console(
    shared_cluster: LocalCluster, dynamodb: Any, new_table: Callable[..., str]
) -> None:
    table = new_table()
    puts = [{"Put": {"TableName": table, "Item": {"pk": {"S": f"of-many-{number}"}}}} for number in range(20)]
    dynamodb.transact_write_items(TransactItems=puts)
    shown = run_on(shared_cluster, "transactions", "--json")
    assert shown.code == 0, shown.err
    transactions = json.loads(shown.out)
    assert (transactions["open"], transactions["silent"]) == ([], {})
    last = transactions["ended"][0]
    assert (last["ending"], last["partitions"]) == ("committed", [1, 2, 3, 4, 5, 6])
    assert last["tables"] == [table]
    assert last["id"] in run_on(shared_cluster, "transactions").out
    first_router = shared_cluster.settings.routers[0]
    page = f"http://{first_router.http_host}:{first_router.metrics_port}/"
    with urllib.request.urlopen(page, timeout=5) as response:
        token = re.search(r'name="console-token" content="([^"]+)"', response.read().decode())
    assert token is not None
    api_request = urllib.request.Request(f"{page}api/transactions", b"{}", {"X-Trizone-Console": token[1]})
    with urllib.request.urlopen(api_request, timeout=5) as response:
        assert json.load(response)["ended"][0] == last


# --- metrics and logs -----------------------------------------------------------------------------------------------


def samples(host: str, port: int) -> dict[str, float]:
    """The sum of every metric of a process."""
    with urllib.request.urlopen(f"http://{host}:{port}/metrics", timeout=5) as response:
        text = response.read().decode()
    found: dict[str, float] = {}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            found[sample.name] = found.get(sample.name, 0.0) + sample.value
    return found


@pytest.mark.fast
def test_routers_and_nodes_export_request_and_raft_metrics(
    shared_cluster: LocalCluster, dynamodb: Any, new_table: Callable[..., str]
) -> None:
    # Once leaders are spread, every node gets operations. Gauges are updated within a second.
    shared_cluster.wait_spread()
    table = new_table()
    routers = [samples(router.http_host, router.metrics_port) for router in shared_cluster.settings.routers]
    for number in range(60):
        dynamodb.put_item(TableName=table, Item={"pk": {"S": str(number)}})
        dynamodb.get_item(TableName=table, Key={"pk": {"S": str(number)}}, ConsistentRead=True)
    after = [samples(router.http_host, router.metrics_port) for router in shared_cluster.settings.routers]
    for name in ("trizone_router_requests_total", "trizone_router_request_seconds_count"):
        assert after[0][name] - routers[0].get(name, 0) >= 120
    assert {"trizone_router_outstanding_operations", "trizone_router_stream_connected"} <= after[0].keys()
    metric_names = (
        "trizone_node_proposals",
        "trizone_node_elections_won_total",
        "trizone_node_sync_seconds_count",
        "trizone_node_operations_total",
        "trizone_node_applied_index",
    )
    for node in shared_cluster.settings.nodes:
        wait_until(
            lambda node=node: all(samples(node.host, node.metrics_port).get(name, 0) > 0 for name in metric_names),
            timeout_s=10,
            what=f"{node.id} counts {metric_names}",
        )
        counted = samples(node.host, node.metrics_port)
        for name in (
            "trizone_node_commit_lag_entries",
            "trizone_node_apply_lag_entries",
            "trizone_node_follower_lag_entries",
            "trizone_node_queue_depth",
        ):
            assert counted[name] >= 0, (node.id, name)


@pytest.mark.parametrize("name", ["n1", "n2", "n3", "r1", "r2"])
@pytest.mark.fast
def test_every_log_line_is_json_with_event_level_component_and_timestamp(
    shared_cluster: LocalCluster, name: str
) -> None:
    # The process may be writing the last line right now.
    *lines, _ = shared_cluster.log_text(name).split("\n")
    events = [json.loads(line) for line in lines]
    assert events
    kind = "node" if name.startswith("n") else "router"
    for event in events:
        assert event["component"] == f"{kind}:{name}"
        assert event.keys() >= {"event", "level", "timestamp"}
        assert event["level"] in ("info", "warning")
