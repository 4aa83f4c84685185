"""Fault injection on real processes: how cut links, a lost AZ and failing disks affect clients, and the recovery."""

import json
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import closing

import pytest
from fault_rules import az_rules
from in_process_cli import run_on
from refusals import refusal
from table_builder import create_table

from chaos.injection import FaultServiceClients
from chaos.targets.local import LocalTarget
from local.clients.faults import ANY, OUT, FaultClient, FaultError, link_rule, machine_rule
from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until
from topology.base.tunables import HELD_MS

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

TABLE = "things"
HEAL_TIMEOUT_S = 20.0


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    cluster = make_cluster(routers=3, overrides={"fault_injection": {"enabled": True}})
    client = cluster.dynamodb()
    create_table(client, TABLE)
    for number in range(60):
        client.put_item(TableName=TABLE, Item={"pk": {"S": str(number)}})
    cluster.wait_whole()
    return cluster


@pytest.fixture
def clients(cluster: LocalCluster) -> Iterator[dict[str, FaultClient]]:
    """A fault client for each node. All faults are cleared afterwards."""
    token = ClusterFolder(cluster.data).fault_token()
    clients = {node.id: FaultClient(node.address, token) for node in cluster.settings.nodes}
    yield clients
    for name, client in clients.items():
        if name in cluster.supervisor.running():
            client.clear()
        client.close()
    cluster.wait_whole()


def terms(cluster: LocalCluster) -> dict[int, int]:
    return {partition.id: partition.term for partition in cluster.status().partitions}


def test_single_cut_link_causes_no_election(cluster: LocalCluster, clients: dict[str, FaultClient]) -> None:
    cluster.wait_spread()
    cluster.wait_preferred()
    before = terms(cluster)
    clients["n1"].set([link_rule(id="one-way", for_s=60, peer="n2", cut=True, direction=OUT)])
    wait_until(lambda: "n2" not in cluster.status().nodes[0].peers, timeout_s=10, what="n1 notices")
    # Long enough for several election timeouts.
    end = time.monotonic() + 3
    writer = cluster.dynamodb(retries=True)
    while time.monotonic() < end:
        writer.put_item(TableName=TABLE, Item={"pk": {"S": "during"}})
    assert terms(cluster) == before
    status = run_on(cluster, "status").out
    assert "warning: fault injection is on in n1, n2, n3" in status
    assert "fault: traffic from n1 to n2 is dropped (" in status


@pytest.mark.usefixtures("clients")
def test_a_node_whose_reads_hang_gives_up_its_leaderships_and_requests_succeed(cluster: LocalCluster) -> None:
    victim = cluster.status().partitions[-1].leader
    assert f"{victim} has a disk whose reads hang" in run_on(cluster, "fault", "hang-reads", victim).out
    for router in range(3):
        client = cluster.dynamodb(router=router, retries=True)
        for number in range(20):
            assert "Item" in client.get_item(TableName=TABLE, Key={"pk": {"S": str(number)}}, ConsistentRead=True)
        assert client.scan(TableName=TABLE)["Count"] >= 60
    wait_until(
        lambda: all(partition.leader != victim for partition in cluster.status().partitions),
        timeout_s=HEAL_TIMEOUT_S,
        what="the node leads nothing",
    )
    assert f"warning: the disk of node {victim} hangs: a read has not completed" in run_on(cluster, "status").out


def majority_status(cluster: LocalCluster, router: int) -> int:
    with cluster.http(router) as http:
        http.send(b"GET /majority HTTP/1.1\r\nHost: trizone\r\n\r\n")
        return http.read_answer().status


