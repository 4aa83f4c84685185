"""Flow control from a leader to one follower: probe until the logs meet, then stream within a window. Pure.

Used by replication.raft.leader. Source: etcd raft's tracker (probe and replicate states). Invariant: while probing only
one append is under way, and an answer to anything but that one changes nothing.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterable, Sequence
from typing import Final

from replication.group import ReplicationSettings
from replication.messages import Kind, LogEntry, Message

# A follower whose oldest append is not acknowledged for so long is slow: another one is asked first.
SLOW_S: Final = 0.05
# A probe without an answer for this long is sent again.
PROBE_RETRY_S: Final = 0.5
# More entries than these, or more than an append takes, are not held back: their messages are full anyway, and a
# follower that is far behind must catch up.
_HELD_ENTRIES_MAX: Final = 128
_PHASES: Final = 3
# What an entry costs on the wire besides its payload.
_ENTRY_OVERHEAD_BYTES: Final = 16


class Progress:
    """What a leader knows of one follower."""

    __slots__ = (
        "_under_way",
        "acknowledged_index",
        "answered_at",
        "counts",
        "echoed_sent_at",
        "is_held",
        "is_read",
        "lease_asked_at",
        "probe_outstanding",
        "probe_sent_at",
        "probing",
        "sent_at",
        "told_commit_index",
        "under_way_bytes",
    )

    def __init__(self) -> None:
        # False while the follower is being rebuilt: it may have forgotten what it acknowledged and whom it voted for.
        self.counts = True
        self.answered_at = -math.inf
        self.acknowledged_index = 0
        self.echoed_sent_at = 0.0
        # When the newest read round left for which it granted a short lease.
        self.lease_asked_at = -math.inf
        self.probing = True
        self.probe_outstanding = False
        self.probe_sent_at = 0.0
        # What it lacks waits for the next period: no commit needs it.
        self.is_held = False
        # Routers read from it: it is to have entries and hear of commits at once.
        self.is_read = False
        # The last commit index that a message for it carried.
        self.told_commit_index = 0
        # When the newest append with entries left.
        self.sent_at = -math.inf
        self.under_way_bytes = 0
        # Last index, bytes and time of each append that is not acknowledged.
        self._under_way: deque[tuple[int, int, float]] = deque()

    def probe(self) -> None:
        """Nothing under way can be counted on any more."""
        self._under_way.clear()
        self.under_way_bytes = 0
        self.probing = True
        self.probe_outstanding = False
        self.told_commit_index = 0

    def distrust(self) -> None:
        """The follower lost its disk: nothing it said before is true any more, and what it says now does not count."""
        self.counts = False
        self.acknowledged_index = 0
        self.echoed_sent_at = 0.0
        self.lease_asked_at = -math.inf
        self.probe()

    def sent(self, last_index: int, size_bytes: int, now: float) -> None:
        """An append that ends with `last_index` left."""
        self._under_way.append((last_index, size_bytes, now))
        self.sent_at = now
        self.under_way_bytes += size_bytes

    def is_full(self, next_index: int, settings: ReplicationSettings) -> bool:
        """Whether so much is under way that what begins at `next_index` must wait for an answer."""
        return (
            next_index - 1 - self.acknowledged_index >= settings.append_window_entries
            or self.under_way_bytes >= settings.append_window_bytes
        )

    def keeps_up(self, now: float) -> bool:
        """Whether it acknowledges appends soon: one with a slow disk answers heartbeats, and no commit may need it."""
        return not self.probing and (not self._under_way or now - self._under_way[0][2] < SLOW_S)

    def heard(self, sent_at: float) -> None:
        """The follower echoed a send time of ours."""
        if sent_at > self.echoed_sent_at:
            self.echoed_sent_at = sent_at

    def accepted(self, index: int, next_index: int) -> int:
        """The follower's log is durable and equal up to `index`; returns the next index to send."""
        if index > self.acknowledged_index:
            self.acknowledged_index = index
        while self._under_way and self._under_way[0][0] <= self.acknowledged_index:
            self.under_way_bytes -= self._under_way.popleft()[1]
        if self.probing:
            self.probing = self.probe_outstanding = False
            # What the probe held beyond `index` is sent again. Its answer may be lost: left in the window, it would
            # be waited for without end.
            self._under_way.clear()
            self.under_way_bytes = 0
            return max(self.acknowledged_index, index) + 1
        return max(next_index, self.acknowledged_index + 1)

    def lost_entries(self, index: int, next_index: int) -> bool:
        """Whether a rejection answers the probe under way and denies what was acknowledged before.

        The follower's disk was replaced, or lost what it had only written.
        """
        return self.probing and self.probe_outstanding and 0 < index == next_index - 1 <= self.acknowledged_index

    def restart_from(self, hint: int) -> None:
        """Send again from `hint`; what was committed by the lost copies stays committed."""
        self.acknowledged_index = max(0, hint - 1)

    def rejected(self, index: int, hint: int, next_index: int) -> int | None:
        """The follower lacks `index`; returns the next index to try, or None for a stale or empty rejection."""
        if index == 0 or index <= self.acknowledged_index:
            return None
        if self.probing and self.probe_outstanding and index != next_index - 1:
            return None
        self.probe()
        return max(self.acknowledged_index + 1, min(next_index, index, hint))


