"""The clients of a DAX run. They call the cache nodes without a network, which allows the strictest checks."""

import asyncio
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from access.callers import UNRESTRICTED
from dax.attribute_lists import Names
from dax.cache.node import WRITE_WAIT_S
from dax.operations.tables import TableCall, item_key
from dax.protocol.items import attribute_names, decode_item, list_id_of
from dax.protocol.keys import decode_key
from dax.protocol.replies import EncodedItem
from dynamo.errors import DynamoError
from dynamo.values import Item
from runtime.json_type import Json
from simulation.cluster.router import REGION
from simulation.dax.database import TABLE
from simulation.dax.history import ABSENT
from simulation.dax.nodes import CacheCluster, CacheProcess, Work

_SCHEMA = (("k", "S"),)
# Each item has one of these attributes besides `k` and `v`. Its value equals its name.
_EXTRA_NAMES = tuple(f"extra{number}" for number in range(6))
_WRITES = ("put", "put", "put_new", "update", "update_old", "delete", "batch", "transaction")
_REQUESTS_PER_NODE_MAX = 12
_CANCEL_PROBABILITY = 0.02
# A write may wait for a leader both before and after it reaches the database, and a batch may retry.
_REQUEST_S_MAX = 5 * WRITE_WAIT_S


def _key(key: str) -> Item:
    return {"k": {"S": key}}


