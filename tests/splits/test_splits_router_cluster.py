"""Partitions of a real cluster split under mixed load, and no request fails although the clients do not retry."""

import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

import pytest
import trizone
from dax_clients import dax_client
from in_process_cli import run_trizone
from table_builder import create_table

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.cluster

TABLE = "splitting"
KEYS_EACH = 12
ADD_ONE = {"UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
# Enough values for the router to read the request in a thread.
LARGE = {"L": [{"NULL": True}] * 1500}


def keys(owner: str) -> list[dict[str, Any]]:
    """Each kind of load has its own items, so that none conflicts with another."""
    return [{"pk": {"S": f"{owner}-{number}"}} for number in range(KEYS_EACH)]


def puts(owner: str, **attributes: Any) -> dict[str, Any]:
    return {TABLE: [{"PutRequest": {"Item": key | attributes}} for key in keys(owner)]}


def numbers(items: list[dict[str, Any]]) -> list[int]:
    return [int(item["n"]["N"]) for item in items]


def transact(client: Any, owner: str, turn: int) -> None:
    """Each request is sent twice, and must take effect once."""
    updates = [{"Update": {"TableName": TABLE, "Key": key, **ADD_ONE}} for key in keys(owner)]
    for token in (turn, max(1, turn - 3)):
        client.transact_write_items(TransactItems=updates, ClientRequestToken=f"{owner}-{token}")
    read = client.transact_get_items(TransactItems=[{"Get": {"TableName": TABLE, "Key": key}} for key in keys(owner)])
    assert numbers([response["Item"] for response in read["Responses"]]) == [turn] * KEYS_EACH


def batch(client: Any, owner: str, turn: int) -> None:
    assert not client.batch_write_item(RequestItems=puts(owner, n={"N": str(turn)}))["UnprocessedItems"]
    wanted = {"Keys": keys(owner), "ConsistentRead": True}
    assert numbers(client.batch_get_item(RequestItems={TABLE: wanted})["Responses"][TABLE]) == [turn] * KEYS_EACH


def large_batch(client: trizone.Client, owner: str, _turn: int) -> None:
    assert not client.call("BatchWriteItem", {"RequestItems": puts(owner, large=LARGE)})["UnprocessedItems"]


def add(client: trizone.Client, owner: str, turn: int) -> None:
    for key in keys(owner):
        updated = client.call("UpdateItem", {"TableName": TABLE, "Key": key, "ReturnValues": "ALL_NEW", **ADD_ONE})
        assert numbers([updated["Attributes"]]) == [turn]


def read_ranges(client: Any, owners: list[str], turn: int) -> None:
    common = {"TableName": TABLE, "ConsistentRead": True, "ProjectionExpression": "pk"}
    pages = client.get_paginator("scan").paginate(Limit=30, **common)
    expected = [key for owner in owners for key in keys(owner)]
    assert sorted(str(item) for page in pages for item in page["Items"]) == sorted(map(str, expected))
    key = expected[turn % len(expected)]
    found = client.query(KeyConditionExpression="pk = :pk", ExpressionAttributeValues={":pk": key["pk"]}, **common)
    assert found["Items"] == [key]


@contextmanager
def running(loads: list[Callable[[int], None]]) -> Iterator[Callable[[], None]]:
    """Repeat each load in a thread. Yields a function that waits until each has completed another turn."""
    stopped, turns = threading.Event(), Counter[int]()

    def repeat(number: int) -> None:
        while not stopped.is_set():
            loads[number](turns[number] + 1)
            turns[number] += 1

    def wait_for_turns() -> None:
        before = turns.copy()

        def have_completed_a_turn() -> bool:
            return all(turns[number] > before[number] + 1 or thread.done() for number, thread in enumerate(threads))

        wait_until(have_completed_a_turn, timeout_s=60, what="every load has completed a turn")

    with ThreadPoolExecutor(len(loads)) as pool:
        threads = [pool.submit(repeat, number) for number in range(len(loads))]
        try:
            yield wait_for_turns
        finally:
            stopped.set()
        for thread in threads:
            thread.result()


def test_no_request_fails_while_partitions_split(make_cluster: Callable[..., LocalCluster]) -> None:
    cluster = make_cluster(dax=1, overrides={"partitions": {"count": 2}, "durability": "os"})
    cluster.wait_whole()
    db = cluster.dynamodb()
    create_table(db, TABLE)
    owners = ["transact", "batch", "large", "sdk", "dax-transact", "dax-batch"]
    for owner in owners:
        db.batch_write_item(RequestItems=puts(owner))
    with ExitStack() as stack:
        cached = stack.enter_context(dax_client(cluster))
        sdk = stack.enter_context(trizone.Client(cluster.settings.routers[0].grpc_address, timeout_s=30))
        cluster.dax_leader()
        loads = [
            partial(transact, db, "transact"),
            partial(batch, db, "batch"),
            partial(large_batch, sdk, "large"),
            partial(add, sdk, "sdk"),
            partial(transact, cached, "dax-transact"),
            partial(batch, cached, "dax-batch"),
            partial(read_ranges, db, owners),
        ]
        with running(loads) as wait_for_turns:
            wait_for_turns()
            for parent in (1, 3, 1):
                cluster.split(parent)
            wait_for_turns()
        for key in keys("dax-transact") + keys("dax-batch"):
            stored = db.get_item(TableName=TABLE, Key=key, ConsistentRead=True)["Item"]
            assert cached.get_item(TableName=TABLE, Key=key)["Item"] == stored
    assert run_trizone("reset", "--data", cluster.data, "--force").code == 0
    assert db.list_tables()["TableNames"] == []
