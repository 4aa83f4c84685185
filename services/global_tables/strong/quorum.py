"""The three acceptors of a journal, and what one process has heard from them.

Invariant: nobody waits for the third. What is under way to a member that hangs is bounded: it gets gaps instead.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final

from dynamo.errors import DynamoError, service_unavailable
from services.global_tables.strong.site import MAJORITY, SEATS, Site
from topology.base.journals import BASE_SLOT
from wire import journal_pb2 as pb

# To one member; a small call counts as CALL_BYTES.
UNDER_WAY_BYTES_MAX: Final = 16 * 1024 * 1024
CALL_BYTES: Final = 16 * 1024


class Trimmed(DynamoError):
    """The entries that are asked for are gone."""

    def __init__(self) -> None:
        super().__init__("ServiceUnavailable", "This replica waits for a copy of another one", status=503)


def latest_entries(replies: Iterable[pb.JournalReply]) -> dict[int, pb.JournalEntry]:
    """By slot the one of the highest ballot. Among a majority that is the chosen one, if one was chosen before."""
    entries = [entry for reply in replies for entry in reply.entries]
    return {entry.slot: entry for entry in sorted(entries, key=lambda entry: entry.ballot)}


class Quorum:
    """Everything raises DynamoError when too few agree."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._under_way_bytes = [0] * SEATS
        # By seat, as heard last.
        self.heads = [pb.JournalHead() for _ in range(SEATS)]
        # The highest that were heard of. `chosen` is replaced, never changed.
        self.ballot = 0
        self.chosen = pb.SlotBallot(slot=BASE_SLOT)
        self.round_trip_s = 0.0
        # Of the last entry that this process has had chosen. One that is only accepted may give way to another.
        self.forgotten_slot = 0

    @property
    def news(self) -> pb.JournalHead:
        """What a proposer has to tell."""
        return pb.JournalHead(chosen=self.chosen, forgotten_slot=self.forgotten_slot)

    def hear(self, ballot: int, chosen: pb.SlotBallot) -> None:
        """Somebody has this ballot, and this is chosen."""
        self.ballot = max(self.ballot, ballot)
        if chosen.slot > self.chosen.slot:
            self.chosen = pb.SlotBallot(slot=chosen.slot, ballot=chosen.ballot)

    async def ask(self, seat: int, request: pb.JournalRequest, issued_at: int = 0) -> pb.JournalReply:
        reply = await self._site.ask(seat, request, issued_at)
        if not reply.head.is_open:
            raise service_unavailable("The journal of the table is not open")
        head = self.heads[seat] = reply.head
        self.hear(head.promised, head.chosen)
        if sum(other.last == head.last for other in self.heads) >= MAJORITY:
            self.hear(0, head.last)
        return reply

    def tell(self, request: pb.JournalRequest) -> asyncio.Queue[pb.JournalReply | None]:
        """Send to all. The queue gets the reply of each; None for a failure or a refusal."""
        replies: asyncio.Queue[pb.JournalReply | None] = asyncio.Queue(SEATS)
        for seat in range(SEATS):
            self._site.start(self._deliver(seat, request, replies))
        return replies

    async def _deliver(
        self, seat: int, request: pb.JournalRequest, replies: asyncio.Queue[pb.JournalReply | None]
    ) -> None:
        if self._under_way_bytes[seat] >= UNDER_WAY_BYTES_MAX:
            replies.put_nowait(None)
            return
        size_bytes = CALL_BYTES + request.accept.size_bytes
        self._under_way_bytes[seat] += size_bytes
        try:
            reply = await self.ask(seat, request)
            replies.put_nowait(None if reply.is_refused else reply)
        except DynamoError:
            replies.put_nowait(None)
        finally:
            self._under_way_bytes[seat] -= size_bytes

    async def majority(self, request: pb.JournalRequest) -> list[pb.JournalReply]:
        """The replies of the first two that agree."""
        began_s, replies = self._site.now_s(), self.tell(request)
        ballot = request.prepare or request.accept.ballot
        agreed: list[pb.JournalReply] = []
        for heard in range(1, SEATS + 1):
            if (reply := await replies.get()) is not None:
                agreed.append(reply)
            elif 0 < ballot < self.ballot or heard - len(agreed) >= MAJORITY:
                break
            if len(agreed) == MAJORITY:
                self.round_trip_s = self._site.now_s() - began_s
                return agreed
        raise service_unavailable("Two of the table's three regions have to agree")

    async def read(self, after_slot: int, until_slot: int, *, with_bodies: bool) -> list[pb.JournalEntry]:
        """The first entries of a range that is known to be chosen, at least one. Raises Trimmed."""
        read = pb.JournalRead(after_slot=after_slot, until_slot=until_slot, with_bodies=with_bodies)
        replies = await self.majority(pb.JournalRequest(read=read))
        if any(reply.head.trimmed_slot > after_slot for reply in replies):
            raise Trimmed
        entries = latest_entries(replies)
        slots = range(after_slot + 1, min(reply.until_slot for reply in replies) + 1)
        if not all(slot in entries for slot in slots):
            raise service_unavailable("A region has lost a part of the table's journal")
        return [entries[slot] for slot in slots]
