"""Recovery from a lost majority, a lagging replica and a failing disk, as clients see it.

With two nodes dead, strong operations fail with InternalServerError or ServiceUnavailable, and eventual reads succeed.
tests/router/test_router_state.py checks in virtual time that strong operations fail at their deadline.
"""

import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest
from in_process_cli import run_on
from refusals import refusal
from register_load import FAILURES_ALLOWED
from table_builder import create_table, table_definition

from chaos.clients.placement import keys_for_partitions
from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.http import Answer
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

TABLE = "things"
PARTITIONS = 6
OPERATION_MS = 2000
LOG_ENTRIES_KEPT = 16
# A table waits for a node that has just died until the node counts as dead.
ACTIVATION_S_MAX = 15
SMALL_DISK_BYTES = 96 * 1024 * 1024
MIB = 1024 * 1024


@pytest.fixture(scope="module")
def small_disk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path | None]:
    """A separate file system that is small enough to fill, or None if mounting is not allowed."""
    directory = tmp_path_factory.mktemp("small-disk")
    mount = ["mount", "-t", "tmpfs", "-o", f"size={SMALL_DISK_BYTES}", "tmpfs", str(directory)]
    mounted = subprocess.run(mount, capture_output=True, check=False).returncode == 0
    yield directory if mounted else None
    if mounted:
        subprocess.run(["umount", "--lazy", str(directory)], check=True)


