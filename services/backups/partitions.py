"""What the worker of a recording asks of partitions.

Invariants: nothing here gives up. Without a majority the job's lease runs out, which cancels it; a failover must not
undo a merge of hours. Whatever concerns all partitions reaches the whole ring, even if partitions split meanwhile.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final, TypeVar

from dynamo.errors import DynamoError
from dynamo.limits import STREAM_RECORDS_MAX
from services.jobs.cluster import Cluster, PartitionMoved
from wire import data_pb2

T = TypeVar("T")
RETRY_S: Final = 0.05
# Each takes `timeouts.operation_ms`, while all partitions have leaders.
SNAPSHOT_ATTEMPTS: Final = 2
States = dict[int, data_pb2.RecordingState]


async def _with_retries(submit: Callable[[], Awaitable[T]]) -> T:
    """Retry until there is a response. Raises PartitionMoved, which no retry of the same request can cure."""
    while True:
        try:
            return await submit()
        except PartitionMoved:
            raise
        except DynamoError:
            await asyncio.sleep(RETRY_S)


class Partitions:
    """Of one stream for the archive."""

    def __init__(self, cluster: Cluster, stream_id: int) -> None:
        self._cluster = cluster
        self._stream_id = stream_id

    async def states(self) -> States:
        """As they are now, once all record. They cover the ring once, and each parent comes before its children."""
        while True:
            states = await _with_retries(partial(self._cluster.recording_states, self._stream_id))
            if all(state.opened_time for state in states.values()):
                return states
            await asyncio.sleep(RETRY_S)

    async def opened_time(self) -> int:
        """The hybrid time from which all record."""
        return max(state.opened_time for state in (await self.states()).values())

    async def now(self) -> int:
        """The hybrid time of the newest entry anywhere."""
        return max(state.applied_time for state in (await self.states()).values())

    async def mark(self, partition: int, mark: data_pb2.RecordingMark, later_than: int = 0) -> None:
        """Log an entry that concerns only this partition's own rows or time, so a new child does not need it."""
        cluster, item = self._cluster, mark.SerializeToString()
        submit = partial(
            cluster.submit, data_pb2.RECORDING_MARK, partition, self._stream_id, item, issued_at=later_than
        )
        while True:
            with suppress(PartitionMoved):
                await _with_retries(partial(submit, splits=cluster.partition_map.splits[partition]))
                return

    async def mark_all(self, mark: data_pb2.RecordingMark) -> None:
        """Log the same entry in each, once all record. A child that is created later inherits its effect."""
        await self.states()
        item = mark.SerializeToString()
        await _with_retries(partial(self._cluster.submit_to_all, data_pb2.RECORDING_MARK, self._stream_id, item))

    async def changes(self, partition: int, state: data_pb2.RecordingState, after: int) -> data_pb2.StreamPage:
        """One row or more behind the position `after`; `state` must show that there are some."""
        read = data_pb2.StreamRead(
            shard_ms=state.opened_time >> 16, position=after + 1, until=state.newest_position, limit=STREAM_RECORDS_MAX
        )
        submit = partial(
            self._cluster.submit, data_pb2.STREAM_READ, partition, self._stream_id, read.SerializeToString()
        )
        page = data_pb2.StreamPage.FromString(await _with_retries(submit))
        while not page.rows:
            # That replica lags.
            await asyncio.sleep(RETRY_S)
            page = data_pb2.StreamPage.FromString(await _with_retries(partial(submit, prefers_leader=True)))
        return page

    async def items(
        self, partition: int, splits: int, after: bytes, time_min: int, *, from_snapshot: bool
    ) -> data_pb2.BasePage:
        """Those behind a key. `from_snapshot`: as they are now only if no replica has them as they were.

        Raises PartitionMoved if the partition has split more than `splits` times.
        """

        async def read(*, needs_snapshot: bool) -> data_pb2.BasePage:
            item = data_pb2.BaseRead(after=after, time_min=time_min, needs_snapshot=needs_snapshot).SerializeToString()
            response = await self._cluster.submit(data_pb2.BASE_READ, partition, self._stream_id, item, splits=splits)
            return data_pb2.BasePage.FromString(response)

        for _ in range(SNAPSHOT_ATTEMPTS if from_snapshot else 0):
            try:
                return await read(needs_snapshot=True)
            except PartitionMoved:
                raise
            except DynamoError:
                await self.states()
        return await _with_retries(partial(read, needs_snapshot=False))
