"""Runs the ten data methods and the three define methods of the DAX protocol, from a frame to its reply.

Called by dax.serving, which has authenticated the caller and checked its `dax:` permission. Invariant: a write that has
begun runs to its end, even if its client disconnects.
"""

import asyncio
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from access.callers import Caller
from dax.attribute_lists import AttributeLists, StoredLists
from dax.cache.node import CacheNode
from dax.operations.admission import HELD_BYTES_MAX, Admission, Claim, decoded_bytes
from dax.operations.data import DataOperations
from dax.operations.queries import QueryCache
from dax.operations.router_tables import RouterTables
from dax.operations.sized_work import run_inline, run_sized, work_bytes
from dax.operations.tables import TableCall, TableReplaced, is_replaced, item_prefix, retrying_replaced
from dax.protocol import session
from dax.protocol.cbor import Decoder
from dax.protocol.error_replies import Cancellation
from dax.protocol.keys import KeyAttributes, key_attributes_of
from dax.protocol.limits import ITEMS_MAX
from dax.protocol.methods import WRITES, Method
from dax.protocol.reader import Frame
from dax.protocol.replies import Reply
from dax.protocol.requests import Call, decode_call, json_request
from dynamo.errors import DynamoError, internal_server_error
from router.http.server import Dispatching
from runtime.json_type import Json
from runtime.memory import MemoryBudget
from runtime.tasks import TaskOwner
from runtime.threads import RunBlocking
from services.jobs.cluster import Cluster

_Schemas = Mapping[str, KeyAttributes]


class CanceledTransaction(DynamoError):
    """A TransactionCanceledException with the encoded `reasons` that dax.protocol.error_replies takes."""

    def __init__(self, error: DynamoError, reasons: bytes) -> None:
        super().__init__(error.code, error.message, status=error.status, members=error.members)
        self.reasons = reasons


