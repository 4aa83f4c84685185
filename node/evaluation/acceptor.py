"""One of the three Paxos acceptors of a strongly consistent global table's journal. Pure.

Invariants: a ballot is promised at most once, so no two proposers share a ballot. A closed acceptor never reopens,
because it no longer honors its promises.
"""

from collections.abc import Callable
from typing import Final

from topology.base.journals import BASE_SLOT, HEAD
from wire import journal_pb2 as pb

# Limits one read or trim to a few milliseconds on the event loop.
STEP_SLOTS_MAX: Final = 1024
PAGE_BYTES_MAX: Final = 512 * 1024


def _entry_row(slot: int) -> str:
    return f"{slot:016x}"


def _body_row(slot: int) -> str:
    return f"{slot:016x} body"


class Acceptor:
    def __init__(self, stored: Callable[[str], bytes]) -> None:
        """`stored` returns the row with a given name, or empty bytes if there is none."""
        self._stored = stored
        self._stored_head = stored(HEAD)
        self._reply = pb.JournalReply(head=pb.JournalHead.FromString(self._stored_head))
        self._head = self._reply.head
        # Rows that must be durable before the reply is sent. An empty value deletes the row.
        self.changes: dict[str, bytes] = {}

    def handle(self, request: pb.JournalRequest) -> pb.JournalReply:
        head = self._head
        if request.open and not self._stored_head:
            head.is_open = True
            head.last.slot = head.chosen.slot = head.trimmed_slot = head.erased_slot = BASE_SLOT
        elif request.close:
            head.is_open = False
            self._trim(max(head.last.slot, BASE_SLOT))
        elif head.is_open:
            self._merge_head(request.news)
            self._run_action(request)
        if (encoded := head.SerializeToString()) != self._stored_head:
            self.changes[HEAD] = encoded
        return self._reply

    def _run_action(self, request: pb.JournalRequest) -> None:
        head = self._head
        may_propose = request.seals or not head.is_sealed
        match request.WhichOneof("action"):
            case "read":
                self._read(request.read)
            case "prepare" if may_propose and request.prepare > head.promised:
                head.promised = request.prepare
                head.is_sealed = request.seals
                self._read(pb.JournalRead(after_slot=head.last.slot - 1, until_slot=head.last.slot, with_bodies=True))
            case "accept" if may_propose and request.accept.ballot >= head.promised:
                self._accept(request.accept)
            case "prepare" | "accept":
                self._reply.is_refused = True

    def _merge_head(self, news: pb.JournalHead) -> None:
        head = self._head
        if news.chosen.slot > head.chosen.slot:
            head.chosen.CopyFrom(news.chosen)
        head.applied_slot = max(head.applied_slot, news.applied_slot)
        head.forgotten_slot = max(head.forgotten_slot, news.forgotten_slot)
        head.base_time = max(head.base_time, news.base_time)
        head.is_complete |= news.is_complete
        if news.trimmed_slot:
            self._trim(news.trimmed_slot)

    def _entry(self, slot: int) -> pb.JournalEntry:
        return pb.JournalEntry.FromString(self._stored(_entry_row(slot)))

    def _accept(self, entry: pb.JournalEntry) -> None:
        head, slot = self._head, entry.slot
        if slot <= head.trimmed_slot:
            self._reply.is_refused = True
            return
        head.promised = entry.ballot
        if slot >= head.last.slot:
            head.last.slot, head.last.ballot = slot, entry.ballot
        head.size_bytes += entry.size_bytes - self._entry(slot).size_bytes
        # The body has its own row, because a new proposer reads thousands of entries only for their request ids.
        self.changes[_body_row(slot)], entry.body = entry.body, b""
        self.changes[_entry_row(slot)] = entry.SerializeToString()

    def _read(self, read: pb.JournalRead) -> None:
        if read.after_slot < self._head.trimmed_slot:
            return
        reply, size_bytes = self._reply, 0
        for slot in range(read.after_slot + 1, min(read.until_slot, read.after_slot + STEP_SLOTS_MAX) + 1):
            reply.until_slot = slot
            entry = self._entry(slot)
            if not entry.slot:
                continue
            if read.with_bodies:
                entry.body = self._stored(_body_row(slot))
            reply.entries.append(entry)
            size_bytes += entry.ByteSize()
            if size_bytes >= PAGE_BYTES_MAX:
                return

    def _trim(self, until_slot: int) -> None:
        head = self._head
        head.trimmed_slot = max(head.trimmed_slot, until_slot)
        for slot in range(head.erased_slot + 1, min(head.trimmed_slot, head.erased_slot + STEP_SLOTS_MAX) + 1):
            head.erased_slot = slot
            if (entry := self._entry(slot)).slot:
                head.size_bytes -= entry.size_bytes
                self.changes[_entry_row(slot)] = self.changes[_body_row(slot)] = b""
        if head.erased_slot >= head.last.slot:
            head.erased_slot = head.trimmed_slot
