"""`db.changes` against real processes: every change once and in order, from wherever it starts and whatever fails."""

from __future__ import annotations

import asyncio
import random
import time
import uuid
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from itertools import islice
from typing import Any

import pytest
import trizone
from in_process_cli import run_trizone
from trizone import errors
from trizone.ranges import Ask

from dynamo.streams.iterators import decode_iterator, encode_iterator
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("client", "router/rpc")]

KEYS = [str(number) for number in range(20)]


class Table:
    """A new one with a stream; each round gives all its items the next number."""

    def __init__(self, cluster: LocalCluster, db: trizone.Client) -> None:
        self.cluster, self.db, self.name, self.rounds = cluster, db, f"changed-{uuid.uuid4().hex[:8]}", 0
        db.create_table(self.name, "pk", stream="NEW_AND_OLD_IMAGES")
        db.wait_active(self.name)

    def write(self, *, rolls_over: bool = False) -> None:
        self.db.batch_write(self.name, [{"pk": key, "n": self.rounds} for key in KEYS])
        self.rounds += 1
        if rolls_over:
            self.command("rollover", self.name)

    def command(self, *words: str) -> None:
        ended = run_trizone("stream", *words, "--data", self.cluster.data)
        assert ended.code == 0, ended.err

    def read(self, **options: Any) -> list[trizone.Change]:
        return list(self.db.changes(self.name, follow=False, **options))

    def through(self, ask: Ask, patience_s: float = 60) -> trizone.Changes:
        return trizone.Changes(ask, self.name, start="oldest", checkpoint=None, follow=False, patience_s=patience_s)


def doors(cluster: LocalCluster) -> list[str]:
    return [router.grpc_address for router in cluster.settings.routers]


def rounds_of(changes: Iterable[trizone.Change]) -> list[int]:
    """The numbers that each item got, which must be the same for all."""
    by_key: dict[str, list[int]] = {key: [] for key in KEYS}
    for change in changes:
        by_key[change.key["pk"]].append(change.new["n"])
    assert all(numbers == by_key["0"] for numbers in by_key.values()), by_key
    return by_key["0"]


async def collected(changes: trizone.Changes) -> list[trizone.Change]:
    return [change async for change in changes]


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    return make_cluster(routers=2)


@pytest.fixture
def table(cluster: LocalCluster) -> Iterator[Table]:
    with trizone.Client(doors(cluster), az="az-a", timeout_s=30) as db:
        yield Table(cluster, db)


@pytest.mark.fast
def test_a_checkpoint_goes_on_behind_any_change_through_generations_of_shards(table: Table) -> None:
    for _ in range(3):
        table.write(rolls_over=True)
    seen, checkpoint = [], None
    for _ in range(10):
        changes = table.db.changes(table.name, checkpoint=checkpoint, follow=False)
        # A second loop goes on where the first one stopped.
        seen += [*islice(changes, 3), *islice(changes, 4)]
        checkpoint = changes.checkpoint
    assert rounds_of(seen) == [0, 1, 2]
    first, second, _ = (change for change in seen if change.key == {"pk": "0"})
    assert (first.event, first.old, second.event, second.old) == ("INSERT", None, "MODIFY", first.new)
    assert first.sequence_number < second.sequence_number
    with pytest.raises(ValueError, match="not to other"):
        table.db.changes("other", checkpoint=checkpoint)


def test_latest_and_a_time_are_fixed_before_any_record_was_read(table: Table) -> None:
    table.write(rolls_over=True)
    table.write()
    latest = table.db.changes(table.name, start="latest").open().checkpoint
    second = int(time.time()) + 1
    wait_until(lambda: time.time() > second, timeout_s=5, what="the next second")
    moment = datetime.now(UTC)
    assert table.read(start=moment) == table.read(start="latest") == []
    table.write(rolls_over=True)
    table.write()
    assert rounds_of(table.read(checkpoint=latest)) == rounds_of(table.read(start=moment)) == [2, 3]
    assert rounds_of(table.read(start=datetime(2001, 1, 1))) == [0, 1, 2, 3]
    with pytest.raises(errors.ValidationException, match="future"):
        table.read(start=datetime(2999, 1, 1))


def test_a_reader_that_does_not_follow_leaves_later_writes_to_the_next_loop(table: Table) -> None:
    table.write(rolls_over=True)
    changes = table.db.changes(table.name, follow=False)
    loop = iter(changes)
    first = next(loop)
    table.write()
    assert rounds_of([first, *loop]) == [0]
    assert rounds_of(changes) == [1]


