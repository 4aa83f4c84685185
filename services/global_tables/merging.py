"""Requests to the local partitions of a global table. All functions may raise DynamoError.

Functions that take `splits` address one partition and raise PartitionMoved. The others follow splits themselves.
"""

import asyncio
from contextlib import suppress
from typing import Final

from dynamo.errors import service_unavailable
from services.global_tables.hashes import own_rows
from services.global_tables.splitting import split_rows
from services.jobs.cluster import Cluster, PartitionMoved
from topology.catalog.global_tables import epoch_of, outbox_name
from topology.catalog.tables import TableInfo
from wire import data_pb2

# Longer than a transaction can hold an item's lock.
WAIT_S_MAX: Final = 5.0
RETRY_S: Final = 0.01


def outbox_id_of(cluster: Cluster, table: TableInfo) -> int:
    """Return the stream id of a replica's outbox. Raises ServiceUnavailable if the table has none."""
    outbox = None if table.global_table is None else cluster.copy.recordings.get(outbox_name(table.global_table))
    if outbox is None:
        raise service_unavailable(f"{table.name} is not a global table in {table.region}")
    return outbox.stream_id


async def merge(cluster: Cluster, table: TableInfo, rows: data_pb2.VersionedRows, clock: int = 0) -> None:
    """Store the rows that are newer than the local items. The row keys must use the public hash.

    A nonzero `clock` also makes all partitions timestamp their future writes after it.
    """
    if table.awaits_encryption:
        raise service_unavailable(f"{table.name} is not encrypted yet in {table.region}")
    rows = await own_rows(table.key_schema, rows, cluster.offload)
    outbox_id = outbox_id_of(cluster, table)
    assert table.global_table is not None, "it has an outbox"
    epoch = epoch_of(table.global_table)
    while True:
        # Retrying is safe: a row that is merged again is not newer than its stored version.
        with suppress(PartitionMoved):
            return await _merge_by_one_map(cluster, outbox_id, rows, clock, epoch)


async def _merge_by_one_map(
    cluster: Cluster, outbox_id: int, rows: data_pb2.VersionedRows, clock: int, epoch: int
) -> None:
    partition_map = cluster.partition_map
    parts = {one: [data_pb2.VersionedRows()] for one in partition_map.splits} if clock else {}
    parts |= split_rows(rows, partition_map)

    async def in_order(partition: int) -> None:
        for part in parts[partition]:
            merged = data_pb2.Merge(rows=part, clock=clock, epoch=epoch)
            await merge_into(cluster, outbox_id, partition, partition_map.splits[partition], merged)

    for error in await asyncio.gather(*map(in_order, parts), return_exceptions=True):
        if error is not None:
            raise error


async def merge_into(cluster: Cluster, outbox_id: int, partition: int, splits: int, merged: data_pb2.Merge) -> None:
    """Merge rows into one partition, retrying for up to WAIT_S_MAX while their items are in use."""
    item, deadline_s = merged.SerializeToString(), cluster.clock.monotonic() + WAIT_S_MAX
    while not data_pb2.MergeAnswer.FromString(
        await cluster.submit(data_pb2.MERGE, partition, outbox_id, item, splits=splits)
    ).is_complete:
        if cluster.clock.monotonic() > deadline_s:
            raise service_unavailable("Replicated writes wait for items that are in use")
        await asyncio.sleep(RETRY_S)


async def outbox_state(cluster: Cluster, outbox_id: int, partition: int, splits: int) -> data_pb2.RecordingState:
    """Read the state of a partition's outbox from the partition's leader."""
    response = await cluster.submit(data_pb2.RECORDING_STATE, partition, outbox_id, splits=splits)
    return data_pb2.RecordingState.FromString(response)


async def read_versions(
    cluster: Cluster, outbox_id: int, partition: int, splits: int, after: bytes, time_min: int
) -> data_pb2.VersionedRows:
    """Read the next page of items and tombstones after a key, from a replica that has applied up to `time_min`.

    The page is empty at the end of the partition.
    """
    read = data_pb2.BaseRead(after=after, time_min=time_min).SerializeToString()
    response = await cluster.submit(data_pb2.VERSIONS_READ, partition, outbox_id, read, splits=splits)
    return data_pb2.VersionedPage.FromString(response).rows


async def seal_outbox(cluster: Cluster, outbox_id: int) -> None:
    """Stop all writes to the outbox, even from routers with a stale catalog, and wait for the last one."""
    mark = data_pb2.RecordingMark(seals=True).SerializeToString()
    # The second mark is ordered after any writes that were evaluated before the first mark was applied.
    for _ in range(2):
        await cluster.submit_to_all(data_pb2.RECORDING_MARK, outbox_id, mark)
    sealed = states = await cluster.recording_states(outbox_id)
    # Transactions that have voted may still commit. A new child partition has no such transactions.
    while any(0 < states[one].closed_time < sealed[one].applied_time for one in sealed):
        await asyncio.sleep(RETRY_S)
        states = await cluster.recording_states(outbox_id)


async def drop_versions(cluster: Cluster, outbox_id: int, horizon: int) -> None:
    """Drop the item versions up to `horizon`. Rows with a time at or before it are never merged again."""
    mark = data_pb2.RecordingMark(horizon=horizon).SerializeToString()
    done: set[int] = set()
    # One partition at a time, to limit the impact on clients. New children are handled in the next round.
    while waiting := [one for one in cluster.partition_map.splits if one not in done]:
        for partition in waiting:
            splits = cluster.partition_map.splits[partition]
            with suppress(PartitionMoved):
                while partition not in done:
                    await cluster.submit(data_pb2.RECORDING_MARK, partition, outbox_id, mark, splits=splits)
                    if not (await outbox_state(cluster, outbox_id, partition, splits)).is_forgetting:
                        done.add(partition)
