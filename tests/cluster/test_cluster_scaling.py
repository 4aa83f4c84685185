"""Real clusters that grow, shrink and heal through `trizone node` and `trizone router`."""

import json
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from counting_writer import TABLE, Writer
from in_process_cli import run_on, run_trizone
from refusals import refusal
from table_builder import create_table, wait_active

from local.data_dir.folder import ClusterFolder
from local.data_dir.member_record import Members
from local.settings.region_layout import ports_of
from testbed.harness.clients import client_of
from testbed.harness.cluster import LocalCluster, processes_below
from testbed.harness.regions import running_regions
from testbed.harness.settings import free_http_port, settings_text
from testbed.harness.waiting import wait_until
from topology.placement.nodes import held_by
from topology.settings.cluster import NodeSettings

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

TIMEOUT_S = 90
SMALL = {"partitions": {"count": 2}}
TRIZONE = (sys.executable, "-P", "-m", "trizone_server")
HANDLER = """
def handler(event, context):
    with open({path!r}, "a") as seen:
        seen.writelines(record["dynamodb"]["Keys"]["pk"]["S"] + "\\n" for record in event["Records"])
"""


def trizone(data: Path, *arguments: str, status: int = 0) -> str:
    """Run a command as a process of its own, and return all that it printed."""
    command = [*TRIZONE, *arguments, "--data", str(data)]
    done = subprocess.run(command, cwd=data.parent, capture_output=True, text=True, check=False, timeout=TIMEOUT_S)
    assert done.returncode == status, f"{' '.join(arguments)}: {done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def printed_by(data: Path, *arguments: str) -> str:
    """Like `trizone`, but within this process, for a command that starts none."""
    ended = run_trizone(*arguments, "--data", data)
    assert ended.code == 0, f"{' '.join(arguments)}: {ended.out}{ended.err}"
    return ended.out + ended.err


def nodes_of(data: Path) -> dict[str, dict[str, Any]]:
    return {row["id"]: row for row in json.loads(run_trizone("node", "list", "--json", "--data", data).out)["nodes"]}


