"""Admin.Compare: a node's part in `trizone inspect compare` on a running cluster.

The command opens a comparison on every replica, and then has the leader log its id. Each replica freezes its state when
it applies that entry, and returns the rows' digests in pages. Invariant: comparisons are limited in number and in their
share of the event loop, and expire when idle, because a frozen state pins the store's files and memtables.
"""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass
from hashlib import blake2b
from itertools import islice
from typing import Final

from node.hosting.host import NodeHost
from node.hosting.own_entries import commit_own
from node.machine.state import PartitionState
from node.storage import keyspace
from node.storage.errors import StoreError
from runtime.clock import Clock
from wire import catalog_pb2, log_pb2
from wire import data_pb2 as pb

COMPARISONS_MAX: Final = 4
IDLE_S_MAX: Final = 60.0
PAGE_ROWS_MAX: Final = 1000
PAGE_S_MAX: Final = 0.002
# The share of the event loop's time that all comparisons together may use.
LOOP_SHARE_MAX: Final = 0.1


@dataclass(slots=True)
class _Comparison:
    state: PartitionState
    expiry: asyncio.TimerHandle | None = None
    # Both are set when the replica applies the comparison's log entry.
    index: int = 0
    rows: Iterator[tuple[bytes, bytes]] | None = None

    def freeze(self) -> None:
        self.index, self.rows = self.state.applied_index, self.state.snapshot()


class ComparisonService:
    def __init__(self, host: NodeHost, cluster_id: str, clock: Clock) -> None:
        self._host = host
        self._cluster_id = cluster_id
        self._clock = clock
        self._open: dict[int, _Comparison] = {}
        self._next_page_at = 0.0

    async def compare(self, request: pb.CompareRequest, _context: object) -> pb.CompareReply:
        reply = pb.CompareReply(node_id=self._host.settings.node_id, cluster_id=self._cluster_id)
        problem: str | None = None
        if request.step == pb.COMPARE_CLOSE:
            self._close(request.comparison_id)
        elif request.step == pb.COMPARE_NAMES:
            reply.names.CopyFrom(_without_secrets(self._host.catalog_records.whole()))
        elif request.step == pb.COMPARE_READ:
            problem = await self._read_page(request.comparison_id, reply)
        elif request.partition not in self._host.replicas:
            problem = "the node holds no replica of the partition"
        elif request.step == pb.COMPARE_PROPOSE:
            problem = await self._propose(request)
        else:
            problem = self._register(request, reply)
        reply.problem = problem or ""
        return reply

    def _register(self, request: pb.CompareRequest, reply: pb.CompareReply) -> str | None:
        replica, comparison_id = self._host.replicas[request.partition], request.comparison_id
        if replica.group.status().role in ("rebuilding", "installing"):
            return "the replica is being rebuilt or is receiving a snapshot"
        if comparison_id not in self._open:
            if len(self._open) >= COMPARISONS_MAX:
                return f"{COMPARISONS_MAX} comparisons are open; an abandoned one expires after {IDLE_S_MAX:.0f} s"
            self._open[comparison_id] = _Comparison(replica.state)
            replica.state.awaited_comparisons[comparison_id] = self._open[comparison_id].freeze
        reply.index = self._renew(comparison_id).index
        reply.replica_delay_ms = round(1000 * replica.group.follower.delayed_commits.delay_s)
        return None

    async def _propose(self, request: pb.CompareRequest) -> str | None:
        if not self._host.group(request.partition).is_ready_leader:
            return "the node is not the leader"
        entry = log_pb2.LogEntry(comparison_ids=[request.comparison_id])
        if not await commit_own(self._host, request.partition, entry):
            return "leadership was lost during the request"
        # Otherwise the followers of an idle partition would learn of the commit only with a heartbeat.
        self._host.hurry()
        return None

    async def _read_page(self, comparison_id: int, reply: pb.CompareReply) -> str | None:
        while (pause_s := self._next_page_at - self._clock.monotonic()) > 0:  # noqa: ASYNC110
            await asyncio.sleep(pause_s)
        if comparison_id not in self._open or (rows := self._renew(comparison_id).rows) is None:
            return "the comparison has expired, or the node has restarted"
        started_at, reply.is_last = self._clock.monotonic(), True
        try:
            for key, value in islice(rows, PAGE_ROWS_MAX):
                reply.is_last = False
                if not (key.startswith(keyspace.STREAMS) and keyspace.may_be_deferred(value)):
                    reply.rows.add(key=key, digest=blake2b(value, digest_size=16).digest(), size_bytes=len(value))
                if self._clock.monotonic() - started_at >= PAGE_S_MAX:
                    break
        except StoreError as error:
            self._close(comparison_id)
            return str(error)
        self._next_page_at = started_at + (self._clock.monotonic() - started_at) / LOOP_SHARE_MAX
        return None

    def _renew(self, comparison_id: int) -> _Comparison:
        comparison = self._open[comparison_id]
        if comparison.expiry is not None:
            comparison.expiry.cancel()
        comparison.expiry = asyncio.get_running_loop().call_later(IDLE_S_MAX, self._close, comparison_id)
        return comparison

    def _close(self, comparison_id: int) -> None:
        if (comparison := self._open.pop(comparison_id, None)) is not None:
            comparison.state.awaited_comparisons.pop(comparison_id, None)
            if comparison.expiry is not None:
                comparison.expiry.cancel()


def _without_secrets(catalog: catalog_pb2.Catalog) -> catalog_pb2.Catalog:
    """Copy only what names a table, index or stream and decodes a key, so that no key material leaves the node."""
    names = catalog_pb2.Catalog(version=catalog.version)
    for table in catalog.tables:
        copy = names.tables.add(table_id=table.table_id, name=table.name, region=table.region, indexes=table.indexes)
        copy.partition_key.CopyFrom(table.partition_key)
        if table.HasField("sort_key"):
            copy.sort_key.CopyFrom(table.sort_key)
        for index in copy.indexes:
            index.ClearField("hash_key")
    for stream in catalog.streams:
        names.streams.add(stream_id=stream.stream_id, table_name=stream.table_name, created_at_ms=stream.created_at_ms)
    return names
