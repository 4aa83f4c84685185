"""Indexes through their life on real processes: made, added under load, dropped, killed nodes, delayed.

Backfill of an existing table works under load and omits items whose key attributes do not fit. Global indexes are fed
in order from the partition's log, each change has its effect once across failovers, and a delayed index catches up.
"""

from __future__ import annotations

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

from testbed.harness.cluster import LocalCluster
from testbed.harness.settings import HOST
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(240)]

BUILT_TIMEOUT_S = 60.0
EXACT_TIMEOUT_S = 30.0
BATCH_ITEMS = 25
# Few enough that the writers change each item several times in a test.
WRITTEN_ITEMS = 90
# Without a pause, the writers take the processor from the backfills and restarts that the tests wait for.
WRITE_PAUSE_S = 0.02
_numbers = count(1)
Item = dict[str, Any]

GLOBAL = {
    "IndexName": "by-color",
    "KeySchema": [{"AttributeName": "color", "KeyType": "HASH"}, {"AttributeName": "width", "KeyType": "RANGE"}],
    "Projection": {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["v"]},
}
LOCAL = {
    "IndexName": "by-width",
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "width", "KeyType": "RANGE"}],
    "Projection": {"ProjectionType": "ALL"},
}
TYPES = {"pk": "S", "sk": "S", "color": "S", "width": "N"}


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    # Each node leads one partition.
    return make_cluster(overrides={"partitions": {"count": 3}})


@pytest.fixture
def client(cluster: LocalCluster) -> Any:
    cluster.wait_whole()
    return cluster.dynamodb()


def definitions(*names: str) -> list[dict[str, str]]:
    return [{"AttributeName": name, "AttributeType": TYPES[name]} for name in names]


def new_table(client: Any, **indexes: Any) -> str:
    name = f"indexed-{next(_numbers)}"
    used = ("pk", "sk", "color", "width") if "GlobalSecondaryIndexes" in indexes else ("pk", "sk", "width")
    client.create_table(
        TableName=name,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}],
        AttributeDefinitions=definitions(*(used if indexes else ("pk", "sk"))),
        BillingMode="PAY_PER_REQUEST",
        **indexes,
    )
    client.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1, "MaxAttempts": 20})
    return name


def item(number: int, version: int) -> Item:
    """Some items have no color or one of another type: they are in no index by color."""
    made: Item = {"pk": {"S": f"p{number % 50}"}, "sk": {"S": f"s{number}"}, "v": {"N": str(version)}}
    made["width"] = {"N": str(number * 7 % 13)}
    if number % 5:
        made["color"] = {"S": f"c{(number + version) % 4}"}
    made["big"] = {"S": "x" * 50}
    return made


def fill(client: Any, table: str, numbers: range) -> None:
    for start in range(0, len(numbers), BATCH_ITEMS):
        left = {table: [{"PutRequest": {"Item": item(number, 0)}} for number in numbers[start : start + BATCH_ITEMS]]}
        while left:
            left = client.batch_write_item(RequestItems=left)["UnprocessedItems"]


def rows(client: Any, table: str, **options: Any) -> list[Item]:
    """Everything that a Scan gives, in an order that does not depend on where it lies."""
    pages = client.get_paginator("scan").paginate(TableName=table, **options)
    return ordered(row for page in pages for row in page["Items"])


def ordered(found: Iterable[Item]) -> list[Item]:
    return sorted(found, key=lambda row: json.dumps(row, sort_keys=True))


def in_index(base: Iterable[Item]) -> list[Item]:
    """What the global index must hold of these items."""
    names = ("pk", "sk", "color", "width", "v")
    indexed = (row for row in base if row.keys() >= {"color", "width"})
    return ordered({name: row[name] for name in names if name in row} for row in indexed)


def wait_exact(client: Any, table: str) -> None:
    """Until the global index holds exactly what its table says. On the way an item may be there twice, or not at all:
    its old and its new place may be in different partitions."""

    def is_exact() -> bool:
        expected = in_index(rows(client, table, ConsistentRead=True))
        return rows(client, table, IndexName="by-color") == expected

    wait_until(is_exact, timeout_s=EXACT_TIMEOUT_S, what=f"the index of {table} holds what the table does")


def index_status(client: Any, table: str) -> str | None:
    """Of its only global index; None: there is none."""
    indexes = client.describe_table(TableName=table)["Table"].get("GlobalSecondaryIndexes", [])
    return indexes[0]["IndexStatus"] if indexes else None