class Methods:
    def __init__(
        self,
        node: CacheNode,
        tables: RouterTables,
        lists: AttributeLists,
        tasks: TaskOwner,
        offload: RunBlocking = run_inline,
        held_bytes_max: int = HELD_BYTES_MAX,
    ) -> None:
        self.attribute_lists = lists
        self.admission = Admission(held_bytes_max)
        self._tables = tables
        self._items = DataOperations(node, tables, lists, offload)
        self._queries = QueryCache(node, tables)
        self._tasks = tasks
        self._offload = offload

    def hit_prefix(self, table_name: str, caller: Caller, region: str) -> bytes | None:
        """Return the prefix of a table's cache keys, if the caller may get any of its items without further checks.

        The result is valid until the local catalog changes. None means that the request must go through `run`.
        """
        table = self._tables.authorized_table(TableCall("GetItem", {"TableName": table_name}, caller, region))
        return None if table is None else item_prefix(table)

    async def run(self, frame: Frame, caller: Caller, region: str, user_agent: str = "") -> bytes:
        """Run a request, accessing tables as `caller`, and return its reply. Raises DynamoError and ProtocolError."""
        method, lists = frame.method, self.attribute_lists
        if method is Method.DEFINE_KEY_SCHEMA:
            name = session.table_name_of(frame)
            # Clients cache a schema for a minute or more, so avoid returning the schema of a replaced table.
            await self._tables.refresh()
            table = await self._tables.find("DescribeTable", name, region)
            return session.key_schema_reply(key_attributes_of(table.key_schema))
        if method is Method.DEFINE_ATTRIBUTE_LIST:
            return session.attribute_list_reply(await lists.names_of(session.attribute_list_id_of(frame)))
        with self.admission.claim() as claim:
            # Until the request has been decoded, each of its bytes may be a value.
            size_bytes = len(frame.payload)
            await claim.add(decoded_bytes(min(size_bytes, ITEMS_MAX), size_bytes))
            if method is Method.DEFINE_ATTRIBUTE_LIST_ID:
                names = await run_sized(self._offload, size_bytes, session.attribute_names_of, frame)
                return session.attribute_list_id_reply(await lists.id_of(names))
            return await retrying_replaced(partial(self._run_data_method, frame, caller, region, user_agent, claim))

    async def _run_data_method(self, frame: Frame, caller: Caller, region: str, user_agent: str, claim: Claim) -> bytes:
        method, lists, size_bytes = frame.method, self.attribute_lists, len(frame.payload)
        decoded = await run_sized(self._offload, size_bytes, decode_call, frame, user_agent)
        tables = {name: await self._tables.find(method.value, name, region) for name in decoded.table_names}
        schemas = {name: key_attributes_of(table.key_schema) for name, table in tables.items()}
        names_by_id = {list_id: await lists.names_of(list_id) for list_id in decoded.list_ids}
        decoder = Decoder()
        request = await run_sized(self._offload, size_bytes, json_request, decoded, schemas, names_by_id, decoder)
        claim.shrink_to(decoded_bytes(decoder.items, size_bytes))
        if method in WRITES:
            write = TableCall(method.value, request, caller, region)
            return await self._uninterrupted(self._write(write, decoded, schemas))
        call = TableCall(method.value, request, caller, region, claim)

        async def encode(response: Json) -> bytes:
            # If a table was recreated, the items may have a different key schema.
            if any(is_replaced(self._tables, table) for table in tables.values()):
                raise TableReplaced
            return await self._encode(decoded, schemas, response)

        if method in (Method.QUERY, Method.SCAN):
            return await self._queries.run(call, encode)
        return await encode(await self._items.run(call))

    async def _uninterrupted(self, work: Coroutine[Any, Any, bytes]) -> bytes:
        async def outcome() -> bytes | Exception:
            try:
                return await work
            except Exception as error:
                # The TaskOwner stops the process if a task raises.
                return error

        result: bytes | Exception = await asyncio.shield(self._tasks.start("dax-write", outcome()))
        if isinstance(result, Exception):
            raise result
        return result

    async def _write(self, call: TableCall, decoded: Call, schemas: _Schemas) -> bytes:
        if call.request.get("ReturnValues", "NONE") != "NONE":
            self.attribute_lists.check_reserve()
        try:
            response = await self._items.run(call)
        except DynamoError as error:
            if error.code == "TransactionCanceledException":
                raise await self._with_reasons(error, decoded, schemas) from None
            raise
        try:
            return await self._encode(decoded, schemas, response, uses_reserve=True)
        except DynamoError as error:
            # Any other status would tell the client that nothing has changed.
            raise internal_server_error(f"The write was applied, but its response failed: {error.message}") from error

    async def _with_reasons(self, error: DynamoError, decoded: Call, schemas: _Schemas) -> DynamoError:
        """Add the encoded cancellation reasons to `error`, unless their items' attribute lists cannot be stored."""
        size_bytes = sum(map(len, error.members.values()))
        with suppress(DynamoError):
            cancellation = await run_sized(self._offload, size_bytes, Cancellation, decoded, error, schemas)
            ids = await self.attribute_lists.ids_of(cancellation.attribute_lists)
            return CanceledTransaction(error, await run_sized(self._offload, size_bytes, cancellation.encode, ids))
        return error

    async def _encode(self, decoded: Call, schemas: _Schemas, response: Json, *, uses_reserve: bool = False) -> bytes:
        size_bytes = work_bytes(response)
        reply = await run_sized(self._offload, size_bytes, Reply, decoded, response, schemas)
        ids = await self.attribute_lists.ids_of(reply.attribute_lists, uses_reserve=uses_reserve)
        return await run_sized(self._offload, size_bytes, reply.encode, ids)


def methods_of(
    node: CacheNode,
    cluster: Cluster,
    operations: Dispatching,
    reaches_majority: Callable[[], bool],
    tasks: TaskOwner,
    memory: MemoryBudget,
) -> Methods:
    """Build the Methods of a cache node. `operations` is its router core, wrapped by `reject_remote_regions`."""
    settings, offload = cluster.settings, cluster.offload
    tables = RouterTables(cluster.services, operations, cluster.confirm, reaches_majority, settings.regions, offload)
    lists = AttributeLists(StoredLists(cluster.jobs, cluster.client), settings.dax.attribute_lists_max)
    return Methods(node, tables, lists, tasks, offload, min(HELD_BYTES_MAX, memory.bytes_max))