@pytest.fixture
def cluster(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[LocalCluster]:
    with closing(LocalCluster(tmp_path, overrides=SMALL | getattr(request, "param", {}))) as cluster:
        cluster.start()
        create_table(cluster.dynamodb(), TABLE)
        yield cluster


def test_a_cluster_grows_and_shrinks_without_a_failed_request(cluster: LocalCluster) -> None:
    data = cluster.data
    assert "no other node in az-a can take over" in refusal(run_on, cluster, "node", "remove", "n1").message
    assert 'did you mean "az-a"' in refusal(run_on, cluster, "node", "add", "--az", "az-aa").message
    assert "not found in this cluster" in refusal(run_on, cluster, "node", "drain", "n9").message
    assert "only router" in refusal(run_on, cluster, "router", "remove", "r1").message
    with Writer(cluster.dynamodb()) as writer:
        assert "node n4 has joined" in trizone(data, "node", "add")
        assert nodes_of(data)["n4"]["replicas"] == 1
        assert "moves done" in printed_by(data, "node", "drain", "n1")
        assert [nodes_of(data)[name]["replicas"] for name in ("n1", "n4")] == [0, 3]
        assert "node n1 was removed" in printed_by(data, "node", "remove", "n1")
    assert writer.acknowledged
    assert writer.failures == []
    writer.check(cluster.dynamodb())
    assert cluster.supervisor.running() == {"n2", "n3", "n4", "r1"}
    assert "node n1 was removed" in refusal(run_on, cluster, "start", "n1").message


@pytest.mark.parametrize("cluster", [{"membership": {"replace_after_ms": 2000}}], indirect=True, ids=["short timeout"])
def test_replicas_of_a_lost_node_move_to_a_new_node_in_its_az(cluster: LocalCluster) -> None:
    data = cluster.data
    cluster.dynamodb().put_item(TableName=TABLE, Item={"pk": {"S": "kept"}})
    cluster.kill("n3")
    wait_until(lambda: nodes_of(data)["n3"]["state"] == "lost", timeout_s=TIMEOUT_S, what="n3 is lost")
    assert "az-c needs a node" in run_trizone("node", "list", "--data", data).out
    assert run_trizone("ttl", "sweep", "--data", data).code == 0
    assert cluster.add_node() == "n4"
    assert held_by(cluster.wait_settled(), "n4") == [0, 1, 2]
    cluster.remove_node("n3")
    assert cluster.wait_settled().former_nodes == ["n3"]

    # As if n3 had been removed from another machine: neither the data directory nor n3 has a record of it.
    cluster.stop()
    folder = ClusterFolder(data)
    folder.write_members(Members(added_nodes=folder.members().added_nodes))
    cluster.start()
    assert cluster.supervisor.node_names == ["n1", "n2", "n4"]
    cluster.kill("n4")
    cluster.rebuild("n4")
    cluster.wait_whole()
    assert cluster.dynamodb().scan(TableName=TABLE, ConsistentRead=True)["Count"] == 1


def test_up_starts_the_healthy_nodes_when_others_have_lost_or_damaged_data(cluster: LocalCluster) -> None:
    data = cluster.data
    cluster.dynamodb().put_item(TableName=TABLE, Item={"pk": {"S": "kept"}})
    cluster.add_node("az-c")
    cluster.wait_settled()
    cluster.stop()
    shutil.rmtree(data / "nodes" / "n3")
    (data / "nodes" / "n4" / "node.json").write_text("damaged")
    printed = trizone(data, "up", "--detach", "--config", str(data / "cluster.yaml"))
    assert "node n3 has run in this cluster before" in printed
    assert "node.json is damaged" in printed
    trizone(data, "start", "n3", "--rebuild")
    printed_by(data, "node", "remove", "n4")
    cluster.wait_whole()
    assert cluster.dynamodb().scan(TableName=TABLE, ConsistentRead=True)["Count"] == 1
    printed_by(data, "down")
    for partition in ("1", "2"):
        assert "n4" not in printed_by(data, "inspect", "compare", partition)


def test_cluster_restarts_after_every_founding_node_was_replaced(tmp_path: Path) -> None:
    data, output = tmp_path / "data", tmp_path / "output"
    folder, first_port = ClusterFolder(data), free_http_port(data, 10)
    smallest = {"partitions": {"count": 1}}
    text = settings_text(nodes=3, routers=1, overrides=smallest, data_folders={}, first_port=first_port)
    (tmp_path / "cluster.yaml").write_text(text)
    with output.open("wb") as file:
        up = subprocess.Popen([*TRIZONE, "up"], cwd=tmp_path, stdout=file, stderr=file)
    try:
        wait_until(lambda: "Ctrl-C" in output.read_text(), timeout_s=TIMEOUT_S, what="the cluster serves")
        trizone(data, "router", "add", "--az", "az-b")
        printed_by(data, "router", "remove", "r1")
        client = client_of(folder.settings().router("r2").endpoint, retries=True)
        create_table(client, TABLE)
        with Writer(client) as writer:
            for name in ("n1", "n2", "n3"):
                trizone(data, "node", "replace", name)
        up.terminate()
        assert up.wait(TIMEOUT_S) == 0
        assert processes_below(data) == []
        assert "node n1 was removed from the cluster and has exited" in output.read_text()

        # As if `node add` had been killed right after it recorded the node.
        port = free_http_port(data, 2, ports_of([folder.settings(), folder.founding_settings()]))
        unjoined = NodeSettings(id="n7", az="az-a", port=port, metrics_port=port + 1, data="nodes/n7/store")
        folder.write_members(folder.members().with_node(unjoined))
        # As if the router had been down all that time.
        node_lists = list(data.glob("*.nodes.json"))
        assert node_lists
        for path in node_lists:
            path.unlink()
        trizone(data, "up", "--detach")
        assert {name: row["up"] for name, row in nodes_of(data).items()} == dict.fromkeys(
            ["n4", "n5", "n6", "n7"], True
        )
        writer.check(client)
        preferred = json.loads(printed_by(data, "status", "--json"))["leaders_az"]
        assert preferred == folder.founding_settings().leaders_az
        printed_by(data, "down")
        assert processes_below(data) == []
        assert run_trizone("inspect", "nodes", "--data", data).code == 0
    finally:
        up.kill()
        up.wait()
        run_trizone("down", "--data", data)


def test_node_on_another_ip_address_joins_and_leaves_without_a_failed_write(
    cluster: LocalCluster, tmp_path: Path
) -> None:
    try:
        socket.create_server(("127.0.0.2", 0)).close()
    except OSError:
        pytest.skip("127.0.0.2 is not an address of this machine")
    home, port = tmp_path / "elsewhere", free_http_port(tmp_path / "elsewhere", 2, ports_of([cluster.settings]))
    join = ("node", "add", "--join", cluster.settings.node("n1").address, "--host", "127.0.0.2")
    assert "--new-az" in trizone(home, *join, "--az", "az-x", status=2)
    ports = ("--port", str(port), "--metrics-port", str(port + 1))
    with Writer(cluster.dynamodb()) as writer, (tmp_path / "log").open("wb") as log:
        node = subprocess.Popen([*TRIZONE, *join, *ports, "--az", "az-b", "--data", str(home)], stderr=log, stdout=log)
        try:
            wait_until(
                lambda: nodes_of(cluster.data).get("n4", {}).get("state") == "active",
                timeout_s=TIMEOUT_S,
                what="n4 has joined",
            )
            assert cluster.settings.node("n4").address == f"127.0.0.2:{port}"
            assert "is not run from this directory" in refusal(run_on, cluster, "stop", "n4").message
            assert "node n4 was removed" in printed_by(home, "node", "remove")
            assert node.wait(TIMEOUT_S) == 0
        finally:
            node.kill()
            node.wait()
    assert writer.failures == []
    writer.check(cluster.dynamodb())
    assert list(nodes_of(cluster.data)) == ["n1", "n2", "n3"]
    assert "is the directory of node n4" in refusal(run_trizone, "up", "--data", home).usage_message

    cluster.pause(cluster.add_node("az-a"))
    with subprocess.Popen(
        [*TRIZONE, "node", "drain", "n1", "--data", str(cluster.data)], stderr=subprocess.PIPE, text=True
    ) as drain:
        assert drain.stderr is not None
        assert "draining n1" in drain.stderr.readline()
        drain.send_signal(signal.SIGINT)
        assert "stopped waiting; the cluster continues draining n1" in drain.stderr.read()
    assert drain.returncode == 130


def test_transactions_lambda_backups_and_global_tables_work_while_replicas_move(tmp_path: Path) -> None:
    seen = tmp_path / "seen"
    seen.touch()
    (tmp_path / "record.py").write_text(HANDLER.format(path=str(seen)))
    functions = [{"name": "record", "target": f"{tmp_path}/record.py:handler"}]
    with running_regions(tmp_path, ["us-east-1", "us-west-1"], overrides=SMALL | {"functions": functions}) as regions:
        cluster = regions["us-east-1"]
        east, west = regions.dynamodb("us-east-1", retries=True), regions.dynamodb("us-west-1", retries=True)
        create_table(east, TABLE, StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"})
        east.update_table(TableName=TABLE, ReplicaUpdates=[{"Create": {"RegionName": "us-west-1"}}])
        wait_active(west, TABLE)
        client_of(cluster.endpoint(), service="lambda").create_event_source_mapping(
            EventSourceArn=east.describe_table(TableName=TABLE)["Table"]["LatestStreamArn"],
            FunctionName="record",
            StartingPosition="TRIM_HORIZON",
        )
        keys: set[str] = set()

        def write_pair() -> bool:
            pair = [f"{len(keys)}-{half}" for half in "ab"]
            east.transact_write_items(
                TransactItems=[{"Put": {"TableName": TABLE, "Item": {"pk": {"S": key}}}} for key in pair]
            )
            keys.update(pair)
            return "n1" in cluster.layout().former_nodes

        def keys_in(client: Any, table: str) -> set[str]:
            return {item["pk"]["S"] for item in client.scan(TableName=table, ConsistentRead=True)["Items"]}

        write_pair()
        cluster.add_node("az-a")
        cluster.remove_node("n1")
        before = set(keys)
        backup = east.create_backup(TableName=TABLE, BackupName="moving")["BackupDetails"]["BackupArn"]
        wait_until(write_pair, timeout_s=TIMEOUT_S, what="n1 is removed")

        assert keys_in(east, TABLE) == keys
        wait_until(lambda: keys_in(west, TABLE) == keys, timeout_s=TIMEOUT_S, what="the other region has all items")
        wait_until(lambda: set(seen.read_text().split()) == keys, timeout_s=TIMEOUT_S, what="the function saw all")
        wait_until(
            lambda: east.list_backups()["BackupSummaries"][0]["BackupStatus"] == "AVAILABLE",
            timeout_s=TIMEOUT_S,
            what="the backup is available",
        )
        east.restore_table_from_backup(TargetTableName="restored", BackupArn=backup)
        wait_active(east, "restored")
        assert before <= keys_in(east, "restored") <= keys