@pytest.mark.fast
def test_isolated_az_loses_its_leaders_but_still_serves_eventual_reads(
    cluster: LocalCluster, clients: dict[str, FaultClient]
) -> None:
    cluster.wait_spread()
    rules = az_rules(cluster.settings, "az-b", for_s=60)
    for name, client in clients.items():
        client.set(rules[name])
    readers = [cluster.dynamodb(router=number) for number in range(3)]
    moved = False
    deadline = time.monotonic() + HEAL_TIMEOUT_S
    while not moved:
        assert time.monotonic() < deadline, cluster.leaders()
        for number, reader in enumerate(readers):
            for key in range(20):
                response = reader.get_item(TableName=TABLE, Key={"pk": {"S": str(key)}})
                assert "Item" in response, f"router {number} lost item {key}"
        leaders = cluster.leaders()
        moved = "n2" not in leaders.values() and all(leaders.values())
    writer = cluster.dynamodb(router=0, retries=True)
    for number in range(60, 90):
        writer.put_item(TableName=TABLE, Item={"pk": {"S": str(number)}})
    # A load balancer polls this path, and avoids the router that can serve only eventually consistent reads.
    wait_until(
        lambda: [majority_status(cluster, number) for number in range(3)] == [200, 503, 200],
        timeout_s=10,
        what="the router in az-b reports that it cannot reach a majority",
    )
    # The fault only drops traffic. No process has exited.
    assert cluster.supervisor.running() == {"n1", "n2", "n3", "r1", "r2", "r3"}
    for client in clients.values():
        client.clear()
    cluster.wait_whole()
    reader = cluster.dynamodb(router=1)
    for number in range(90):
        assert "Item" in reader.get_item(TableName=TABLE, Key={"pk": {"S": str(number)}}, ConsistentRead=True)


def test_fault_rule_expires_automatically(cluster: LocalCluster, clients: dict[str, FaultClient]) -> None:
    clients["n3"].set([link_rule(for_s=6, peer=ANY, router=ANY, cut=True)])
    wait_until(lambda: not cluster.status().nodes[2].peers, timeout_s=10, what="n3 is alone")
    cluster.wait_whole()
    assert clients["n3"].describe().faults == []


@pytest.mark.parametrize("effect", ["sync_fails", "disk_full"])
def test_a_node_whose_disk_fails_stops_and_nothing_acknowledged_is_lost(
    cluster: LocalCluster, clients: dict[str, FaultClient], effect: str
) -> None:
    record = cluster.record("n1")
    clients["n1"].set([machine_rule(for_s=30, **{effect: True})])
    writer = cluster.dynamodb(router=1, retries=True)
    for number in range(30):
        writer.put_item(TableName=TABLE, Item={"pk": {"S": f"{effect}-{number}"}})
    assert cluster.exit_status("n1", record) == 1
    cluster.supervisor.stop_one("n1")
    stopped = [event for event in cluster.log_events("n1") if event["event"] == "node_stops"]
    assert "a fault rule" in stopped[-1]["reason"]
    cluster.start_process("n1")
    cluster.wait_whole()
    for number in range(30):
        response = writer.get_item(TableName=TABLE, Key={"pk": {"S": f"{effect}-{number}"}}, ConsistentRead=True)
        assert "Item" in response


def test_fault_rule_with_a_wrong_token_is_refused(cluster: LocalCluster, clients: dict[str, FaultClient]) -> None:
    address = cluster.settings.nodes[0].address
    with FaultClient(address, "0" * 64) as unauthorized, pytest.raises(FaultError, match="token"):
        unauthorized.set([machine_rule(for_s=30, sync_fails=True)])
    assert clients["n1"].describe().faults == []
    assert (cluster.data / "fault-token").stat().st_mode & 0o777 == 0o600


def test_fault_kill_command_ends_the_node_with_sigkill(cluster: LocalCluster, clients: dict[str, FaultClient]) -> None:
    record = cluster.record("n2")
    assert "restart it with: " in run_on(cluster, "fault", "kill", "n2").out
    assert cluster.exit_status("n2", record) == -signal.SIGKILL
    cluster.supervisor.stop_one("n2")
    cluster.start_process("n2")


def test_check_for_leftover_faults_ignores_faults_injected_by_other_tools(
    cluster: LocalCluster, clients: dict[str, FaultClient]
) -> None:
    clients["n1"].add(machine_rule(for_s=60, sync_delay_ms=1))
    target = LocalTarget(cluster)
    target.start_processes(["n1"])  # It already runs, but the target has to know its process.
    with closing(FaultServiceClients(target)) as services:
        services.set_rules("n1", [machine_rule(for_s=60, id="chaos-0", sync_delay_ms=2)])
        assert services.left() == ["n1: every sync takes 2 ms longer"]


