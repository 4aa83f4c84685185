"""Sends a member's writes to all its current peers, and trims the writes that all peers have received.

Invariant: a slow peer never delays another.
"""

import asyncio
from collections.abc import Set
from contextlib import suppress
from typing import Final

from dynamo.errors import DynamoError
from runtime.json_type import Json
from services.global_tables.cursors import Cursors, last_written, peer_key
from services.global_tables.feed import POLL_S, Feed
from services.global_tables.horizon import advance_horizon
from services.global_tables.merging import seal_outbox
from services.global_tables.receiving import members_digest
from services.global_tables.sender import Sender
from services.jobs.context import Context
from services.jobs.leases import Lease
from topology.catalog.global_tables import job_id_of, outbox_name
from topology.catalog.tables import DELETING
from wire import catalog_pb2, data_pb2

# The number of pages, about 1 MB each, that may be in flight to one peer.
PAGES_MAX: Final = 8
# Trim rarely, because each trim leaves a range deletion that readers have to skip.
TRIM_S: Final = 15.0


class Shipper:
    def __init__(self, context: Context, lease: Lease, table_id: int) -> None:
        self._cluster = context.cluster
        self._lease = lease
        self._table_id = table_id
        # Both are keyed by the peer's member id.
        self._cursors: dict[int, Cursors] = {}
        self._feeds: dict[int, list[Feed]] = {}
        # The position of each partition's last write. Set by `seal`.
        self._last_writes: dict[int, int] | None = None

    async def run(self) -> None:
        """Replicate to the peers until cancelled, restarting the feeds whenever the membership changes."""
        while True:
            # Refresh the catalog first: the saved cursors may come from a worker that had a newer one.
            with suppress(DynamoError):
                await self._cluster.confirm()
                break
            await asyncio.sleep(POLL_S)
        while True:
            sender = self._sender()
            await (asyncio.sleep(POLL_S) if sender is None else self._ship(sender))

    def has_copied(self, member_id: int) -> bool:
        return member_id in self._cursors and self._cursors[member_id].have_copied()

    async def seal(self) -> None:
        """Find the last write that a leaving member has to hand over."""
        while self._last_writes is None:
            with suppress(DynamoError):
                if (sender := self._sender()) is not None:
                    if sender.table.state == DELETING:
                        await seal_outbox(self._cluster, sender.outbox_id)
                    states = await self._cluster.recording_states(sender.outbox_id)
                    self._last_writes = {partition: last_written(state) for partition, state in states.items()}
                    return
            await asyncio.sleep(POLL_S)

    def has_handed_over(self, member_id: int, epoch: int) -> bool:
        """Whether a peer has been sent all the data that this leaving member must hand over. False before `seal`."""
        cursors, last = self._cursors.get(member_id), self._last_writes
        return cursors is not None and last is not None and cursors.have_sent(epoch, last)

    def positions(self, member_ids: Set[int]) -> list[tuple[int, str | None]]:
        """Return the cursor positions of these peers. The value changes whenever one of them receives data."""
        cursors = [feed.cursor for one in sorted(member_ids) for feed in self._feeds.get(one, ())]
        return [(cursor.position, cursor.copied_hash) for cursor in cursors]

    def _sender(self) -> Sender | None:
        copy = self._cluster.copy
        table = copy.tables.by_id.get(self._table_id)
        if table is None or (group := table.global_table) is None or job_id_of(group) != self._lease.job.id:
            return None
        return Sender(self._cluster, table, group) if outbox_name(group) in copy.recordings else None

    async def _ship(self, sender: Sender) -> None:
        """Run the feeds, the trimming and the horizon task until the membership changes."""
        progress = self._lease.job.progress
        self._cursors = {peer.id: Cursors(progress, peer) for peer in sender.peers}
        self._feeds = {peer.id: [] for peer in sender.peers}
        page_slots = {peer.id: asyncio.Semaphore(PAGES_MAX) for peer in sender.peers}
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(one) for one in (self._trim(sender), advance_horizon(sender, progress))]
            while (now := self._sender()) is not None and members_digest(now.group) == members_digest(sender.group):
                for peer in sender.peers:
                    tasks += [
                        group.create_task(one.run()) for one in self._add_feeds(sender, peer, page_slots[peer.id])
                    ]
                await asyncio.sleep(POLL_S)
                self._report(sender)
            for task in tasks:
                task.cancel()

    def _add_feeds(self, sender: Sender, peer: catalog_pb2.Member, page_slots: asyncio.Semaphore) -> list[Feed]:
        """Give each partition of the map a feed to this peer. Returns the new ones."""
        partition_map, cursors, feeds = self._cluster.partition_map, self._cursors[peer.id], self._feeds[peer.id]
        if len(feeds) == partition_map.count:
            return []
        cursors.cover(partition_map)
        fed = {feed.partition for feed in feeds}
        added = [Feed(sender, peer, one, cursors, page_slots) for one in partition_map.splits if one not in fed]
        feeds += added
        return added

    def _report(self, sender: Sender) -> None:
        self._lease.job.progress["peers"] = {peer_key(peer): self._progress_of(peer) for peer in sender.peers}

    def _progress_of(self, peer: catalog_pb2.Member) -> Json:
        feeds, now_ms = self._feeds[peer.id], self._cluster.clock.wall_ms()
        return {
            "region": peer.region,
            "lag_ms": max(0, now_ms - min(feed.cursor.behind_since_ms or now_ms for feed in feeds)),
            "is_copying": not self.has_copied(peer.id),
            "copied_items": sum(feed.copied_items for feed in feeds),
            "problem": max(feed.problem for feed in feeds),
            "cursors": self._cursors[peer.id].to_json(),
        }

    async def _trim(self, sender: Sender) -> None:
        trimmed: dict[int, int] = {}
        while True:
            await asyncio.sleep(TRIM_S)
            by_partition = zip(*self._feeds.values(), strict=True)
            sent = {feeds[0].partition: min(feed.cursor.position for feed in feeds) for feeds in by_partition}
            # Save the cursors first, or the next worker would find these rows missing and copy the table.
            self._report(sender)
            await self._lease.save()
            for partition, position in sent.items():
                if position > trimmed.get(partition, 0):
                    mark = data_pb2.RecordingMark(shipped_position=position).SerializeToString()
                    # A child has none of these rows, so a stale partition map is harmless.
                    splits = self._cluster.partition_map.splits[partition]
                    with suppress(DynamoError):
                        await self._cluster.submit(
                            data_pb2.RECORDING_MARK, partition, sender.outbox_id, mark, splits=splits
                        )
                        trimmed[partition] = position
