"""The eight operations on items, with requests and responses in the shape of DynamoDB's JSON."""

from collections.abc import Awaitable, Callable
from functools import partial

from dax.attribute_lists import AttributeLists
from dax.cache.node import CacheNode
from dax.operations.item_cache import ItemCache
from dax.operations.reads import Reads
from dax.operations.sized_work import run_inline
from dax.operations.tables import TableCall, Tables, retrying_replaced
from dax.operations.writes import Writes
from runtime.json_type import Json
from runtime.threads import RunBlocking


class DataOperations:
    """Runs the operations that use the item cache. Query and Scan are in dax.operations.queries."""

    def __init__(
        self, node: CacheNode, tables: Tables, lists: AttributeLists, offload: RunBlocking = run_inline
    ) -> None:
        cache = ItemCache(node, tables, lists, offload)
        reads, writes = Reads(cache, tables, lists, offload), Writes(node, cache, tables)
        self._runs: dict[str, Callable[[TableCall], Awaitable[Json]]] = {
            "GetItem": reads.get_item,
            "BatchGetItem": reads.batch_get_item,
            "TransactGetItems": tables.run,
            "PutItem": writes.put_or_delete_item,
            "DeleteItem": writes.put_or_delete_item,
            "UpdateItem": writes.update_item,
            "BatchWriteItem": writes.batch_write_item,
            "TransactWriteItems": writes.transact_write_items,
        }

    async def run(self, call: TableCall) -> Json:
        """Run a call. In the response, cached items without a projection are EncodedItems. Raises DynamoError."""
        return await retrying_replaced(partial(self._runs[call.operation], call))