def test_fault_command_sets_lists_and_clears_faults(cluster: LocalCluster, clients: dict[str, FaultClient]) -> None:
    done = run_on(cluster, "fault", "delay", "n1", "n2", "--ms", "20", "--jitter-ms", "5", "--for", "30")
    assert "traffic between n1 and n2 is delayed by 20 to 25 ms (30 s left)" in done.out, done
    assert run_on(cluster, "fault", "slow-disk", "n3", "--ms", "10").code == 0
    faults = [text for node in json.loads(run_on(cluster, "status", "--json").out)["nodes"] for text in node["faults"]]
    assert len(faults) == 3
    rows = json.loads(run_on(cluster, "fault", "list", "--json").out)
    assert sorted(f"{row['id']}: {row['fault']}" for row in rows) == sorted(faults)
    assert run_on(cluster, "fault", "clear", "n3").out.endswith("disk sync\ncleared faults on: n3\n")
    assert run_on(cluster, "fault", "clear").out.endswith("25 ms\ncleared faults on: n1, n2, n3\n")
    assert run_on(cluster, "fault", "list").out == "no active faults\n"
    assert "node n3 is paused (1 s left)" in run_on(cluster, "fault", "pause", "n3", "--for", "0.2").out
    for arguments, expected in {
        ("cut", "n1", "zz"): "process or AZ 'zz' not found",
        ("cut", "r1", "r2"): "there is no link between r1 and r2",
        ("isolate", "az-x"): "AZ 'az-x' not found",
    }.items():
        error = refusal(run_on, cluster, "fault", *arguments)
        assert expected in error.usage_message
        assert "next: " in error.message


def test_request_fault_set_from_the_cli_applies_on_every_router(cluster: LocalCluster) -> None:
    assert run_on(cluster, "fault", "request", "unprocessed", "--table", TABLE, "--entries", "15").code == 0
    listed = json.loads(run_on(cluster, "fault", "list", "--json").out)
    text = f"unprocessed table={TABLE} entries=15 (0 injected)"
    assert [(row["node"], row["fault"]) for row in listed] == [(name, text) for name in cluster.router_names]
    # Enough values for the router to read the request in a thread.
    filler = {"L": [{"N": "1"}] * 1000}
    writes = [{"PutRequest": {"Item": {"pk": {"S": f"batch {number}"}, "filler": filler}}} for number in range(25)]
    client = cluster.dynamodb(router=1)
    left = client.batch_write_item(RequestItems={TABLE: writes})["UnprocessedItems"]
    assert left == {TABLE: writes[10:]}
    assert client.batch_write_item(RequestItems=left)["UnprocessedItems"] == {}
    run_on(cluster, "fault", "clear")
    assert run_on(cluster, "fault", "list").out == "no active faults\n"
    error = refusal(run_on, cluster, "fault", "request", "short-page", "--operation", "PutItem")
    assert "short-page does not apply to PutItem" in error.usage_message


@pytest.mark.parametrize("end", [LocalCluster.kill, LocalCluster.terminate])
def test_stale_read_fault_ends_when_its_router_shuts_down_or_restarts(
    cluster: LocalCluster, end: Callable[[LocalCluster, str], None]
) -> None:
    def is_held() -> bool:
        return cluster.layout().replica_delay_ms == HELD_MS

    run_on(cluster, "fault", "request", "stale-read", "--table", "unread")
    item = {"pk": {"S": f"held {end.__name__}"}}
    cluster.dynamodb(router=0).put_item(TableName=TABLE, Item=item)
    assert is_held()
    assert all("Item" in cluster.dynamodb(router=number).get_item(TableName=TABLE, Key=item) for number in range(3))
    end(cluster, "r1")
    assert is_held() == (end is LocalCluster.kill)
    if is_held():
        # Even a router without fault injection releases them.
        cluster.override({"fault_injection": {"enabled": False}})
        cluster.resolve()
        cluster.start_process("r1")
        wait_until(lambda: not is_held(), timeout_s=HEAL_TIMEOUT_S, what="the release of the followers")
        cluster.terminate("r1")
        cluster.override({"fault_injection": {"enabled": True}})
        cluster.resolve()
    cluster.start_process("r1")
    cluster.wait_whole()
    run_on(cluster, "fault", "clear")
