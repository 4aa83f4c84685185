"""A cluster of real containers serves clients, and recovers when containers or networks fail."""

import runpy
import subprocess
from collections.abc import Callable
from itertools import count
from pathlib import Path

import pytest
from register_load import RegisterLoad
from table_builder import create_table, wait_active

from chaos.clients.placement import keys_for_partitions
from chaos.targets.base import ProcessExit, TargetError
from chaos.targets.compose import ComposeTarget
from deploy.docker import docker
from deploy.image import ROOT
from testbed.harness.clients import client_of
from testbed.harness.http import HttpConnection
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.compose, pytest.mark.timeout(300)]

HEALTHY_TIMEOUT_S = 60.0
_tables = count(1)


def router_client(containers: ComposeTarget, router: str):
    return client_of("http://{}:{}".format(*containers.http_address(router)))


@pytest.fixture
def table(containers: ComposeTarget) -> str:
    """A new table with the key `pk`."""
    name = f"table-{next(_tables)}"
    create_table(router_client(containers, "r1"), name)
    return name


def test_a_backup_is_restored_through_another_router(containers: ComposeTarget, table: str) -> None:
    first, second = router_client(containers, "r1"), router_client(containers, "r2")
    first.put_item(TableName=table, Item={"pk": {"S": "a"}})
    arn = first.create_backup(TableName=table, BackupName="shared")["BackupDetails"]["BackupArn"]

    def is_available() -> bool:
        details = second.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]
        return details["BackupStatus"] == "AVAILABLE"

    wait_until(is_available, timeout_s=HEALTHY_TIMEOUT_S, what="the backup is available")
    second.restore_table_from_backup(TargetTableName="restored", BackupArn=arn)
    wait_active(second, "restored")
    assert second.scan(TableName="restored", ConsistentRead=True)["Items"] == [{"pk": {"S": "a"}}]


def test_vector_search_works_with_the_numpy_in_the_image(containers: ComposeTarget) -> None:
    example = runpy.run_path(str(ROOT / "examples" / "vector_search.py"))
    client = router_client(containers, "r1")
    example["create_table"](client)
    example["load_articles"](client)
    scores = example["search"](client, "I forgot my password", tenant="globex")
    assert scores == pytest.approx({"Choose a strong password": 0.67, "Ask for a refund": 0.82}, abs=0.01)


def test_an_encrypted_table_needs_no_setup_and_survives_the_loss_of_a_key_file(containers: ComposeTarget) -> None:
    first, second = router_client(containers, "r1"), router_client(containers, "r2")
    create_table(first, "encrypted", SSESpecification={"Enabled": True})
    first.put_item(TableName="encrypted", Item={"pk": {"S": "a"}})
    key, copy = "/var/lib/trizone-keys/root.key", "/var/lib/trizone-keys-copy/root.key"
    docker("exec", containers.container("r1"), "rm", key)
    # The node starts with the second copy, and the router then restores the first.
    for name in ("n1", "r1"):
        containers.kill([name])
        containers.start_process(name)
        containers.wait_healthy(HEALTHY_TIMEOUT_S)
    assert second.describe_table(TableName="encrypted")["Table"]["SSEDescription"]["Status"] == "ENABLED"
    assert second.scan(TableName="encrypted", ConsistentRead=True)["Items"] == [{"pk": {"S": "a"}}]
    mode = docker("exec", containers.container("n1"), "stat", "--format=%a %u", key, copy)
    assert mode.splitlines() == ["600 10001"] * 2


def test_writes_through_one_router_are_visible_through_the_other(containers: ComposeTarget, table: str) -> None:
    first, second = router_client(containers, "r1"), router_client(containers, "r2")
    for number in range(20):
        item = {"pk": {"S": f"k{number}"}, "v": {"N": str(number)}}
        first.put_item(TableName=table, Item=item, ConditionExpression="attribute_not_exists(pk)")
    with pytest.raises(first.exceptions.ConditionalCheckFailedException):
        first.put_item(TableName=table, Item={"pk": {"S": "k1"}}, ConditionExpression="attribute_not_exists(pk)")
    read = second.get_item(TableName=table, Key={"pk": {"S": "k7"}}, ConsistentRead=True)
    assert read["Item"]["v"] == {"N": "7"}
    updated = second.update_item(
        TableName=table,
        Key={"pk": {"S": "k7"}},
        UpdateExpression="ADD v :one",
        ExpressionAttributeValues={":one": {"N": "1"}},
        ReturnValues="UPDATED_NEW",
    )
    assert updated["Attributes"]["v"] == {"N": "8"}
    assert len(first.scan(TableName=table, ConsistentRead=True)["Items"]) == 20
    first.delete_item(TableName=table, Key={"pk": {"S": "k7"}})
    assert "Item" not in second.get_item(TableName=table, Key={"pk": {"S": "k7"}}, ConsistentRead=True)


def under_load(
    containers: ComposeTarget,
    table: str,
    disrupt: Callable[[RegisterLoad], None],
    router: str,
    measured: Callable[[str], None],
) -> None:
    """Call `disrupt` under load through one router. No acknowledged write may be lost, and no read may go backwards."""
    address = containers.http_address(router)
    load = RegisterLoad(table, address, keys_for_partitions(containers.partitions, 1), readers=2)
    with load.running():
        wait_until(lambda: all(load.acknowledged().values()), timeout_s=30, what="every key was written")
        disrupt(load)
        before = load.acknowledged()
        wait_until(
            lambda: all(load.acknowledged()[key] > before[key] + 3 for key in before),
            timeout_s=60,
            what="every key is written again",
        )
    containers.wait_healthy(HEALTHY_TIMEOUT_S)
    with HttpConnection(*address) as http:
        load.check_final(http)
    measured(str(load.report()))
    assert load.report().violations == ()
    assert containers.ended() == []