@pytest.fixture(scope="module")
def cluster(small_disk: Path | None, make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    cluster = make_cluster(
        overrides={
            "replication": {"log_entries_kept": LOG_ENTRIES_KEPT, "append_window_entries": LOG_ENTRIES_KEPT},
            "timeouts": {"operation_ms": OPERATION_MS},
        },
        data_folders={"n3": small_disk / "n3"} if small_disk is not None else {},
    )
    create_table(cluster.dynamodb(), TABLE)
    return cluster


@pytest.fixture(autouse=True)
def _healthy_before_and_after(cluster: LocalCluster) -> Iterator[None]:
    """Every test starts with a healthy cluster, which must recover once its dead nodes are restarted."""
    cluster.wait_whole()
    yield
    for name in sorted(set(cluster.supervisor.node_names) - cluster.supervisor.running()):
        cluster.start_process(name)
    cluster.wait_whole()


def key(name: str) -> dict[str, object]:
    return {"TableName": TABLE, "Key": {"pk": {"S": name}}}


def put(cluster: LocalCluster, names: list[str], text: str) -> None:
    """Write every key of `names`; all must succeed."""
    with cluster.http() as http:
        for name in names:
            response = http.call("PutItem", {"TableName": TABLE, "Item": {"pk": {"S": name}, "v": {"S": text}}})
            assert response.status == 200, response


def put_with_retries(cluster: LocalCluster, name: str) -> None:
    """Write one key as a client with retries does, right after a node died."""
    client = cluster.dynamodb(retries=True)
    client.put_item(TableName=TABLE, Item={"pk": {"S": name}, "v": {"S": "written after a failure"}})


def timed_call(cluster: LocalCluster, operation: str, request: object) -> tuple[Answer, float]:
    with cluster.http() as http:
        began = time.monotonic()
        response = http.call(operation, request)
        return response, time.monotonic() - began


def test_lagging_node_catches_up_by_snapshot_and_serves_current_data(
    cluster: LocalCluster, measured: Callable[[str], None]
) -> None:
    names = list(keys_for_partitions(PARTITIONS, 3, prefix="snapshot"))
    gone = list(keys_for_partitions(PARTITIONS, 1, prefix="gone"))
    put(cluster, [*names, *gone], "before")
    last_indexes = {partition: replica.last_index for partition, replica in cluster.replicas("n3").items() if partition}
    cluster.kill("n3")
    # The router notices the dead node on the first write.
    put_with_retries(cluster, names[0])
    wait_until(lambda: all(cluster.leaders().values()), timeout_s=10, what="the others lead every partition")
    rounds: list[str] = []

    def write_past_the_logs() -> bool:
        """Write more, and return whether both other nodes have dropped entries that n3 lacks, in every partition."""
        for _ in range(4):
            rounds.append(f"round {len(rounds)}")
            put(cluster, names, rounds[-1])
        others = [cluster.replicas(node) for node in ("n1", "n2")]
        return all(
            replicas[partition].first_index > last + LOG_ENTRIES_KEPT
            for replicas in others
            for partition, last in last_indexes.items()
        )

    wait_until(write_past_the_logs, timeout_s=90, what="the logs are truncated past the last entry of n3")
    with cluster.http() as http:
        for name in gone:
            assert http.call("DeleteItem", key(name)).status == 200
    began = time.monotonic()
    cluster.start_process("n3")
    cluster.wait_whole()
    measured(f"a lagging node caught up {time.monotonic() - began:.1f} s after it was started")
    after = cluster.replicas("n3")
    assert all(after[partition].first_index > last for partition, last in last_indexes.items()), (after, last_indexes)

    cluster.kill("n1")
    cluster.kill("n2")
    with cluster.http() as http:
        for name in names:
            response = http.call("GetItem", key(name))
            assert response.status == 200, response
            assert response.json.get("Item", {}).get("v") == {"S": rounds[-1]}, (name, response)
        for name in gone:
            assert http.call("GetItem", key(name)).json == {}


@pytest.mark.parametrize("survivor", ["n1", "n2"])
def test_only_eventual_reads_succeed_with_two_nodes_dead(
    cluster: LocalCluster, measured: Callable[[str], None], survivor: str
) -> None:
    names = list(keys_for_partitions(PARTITIONS, 1, prefix=f"two-dead-{survivor}"))
    put(cluster, names, "before")
    cluster.wait_whole()
    for name in {"n1", "n2", "n3"} - {survivor}:
        cluster.kill(name)
    item = {"pk": {"S": names[0]}, "v": {"S": "after"}}
    update = {"UpdateExpression": "SET v = :v", "ExpressionAttributeValues": {":v": {"S": "after"}}}
    table = table_definition("not-made")
    calls: list[tuple[str, object]] = [("GetItem", key(name) | {"ConsistentRead": True}) for name in names]
    calls += [("PutItem", {"TableName": TABLE, "Item": item | {"pk": {"S": name}}}) for name in names]
    calls += [("UpdateItem", key(names[0]) | update), ("DeleteItem", key(names[1])), ("CreateTable", table)]
    calls += [("PutItem", {"TableName": TABLE, "Item": item, "ConditionExpression": "attribute_exists(pk)"})]
    with ThreadPoolExecutor(len(calls)) as pool:
        strong = list(pool.map(lambda call: timed_call(cluster, *call), calls))
    for (operation, _), (response, _) in zip(calls, strong, strict=True):
        assert (response.status, response.error[0]) in FAILURES_ALLOWED, (operation, response)
    slowest_s = max(seconds for _, seconds in strong)
    eventual = [timed_call(cluster, "GetItem", key(name)) for name in names]
    assert [response.json["Item"]["v"] for response, _ in eventual] == [{"S": "before"}] * len(names)
    measured(
        f"two nodes dead, {survivor} left: strong operations failed within {slowest_s:.2f} s,"
        f" eventual reads took {max(seconds for _, seconds in eventual):.3f} s"
    )
    for name in sorted({"n1", "n2", "n3"} - {survivor}):
        cluster.start_process(name)
    cluster.wait_whole()
    # A failed write has an unknown outcome, but no earlier item may be lost.
    with cluster.http() as http:
        for name in names[2:]:
            found = http.call("GetItem", key(name) | {"ConsistentRead": True}).json["Item"]
            assert found["v"] in ({"S": "before"}, {"S": "after"})
        put(cluster, names, "again")


def test_restarted_node_serves_a_table_created_while_it_was_dead(cluster: LocalCluster) -> None:
    cluster.kill("n3")
    client = cluster.dynamodb(retries=True)
    make_table(client, "made-without-n3", active_within_s=ACTIVATION_S_MAX)
    client.put_item(TableName="made-without-n3", Item={"pk": {"S": "a"}})
    cluster.start_process("n3")
    cluster.wait_whole()
    cluster.kill("n1")
    cluster.kill("n2")
    with cluster.http() as http:
        assert "Item" in http.call("GetItem", key("a") | {"TableName": "made-without-n3"}).json


def write_until_exit(cluster: LocalCluster, name: str, exhaust_space: Callable[[], None]) -> int:
    """Write large items until the process exits, and return its exit status."""
    record = cluster.record(name)
    exhaust_space()
    number = 0
    with cluster.http() as http:
        while record.is_alive:
            # Reusing a few keys grows the logs, but not the data.
            item = {"pk": {"S": f"large-{number % 12}"}, "v": {"S": "x" * 300_000}}
            response = http.call("PutItem", {"TableName": TABLE, "Item": item})
            number += 1
            # A write that was in flight on the dying node has an unknown outcome.
            assert response.status == 200 or (response.status, response.error[0]) in FAILURES_ALLOWED, response
            assert number < 3000, f"{name} still runs"
    return cluster.exit_status(name, record)


def stop_reasons(cluster: LocalCluster, name: str) -> list[str]:
    """The reasons that a node logged for stopping itself."""
    return [event["reason"] for event in cluster.log_events(name) if event["event"] == "node_stops"]


@pytest.mark.skipif(not hasattr(psutil.Process, "rlimit"), reason="needs access to the limits of another process")
def test_node_stops_at_its_file_size_limit_and_the_others_keep_serving(cluster: LocalCluster) -> None:
    process = psutil.Process(cluster.pid("n2"))
    _, hard = process.rlimit(psutil.RLIMIT_FSIZE)
    assert write_until_exit(cluster, "n2", lambda: process.rlimit(psutil.RLIMIT_FSIZE, (4 * MIB, hard))) == 1
    assert ["File too large" in reason for reason in stop_reasons(cluster, "n2")] == [True]
    put_with_retries(cluster, "after-n2")
    cluster.start_process("n2")
    cluster.wait_whole()


def test_node_stops_on_a_full_disk_and_catches_up_once_there_is_space(
    cluster: LocalCluster, small_disk: Path | None
) -> None:
    if small_disk is None:
        pytest.skip("mounting a small tmpfs is not allowed here (needs CAP_SYS_ADMIN)")

    def exhaust_space() -> None:
        # Overwriting the same items keeps the store small, so another file has to fill the disk.
        with pytest.raises(OSError, match="No space left"):
            (small_disk / "ballast").write_bytes(bytes(SMALL_DISK_BYTES))

    try:
        assert write_until_exit(cluster, "n3", exhaust_space) == 1
    finally:
        larger = f"remount,size={16 * SMALL_DISK_BYTES}"
        subprocess.run(["mount", "-o", larger, str(small_disk)], check=True)
    assert ["No space left on device" in reason for reason in stop_reasons(cluster, "n3")] == [True]
    put_with_retries(cluster, "after-n3")
    cluster.start_process("n3")
    cluster.wait_whole()
    cluster.kill("n1")
    cluster.kill("n2")
    with cluster.http() as http:
        assert http.call("GetItem", key("after-n3")).json["Item"]["v"] == {"S": "written after a failure"}


@pytest.mark.parametrize("damage", [pytest.param("gone", marks=pytest.mark.fast), "damaged"])
def test_a_node_whose_disk_is_lost_is_rebuilt_with_one_command(cluster: LocalCluster, damage: str) -> None:
    names = list(keys_for_partitions(PARTITIONS, 3, prefix=f"lost-{damage}"))
    put(cluster, names, "kept by the others")
    cluster.wait_whole()
    cluster.kill("n2")
    directory = cluster.data / "nodes" / "n2"
    if damage == "gone":
        shutil.rmtree(directory)
    else:
        (directory / "CURRENT").write_bytes(b"not a manifest")
    set_aside = set(directory.parent.glob("n2.lost-*"))
    put_with_retries(cluster, names[0])
    done = cluster.command("start", "n2", "--rebuild")
    assert done.returncode == 0, done.stderr
    assert "is being rebuilt" in done.stdout + done.stderr
    assert len(set(directory.parent.glob("n2.lost-*")) - set_aside) == (damage != "gone"), "the old store is kept"
    code, message = refusal(run_on, cluster, "start", "n2", "--rebuild")
    assert (code, "while it is running" in message) == (1, True), message
    cluster.wait_whole()
    wait_until(
        lambda: all(replica.role != "rebuilding" for replica in cluster.replicas("n2").values()),
        timeout_s=20,
        what="every replica of n2 is rebuilt",
    )
    groups = PARTITIONS + 1  # The catalog is a group too.
    events = [event["event"] for event in cluster.log_events("n2")]
    assert events.count("replica_rebuilding") % groups == events.count("replica_rebuilt") % groups == 0
    cluster.kill("n1")
    client = cluster.dynamodb(retries=True)
    for name in names:
        for consistent in (True, False):
            found = client.get_item(TableName=TABLE, Key={"pk": {"S": name}}, ConsistentRead=consistent)["Item"]
            assert found["v"]["S"] in ("kept by the others", "written after a failure")
    put_with_retries(cluster, names[1])
