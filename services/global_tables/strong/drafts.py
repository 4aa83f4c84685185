"""Builds the next journal entry from submitted writes and their results on the local replica. Pure.

Invariant: every result is recorded in an entry, even if the write changes nothing. This proves that the write saw the
latest state, and gives retries of the write the same result.
"""

from collections.abc import Container, Iterable, Mapping

from services.global_tables.strong.receipts import Receipts
from services.global_tables.strong.site import BATCH_BYTES_MAX, LARGE_WRITE_BYTES, MEMBER_COUNT
from wire import data_pb2
from wire import journal_pb2 as pb


class Draft:
    def __init__(self, receipts: Receipts, ballot: int, *, is_full: bool) -> None:
        """If `is_full`, the journal has reached its size limit and new writes are rejected."""
        self._receipts = receipts
        self._is_full = is_full
        self._entry = pb.JournalEntry(
            slot=receipts.last_slot + 1, ballot=ballot, issued_at=[0] * MEMBER_COUNT, forgotten=receipts.forgotten
        )
        self._body = pb.JournalBody()
        # The index of the member that submitted each new write, by request id.
        self._origins: dict[bytes, int] = {}
        # The writes that the replica must evaluate. Each write's id is its position in this list.
        self.to_try: list[data_pb2.Operation] = []
        # An earlier slot that holds the results of retried writes, or 0. Only one per round, as entries can be large.
        self.retried_slot = 0
        # By request id, and valid once the entry is chosen. A write without a result must be submitted again.
        self.results: dict[bytes, data_pb2.Result] = {}

    def add(
        self, submission: pb.Submission, writes: Iterable[data_pb2.Operation], contested_keys: Container[bytes]
    ) -> None:
        """Classify each write as a retry, an immediate result, or a write that the replica must evaluate."""
        for write in writes:
            request_id = write.request_id
            if request_id in self._origins:
                continue
            if slot := self._receipts.slots.get(request_id):
                self.retried_slot = self.retried_slot or slot
            elif self._receipts.may_have_forgotten(submission, write):
                self.results[request_id] = data_pb2.Result(status=data_pb2.FORGOTTEN)
            elif self._is_full and write.kind != data_pb2.CHECK:
                self.results[request_id] = data_pb2.Result(status=data_pb2.OVERLOADED)
            else:
                self._origins[request_id] = submission.origin_seat
                if write.kind == data_pb2.CHECK:
                    self._record(write, data_pb2.Result(status=data_pb2.OK))
                elif write.key in contested_keys:
                    self._record(write, data_pb2.Result(status=data_pb2.REPLICATED_CONFLICT))
                else:
                    write.id = len(self.to_try)
                    self.to_try.append(write)

    def add_retried(self, entry: pb.JournalEntry) -> None:
        """Copy the results that `entry` already holds for the retried writes. `entry` is the one in `retried_slot`."""
        self.results.update(zip(entry.request_ids, pb.JournalBody.FromString(entry.body).verdicts, strict=True))

    def add_tried(self, tried: Mapping[int, pb.TriedWrite], large_bytes_max: int) -> int:
        """Add evaluated writes until the entry is full. Returns the number of writes examined."""
        size_bytes = large_bytes = 0
        # The keys of skipped writes. Later writes to them were evaluated against a result that is not in the entry.
        left_out: set[bytes] = set()
        for taken, place in enumerate(sorted(tried)):
            if size_bytes >= BATCH_BYTES_MAX:
                return taken
            write, outcome = self.to_try[place], tried[place]
            if outcome.result.status in (data_pb2.OVERLOADED, data_pb2.UNAVAILABLE):
                self.results[write.request_id] = outcome.result
                continue
            outcome_bytes = len(write.key) + outcome.ByteSize()
            is_large = outcome_bytes >= LARGE_WRITE_BYTES
            if write.key in left_out or (is_large and large_bytes >= large_bytes_max):
                left_out.add(write.key)
                continue
            self._record(write, outcome.result)
            if outcome.HasField("item"):
                self._body.rows.keys.append(write.key)
                self._body.rows.items.append(outcome.item)
            size_bytes += outcome_bytes
            large_bytes += outcome_bytes if is_large else 0
        return len(tried)

    def _record(self, write: data_pb2.Operation, result: data_pb2.Result) -> None:
        member_index = self._origins[write.request_id]
        self._entry.request_ids.append(write.request_id)
        self._entry.issued_at[member_index] = max(self._entry.issued_at[member_index], write.issued_at)
        self._body.verdicts.append(result)
        self.results[write.request_id] = result

    def entry(self) -> pb.JournalEntry | None:
        """Return the finished entry, or None if it records no write."""
        self._entry.body = self._body.SerializeToString()
        self._entry.size_bytes = len(self._entry.body)
        return self._entry if self._entry.request_ids else None