def test_expired_iterators_lagging_replicas_and_lost_answers_cost_no_change(table: Table) -> None:
    for number in range(4):
        table.write(rolls_over=number == 1)
    draw, issued = random.Random(1), set()

    async def ask(operation: str, request: dict[str, Any]) -> dict[str, Any]:
        if operation == "GetRecords":
            iterator, fate = request["ShardIterator"], draw.choice(["lost", "lags", "expired", "", ""])
            if fate == "lost":
                raise errors.DeadlineExceeded
            if fate == "lags":
                return {"Records": [], "NextShardIterator": iterator}
            if fate == "expired" and iterator not in issued:
                iterator = encode_iterator(decode_iterator(iterator, 0), 0)
            request = {"ShardIterator": iterator, "Limit": 2}
        answer = table.db.call(operation, request | ({"Limit": 5} if operation == "DescribeStream" else {}))
        issued.add(answer.get("ShardIterator"))
        return answer

    assert rounds_of(asyncio.run(collected(table.through(ask)))) == [0, 1, 2, 3]


def test_an_outage_beyond_the_patience_is_raised_and_leaves_no_task(table: Table) -> None:
    async def ask(operation: str, request: dict[str, Any]) -> dict[str, Any]:
        if operation == "GetRecords":
            raise errors.NoRouter
        return table.db.call(operation, request)

    async def read() -> None:
        with pytest.raises(errors.NoRouter):
            await collected(table.through(ask, patience_s=0.1))
        assert len(asyncio.all_tasks()) == 1

    asyncio.run(read())


def test_a_reader_whose_program_waits_reads_one_page_of_each_shard_ahead(table: Table) -> None:
    for _ in range(3):
        table.write()
    asked = []

    async def ask(operation: str, request: dict[str, Any]) -> dict[str, Any]:
        answer = table.db.call(operation, request | ({"Limit": 1} if operation == "GetRecords" else {}))
        asked.extend(answer.get("Records", ()))
        return answer

    async def read() -> None:
        batches = table.through(ask).batches()
        await anext(batches)
        while others := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(others)
        await batches.aclose()

    asyncio.run(read())
    assert len(asked) <= table.cluster.settings.partitions.count + 1


@pytest.mark.parametrize("rolls_over", [False, True], ids=["records", "whole shards"])
def test_what_was_trimmed_is_an_error_for_a_checkpoint_and_none_for_the_oldest(table: Table, rolls_over: bool) -> None:
    oldest = table.db.changes(table.name, follow=rolls_over).open()
    checkpoint = oldest.checkpoint
    table.write(rolls_over=rolls_over)
    arn = table.db.describe_table(table.name)["LatestStreamArn"]

    def is_trimmed() -> bool:
        shards = table.db.call("DescribeStream", {"StreamArn": arn})["StreamDescription"]["Shards"]
        return len(shards) == table.cluster.settings.partitions.count and not table.read()

    table.command("retention", "1000")
    try:
        wait_until(is_trimmed, timeout_s=30, what="all is trimmed")
    finally:
        table.command("retention", "--setting")
    table.write()
    with pytest.raises(errors.TrimmedDataAccessException):
        table.read(checkpoint=checkpoint)
    assert rounds_of(islice(oldest, len(KEYS))) == [1]


def test_a_follower_outlives_nodes_and_routers_and_ends_with_the_stream(table: Table) -> None:
    cluster = table.cluster
    with ThreadPoolExecutor(1) as pool, trizone.Client(doors(cluster), az="az-a") as db:
        following = pool.submit(list, db.changes(table.name, start="latest").open())
        table.write(rolls_over=True)
        for name in ("r1", "n1", "r2"):
            table.write()
            cluster.kill(name)
        cluster.start_process("r1")
        table.write(rolls_over=True)
        table.write()
        for name in ("n1", "r2"):
            cluster.start_process(name)
        cluster.wait_whole()
        cluster.wait_preferred()
        table.db.delete_table(table.name)
        assert rounds_of(following.result(60)) == list(range(6))
    wait_until(lambda: table.name not in table.db.list_tables(), timeout_s=30, what="the table is gone")
    assert rounds_of(table.read()) == list(range(6))


@pytest.mark.parametrize(
    "options",
    [{"start": "now"}, {"patience_s": -1}, *({"checkpoint": text} for text in ("", "[]", '{"version":1,"stream":1}'))],
)
def test_wrong_arguments_are_refused_at_once(options: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=next(iter(options))):
        trizone.Client("never-opened:1").changes("Orders", **options)
