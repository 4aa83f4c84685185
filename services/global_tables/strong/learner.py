"""Brings a replica up to date with its journal. Any number of processes may do so at once.

Invariants: only chosen entries are merged into the replica. They are merged in journal order, so that the table's
stream misses no write. A row's version consists of its entry's slot and the row's position in that entry.
"""

import asyncio
from collections.abc import Sequence
from typing import Final

from dynamo.errors import DynamoError
from services.global_tables.strong.quorum import Quorum, Trimmed
from services.global_tables.strong.site import RETRY_S, Site
from wire import data_pb2
from wire import journal_pb2 as pb
from wire.versions import encode_version

# After this many consecutive failures the copy restarts, possibly from the other replica.
PAGE_FAILURES_MAX: Final = 8


class Learner:
    """The Paxos learner of one process. Its coroutines may raise DynamoError."""

    def __init__(self, site: Site, quorum: Quorum) -> None:
        self._site = site
        self._quorum = quorum
        self._applied_slot = 0
        self._lock = asyncio.Lock()

    @property
    def applied_slot(self) -> int:
        return max(self._applied_slot, self._quorum.heads[self._site.own_index].applied_slot)

    async def apply(self, entries: Sequence[pb.JournalEntry]) -> None:
        """Merge chosen entries into the replica. They must follow the applied slot without a gap."""
        merged = data_pb2.VersionedRows()
        for entry in entries:
            rows = pb.JournalBody.FromString(entry.body).rows
            merged.keys.extend(rows.keys)
            merged.items.extend(rows.items)
            merged.versions.extend([encode_version(entry.slot, place, 0) for place in range(len(rows.keys))])
        if merged.keys:
            await self._site.merge(merged)
        self._applied_slot = max(self._applied_slot, entries[-1].slot)

    async def catch_up(self, slot: int) -> None:
        """Apply entries up to `slot`, which must be known to be chosen. Raises Trimmed."""
        while self.applied_slot < slot:
            async with self._lock:
                if self.applied_slot + 1 < slot:
                    # Refresh the applied slot, because another process may have applied these entries.
                    await self._quorum.call(self._site.own_index, pb.JournalRequest())
                if self.applied_slot < slot:
                    await self.step()

    async def step(self) -> None:
        """Apply one page of entries. At least one chosen entry must be unapplied. Raises Trimmed."""
        after_slot, chosen = self.applied_slot, self._quorum.chosen
        read = pb.JournalRead(after_slot=after_slot, until_slot=chosen.slot, with_bodies=True)
        own = await self._quorum.call(self._site.own_index, pb.JournalRequest(read=read))
        entries = []
        for slot, entry in enumerate(own.entries, after_slot + 1):
            # Earlier entries with the chosen entry's ballot are chosen too. Others need a majority read.
            if (entry.slot, entry.ballot) != (slot, chosen.ballot):
                break
            entries.append(entry)
        await self.apply(entries or await self._quorum.read(after_slot, chosen.slot, with_bodies=True))

    async def copy_replica(self) -> None:
        """Copy the items of another replica, which must be ahead of this one and have applied every trimmed entry.

        Raises Trimmed if no replica qualifies.
        """
        heads = self._quorum.heads
        needed_slot = max(self.applied_slot + 1, *(head.trimmed_slot for head in heads))
        sources = [index for index in self._site.replica_members if heads[index].applied_slot >= needed_slot]
        if not sources:
            raise Trimmed
        # Choose at random, because the most advanced replica may have failed since it last reported.
        source = self._site.rng.choice(sources)
        slot = heads[source].applied_slot
        # Current routers report the whole ring as one partition. Older releases report their real partition count.
        request, partitions, failures = pb.CopyRequest(), 1, 0
        while request.partition_place < partitions:
            try:
                page = await self._site.copy_page(source, request)
                await self._site.merge(page.rows)
            except DynamoError:
                failures += 1
                if failures > PAGE_FAILURES_MAX:
                    raise
                await asyncio.sleep(failures * RETRY_S)
                continue
            partitions, failures = page.partitions, 0
            if page.rows.keys:
                request.after = page.rows.keys[-1]
            else:
                request = pb.CopyRequest(partition_place=request.partition_place + 1)
        self._applied_slot = max(self._applied_slot, slot)

    async def save(self, *, is_complete: bool = False) -> None:
        """Store the applied slot in the local acceptor, which reports it to the other members."""
        news = pb.JournalHead(applied_slot=self.applied_slot, is_complete=is_complete)
        await self._quorum.call(self._site.own_index, pb.JournalRequest(news=news))
