"""Sends requests to the three acceptors of a journal, and tracks the state that they report to this process.

Invariant: a request waits for only two of the acceptors. The data in flight to each acceptor is limited, so an acceptor
that hangs misses entries, and its journal has gaps.
"""

import asyncio
from collections.abc import Iterable
from typing import Final

from dynamo.errors import DynamoError, service_unavailable
from services.global_tables.strong.site import MAJORITY, MEMBER_COUNT, Site
from topology.base.journals import BASE_SLOT
from wire import journal_pb2 as pb

# The limit per member. Each call counts as CALL_BYTES plus the size of its entry.
IN_FLIGHT_BYTES_MAX: Final = 16 * 1024 * 1024
CALL_BYTES: Final = 16 * 1024


class Trimmed(DynamoError):
    def __init__(self) -> None:
        super().__init__("ServiceUnavailable", "This replica waits for a copy of another one", status=503)


def latest_entries(replies: Iterable[pb.JournalReply]) -> dict[int, pb.JournalEntry]:
    """Return the highest-ballot entry of each slot. Among a majority's replies, that is the chosen entry, if any."""
    entries = [entry for reply in replies for entry in reply.entries]
    return {entry.slot: entry for entry in sorted(entries, key=lambda entry: entry.ballot)}


class Quorum:
    """A client of a journal's acceptors. Its coroutines raise DynamoError if too few acceptors agree."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._in_flight_bytes = [0] * MEMBER_COUNT
        # The last head that each acceptor reported, by member index.
        self.heads = [pb.JournalHead() for _ in range(MEMBER_COUNT)]
        # The highest ballot and chosen slot seen so far. `chosen` is replaced, never mutated.
        self.ballot = 0
        self.chosen = pb.SlotBallot(slot=BASE_SLOT)
        self.round_trip_s = 0.0
        # Taken from the last entry that this process got chosen, because an accepted entry may still be replaced.
        self.forgotten_slot = 0

    @property
    def news(self) -> pb.JournalHead:
        """The update for the acceptors: the highest chosen slot, and the slot up to which request ids were evicted."""
        return pb.JournalHead(chosen=self.chosen, forgotten_slot=self.forgotten_slot)

    def observe(self, ballot: int, chosen: pb.SlotBallot) -> None:
        self.ballot = max(self.ballot, ballot)
        if chosen.slot > self.chosen.slot:
            self.chosen = pb.SlotBallot(slot=chosen.slot, ballot=chosen.ballot)

    async def call(self, member_index: int, request: pb.JournalRequest, issued_at: int = 0) -> pb.JournalReply:
        reply = await self._site.call(member_index, request, issued_at)
        if not reply.head.is_open:
            raise service_unavailable("The journal of the table is not open")
        head = self.heads[member_index] = reply.head
        self.observe(head.promised, head.chosen)
        if sum(other.last == head.last for other in self.heads) >= MAJORITY:
            self.observe(0, head.last)
        return reply

    def broadcast(self, request: pb.JournalRequest) -> asyncio.Queue[pb.JournalReply | None]:
        """Send a request to all acceptors. The queue receives each reply, or None for a failure or a refusal."""
        replies: asyncio.Queue[pb.JournalReply | None] = asyncio.Queue(MEMBER_COUNT)
        for member_index in range(MEMBER_COUNT):
            self._site.start(self._deliver(member_index, request, replies))
        return replies

    async def _deliver(
        self, member_index: int, request: pb.JournalRequest, replies: asyncio.Queue[pb.JournalReply | None]
    ) -> None:
        if self._in_flight_bytes[member_index] >= IN_FLIGHT_BYTES_MAX:
            replies.put_nowait(None)
            return
        size_bytes = CALL_BYTES + request.accept.size_bytes
        self._in_flight_bytes[member_index] += size_bytes
        try:
            reply = await self.call(member_index, request)
            replies.put_nowait(None if reply.is_refused else reply)
        except DynamoError:
            replies.put_nowait(None)
        finally:
            self._in_flight_bytes[member_index] -= size_bytes

    async def majority(self, request: pb.JournalRequest) -> list[pb.JournalReply]:
        """Send a request to all acceptors, and return the first two replies that are not refusals."""
        began_s, replies = self._site.now_s(), self.broadcast(request)
        ballot = request.prepare or request.accept.ballot
        agreed: list[pb.JournalReply] = []
        for received in range(1, MEMBER_COUNT + 1):
            if (reply := await replies.get()) is not None:
                agreed.append(reply)
            elif 0 < ballot < self.ballot or received - len(agreed) >= MAJORITY:
                break
            if len(agreed) == MAJORITY:
                self.round_trip_s = self._site.now_s() - began_s
                return agreed
        raise service_unavailable("Two of the table's three regions have to agree")

    async def read(self, after_slot: int, until_slot: int, *, with_bodies: bool) -> list[pb.JournalEntry]:
        """Return a non-empty prefix of the entries in a range that is known to be chosen. Raises Trimmed."""
        read = pb.JournalRead(after_slot=after_slot, until_slot=until_slot, with_bodies=with_bodies)
        replies = await self.majority(pb.JournalRequest(read=read))
        if any(reply.head.trimmed_slot > after_slot for reply in replies):
            raise Trimmed
        entries = latest_entries(replies)
        slots = range(after_slot + 1, min(reply.until_slot for reply in replies) + 1)
        if not all(slot in entries for slot in slots):
            raise service_unavailable("A region has lost a part of the table's journal")
        return [entries[slot] for slot in slots]
