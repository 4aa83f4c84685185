"""Query and Scan through the query cache, which holds whole replies. Writes never change it."""

from collections.abc import Awaitable, Callable
from hashlib import blake2b
from typing import Final

import orjson

from dax.cache.lru import QUERY_PREFIX
from dax.cache.node import CacheNode
from dax.operations.tables import ID_BYTES, TableCall, Tables
from runtime.json_type import Json
from topology.catalog.tables import TableInfo

_DIGEST_BYTES: Final = 24
# Parameters that do not change the result, with the value that means the same as their absence.
_DEFAULTS: Final = {"ConsistentRead": False, "ScanIndexForward": True}
_IGNORED: Final = ("TableName", "ReturnConsumedCapacity")


def query_key(table: TableInfo, call: TableCall) -> bytes:
    """Return the cache key of a validated request. It includes the index id, so a recreated index starts uncached."""
    request = call.request
    index = table.index(request["IndexName"]) if "IndexName" in request else None
    parameters = {
        name: value for name, value in request.items() if name not in _IGNORED and value is not _DEFAULTS.get(name)
    }
    text = orjson.dumps([call.operation, index and index.index_id, parameters], option=orjson.OPT_SORT_KEYS)
    return QUERY_PREFIX + table.table_id.to_bytes(ID_BYTES, "big") + blake2b(text, digest_size=_DIGEST_BYTES).digest()


class QueryCache:
    def __init__(self, node: CacheNode, tables: Tables) -> None:
        self._node = node
        self._tables = tables

    async def run(self, call: TableCall, encode: Callable[[Json], Awaitable[bytes]]) -> bytes:
        """Return the cached reply, or run the call and `encode` its response. Raises DynamoError.

        `encode` must never return empty bytes.
        """
        if call.request.get("ConsistentRead") or not self._node.caches.queries.ttl_s:
            return await encode(await self._tables.run(call))
        table = (await self._tables.check(call))[call.request["TableName"]]
        key = query_key(table, call)
        async with self._node.reading([key]) as reading:
            if key in reading.found:
                return reading.found[key]
            response = await self._tables.run(call)
            # After any change of the table, the page may come from another table or index.
            is_cacheable = self._tables.current(table) is table
            reply = await encode(response)
            if is_cacheable:
                # A hit consumes no capacity.
                has_capacity = response.pop("ConsumedCapacity", None) is not None
                reading.loaded[key] = await encode(response) if has_capacity else reply
            return reply
