"""Handles the journal, submit and copy calls from the other members of a strong table."""

import asyncio
from contextlib import suppress
from typing import Final

from dynamo.errors import service_unavailable
from router.regions.calls import RegionCall
from services.global_tables.hashes import own_key, public_rows
from services.global_tables.merging import outbox_id_of, outbox_state, read_versions
from services.global_tables.strong.calls import ACCEPTOR, COPY, SUBMIT, call_local_acceptor
from services.global_tables.strong.port import roles_of
from services.jobs.cluster import Cluster, PartitionMoved, RegionHandler
from topology.catalog.tables import TableInfo
from wire import data_pb2
from wire import journal_pb2 as pb

# While it finds only empty partitions, a copy reads up to this many at once.
PARALLEL_READS_MAX: Final = 16


def _replica(cluster: Cluster, region: str, request: pb.Submission | pb.CopyRequest) -> TableInfo:
    table = cluster.copy.tables.find(region, request.table_name)
    group = None if table is None else table.global_table
    if table is None or group is None or not group.is_strong or group.own_id != request.receiver_id:
        raise service_unavailable(f"{region} does not have this replica")
    return table


async def _handle_acceptor_call(cluster: Cluster, call: RegionCall) -> bytes:
    request = pb.JournalRequest.FromString(call.body)
    if request.open or request.close:
        await cluster.jobs.create()
    return await call_local_acceptor(cluster, request.member_id, call.body)


async def _submit(cluster: Cluster, call: RegionCall) -> bytes:
    submission = pb.Submission.FromString(call.body)
    proposer = roles_of(cluster, _replica(cluster, call.target, submission)).proposer
    return (await proposer.serve(submission)).SerializeToString()


async def _copy(cluster: Cluster, call: RegionCall) -> bytes:
    request = pb.CopyRequest.FromString(call.body)
    table = _replica(cluster, call.target, request)
    outbox_id, schema = outbox_id_of(cluster, table), table.key_schema
    rows = await _rows_after(cluster, outbox_id, own_key(schema, request.after))
    # Report the whole ring as the last partition. `partition_place` is above 0 only if an older router began the copy.
    page = pb.CopyPage(rows=await public_rows(schema, rows, cluster.offload), partitions=request.partition_place + 1)
    return page.SerializeToString()


async def _rows_after(cluster: Cluster, outbox_id: int, after: bytes) -> data_pb2.VersionedRows:
    """Return the next page of items and tombstones in ring order. The page is empty at the end of the ring."""
    while True:
        with suppress(PartitionMoved):
            return await _rows_by_one_map(cluster, outbox_id, after)


async def _rows_by_one_map(cluster: Cluster, outbox_id: int, after: bytes) -> data_pb2.VersionedRows:
    partition_map = cluster.partition_map

    async def read(partition: int) -> data_pb2.VersionedRows:
        splits = partition_map.splits[partition]
        state = await outbox_state(cluster, outbox_id, partition, splits)
        return await read_versions(cluster, outbox_id, partition, splits, after, state.applied_time)

    partitions, count = [one.partition for one in partition_map.slices(after, b"")], 1
    while partitions:
        for rows in await asyncio.gather(*map(read, partitions[:count])):
            if rows.keys:
                return rows
        partitions, count = partitions[count:], min(2 * count, PARALLEL_READS_MAX)
    return data_pb2.VersionedRows()


METHODS: Final[dict[str, RegionHandler]] = {ACCEPTOR: _handle_acceptor_call, SUBMIT: _submit, COPY: _copy}
