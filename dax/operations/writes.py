"""DAX's write operations, which write to the table first and then to the item cache of every node.

Invariants: a request is validated and authorized before it invalidates anything. Inside a `CacheNode.writing` block, an
error must have status 500 if the table may have changed. Any other error means that it is unchanged.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from typing import Final, NamedTuple

from dax.cache.node import CacheNode, Writing
from dax.operations.item_cache import ItemCache
from dax.operations.tables import ItemKey, TableCall, TableReplaced, Tables, item_key
from dynamo.errors import SERVER_ERROR_STATUS, DynamoError
from dynamo.throttling import THROTTLING_CODES
from dynamo.values import Item
from runtime.json_type import Json
from topology.catalog.tables import TableInfo

# The pauses before each retry of the unprocessed items of a batch.
BATCH_RETRY_PAUSES_S: Final = (0.02, 0.1, 0.5)
# How long a response waits for written items to be read back into the cache.
FILL_S_MAX: Final = 1.0
# A batch that fails with one of these has not written anything. Other errors may concern only some of its items.
_BATCH_REFUSALS: Final = THROTTLING_CODES | {"AccessDeniedException", "ResourceNotFoundException"}


class _Change(NamedTuple):
    key: ItemKey
    # The whole item of a put.
    item: Item | None


def _change(table: TableInfo, action: Json) -> _Change:
    item = action.get("Item")
    return _Change(item_key(table, action["Key"] if item is None else item), item)


def _batch_changes(tables: Mapping[str, TableInfo], requested: Json) -> list[_Change]:
    return [
        _change(tables[name], action) for name, writes in requested.items() for one in writes for action in one.values()
    ]


class Writes:
    """The write operations of DAX. They raise DynamoError, and must not be cancelled while the node serves clients."""

    def __init__(self, node: CacheNode, cache: ItemCache, tables: Tables) -> None:
        self._node = node
        self._cache = cache
        self._tables = tables

    async def put_or_delete_item(self, call: TableCall) -> Json:
        change = await self._checked_change(call)
        values = await self._values_of([change])
        async with self._writing([change]) as writing:
            response = await self._tables.run(call)
            writing.written[change.key.cache_key] = values.get(change.key.cache_key)
        return response

    async def update_item(self, call: TableCall) -> Json:
        change = await self._checked_change(call)
        returned = call.request.get("ReturnValues", "NONE")
        values = {}
        async with self._writing([change]) as writing:
            if returned in ("NONE", "ALL_NEW"):
                response = await self._tables.update_returning_item(call)
                if (item := response.get("Attributes")) is not None:
                    values = await self._values_of([_Change(change.key, item)])
            else:
                response = await self._tables.run(call)
            writing.written[change.key.cache_key] = values.get(change.key.cache_key)
        if returned == "NONE":
            response.pop("Attributes", None)
        return response

    async def transact_write_items(self, call: TableCall) -> Json:
        tables = await self._tables.check(call)
        changes = [
            _change(tables[action["TableName"]], action)
            for members in call.request["TransactItems"]
            for name, action in members.items()
            if name != "ConditionCheck"
        ]
        if not changes:
            return await self._tables.run(call)
        async with self._writing(changes) as writing:
            response = await self._tables.run(call)
            # Even a put's item is unknown, because a retry with the same token succeeds without writing.
            writing.written = dict.fromkeys(change.key.cache_key for change in changes)
        return response

    async def batch_write_item(self, call: TableCall) -> Json:
        """Run a BatchWriteItem, and retry its unprocessed items a few times.

        The retries happen here because DAX clients lose the keys of unprocessed items when they decode a reply.
        """
        response = await self._write_batch(call)
        for pause_s in BATCH_RETRY_PAUSES_S:
            if not (unprocessed := response["UnprocessedItems"]):
                break
            await asyncio.sleep(pause_s)
            try:
                later = await self._write_batch(replace(call, request=call.request | {"RequestItems": unprocessed}))
            except DynamoError as error:
                # An error that invites a retry of the whole batch would hide that a part of it has been written.
                if error.status < SERVER_ERROR_STATUS and error.code not in THROTTLING_CODES:
                    raise
            else:
                _merge_batch(response, later)
        return response

    async def _write_batch(self, call: TableCall) -> Json:
        tables = await self._tables.check(call)
        changes = _batch_changes(tables, call.request["RequestItems"])
        values = await self._values_of(changes)
        async with self._writing(changes) as writing:
            try:
                response = await self._tables.run(call)
            except DynamoError as error:
                if error.code in _BATCH_REFUSALS:
                    raise
                partial_failure = error
            else:
                unknown = {change.key.cache_key for change in _batch_changes(tables, response["UnprocessedItems"])}
                keys = [change.key.cache_key for change in changes]
                writing.written = {key: values.get(key) for key in keys if key not in unknown}
                return response
        raise partial_failure

    async def _checked_change(self, call: TableCall) -> _Change:
        tables = await self._tables.check(call)
        return _change(tables[call.request["TableName"]], call.request)

    async def _values_of(self, changes: Sequence[_Change]) -> dict[bytes, bytes]:
        return await self._cache.values_of([key for key, _ in changes], {key.cache_key: item for key, item in changes})

    @asynccontextmanager
    async def _writing(self, changes: Sequence[_Change]) -> AsyncIterator[Writing]:
        """Run a write inside `CacheNode.writing`, and then update the caches.

        If a table was recreated meanwhile, invalidate the written keys in the new table too. Then read the written
        items that the write left uncached back into the cache.
        """
        try:
            async with self._node.writing([key.cache_key for key, _ in changes]) as writing:
                yield writing
        except DynamoError as error:
            if error.status == SERVER_ERROR_STATUS:
                await self._invalidate_successors(changes, is_in_doubt=True)
            raise
        await self._invalidate_successors(changes, is_in_doubt=len(writing.written) < len(changes))
        if uncached := [key for key, _ in changes if key.cache_key in writing.uncached]:
            with suppress(DynamoError, TableReplaced, TimeoutError):
                async with asyncio.timeout(FILL_S_MAX):
                    await self._cache.fill(uncached)

    async def _invalidate_successors(self, changes: Sequence[_Change], *, is_in_doubt: bool) -> None:
        """If a table was recreated after the request was checked, invalidate the written keys in the new table too.

        The write may have reached the new table instead of the old one.
        """
        if not (keys := list(self._successor_keys(changes))):
            return
        if is_in_doubt:
            # An empty `writing` block puts the keys in doubt, so they are not cached while the write may still arrive.
            with suppress(DynamoError):
                async with self._node.writing(keys):
                    pass
        await self._node.invalidate(keys)

    def _successor_keys(self, changes: Sequence[_Change]) -> Iterator[bytes]:
        for key, item in changes:
            table = self._tables.current(key.table)
            if table is None or table.table_id == key.table.table_id:
                continue
            attributes = item or key.attributes
            if all(attribute.type in attributes.get(attribute.name, ()) for attribute in table.key_schema.attributes):
                yield item_key(table, attributes).cache_key


def _merge_batch(response: Json, later: Json) -> None:
    """Merge the response of a retry into the response of the whole batch."""
    response["UnprocessedItems"] = later["UnprocessedItems"]
    for consumed in later.get("ConsumedCapacity", ()):
        listed = response.setdefault("ConsumedCapacity", [])
        if earlier := next((one for one in listed if one["TableName"] == consumed["TableName"]), None):
            _add_units(earlier, consumed)
        else:
            listed.append(consumed)
    for name, metrics in later.get("ItemCollectionMetrics", {}).items():
        by_table = response.setdefault("ItemCollectionMetrics", {})
        keys = [one["ItemCollectionKey"] for one in metrics]
        by_table[name] = [one for one in by_table.get(name, ()) if one["ItemCollectionKey"] not in keys] + metrics


def _add_units(total: Json, added: Json) -> None:
    for name, value in added.items():
        if isinstance(value, dict):
            _add_units(total.setdefault(name, {}), value)
        elif not isinstance(value, str):
            total[name] = total.get(name, 0.0) + value
