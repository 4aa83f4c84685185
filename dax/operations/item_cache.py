"""Whole items in the item cache: looking them up, filling misses, and encoding their values.

A value is the item as the protocol sends it, so that a hit needs no encoding. An empty value means that there is no
such item. Invariant: only strongly consistent reads fill the cache, because an eventually consistent one could bring
back a value that an acknowledged write has replaced.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from dax.attribute_lists import AttributeLists, Names
from dax.cache.node import CacheNode
from dax.operations.sized_work import run_sized, work_bytes
from dax.operations.tables import ItemKey, TableReplaced, Tables, is_replaced
from dax.protocol.items import attribute_names, encode_item
from dax.protocol.keys import key_attributes_of
from dynamo.errors import SERVER_ERROR_STATUS, DynamoError
from dynamo.limits import BATCH_GET_BYTES_MAX, ITEM_BYTES_MAX
from dynamo.values import Item, item_size
from dynamo.vectors import packed_item_size
from runtime.threads import RunBlocking


@dataclass(frozen=True, slots=True)
class Loaded:
    """The result of reading a cache miss from the table."""

    item: Item | None
    size_bytes: int
    billed_bytes: int
    # The cache value, or None if the item was not encoded for the cache.
    value: bytes | None


class ItemCache:
    def __init__(self, node: CacheNode, tables: Tables, lists: AttributeLists, offload: RunBlocking) -> None:
        self._node = node
        self._tables = tables
        self._lists = lists
        self._offload = offload

    async def read(self, keys: Sequence[ItemKey]) -> dict[bytes, bytes | Loaded]:
        """By cache key: the value of each hit, and the result of each miss that could be read.

        Raises TableReplaced and DynamoError.
        """
        async with self._node.reading([key.cache_key for key in keys]) as reading:
            missing = [key for key in keys if key.cache_key not in reading.found]
            if not missing:
                return {**reading.found}
            try:
                loaded = await self._load(missing, is_strong=True)
            except DynamoError as error:
                if error.status < SERVER_ERROR_STATUS:
                    raise
                loaded = {}
            reading.loaded = _values_of(loaded)
        unread = [key for key in missing if key.cache_key not in loaded]
        has_room = sum(one.size_bytes for one in loaded.values()) + ITEM_BYTES_MAX <= BATCH_GET_BYTES_MAX
        if unread and has_room:
            loaded |= await self._load(unread, is_strong=False)
        return {**reading.found, **loaded}

    async def fill(self, keys: Sequence[ItemKey]) -> None:
        """Read just-written items into the cache. Raises TableReplaced and DynamoError."""
        async with self._node.reading([key.cache_key for key in keys], is_counted=False) as reading:
            if missing := [key for key in keys if key.cache_key not in reading.found]:
                reading.loaded = _values_of(await self._load(missing, is_strong=True))

    async def values_of(self, keys: Sequence[ItemKey], items: Mapping[bytes, Item | None]) -> dict[bytes, bytes]:
        """Encode items as cache values, by cache key. The result is empty if an attribute list cannot be stored."""
        return await self._encode(keys, items, work_bytes(list(items.values())))

    async def _encode(
        self, keys: Sequence[ItemKey], items: Mapping[bytes, Item | None], size_bytes: int
    ) -> dict[bytes, bytes]:
        names = await run_sized(self._offload, size_bytes, _names_of, keys, items)
        try:
            ids = await self._lists.ids_of(dict.fromkeys(names.values()))
        except DynamoError:
            return {}
        return await run_sized(self._offload, size_bytes, _encoded, items, names, ids)

    async def _load(self, keys: Sequence[ItemKey], *, is_strong: bool) -> dict[bytes, Loaded]:
        try:
            items = await self._tables.load(keys, is_strong=is_strong)
        finally:
            # The caller was not authorized for a recreated table, so it must not see that table's items or errors.
            if any(is_replaced(self._tables, key.table) for key in keys):
                raise TableReplaced
        size_bytes = work_bytes(list(items.values()))
        values = await self._encode(keys, items, size_bytes) if is_strong else {}
        return await run_sized(self._offload, size_bytes, _measured, keys, items, values)


def _names_of(keys: Sequence[ItemKey], items: Mapping[bytes, Item | None]) -> dict[bytes, Names]:
    return {
        key.cache_key: attribute_names(key_attributes_of(key.table.key_schema), item)
        for key in keys
        if (item := items.get(key.cache_key)) is not None
    }


def _encoded(
    items: Mapping[bytes, Item | None], names: Mapping[bytes, Names], ids: Mapping[Names, int]
) -> dict[bytes, bytes]:
    return {key: b"" if item is None else encode_item(ids[names[key]], names[key], item) for key, item in items.items()}


def _measured(
    keys: Sequence[ItemKey], items: Mapping[bytes, Item | None], values: Mapping[bytes, bytes]
) -> dict[bytes, Loaded]:
    dimensions = {key.cache_key: key.table.vector_dimensions for key in keys}
    loaded = {}
    for key, item in items.items():
        size_bytes = item_size(item) if item else 0
        billed_bytes = packed_item_size(item, dimensions[key]) if item and dimensions[key] else size_bytes
        loaded[key] = Loaded(item, size_bytes, billed_bytes, values.get(key))
    return loaded


def _values_of(loaded: Mapping[bytes, Loaded]) -> dict[bytes, bytes]:
    return {key: one.value for key, one in loaded.items() if one.value is not None}
