"""Log replication by a leader: appends, heartbeats, commit notifications and snapshots for each follower.

Invariant: a follower's copy of an entry counts towards a commit only once the leader's own copy is synced. Learners and
followers that are being rebuilt never count. Their responses are used only for flow control.
"""

import math
from typing import Final

from replication.group import ReplicaParts, ShareAppend
from replication.invariants import broken
from replication.log.journal import MEMBERSHIP
from replication.messages import SHARED_APPEND, Kind, Message
from replication.raft.engine import Engine
from replication.raft.members import Members
from replication.raft.progress import Progress, appends_replace_heartbeat, period_start
from replication.raft.snapshot import SNAPSHOT_STALL_S, SnapshotSenders
from replication.raft.truncation import RATIO_FOR_ABSENT_MAX, SPILL_RATIO_MAX, length_ratio
from runtime.logs import get_logger

log = get_logger()

# A larger entry gains nothing from sharing a message with other groups.
SHARED_ENTRY_BYTES_MAX: Final = 64 * 1024


class Replicator:
    def __init__(self, parts: ReplicaParts, engine: Engine, members: Members) -> None:
        """The log must end with the no-op entry of the new term."""
        self._parts = parts
        self._journal = parts.journal
        self._engine = engine
        self._members = members
        # Once this entry is applied, the state contains everything that earlier terms committed.
        self.noop_index = parts.journal.last_index
        self.followers: dict[str, Progress] = {}
        self.snapshots = SnapshotSenders(parts.machine, parts.settings)
        self.heartbeat_due = 0.0
        # Whether a follower has acknowledged entries that the leader has not synced yet.
        self._waits_for_sync = False
        self.follow_members()

    def follow_members(self) -> list[str]:
        """Start probing new members, and drop the state of removed members. Return the removed members."""
        journal, peers = self._journal, self._members.peers
        removed = [peer for peer in self.followers if peer not in peers]
        for peer in removed:
            del self.followers[peer]
            self.snapshots.forget(peer)
        for peer in peers:
            if peer not in self.followers:
                # Start with the newest entry, so that the probe is sent now instead of with the next heartbeat.
                next_index = max(journal.last_index, journal.first_index + 1)
                self.followers[peer] = Progress(peer, next_index, self._parts.monotonic())
        return removed

    def link_changed(self, peer: str) -> None:
        """Probe the follower again, because messages in flight may have been lost."""
        progress = self.followers.get(peer)
        if progress is not None:
            self.snapshots.drop(peer)
            progress.link_changed(self._journal.last_index)

    def distrust(self, progress: Progress) -> None:
        if progress.is_trusted:
            progress.distrust()
            self._engine.events.record("recovery", f"stopped counting {progress.peer}, which must be rebuilt first")
            self.snapshots.drop(progress.peer)

    # ------------------------------------------------------------------ quorums
    def has_quorum(self, within_s: float) -> bool:
        """Whether a quorum has responded within this time (check-quorum, Raft dissertation section 6.2)."""
        since = self._parts.monotonic() - within_s
        for peers in self._members.quorums:
            for voter in peers:
                if self.followers[voter].contact_at <= since:
                    break
            else:
                return True
        return False

    def has_slow_quorum(self, within_s: float) -> bool:
        """Like `has_quorum`, but also waits for the round trip of a slow link, which may be the only one left."""
        latencies = self._parts.latencies
        return self.has_quorum(within_s) or self.has_quorum(within_s + latencies.round_trip_s(self._members.ring))

    def quorum_index(self) -> int:
        """The highest index that a quorum has synced, including the leader. This runs for every acknowledgement."""
        followers, highest = self.followers, 0
        for peers in self._members.quorums:
            lowest = self._journal.durable_index
            for voter in peers:
                if (index := followers[voter].match_index) < lowest:
                    lowest = index
            if lowest > highest:
                highest = lowest
        return highest

    def preferred_follower(self, now: float) -> str | None:
        """Return the one follower that this leader uses for commits and read rounds, or None if it must use them all.

        A responsive follower that serves reads comes first, because it is sent every entry without delay anyway.
        Otherwise the first responsive voter in `members.ring` is chosen. All groups on this node then choose the same
        peer, so their messages can share frames.
        """
        chosen, slow = None, self._parts.latencies.slow
        for voter in self._members.sufficient_voters:
            progress = self.followers[voter]
            if (chosen is not None and not progress.serves_reads) or voter in slow:
                continue
            if now - progress.contact_at < 2 * self._parts.settings.heartbeat_s and progress.keeps_up(now):
                if progress.serves_reads:
                    return voter
                chosen = voter
        return chosen

    # ------------------------------------------------------------------ acknowledgements
    def accepted(self, progress: Progress, index: int, now: float, *, serves_reads: bool) -> None:
        if index > self._journal.last_index:
            raise broken(self._parts.group_id, f"{progress.peer} acknowledged entry {index}, which was never sent")
        progress.accepted(index, serves_reads=serves_reads)
        self.snapshots.drop(progress.peer)
        if progress.update_match(self._journal.durable_index):
            self._waits_for_sync = True
        if serves_reads:
            self._notify_of_commit(progress)
        if progress.next_index <= self._journal.last_index and not progress.is_batching:
            self._send_appends(progress, now)

    def rejected(self, progress: Progress, index: int, retry_index: int, now: float) -> None:
        if progress.has_lost_entries(index):
            log.error("replica_lost_entries", partition=self._parts.group_id, replica=progress.peer, hint=retry_index)
        if progress.rejected(index, retry_index):
            self._send_appends(progress, now, is_heartbeat=True)

    def synced(self) -> bool:
        """Count the acknowledgements that were waiting for the leader's sync. Returns whether entries can commit."""
        if not self._waits_for_sync:
            return False
        self._waits_for_sync = False
        for progress in self.followers.values():
            if progress.update_match(self._journal.durable_index):
                self._waits_for_sync = True
        return self.quorum_index() > self._engine.commit_index

    # ------------------------------------------------------------------ appends
    def ship(self, share: ShareAppend | None, *, may_batch: bool) -> None:
        """Send the new entries and commits to the followers.

        With `may_batch`, a follower gets its entries only once per heartbeat interval, unless its acknowledgement is
        needed to commit them or routers read from it.
        """
        parts, journal, now = self._parts, self._journal, self._parts.monotonic()
        if self.heartbeat_due > now + parts.settings.heartbeat_s:
            # The group is no longer quiet, so it leaves the slower schedule of the shared heartbeats.
            self._schedule_heartbeat(now)
        followers, last_index = self.followers, journal.last_index
        behind = [followers[peer] for peer in self._members.peers if followers[peer].next_index <= last_index]
        preferred = self.preferred_follower(now) if behind and may_batch else None
        for progress in behind:
            if preferred is not None and progress.peer != preferred and not progress.serves_reads:
                start = period_start(parts.group_id, now, parts.settings.heartbeat_s)
                if progress.try_to_batch(journal.entries, start, parts.settings):
                    continue
            if share is None or not self._share_append(progress, now, share):
                self._send_appends(progress, now)
        self.notify_of_commit()

    def _share_append(self, progress: Progress, now: float, share: ShareAppend) -> bool:
        """Add the follower's only missing entry to the shared APPENDS message. Return False if it does not qualify."""
        entries, engine = self._journal.entries, self._engine
        payload, last_index, entry_term = entries[-1]
        if (
            progress.next_index != last_index
            or len(entries) == 1
            or progress.is_probing
            or progress.peer not in self._members.connected
            or entry_term != engine.term
            or len(payload) > SHARED_ENTRY_BYTES_MAX
            or payload[0] == MEMBERSHIP
            or progress.is_window_full(self._parts.settings)
        ):
            return False
        _, index, log_term = entries[-2]
        progress.entries_sent(last_index, len(payload), engine.commit_index, now)
        header = SHARED_APPEND.pack(self._parts.group_id, entry_term, index, log_term, engine.commit_index)
        share(progress.peer, header, payload)
        return True

    def _send_appends(self, progress: Progress, now: float, *, is_heartbeat: bool = False) -> None:
        """Send as many entries as flow control allows. With `is_heartbeat`, send an empty append if there are none."""
        engine, journal, members, peer = self._engine, self._journal, self._members, progress.peer
        progress.end_batch()
        # A learner never campaigns, so it must not be the only member with this term's entry (docs/decisions/0013).
        must_wait = engine.applied_index < self.noop_index and peer in members.membership.learners
        if must_wait or peer not in members.connected:
            progress.probe()
            return
        if progress.next_index <= journal.first_index:
            if journal.spill.has_entries_after(progress.next_index - 1):
                self._send_spilled(progress, now, is_heartbeat=is_heartbeat)
                return
            # Send only on a heartbeat. Otherwise each response would trigger the next message, in a tight loop.
            if is_heartbeat:
                members.send(peer, Message(Kind.HEARTBEAT, engine.term, sent_at=now))
            # A node that has not opened its replica yet would drop the chunks, and the snapshot would stall.
            if progress.responded_at > -math.inf and self.snapshots.request(peer, now):
                self._parts.host.wake(self._parts.group_id)
            return
        settings, has_sent = self._parts.settings, False
        # Once a probe has matched, every later append continues this leader's log, and needs no checksum.
        checksum = journal.checksum_at(progress.next_index - 1) if progress.is_probing else 0
        while append := progress.next_append(
            journal.entries, engine.term, engine.commit_index, now, settings, checksum
        ):
            members.send(peer, append)
            has_sent = True
        if is_heartbeat and not has_sent:
            self._send_empty_append(progress, progress.next_index - 1, sent_at=now)

    def _send_spilled(self, progress: Progress, now: float, *, is_heartbeat: bool) -> None:
        """Like `_send_appends`, but reads the entries from disk, and only as many as fit into one append."""
        journal, settings, term = self._journal, self._parts.settings, self._engine.term
        is_waiting = progress.probe_outstanding or progress.is_window_full(settings)
        if is_waiting and not is_heartbeat:
            return
        entries = journal.spill.read(progress.next_index - 1, 0 if is_waiting else settings.append_bytes_max)
        (_, index, log_term), checksum = entries[0], journal.spilled_checksum(entries[0])
        append = progress.next_append(entries, term, self._engine.commit_index, now, settings, checksum)
        if append is None:
            append = Message(Kind.APPEND, term, index=index, log_term=log_term, sent_at=now, log_checksum=checksum)
        self._members.send(progress.peer, append)

    def _send_empty_append(
        self, progress: Progress, index: int, *, sent_at: float = 0.0, is_commit_only: bool = False
    ) -> None:
        progress.commit_sent(self._engine.commit_index)
        append = Message(
            Kind.APPEND,
            self._engine.term,
            index=index,
            log_term=self._journal.term_at(index),
            commit_index=self._engine.commit_index,
            sent_at=sent_at,
            is_commit_only=is_commit_only,
            log_checksum=0 if is_commit_only else self._journal.checksum_at(index),
        )
        self._members.send(progress.peer, append)

    def notify_of_commit(self, *, to_all: bool = False) -> None:
        """Send the commit index now, not with the next append, to the followers that serve reads or `to_all`."""
        for progress in self.followers.values():
            if to_all or progress.serves_reads:
                self._notify_of_commit(progress)

    def _notify_of_commit(self, progress: Progress) -> None:
        commit_index = self._engine.commit_index
        if progress.sent_commit_index >= commit_index or progress.is_probing:
            return
        index = min(commit_index, progress.next_index - 1)
        if index > self._journal.first_index and progress.peer in self._members.connected:
            self._send_empty_append(progress, index, is_commit_only=True)

    # ------------------------------------------------------------------ heartbeats
    def send_heartbeats(self) -> None:
        now = self._parts.monotonic()
        self._schedule_heartbeat(now)
        if self._journal.spill.segments:
            self.limit_spill()
        if not appends_replace_heartbeat(self.followers.values(), now, self._parts.settings.heartbeat_s):
            for peer in self._members.peers:
                self._send_appends(self.followers[peer], now, is_heartbeat=True)

    def _schedule_heartbeat(self, now: float) -> None:
        """Align the heartbeat with those of the node's other groups, so that they are sent in one frame."""
        interval = self._parts.settings.heartbeat_s
        self.heartbeat_due = (now // interval + 1) * interval

    def postpone_heartbeat(self, due: float) -> None:
        """Skip this group's own heartbeats until `due`, because the node's shared heartbeats cover it."""
        self.heartbeat_due = due

    # ------------------------------------------------------------------ snapshots and truncation
    def start_snapshots(self) -> None:
        """Start the requested snapshots and continue throttled ones. The store must reflect the applied index."""
        snapshots, journal = self.snapshots, self._journal
        if not snapshots.requested and snapshots.due_at == math.inf:
            return
        index, now = self._engine.applied_index, self._parts.monotonic()
        term, checksum = journal.term_at(index), journal.checksum_at(index)
        started = snapshots.start_requested(index, term, journal.membership_at(index), now, checksum)
        for peer in started:
            text = f"began to send {peer} a snapshot, because its own log no longer has the entries that {peer} needs"
            self._engine.events.record_attempt("snapshot", text)
        for peer in started + snapshots.take_due(now):
            self.send_chunks(peer)

    def send_chunks(self, peer: str) -> None:
        now = self._parts.monotonic()
        for chunk in self.snapshots.next_messages(peer, self._engine.term, now, self._speed_limit(peer)):
            self._members.send(peer, chunk)

    def _speed_limit(self, peer: str) -> int:
        """The bytes per second of a snapshot to `peer`, or 0 for no limit."""
        journal, members, settings = self._journal, self._members, self._parts.settings
        # The log grows during a snapshot. If it had to be truncated before the end, the snapshot would start again.
        is_urgent = length_ratio(len(journal), journal.payload_bytes, settings) > RATIO_FOR_ABSENT_MAX
        if is_urgent or peer in members.other_voters:
            return 0
        has_spare_voter = len(members.connected.intersection(members.other_voters)) >= 2
        return settings.learner_bytes_per_s if has_spare_voter else settings.repair_bytes_per_s

    def limit_spill(self) -> None:
        """Decide which truncated entries stay on disk, so that a follower does not need one snapshot after another."""
        journal, spill = self._journal, self._journal.spill
        # A short pause or a restart must not cost the follower another snapshot.
        present = self.follower_indexes(SNAPSHOT_STALL_S)[0]
        index = min(
            [one for one in present if one >= journal.first_index or spill.has_entries_after(one)], default=None
        )
        has_room = spill.payload_bytes < SPILL_RATIO_MAX * self.snapshots.largest_bytes and self._parts.has_disk_space()
        spill.keep_after(index if has_room else None)

    def follower_indexes(self, silence_s: float = 0.0) -> tuple[list[int], list[int]]:
        """Return each follower's index after which it needs the log, in two lists: responsive and absent followers."""
        since = self._parts.monotonic() - max(silence_s, self._parts.settings.election_timeout_max_s)
        present: list[int] = []
        absent: list[int] = []
        for peer, progress in self.followers.items():
            snapshot_index = self.snapshots.index_of(peer)
            if snapshot_index is not None:
                present.append(snapshot_index)
            elif max(progress.responded_at, progress.contact_at) > since:
                present.append(progress.acknowledged_index)
            else:
                absent.append(progress.acknowledged_index)
        return present, absent