def add_index(client: Any, table: str) -> None:
    client.update_table(
        TableName=table,
        AttributeDefinitions=definitions("pk", "sk", "color", "width"),
        GlobalSecondaryIndexUpdates=[{"Create": GLOBAL}],
    )


def drop_index(client: Any, table: str) -> None:
    client.update_table(TableName=table, GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": GLOBAL["IndexName"]}}])


def wait_index(client: Any, table: str, status: str | None) -> None:
    wait_until(
        lambda: index_status(client, table) == status,
        timeout_s=BUILT_TIMEOUT_S,
        what=f"the index of {table} is {status or 'gone'}",
    )


class Writer(threading.Thread):
    """Puts, updates and deletes its own share of the items until told to stop."""

    def __init__(self, cluster: LocalCluster, table: str, numbers: range) -> None:
        super().__init__(daemon=True)
        self._client = cluster.dynamodb()
        self._table = table
        self._numbers = numbers
        self.stopping = threading.Event()
        self.written = 0
        self.refusals: list[str] = []
        self.losses = 0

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
                    self.losses += 1
                except BotoCoreError:
                    self.losses += 1
                else:
                    self.written += 1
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
def written(cluster: LocalCluster, table: str, *, threads: int = 3) -> Iterator[list[Writer]]:
    """Writers at work; at the end none may have been refused."""
    writers = [Writer(cluster, table, range(start, WRITTEN_ITEMS, threads)) for start in range(threads)]
    for writer in writers:
        writer.start()
    try:
        flows(writers)
        yield writers
    finally:
        for writer in writers:
            writer.stopping.set()
        for writer in writers:
            writer.join(30)
    assert [writer.refusals[:3] for writer in writers] == [[]] * threads


def flows(writers: list[Writer], writes: int = 30) -> None:
    """Until every writer had this many further writes acknowledged."""
    before = [writer.written for writer in writers]
    wait_until(
        lambda: all(writer.written >= count + writes for writer, count in zip(writers, before, strict=True)),
        timeout_s=30,
        what=f"{writes} more writes by each writer",
    )


# ---------------------------------------------------------------------- made with the table


def test_a_table_is_active_when_its_indexes_are_kept(client: Any) -> None:
    table = new_table(client, GlobalSecondaryIndexes=[GLOBAL], LocalSecondaryIndexes=[LOCAL])
    described = client.describe_table(TableName=table)["Table"]
    assert described["TableStatus"] == "ACTIVE"
    assert described["GlobalSecondaryIndexes"][0]["IndexStatus"] == "ACTIVE"
    fill(client, table, range(120))
    # A local index is written with its item: what was acknowledged is in it.
    assert rows(client, table, IndexName="by-width", ConsistentRead=True) == rows(client, table, ConsistentRead=True)
    wait_exact(client, table)


def test_a_table_made_again_has_an_empty_index(client: Any) -> None:
    table = new_table(client, GlobalSecondaryIndexes=[GLOBAL], LocalSecondaryIndexes=[LOCAL])
    fill(client, table, range(60))
    client.delete_table(TableName=table)
    client.get_waiter("table_not_exists").wait(TableName=table, WaiterConfig={"Delay": 1, "MaxAttempts": 20})
    client.create_table(
        TableName=table,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}],
        AttributeDefinitions=definitions("pk", "sk", "color", "width"),
        BillingMode="PAY_PER_REQUEST",
        GlobalSecondaryIndexes=[GLOBAL],
        LocalSecondaryIndexes=[LOCAL],
    )
    client.get_waiter("table_exists").wait(TableName=table, WaiterConfig={"Delay": 1, "MaxAttempts": 20})
    fill(client, table, range(5))
    assert len(rows(client, table, IndexName="by-width", ConsistentRead=True)) == 5
    wait_exact(client, table)


# ---------------------------------------------------------------------- added and dropped


def test_an_index_added_under_load_becomes_active_and_complete(cluster: LocalCluster, client: Any) -> None:
    table = new_table(client)
    fill(client, table, range(WRITTEN_ITEMS - 50, 700))
    with written(cluster, table) as writers:
        add_index(client, table)
        assert index_status(client, table) in ("CREATING", "ACTIVE")
        wait_index(client, table, "ACTIVE")
        assert client.describe_table(TableName=table)["Table"]["TableStatus"] == "ACTIVE"
        flows(writers)
    wait_exact(client, table)


