"""The operations of one cache node over a simulated database, on virtual time and without processes.

The cache node uses the core of the router r1. Requests that bypass the cache go to r2.
"""

import asyncio
import copy
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import replace
from functools import wraps
from inspect import signature
from typing import Any

import orjson
from refusals import Refusal, refused
from table_builder import LocalIndex, table_definition

from access.callers import UNRESTRICTED, Caller, Principal
from access.policy import parse_policy
from dax.attribute_lists import AttributeLists, StoredLists
from dax.cache.node import CacheNode
from dax.cache.record import StoredRecord
from dax.operations import DataOperations
from dax.operations.methods import Methods
from dax.operations.queries import QueryCache
from dax.operations.router_tables import RouterTables
from dax.operations.tables import TableCall
from dax.protocol.items import decode_item, list_id_of
from dax.protocol.keys import decode_key, key_attributes_of
from dax.protocol.replies import EncodedItem
from replication.group import ReplicationSettings
from router.operations.registry import target_of
from router.regions.region_check import reject_remote_regions
from runtime.tasks import TaskOwner
from services.jobs.client import AwaitedCall
from simulation.base.loop import run_on
from simulation.base.world import World
from simulation.cluster.assembly import Cluster
from simulation.cluster.machine import CLUSTER_ID
from simulation.cluster.router import REGION
from simulation.scripted.quiet import quiet_knobs
from topology.settings.dax import DaxSettings, built_in_cache_nodes
from topology.settings.regions import RegionSettings

Json = dict[str, Any]
TABLE = "things"
ITEM_TTL_S, QUERY_TTL_S = 3, 2
_TEST_S_MAX = 200.0
_EVENTUAL_READS = ("GetItem", "BatchGetItem", "Query", "Scan")


def key(name: str = "a") -> Json:
    return {"pk": {"S": name}}


def item(name: str = "a", value: int = 1) -> Json:
    return key(name) | {"v": {"N": str(value)}}


def user(*statements: Json) -> Caller:
    policy = parse_policy({"Version": "2012-10-17", "Statement": list(statements)}, "identity", "own")
    return Caller(Principal("arn:aws:iam::000000000000:user/alice", "alice", "alice", policies=(policy,)))


def allow(action: object = "dynamodb:*", **condition: Json) -> Json:
    statement = {"Effect": "Allow", "Action": action, "Resource": "*"}
    return statement | {"Condition": condition} if condition else statement


async def same_error(*requests: Awaitable) -> Refusal:
    """Check that all requests fail with the same code and message, and return that error."""
    errors = []
    for request in requests:
        with refused() as error:
            await request
        errors.append(error)
    assert errors == [errors[0]] * len(requests)
    return errors[0]


class WatchedTables(RouterTables):
    """Records what reaches the database, and lets a test act between the steps of an operation."""

    def __init__(self, *arguments: Any, replicated: Callable[[], Awaitable]) -> None:
        super().__init__(*arguments)
        self._replicated = replicated
        self.calls: list[TableCall] = []
        # Runs once, after the next check.
        self.after_check: Callable[[], Awaitable] | None = None
        # Runs instead of the router. It gets the call and the router.
        self.instead: Callable[[TableCall, Callable], Awaitable[Json]] | None = None

    async def check(self, call: TableCall) -> Any:
        tables = await super().check(call)
        if (hook := self.after_check) is not None:
            self.after_check = None
            await hook()
        return tables

    async def run(self, call: TableCall) -> Json:
        self.calls.append(call)
        if call.operation in ("Query", "Scan"):
            await self._replicated()
        return await (super().run(call) if self.instead is None else self.instead(call, super().run))


