"""`db.changes` on real processes yields every change once and in order, from any start and despite faults."""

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
    """A new table with a stream. Each `write` sets `n` in all items to the number of the round."""

    def __init__(self, cluster: LocalCluster, db: trizone.Client) -> None:
        self.cluster, self.db, self.name, self.rounds = cluster, db, f"changed-{uuid.uuid4().hex[:8]}", 0
        db.create_table(self.name, "pk", stream="NEW_AND_OLD_IMAGES")
        db.wait_active(self.name)

    def write(self, *, rolls_over: bool = False) -> None:
        self.db.batch_write(self.name, [{"pk": key, "n": self.rounds} for key in KEYS])
        self.rounds += 1
        if rolls_over:
            self.command("rollover", self.name)

    def command(self, *arguments: str) -> None:
        ended = run_trizone("stream", *arguments, "--data", self.cluster.data)
        assert ended.code == 0, ended.err

    def read(self, **options: Any) -> list[trizone.Change]:
        return list(self.db.changes(self.name, follow=False, **options))

    def changes_via(self, send: Ask, patience_s: float = 60) -> trizone.Changes:
        return trizone.Changes(send, self.name, start="oldest", checkpoint=None, follow=False, patience_s=patience_s)


def router_addresses(cluster: LocalCluster) -> list[str]:
    return [router.grpc_address for router in cluster.settings.routers]


def rounds_of(changes: Iterable[trizone.Change]) -> list[int]:
    """The values of `n` in the changes of each item, which must be the same for all items."""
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
    with trizone.Client(router_addresses(cluster), az="az-a", timeout_s=30) as db:
        yield Table(cluster, db)


def test_reader_resumes_from_any_checkpoint_across_shard_rollovers(table: Table) -> None:
    for _ in range(3):
        table.write(rolls_over=True)
    seen, checkpoint = [], None
    for _ in range(10):
        changes = table.db.changes(table.name, checkpoint=checkpoint, follow=False)
        # A second loop continues where the first one stopped.
        seen += [*islice(changes, 3), *islice(changes, 4)]
        checkpoint = changes.checkpoint
    assert rounds_of(seen) == [0, 1, 2]
    first, second, _ = (change for change in seen if change.key == {"pk": "0"})
    assert (first.event, first.old, second.event, second.old) == ("INSERT", None, "MODIFY", first.new)
    assert first.sequence_number < second.sequence_number
    with pytest.raises(ValueError, match="not to other"):
        table.db.changes("other", checkpoint=checkpoint)


def test_reader_started_at_latest_or_a_timestamp_gets_exactly_the_later_changes(table: Table) -> None:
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


def test_non_following_change_reader_sees_new_writes_on_its_next_iteration(table: Table) -> None:
    table.write(rolls_over=True)
    changes = table.db.changes(table.name, follow=False)
    loop = iter(changes)
    first = next(loop)
    table.write()
    assert rounds_of([first, *loop]) == [0]
    assert rounds_of(changes) == [1]


def test_no_change_is_lost_to_expired_iterators_lag_or_lost_responses(table: Table) -> None:
    for number in range(4):
        table.write(rolls_over=number == 1)
    rng, issued = random.Random(1), set()

    async def send(operation: str, request: dict[str, Any]) -> dict[str, Any]:
        if operation == "GetRecords":
            iterator, fault = request["ShardIterator"], rng.choice(["lost", "lags", "expired", "", ""])
            if fault == "lost":
                raise errors.DeadlineExceeded
            if fault == "lags":
                return {"Records": [], "NextShardIterator": iterator}
            if fault == "expired" and iterator not in issued:
                iterator = encode_iterator(decode_iterator(iterator, 0), 0)
            request = {"ShardIterator": iterator, "Limit": 2}
        response = table.db.call(operation, request | ({"Limit": 5} if operation == "DescribeStream" else {}))
        issued.add(response.get("ShardIterator"))
        return response

    assert rounds_of(asyncio.run(collected(table.changes_via(send)))) == [0, 1, 2, 3]


def test_reader_raises_and_leaks_no_task_when_an_outage_outlasts_its_retry_timeout(table: Table) -> None:
    async def send(operation: str, request: dict[str, Any]) -> dict[str, Any]:
        if operation == "GetRecords":
            raise errors.NoRouter
        return table.db.call(operation, request)

    async def read() -> None:
        with pytest.raises(errors.NoRouter):
            await collected(table.changes_via(send, patience_s=0.1))
        assert len(asyncio.all_tasks()) == 1

    asyncio.run(read())


def test_paused_reader_prefetches_only_one_page_per_shard(table: Table) -> None:
    for _ in range(3):
        table.write()
    fetched = []

    async def send(operation: str, request: dict[str, Any]) -> dict[str, Any]:
        response = table.db.call(operation, request | ({"Limit": 1} if operation == "GetRecords" else {}))
        fetched.extend(response.get("Records", ()))
        return response

    async def read() -> None:
        batches = table.changes_via(send).batches()
        await anext(batches)
        while others := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(others)
        await batches.aclose()

    asyncio.run(read())
    assert len(fetched) <= table.cluster.settings.partitions.count + 1


@pytest.mark.parametrize("rolls_over", [False, True], ids=["records", "entire shards"])
def test_trim_horizon_reader_survives_trimming_but_an_old_checkpoint_fails(table: Table, rolls_over: bool) -> None:
    oldest = table.db.changes(table.name, follow=rolls_over).open()
    checkpoint = oldest.checkpoint
    table.write(rolls_over=rolls_over)
    arn = table.db.describe_table(table.name)["LatestStreamArn"]

    def is_trimmed() -> bool:
        shards = table.db.call("DescribeStream", {"StreamArn": arn})["StreamDescription"]["Shards"]
        return len(shards) == table.cluster.settings.partitions.count and not table.read()

    table.command("retention", "1000")
    try:
        wait_until(is_trimmed, timeout_s=30, what="the stream is trimmed")
    finally:
        table.command("retention", "--setting")
    table.write()
    with pytest.raises(errors.TrimmedDataAccessException):
        table.read(checkpoint=checkpoint)
    assert rounds_of(islice(oldest, len(KEYS))) == [1]


def test_tailing_reader_survives_cluster_crashes_and_stops_when_the_table_is_deleted(table: Table) -> None:
    cluster = table.cluster
    with ThreadPoolExecutor(1) as pool, trizone.Client(router_addresses(cluster), az="az-a") as db:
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
def test_change_stream_reader_refuses_invalid_arguments_before_connecting(options: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=next(iter(options))):
        trizone.Client("never-opened:1").changes("Orders", **options)