def appends_flow(followers: Iterable[Progress], now: float, heartbeat_s: float) -> bool:
    """Whether writes keep coming and every follower answers appends: a heartbeat would tell nobody anything."""
    newest = -math.inf
    for progress in followers:
        if not progress.keeps_up(now) or now - progress.sent_at > heartbeat_s:
            return False
        newest = max(newest, progress.sent_at)
    return now - newest < heartbeat_s / 8


def period_start(group_id: int, now: float, heartbeat_s: float) -> float:
    """When the period began in which a group sends one append to a follower that no commit needs.

    Groups take turns: the entries of all at once would keep that node on a core for as long as three commits take.
    """
    offset_s = heartbeat_s * (group_id % _PHASES) / _PHASES
    return now - (now - offset_s) % heartbeat_s


def may_hold(
    progress: Progress, log: Sequence[LogEntry], next_index: int, since: float, settings: ReplicationSettings
) -> bool:
    """Whether a follower that no commit needs can get the entries from `next_index` on later.

    Messages, turns and syncs cost it the same whatever they carry. The first entry from `since` on goes at once.
    """
    held_entries = log[-1][1] - next_index + 1
    return (
        not progress.probing
        and progress.sent_at >= since
        and held_entries <= _HELD_ENTRIES_MAX
        # Under load the entries of a partition are alike: the newest tells of all.
        and held_entries * len(log[-1][0]) <= settings.append_bytes_max
    )


def next_append(
    progress: Progress,
    log: Sequence[LogEntry],
    next_index: int,
    term: int,
    commit_index: int,
    now: float,
    settings: ReplicationSettings,
) -> Message | None:
    """The next append with entries for this follower, or None when nothing is to be sent or the window is full.

    `log[0]` is the base; `next_index` must lie above it.
    """
    base, last = log[0][1], log[-1][1]
    if next_index > last and not (progress.probing and not progress.probe_outstanding):
        return None
    if progress.probing:
        if progress.probe_outstanding and now - progress.probe_sent_at < PROBE_RETRY_S:
            return None
        progress.probe_outstanding = True
        progress.probe_sent_at = now
    elif progress.is_full(next_index, settings):
        return None
    start = stop = next_index - base
    size = 0
    while stop < len(log) and size < settings.append_bytes_max:
        size += len(log[stop][0]) + _ENTRY_OVERHEAD_BYTES
        stop += 1
    previous = log[start - 1]
    progress.told_commit_index = commit_index
    progress.sent(log[stop - 1][1], size, now)
    return Message(
        Kind.APPEND,
        term,
        index=previous[1],
        log_term=previous[2],
        commit_index=commit_index,
        sent_at=now,
        entries=log[start:stop],
    )
