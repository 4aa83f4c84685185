"""The requests that a recording's worker sends to partitions.

Invariants: requests are retried indefinitely, so that a failover does not undo hours of merging. Without a majority,
the job's lease expires, which cancels them. A request to all partitions covers the whole ring, even during splits.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final

from dynamo.errors import DynamoError
from dynamo.limits import STREAM_RECORDS_MAX
from services.jobs.cluster import Cluster, PartitionMoved
from wire import data_pb2

RETRY_S: Final = 0.05
# The number of attempts to read from a snapshot. Each can take `timeouts.operation_ms`, not counting elections.
SNAPSHOT_ATTEMPTS: Final = 2
States = dict[int, data_pb2.RecordingState]


async def _with_retries[T](submit: Callable[[], Awaitable[T]]) -> T:
    """Retry a request until it succeeds. Raises PartitionMoved, which retrying the same request cannot fix."""
    while True:
        try:
            return await submit()
        except PartitionMoved:
            raise
        except DynamoError:
            await asyncio.sleep(RETRY_S)


class Partitions:
    def __init__(self, cluster: Cluster, stream_id: int) -> None:
        self._cluster = cluster
        self._stream_id = stream_id

    async def states(self) -> States:
        """Wait until every partition is recording the table's changes, and return the partitions' states.

        The partitions cover the ring exactly once, and each parent comes before its children.
        """
        while True:
            states = await _with_retries(partial(self._cluster.recording_states, self._stream_id))
            if all(state.opened_time for state in states.values()):
                return states
            await asyncio.sleep(RETRY_S)

    async def opened_time(self) -> int:
        """Return the hybrid time from which all partitions have been recording."""
        return max(state.opened_time for state in (await self.states()).values())

    async def now(self) -> int:
        """Return the hybrid time of the newest applied entry in any partition."""
        return max(state.applied_time for state in (await self.states()).values())

    async def mark(self, partition: int, mark: data_pb2.RecordingMark, later_than: int = 0) -> None:
        """Log `mark` in one partition.

        Use this for a mark that concerns only that partition's rows or time. A child that has just split off may miss
        it.
        """
        cluster, item = self._cluster, mark.SerializeToString()
        send = partial(cluster.submit, data_pb2.RECORDING_MARK, partition, self._stream_id, item, issued_at=later_than)
        while True:
            with suppress(PartitionMoved):
                await _with_retries(partial(send, splits=cluster.partition_map.splits[partition]))
                return

    async def mark_all(self, mark: data_pb2.RecordingMark) -> None:
        """Wait until all partitions record, then log `mark` in each. A partition that is split off later inherits
        it.
        """
        await self.states()
        item = mark.SerializeToString()
        await _with_retries(partial(self._cluster.submit_to_all, data_pb2.RECORDING_MARK, self._stream_id, item))

    async def changes(self, partition: int, state: data_pb2.RecordingState, after: int) -> data_pb2.StreamPage:
        """Read at least one row after the position `after`. `state` must show that such a row exists."""
        read = data_pb2.StreamRead(
            shard_ms=state.opened_time >> 16, position=after + 1, until=state.newest_position, limit=STREAM_RECORDS_MAX
        )
        send = partial(self._cluster.submit, data_pb2.STREAM_READ, partition, self._stream_id, read.SerializeToString())
        page = data_pb2.StreamPage.FromString(await _with_retries(send))
        while not page.rows:
            # The replica that responded is lagging.
            await asyncio.sleep(RETRY_S)
            page = data_pb2.StreamPage.FromString(await _with_retries(partial(send, prefers_leader=True)))
        return page

    async def items(
        self, partition: int, splits: int, after: bytes, time_min: int, *, from_snapshot: bool
    ) -> data_pb2.BasePage:
        """Read a page of items after the key `after`. Raises PartitionMoved if the partition has split again.

        `splits` is the number of the partition's splits that the caller knows of. With `from_snapshot`, the page comes
        from the snapshot taken when the recording began, or from the live table if no replica still has that snapshot.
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
