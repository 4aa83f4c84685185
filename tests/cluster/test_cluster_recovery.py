"""A majority lost, a replica far behind, a disk that fails: what clients see, and that the cluster mends itself.

With two nodes dead, strong operations fail with an InternalServerError or ServiceUnavailable, and eventual reads still
answer. tests/router/test_router_state.py checks in virtual time that they fail at their deadline. A restarted node
catches up by log or snapshot by itself.
"""

from __future__ import annotations

import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest
from in_process_cli import run_on
from register_load import FAILURES_ALLOWED

from chaos.clients.placement import keys_for_partitions
from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.http import Answer
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

TABLE = "things"
OPERATION_MS = 2000
LOG_ENTRIES_KEPT = 16
# A table waits for a node that has just died until the node counts as dead.
ACTIVATION_S_MAX = 15
SMALL_DISK_BYTES = 96 * 1024 * 1024
MIB = 1024 * 1024


@pytest.fixture(scope="module")
def small_disk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path | None]:
    """A file system of its own, small enough to fill; None where mounting is not allowed."""
    folder = tmp_path_factory.mktemp("small-disk")
    mount = ["mount", "-t", "tmpfs", "-o", f"size={SMALL_DISK_BYTES}", "tmpfs", str(folder)]
    mounted = subprocess.run(mount, capture_output=True, check=False).returncode == 0
    yield folder if mounted else None
    if mounted:
        subprocess.run(["umount", "--lazy", str(folder)], check=True)


