"""Indexes on real processes: creation, backfill under load, deletion, failovers and delays.

Global indexes are fed in order from the partition's log, and each change takes effect once across failovers.
"""

import json
import re
import threading
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from itertools import count
from typing import Any

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from in_process_cli import run_on
from refusals import refused
from table_builder import GlobalIndex, LocalIndex, attribute_definitions, create_table

from testbed.harness.cluster import LocalCluster
from testbed.harness.settings import HOST
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(240)]

BUILT_TIMEOUT_S = 60.0
MATCH_TIMEOUT_S = 30.0
BATCH_ITEMS = 25
# Few enough that the writers change each item several times in a test.
WRITTEN_ITEMS = 90
# Without a pause, the writers take the processor from the backfills and restarts that the tests wait for.
WRITE_PAUSE_S = 0.02
_numbers = count(1)
Item = dict[str, Any]

GLOBAL = GlobalIndex("by-color", "color, width N", ["v"])
LOCAL = LocalIndex("by-width", "pk, width N")


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    # Each node leads one partition.
    return make_cluster(overrides={"partitions": {"count": 3}})


@pytest.fixture
def client(cluster: LocalCluster) -> Any:
    cluster.wait_whole()
    return cluster.dynamodb()


def new_table(client: Any, *indexes: GlobalIndex | LocalIndex) -> str:
    name = f"indexed-{next(_numbers)}"
    create_table(client, name, "pk, sk", *indexes)
    return name


def item(number: int, version: int) -> Item:
    """Every fifth item has no color, and so is not in the global index."""
    result: Item = {"pk": {"S": f"p{number % 50}"}, "sk": {"S": f"s{number}"}, "v": {"N": str(version)}}
    result["width"] = {"N": str(number * 7 % 13)}
    if number % 5:
        result["color"] = {"S": f"c{(number + version) % 4}"}
    result["big"] = {"S": "x" * 50}
    return result


def fill(client: Any, table: str, numbers: range) -> None:
    for start in range(0, len(numbers), BATCH_ITEMS):
        left = {table: [{"PutRequest": {"Item": item(number, 0)}} for number in numbers[start : start + BATCH_ITEMS]]}
        while left:
            left = client.batch_write_item(RequestItems=left)["UnprocessedItems"]


def rows(client: Any, table: str, **options: Any) -> list[Item]:
    """All items of a Scan, in an order that does not depend on their partitions."""
    pages = client.get_paginator("scan").paginate(TableName=table, **options)
    return ordered(row for page in pages for row in page["Items"])


def ordered(found: Iterable[Item]) -> list[Item]:
    return sorted(found, key=lambda row: json.dumps(row, sort_keys=True))


def expected_entries(base: Iterable[Item]) -> list[Item]:
    """The entries that the global index must have for these items."""
    names = ("pk", "sk", "color", "width", "v")
    indexed = (row for row in base if row.keys() >= {"color", "width"})
    return ordered({name: row[name] for name in names if name in row} for row in indexed)


def wait_index_matches_table(client: Any, table: str) -> None:
    """Wait until the global index matches its table.

    Meanwhile an item may appear twice or not at all, because its old and new entries can be in different partitions.
    """

    def matches() -> bool:
        expected = expected_entries(rows(client, table, ConsistentRead=True))
        return rows(client, table, IndexName="by-color") == expected

    wait_until(matches, timeout_s=MATCH_TIMEOUT_S, what=f"the index of {table} matches the table")


def index_status(client: Any, table: str) -> str | None:
    """The status of the table's only global index, or None if it has none."""
    indexes = client.describe_table(TableName=table)["Table"].get("GlobalSecondaryIndexes", [])
    return indexes[0]["IndexStatus"] if indexes else None


def add_index(client: Any, table: str) -> None:
    definitions = {"AttributeDefinitions": attribute_definitions("pk, sk", GLOBAL.key)}
    client.update_table(TableName=table, **GLOBAL.creation() | definitions)


