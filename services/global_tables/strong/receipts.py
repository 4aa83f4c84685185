"""Tracks the request ids in a journal's recent entries, so that a write in doubt can be retried safely. Pure.

The request ids of one entry are its *receipt*. Old receipts are evicted. Invariants: every entry records how far
eviction has got (`forgotten`), so the next proposer knows which entries to read to rebuild the remaining receipts. A
timestamp is compared only with timestamps from the same region.
"""

from collections import deque
from typing import Final, NamedTuple

from services.global_tables.strong.site import MEMBER_COUNT
from topology.base.journals import BASE_SLOT
from topology.base.request_ids import REQUEST_MEMORY_MS
from wire import data_pb2
from wire import journal_pb2 as pb

# These limits bound how much a new proposer reads before it can serve.
ENTRIES_MAX: Final = 2048
REQUESTS_MAX: Final = 1 << 16
# The total size of the entry bodies, which acceptors must keep because they hold the results.
BODY_BYTES_MAX: Final = 64 * 1024 * 1024


class _EntryReceipt(NamedTuple):
    slot: int
    request_ids: list[bytes]
    issued_at: list[int]
    size_bytes: int
    since_s: float


class Receipts:
    def __init__(self, forgotten: pb.ForgottenWrites | None = None) -> None:
        self.forgotten = forgotten or pb.ForgottenWrites(slot=BASE_SLOT, issued_at=[0] * MEMBER_COUNT)
        self.last_slot = self.forgotten.slot
        # The slot of each write, by request id.
        self.slots: dict[bytes, int] = {}
        self._kept: deque[_EntryReceipt] = deque()
        self._size_bytes = 0

    def add(self, entry: pb.JournalEntry, now_s: float) -> None:
        assert entry.slot == self.last_slot + 1
        kept = _EntryReceipt(entry.slot, entry.request_ids[:], entry.issued_at[:], entry.size_bytes, now_s)
        self._kept.append(kept)
        self.slots.update(dict.fromkeys(kept.request_ids, entry.slot))
        self._size_bytes += entry.size_bytes
        self.last_slot = entry.slot

    def evict(self, now_s: float) -> None:
        """Evict receipts that are too old or over a limit, except the last, which the next proposer must find."""
        while len(self._kept) > 1 and (
            len(self._kept) > ENTRIES_MAX
            or len(self.slots) > REQUESTS_MAX
            or self._size_bytes > BODY_BYTES_MAX
            or now_s - self._kept[0].since_s > REQUEST_MEMORY_MS / 1000
        ):
            oldest = self._kept.popleft()
            self._size_bytes -= oldest.size_bytes
            for request_id in oldest.request_ids:
                self.slots.pop(request_id, None)
            issued_at = [max(pair) for pair in zip(self.forgotten.issued_at, oldest.issued_at, strict=True)]
            self.forgotten = pb.ForgottenWrites(slot=oldest.slot, issued_at=issued_at)

    def may_have_forgotten(self, submission: pb.Submission, write: data_pb2.Operation) -> bool:
        """Whether an earlier attempt of the write may be in a journal entry whose request ids are no longer tracked."""
        if write.owner:
            return write.issued_at <= self.forgotten.issued_at[submission.origin_seat]
        return submission.after_slot < self.forgotten.slot
