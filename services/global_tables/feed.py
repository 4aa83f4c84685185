"""Replicates one partition to one peer by sending its outbox, plus a full copy when the outbox is not enough.

Invariants: the cursor advances only past data that the peer has made durable, and is valid at every `await`. Sending
anything twice is harmless. After a split, the child's writes are sent after the parent's earlier writes.
"""

import asyncio
from collections import deque
from typing import Final, NamedTuple

from dynamo.errors import DynamoError
from dynamo.keys import PARTITION_HASH_BYTES
from dynamo.limits import STREAM_RECORDS_MAX
from services.global_tables.cursors import Cursors, last_written
from services.global_tables.merging import merge_into, outbox_state, read_versions
from services.global_tables.receiving import SHIP
from services.global_tables.sender import Sender
from services.jobs.cluster import PartitionMoved
from topology.catalog.region_links import link_between
from wire import catalog_pb2, data_pb2
from wire.versions import member_of, rows_of_outbox

# Accounts for most of the usual replication lag. Polling more often makes smaller batches, which slows writers.
POLL_S: Final = 0.2
RETRY_S_MAX: Final = 1.0
# Beyond this many samples, every other one is dropped. The affected writes then appear slightly younger.
SAMPLES_MAX: Final = 2048


class _PositionSample(NamedTuple):
    """A position of the outbox, and the local time at which this worker saw it.

    A position is a hybrid time, but other regions' clocks can advance it, so lag is measured by these samples instead.
    """

    position: int
    monotonic_s: float
    wall_ms: int