class DaxClients:
    """Sends bursts of requests for the same key to random nodes, and records the results in the history."""

    def __init__(self, cluster: CacheCluster) -> None:
        self.counts: Counter[str] = Counter()
        self.keys = [f"k{number}" for number in range(cluster.plan.keys)]
        self._cluster = cluster
        self._world = cluster.world
        self._plan = cluster.plan
        self._history = cluster.history
        self._rng = cluster.world.random_stream("dax/clients")
        self._cache_keys: dict[str, bytes] = {}
        self._values = 0
        self._kinds_of_write = [one for one in _WRITES if one != "transaction" or cluster.database.has_transactions]
        self._ends_s = 0.0
        # The attribute names first seen for each list id. Like real clients, these clients never evict an entry.
        self._lists: dict[int, Names] = {}

    def begin(self, seconds: float) -> None:
        self._ends_s = self._world.now + seconds
        self._burst()

    def new_item(self, key: str) -> Item:
        self._values += 1
        extra = self._rng.choice(_EXTRA_NAMES)
        return _key(key) | {"v": {"S": f"v{self._values}"}, extra: {"S": extra}}

    def cache_key(self, key: str) -> bytes:
        if key not in self._cache_keys:
            self._cache_keys[key] = item_key(self._cluster.database.table, _key(key)).cache_key
        return self._cache_keys[key]

    def cached(self, process: CacheProcess, key: str) -> str | None:
        """Return the value that the node would serve from its cache now, even if it is paused. None means a miss."""
        value = process.node.caches.hit(self.cache_key(key), process.clock.monotonic())
        if not value:
            return None if value is None else ABSENT
        # The names are sorted, so the text of `v` comes last.
        return value[value.rindex(b"v") :].decode()

    async def read(self, process: CacheProcess, keys: Sequence[str]) -> dict[str, str]:
        """Read `keys` through the node, and return the values of those that were processed. Raises DynamoError."""
        reads = [self._history.begin_read(key, process.node_id) for key in keys]
        unread: list[Item] = []
        if len(keys) == 1:
            items = list((await self._call(process, "GetItem", {"TableName": TABLE, "Key": _key(keys[0])})).values())
        else:
            request = {"RequestItems": {TABLE: {"Keys": [_key(key) for key in keys]}}}
            response = await self._call(process, "BatchGetItem", request)
            items, unread = response["Responses"][TABLE], response["UnprocessedKeys"].get(TABLE, {}).get("Keys", [])
        values = {key: ABSENT for key in keys if _key(key) not in unread}
        for item in [await self._decoded(process, one) for one in items]:
            values[item["k"]["S"]] = item["v"]["S"]
        for read in reads:
            if read.key in values and asyncio.current_task() not in process.fallbacks:
                self._history.served(read, values[read.key])
                self._world.trace_event("{} reads {} = {!r}", process.node_id, read.key, values[read.key], key=read.key)
        return values

    async def write(self, process: CacheProcess, kind: str, keys: Sequence[str]) -> None:
        """Send one write. `kind` is one of _WRITES, and single-item writes use the first key. Raises DynamoError."""
        operation, request, values = self._write_request(kind, keys)
        writes = [self._history.begin_write(key, value) for key, value in values.items()]
        for key, value in values.items():
            self._world.trace_event("{} begins {} {} = {!r}", process.node_id, kind, key, value, key=key)
        try:
            response = await self._call(process, operation, request)
        except DynamoError as error:
            for write in writes:
                self._world.trace_event(
                    "{} could not complete {}: {}", process.node_id, write, error.code, key=write.key
                )
                if error.status != 500:
                    self._history.failed(write)
            raise
        unprocessed = [one for left in response.get("UnprocessedItems", {}).get(TABLE, ()) for one in left.values()]
        for write in writes:
            if all((one.get("Item") or one["Key"])["k"]["S"] != write.key for one in unprocessed):
                self._world.trace_event("{} acknowledges {}", process.node_id, write, key=write.key)
                self._history.acknowledged(write)
                self._probe(write.key)

    def _probe(self, key: str) -> None:
        for process in self._cluster.processes.values():
            if (value := self.cached(process, key)) is not None:
                self.counts["cached_reads"] += 1
                self._history.served(self._history.begin_read(key, process.node_id), value)

    def _write_request(self, kind: str, keys: Sequence[str]) -> tuple[str, Json, dict[str, str]]:
        """Return the operation's name, its request, and the new value of each key."""
        if kind in ("batch", "transaction"):
            # The history cannot determine when a storage cluster applies a transaction's delete.
            may_delete = kind == "batch" or not self._plan.is_stored
            items = {key: None if may_delete and self._rng.random() < 0.2 else self.new_item(key) for key in keys}
            values = {key: item["v"]["S"] if item else ABSENT for key, item in items.items()}
            actions = [("Put", {"Item": one}) if one else ("Delete", {"Key": _key(key)}) for key, one in items.items()]
            if kind == "batch":
                requests = [{f"{name}Request": action} for name, action in actions]
                return "BatchWriteItem", {"RequestItems": {TABLE: requests}}, values
            members = [{name: {"TableName": TABLE, **action}} for name, action in actions]
            return "TransactWriteItems", {"TransactItems": members}, values
        key, item = keys[0], self.new_item(keys[0])
        request: Json = {"TableName": TABLE}
        if kind == "delete":
            return "DeleteItem", request | {"Key": _key(key)}, {key: ABSENT}
        if kind.startswith("update"):
            request |= {"Key": _key(key), "UpdateExpression": "SET v = :v"}
            request |= {"ExpressionAttributeValues": {":v": item["v"]}}
            request |= {"ReturnValues": "ALL_OLD" if kind == "update_old" else "NONE"}
            return "UpdateItem", request, {key: item["v"]["S"]}
        if kind == "put_new":
            request["ConditionExpression"] = "attribute_not_exists(k)"
        return "PutItem", request | {"Item": item}, {key: item["v"]["S"]}

    async def _call(self, process: CacheProcess, operation: str, request: Json) -> Json:
        try:
            response = await process.operations.run(TableCall(operation, request, UNRESTRICTED, REGION))
        except DynamoError as error:
            self.counts[{500: "unknown", 503: "refused"}.get(error.status, "answered")] += 1
            if error.code in ("ValidationException", "ResourceNotFoundException"):
                raise self._world.violation(f"{operation} {request} failed: {error.message}") from error
            raise
        if not process.life.is_alive:
            raise asyncio.CancelledError
        self.counts["answered"] += 1
        return response

    async def _decoded(self, process: CacheProcess, item: Item | EncodedItem) -> Item:
        """Decode an item with the attribute list from the node, as clients do. Raises DynamoError or Violation."""
        if not isinstance(item, EncodedItem):
            return item
        list_id = list_id_of(item.item)
        try:
            names = await process.lists.names_of(list_id)
        except DynamoError as error:
            if error.status < 500:
                raise self._world.violation(f"{process.node_id} does not know attribute list {list_id}") from error
            raise
        if self._lists.setdefault(list_id, names) != names:
            raise self._world.violation(f"attribute list {list_id} was {self._lists[list_id]}, and is now {names}")
        decoded: Item = decode_key(_SCHEMA, item.key) | decode_item(item.item, names)
        if any(name != "v" and decoded[name] != {"S": name} for name in attribute_names(_SCHEMA, decoded)):
            raise self._world.violation(f"attribute list {list_id} gives values the wrong names: {decoded}")
        return decoded

    def _burst(self) -> None:
        rng, plan = self._rng, self._plan
        if self._world.now >= self._ends_s:
            return
        # Some keys are hot. The cold ones keep a wrong cache entry long enough for the checks to notice it.
        key = self.keys[int(len(self.keys) * rng.random() ** 2)]
        for _ in range(rng.choice((1, 1, 2, 4))):
            self._world.at(rng.uniform(0.0, 3 * plan.database_latency_s), partial(self._send, key))
        self._world.at(rng.expovariate(1 / plan.pause_s), self._burst)

    def _send(self, key: str) -> None:
        rng, plan = self._rng, self._plan
        if rng.random() < plan.bypass_share:
            self._cluster.database.put(self.new_item(key))
        process = self._cluster.processes.get(rng.choice(plan.node_ids))
        if process is None or process.node.state.is_draining or len(process.requests) >= _REQUESTS_PER_NODE_MAX:
            return
        keys = list(dict.fromkeys([key, *rng.choices(self.keys, k=2)]))

        async def request() -> None:
            if rng.random() < plan.write_share:
                await self.write(process, rng.choice(self._kinds_of_write), keys)
            else:
                await self.read(process, keys if rng.random() < 0.2 else keys[:1])

        process.begin(partial(self._run, process, request))

    async def _run(self, process: CacheProcess, request: Work) -> None:
        task = asyncio.current_task()
        assert task is not None, "this is a coroutine"
        process.requests[task] = None
        self._world.at(_REQUEST_S_MAX, partial(self._check_ended, process, task))
        try:
            with suppress(DynamoError, TimeoutError):
                is_cancelled = self._rng.random() < _CANCEL_PROBABILITY
                async with asyncio.timeout(self._rng.choice((0.001, 0.02, 1.0)) if is_cancelled else None):
                    await request()
        finally:
            del process.requests[task]
            process.fallbacks.discard(task)

    def _check_ended(self, process: CacheProcess, task: asyncio.Task[None]) -> None:
        if process.life.is_alive and not task.done():
            raise self._world.violation(f"a request to {process.node_id} has not ended in {_REQUEST_S_MAX:.0f} s")
