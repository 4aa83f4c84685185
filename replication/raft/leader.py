"""One replica as a leader: appends and their acknowledgements, read rounds, snapshots, truncation, granting rebuilds.

Between the follower's side (replication.raft.follower) and what the node calls (replication.raft.replica). Flow control
is in progress, reads are in read_barrier, snapshots in snapshot, the state of rebuilds in rebuild.

Invariant: a follower's copy counts only as far as the leader's own is durable, an answer only in the term that it
names, and what a learner or a replica that is being rebuilt says is good for flow control only.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final

from replication.group import ReplicaParts, ShareAppend
from replication.log.journal import MEMBERSHIP
from replication.log.marks import RebuildRequests
from replication.messages import SHARED_APPEND, Kind, Message
from replication.raft.engine import LEADER, ReplicaNode
from replication.raft.follower import FollowingReplica
from replication.raft.progress import Progress, appends_flow, next_append
from replication.raft.read_barrier import ReadBarriers
from replication.raft.snapshot import SnapshotSenders
from replication.raft.truncation import RATIO_FOR_ABSENT_MAX, entries_to_drop, length_ratio
from runtime.logs import get_logger

log = get_logger()

# Larger entries have messages of their own.
SHARED_ENTRY_BYTES_MAX: Final = 64 * 1024


class LeadingReplica(FollowingReplica):
    """What a replica does for its followers."""

    def __init__(self, parts: ReplicaParts) -> None:
        self._progress: dict[str, Progress] = {}
        # Takes entries that may leave with those of other groups; None: nodes may not know such messages.
        self.share: ShareAppend | None = None
        # Followers acknowledged more than this leader's own copy is durable.
        self._copies_wait = False
        self._barriers = ReadBarriers()
        # When the read round under way is repeated: its messages may be lost.
        self._read_round_due = math.inf
        self._rebuilds = RebuildRequests()
        self._senders = SnapshotSenders(parts.machine, parts.settings)
        # Called when everybody who waited on a leadership has been told that it is over.
        self.on_leadership_lost: Callable[[], None] = lambda: None
        super().__init__(parts)

    # ------------------------------------------------------------------ terms and members
    def leadership_begins(self) -> None:
        """Every follower is probed first. What this replica knows to be committed it shows from now on."""
        self.show_late_commits(math.inf)
        self._progress = {peer: Progress() for peer in self._nodes}
        self._rebuilds.clear()
        self._lease_void = False
        if self._asks_all:
            self.revive()

    def leadership_lost(self) -> None:
        """Nobody may wait on a leadership that is over: reads are refused, proposals are unknown."""
        self._senders.drop_all()
        self._rebuilds.clear()
        for read_callback in self._barriers.fail_all():
            read_callback(None)
        waiting = self.waiting_proposals
        callbacks = [callback for index in sorted(waiting) for _, callback in waiting[index]]
        waiting.clear()
        for callback in callbacks:
            callback(None, -1)
        self.on_leadership_lost()

    def members_changed(self, gone: list[str]) -> None:
        """Whoever is new is probed; whoever went counts for nothing, not even for what it said before."""
        for peer in gone:
            self._progress.pop(peer, None)
            self._refused_by.discard(peer)
            self._senders.forget(peer)
            self._rebuilds.drop(peer)
        self._barriers.count_only({node.id for node in self._voters})
        if self.is_leader:
            for peer in self._nodes:
                self._progress.setdefault(peer, Progress())

    def _on_member_query(self, node: ReplicaNode, _message: Message) -> None:
        """Tell one that is no member, nor may become one by what is not committed yet."""
        if self.is_ready_leader and self.is_membership_committed and node.id not in self._nodes:
            self.send(node, Message(Kind.NOT_A_MEMBER, self.term, index=self.commit_index), durable=False)

    # ------------------------------------------------------------------ acknowledgements
    def synced(self, covered_index: int) -> bool:
        """A sync ended: this copy now counts up to `covered_index`. Returns whether a tick would commit or apply."""
        self.journal.sync_ended(covered_index)
        if self.role != LEADER:
            return self.commit_index > self.applied_index
        if not (self._copies_wait or not self._voters):
            return False
        self._copies_wait = False
        for peer, progress in self._progress.items():
            self._deliver_acknowledgement(self._nodes[peer], progress)
        return self.may_commit()

    def _on_acknowledgement(self, node: ReplicaNode, message: Message) -> None:
        if message.term > self.term:
            self.step_down(message.term)
            return
        # An acknowledgement of an earlier term speaks of a log that may have been cut since.
        if not self.is_leader or message.term != self.term or message.kind is Kind.STALE_TERM:
            return
        progress = self._progress[node.id]
        progress.answered_at = now = self._monotonic()
        if message.flag:
            self._distrust(node, progress)
            self._hear_elector(node, now)
        else:
            self.last_response[node] = now
            progress.heard(message.sent_at)
        next_index = self.next_index
        if message.kind is Kind.APPEND_OK:
            if not (message.flag or progress.counts):
                self._trust_again(node, progress)
            self._accept(node, progress, message.index, now, is_read=message.sequence == 1)
        else:
            if progress.lost_entries(message.index, next_index[node]):
                log.error("replica_lost_entries", partition=self.group_id, replica=node.id, hint=message.sequence)
                progress.restart_from(message.sequence)
            retry_at = progress.rejected(message.index, message.sequence, next_index[node])
            if retry_at is not None:
                next_index[node] = retry_at
                self._send_appends(node, now, heartbeat=True)

    def _accept(self, node: ReplicaNode, progress: Progress, index: int, now: float, *, is_read: bool) -> None:
        """A follower has the log up to `index` for good."""
        next_index = self.next_index
        next_index[node] = progress.accepted(index, next_index[node])
        self._senders.drop(node.id)
        self._deliver_acknowledgement(node, progress)
        progress.is_read = is_read
        if is_read:
            self._tell_of_commit(node, progress)
        if next_index[node] <= self.journal.last_index and not progress.is_held:
            self._send_appends(node, now)

    def take_acknowledgement(self, follower: str, term: int, index: int, sent_at: float, *, is_read: bool) -> bool:
        """Take an APPEND_OK that came with those of other groups. False: nothing was done, it must be judged."""
        progress = self._progress.get(follower)
        is_usual = progress is not None and progress.counts and not progress.probing
        if progress is None or not is_usual or self.role != LEADER or term != self.term:
            return False
        node = self._nodes[follower]
        progress.answered_at = self.last_response[node] = now = self.enter()
        progress.heard(sent_at)
        self._accept(node, progress, index, now, is_read=is_read)
        return True

    def may_commit(self) -> bool:
        """On a leader: whether a tick would find a majority beyond what is committed."""
        return self.majority_index() > self.commit_index

    def majority_index(self) -> int:
        """On a leader: the index up to which a majority, itself included, has the log for good."""
        match_index = self.match_index
        if self._quorum_followers == 1:
            # A group of three: no list is sorted for each of its acknowledgements.
            highest = 0
            for node in self._voters:
                if match_index[node] > highest:
                    highest = match_index[node]
            return highest
        copies = [match_index[node] for node in self._voters]
        copies.sort(reverse=True)
        return copies[self._quorum_followers - 1] if copies else self.journal.durable_index

    def _deliver_acknowledgement(self, node: ReplicaNode, progress: Progress) -> None:
        """Let a follower's copy count only as far as this leader's own copy is durable."""
        index = progress.acknowledged_index
        if index > self.journal.durable_index:
            index = self.journal.durable_index
            self._copies_wait = True
        if index > self.match_index[node] and progress.counts:
            self.match_index[node] = index

    # ------------------------------------------------------------------ read rounds
    def next_read_round(self, now: float) -> tuple[int, list[ReplicaNode]] | None:
        """The number of the round that waiting reads need now, and whom to ask; None: no round is to be sent.

        One that is not confirmed within a heartbeat's time is repeated, to all.
        """
        barriers = self._barriers
        if not barriers or not self.is_leader:
            return None
        number = barriers.start_round()
        if number is None and now <= self._read_round_due:
            return None
        self._read_round_due = now + self._settings.heartbeat_s
        if number is not None:
            needed = self._needed_for_commit(now)
            return number, self._ring if needed is None else [needed]
        number = barriers.resend_round()
        return None if number is None else (number, self._ring)

    def read_round_confirmed(self, peer: str, term: int, number: int, now: float, lease_asked_at: float = 0.0) -> bool:
        """`peer` followed this leader in `term` after the round began. True: other reads wait for a round.

        With `lease_asked_at` it also granted the short lease that was asked for then.
        """
        if self.is_leader and term == self.term and peer in self.membership.voters:
            progress = self._progress[peer]
            if progress.counts:
                if lease_asked_at:
                    progress.lease_asked_at = lease_asked_at
                # Alive. Quiet groups have few heartbeats: without this the next round might ask everybody.
                self.last_response[self._nodes[peer]] = now
            for commit_index, callback in self._barriers.acknowledged(peer, number, self._quorum_followers):
                callback(commit_index)
        return bool(self._barriers)

    # ------------------------------------------------------------------ appends
    def send_heartbeats(self) -> None:
        """Tell every follower that the leader lives."""
        now = self._monotonic()
        self._plan_heartbeat(now)
        if appends_flow(self._progress.values(), now, self._settings.heartbeat_s):
            return
        for node in self._nodes.values():
            self._send_appends(node, now, heartbeat=True)

    def _plan_heartbeat(self, now: float) -> None:
        """On a grid that all groups of the node share, so that their heartbeats leave in one frame."""
        interval = self._settings.heartbeat_s
        self.heartbeat_due = (now // interval + 1) * interval

    def quiet_followers(self) -> list[str] | None:
        """Whom a heartbeat would tell nothing but that this leader lives; None: some need more than that."""
        last = self.journal.last_index
        if self.applied_index != last or not self.is_ready_leader or self._barriers:
            return None
        if not self._heard_from_quorum(self._settings.election_timeout_min_s):
            return None
        followers = [peer for peer, node in self._nodes.items() if node in self.connected_nodes]
        for peer in followers:
            progress = self._progress[peer]
            if progress.probing or progress.acknowledged_index != last or not progress.counts:
                return None
        return followers

    def heard_by(self, peer: str, term: int, sent_at: float, now: float) -> None:
        """A follower answered, at `now`, a shared heartbeat that left at `sent_at`.

        Told when quiescence ends, and perhaps of an answer from before it: what the group heard since is newer, and
        without it the leader would step down.
        """
        progress = self._progress.get(peer)
        if progress is not None and progress.counts and self.is_leader and term == self.term:
            node = self._nodes[peer]
            progress.answered_at = max(progress.answered_at, now)
            self.last_response[node] = max(self.last_response[node], now)
            progress.heard(sent_at)

    def _send_appends(self, node: ReplicaNode, now: float, *, heartbeat: bool = False) -> None:
        progress = self._progress[node.id]
        progress.is_held = False
        # A learner never campaigns, so it must not be the only one with an entry of this term (docs/decisions/0013).
        if node not in self.connected_nodes or (node.id in self.membership.learners and not self.is_ready_leader):
            progress.probe()
            return
        next_index = self.next_index[node]
        if next_index <= self.journal.first_index:
            # Not with every turn: the answer to one would be the reason for the next, as fast as the link allows.
            if heartbeat:
                self.send(node, Message(Kind.HEARTBEAT, self.term, sent_at=now), durable=False)
            if self._senders.want(node.id, now):
                self._host.wake(self.group_id)
            return
        entries, last_index, sent = self.journal.entries, self.journal.last_index, False
        while next_index <= last_index or progress.probing:
            message = next_append(progress, entries, next_index, self.term, self.commit_index, now, self._settings)
            if message is None:
                break
            self.send(node, message, durable=False)
            sent = True
            if progress.probing:
                return
            next_index = message.index + len(message.entries) + 1
            self.next_index[node] = next_index
        if heartbeat and not sent:
            previous = next_index - 1
            progress.told_commit_index = self.commit_index
            self.send(
                node,
                Message(
                    Kind.APPEND,
                    self.term,
                    index=previous,
                    log_term=self.journal.term_at(previous),
                    commit_index=self.commit_index,
                    sent_at=now,
                ),
                durable=False,
            )

    def _share_append(self, node: ReplicaNode, now: float, share: ShareAppend) -> bool:
        """Let the one entry that a follower lacks leave with those of other groups; false if it needs its own message.

        That is so for all that a follower does not take in passing, and for large entries, which gain nothing.
        """
        entries, progress = self.journal.entries, self._progress[node.id]
        payload, last_index, entry_term = entries[-1]
        if (
            self.next_index[node] != last_index
            or len(entries) == 1
            or progress.probing
            or node not in self.connected_nodes
            or entry_term != self.term
            or len(payload) > SHARED_ENTRY_BYTES_MAX
            or payload[0] == MEMBERSHIP
            or progress.is_full(last_index, self._settings)
        ):
            return False
        _, index, log_term = entries[-2]
        commit_index = self.commit_index
        progress.is_held = False
        progress.told_commit_index = commit_index
        progress.sent(last_index, len(payload), now)
        self.next_index[node] = last_index + 1
        share(node.id, SHARED_APPEND.pack(self.group_id, entry_term, index, log_term, commit_index), payload)
        return True

    def _tell_of_commit(self, node: ReplicaNode, progress: Progress) -> None:
        """Tell a follower that routers read from what is committed, if no message has: the next one may be far off."""
        commit_index = self.commit_index
        if progress.told_commit_index >= commit_index or progress.probing or node not in self.connected_nodes:
            return
        index = min(commit_index, self.next_index[node] - 1)
        if index > self.journal.first_index:
            progress.told_commit_index = commit_index
            log_term = self.journal.term_at(index)
            message = Message(
                Kind.APPEND, self.term, index=index, log_term=log_term, commit_index=commit_index, flag=True
            )
            self.send(node, message, durable=False)

    def _needed_for_commit(self, now: float) -> ReplicaNode | None:
        """The one follower whose word is enough for a commit and a read round; None: all are asked.

        The next one in the ring of node ids that answers and keeps up with what it is sent, so that all groups of a
        node ask the same and their messages share frames; first one that routers read from, for it gets everything at
        once anyway. The heartbeat repeats a read round to all.
        """
        chosen = None
        if self._quorum_followers == 1:
            for node in self._ring:
                progress = self._progress[node.id]
                if chosen is not None and not progress.is_read:
                    continue
                heard_s = now - self.last_response.get(node, -math.inf)
                if heard_s < 2 * self._settings.heartbeat_s and progress.keeps_up(now):
                    if progress.is_read:
                        return node
                    chosen = node
        return chosen

    def _reset_progress(self, peer: str) -> None:
        self._senders.drop(peer)
        progress = self._progress.get(peer)
        node = self._nodes[peer]
        if progress is not None and node in self.match_index:
            progress.probe()
            next_index = min(self.next_index[node], self.journal.last_index + 1)
            self.next_index[node] = max(progress.acknowledged_index + 1, next_index)

    # ------------------------------------------------------------------ snapshots and truncation
    def _on_snapshot_ack(self, node: ReplicaNode, message: Message) -> None:
        if self.is_leader and message.term == self.term:
            progress = self._progress[node.id]
            progress.answered_at = now = self._monotonic()
            if progress.counts:
                self.last_response[node] = now
            self._hear_elector(node, now)
            if self._senders.acknowledged(node.id, message, now):
                self._send_chunks(node.id)

    def _send_chunks(self, peer: str) -> None:
        for message in self._senders.next_messages(peer, self.term, self._monotonic(), self._speed_limit(peer)):
            self.send(self._nodes[peer], message, durable=False)

    def _speed_limit(self, peer: str) -> int:
        """The bytes per second of a snapshot to `peer`, or 0 for no limit."""
        journal, settings = self.journal, self._settings
        # The log grows during a snapshot. If it had to be cut before the snapshot ends, all would start again.
        is_urgent = length_ratio(len(journal), journal.payload_bytes, settings) > RATIO_FOR_ABSENT_MAX
        if is_urgent or peer in self.membership.voters:
            return 0
        has_spare_voter = sum([node in self.connected_nodes for node in self._voters]) >= 2
        return settings.learner_bytes_per_s if has_spare_voter else settings.repair_bytes_per_s

    def truncate_log(self) -> None:
        """Cut a log that is too long. The applied entries are in the store's write-ahead log before the cut is."""
        journal, settings = self.journal, self._settings
        if len(journal.entries) <= settings.log_entries_kept and journal.payload_bytes <= settings.log_bytes_kept:
            return
        over = length_ratio(len(journal), journal.payload_bytes, settings)
        present: list[int] = []
        absent: list[int] = []
        if self.is_leader:
            now = self._monotonic()
            for peer, progress in self._progress.items():
                snapshot_index = self._senders.index_of(peer)
                heard_s = now - max(progress.answered_at, self.last_response.get(self._nodes[peer], -math.inf))
                if snapshot_index is not None:
                    present.append(snapshot_index)
                elif heard_s < self._settings.election_timeout_max_s:
                    present.append(progress.acknowledged_index)
                else:
                    absent.append(progress.acknowledged_index)
        position = entries_to_drop(
            entries=len(journal),
            first_index=journal.first_index,
            applied_index=self.applied_index,
            over=over,
            absent=absent,
            present=present,
        )
        journal.deleteEntriesTo(position)

    # ------------------------------------------------------------------ rebuilding a follower
    def _distrust(self, node: ReplicaNode, progress: Progress) -> None:
        """The follower says that it lost its disk: what it acknowledged, promised and confirmed is void."""
        if progress.counts:
            progress.distrust()
            self._senders.drop(node.id)
            self.match_index[node] = 0
            self.last_response[node] = -math.inf

    def _hear_elector(self, node: ReplicaNode, now: float) -> None:
        """One that all elected stays in office while those that forgot copy its state: no majority is whole before."""
        if node.id in self._elected_by:
            self.last_response[node] = now

    def _trust_again(self, node: ReplicaNode, progress: Progress) -> None:
        progress.counts = True
        # Should it lose its disk from now on, its vote says nothing of that life.
        self._elected_by.pop(node.id, None)
        self._rebuilds.drop(node.id)
        self._refused_by.discard(node.id)
        log.info("replica_counts_again", partition=self.group_id, replica=node.id)

    def _on_rebuild_request(self, node: ReplicaNode, message: Message) -> None:
        """Confirm this leadership with every other member, from now on, and then say what ends the rebuild."""
        # Whom all voters elected, in this term and since the asker forgot, they have confirmed.
        is_elector = self._elected_by.get(node.id) == message.sequence
        if not is_elector and message.term == self.term:
            self._elected_by.pop(node.id, None)  # its disk has failed again, so it must not keep this leader in office
        if message.term != self.term or not (self.is_ready_leader or (self.is_leader and is_elector)):
            return
        self._distrust(node, self._progress[node.id])
        now = self._monotonic()
        round_number = self._rebuilds.asked(node.id, message.sequence, now)
        missing = [] if is_elector else self._missing_for(node.id)
        for peer in missing:
            check = Message(Kind.REBUILD_CHECK, self.term, sequence=round_number)
            self._host.send(self.group_id, peer, check, durable=False)
        if not missing:
            self._grant_rebuild(node.id)
            return
        waited_s = self._rebuilds.report_due(node.id, now)
        if waited_s is not None:
            log.warning(
                "replica_rebuild_waits",
                partition=self.group_id,
                replica=node.id,
                unconfirmed_by=missing,
                seconds=round(waited_s, 1),
            )

    def _on_rebuild_check_ok(self, node: ReplicaNode, message: Message) -> None:
        if not self.is_ready_leader or message.term != self.term:
            return
        self._rebuilds.confirmed(node.id, message.sequence)
        for peer in self._rebuilds.waiting():
            if not self._missing_for(peer):
                self._grant_rebuild(peer)

    def _missing_for(self, peer: str) -> list[str]:
        """Which voters have not confirmed this leader since `peer` lost its disk.

        Those that a change which is not committed removes are among them: until then they may count the lost vote.
        """
        voters = {voter for one in self.journal.memberships_since(self.commit_index) for voter in one.voters}
        return self._rebuilds.missing(peer, voters - {self.self_id})

    def _grant_rebuild(self, peer: str) -> None:
        nonce, grant = self._rebuilds.grant(peer, self.term, self.journal.last_index, self.commit_index)
        answer = Message(
            Kind.REBUILD_GRANTED, grant.term, index=grant.index, commit_index=grant.commit_index, sequence=nonce
        )
        self.send(self._nodes[peer], answer, durable=False)