class Feed:
    """Sends one partition's writes to one peer. A new epoch gets a new Feed with the same cursor."""

    def __init__(
        self, sender: Sender, peer: catalog_pb2.Member, partition: int, cursors: Cursors, page_slots: asyncio.Semaphore
    ) -> None:
        """`cursors` must have a cursor for every current partition. All feeds to `peer` share `page_slots`.

        Each page that a feed holds in memory takes one slot.
        """
        self.partition = partition
        self.cursor = cursor = cursors.by_partition[partition]
        self.copied_items = 0
        # The error message of the last attempt, or empty if it succeeded.
        self.problem = ""
        self._sender = sender
        self._cluster = sender.cluster
        self._peer = peer
        self._cursors = cursors
        self._splits = self._cluster.partition_map.splits[partition]
        self._page_slots = page_slots
        self._samples: deque[_PositionSample] = deque()
        self._copied_key = bytes.fromhex(cursor.copied_hash or "")
        # The copy must reflect all log entries up to this time.
        self._copy_time = 0

    async def run(self) -> None:
        """Poll the outbox and send new writes until cancelled, backing off after errors."""
        pause_s = POLL_S
        while True:
            try:
                has_more = await self._step()
            except PartitionMoved:
                self._follow_split()
                continue
            except DynamoError as error:
                self.problem = error.message
                await asyncio.sleep(pause_s)
                pause_s = min(1.5 * pause_s, RETRY_S_MAX)
                continue
            self.problem, pause_s = "", POLL_S
            if not has_more:
                # Wake all feeds at the same time, so that their requests share frames.
                await asyncio.sleep(POLL_S - (self._cluster.clock.monotonic() + POLL_S / 2) % POLL_S + POLL_S / 2)

    def _follow_split(self) -> None:
        """Hand the moved range over to the cursors of the children."""
        partition_map = self._cluster.partition_map
        self._cursors.cover(partition_map)
        self._splits = partition_map.splits[self.partition]

    async def _step(self) -> bool:
        """Send up to one outbox page and one copy page. Returns whether more is ready to be sent."""
        sender, cursor, partition = self._sender, self.cursor, self.partition
        if cursor.epoch != sender.epoch:
            # Fence removed regions first. The copy forwards the writes that a removed region sent only to this region,
            # and would miss any that arrived later.
            await merge_into(
                self._cluster, sender.outbox_id, partition, self._splits, data_pb2.Merge(epoch=sender.epoch)
            )
        state = await outbox_state(self._cluster, sender.outbox_id, partition, self._splits)
        if not state.opened_time:
            return False
        if cursor.epoch != sender.epoch or cursor.position < state.trimmed_position:
            self._begin_copy(state)
        self._copy_time = self._copy_time or state.applied_time
        self._track_lag(state.newest_position)
        if not self._cursors.follows_parent(partition, state.parent_position):
            return False
        due = self._due_position()
        if self.problem:
            # Probe with an empty shipment, to avoid reading a page every second for a peer that is still unreachable.
            await sender.send(self._peer, SHIP)
        async with self._page_slots:
            has_more = due > cursor.position and await self._send_outbox(state, due)
            if cursor.copied_hash is not None:
                await self._send_copy(state)
        self._track_lag(state.newest_position)
        return has_more or cursor.copied_hash is not None

    def _begin_copy(self, state: data_pb2.RecordingState) -> None:
        cursor = self.cursor
        if cursor.epoch < 0 or cursor.position < state.trimmed_position:
            self._cursors.skip_to(self.partition, last_written(state))
        cursor.epoch, cursor.copied_hash = self._sender.epoch, ""
        self._copied_key, self._copy_time, self.copied_items = b"", state.applied_time, 0

    def _track_lag(self, newest_position: int) -> None:
        """Sample the outbox's newest position, and update the time since which the peer has been behind."""
        samples, cursor, clock = self._samples, self.cursor, self._cluster.clock
        has_moved = False
        while samples and samples[0].position <= cursor.position:
            samples.popleft()
            has_moved = True
        if newest_position > (samples[-1].position if samples else cursor.position):
            if len(samples) >= SAMPLES_MAX:
                self._samples = samples = deque(list(samples)[::2])
            samples.append(_PositionSample(newest_position, clock.monotonic(), clock.wall_ms()))
        if cursor.copied_hash is not None or (samples and not has_moved):
            cursor.behind_since_ms = cursor.behind_since_ms or clock.wall_ms()
        else:
            cursor.behind_since_ms = samples[0].wall_ms if samples else 0

    def _due_position(self) -> int:
        """Return the last position that is older than the link's injected delay.

        Writes wait out the delay in the outbox, because delaying the calls would also limit throughput.
        """
        link = link_between(self._cluster.copy.region_links, self._sender.table.region, self._peer.region)
        before_s = self._cluster.clock.monotonic() - link.delay_ms / 1000
        return next((one.position for one in reversed(self._samples) if one.monotonic_s <= before_s), 0)

    async def _send_outbox(self, state: data_pb2.RecordingState, until: int) -> bool:
        sender, cursor = self._sender, self.cursor
        read = data_pb2.StreamRead(
            shard_ms=state.opened_time >> 16, position=cursor.position + 1, until=until, limit=STREAM_RECORDS_MAX
        )
        page = data_pb2.StreamPage.FromString(
            await self._cluster.submit(
                data_pb2.STREAM_READ, self.partition, sender.outbox_id, read.SerializeToString(), prefers_leader=True
            )
        )
        if not page.rows:
            # The outbox was just trimmed, or the replica that served the read is lagging.
            return False
        await sender.send(self._peer, SHIP, rows=rows_of_outbox(page, sender.group.own_id))
        cursor.position = page.positions[-1]
        return cursor.position < until

    async def _send_copy(self, state: data_pb2.RecordingState) -> None:
        sender = self._sender
        rows = await read_versions(
            self._cluster, sender.outbox_id, self.partition, self._splits, self._copied_key, self._copy_time
        )
        if not rows.keys:
            # Advance the peer's clock. A new member with a slow clock could otherwise write below the horizon, and its
            # peers would drop those writes.
            await sender.send(self._peer, SHIP, clock=state.clock)
            self.cursor.copied_hash = None
            return
        foreign = [
            row for row in zip(rows.keys, rows.items, rows.versions, strict=True) if member_of(row[2]) != self._peer.id
        ]
        if foreign:
            keys, items, versions = zip(*foreign, strict=True)
            await sender.send(self._peer, SHIP, rows=data_pb2.VersionedRows(keys=keys, items=items, versions=versions))
        self._copied_key = rows.keys[-1]
        # Store only the hash: full keys for all partitions would not fit into a job record.
        self.cursor.copied_hash = self._copied_key[:PARTITION_HASH_BYTES].hex()
        self.copied_items += len(foreign)
