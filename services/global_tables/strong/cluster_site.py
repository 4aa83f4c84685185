"""The implementation of `Site` for routers and workers, which does all I/O of the strong table protocol."""

import asyncio
import copy
import random
from collections.abc import Coroutine, Sequence
from contextlib import suppress
from hashlib import blake2b
from itertools import combinations
from typing import Any, Final

from dynamo.errors import DynamoError, service_unavailable
from router.regions.calls import RegionUnreachable
from runtime.tasks import TaskOwner
from services.global_tables.hashes import own_key
from services.global_tables.merging import merge
from services.global_tables.strong.calls import (
    COPY,
    SUBMIT,
    call_acceptor,
    call_local_acceptor,
    partition_of,
    serialize_for,
)
from services.global_tables.strong.site import BATCH_BYTES_MAX
from services.jobs.cluster import Cluster, PartitionMoved
from topology.base.journals import ordered_members
from topology.catalog.region_links import link_between
from topology.catalog.tables import TableInfo
from wire import data_pb2
from wire import journal_pb2 as pb

# The round trips needed for a change of proposer and the first write after it.
TAKE_OVER_ROUND_TRIPS: Final = 6
# Extra time for the reply to arrive when the proposer uses the whole submission timeout.
REPLY_S: Final = 0.25


def _shared_index_ids(table: TableInfo) -> dict[int, int]:
    """Map each local index id to an id that is the same in all regions. Hidden indexes are left out."""
    return {one.index_id: int.from_bytes(blake2b(one.name.encode(), digest_size=8).digest()) for one in table.indexes}


def _rename_indexes(result: data_pb2.Result, ids: dict[int, int]) -> None:
    for units in result.index_units:
        units.index_id = ids.get(units.index_id, 0)


def _own_write(table: TableInfo, public: data_pb2.Operation) -> data_pb2.Operation:
    if not table.key_schema.hash_key:
        return public
    write = copy.copy(public)
    write.key = own_key(table.key_schema, public.key)
    return write


class ClusterSite:
    """The Site of one replica. Valid while the table belongs to the same member."""

    def __init__(self, cluster: Cluster, table: TableInfo, tasks: TaskOwner, rng: random.Random) -> None:
        assert table.global_table is not None
        self._cluster = cluster
        self._table = table
        self._tasks = tasks
        self._own_id = table.global_table.own_id
        self._members = ordered_members(table.global_table)
        self.own_index = [member.id for member in self._members].index(self._own_id)
        self.replica_members: Sequence[int] = [index for index, one in enumerate(self._members) if not one.is_witness]
        self.rng = rng

    def _current(self) -> TableInfo:
        table = self._cluster.copy.tables.by_id.get(self._table.table_id)
        if table is None or table.global_table is None or table.global_table.own_id != self._own_id:
            raise service_unavailable("The table is no replica any more")
        self._table = table
        return table

    def now_s(self) -> float:
        return self._cluster.clock.monotonic()

    def timeout_s(self) -> float:
        """Return half the operation timeout, plus time for the delays injected between regions.

        The other half is left for a second proposer to take over if the first does not respond.
        """
        patience_ms = self._cluster.settings.timeouts.operation_ms / 2
        if links := self._cluster.copy.region_links:
            pairs = combinations([member.region for member in self._members], 2)
            patience_ms += 2 * TAKE_OVER_ROUND_TRIPS * max(link_between(links, *pair).delay_ms for pair in pairs)
        return patience_ms / 1000

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        self._tasks.start(f"journal:{self._table.table_id}", work)

    async def call(self, member_index: int, request: pb.JournalRequest, issued_at: int = 0) -> pb.JournalReply:
        if member_index != self.own_index:
            return await call_acceptor(self._cluster, self._table.region, self._members[member_index], request)
        body = serialize_for(request, self._own_id)
        return pb.JournalReply.FromString(await call_local_acceptor(self._cluster, self._own_id, body, issued_at))

    async def submit(self, member_index: int, submission: pb.Submission) -> pb.SubmissionReply:
        """Send a submission to a member's proposer. A failed call yields UNKNOWN or UNAVAILABLE results."""
        member = self._members[member_index]
        submission.table_name, submission.receiver_id = self._table.name, member.id
        try:
            table = self._current()
            response = await self._cluster.regions.call(
                table.region,
                member.region,
                SUBMIT,
                submission.SerializeToString(),
                timeout_s=submission.patience_ms / 1000 + REPLY_S,
                at_first_router=True,
            )
        except DynamoError as error:
            in_doubt = error.may_have_happened if isinstance(error, RegionUnreachable) else error.status == 500
            result = data_pb2.Result(status=data_pb2.UNKNOWN if in_doubt else data_pb2.UNAVAILABLE)
            return pb.SubmissionReply(results=[result] * len(submission.writes))
        reply = pb.SubmissionReply.FromString(response)
        own_ids = {shared: own for own, shared in _shared_index_ids(table).items()}
        for result in reply.results:
            _rename_indexes(result, own_ids)
        return reply

    async def try_writes(self, writes: Sequence[data_pb2.Operation]) -> dict[int, pb.TriedWrite]:
        while True:
            # Evaluating writes changes nothing, so it is safe to start over with the new partition map.
            with suppress(PartitionMoved):
                return await self._try_by_one_map(writes)

    async def _try_by_one_map(self, writes: Sequence[data_pb2.Operation]) -> dict[int, pb.TriedWrite]:
        cluster, table = self._cluster, self._current()
        by_partition: dict[int, list[data_pb2.Operation]] = {}
        for public in writes:
            write = _own_write(table, public)
            by_partition.setdefault(partition_of(cluster, write.key), []).append(write)
        calls = []
        for partition, some in by_partition.items():
            trial = pb.Trial(writes=some, bytes_max=BATCH_BYTES_MAX * len(some) // len(writes))
            calls.append(cluster.submit(data_pb2.TRY_WRITES, partition, table.table_id, trial.SerializeToString()))
        tried = [one for response in await asyncio.gather(*calls) for one in pb.TrialAnswer.FromString(response).writes]
        shared_ids = _shared_index_ids(table)
        for one in tried:
            _rename_indexes(one.result, shared_ids)
        return {one.result.id: one for one in tried}

    async def merge(self, rows: data_pb2.VersionedRows) -> None:
        await merge(self._cluster, self._current(), rows)

    async def copy_page(self, member_index: int, request: pb.CopyRequest) -> pb.CopyPage:
        member = self._members[member_index]
        request.table_name, request.receiver_id = self._table.name, member.id
        body = request.SerializeToString()
        return pb.CopyPage.FromString(await self._cluster.regions.call(self._table.region, member.region, COPY, body))
