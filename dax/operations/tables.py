"""The database interface of the data operations, and the cache keys of items."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, Protocol

from access.callers import Caller
from dax.cache.lru import ITEM_PREFIX
from dax.operations.admission import Claim
from dax.protocol.keys import encode_key, key_attributes_of
from dynamo.errors import service_unavailable
from dynamo.values import Item
from runtime.json_type import Json
from topology.catalog.tables import TableInfo

ID_BYTES: Final = 8
_READ_ATTEMPTS_MAX: Final = 3


class TableReplaced(Exception):
    """A table was deleted or recreated during a read, which must start again. Writes never raise it."""


@dataclass(frozen=True, slots=True)
class TableCall:
    """A client's request, translated to DynamoDB JSON."""

    operation: str
    request: Json
    caller: Caller
    region: str
    # For a read: the claim against which the memory of the response is counted.
    claim: Claim | None = None


@dataclass(frozen=True, slots=True)
class ItemKey:
    table: TableInfo
    attributes: Item
    cache_key: bytes

    @property
    def key_bytes(self) -> bytes:
        """The key as the protocol encodes it."""
        return self.cache_key[len(ITEM_PREFIX) + ID_BYTES :]


def item_prefix(table: TableInfo) -> bytes:
    """The start of a table's keys in the item cache. A recreated table has a new id, and so an empty cache."""
    return ITEM_PREFIX + table.table_id.to_bytes(ID_BYTES, "big")


def item_key(table: TableInfo, attributes: Item) -> ItemKey:
    """Build the ItemKey for `attributes`, a canonical key or item that matches the table's key schema."""
    schema = table.key_schema
    key = schema.key_of_item(attributes)
    return ItemKey(table, key, item_prefix(table) + encode_key(key_attributes_of(schema), key))


class Tables(Protocol):
    """The database. Coroutines raise DynamoError."""

    async def check(self, call: TableCall) -> Mapping[str, TableInfo]:
        """Validate and authorize a request as a router would, and canonicalize its values in place.

        Returns the tables that the caller was authorized for, keyed by their names in the request.
        """
        ...

    async def run(self, call: TableCall) -> Json:
        """Run the request as a router does, with its validation and authorization."""
        ...

    async def update_returning_item(self, call: TableCall) -> Json:
        """Run a checked UpdateItem, with its ReturnValues changed to ALL_NEW if possible.

        Authorization is always based on the original request.
        """
        ...

    async def load(self, keys: Sequence[ItemKey], *, is_strong: bool) -> dict[bytes, Item | None]:
        """Read whole items without authorization, addressing tables by name. Returns the items by cache key.

        None means that there is no such item. Keys that a BatchGetItem would leave unprocessed are omitted.
        """
        ...

    def current(self, table: TableInfo) -> TableInfo | None:
        """The table that has the same name now, in any state."""
        ...


def is_replaced(tables: Tables, table: TableInfo) -> bool:
    """Whether `table` has been deleted or recreated.

    Table ids are never reused, so False proves that the requests since `table` was looked up went to that same table.
    """
    current = tables.current(table)
    return current is None or current.table_id != table.table_id


async def retrying_replaced[T](operation: Callable[[], Awaitable[T]]) -> T:
    """The result of the first attempt that does not raise TableReplaced."""
    for _ in range(_READ_ATTEMPTS_MAX):
        with suppress(TableReplaced):
            return await operation()
    raise service_unavailable()
