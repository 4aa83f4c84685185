"""The request ids of the writes that a partition has applied, which make it safe to retry a write of unknown outcome.

There is one record per log entry. The records are in the OUTBOX column family, so that their tombstones do not slow
down scans of DATA. The ids are cached in memory, and responses are read on demand. Invariants: applying an entry is
deterministic and never fails, so eviction depends only on the log. Eviction deletes the oldest records as one range and
advances `forgotten_time`. A write issued up to that time may have been applied even if its id is not here.
"""

import struct
from collections import deque
from collections.abc import Iterable
from typing import Final

from node.storage import keyspace
from replication.ports import Family, Store
from topology.base.request_ids import REQUEST_MEMORY_MS
from wire import data_pb2, log_pb2

REQUEST_ID_BYTES: Final = 16
WINDOW_MS = REQUEST_MEMORY_MS
# Limit per partition. An id takes about 200 bytes of memory, including its keys and objects.
REQUESTS_MAX = 1 << 16
# Limit on the stored records, which can be large if they contain returned attributes.
RECORD_BYTES_MAX = 64 * 1024 * 1024
# Eviction frees an extra eighth of a limit at a time, so that there are few range deletions.
SLACK_DIVISOR: Final = 8

_OUTBOX: Final = Family.OUTBOX


# A record is the entry's hybrid time, the number of ids, the ids, and optionally a serialized RememberedAnswers.
_HEAD: Final = struct.Struct(">QI")


class RequestRecord:
    """The in-memory part of one log entry's record of request ids."""

    __slots__ = ("has_responses", "hybrid_time", "log_index", "request_ids", "size")

    def __init__(self, log_index: int, hybrid_time: int, request_ids: list[bytes]) -> None:
        self.log_index = log_index
        self.hybrid_time = hybrid_time
        self.request_ids = request_ids
        self.has_responses = False
        # The size of the stored record, in bytes.
        self.size = 0


class RequestMemory:
    def __init__(self, store: Store) -> None:
        self._store = store
        self.applied: dict[bytes, RequestRecord] = {}
        self._entries: deque[RequestRecord] = deque()
        self._bytes = 0
        # The hybrid time up to which request ids may have been forgotten, or 0.
        self.forgotten_time = 0

    def __len__(self) -> int:
        return len(self.applied)

    def load(self, records: Iterable[RequestRecord | int]) -> None:
        """Load the stored records in key order. An int is the stored `forgotten_time`."""
        for record in records:
            if isinstance(record, int):
                self.forgotten_time = record
            else:
                self._entries.append(record)
                self._bytes += record.size
                self.applied.update(dict.fromkeys(record.request_ids, record))

    # ------------------------------------------------------------------ applying entries
    def remember(self, prefix: bytes, entry: RequestRecord, answers: dict[bytes, data_pb2.Result]) -> None:
        """Store an entry's request ids, which must already be in `applied`, and evict old records. Hot path.

        `answers` holds the responses that contain more than a plain OK, by request id.
        """
        request_ids, hybrid_time = entry.request_ids, entry.hybrid_time
        record = _HEAD.pack(hybrid_time, len(request_ids)) + b"".join(request_ids)
        if answers:
            entry.has_responses = True
            remembered = log_pb2.RememberedAnswers()
            for request_id, answer in answers.items():
                remembered.answers.add(place=request_ids.index(request_id), answer=answer)
            record += remembered.SerializeToString()
        entry.size = len(record)
        self._store.put(_OUTBOX, prefix + keyspace.requests_key(entry.log_index), record)
        self._entries.append(entry)
        self._bytes += entry.size
        oldest_age_ms = (hybrid_time - self._entries[0].hybrid_time) >> 16
        if (
            oldest_age_ms > WINDOW_MS + WINDOW_MS // SLACK_DIVISOR
            or len(self.applied) > REQUESTS_MAX
            or self._bytes > RECORD_BYTES_MAX
        ):
            self._forget(prefix, hybrid_time)

    def _forget(self, prefix: bytes, now: int) -> None:
        oldest_kept = now - (WINDOW_MS << 16)
        requests_kept = (
            REQUESTS_MAX - REQUESTS_MAX // SLACK_DIVISOR if len(self.applied) > REQUESTS_MAX else REQUESTS_MAX
        )
        bytes_kept = (
            RECORD_BYTES_MAX - RECORD_BYTES_MAX // SLACK_DIVISOR if self._bytes > RECORD_BYTES_MAX else RECORD_BYTES_MAX
        )
        entries, applied = self._entries, self.applied
        last = entries[0].log_index
        while entries and (
            entries[0].hybrid_time < oldest_kept or len(applied) > requests_kept or self._bytes > bytes_kept
        ):
            entry = entries.popleft()
            self._bytes -= entry.size
            for request_id in entry.request_ids:
                del applied[request_id]
            last, self.forgotten_time = entry.log_index, max(self.forgotten_time, entry.hybrid_time)
        start, end = prefix + keyspace.requests_key(1), prefix + keyspace.requests_key(last + 1)
        self._store.delete_range(_OUTBOX, start, end)
        self.set_forgotten_time(prefix, self.forgotten_time)

    def set_forgotten_time(self, prefix: bytes, hybrid_time: int) -> None:
        """Record that the request ids of writes issued up to `hybrid_time` may be missing, even for applied writes."""
        self.forgotten_time = hybrid_time
        self._store.put(_OUTBOX, prefix + keyspace.FORGOTTEN, hybrid_time.to_bytes(8, "big"))

    # ------------------------------------------------------------------ responding to retries
    def response(self, prefix: bytes, request_id: bytes) -> data_pb2.Result | None:
        """Return the response to an applied write, without its operation id, or None if the request id is unknown.

        Raises KeyError if the response is not in the store yet because its entry was applied in this turn.
        """
        entry = self.applied.get(request_id)
        if entry is None:
            return None
        if entry.has_responses:
            record = self._store.get(_OUTBOX, prefix + keyspace.requests_key(entry.log_index))
            if record is None:
                raise KeyError(f"no record of the requests in entry {entry.log_index}")
            place = entry.request_ids.index(request_id)
            encoded = record[_HEAD.size + len(entry.request_ids) * REQUEST_ID_BYTES :]
            for remembered in log_pb2.RememberedAnswers.FromString(encoded).answers:
                if remembered.place == place:
                    return remembered.answer
        return data_pb2.Result(status=data_pb2.OK)


def decode_request_record(logical_key: bytes, value: bytes) -> RequestRecord | int:
    """Decode a stored record into its in-memory part, or the FORGOTTEN marker into its hybrid time."""
    index = keyspace.requests_index(logical_key)
    if not index:
        return int.from_bytes(value, "big")
    hybrid_time, number = _HEAD.unpack_from(value)
    end = _HEAD.size + number * REQUEST_ID_BYTES
    entry = RequestRecord(
        index, hybrid_time, [value[at : at + REQUEST_ID_BYTES] for at in range(_HEAD.size, end, REQUEST_ID_BYTES)]
    )
    entry.has_responses = len(value) > end
    entry.size = len(value)
    return entry
