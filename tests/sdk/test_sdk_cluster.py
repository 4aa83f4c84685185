"""The SDK's API against real processes, and exactly-once writes while nodes and routers are killed."""

import asyncio
import functools
import re
import socket
import textwrap
import threading
import time
from collections import Counter
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import trizone
from jumping_clock import run_jumping
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from trizone import errors
from trizone.actions import check, delete, put, update
from trizone.caller import Kind, kind_of

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("client", "router/rpc")]

COUNTERS = 8
WORKERS = 64


def in_loop(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Run an async test on its own event loop."""

    @functools.wraps(test)
    def run(**fixtures: Any) -> None:
        asyncio.run(test(**fixtures))

    return run


def router_addresses(cluster: LocalCluster) -> list[str]:
    return [router.grpc_address for router in cluster.settings.routers]


@in_loop
async def test_async_client_reads_writes_queries_and_batches_items(
    shared_cluster: LocalCluster, new_table: Callable[..., str]
) -> None:
    table = new_table("S", "N")
    async with trizone.AsyncClient(router_addresses(shared_cluster), az="az-b") as db:
        key = {"pk": "a", "sk": 1}
        assert await db.get_item(table, key) is None
        assert await db.put_item(table, key | {"tags": {"x"}, "plays": 3}, returns="ALL_OLD") is None
        added = await db.update_item(table, key, "ADD plays :one", values={"one": 1}, returns="UPDATED_NEW")
        assert added == {"plays": 4}
        with pytest.raises(errors.ConditionalCheckFailedException) as raised:
            await db.put_item(table, key, condition="#p < :few", names={"p": "plays"}, values={"few": 4})
        assert raised.value.item == key | {"tags": {"x"}, "plays": 4}
        async with db.batch_writer(table) as batch:
            for number in range(600):
                await batch.put({"pk": "many", "sk": number})
        many = db.query(table, "pk = :pk", values={"pk": "many"}, page_size=70, consistent=True)
        found = [item["sk"] async for item in many]
        assert found == list(range(600))
        last = await db.query(table, "pk = :pk", values={"pk": "many"}, forward=False, limit=2, consistent=True).all()
        assert [item["sk"] for item in last] == [599, 598]
        assert len(await db.scan(table, segments=3, consistent=True).all()) == 601
        assert await db.batch_get(table, [{"pk": "many", "sk": 5}, {"pk": "none", "sk": 0}], consistent=True) == [
            {"pk": "many", "sk": 5},
            None,
        ]
        await db.batch_write(table, delete=[{"pk": "many", "sk": number} for number in range(600)])
        assert await db.scan(table, consistent=True).all() == [key | {"tags": {"x"}, "plays": 4}]


def test_vector_search_returns_the_nearest_items_that_match_its_condition(shared_cluster: LocalCluster) -> None:
    table = "sdk-vectors"
    index = trizone.VectorIndex("similar", "v", 2, distance="EUCLIDEAN", partition_key="tenant", filters=["day"])

    async def search_one_day() -> list[trizone.Match]:
        async with trizone.AsyncClient(router_addresses(shared_cluster)) as db:
            where = {"condition": "tenant = :t AND #d = :d", "names": {"d": "day"}, "values": {"t": "t", "d": 2}}
            return await db.search_vectors(table, "similar", [0.1, 0], top_k=1, projection="v", **where)

    with trizone.Client(router_addresses(shared_cluster)) as db:
        db.create_table(table, "tenant", "id", types={"day": "N"}, vector_indexes=[index])
        db.wait_active(table)
        items = [{"tenant": "t", "id": str(day), "day": day} for day in range(3)]
        db.batch_write(table, [item | {"v": trizone.vector([0.1, item["day"] / 4])} for item in items])
        search = functools.partial(db.search_vectors, table, "similar", condition="tenant = :t", values={"t": "t"})
        wait_until(lambda: len(search([0, 0])) == 3, timeout_s=20, what="the index has all items")
        assert search([0.1, 0.5], top_k=2) == [(items[2], 0.0), (items[1], 0.25)]
        assert asyncio.run(search_one_day()) == [({"v": trizone.vector([0.1, 0.5])}, 0.5)]
        db.delete_table(table)
    assert kind_of("SearchVectors", {}) is Kind.READ


@in_loop
async def test_transactions_are_atomic_and_idempotent_by_token(
    shared_cluster: LocalCluster, new_table: Callable[..., str]
) -> None:
    table = new_table()
    async with trizone.AsyncClient(router_addresses(shared_cluster)) as db:
        await db.transact_write(
            [put(table, {"pk": name, "n": 10}, condition="attribute_not_exists(pk)") for name in "abc"]
        )
        await db.transact_write(
            [
                update(table, {"pk": "a"}, "ADD n :less", condition="n >= :most", values={"less": -4, "most": 4}),
                update(table, {"pk": "b"}, "ADD #n :more", names={"n": "n"}, values={"more": 4}),
                delete(table, {"pk": "c"}, condition="n = :n", values={"n": 10}),
                check(table, {"pk": "d"}, "attribute_not_exists(pk)"),
            ]
        )
        assert await db.transact_get((table, {"pk": name}) for name in "abc") == [
            {"pk": "a", "n": 6},
            {"pk": "b", "n": 14},
            None,
        ]
        with pytest.raises(errors.TransactionCanceledException) as raised:
            await db.transact_write([delete(table, {"pk": "a"}), check(table, {"pk": "c"}, "attribute_exists(pk)")])
        assert [reason.code for reason in raised.value.reasons] == [None, "ConditionalCheckFailed"]

        for _ in range(2):
            await db.transact_write([update(table, {"pk": "a"}, "ADD n :n", values={"n": 1})], token="once")
        for _ in range(2):
            await db.transact_write([update(table, {"pk": "a"}, "ADD n :n", values={"n": 1})])
        with pytest.raises(errors.IdempotentParameterMismatchException):
            await db.transact_write([delete(table, {"pk": "a"})], token="once")
        assert await db.get_item(table, {"pk": "a"}, consistent=True) == {"pk": "a", "n": 9}


@pytest.mark.fast
def test_sync_client_runs_partiql_transactions(shared_cluster: LocalCluster, new_table: Callable[..., str]) -> None:
    table = new_table()
    with trizone.Client(router_addresses(shared_cluster)) as db:
        insert = f"""INSERT INTO "{table}" VALUE {{'pk': ?, 'n': ?}}"""
        assert db.execute_transaction([(insert, ["a", 1]), (insert, ["b", 2])]) == []
        with pytest.raises(errors.TransactionCanceledException) as raised:
            db.execute_transaction([(insert, ["c", 1]), (insert, ["b", 2])])
        assert [reason.code for reason in raised.value.reasons] == [None, "DuplicateItem"]
        read = f"""SELECT n FROM "{table}" WHERE pk = """
        assert db.execute_transaction([f"{read}'a'", f"{read}'c'", (f"{read}?", ["b"])]) == [{"n": 1}, None, {"n": 2}]
        db.transact_write([delete(table, {"pk": name}) for name in "ab"])
        assert db.transact_get([(table, {"pk": "a"})]) == [None]


@pytest.mark.fast
def test_readme_examples_run(shared_cluster: LocalCluster, capsys: pytest.CaptureFixture[str]) -> None:
    text = (Path(__file__).parents[2] / "client" / "README.md").read_text(encoding="utf-8")
    first, second, *others = re.findall(r"```python\n(.*?)```", text, re.DOTALL)
    assert len(first.splitlines()) <= 10
    second = f"import asyncio, trizone\nasync def main():\n{textwrap.indent(second, '    ')}\nasyncio.run(main())"
    addresses = router_addresses(shared_cluster)
    ports = {f"127.0.0.1:{8100 + number}": address for number, address in enumerate(addresses)}
    for program in (first, second, *others):
        for documented, actual in ports.items():
            program = program.replace(documented, actual)
        exec(compile(program, "client/README.md", "exec"), {})
    assert capsys.readouterr().out.startswith("{'artist': 'Nina Simone', 'title': 'Sinnerman', 'plays': 2}")
    for table in ("Music", "Orders", "Notes"):
        shared_cluster.dynamodb().delete_table(TableName=table)


@in_loop
async def test_query_resumes_from_the_last_key_of_a_page(
    shared_cluster: LocalCluster, new_table: Callable[..., str]
) -> None:
    table = new_table("S", "N")
    async with trizone.AsyncClient(router_addresses(shared_cluster)) as db:
        await db.batch_write(table, put=[{"pk": "a", "sk": number} for number in range(5)])
        query = db.query(table, "pk = :pk", values={"pk": "a"}, page_size=2, consistent=True)
        first = await anext(query.pages())
        assert first.last_key == {"pk": "a", "sk": 1}
        rest = db.query(table, "pk = :pk", values={"pk": "a"}, consistent=True, start=first.last_key)
        assert [item["sk"] for item in await rest.all()] == [2, 3, 4]


@pytest.mark.fast
def test_threads_can_share_a_sync_client(shared_cluster: LocalCluster, new_table: Callable[..., str]) -> None:
    table = new_table()
    with trizone.Client(router_addresses(shared_cluster)[0]) as db:
        add_one = functools.partial(db.update_item, table, {"pk": "n"}, "ADD n :one", values={"one": 1})
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda _: add_one(), range(160)))
        assert db.get_item(table, {"pk": "n"}, consistent=True) == {"pk": "n", "n": 160}
        assert list(db.scan(table, consistent=True)) == [{"pk": "n", "n": 160}]
        with pytest.raises(errors.ResourceNotFoundException):
            db.delete_item("nowhere", {"pk": "n"})
    with pytest.raises(RuntimeError, match="not open"):
        db.get_item(table, {"pk": "n"})


def test_a_call_that_reaches_no_router_fails_at_its_deadline() -> None:
    async def virtual_seconds_until_failure(address: str) -> float:
        async with trizone.AsyncClient(address, timeout_s=0.3) as db:
            with pytest.raises(errors.NoRouter, match=f"no router is reachable.*{address}"):
                await db.put_item("any", {"pk": "a"})
            return asyncio.get_running_loop().time()

    with socket.socket() as not_listening:
        not_listening.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{not_listening.getsockname()[1]}"
        assert run_jumping(virtual_seconds_until_failure(address)) == pytest.approx(0.3)


@in_loop
async def test_call_in_flight_fails_when_its_client_is_closed() -> None:
    async with trizone.AsyncClient("127.0.0.1:1", timeout_s=60.0) as db:
        call = asyncio.create_task(db.get_item("any", {"pk": "a"}))
        await asyncio.sleep(0.01)
    with pytest.raises(errors.NoRouter, match="closed"):
        async with asyncio.timeout(5):
            await call


@in_loop
async def test_calls_are_recorded_as_opentelemetry_spans(
    shared_cluster: LocalCluster, new_table: Callable[..., str]
) -> None:
    table = new_table()
    exporter = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    hooks = trizone.OpenTelemetryHooks(tracer_provider=provider)
    async with trizone.AsyncClient(router_addresses(shared_cluster), hooks=hooks) as db:
        await db.put_item(table, {"pk": "a"})
        with pytest.raises(errors.ConditionalCheckFailedException):
            await db.put_item(table, {"pk": "a"}, condition="attribute_not_exists(pk)")
    spans = exporter.get_finished_spans()
    assert [span.name for span in spans] == [f"PutItem {table}"] * 2
    assert [(span.attributes or {}).get("error.type") for span in spans] == [None, "ConditionalCheckFailedException"]


class Load:
    """Writers that run in a separate thread, because the main thread must start the processes."""

    def __init__(self, addresses: list[str]) -> None:
        self.done = 0
        self.created: list[str] = []
        self.errors: Counter[str] = Counter()
        self.stopping = threading.Event()
        self._addresses = addresses
        self._thread = threading.Thread(target=lambda: asyncio.run(self._run()))

    def __enter__(self) -> Load:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        self._thread.join()

    def wait_for_writes(self, writes: int) -> None:
        """Wait until this many further writes have succeeded."""
        wanted, deadline = self.done + writes, time.monotonic() + 30.0
        while self.done < wanted:
            assert time.monotonic() < deadline, f"{self.done} writes, {self.errors}"
            time.sleep(0.01)

    async def _run(self) -> None:
        async with trizone.AsyncClient(self._addresses, timeout_s=20.0) as db:
            await asyncio.gather(*(self._work(db, number) for number in range(WORKERS)))

    async def _work(self, db: trizone.AsyncClient, worker: int) -> None:
        number = 0
        while not self.stopping.is_set():
            number += 1
            counter, name = {"pk": f"counter {worker % COUNTERS}"}, f"{worker}/{number}"
            try:
                await db.update_item("writes", counter, "ADD n :one", values={"one": 1})
                self.done += 1
                # This condition would fail if a retry were not recognized as a duplicate.
                await db.put_item("writes", {"pk": name}, condition="attribute_not_exists(pk)")
                self.created.append(name)
                both = [
                    update("writes", {"pk": f"counter of {worker}"}, "ADD n :one", values={"one": 1}),
                    put("writes", {"pk": f"{name} with it"}, condition="attribute_not_exists(pk)"),
                ]
                await db.transact_write(both)
                self.done += 1
                self.created.append(f"{name} with it")
            except errors.TransactionCanceledException as error:
                # A resumed router runs the duplicates in its queue. They lock the counter until their token turns out
                # to be used. The totals show that neither they nor the cancelled transaction had an effect.
                if [reason.code for reason in error.reasons] != ["TransactionConflict", None]:
                    self.errors[repr(error)] += 1
            except errors.TrizoneError as error:
                self.errors[repr(error)] += 1


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> Iterator[LocalCluster]:
    cluster = make_cluster(routers=2)
    cluster.wait_whole()
    with trizone.Client(router_addresses(cluster)) as db:
        db.create_table("writes", "pk")
        db.wait_active("writes")
    return cluster


def test_writes_happen_once_while_nodes_and_routers_are_killed(
    cluster: LocalCluster, measured: Callable[[str], None]
) -> None:
    with Load(router_addresses(cluster)) as load:
        load.wait_for_writes(200)
        for name in ("r1", "n1"):
            cluster.kill(name)
            load.wait_for_writes(200)
            cluster.start_process(name)
            load.wait_for_writes(100)
        cluster.pause("r1")
        load.wait_for_writes(200)
        cluster.resume("r1")
        cluster.terminate("r2")
        load.wait_for_writes(200)
    assert not load.errors
    with trizone.Client(router_addresses(cluster)[0]) as db:
        items = db.scan("writes", consistent=True, segments=4).all()
    assert sum(item.get("n", 0) for item in items) == load.done
    assert {item["pk"] for item in items if "n" not in item} == set(load.created)
    measured(
        f"SDK: {load.done} increments and {len(load.created)} conditional puts, alone and in transactions, each once, "
        "through four faults"
    )
