"""Fills the table of a restore or an import through the partitions' logs.

Invariant: rows are final values and no client has the table yet, so whatever is written twice does no harm.
"""

from __future__ import annotations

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

# Of one operation. Small enough that the writes of clients get their turns between.
ROWS_BYTES: Final = 128 * 1024
ROWS_MAX: Final = 512
# Under way at a time: of many rows each, and of one item.
ROW_BATCHES_IN_FLIGHT_MAX: Final = 4
ITEMS_IN_FLIGHT_MAX: Final = 128
_REFUSALS: Final = ("ValidationException", "ItemCollectionSizeLimitExceededException")

# Kind, partition, key, item.
_Operation = tuple[int, int, bytes, bytes]


class TableDeleted(Exception):
    """A client has deleted the table, which cancels its load."""


class LoadRefused(Exception):
    """A partition does not take an item. The text is DynamoDB's."""


def is_table_deleted(context: Context, table_uuid: str) -> bool:
    """According to the worker's copy of the catalog."""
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
        """Raises TableDeleted."""
        table = self._find()
        if table is None or table.state == DELETING:
            raise TableDeleted("the table was deleted")
        return table

    async def begin(self) -> TableInfo | None:
        """The table when it can be written; None: it has been loaded. Raises TableDeleted."""
        await self._cluster.confirm()
        while not _is_writable(self.table()):
            await self._job_list.next_poll()
        self._has_begun = bool(self.table().load_job_json)
        return self.table() if self._has_begun else None

    async def write(self, rows: list[tuple[bytes, bytes]]) -> None:
        """Item keys and records; of equal keys the last one counts. Raises TableDeleted, LoadRefused."""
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
        """Local indexes want each item to be written alone."""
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
                # A LOAD_ITEM follows its key by itself.
                await self._regroup(table_id, data_pb2.Rows.FromString(item))
                return
            except DynamoError as error:
                if error.code in _REFUSALS:
                    raise LoadRefused(error.message) from None
            self.table()
            await asyncio.sleep(RETRY_S)

    async def _regroup(self, table_id: int, rows: data_pb2.Rows) -> None:
        """Send rows again, by the map that now shows the split of their partition."""
        for operation in self._operations(dict(zip(rows.keys, rows.items, strict=True)), one_by_one=False):
            await self._send(table_id, operation)

    async def finish(self) -> None:
        """All items are in; returns when the indexes are built and the table serves. Raises TableDeleted."""
        await self._lease.save()
        await self._cluster.confirm()
        # An earlier holder of the lease may have come further, and clients may have deleted the table since.
        if (table := self.table() if self._has_begun else self._find()) is not None:
            end = catalog_pb2.EndLoad(table_id=table.table_id)
            await self._cluster.command(catalog_pb2.CatalogCommand(end_load=end))
        while (table := self._find()) is not None and table.state == CREATING:
            await self._job_list.next_poll()

    async def abandon(self) -> None:
        """Delete the table unless it was loaded; returns when it is gone."""
        await self._cluster.confirm()
        while (table := self._find()) is not None and (table.load_job_json or table.state == DELETING):
            if table.load_job_json:
                delete = catalog_pb2.DeleteTable(
                    name=table.name, region=table.region, table_id=table.table_id, if_revision=table.revision
                )
                await self._cluster.command(catalog_pb2.CatalogCommand(delete_table=delete))
            await self._job_list.next_poll()
