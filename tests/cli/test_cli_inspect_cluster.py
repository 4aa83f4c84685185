"""`trizone inspect` on the data of a real cluster: it reads everything, changes nothing and reports damage."""

import json
import os
import shlex
import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from in_process_cli import CommandResult, leaves, run_trizone, tree
from store_files import flip, manifest
from table_builder import GlobalIndex, create_table
from vector_requests import numbers, vector_index

from node.storage.keyspace import PREFIX_BYTES, item_key
from node.storage.rocks import RocksStore
from replication.ports import Family
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(120), pytest.mark.rotating("cli")]

SONGS = 160
# As in the examples of the commands' help.
PARTITIONS = 3
PARTITION_IDS = (1, 2, 3)
VECTOR = {"L": numbers("0.1", "-0.123456789123", "3.4028235e38")}


def inspect(data: Path, *arguments: object) -> CommandResult:
    result = run_trizone("inspect", data, *arguments)
    assert "Traceback" not in result.err
    return result


def lines(result: CommandResult) -> list[Any]:
    return [json.loads(line) for line in result.out.splitlines()]


def key_of(number: int) -> dict[str, Any]:
    return {"artist": {"S": f"artist {number % 7}"}, "year": {"N": str(number - 20)}}


def state_of(directory: Path) -> dict[str, Any]:
    """Everything that inspecting a directory could change, except access times."""
    return {
        str(path.relative_to(directory)): (
            (status := path.stat()).st_ino,
            status.st_mtime_ns,
            status.st_ctime_ns,
            status.st_nlink,
            path.read_bytes() if path.is_file() else b"",
        )
        for path in (directory, *directory.rglob("*"))
    }


def is_settled(cluster: LocalCluster) -> bool:
    """Whether the indexes and the running replicas have caught up."""
    partitions = cluster.status().partitions
    lags = [replica.lag for partition in partitions for replica in partition.replicas if replica.node != "n3"]
    return not any(lags) and not any(partition.index_backlog_records for partition in partitions)


