"""Time to live (TTL): finds and deletes expired items in the partitions that this node leads.

A sweep scans the stored rows in slices of a millisecond, with pauses in between. Each deletion is an ordinary write
that the leader evaluates against the latest item, so an item whose TTL was extended in the meantime survives.

Invariants: an expired item stays visible until it is swept. A sweep blocks the event loop for one slice at a time, and
has at most EXPIRES_IN_FLIGHT_MAX deletions in flight. It stops within one slice after this node's catalog shows that
TTL was disabled or uses another attribute. An item is deleted only if it has expired by the clocks of a majority of its
partition's voters, including this node.
"""

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

import orjson

from dynamo.expiry import expiry_mark, is_expired, may_be_expired
from dynamo.records import record_json
from dynamo.values import decode_item
from node.hosting.host import NodeHost
from node.hosting.replica import Replica
from node.leader.leadership import Leadership
from node.storage import keyspace
from replication.membership import Quorums
from replication.ports import NotCached
from runtime.clock import Clock
from runtime.logs import get_logger
from runtime.steady_clock import SteadyClock
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, data_pb2

log = get_logger()

EXPIRES_IN_FLIGHT_MAX = 128
# How long one slice may block the event loop. Scanning a row takes about 2 microseconds.
SLICE_S = 0.001
_ROWS_PER_CLOCK_CHECK = 32
# A periodic sweep leaves 90% of the event loop to clients. A sweep that an operator requested leaves half.
PAUSE_S = 0.009
FORCED_PAUSE_S = 0.001
# The pause after a load was refused, because the disk hangs or is overloaded.
LOAD_RETRY_S = 0.1
# A sweep waits this long for other nodes to confirm its time, and then uses the earlier time that they have reached.
CONFIRM_S = 1.0
_CONFIRM_POLL_S = 0.01


class ExpiringTable(NamedTuple):
    """A table with TTL enabled."""

    table_id: int
    attribute: str
    mark: bytes


class Slice(NamedTuple):
    """One slice of a TTL scan: the keys of the expired items, and where to continue (None at the end of the table)."""

    expired: list[bytes]
    cursor: bytes | None


def expiring(table: catalog_pb2.Table | None) -> ExpiringTable | None:
    """Return the TTL of a table that is ACTIVE and has TTL enabled, unless its KMS key is unusable."""
    if table is None or table.state != catalog_pb2.TABLE_ACTIVE or b'"TimeToLive"' not in table.settings_json:
        return None
    time_to_live = orjson.loads(table.settings_json).get("TimeToLive") or {}
    if not time_to_live.get("Enabled") or table.HasField("key_problem"):
        return None
    attribute = time_to_live["AttributeName"]
    return ExpiringTable(table.table_id, attribute, expiry_mark(attribute))


def _is_expiring(table: catalog_pb2.Table) -> bool:
    return expiring(table) is not None


def majority_time_s(own_s: int, peers_s: Mapping[str, int], quorums: Quorums) -> int:
    """Return the latest time that this node and the rest of a quorum have all reached, or 0 if too few are known."""
    return max((min([own_s, *(peers_s.get(peer, 0) for peer in peers)]) for peers in quorums), default=0)


def sweep_slice(
    scan: Callable[[bytes, bytes], Iterator[tuple[bytes, bytes]]],
    table: ExpiringTable,
    cursor: bytes,
    now_s: int,
    monotonic: Callable[[], float],
    ends_at: float,
) -> Slice:
    """Scan rows from the logical key `cursor`, until the time `ends_at` or EXPIRES_IN_FLIGHT_MAX expired items.

    The slice also ends at a row that is not cached. Raises NotCached if that is its first row.
    """
    expired: list[bytes] = []
    start, end = keyspace.table_range(table.table_id)
    head = keyspace.PREFIX_BYTES + len(start)
    mark = table.mark
    key = b""
    try:
        for number, (key, record) in enumerate(scan(cursor, end), start=1):
            is_decoded = may_be_expired(record, mark, now_s)
            if is_decoded and is_expired(decode_item(record_json(record)), table.attribute, now_s):
                expired.append(key[head:])
            elif not is_decoded and number % _ROWS_PER_CLOCK_CHECK:
                continue
            if len(expired) >= EXPIRES_IN_FLIGHT_MAX or monotonic() >= ends_at:
                # Resume at the smallest key after `key`.
                return Slice(expired, key[keyspace.PREFIX_BYTES :] + b"\0")
    except NotCached:
        if not key:
            raise
        return Slice(expired, key[keyspace.PREFIX_BYTES :] + b"\0")
    return Slice(expired, None)