def drop_index(client: Any, table: str) -> None:
    client.update_table(TableName=table, GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": GLOBAL.name}}])


def wait_index(client: Any, table: str, status: str | None) -> None:
    wait_until(
        lambda: index_status(client, table) == status,
        timeout_s=BUILT_TIMEOUT_S,
        what=f"the index of {table} is {status or 'gone'}",
    )


class Writer(threading.Thread):
    """Puts, updates and deletes its own share of the items until `stopping` is set."""

    def __init__(self, cluster: LocalCluster, table: str, numbers: range) -> None:
        super().__init__(daemon=True)
        self._client = cluster.dynamodb()
        self._table = table
        self._numbers = numbers
        self.stopping = threading.Event()
        self.acknowledged = 0
        self.refusals: list[str] = []

    def run(self) -> None:
        version = 0
        while not self.stopping.is_set():
            version += 1
            for number in self._numbers:
                try:
                    self._write(number, version)
                except ClientError as error:
                    if error.response["ResponseMetadata"]["HTTPStatusCode"] < 500:
                        self.refusals.append(str(error))
                except BotoCoreError:
                    pass  # A killed node may cause timeouts.
                else:
                    self.acknowledged += 1
                if self.stopping.wait(WRITE_PAUSE_S):
                    return

    def _write(self, number: int, version: int) -> None:
        new = item(number, version)
        key = {name: new[name] for name in ("pk", "sk")}
        match (number + version) % 4:
            case 0:
                self._client.delete_item(TableName=self._table, Key=key)
            case 1:
                self._client.update_item(
                    TableName=self._table,
                    Key=key,
                    UpdateExpression="SET v = :v, width = :width, color = :color",
                    ExpressionAttributeValues={
                        ":v": new["v"],
                        ":width": {"N": str(version)},
                        ":color": {"S": f"c{version % 3}"},
                    },
                )
            case _:
                self._client.put_item(TableName=self._table, Item=new)


@contextmanager
def running_writers(cluster: LocalCluster, table: str, *, threads: int = 3) -> Iterator[list[Writer]]:
    """Run writers in the background, and check at the end that no write was refused."""
    writers = [Writer(cluster, table, range(start, WRITTEN_ITEMS, threads)) for start in range(threads)]
    for writer in writers:
        writer.start()
    try:
        wait_for_writes(writers)
        yield writers
    finally:
        for writer in writers:
            writer.stopping.set()
        for writer in writers:
            writer.join(30)
    assert [writer.refusals[:3] for writer in writers] == [[]] * threads


def wait_for_writes(writers: list[Writer], writes: int = 30) -> None:
    """Wait until every writer has had this many more writes acknowledged."""
    before = [writer.acknowledged for writer in writers]
    wait_until(
        lambda: all(writer.acknowledged >= count + writes for writer, count in zip(writers, before, strict=True)),
        timeout_s=30,
        what=f"{writes} more writes by each writer",
    )


# ---------------------------------------------------------------------- created with the table


def test_indexes_created_with_the_table_are_active_and_maintained(client: Any) -> None:
    table = new_table(client, GLOBAL, LOCAL)
    described = client.describe_table(TableName=table)["Table"]
    assert described["TableStatus"] == "ACTIVE"
    assert described["GlobalSecondaryIndexes"][0]["IndexStatus"] == "ACTIVE"
    fill(client, table, range(120))
    # A local index is written together with its item, so it has every acknowledged write.
    assert rows(client, table, IndexName="by-width", ConsistentRead=True) == rows(client, table, ConsistentRead=True)
    wait_index_matches_table(client, table)


def test_recreated_table_starts_with_empty_indexes(client: Any) -> None:
    table = new_table(client, GLOBAL, LOCAL)
    fill(client, table, range(60))
    client.delete_table(TableName=table)
    client.get_waiter("table_not_exists").wait(TableName=table, WaiterConfig={"Delay": 0.1, "MaxAttempts": 200})
    create_table(client, table, "pk, sk", GLOBAL, LOCAL)
    fill(client, table, range(5))
    assert len(rows(client, table, IndexName="by-width", ConsistentRead=True)) == 5
    wait_index_matches_table(client, table)


# ---------------------------------------------------------------------- added and dropped


def test_an_index_added_under_load_becomes_active_and_complete(cluster: LocalCluster, client: Any) -> None:
    table = new_table(client)
    fill(client, table, range(WRITTEN_ITEMS - 50, 700))
    with running_writers(cluster, table) as writers:
        add_index(client, table)
        assert index_status(client, table) in ("CREATING", "ACTIVE")
        wait_index(client, table, "ACTIVE")
        assert client.describe_table(TableName=table)["Table"]["TableStatus"] == "ACTIVE"
        wait_for_writes(writers)
    wait_index_matches_table(client, table)


def test_backfill_skips_items_with_invalid_index_keys(client: Any) -> None:
    table = new_table(client)
    misfits: dict[str, Item] = {
        "another type": {"color": {"N": "1"}, "width": {"N": "1"}},
        "another type of the sort key": {"color": {"S": "c"}, "width": {"S": "1"}},
        "empty": {"color": {"S": ""}, "width": {"N": "1"}},
        "null": {"color": {"NULL": True}, "width": {"N": "1"}},
        "too long": {"color": {"S": "c" * 2049}, "width": {"N": "1"}},
        "none": {"width": {"N": "1"}},
    }
    for name, attributes in misfits.items():
        client.put_item(TableName=table, Item={"pk": {"S": name}, "sk": {"S": "s"}, **attributes})
    fits = {"pk": {"S": "fits"}, "sk": {"S": "s"}, "color": {"S": "c"}, "width": {"N": "1"}}
    client.put_item(TableName=table, Item=fits)
    add_index(client, table)
    wait_index(client, table, "ACTIVE")
    assert rows(client, table, IndexName="by-color") == [fits]


def test_index_can_be_dropped_and_added_again_under_load(cluster: LocalCluster, client: Any) -> None:
    table = new_table(client, GLOBAL)
    fill(client, table, range(100))
    with running_writers(cluster, table) as writers:
        drop_index(client, table)
        wait_index(client, table, None)
        with refused(message_part="does not have the specified index"):
            client.scan(TableName=table, IndexName="by-color")
        wait_for_writes(writers)
        add_index(client, table)
        wait_index(client, table, "ACTIVE")
        wait_for_writes(writers)
    wait_index_matches_table(client, table)


# ---------------------------------------------------------------------- faults


def wait_nearly_caught_up(cluster: LocalCluster) -> None:
    """Wait until every replica has nearly caught up. Under load, the lag is rarely 0."""

    def has_caught_up() -> bool:
        status = cluster.status()
        replicas = [replica for partition in status.partitions for replica in partition.replicas]
        return status.healthy and all(replica.lag is not None and replica.lag < 200 for replica in replicas)

    wait_until(has_caught_up, timeout_s=30, what="every replica has nearly caught up")


def test_index_matches_its_table_after_failovers_during_and_after_backfill(cluster: LocalCluster, client: Any) -> None:
    table = new_table(client)
    fill(client, table, range(WRITTEN_ITEMS, WRITTEN_ITEMS + 2000))
    retrying = cluster.dynamodb(retries=True)
    with running_writers(cluster, table) as writers:
        add_index(client, table)
        for node in ("n1", "n2", "n3"):
            cluster.kill(node)
            wait_for_writes(writers, writes=10)
            cluster.start_process(node)
            wait_nearly_caught_up(cluster)
        wait_index(retrying, table, "ACTIVE")
        # Once more, after the backfill, when only the feed is running.
        cluster.kill("n2")
        wait_for_writes(writers, writes=10)
        cluster.start_process("n2")
        wait_for_writes(writers)
    cluster.wait_whole()
    wait_index_matches_table(retrying, table)


# ---------------------------------------------------------------------- delay


def backlog(cluster: LocalCluster) -> int:
    ended = run_on(cluster, "index", "lag", "--json")
    assert ended.code == 0, ended.err
    return sum(row["backlog_records"] for row in json.loads(ended.out))


def measured_lag_s(cluster: LocalCluster) -> float:
    """The longest lag that the nodes' metrics show."""
    lags = [0.0]
    for node in cluster.settings.nodes:
        with urllib.request.urlopen(f"http://{HOST}:{node.metrics_port}/metrics") as response:
            text = response.read().decode()
        lags += map(float, re.findall(r"^trizone_index_lag_seconds\{.*\} (\S+)$", text, re.MULTILINE))
    return max(lags)


def test_injected_index_delay_makes_the_global_index_stale_but_not_the_table(
    cluster: LocalCluster, client: Any
) -> None:
    table = new_table(client, GLOBAL)
    fill(client, table, range(20))
    wait_index_matches_table(client, table)
    wait_until(lambda: backlog(cluster) == 0, timeout_s=20, what="the index backlog is empty")
    ended = run_on(cluster, "index", "delay", "600000")
    assert ended.code == 0, ended.err
    try:
        before = rows(client, table, IndexName="by-color")
        for number in range(20):
            client.put_item(TableName=table, Item=item(number, 1))
        assert {row["v"]["N"] for row in rows(client, table, ConsistentRead=True)} == {"1"}
        # The leaders report the backlog, and the index is unchanged.
        wait_until(lambda: backlog(cluster) > 0, timeout_s=20, what="a backlog")
        assert rows(client, table, IndexName="by-color") == before
        table_of_lag = run_on(cluster, "index", "lag").out
        assert "pending global index changes" in table_of_lag
        wait_until(lambda: measured_lag_s(cluster) > 1, timeout_s=20, what="the metrics show a lag of more than 1 s")
    finally:
        ended = run_on(cluster, "index", "delay", "0")
        assert (ended.code, ended.out) == (0, "no delay\n")
    wait_index_matches_table(client, table)
    wait_until(lambda: backlog(cluster) == 0, timeout_s=20, what="the index backlog is empty")