def test_items_whose_attributes_do_not_fit_are_left_out_of_a_backfill(client: Any) -> None:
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


def test_an_index_dropped_while_written_goes_and_can_be_added_again(cluster: LocalCluster, client: Any) -> None:
    table = new_table(client, GlobalSecondaryIndexes=[GLOBAL])
    fill(client, table, range(100))
    with written(cluster, table) as writers:
        drop_index(client, table)
        wait_index(client, table, None)
        with pytest.raises(ClientError, match="does not have the specified index"):
            client.scan(TableName=table, IndexName="by-color")
        flows(writers)
        add_index(client, table)
        wait_index(client, table, "ACTIVE")
        flows(writers)
    wait_exact(client, table)


# ---------------------------------------------------------------------- faults


def wait_joined(cluster: LocalCluster) -> None:
    """Until every replica follows or leads and is nearly caught up: under load no lag is 0 for long."""

    def look() -> bool:
        status = cluster.status()
        replicas = [replica for partition in status.partitions for replica in partition.replicas]
        return status.healthy and all(replica.lag is not None and replica.lag < 200 for replica in replicas)

    wait_until(look, timeout_s=30, what="every replica has nearly caught up")


def test_leaders_killed_during_backfill_and_feed_leave_an_exact_index(cluster: LocalCluster, client: Any) -> None:
    table = new_table(client)
    fill(client, table, range(WRITTEN_ITEMS, WRITTEN_ITEMS + 2000))
    patient = cluster.dynamodb(retries=True)
    with written(cluster, table) as writers:
        add_index(client, table)
        for node in ("n1", "n2", "n3"):
            cluster.kill(node)
            flows(writers, 10)
            cluster.start_process(node)
            wait_joined(cluster)
        wait_index(patient, table, "ACTIVE")
        # Once more, when only the feed is at work.
        cluster.kill("n2")
        flows(writers, 10)
        cluster.start_process("n2")
        flows(writers)
    cluster.wait_whole()
    wait_exact(patient, table)


# ---------------------------------------------------------------------- delay


def backlog(cluster: LocalCluster) -> int:
    ended = run_on(cluster, "index", "lag", "--json")
    assert ended.code == 0, ended.err
    return sum(row["backlog_records"] for row in json.loads(ended.out))


def measured_lag_s(cluster: LocalCluster) -> float:
    """The longest lag that the nodes' metrics show."""
    lags = [0.0]
    for node in cluster.settings.nodes:
        with urllib.request.urlopen(f"http://{HOST}:{node.metrics_port}/metrics") as answer:
            text = answer.read().decode()
        lags += map(float, re.findall(r"^trizone_index_lag_seconds\{.*\} (\S+)$", text, re.MULTILINE))
    return max(lags)


def test_a_delay_makes_the_index_stale_and_the_table_not(cluster: LocalCluster, client: Any) -> None:
    table = new_table(client, GlobalSecondaryIndexes=[GLOBAL])
    fill(client, table, range(20))
    wait_exact(client, table)
    wait_until(lambda: backlog(cluster) == 0, timeout_s=20, what="nothing is on its way to an index")
    ended = run_on(cluster, "index", "delay", "600000")
    assert ended.code == 0, ended.err
    try:
        before = rows(client, table, IndexName="by-color")
        for number in range(20):
            client.put_item(TableName=table, Item=item(number, 1))
        assert {row["v"]["N"] for row in rows(client, table, ConsistentRead=True)} == {"1"}
        # What waits is known to the leaders; the index has not moved.
        wait_until(lambda: backlog(cluster) > 0, timeout_s=20, what="changes wait")
        assert rows(client, table, IndexName="by-color") == before
        table_of_lag = run_on(cluster, "index", "lag").out
        assert "pending global index changes" in table_of_lag
        wait_until(lambda: measured_lag_s(cluster) > 1, timeout_s=20, what="the metrics show a lag of more than 1 s")
    finally:
        ended = run_on(cluster, "index", "delay", "0")
        assert (ended.code, ended.out) == (0, "no delay\n")
    wait_exact(client, table)
    wait_until(lambda: backlog(cluster) == 0, timeout_s=20, what="nothing is on its way to an index")
