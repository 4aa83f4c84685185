"""A leader's view of one follower, and its flow control: probe until the logs match, then stream within a window.

Modelled on the probe and replicate states of etcd's tracker. Invariant: while probing, only one append is in flight,
and a rejection of any other append changes nothing.
"""

import math
from collections import deque
from collections.abc import Iterable, Sequence
from typing import Final

from replication.group import ReplicationSettings
from replication.messages import Kind, LogEntry, Message

# A follower is slow if its oldest unacknowledged append is older than this. The leader then prefers another follower.
SLOW_S: Final = 0.05
PROBE_RETRY_S: Final = 0.5
# A follower that lacks at most this many entries can take over the leadership with only a short pause in writes.
NEARLY_CAUGHT_UP_ENTRIES: Final = 256
# At most this many entries wait in a batch. More would fill a message anyway, and a lagging follower must catch up.
_BATCHED_ENTRIES_MAX: Final = 128
_PHASES: Final = 3
# The size of an entry on the wire, without its payload.
_ENTRY_OVERHEAD_BYTES: Final = 16


class Progress:
    def __init__(self, peer: str, next_index: int, now: float) -> None:
        self.peer = peer
        self.next_index = next_index
        # The follower's log is synced and matches the leader's up to here.
        self.acknowledged_index = 0
        # The acknowledged index that counts towards a commit. It never exceeds what the leader has synced itself.
        self.match_index = 0
        # False while the follower is being rebuilt, because it may have lost acknowledged entries and its vote.
        self.is_trusted = True
        # The time of the last response, and the time of the last response that counts for check-quorum.
        self.responded_at = -math.inf
        self.contact_at = now
        # The latest send time that the follower has echoed, and the send time of the latest lease request it granted.
        self.echoed_sent_at = 0.0
        self.lease_requested_at = -math.inf
        self.is_probing = True
        self.probe_outstanding = False
        self._probe_sent_at = 0.0
        # Whether new entries wait for the next period (`period_start`), because no commit depends on this follower.
        self.is_batching = False
        # Whether routers read from the follower, so that it needs entries and commits without delay.
        self.serves_reads = False
        self.sent_commit_index = 0
        self.entries_sent_at = -math.inf
        self.in_flight_bytes = 0
        # The last index, size and send time of each unacknowledged append.
        self._in_flight: deque[tuple[int, int, float]] = deque()

    def _follows_log(self, first_index: int) -> bool:
        """Whether appends can bring the follower up to date. Otherwise it may need a snapshot, however close it is."""
        return self.is_trusted and not self.is_probing and self.next_index > first_index

    def is_nearly_caught_up(self, first_index: int, last_index: int) -> bool:
        return self._follows_log(first_index) and last_index - self.acknowledged_index <= NEARLY_CAUGHT_UP_ENTRIES

    def is_nearly_all_sent(self, first_index: int, last_index: int) -> bool:
        """Like `is_nearly_caught_up`, but counts the entries in flight, of which a slow link has many."""
        return self._follows_log(first_index) and last_index - self.next_index < NEARLY_CAUGHT_UP_ENTRIES

    def windows_unsent(self, log: Sequence[LogEntry], settings: ReplicationSettings) -> int:
        """Return how many times the window must be filled to send the rest of `log`. Each takes a round trip."""
        sizes = [len(entry.command) + _ENTRY_OVERHEAD_BYTES for entry in log[max(1, self.next_index - log[0].index) :]]
        windows = max(len(sizes) / settings.append_window_entries, sum(sizes) / settings.append_window_bytes)
        return min(len(sizes), math.ceil(windows))

    def may_be_promoted(self, membership_index: int, first_index: int, last_index: int) -> bool:
        """Whether this learner is nearly caught up, and has synced the membership entry that lists it.

        Without that entry, a power cut could leave the replica with no record of being a member. Its node would then
        delete it as a replica that the catalog does not list, while the group depends on its vote.
        """
        return self.acknowledged_index >= membership_index and self.is_nearly_caught_up(first_index, last_index)

    def is_window_full(self, settings: ReplicationSettings) -> bool:
        return (
            self.next_index - 1 - self.acknowledged_index >= settings.append_window_entries
            or self.in_flight_bytes >= settings.append_window_bytes
        )

    def keeps_up(self, now: float) -> bool:
        """Whether the follower acknowledges appends quickly. Heartbeat responses would not reveal a slow disk."""
        return not self.is_probing and (not self._in_flight or now - self._in_flight[0][2] < SLOW_S)

    # ------------------------------------------------------------------ resets
    def probe(self) -> None:
        """Start probing, and treat every append in flight as lost."""
        self._clear_window()
        self.is_probing = True
        self.probe_outstanding = False
        self.sent_commit_index = 0

    def link_changed(self, last_index: int) -> None:
        self.probe()
        self.next_index = max(self.acknowledged_index + 1, min(self.next_index, last_index + 1))

    def distrust(self) -> None:
        """Discard the follower's acknowledgements and leases, because it has lost its disk."""
        self.is_trusted = False
        self.acknowledged_index = self.match_index = 0
        self.echoed_sent_at = 0.0
        self.lease_requested_at = self.contact_at = -math.inf
        self.probe()

    def trust(self) -> None:
        self.is_trusted = True

    def _clear_window(self) -> None:
        self._in_flight.clear()
        self.in_flight_bytes = 0

    # ------------------------------------------------------------------ sending
    def next_append(
        self,
        log: Sequence[LogEntry],
        term: int,
        commit_index: int,
        now: float,
        settings: ReplicationSettings,
        log_checksum: int = 0,
    ) -> Message | None:
        """Return the next append or probe, and record it as sent. Returns None if there is none or the window is full.

        `log[0]` is the base of the log, and `next_index` must be above it.
        """
        is_caught_up = self.next_index > log[-1].index
        if self.is_probing:
            if self.probe_outstanding and (is_caught_up or now - self._probe_sent_at < PROBE_RETRY_S):
                return None
            self.probe_outstanding = True
            self._probe_sent_at = now
        elif is_caught_up or self.is_window_full(settings):
            return None
        start = stop = self.next_index - log[0].index
        size = 0
        while stop < len(log) and size < settings.append_bytes_max:
            size += len(log[stop].command) + _ENTRY_OVERHEAD_BYTES
            stop += 1
        _, index, log_term = log[start - 1]
        self.entries_sent(log[stop - 1].index, size, commit_index, now)
        return Message(
            Kind.APPEND,
            term,
            index=index,
            log_term=log_term,
            commit_index=commit_index,
            sent_at=now,
            entries=log[start:stop],
            log_checksum=log_checksum,
        )

    def entries_sent(self, last_index: int, size_bytes: int, commit_index: int, now: float) -> None:
        self._in_flight.append((last_index, size_bytes, now))
        self.in_flight_bytes += size_bytes
        self.entries_sent_at = now
        self.sent_commit_index = commit_index
        self.is_batching = False
        if not self.is_probing:
            self.next_index = last_index + 1

    def commit_sent(self, commit_index: int) -> None:
        self.sent_commit_index = commit_index

    def try_to_batch(self, log: Sequence[LogEntry], period_start: float, settings: ReplicationSettings) -> bool:
        """Try to batch this follower's new entries until the next heartbeat period. Returns whether they are batched.

        The first append of each period is sent at once. Batching the rest saves work, because a message, a turn and a
        sync cost the follower the same however many entries they cover.
        """
        batched_entries = log[-1].index - self.next_index + 1
        self.is_batching = (
            not self.is_probing
            and self.entries_sent_at >= period_start
            and batched_entries <= _BATCHED_ENTRIES_MAX
            # Under load, the entries of a partition have similar sizes.
            and batched_entries * len(log[-1].command) <= settings.append_bytes_max
        )
        return self.is_batching

    def end_batch(self) -> None:
        self.is_batching = False

    def expedite(self) -> None:
        """Treat the follower as if routers read from it, until its next acknowledgement."""
        self.serves_reads = True

    # ------------------------------------------------------------------ responses
    def responded(self, now: float, *, is_contact: bool = True, echoed_sent_at: float = 0.0) -> None:
        """Record a response. The recorded times never move backwards.

        Responses to a quiescent node's heartbeats are passed on late, and an old time could make the leader step down.
        """
        if now > self.responded_at:
            self.responded_at = now
        if is_contact and now > self.contact_at:
            self.contact_at = now
        if echoed_sent_at > self.echoed_sent_at:
            self.echoed_sent_at = echoed_sent_at

    def confirmed_read_round(self, now: float, lease_requested_at: float) -> None:
        # Count this as contact. A quiet group has few heartbeats, so the next round might otherwise ask every follower.
        self.contact_at = now
        if lease_requested_at:
            self.lease_requested_at = lease_requested_at

    def accepted(self, index: int, *, serves_reads: bool = False) -> None:
        """Record that the follower's log is synced and matches up to `index`."""
        self.serves_reads = serves_reads
        if index > self.acknowledged_index:
            self.acknowledged_index = index
        while self._in_flight and self._in_flight[0][0] <= self.acknowledged_index:
            self.in_flight_bytes -= self._in_flight.popleft()[1]
        if self.is_probing:
            # Clear the window and resend the probe's entries beyond `index`. The probe's own response may be lost, and
            # the leader would then wait for it forever.
            self._clear_window()
            self.is_probing = self.probe_outstanding = False
            self.next_index = self.acknowledged_index + 1
        elif self.next_index <= self.acknowledged_index:
            self.next_index = self.acknowledged_index + 1

    def update_match(self, leader_durable_index: int) -> bool:
        """Raise `match_index` to the index that the follower has acknowledged, but not beyond the leader's synced log.

        Returns True if the follower has acknowledged entries that the leader has not synced yet.
        """
        index = min(self.acknowledged_index, leader_durable_index)
        if index > self.match_index and self.is_trusted:
            self.match_index = index
        return index < self.acknowledged_index

    def has_lost_entries(self, rejected_index: int) -> bool:
        """Whether the follower has rejected the current probe, at an index that it acknowledged earlier.

        That happens if its disk was replaced, or has lost writes that it had reported as synced.
        """
        is_probe = self.is_probing and self.probe_outstanding and rejected_index == self.next_index - 1
        return is_probe and 0 < rejected_index <= self.acknowledged_index

    def rejected(self, index: int, retry_index: int) -> bool:
        """Handle a rejection at `index`. Return False if it is stale, or only shows that the follower is alive (index
        0).
        """
        if self.has_lost_entries(index):
            # Keep the match index, because entries that were committed with this follower's help stay committed.
            self.acknowledged_index = max(0, retry_index - 1)
        if index == 0 or index <= self.acknowledged_index:
            return False
        if self.is_probing and self.probe_outstanding and index != self.next_index - 1:
            return False
        self.probe()
        self.next_index = max(self.acknowledged_index + 1, min(self.next_index, index, retry_index))
        return True


def appends_replace_heartbeat(followers: Iterable[Progress], now: float, heartbeat_s: float) -> bool:
    """Whether writes are flowing and every follower keeps up with them, so that a heartbeat is unnecessary."""
    newest = -math.inf
    for progress in followers:
        if not progress.keeps_up(now) or now - progress.entries_sent_at > heartbeat_s:
            return False
        newest = max(newest, progress.entries_sent_at)
    return now - newest < heartbeat_s / 8


def period_start(group_id: int, now: float, heartbeat_s: float) -> float:
    """Return the start of the group's current heartbeat period.

    A follower that is not needed for commits gets only one append per period. The periods of different groups are
    staggered. Otherwise the follower would receive the entries of all groups at once, and handling them would keep its
    CPU busy for the duration of three commits.
    """
    offset_s = heartbeat_s * (group_id % _PHASES) / _PHASES
    return now - (now - offset_s) % heartbeat_s
