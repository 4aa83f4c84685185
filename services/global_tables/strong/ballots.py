"""The two phases of Paxos, for a proposer and for who seals a journal. Both raise DynamoError.

Invariant: a slot is proposed only when the one before is chosen. So all but the last that a majority knows are chosen.
"""

from __future__ import annotations

from services.global_tables.strong.quorum import Quorum, Trimmed, latest_entries
from services.global_tables.strong.site import SEATS
from topology.base.journals import BASE_SLOT
from wire import journal_pb2 as pb


async def win_ballot(quorum: Quorum, seat: int, *, seals: bool = False) -> tuple[int, pb.JournalEntry | None]:
    """A ballot that a majority has promised, and the journal's last entry, which is chosen now; None: it has none."""
    ballot = (quorum.ballot // SEATS + 1) * SEATS + seat
    promises = await quorum.majority(pb.JournalRequest(prepare=ballot, seals=seals))
    last_slot = max(promise.head.last.slot for promise in promises)
    if last_slot == BASE_SLOT:
        return ballot, None
    if any(promise.head.trimmed_slot >= last_slot for promise in promises):
        raise Trimmed
    last = latest_entries(promises)[last_slot]
    last.ballot = ballot
    await choose(quorum, last, seals=seals)
    return ballot, last


async def choose(quorum: Quorum, entry: pb.JournalEntry, *, seals: bool = False) -> int:
    """Have a majority accept an entry; the bytes that the fuller of them holds. After an error it may be chosen yet."""
    replies = await quorum.majority(pb.JournalRequest(accept=entry, seals=seals, news=quorum.news))
    quorum.hear(entry.ballot, pb.SlotBallot(slot=entry.slot, ballot=entry.ballot))
    quorum.forgotten_slot = entry.forgotten.slot
    return max(reply.head.size_bytes for reply in replies)