def wait_for_writes(load: RegisterLoad) -> None:
    """Wait until every key has been written at least once more."""
    before = load.acknowledged()
    wait_until(
        lambda: all(load.acknowledged()[key] > before[key] for key in before),
        timeout_s=60,
        what="every key was updated",
    )


def test_killing_a_container_loses_no_acknowledged_write(
    containers: ComposeTarget, table: str, measured: Callable[[str], None]
) -> None:
    def disrupt(load: RegisterLoad) -> None:
        containers.kill(["n2"])
        assert not containers.is_running("n2")
        wait_for_writes(load)
        assert {row.leader for row in containers.status().partitions} == {"n1", "n3"}
        containers.start_process("n2")

    under_load(containers, table, disrupt, "r1", measured)


def test_cutting_off_an_az_loses_no_acknowledged_write(
    containers: ComposeTarget, table: str, measured: Callable[[str], None]
) -> None:
    def disrupt(load: RegisterLoad) -> None:
        containers.cut_az("az-a")
        wait_for_writes(load)
        # All nodes are still reachable from the host, but n1 and its router are isolated in their AZ.
        nodes = {node.id: node for node in containers.status().nodes}
        assert all(node.up for node in nodes.values())
        wait_until(lambda: not peers_of(containers, "n1"), timeout_s=15, what="n1 has no peers")
        assert {row.leader for row in containers.status().partitions} <= {"n2", "n3"}
        assert "down" in docker(
            *("exec", containers.container("r1"), "sh", "-c", "trizone status || true"), timeout_s=30
        )
        containers.join_az("az-a")

    # r2 is in az-b: its clients are served by the two AZs that are still connected.
    under_load(containers, table, disrupt, "r2", measured)


def peers_of(containers: ComposeTarget, node: str) -> tuple[str, ...]:
    return next(row.peers for row in containers.status().nodes if row.id == node)


def test_pausing_a_container_loses_no_acknowledged_write(
    containers: ComposeTarget, table: str, measured: Callable[[str], None]
) -> None:
    def disrupt(load: RegisterLoad) -> None:
        containers.pause("n3")
        assert containers.is_running("n3"), "a paused container still counts as running"
        wait_for_writes(load)
        assert not next(node for node in containers.status().nodes if node.id == "n3").up
        containers.resume("n3")

    under_load(containers, table, disrupt, "r1", measured)


def test_node_shuts_down_gracefully_when_its_container_is_stopped(containers: ComposeTarget, table: str) -> None:
    containers.terminate("n1")
    assert '"event":"node_drained"' in containers.log_text("n1")
    assert containers.ended() == []
    containers.start_process("n1")
    containers.wait_healthy(HEALTHY_TIMEOUT_S)


def test_unexpected_process_exit_is_reported_once(containers: ComposeTarget) -> None:
    subprocess.run(["kill", "-9", str(containers.pid("r2"))], check=True)
    exits = wait_until(containers.ended, timeout_s=20, what="the exit is reported")
    assert exits == [ProcessExit("r2", -9)]
    assert containers.ended() == []
    containers.start_process("r2")
    containers.wait_healthy(HEALTHY_TIMEOUT_S)


def test_docker_image_serves_the_streams_api(containers: ComposeTarget) -> None:
    with HttpConnection(*containers.http_address("r1")) as connection:
        response = connection.call("DynamoDBStreams_20120810.ListStreams", {})
    assert response.status == 200
    assert "Streams" in response.json


def test_containers_are_unprivileged_and_read_only(containers: ComposeTarget) -> None:
    container = containers.container("n1")
    assert docker("exec", container, "id", "-u").strip() == "10001"
    output = docker("exec", container, "sh", "-c", "touch /opt/trizone/x 2>&1 || true")
    assert "Read-only file system" in output
    inspected = docker("inspect", "--format", "{{.HostConfig.CapDrop}} {{.HostConfig.SecurityOpt}}", container)
    assert inspected.strip() == "[ALL] [no-new-privileges:true]"
    assert any(containers.data_folder("n1").iterdir())


def test_all_containers_pass_their_health_checks(containers: ComposeTarget) -> None:
    def healthy() -> bool:
        inspected = [
            docker("inspect", "--format", "{{.State.Health.Status}}", containers.container(member.name)).strip()
            for member in containers.members
        ]
        return set(inspected) == {"healthy"}

    wait_until(healthy, timeout_s=150, what="every container is healthy")


def test_second_cluster_runs_alongside_the_first_and_is_removed_completely(
    containers: ComposeTarget, tmp_path: Path
) -> None:
    second_cluster = ComposeTarget(tmp_path, settings={"partitions": {"count": 1}})
    try:
        second_cluster.start()
        assert second_cluster.status().cluster_id != containers.status().cluster_id
        # Paused containers and cut networks must be removed too.
        second_cluster.pause("n1")
        second_cluster.cut_az("az-b")
    finally:
        second_cluster.close()
    listed = [docker(kind, "ls", "--format", "{{json .}}") for kind in ("container", "network", "volume")]
    assert not any(second_cluster.name in text for text in listed)
    with pytest.raises(TargetError, match="never started"):
        second_cluster.is_running("n1")
