"""Loads the items of a restore or an import into a new table through the partitions' logs.

Invariant: rows are final values and clients cannot use the table yet, so writing a row twice is harmless.
"""

import asyncio
from collections.abc import Iterator
from typing import Final

from dynamo.errors import DynamoError
from dynamo.indexes import IndexState
from dynamo.keys import PARTITION_HASH_BYTES
from services.backups.partitions import RETRY_S
from services.jobs.cluster import PartitionMoved
from services.jobs.context import Context
from services.jobs.leases import Lease
from topology.catalog.tables import CREATING, DELETING, TableInfo
from wire import catalog_pb2, data_pb2

# The size limits of one operation. They are small enough that client writes can run between operations.
ROWS_BYTES: Final = 128 * 1024
ROWS_MAX: Final = 512
# The limits on concurrent operations: for batches of rows, and for single items.
ROW_BATCHES_IN_FLIGHT_MAX: Final = 4
ITEMS_IN_FLIGHT_MAX: Final = 128
_REFUSALS: Final = ("ValidationException", "ItemCollectionSizeLimitExceededException")

# A load operation: (kind, partition, key, item).
_Operation = tuple[int, int, bytes, bytes]


class TableDeleted(Exception):
    """A client has deleted the table, which cancels the load."""


class LoadRefused(Exception):
    """A partition rejected an item. The message is DynamoDB's error message."""


def is_table_deleted(context: Context, table_uuid: str) -> bool:
    """Whether the table is gone or DELETING in the worker's copy of the catalog."""
    return not any(one.uuid == table_uuid and one.state != DELETING for one in context.copy.tables.by_id.values())


def _is_writable(table: TableInfo) -> bool:
    return not table.awaits_encryption and all(one.state is not IndexState.CREATING for one in table.local_indexes)


class Loader:
    def __init__(self, context: Context, lease: Lease, table_uuid: str) -> None:
        self._cluster = context.cluster
        self._job_list = context.job_list
        self._lease = lease
        self._uuid = table_uuid
        self._has_begun = False

    def _find(self) -> TableInfo | None:
        return next((table for table in self._cluster.copy.tables.by_id.values() if table.uuid == self._uuid), None)

    def table(self) -> TableInfo:
        """Return the table that is being loaded. Raises TableDeleted."""
        table = self._find()
        if table is None or table.state == DELETING:
            raise TableDeleted("the table was deleted")
        return table

    async def begin(self) -> TableInfo | None:
        """Wait until the table is writable and return it, or None if it is already loaded. Raises TableDeleted."""
        await self._cluster.confirm()
        while not _is_writable(self.table()):
            await self._job_list.next_poll()
        self._has_begun = bool(self.table().load_job_json)
        return self.table() if self._has_begun else None

    async def write(self, rows: list[tuple[bytes, bytes]]) -> None:
        """Write (item key, record) pairs. For duplicate keys the last one wins. Raises TableDeleted and LoadRefused."""
        table = self.table()
        operations = self._operations(dict(rows), one_by_one=bool(table.local_indexes))

        async def send_all() -> None:
            for operation in operations:
                await self._send(table.table_id, operation)

        senders = [send_all() for _ in range(ITEMS_IN_FLIGHT_MAX if table.local_indexes else ROW_BATCHES_IN_FLIGHT_MAX)]
        for error in await asyncio.gather(*senders, return_exceptions=True):
            if error is not None:
                raise error

    def _operations(self, records: dict[bytes, bytes], *, one_by_one: bool) -> Iterator[_Operation]:
        """Group records into operations by partition. Tables with local indexes must be loaded `one_by_one`."""
        partition_map = self._cluster.partition_map
        keys_of: dict[int, list[bytes]] = {}
        for key in records:
            keys_of.setdefault(partition_map.locate(key[:PARTITION_HASH_BYTES]), []).append(key)
        for partition, keys in keys_of.items():
            if one_by_one:
                yield from ((data_pb2.LOAD_ITEM, partition, key, records[key]) for key in keys)
                continue
            step = max(1, min(ROWS_MAX, ROWS_BYTES * len(keys) // sum(len(records[key]) for key in keys)))
            for first in range(0, len(keys), step):
                some = keys[first : first + step]
                rows = data_pb2.Rows(keys=some, items=[records[key] for key in some])
                yield data_pb2.LOAD_ROWS, partition, b"", rows.SerializeToString()

    async def _send(self, table_id: int, operation: _Operation) -> None:
        kind, partition, key, item = operation
        while True:
            self._lease.check()
            try:
                await self._cluster.submit(kind, partition, table_id, item, key=key)
                return
            except PartitionMoved:
                # This only happens to LOAD_ROWS. A LOAD_ITEM is rerouted by its key automatically.
                await self._regroup(table_id, data_pb2.Rows.FromString(item))
                return
            except DynamoError as error:
                if error.code in _REFUSALS:
                    raise LoadRefused(error.message) from None
            self.table()
            await asyncio.sleep(RETRY_S)

    async def _regroup(self, table_id: int, rows: data_pb2.Rows) -> None:
        """Resend rows whose partition has split, grouped by the updated partition map."""
        for operation in self._operations(dict(zip(rows.keys, rows.items, strict=True)), one_by_one=False):
            await self._send(table_id, operation)

    async def finish(self) -> None:
        """End the load, and wait until the indexes are built and the table is active. Raises TableDeleted."""
        await self._lease.save()
        await self._cluster.confirm()
        # An earlier lease holder may have finished the load, and a client may have deleted the table since then.
        if (table := self.table() if self._has_begun else self._find()) is not None:
            end = catalog_pb2.EndLoad(table_id=table.table_id)
            await self._cluster.command(catalog_pb2.CatalogCommand(end_load=end))
        while (table := self._find()) is not None and table.state == CREATING:
            await self._job_list.next_poll()

    async def abandon(self) -> None:
        """Delete the table unless its load has finished, and wait until it is gone."""
        await self._cluster.confirm()
        while (table := self._find()) is not None and (table.load_job_json or table.state == DELETING):
            if table.load_job_json:
                delete = catalog_pb2.DeleteTable(
                    name=table.name, region=table.region, table_id=table.table_id, if_revision=table.revision
                )
                await self._cluster.command(catalog_pb2.CatalogCommand(delete_table=delete))
            await self._job_list.next_poll()