@pytest.fixture(scope="module")
def stopped(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    """A stopped cluster whose third node is behind, because it was killed halfway through the writes."""
    cluster = make_cluster(overrides={"partitions": {"count": PARTITIONS}, "storage": {"memtable_bytes": 1 << 20}})
    client = cluster.dynamodb(retries=True)
    similar = vector_index("similar", Dimensions=3, Projection={"ProjectionType": "KEYS_ONLY"})
    create_table(client, "Music", "artist, year N", GlobalIndex("by_song", "song"), VectorIndexes=[similar])
    for number in range(SONGS):
        if number == SONGS // 2:
            # On a busy machine, n3 may not get its entries until the next heartbeat.
            cluster.wait_whole()
            cluster.kill("n3")
        item = key_of(number) | {"song": {"S": f"song {number}"}, "text": {"S": "x" * 8000}}
        client.put_item(TableName="Music", Item=item | ({"v": VECTOR} if number == 1 else {}))
    client.delete_item(TableName="Music", Key=key_of(0))
    # One item per artist, so that the transaction spans several partitions.
    update = {"TableName": "Music", "UpdateExpression": "SET live = :live"}
    update["ExpressionAttributeValues"] = {":live": {"BOOL": True}}
    client.transact_write_items(TransactItems=[{"Update": update | {"Key": key_of(number)}} for number in range(1, 8)])
    while_running = inspect(cluster.data, "log", "n1", 1)
    assert while_running.code == 1
    assert "node n1 is running" in while_running.err
    assert f"trizone stop n1 --data {cluster.data}" in while_running.err
    wait_until(lambda: is_settled(cluster), timeout_s=20, what="n1, n2 and the indexes to catch up")
    cluster.stop()
    return cluster


@pytest.fixture
def copy(stopped: LocalCluster, tmp_path: Path) -> Path:
    """A copy of the nodes' data for tests to damage. It omits the settings, which name the original directories."""
    shutil.copytree(stopped.data / "nodes", tmp_path / "data" / "nodes")
    return tmp_path / "data"


def test_inspect_reads_all_data_and_modifies_no_file(stopped: LocalCluster) -> None:
    data = stopped.data
    before = state_of(data)
    nodes = json.loads(inspect(data, "nodes", "--json").out)
    assert [(node["name"], node["state"], node["partitions"]) for node in nodes] == [
        (name, "stopped", [0, 1, 2, 3]) for name in ("n1", "n2", "n3")
    ]
    for partition in json.loads(inspect(data, "partitions", "n1", "--json").out):
        assert partition["voters"] == ["n1", "n2", "n3"]
        assert partition["last_index"] >= partition["applied_index"] > 1
        assert partition["damage"] == []
    items = [
        line for number in PARTITION_IDS for line in lines(inspect(data, "items", "n1", number, "--table", "Music"))
    ]
    assert sorted(int(item["year"]["N"]) for item in items) == list(range(-19, SONGS - 20))
    indexed = [
        line
        for number in PARTITION_IDS
        for line in lines(inspect(data, "items", "n1", number, "--table", "Music/by_song"))
    ]
    assert len(indexed) == SONGS - 1
    both = ("--table", "Music", "--table", "Music/by_song")
    assert sum(len(lines(inspect(data, "items", "n1", at, *both))) for at in PARTITION_IDS) == len(items + indexed)
    entries = [
        line for at in PARTITION_IDS for line in lines(inspect(data, "items", "n1", at, "--table", "Music/similar"))
    ]
    assert entries == [key_of(1) | {"v": {"L": numbers("0.1", "-0.12345679", "3.4028235e+38")}}]
    catalog = json.loads(inspect(data, "catalog", "n1", "--json").out)
    assert [table["name"] for table in catalog["tables"]] == ["Music", "capacity"]
    assert "capacity" not in inspect(data, "catalog", "n1").out
    for leaf in leaves(tree()):
        for example in leaf.examples if leaf.path.startswith("inspect ") else ():
            result = run_trizone(*shlex.split(example)[1:], "--data", data)
            assert result.code == 0
            assert result.out
    assert state_of(data) == before


def test_inspect_raft_shows_the_logs_of_stopped_nodes_side_by_side(stopped: LocalCluster) -> None:
    for number in PARTITION_IDS:
        view = json.loads(inspect(stopped.data, "raft", number, "--json").out)
        assert [replica["role"] for replica in view["replicas"]] == ["stopped"] * 3
        for node in ("n1", "n3"):
            terms = {
                entry["index"]: entry["term"] for entry in lines(inspect(stopped.data, "log", node, number, "--json"))
            }
            shown = {row["last"]: row["cells"][node]["term"] for row in view["log"] if row["cells"][node]}
            assert shown.items() <= terms.items()
            assert max(shown) == max(terms)
    assert "use one of: 0, 1, 2, 3" in inspect(stopped.data, "raft", 9).err


def test_inspect_log_describes_each_entry(stopped: LocalCluster) -> None:
    entries = [
        entry for number in PARTITION_IDS for entry in lines(inspect(stopped.data, "log", "n1", number, "--json"))
    ]
    actions = [action for entry in entries for action in entry["actions"]]
    puts = [action["key"] for action in actions if action["do"] == "put" and action["table"] == "Music"]
    assert sorted(puts, key=str) == sorted(map(key_of, range(SONGS)), key=str)
    assert [action["key"] for action in actions if action["do"] == "delete"] == [key_of(0)]
    texts = "".join(inspect(stopped.data, "log", "n1", number).out for number in PARTITION_IDS)
    assert 'delete Music artist="artist 0" year=-20' in texts
    locked = [action["key"] for action in actions if action["do"] == "lock to put"]
    assert sorted(locked, key=str) == sorted(map(key_of, range(1, 8)), key=str)
    assert "committed at" in texts
    first = entries[0]["index"]
    chosen = lines(
        inspect(stopped.data, "log", "n1", 1, "--from", first + 5, "--to", first + 30, "--last", 4, "--json")
    )
    assert [entry["index"] for entry in chosen] == [first + 27, first + 28, first + 29, first + 30]
    assert "create table Music" in inspect(stopped.data, "log", "n1", 0).out


def test_inspect_transactions_shows_a_transaction_in_each_of_its_partitions(stopped: LocalCluster) -> None:
    found = [
        row for number in PARTITION_IDS for row in lines(inspect(stopped.data, "transactions", "n1", number, "--json"))
    ]
    [name] = {row["transaction"] for row in found}
    assert {row["state"] for row in found} == {"committed"}
    assert len(found) == len(found[0]["partitions"]) > 1
    assert name in inspect(stopped.data, "transactions", "n1", found[0]["partitions"][0]).out


def test_replica_comparison_does_not_mistake_lag_for_divergence(stopped: LocalCluster) -> None:
    for partition in range(PARTITIONS + 1):
        result = inspect(stopped.data, "compare", partition, "--json")
        assert result.code == 0, result.out
        found = json.loads(result.out)
        if partition:
            behind = next(replica for replica in found["replicas"] if replica["name"] == "n3")
            assert behind["applied_index"] < found["applied_index"]
            assert behind["rows_compared"] > 0 < behind["rows_ahead"]


def test_compare_names_the_row_in_which_replicas_differ(copy: Path) -> None:
    (item, *_) = lines(inspect(copy, "items", "n2", 1, "--table", "Music", "--limit", 1))
    store = RocksStore(copy / "nodes" / "n2")
    table = item_key(1, b"")
    key = next(
        key for key, _ in store.scan(Family.DATA, b"", b"\xff") if key[3] == 1 and key[PREFIX_BYTES:].startswith(table)
    )
    store.delete(Family.DATA, key)
    store.write_batch()
    store.close()
    result = inspect(copy, "compare", 1)
    assert result.code == 1
    assert "n2 DOES NOT AGREE" in result.out or "n1 DOES NOT AGREE" in result.out
    assert f'Music artist="{item["artist"]["S"]}" year={item["year"]["N"]}' in result.out
    assert "n2 has no such row" in result.out


def flip_manifest(directory: Path) -> None:
    """Flip a byte in the body of the first record. RocksDB reports a damaged header differently."""
    flip(manifest(directory), 10)


def compact(directory: Path) -> None:
    with closing(RocksStore(directory)) as store:
        for family in Family:
            store.compact(family, b"", b"\xff" * 8, rewrites_all=True)


def synced_log(directory: Path) -> Path:
    """Give the store a log that consists of synced writes, as if it had been killed after them, and return its path.

    What a killed node leaves depends on the time of its last flush: its log may be empty, or mostly recycled bytes.
    """
    # Otherwise opening the store may start a compaction, which deletes files while they are being copied.
    compact(directory)
    running = directory.rename(directory.with_name("running"))
    with closing(RocksStore(running, wal_recycle_files=0)) as store:
        for number in range(20):
            store.delete(Family.DATA, b"\xff" * 100 + bytes([number]))
            store.write_batch()
        store.sync()
        shutil.copytree(running, directory)
    shutil.rmtree(running)
    return max(directory.glob("*.log"))


def flip_log(directory: Path) -> None:
    log = synced_log(directory)
    flip(log, log.stat().st_size // 4)


def cut_log(directory: Path) -> None:
    log = synced_log(directory)
    os.truncate(log, log.stat().st_size // 2)


def flip_blocks(directory: Path) -> None:
    """Flip a byte in several blocks, so that each partition loses some rows.

    Compact first: if flushed files overlap, one block may span all rows of a partition and hide those in other files.
    Skip small files: a flip there could hit the index block, which would hide all rows of the column family.
    """
    compact(directory)
    large = [path for path in directory.glob("*.sst") if path.stat().st_size > 20_000]
    assert large
    for path in large:
        content = bytearray(path.read_bytes())
        for eighth in range(1, 6):
            content[len(content) * eighth // 8] ^= 0xFF
        path.write_bytes(content)


@pytest.mark.parametrize(
    ("node", "damage", "message"),
    [
        pytest.param("n3", flip_log, "write-ahead log ends", id="log record"),
        pytest.param("n3", cut_log, "write-ahead log ends", id="log cut"),
        pytest.param("n1", flip_blocks, "checksum mismatch", id="block"),
        pytest.param("n1", flip_manifest, "checksum mismatch", id="manifest"),
        pytest.param("n1", lambda directory: (directory / "CURRENT").unlink(), "No such file", id="no CURRENT"),
    ],
)
def test_inspect_reads_the_intact_part_of_a_damaged_store(
    copy: Path, node: str, damage: Callable[[Path], None], message: str
) -> None:
    damage(copy / "nodes" / node)
    before = state_of(copy)
    items, log = (inspect(copy, command, node, 1) for command in ("items", "log"))
    assert items.code == log.code == 1
    assert message in items.err
    assert items.out.count("\n") > 10
    assert log.out.count("\n") > 10
    compared = inspect(copy, "compare", 1)
    assert compared.code == 1
    assert f"{node} DOES NOT AGREE" in compared.out or f"{node} has the highest applied index" in compared.out
    assert state_of(copy) == before
