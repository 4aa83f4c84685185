"""Brings a replica up to date with its journal. Any number of processes may do so at once.

Invariants: only what is chosen is merged, and in the order of the journal, so that a stream misses no write; the
version of a row is its slot and its place there.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from dynamo.errors import DynamoError
from services.global_tables.strong.quorum import Quorum, Trimmed
from services.global_tables.strong.site import RETRY_S, Site
from wire import data_pb2
from wire import journal_pb2 as pb
from wire.versions import encode_version

# In a row; then a copy begins anew, perhaps of the other replica.
PAGE_FAILURES_MAX: Final = 8


class Learner:
    """That of one process. Everything raises DynamoError."""

    def __init__(self, site: Site, quorum: Quorum) -> None:
        self._site = site
        self._quorum = quorum
        self._applied_slot = 0
        self._turn = asyncio.Lock()

    @property
    def applied_slot(self) -> int:
        """The replica is known to have everything up to here."""
        return max(self._applied_slot, self._quorum.heads[self._site.seat].applied_slot)

    async def apply(self, entries: Sequence[pb.JournalEntry]) -> None:
        """Chosen entries that follow what the replica has without a gap."""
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
        """Up to a slot that the quorum knows to be chosen. Raises Trimmed."""
        while self.applied_slot < slot:
            async with self._turn:
                if self.applied_slot + 1 < slot:
                    # Another process may have done it.
                    await self._quorum.ask(self._site.seat, pb.JournalRequest())
                if self.applied_slot < slot:
                    await self.step()

    async def step(self) -> None:
        """Apply one page; more must be chosen than is applied. Raises Trimmed."""
        after_slot, chosen = self.applied_slot, self._quorum.chosen
        read = pb.JournalRead(after_slot=after_slot, until_slot=chosen.slot, with_bodies=True)
        own = await self._quorum.ask(self._site.seat, pb.JournalRequest(read=read))
        entries = []
        for slot, entry in enumerate(own.entries, after_slot + 1):
            # All that a ballot proposed before a chosen entry was chosen. Of others only a majority can tell.
            if (entry.slot, entry.ballot) != (slot, chosen.ballot):
                break
            entries.append(entry)
        await self.apply(entries or await self._quorum.read(after_slot, chosen.slot, with_bodies=True))

    async def heal(self) -> None:
        """Copy another replica that the journal follows on from."""
        heads = self._quorum.heads
        needed_slot = max(self.applied_slot + 1, *(head.trimmed_slot for head in heads))
        sources = [seat for seat in self._site.replica_seats if heads[seat].applied_slot >= needed_slot]
        if not sources:
            raise Trimmed
        # By chance: the one that is furthest may be lost since it said so.
        source = self._site.rng.choice(sources)
        slot = heads[source].applied_slot
        # Current routers present their ring as one partition. Older releases count their real ones.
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
        """Let the own acceptor tell everybody how far the replica is."""
        news = pb.JournalHead(applied_slot=self.applied_slot, is_complete=is_complete)
        await self._quorum.ask(self._site.seat, pb.JournalRequest(news=news))
