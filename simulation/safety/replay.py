"""Reconstructs a table at any time from the committed log entries, for comparison with a restored table.

The production code that applies, records and restores writes is deliberately not used here.
"""

from collections import defaultdict
from typing import NamedTuple

from wire import data_pb2, log_pb2


class Write(NamedTuple):
    """A write of one item. An empty `record` is a delete. For a transaction, `time_ms` is the commit time."""

    time_ms: int
    key: bytes
    record: bytes


class LogReplay:
    def __init__(self) -> None:
        # Keyed by table id. The writes of each item are in log order.
        self.writes: defaultdict[int, list[Write]] = defaultdict(list)
        self._votes: dict[tuple[int, bytes], log_pb2.TransactionVote] = {}

    def applied(self, group_id: int, payload: bytes) -> None:
        """Record the writes in the next committed entry of a partition."""
        entry = log_pb2.LogEntry.FromString(payload)
        for mutation in entry.mutations:
            if mutation.is_verdict:
                continue  # a refused write logs the unchanged item, which would look like a late duplicate write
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
        """Return the table's records by item key, as of the end of millisecond `time_ms`."""
        newest = {write.key: write.record for write in self.writes[table_id] if write.time_ms <= time_ms}
        return {key: record for key, record in newest.items() if record}