@pytest.fixture(scope="module")
def cluster(small_disk: Path | None, make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    made = make_cluster(
        overrides={
            "replication": {"log_entries_kept": LOG_ENTRIES_KEPT, "append_window_entries": LOG_ENTRIES_KEPT},
            "timeouts": {"operation_ms": OPERATION_MS},
        },
        data_folders={"n3": small_disk / "n3"} if small_disk is not None else {},
    )
    make_table(made.dynamodb(), TABLE)
    return made


@pytest.fixture(autouse=True)
def _whole_before_and_after(cluster: LocalCluster) -> Iterator[None]:
    """Every test finds a whole cluster and must leave one: it mends itself as soon as its processes run again."""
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
            answer = http.call("PutItem", {"TableName": TABLE, "Item": {"pk": {"S": name}, "v": {"S": text}}})
            assert answer.status == 200, answer


def put_soon(cluster: LocalCluster, name: str) -> None:
    """Write one key as a client with retries does, right after a node died."""
    client = cluster.dynamodb(retries=True)
    client.put_item(TableName=TABLE, Item={"pk": {"S": name}, "v": {"S": "the others go on"}})


def timed_call(cluster: LocalCluster, operation: str, request: object) -> tuple[Answer, float]:
    with cluster.http() as http:
        began = time.monotonic()
        answer = http.call(operation, request)
        return answer, time.monotonic() - began


def test_a_node_far_behind_gets_a_snapshot_and_answers_when_the_others_are_dead(
    cluster: LocalCluster, measured: Callable[[str], None]
) -> None:
    names = list(keys_for_partitions(6, 3, prefix="snapshot"))
    gone = list(keys_for_partitions(6, 1, prefix="gone"))
    put(cluster, [*names, *gone], "before")
    had = {partition: replica.last_index for partition, replica in cluster.replicas("n3").items() if partition}
    cluster.kill("n3")
    # The router learns of it by the first writes.
    put_soon(cluster, names[0])
    wait_until(lambda: all(cluster.leaders().values()), timeout_s=10, what="the others lead every partition")
    rounds: list[str] = []

    def write_past_the_logs() -> bool:
        """Write some more, and tell whether both other nodes have dropped entries that n3 lacks, in every partition."""
        for _ in range(4):
            rounds.append(f"round {len(rounds)}")
            put(cluster, names, rounds[-1])
        others = [cluster.replicas(node) for node in ("n1", "n2")]
        return all(
            replicas[partition].first_index > last + LOG_ENTRIES_KEPT
            for replicas in others
            for partition, last in had.items()
        )

    wait_until(write_past_the_logs, timeout_s=90, what="no log reaches back to what n3 has")
    with cluster.http() as http:
        for name in gone:
            assert http.call("DeleteItem", key(name)).status == 200
    began = time.monotonic()
    cluster.start_process("n3")
    cluster.wait_whole()
    measured(f"a node far behind was whole again {time.monotonic() - began:.1f} s after its start began")
    after = cluster.replicas("n3")
    assert all(after[partition].first_index > had[partition] for partition in had), (after, had)

    cluster.kill("n1")
    cluster.kill("n2")
    with cluster.http() as http:
        for name in names:
            answer = http.call("GetItem", key(name))
            assert answer.status == 200, answer
            assert answer.json.get("Item", {}).get("v") == {"S": rounds[-1]}, (name, answer)
        for name in gone:
            assert http.call("GetItem", key(name)).json == {}


@pytest.mark.parametrize("survivor", ["n1", "n2"])
def test_with_two_nodes_dead_strong_operations_fail_and_eventual_reads_answer(
    cluster: LocalCluster, measured: Callable[[str], None], survivor: str
) -> None:
    names = list(keys_for_partitions(6, 1, prefix=f"two-dead-{survivor}"))
    put(cluster, names, "before")
    cluster.wait_whole()
    for name in {"n1", "n2", "n3"} - {survivor}:
        cluster.kill(name)
    item = {"pk": {"S": names[0]}, "v": {"S": "after"}}
    update = {"UpdateExpression": "SET v = :v", "ExpressionAttributeValues": {":v": {"S": "after"}}}
    table = {
        "TableName": "not-made",
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
    }
    calls: list[tuple[str, object]] = [("GetItem", key(name) | {"ConsistentRead": True}) for name in names]
    calls += [("PutItem", {"TableName": TABLE, "Item": item | {"pk": {"S": name}}}) for name in names]
    calls += [("UpdateItem", key(names[0]) | update), ("DeleteItem", key(names[1])), ("CreateTable", table)]
    calls += [("PutItem", {"TableName": TABLE, "Item": item, "ConditionExpression": "attribute_exists(pk)"})]
    with ThreadPoolExecutor(len(calls)) as pool:
        strong = list(pool.map(lambda call: timed_call(cluster, *call), calls))
    for (operation, _), (answer, _) in zip(calls, strong, strict=True):
        assert (answer.status, answer.error[0]) in FAILURES_ALLOWED, (operation, answer)
    slowest_s = max(seconds for _, seconds in strong)
    eventual = [timed_call(cluster, "GetItem", key(name)) for name in names]
    assert [answer.json["Item"]["v"] for answer, _ in eventual] == [{"S": "before"}] * len(names)
    measured(
        f"two nodes dead, {survivor} left: strong operations failed within {slowest_s:.2f} s,"
        f" eventual reads took {max(seconds for _, seconds in eventual):.3f} s"
    )
    for name in sorted({"n1", "n2", "n3"} - {survivor}):
        cluster.start_process(name)
    cluster.wait_whole()
    # What was answered as a failure may have happened or not; what was there before is there.
    with cluster.http() as http:
        for name in names[2:]:
            found = http.call("GetItem", key(name) | {"ConsistentRead": True}).json["Item"]
            assert found["v"] in ({"S": "before"}, {"S": "after"})
        put(cluster, names, "again")


def test_a_table_made_while_a_node_is_dead_is_there_when_it_comes_back(cluster: LocalCluster) -> None:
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


def fill_until_it_ends(cluster: LocalCluster, name: str, take_room: Callable[[], None]) -> int:
    """Write large items until the process ends by itself; its exit status."""
    record = cluster.record(name)
    take_room()
    number = 0
    with cluster.http() as http:
        while record.is_alive:
            # The same few keys: the logs grow and not the whole cluster's data.
            item = {"pk": {"S": f"large-{number % 12}"}, "v": {"S": "x" * 300_000}}
            answer = http.call("PutItem", {"TableName": TABLE, "Item": item})
            number += 1
            # A write that was under way on the dying node has an unknown outcome.
            assert answer.status == 200 or (answer.status, answer.error[0]) in FAILURES_ALLOWED, answer
            assert number < 3000, f"{name} still runs"
    return cluster.exit_status(name, record)


def stop_reasons(cluster: LocalCluster, name: str) -> list[str]:
    """What a node logged when it stopped by itself."""
    return [event["reason"] for event in cluster.log_events(name) if event["event"] == "node_stops"]


@pytest.mark.skipif(not hasattr(psutil.Process, "rlimit"), reason="needs access to the limits of another process")
def test_a_node_whose_files_cannot_grow_stops_and_the_others_go_on(cluster: LocalCluster) -> None:
    process = psutil.Process(cluster.pid("n2"))
    _, hard = process.rlimit(psutil.RLIMIT_FSIZE)
    assert fill_until_it_ends(cluster, "n2", lambda: process.rlimit(psutil.RLIMIT_FSIZE, (4 * MIB, hard))) == 1
    assert ["File too large" in reason for reason in stop_reasons(cluster, "n2")] == [True]
    put_soon(cluster, "after-n2")
    cluster.start_process("n2")
    cluster.wait_whole()


def test_a_node_whose_disk_is_full_stops_and_catches_up_when_there_is_room(
    cluster: LocalCluster, small_disk: Path | None
) -> None:
    if small_disk is None:
        pytest.skip("mounting a small tmpfs is not allowed here (needs CAP_SYS_ADMIN)")

    def take_room() -> None:
        # A store whose items are written over and over stays small.
        with pytest.raises(OSError, match="No space left"):
            (small_disk / "ballast").write_bytes(bytes(SMALL_DISK_BYTES))

    try:
        assert fill_until_it_ends(cluster, "n3", take_room) == 1
    finally:
        larger = f"remount,size={16 * SMALL_DISK_BYTES}"
        subprocess.run(["mount", "-o", larger, str(small_disk)], check=True)
    assert ["No space left on device" in reason for reason in stop_reasons(cluster, "n3")] == [True]
    put_soon(cluster, "after-n3")
    cluster.start_process("n3")
    cluster.wait_whole()
    cluster.kill("n1")
    cluster.kill("n2")
    with cluster.http() as http:
        assert http.call("GetItem", key("after-n3")).json["Item"]["v"] == {"S": "the others go on"}


@pytest.mark.parametrize("damage", [pytest.param("gone", marks=pytest.mark.fast), "damaged"])
def test_a_node_whose_disk_is_lost_is_rebuilt_with_one_command(cluster: LocalCluster, damage: str) -> None:
    names = list(keys_for_partitions(6, 3, prefix=f"lost-{damage}"))
    put(cluster, names, "kept by the others")
    cluster.wait_whole()
    cluster.kill("n2")
    folder = cluster.data / "nodes" / "n2"
    if damage == "gone":
        shutil.rmtree(folder)
    else:
        (folder / "CURRENT").write_bytes(b"not a manifest")
    asides = set(folder.parent.glob("n2.lost-*"))
    put_soon(cluster, names[0])
    done = cluster.command("start", "n2", "--rebuild")
    assert done.returncode == 0, done.stderr
    assert "is being rebuilt" in done.stdout + done.stderr
    assert len(set(folder.parent.glob("n2.lost-*")) - asides) == (damage != "gone"), "what was left is evidence"
    refused = run_on(cluster, "start", "n2", "--rebuild")
    assert (refused.code, "while it is running" in refused.err) == (1, True), refused
    cluster.wait_whole()
    wait_until(
        lambda: all(replica.role != "rebuilding" for replica in cluster.replicas("n2").values()),
        timeout_s=20,
        what="every replica of n2 is whole",
    )
    events = [event["event"] for event in cluster.log_events("n2")]
    assert events.count("replica_rebuilding") % 7 == events.count("replica_rebuilt") % 7 == 0
    cluster.kill("n1")
    client = cluster.dynamodb(retries=True)
    for name in names:
        for consistent in (True, False):
            found = client.get_item(TableName=TABLE, Key={"pk": {"S": name}}, ConsistentRead=consistent)["Item"]
            assert found["v"]["S"] in ("kept by the others", "the others go on")
    put_soon(cluster, names[1])