class ExpirySweeper:
    def __init__(self, host: NodeHost, clock: Clock, interval_s: float) -> None:
        self._host = host
        self._clock = clock
        self._steady_clock = SteadyClock(clock)
        self._interval_s = interval_s
        self._one_at_a_time = asyncio.Lock()
        # When the next pause is due. Small tables and partitions share one time slice.
        self._slice_ends_at = 0.0

    async def run(self) -> None:
        while True:
            await asyncio.sleep(self._interval_s)
            await self.sweep(PAUSE_S, now_s=self._steady_clock.wall_ms() // 1000)

    async def sweep(self, pause_s: float, now_s: int | None = None, only: Sequence[int] = ()) -> data_pb2.SweepReply:
        """Delete the expired items of the partitions that this node leads. A non-empty `only` limits the partitions.

        `now_s` is this node's time, by default its wall clock. If a sweep is running, this call waits for it and then
        sweeps again, because rows may have expired after the first sweep passed them.
        """
        async with self._one_at_a_time:
            began_at = self._clock.monotonic()
            deleted = 0
            wanted = set(only or [each.id for each in (self._host.catalog or catalog_pb2.Catalog()).partitions])
            wanted.discard(CATALOG_PARTITION)
            led = self._leaderships(wanted)
            table_ids = sorted(self._host.catalog_records.tables.where(_is_expiring))
            times_s = await self._confirmed_times(list(led), now_s) if table_ids and led else {}
            if unconfirmed := sorted(one for one, time_s in times_s.items() if not time_s):
                log.warning("expiry_waits_for_other_clocks", partitions=unconfirmed)
                led = {one: leadership for one, leadership in led.items() if times_s[one]}
            self._slice_ends_at = self._clock.monotonic() + SLICE_S
            for table in filter(None, map(self._expiring, table_ids)):
                for group_id in led:
                    # the replica may have left this node in the meantime
                    if partition := self._host.replicas.get(group_id):
                        deleted += await self._sweep_rows(group_id, partition, table, pause_s, times_s[group_id])
            took_s = self._clock.monotonic() - began_at
            self._host.metrics.swept(took_s, self._clock.wall_ms() / 1000)
            if deleted:
                log.info("expired_items_deleted", deleted=deleted, took_s=round(took_s, 3))
            swept = {group_id for group_id, now in self._leaderships(wanted).items() if now is led.get(group_id)}
            children = [
                split.child for one in swept for split in self._host.replicas[one].state.lineage.record.children
            ]
            return data_pb2.SweepReply(
                deleted=deleted, unswept=sorted(wanted - swept), swept=sorted(swept), children=sorted(children)
            )

    async def _confirmed_times(self, group_ids: list[int], now_s: int | None) -> dict[int, int]:
        """Ask the peers for their wall clocks, and return each partition's `majority_time_s`."""
        own_s, watch = now_s or self._clock.wall_ms() // 1000, self._host.latency_watch
        quorums = {one: self._host.group(one).members.quorums for one in group_ids}
        watch.clocks_s.clear()
        watch.ping(asked_at := self._clock.monotonic())
        while True:
            times_s = {one: majority_time_s(own_s, watch.clocks_s, quorums[one]) for one in group_ids}
            if min(times_s.values()) == own_s or self._clock.monotonic() >= asked_at + CONFIRM_S:
                return times_s
            await asyncio.sleep(_CONFIRM_POLL_S)

    def _leaderships(self, wanted: set[int]) -> dict[int, Leadership]:
        replicas = self._host.replicas.items()
        return {group_id: each.leadership for group_id, each in replicas if group_id in wanted and each.leadership}

    def _expiring(self, table_id: int) -> ExpiringTable | None:
        return expiring(self._host.catalog_records.tables.by_id.get(table_id))

    async def _sweep_rows(
        self, group_id: int, partition: Replica, table: ExpiringTable, pause_s: float, now_s: int
    ) -> int:
        cursor: bytes | None = keyspace.table_range(table.table_id)[0]
        deleted = 0
        while cursor is not None and partition.group.is_leader and table == self._expiring(table.table_id):
            if partition.state.history.refuses(table.table_id):
                log.warning("expiry_waits_for_room_in_history", partition=group_id, table=table.table_id)
                break
            try:
                expired, cursor = sweep_slice(
                    partition.state.scan_cached, table, cursor, now_s, self._clock.monotonic, self._slice_ends_at
                )
            except NotCached as missed:
                loaded = asyncio.Event()
                is_loading = self._host.disk_reads.try_load(missed.misses, loaded.set)
                await (loaded.wait() if is_loading else asyncio.sleep(LOAD_RETRY_S))
                self._slice_ends_at = self._clock.monotonic() + SLICE_S
                continue
            if expired:
                deleted += await self._expire(group_id, partition, table, expired, now_s)
            if expired or cursor is not None or self._clock.monotonic() >= self._slice_ends_at:
                await asyncio.sleep(pause_s)
                self._slice_ends_at = self._clock.monotonic() + SLICE_S
        return deleted

    async def _expire(
        self, group_id: int, partition: Replica, table: ExpiringTable, keys: list[bytes], now_s: int
    ) -> int:
        expiry = data_pb2.Expiry(attribute=table.attribute, now_s=now_s)
        loop = asyncio.get_running_loop()
        results: list[asyncio.Future[bool | None]] = []
        for key in keys:
            result: asyncio.Future[bool | None] = loop.create_future()
            results.append(result)
            partition.expire(table.table_id, key, expiry, _setter(result))
        self._host.wake(group_id)
        # If a deletion was rejected or its outcome is unknown (None), the next sweep finds the item again.
        deleted = sum(result is True for result in await asyncio.gather(*results))
        self._host.metrics.ttl_deleted.inc(deleted)
        return deleted


def _setter(result: asyncio.Future[bool | None]) -> Callable[[bool | None], None]:
    def resolve(deleted: bool | None) -> None:
        # The sweep may have been cancelled.
        if not result.done():
            result.set_result(deleted)

    return resolve
