"""The two phases of Paxos, used by proposers and for sealing a journal. Both raise DynamoError.

Invariant: a slot is proposed only after the previous one is chosen. So of the slots that a majority reports, all but
the last are already chosen.
"""

from services.global_tables.strong.quorum import Quorum, Trimmed, latest_entries
from services.global_tables.strong.site import MEMBER_COUNT
from topology.base.journals import BASE_SLOT
from wire import journal_pb2 as pb


async def win_ballot(quorum: Quorum, member_index: int, *, seals: bool = False) -> tuple[int, pb.JournalEntry | None]:
    """Run Paxos phase 1 with a new ballot, and get the journal's last entry chosen under that ballot.

    Returns the ballot and that entry, which is None if the journal is empty.
    """
    ballot = (quorum.ballot // MEMBER_COUNT + 1) * MEMBER_COUNT + member_index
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
    """Run Paxos phase 2 for an entry. Returns the largest journal size, in bytes, among the accepting majority.

    The entry may still be chosen after an error.
    """
    replies = await quorum.majority(pb.JournalRequest(accept=entry, seals=seals, news=quorum.news))
    quorum.observe(entry.ballot, pb.SlotBallot(slot=entry.slot, ballot=entry.ballot))
    quorum.forgotten_slot = entry.forgotten.slot
    return max(reply.head.size_bytes for reply in replies)
