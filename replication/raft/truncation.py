"""Decides how much of a log can be dropped.

Invariants: only applied entries are dropped. Entries that a follower still needs are kept up to a limit, because under
load the follower would otherwise need one snapshot after another.
"""

from collections.abc import Iterable

from replication.group import ReplicationSettings
from replication.log.journal import GroupJournal
from replication.raft.progress import NEARLY_CAUGHT_UP_ENTRIES

# The log may grow to this multiple of its usual length for an unresponsive follower.
RATIO_FOR_ABSENT_MAX = 2.0
# The log may grow to this multiple of its usual length for a follower that is catching up.
RATIO_FOR_PRESENT_MAX = 8.0
# Beyond that, its entries stay on disk, up to this multiple of a snapshot's size. Over a slow link, appends can be that
# much faster than a snapshot, because their window is larger.
SPILL_RATIO_MAX = 8


def length_ratio(entries: int, payload_bytes: int, settings: ReplicationSettings) -> float:
    """The length of a log as a multiple of the configured size, by entries or by bytes, whichever is larger."""
    return max(entries / settings.log_entries_kept, payload_bytes / settings.log_bytes_kept)


def entries_to_drop(
    journal: GroupJournal,
    settings: ReplicationSettings,
    *,
    applied_index: int,
    absent: Iterable[int],
    present: Iterable[int],
) -> int:
    """Return how many entries to drop from the start of the log.

    `absent` and `present` hold the indexes that the unresponsive and the responsive followers have reached.
    """
    entries, floor = len(journal), applied_index
    # However low `log_entries_kept` is, it must not force a follower that is nearly caught up to take a snapshot.
    counted = 0 if entries <= NEARLY_CAUGHT_UP_ENTRIES else entries
    if length_ratio(counted, journal.payload_bytes, settings) <= RATIO_FOR_PRESENT_MAX:
        floor = min([floor, *present])
    if length_ratio(entries, journal.payload_bytes, settings) <= RATIO_FOR_ABSENT_MAX:
        floor = min([floor, *absent])
    # A quarter is kept, so that a replica that was briefly away can catch up from the log.
    return max(0, min(floor - journal.first_index, entries * 3 // 4))