class Bench:
    """`bench.dax` goes through the cache, and `bench.http` bypasses it. Both default to the table `things`."""

    def __init__(self, database: Cluster, regions: RegionSettings | None = None, **settings: Any) -> None:
        self.database = database
        self.core = database.routers["r1"].process.core
        cluster = self.core.cluster
        ttls = {"item_ttl_ms": ITEM_TTL_S * 1000, "query_ttl_ms": QUERY_TTL_S * 1000}
        dax = DaxSettings(nodes=built_in_cache_nodes(["az-a"]), **ttls | settings)
        self.node = CacheNode(
            cluster.settings.model_copy(update={"dax": dax}),
            "d1",
            CLUSTER_ID,
            cluster.clock,
            StoredRecord(cluster.jobs),
            dial=None,
        )
        regions = regions or cluster.settings.regions
        self.reaches_majority = True
        operations = reject_remote_regions(self.core.operations, regions)
        self.tables = WatchedTables(
            cluster.services,
            operations,
            cluster.confirm,
            lambda: self.reaches_majority,
            regions,
            cluster.offload,
            replicated=self.replicated,
        )
        self.store = StoredLists(cluster.jobs, cluster.client)
        self.lists = AttributeLists(self.store, dax.attribute_lists_max)
        self.tasks = TaskOwner()
        self.methods = Methods(self.node, self.tables, self.lists, self.tasks, cluster.offload)
        self._items = DataOperations(self.node, self.tables, self.lists, cluster.offload)
        self._queries = QueryCache(self.node, self.tables)

    async def start(self) -> None:
        self.tasks.start("cache", self.node.run())
        while not self.node.status().is_caching:
            await self.node.state.lease_extended.wait()
        await self.create()

    async def create(self, name: str = TABLE, key: str = "pk", *indexes: LocalIndex, **members: Any) -> None:
        await self.http("CreateTable", **table_definition(name, key, *indexes, **members))
        await self.until(lambda tables: (REGION, name) in tables.active)

    async def delete(self) -> None:
        await self.http("DeleteTable")
        await self.until(lambda tables: tables.find(REGION, TABLE) is None)

    async def recreate(self, key: str = "pk", *indexes: LocalIndex, **members: Any) -> None:
        await self.delete()
        await self.create(TABLE, key, *indexes, **members)

    async def until(self, is_met: Callable[[Any], object]) -> None:
        """Wait for a condition on the cache node's copy of the catalog."""
        await self.core.cluster.confirm()
        await self.core.cluster.wait_for(lambda: bool(is_met(self.core.copy.tables)), 30_000)
        assert is_met(self.core.copy.tables)

    async def http(self, operation: str, caller: Caller = UNRESTRICTED, **request: Any) -> Json:
        process = self.database.routers["r2"].process

        async def send() -> Json:
            call = AwaitedCall(target_of(operation), orjson.dumps(_with_table(operation, request)), REGION)
            call.caller = caller
            process.core.operations.dispatch(call.target, call)
            return orjson.loads(await call.response)

        if operation in _EVENTUAL_READS:
            await self.replicated()
        return await run_on(process.loop, send())

    async def replicated(self) -> None:
        """Wait until eventually consistent reads see all writes."""
        while self.database.pending_work():  # noqa: ASYNC110 - simulated nodes have no signal for it
            await asyncio.sleep(0.02)

    async def dax(self, operation: str, caller: Caller = UNRESTRICTED, region: str = REGION, **request: Any) -> Json:
        call = TableCall(operation, copy.deepcopy(_with_table(operation, request)), caller, region)
        if operation in ("Query", "Scan"):
            return orjson.loads(await self._queries.run(call, _as_json))
        response = await self._items.run(call)
        if operation == "GetItem" and "Item" in response:
            response["Item"] = await self._decoded(call.request["TableName"], response["Item"])
        elif operation == "BatchGetItem":
            for name, items in response["Responses"].items():
                items[:] = [await self._decoded(name, found) for found in items]
        return response

    async def _decoded(self, table_name: str, found: Any) -> Json:
        if not isinstance(found, EncodedItem):
            return found
        table = self.core.copy.tables.find(REGION, table_name.rpartition("/")[2])
        names = await self.lists.names_of(list_id_of(found.item))
        return decode_key(key_attributes_of(table.key_schema), found.key) | decode_item(found.item, names)

    async def get(self, name: str = "a") -> Json | None:
        return (await self.dax("GetItem", Key=key(name))).get("Item")

    async def cached(self, name: str = "a") -> Json | None:
        """Like `get`, but it must be a hit."""
        calls = len(self.tables.calls)
        found = await self.get(name)
        assert len(self.tables.calls) == calls, "expected a cache hit"
        return found


def _with_table(operation: str, request: Json) -> Json:
    return request if operation.startswith(("Batch", "Transact")) else {"TableName": TABLE} | request


async def _as_json(response: Json) -> bytes:
    return orjson.dumps(response)


def on_bench(**settings: Any) -> Callable[[Callable[..., Coroutine]], Callable[..., None]]:
    """Turn a coroutine whose first parameter is a Bench into a test. `settings` are those of DAX."""

    def decorate(test: Callable[..., Coroutine]) -> Callable[..., None]:
        @wraps(test)
        def run(**parameters: Any) -> None:
            world = World(1)
            database = Cluster(world, replace(quiet_knobs(ReplicationSettings()), timer_interval_s=0.05))
            database.start()
            world.run_until(_TEST_S_MAX, lambda: world.now > 0.2 and not database.pending_work())

            async def main() -> None:
                bench = Bench(database, **settings)
                await bench.start()
                await test(bench, **parameters)

            task: asyncio.Task = database.routers["r1"].process.loop.create_task(main())
            try:
                world.run_until(world.now + _TEST_S_MAX, task.done)
                task.result()
            finally:
                database.end()

        run.__signature__ = signature(test).replace(parameters=list(signature(test).parameters.values())[1:])
        return run

    return decorate
