"""The next entry of a journal, from submissions and from what the replica says of their writes. Pure.

Invariant: every verdict, also one that changes nothing, is in an entry: that proves what it saw, and binds other
sendings.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping

from services.global_tables.strong.receipts import Receipts
from services.global_tables.strong.site import BATCH_BYTES_MAX, LARGE_WRITE_BYTES, SEATS
from wire import data_pb2
from wire import journal_pb2 as pb


class Draft:
    """One round of a proposer."""

    def __init__(self, receipts: Receipts, ballot: int, *, is_full: bool) -> None:
        """`is_full`: the journal has no room for writes."""
        self._receipts = receipts
        self._is_full = is_full
        self._entry = pb.JournalEntry(
            slot=receipts.last_slot + 1, ballot=ballot, issued_at=[0] * SEATS, forgotten=receipts.forgotten
        )
        self._body = pb.JournalBody()
        # By request id of the writes that are new.
        self._origin_seats: dict[bytes, int] = {}
        # Those that the replica has to judge; their ids are their places.
        self.to_try: list[data_pb2.Operation] = []
        # Of an earlier entry that has verdicts which are asked for again; 0: none. One a round: each may be large.
        self.repeated_slot = 0
        # By request id; true once the entry is chosen. What is missing has to be sent again.
        self.results: dict[bytes, data_pb2.Result] = {}

    def add(
        self, submission: pb.Submission, writes: Iterable[data_pb2.Operation], contested_keys: Container[bytes]
    ) -> None:
        """Sort some writes of a submission."""
        for write in writes:
            request_id = write.request_id
            if request_id in self._origin_seats:
                continue
            if slot := self._receipts.slots.get(request_id):
                self.repeated_slot = self.repeated_slot or slot
            elif self._receipts.may_have_forgotten(submission, write):
                self.results[request_id] = data_pb2.Result(status=data_pb2.FORGOTTEN)
            elif self._is_full and write.kind != data_pb2.CHECK:
                self.results[request_id] = data_pb2.Result(status=data_pb2.OVERLOADED)
            else:
                self._origin_seats[request_id] = submission.origin_seat
                if write.kind == data_pb2.CHECK:
                    self._record(write, data_pb2.Result(status=data_pb2.OK))
                elif write.key in contested_keys:
                    self._record(write, data_pb2.Result(status=data_pb2.REPLICATED_CONFLICT))
                else:
                    write.id = len(self.to_try)
                    self.to_try.append(write)

    def add_repeated(self, entry: pb.JournalEntry) -> None:
        """The entry of `repeated_slot`."""
        self.results.update(zip(entry.request_ids, pb.JournalBody.FromString(entry.body).verdicts, strict=True))

    def add_tried(self, tried: Mapping[int, pb.TriedWrite], large_bytes_max: int) -> int:
        """Take as many as the entry has room for; how many it has looked at."""
        size_bytes = large_bytes = 0
        # Later writes of these items were judged against a result that is not in the entry.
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

    def _record(self, write: data_pb2.Operation, verdict: data_pb2.Result) -> None:
        seat = self._origin_seats[write.request_id]
        self._entry.request_ids.append(write.request_id)
        self._entry.issued_at[seat] = max(self._entry.issued_at[seat], write.issued_at)
        self._body.verdicts.append(verdict)
        self.results[write.request_id] = verdict

    def entry(self) -> pb.JournalEntry | None:
        """None: there is no new verdict."""
        self._entry.body = self._body.SerializeToString()
        self._entry.size_bytes = len(self._entry.body)
        return self._entry if self._entry.request_ids else None
