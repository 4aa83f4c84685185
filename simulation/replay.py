"""Tables at any time, from the committed log entries alone: what a restored table is compared with.

Told by simulation.checks of every entry. Invariant: none of the code that applies, records or restores is used here.
"""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

from wire import data_pb2, log_pb2


class Write(NamedTuple):
    """Of one item; no record deletes it. That of a transaction over several partitions has its commit time."""

    time_ms: int
    key: bytes
    record: bytes


class LogReplay:
    def __init__(self) -> None:
        # By table id; those of one item in the order of its log.
        self.writes: defaultdict[int, list[Write]] = defaultdict(list)
        self._votes: dict[tuple[int, bytes], log_pb2.TransactionVote] = {}

    def applied(self, group_id: int, payload: bytes) -> None:
        """Take the next entry of a partition."""
        entry = log_pb2.LogEntry.FromString(payload)
        for mutation in entry.mutations:
            if mutation.is_verdict:
                continue  # a refused write, which repeats the item: it would pass for a late copy of an earlier one
            if mutation.table_id:
                self._write(mutation, entry.hybrid_time)
            elif mutation.vote.answer.vote == data_pb2.VOTE_APPLIED:
                for write in mutation.vote.writes:
                    self._write(write, entry.hybrid_time)
            elif mutation.HasField("vote"):
                self._votes[group_id, mutation.vote.id] = mutation.vote
            elif mutation.end.time and (vote := self._votes.pop((group_id, mutation.end.id), None)):
                for write in vote.writes:
                    self._write(write, mutation.end.time)

    def _write(self, mutation: log_pb2.Mutation, hybrid_time: int) -> None:
        rows = [(mutation.key, b"" if mutation.deleted else mutation.item)]
        if mutation.HasField("rows"):
            rows = list(zip(mutation.rows.keys, mutation.rows.items, strict=True))
        elif mutation.HasField("merge"):
            rows = list(zip(mutation.merge.rows.keys, mutation.merge.rows.items, strict=True))
        self.writes[mutation.table_id] += [Write(hybrid_time >> 16, key, record) for key, record in rows]

    def table_at(self, table_id: int, time_ms: int) -> dict[bytes, bytes]:
        """Records by item key, at the end of that millisecond."""
        newest = {write.key: write.record for write in self.writes[table_id] if write.time_ms <= time_ms}
        return {key: record for key, record in newest.items() if record}
