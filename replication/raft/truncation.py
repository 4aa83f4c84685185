"""Decides how much of a log can be dropped.

Invariants: only applied entries are dropped. Entries that a follower still needs are kept up to a limit, because under
load the follower would otherwise need one snapshot after another.
"""

from __future__ import annotations

from collections.abc import Iterable

from replication.group import ReplicationSettings

# The log may grow to this multiple of its usual length for an unresponsive follower.
RATIO_FOR_ABSENT_MAX = 2.0
# The log may grow to this multiple of its usual length for a follower that is catching up.
RATIO_FOR_PRESENT_MAX = 8.0


def length_ratio(entries: int, payload_bytes: int, settings: ReplicationSettings) -> float:
    """The length of a log as a multiple of the configured size, by entries or by bytes, whichever is larger."""
    return max(entries / settings.log_entries_kept, payload_bytes / settings.log_bytes_kept)


def entries_to_drop(
    *, entries: int, first_index: int, applied_index: int, ratio: float, absent: Iterable[int], present: Iterable[int]
) -> int:
    """Return how many entries after `first_index` to drop from a log that is `ratio` times its usual length.

    `absent` and `present` hold the indexes that the unresponsive and the responsive followers have reached.
    """
    floor = applied_index
    if ratio <= RATIO_FOR_PRESENT_MAX:
        floor = min([floor, *present])
    if ratio <= RATIO_FOR_ABSENT_MAX:
        floor = min([floor, *absent])
    # A quarter is kept, so that a replica that was briefly away can catch up from the log.
    return max(0, min(floor - first_index, entries * 3 // 4))
