"""A node detects and reports a corrupt store, and is rebuilt from its peers without losing data."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from in_process_cli import run_on
from table_builder import create_table

from node.storage.rocks import RocksStore
from replication.ports import Family
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

TABLE = "things"
ITEMS = 1500
REBUILD_TIMEOUT_S = 60.0


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    cluster = make_cluster(overrides={"storage": {"memtable_bytes": 1 << 20}})
    client = cluster.dynamodb()
    create_table(client, TABLE)
    fill(client)
    cluster.wait_whole()
    return cluster


def fill(client: Any) -> None:
    for start in range(0, ITEMS, 25):
        puts = [
            {"PutRequest": {"Item": {"pk": {"S": str(number)}, "v": {"S": "x" * 2000}}}}
            for number in range(start, min(start + 25, ITEMS))
        ]
        while puts:
            left = client.batch_write_item(RequestItems={TABLE: puts})["UnprocessedItems"]
            puts = left.get(TABLE, [])


def store_directory(cluster: LocalCluster, node: str) -> Path:
    return cluster.data / cluster.settings.node(node).data_folder


def damaged_stores(cluster: LocalCluster, node: str) -> set[Path]:
    directory = store_directory(cluster, node)
    return set(directory.parent.glob(f"{directory.name}.damaged-*"))


def corrupt_manifest(directory: Path) -> None:
    """Corrupt the first record, after its header. A corrupt length later on could look like an unfinished write."""
    with (directory / (directory / "CURRENT").read_text().strip()).open("r+b") as file:
        file.seek(10)
        flipped = bytes(byte ^ 0xFF for byte in file.read(64))
        file.seek(10)
        file.write(flipped)


def truncate_table_file(directory: Path) -> None:
    largest = max(directory.glob("*.sst"), key=lambda path: path.stat().st_size)
    with largest.open("r+b") as file:
        file.truncate(largest.stat().st_size // 2)


def corrupt_blocks(directory: Path) -> None:
    # RocksDB opens the store, and the node hits a bad block during startup, with iterators open.
    for table in directory.glob("*.sst"):
        with table.open("r+b") as file:
            for position in range(0, table.stat().st_size * 3 // 4, 2048):
                file.seek(position)
                flipped = bytes(byte ^ 0xFF for byte in file.read(16))
                file.seek(position)
                file.write(flipped)


def make_table_file_unreadable(directory: Path) -> None:
    # Reads fail as on a bad sector: with an I/O error, which RocksDB does not report as corruption.
    table = max(directory.glob("*.sst"), key=lambda path: path.stat().st_size)
    table.unlink()
    table.symlink_to("/proc/self/mem")


def corrupt_write_ahead_log(directory: Path) -> None:
    # Log files are recycled, so any of them may hold the latest writes.
    for log in directory.glob("*.log"):
        with log.open("r+b") as file:
            size = log.stat().st_size
            for position in range(0, size, 512):
                file.seek(position)
                file.write(b"\xa5" * 16)


def corrupt_journal_record(directory: Path) -> None:
    # RocksDB considers the record valid, so only the record's own checksum reveals the damage.
    store = RocksStore(directory)
    key, record = list(store.scan(Family.LOG, b"", b"\xff" * 12))[-1]
    store.put(Family.LOG, key, record[:-1] + bytes([record[-1] ^ 1]))
    store.write_batch()
    store.sync()
    store.close()


def check_all_items(cluster: LocalCluster) -> None:
    client = cluster.dynamodb(retries=True)
    for number in range(0, ITEMS, 37):
        response = client.get_item(TableName=TABLE, Key={"pk": {"S": str(number)}}, ConsistentRead=True)
        assert "Item" in response, number
    pages = client.get_paginator("scan").paginate(TableName=TABLE, Select="COUNT", ConsistentRead=True)
    assert sum(page["Count"] for page in pages) == ITEMS


@pytest.mark.parametrize(
    "corrupt",
    [
        pytest.param(truncate_table_file, id="a table file"),
        pytest.param(corrupt_blocks, id="blocks of tables"),
        pytest.param(
            make_table_file_unreadable,
            id="sectors that cannot be read",
            marks=pytest.mark.skipif(not Path("/proc/self/mem").exists(), reason="no file whose reading fails"),
        ),
        pytest.param(corrupt_journal_record, id="a journal record"),
    ],
)
def test_damaged_node_is_rebuilt_and_counts_towards_the_majority_again(
    cluster: LocalCluster, corrupt: Callable[[Path], None]
) -> None:
    before = damaged_stores(cluster, "n2")
    cluster.kill("n2")
    corrupt(store_directory(cluster, "n2"))
    cluster.start_process("n2")
    damaged = [event for event in cluster.log_events("n2") if event["event"] == "store_damaged"]
    assert damaged
    assert damaged[-1]["reason"]
    (damaged_store,) = damaged_stores(cluster, "n2") - before
    assert (damaged_store / "DAMAGED").read_text().strip()
    status = cluster.wait_whole(REBUILD_TIMEOUT_S)
    assert "(kept in " in status.nodes[1].damage
    assert "store of n2 was damaged" in run_on(cluster, "status").out
    assert not store_directory(cluster, "n2").with_name("n2.rebuild").exists()
    wait_until(
        lambda: all(r.role in ("leader", "follower") for p in cluster.status().partitions for r in p.replicas),
        timeout_s=REBUILD_TIMEOUT_S,
        what="no replica is being rebuilt",
    )
    # Without n1, the majority depends on the rebuilt node.
    cluster.kill("n1")
    check_all_items(cluster)
    cluster.start_process("n1")
    cluster.wait_whole()


def test_node_with_a_truncated_log_keeps_its_store_and_catches_up(cluster: LocalCluster) -> None:
    before = damaged_stores(cluster, "n2")
    cluster.kill("n2")
    corrupt_write_ahead_log(store_directory(cluster, "n2"))
    cluster.start_process("n2")
    damaged = [event for event in cluster.log_events("n2") if event["event"] == "store_damaged"]
    assert "was synced" in damaged[-1]["reason"]
    assert damaged_stores(cluster, "n2") == before
    assert "was synced" in cluster.wait_whole(REBUILD_TIMEOUT_S).nodes[1].damage
    # The other two nodes have all writes, so none is reported as missing.
    assert {partition.missing_since_ms for partition in cluster.status().partitions} == {0}
    cluster.kill("n1")
    check_all_items(cluster)
    cluster.start_process("n1")
    cluster.wait_whole()


def test_damage_marker_file_causes_a_node_rebuild_at_the_next_start(cluster: LocalCluster) -> None:
    cluster.kill("n3")
    # A node that hits a bad block leaves this marker, because the next start may not read that block.
    (store_directory(cluster, "n3") / "DAMAGED").write_text("a bad block\n")
    cluster.start_process("n3")
    assert cluster.wait_whole(REBUILD_TIMEOUT_S).nodes[2].damage.startswith("a bad block (kept in ")
    check_all_items(cluster)


def test_damaged_node_exits_and_keeps_its_store_when_on_damage_is_stop(
    make_cluster: Callable[..., LocalCluster],
) -> None:
    cluster = make_cluster(overrides={"storage": {"on_damage": "stop"}})
    cluster.wait_whole()
    cluster.kill("n2")
    corrupt_manifest(store_directory(cluster, "n2"))
    with pytest.raises(Exception, match="exit status 1"):
        cluster.start_process("n2")
    assert damaged_stores(cluster, "n2") == set()
    assert (store_directory(cluster, "n2") / "DAMAGED").exists()
    assert [event["event"] for event in cluster.log_events("n2")][-2:] == ["store_damaged", "node_stops"]
