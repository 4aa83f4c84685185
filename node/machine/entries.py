"""The format versions of log entries, and what can be derived from an entry alone. Pure.

Used by the leader, which writes entries, and by node.machine, which applies them. A new version is added whenever an
older program would misread a new kind of entry. The older program then rejects the entry instead.
"""

from typing import Final, NamedTuple

from node.machine.requests import REQUEST_ID_BYTES
from wire import data_pb2, log_pb2

# Version 1 predates the deduplication of requests, so no replica remembers the request ids of such an entry.
UNREMEMBERED_VERSION: Final = 1
# A mutation may write several rows. An older program would write none of them.
LOG_ENTRY_VERSION: Final = 3
# The entry contains a transaction record. An older program would treat it as a write to table 0.
TRANSACTION_ENTRY_VERSION: Final = 4
# The entry contains a stream command. An older program would ignore it.
STREAM_ENTRY_VERSION: Final = 5
# From this entry on, the log is encrypted. An older program would store it in plaintext.
ENCRYPTION_ENTRY_VERSION: Final = 6
# The entry is a split. An older program would keep serving the range that has moved.
SPLIT_ENTRY_VERSION: Final = 7
READABLE_VERSIONS: Final = tuple(range(UNREMEMBERED_VERSION, SPLIT_ENTRY_VERSION + 1))
# The version is the first field of a serialized entry.
_ENCRYPTION_ENTRY_START: Final = log_pb2.LogEntry(version=ENCRYPTION_ENTRY_VERSION).SerializeToString()
SPLIT_ENTRY_START: Final = log_pb2.LogEntry(version=SPLIT_ENTRY_VERSION).SerializeToString()
# The largest entry that an archive stream stores as a single row.
_DEFERRABLE_BYTES_MAX: Final = 64 * 1024


class UnreadableEntry(Exception):
    """A committed entry was written by a newer program. The node must stop rather than skip it."""


class SkippedMutations(NamedTuple):
    """The positions of the mutations in an entry that were not applied."""

    gone: frozenset[int]  # the table has been dropped
    repeated: frozenset[int]  # the request was already applied, by an earlier entry or earlier in this one


def is_deferrable(version: int, payload: bytes) -> bool:
    """Whether an archive stream may refer to the log entry instead of recording each of the entry's writes.

    Transactions are excluded, because their writes cannot be derived from one entry. So are stream commands, because
    they change which streams are recording.
    """
    return version == LOG_ENTRY_VERSION and len(payload) <= _DEFERRABLE_BYTES_MAX


def calls_for_encryption(payload_start: bytes) -> bool:
    """Whether the entry that starts with these bytes enables encryption, for itself and all later entries."""
    return payload_start.startswith(_ENCRYPTION_ENTRY_START)


def responses_of(entry: log_pb2.LogEntry, skipped: set[int]) -> dict[bytes, data_pb2.Result]:
    """Return the responses to store for retries, by request id. Those of skipped mutations are left out."""
    mutations = entry.mutations
    return {
        mutations[answer.place].request_id: answer.answer
        for answer in entry.answers
        if answer.place < len(mutations)
        and answer.place not in skipped
        and len(mutations[answer.place].request_id) == REQUEST_ID_BYTES
    }
