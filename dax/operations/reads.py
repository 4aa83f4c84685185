"""GetItem and BatchGetItem through the item cache. Strongly consistent reads pass through and store nothing."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from dax.attribute_lists import AttributeLists, Names
from dax.operations.item_cache import ItemCache, Loaded
from dax.operations.sized_work import json_bytes, run_sized
from dax.operations.tables import ItemKey, TableCall, Tables, item_key
from dax.protocol.items import decode_item, list_id_of
from dax.protocol.replies import EncodedItem
from dynamo.capacity import consumed_capacity_json, read_units
from dynamo.expressions import Bindings, project
from dynamo.limits import BATCH_GET_BYTES_MAX
from dynamo.values import Item
from router.operations.parameters import Expressions
from runtime.json_type import Json
from runtime.threads import RunBlocking

_Result = tuple[ItemKey, bytes | Loaded]


class Reads:
    """Serves reads through the caches. Its coroutines raise DynamoError and TableReplaced.

    If a request has no projection, the items in its response may be EncodedItem objects instead of JSON.
    """

    def __init__(self, cache: ItemCache, tables: Tables, lists: AttributeLists, offload: RunBlocking) -> None:
        self._cache = cache
        self._tables = tables
        self._lists = lists
        self._offload = offload

    async def get_item(self, call: TableCall) -> Json:
        request = call.request
        if request.get("ConsistentRead"):
            return await self._tables.run(call)
        name = request["TableName"]
        key = item_key((await self._tables.check(call))[name], request["Key"])
        results = [(key, (await self._cache.read([key]))[key.cache_key])]
        items = await self._items_of(request, results)
        response: Json = {"Item": items[0]} if items else {}
        if capacity := _capacity(request, name, results):
            response["ConsumedCapacity"] = capacity
        return response

    async def batch_get_item(self, call: TableCall) -> Json:
        """Run a BatchGetItem, looking up each key separately. Tables with ConsistentRead are read first, uncached."""
        tables = await self._tables.check(call)
        requested: Json = call.request["RequestItems"]
        strong = {name: asked for name, asked in requested.items() if asked.get("ConsistentRead")}
        keys = {
            name: [item_key(tables[name], key) for key in asked["Keys"]]
            for name, asked in requested.items()
            if name not in strong
        }
        response: Json = {"Responses": {}, "UnprocessedKeys": {}}
        if strong:
            response = await self._tables.run(replace(call, request=call.request | {"RequestItems": strong}))
        if not keys:
            return response
        found = await self._cache.read([key for of_table in keys.values() for key in of_table])
        bytes_left = BATCH_GET_BYTES_MAX - (json_bytes(response["Responses"]) if strong else 0)
        for name, of_table in keys.items():
            results, unprocessed = [], []
            for key in of_table:
                result = found.get(key.cache_key)
                # As over HTTP, the first item that does not fit and all later items are unprocessed.
                bytes_left -= 0 if result is None else _size_of(key, result)
                if result is None or bytes_left < 0:
                    unprocessed.append(key.attributes)
                else:
                    results.append((key, result))
            response["Responses"][name] = await self._items_of(requested[name], results)
            if unprocessed:
                response["UnprocessedKeys"][name] = requested[name] | {"Keys": unprocessed}
            if capacity := _capacity(call.request, name, results):
                response.setdefault("ConsumedCapacity", []).append(capacity)
        return response

    async def _items_of(self, asked: Json, results: Sequence[_Result]) -> Sequence[Item | EncodedItem]:
        """The items that exist, projected if `asked` has a projection."""
        if "ProjectionExpression" not in asked and "AttributesToGet" not in asked:
            return [item for key, result in results if (item := _whole(key, result)) is not None]
        list_ids = {list_id_of(result) for _, result in results if isinstance(result, bytes) and result}
        lists = {list_id: await self._lists.names_of(list_id) for list_id in sorted(list_ids)}
        size_bytes = sum(_size_of(key, result) for key, result in results)
        return await run_sized(self._offload, size_bytes, _projected, asked, results, lists)


def _size_of(key: ItemKey, result: bytes | Loaded) -> int:
    """Return an item's size. For a hit this is the encoded size, which is known without decoding."""
    if isinstance(result, Loaded):
        return result.size_bytes
    return len(key.key_bytes) + len(result) if result else 0


def _whole(key: ItemKey, result: bytes | Loaded) -> Item | EncodedItem | None:
    if isinstance(result, Loaded):
        return EncodedItem(key.key_bytes, result.value) if result.value else result.item
    return EncodedItem(key.key_bytes, result) if result else None


def _projected(asked: Json, results: Sequence[_Result], lists: Mapping[int, Names]) -> list[Item]:
    expressions = Expressions(asked, 0)
    projection, bindings = expressions.projection, Bindings(expressions.names, None)
    assert projection is not None, "the request has one"
    items = []
    for key, result in results:
        if isinstance(result, Loaded):
            item = result.item
        else:
            item = key.attributes | decode_item(result, lists[list_id_of(result)]) if result else None
        if item is not None:
            items.append(project(projection, item, bindings))
    return items


def _capacity(request: Json, table_name: str, results: Sequence[_Result]) -> Json | None:
    """Return the ConsumedCapacity. As on AWS, hits are free and a miss costs an eventually consistent read."""
    units = sum(
        read_units(result.billed_bytes, consistent=False) for _, result in results if isinstance(result, Loaded)
    )
    return consumed_capacity_json(request.get("ReturnConsumedCapacity"), table_name, units) if units else None
