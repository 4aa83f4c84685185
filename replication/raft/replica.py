"""One replica of one Raft group: what the node calls.

Created and driven by node.hosting.host on its event loop. The leader's side is in leading, the follower's in following,
who may lead in elections, who belongs to the group in members, the engine in syncobj. Added to the engine, here and
there: acknowledgements with terms, the follower guard, pre-vote, leader stickiness, check-quorum, read index, durable
acknowledgement, leadership transfer, our own snapshots, log truncation, membership changes, rebuild after a lost disk.

Invariant: what a replica says is durable before it is said, is stamped with its term, and is believed only in that
term.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from itertools import islice
from typing import Final

from replication.group import GroupStatus, ProposalCallback, ReadCallback
from replication.log.records import REGULAR
from replication.membership import ChangeKind, Membership, MembershipChange, Refusal
from replication.messages import Kind, Message
from replication.outcomes import ProposalOutcome
from replication.raft.engine import CANDIDATE, FOLLOWER, LEADER, SUCCESS, FinishedCallback, ReplicaNode
from replication.raft.leader import LeadingReplica
from replication.raft.progress import may_hold, period_start
from replication.raft.read_barrier import SHORT_LEASE_S, lease_end
from runtime.logs import get_logger

_ROLE_NAMES: Final = {FOLLOWER: "follower", CANDIDATE: "candidate", LEADER: "leader"}
NEARLY_CAUGHT_UP_ENTRIES: Final = 256
# What a follower looks through for a read: microseconds. A longer tail is that of one that is behind.
SEARCHED_ENTRIES_MAX: Final = 64
SEARCHED_BYTES_MAX: Final = 64 * 1024
log = get_logger()


class RaftReplica(LeadingReplica):
    """One replica of one Raft group; driven by node.hosting.host."""

    # ------------------------------------------------------------------ what the node reads
    def status(self) -> GroupStatus:
        match = (
            {peer: progress.acknowledged_index for peer, progress in self._progress.items()} if self.is_leader else {}
        )
        return GroupStatus(
            role=self._role_name(),
            leader=self.leader_id,
            term=self.term,
            commit_index=self.commit_index,
            applied_index=self.applied_index,
            last_index=self.journal.last_index,
            first_index=self.journal.first_index,
            membership=self.membership,
            match_index=match,
        )

    def _role_name(self) -> str:
        if self.rebuild is not None:
            return "rebuilding"
        if self._receiver.is_active:
            return "installing"
        return _ROLE_NAMES[self.role] if self.is_voter else "learner"

    def next_event_at(self) -> float:
        """When time alone makes this group want a tick."""
        if self.role == LEADER:
            at = min(self.heartbeat_due, self._senders.due_at)
            return min(at, self._read_round_due) if self._barriers else at
        return min(self.election_deadline, self.late_commits.next_at)

    def last_unapplied_containing(self, part: bytes) -> int:
        """The index of the last entry that is not applied here and holds `part`; 0: none of the newest ones does."""
        if not part:
            return 0
        size, applied_index = 0, self.applied_index
        for payload, index, _ in islice(reversed(self.journal.entries), SEARCHED_ENTRIES_MAX):
            if index <= applied_index or size > SEARCHED_BYTES_MAX:
                break
            if part in payload:
                return index
            size += len(payload)
        return 0

    # ------------------------------------------------------------------ proposals and reads
    def propose(self, payload: bytes, callback: ProposalCallback) -> int | None:
        """Append to the log of this leader. Returns the index, or None when refused: nothing happened, no callback."""
        if not self.is_ready_leader:
            return None
        return self.append_own(payload, _finished(callback))

    def read_barrier(self, callback: ReadCallback) -> None:
        """Confirm leadership for a read that arrived before this call."""
        if not self.is_ready_leader:
            callback(None)
        elif not self._lease_void and self._lease_end() > self._monotonic():
            callback(self.commit_index)
        else:
            self._barriers.add(self.commit_index, callback)

    def is_nearly_caught_up(self, peer: str) -> bool:
        """On the leader: whether `peer` misses so little that a transfer would pause writes only for a moment."""
        progress = self._progress.get(peer)
        if progress is None or not self.is_leader or progress.probing or not progress.counts:
            return False
        return self.journal.last_index - progress.acknowledged_index <= NEARLY_CAUGHT_UP_ENTRIES

    def is_rebuilding(self, peer: str) -> bool:
        """On the leader: whether `peer` has reported that it lost its disk, and does not count yet."""
        progress = self._progress.get(peer)
        return progress is not None and not progress.counts

    def _lease_end(self) -> float:
        if self._settings.read_lease:
            echoes = [self._progress[node.id].echoed_sent_at for node in self._voters]
            return lease_end(echoes, self._quorum_followers, self._settings.election_timeout_min_s)
        if self._settings.short_lease and self._voters:
            asked = [self._progress[node.id].lease_asked_at for node in self._voters]
            return lease_end(asked, self._quorum_followers, SHORT_LEASE_S)
        return -math.inf

    # ------------------------------------------------------------------ members
    def change_membership(self, change: MembershipChange, callback: ProposalCallback) -> Refusal | None:
        """Append the next membership to this leader's log: it counts at once, `callback` tells when it is committed.

        Returns None, or why nothing was done (and `callback` is not called). The node to be removed must not lead. As
        with every proposal the outcome may be unknown; what the group then has is in `membership`.
        """
        changed = self._judge_change(change)
        if isinstance(changed, Refusal):
            return changed
        self.enter()
        self.append_membership(changed, _finished(callback))
        self.adopt_membership()
        log.info(
            "membership_proposed",
            partition=self.group_id,
            term=self.term,
            change=change.kind.value,
            node=change.node_id,
            voters=changed.voters,
            learners=changed.learners,
            index=self.membership.index,
        )
        self._host.wake(self.group_id)
        return None

    def _judge_change(self, change: MembershipChange) -> Membership | Refusal:
        # Before its own no-op is committed a leader does not know which membership its log really has (the flaw of the
        # first published algorithm: Ongaro, raft-dev, 2015).
        if not self.is_ready_leader:
            return Refusal.NOT_LEADER
        if not self.is_membership_committed:
            return Refusal.CHANGE_PENDING
        changed = self.membership.after(change)
        if isinstance(changed, Refusal):
            return changed
        if change.kind is ChangeKind.ADD_LEARNER:
            return changed
        if change.node_id == self.self_id:
            return Refusal.IS_LEADER
        heard = {node.id for node in self._nodes.values() if self._is_heard(node)}
        if change.kind is ChangeKind.PROMOTE and not (change.node_id in heard and self._may_vote(change.node_id)):
            return Refusal.BEHIND
        if 1 + len(heard.intersection(changed.voters)) < changed.majority:
            return Refusal.NO_MAJORITY
        return changed

    def _may_vote(self, learner: str) -> bool:
        """Whether a learner has nearly everything, and for good the entry by which it is a learner.

        Else it could lose all it knew of the group with its power, and be deleted as one that the catalog does not
        name, while somebody counts on its vote.
        """
        acknowledged_index = self._progress[learner].acknowledged_index
        return acknowledged_index >= self.membership.index and self.is_nearly_caught_up(learner)

    def _is_heard(self, node: ReplicaNode) -> bool:
        heard_s = self._monotonic() - self.last_response.get(node, -math.inf)
        return self._progress[node.id].counts and heard_s < self._settings.election_timeout_max_s

    # ------------------------------------------------------------------ turns
    def wants_tick_after(self, kind: Kind) -> bool:
        """Whether a message of `kind`, just received, may mean more than entries to commit and to apply."""
        return kind not in _OF_STEADY_GROUPS or self.rebuild is not None or self.standing() != self._last_seen

    def can_advance(self) -> bool:
        """Whether there is anything to commit or to apply."""
        return self.commit_index > self.applied_index or (self.is_leader and self.may_commit())

    def advance(self) -> None:
        """Commit and apply, and tell those that routers read from. A tick looks at the time as well."""
        self.enter()
        self._advance()
        self._tell_readers()

    def tick(self) -> None:
        """Advance: commit, apply, elections, heartbeats. Cheap enough to call once a loop turn."""
        now = self.enter()
        if self.late_commits.next_at <= now:
            self.show_late_commits(now)
        if self.role != LEADER:
            # One that may not lead only lets the time go by: the engine elects who knows nobody.
            if 0 <= self.election_deadline < now and (self.connected_nodes or not self.may_lead):
                self._start_pre_vote(now)
            is_due = now > self.election_deadline
        elif self._heard_from_quorum(self._settings.election_timeout_max_s):
            is_due = now > self.heartbeat_due
        else:
            self.step_down(self.term)
            is_due = False
        if is_due:
            was_leader = self.is_leader
            self.run_engine()
            if was_leader and not self.is_leader:
                self.step_down(self.term)
        else:
            self._advance()
        if self.rebuild is not None:
            self._finish_rebuild()
        self.report_change()

    def _advance(self) -> None:
        """Commit and apply, where time alone gives the engine nothing to do."""
        if self.role == LEADER:
            majority_index = self.majority_index()
            if majority_index > self.commit_index:
                self.commit_up_to(majority_index)
        if self.commit_index > self.applied_index:
            self.apply_committed()
            self.truncate_log()

    def ship(self, *, is_busy: bool = False, to_all: bool = False) -> None:
        """Send what was proposed, after a tick, and tell those that routers read from what it committed.

        On a busy node, and where nodes share too few cores, the followers that neither a commit nor a router needs get
        theirs together, once in a heartbeat's time; not so when it is wanted `to_all`, for a transfer waits for who is
        to lead next.
        """
        if self.role != LEADER:
            return
        is_busy = not to_all and (is_busy or self._settings.shares_cores)
        now = self.enter()
        if self.heartbeat_due > now + self._settings.heartbeat_s:
            # Planned with the next shared ones: now there is something to tell.
            self._plan_heartbeat(now)
        last, next_index = self.journal.last_index, self.next_index
        behind = [node for node in self._nodes.values() if next_index[node] <= last]
        if behind:
            self._ship_to(behind, now, is_busy=is_busy)
        self._tell_readers()

    def expedite_commits(self) -> None:
        """Treat every follower as if routers read from it, until it responds again."""
        for progress in self._progress.values():
            progress.is_read = True

    def _tell_readers(self) -> None:
        if self.role == LEADER:
            for peer, progress in self._progress.items():
                if progress.is_read:
                    self._tell_of_commit(self._nodes[peer], progress)

    def _ship_to(self, behind: list[ReplicaNode], now: float, *, is_busy: bool) -> None:
        next_index = self.next_index
        needed = self._needed_for_commit(now) if is_busy else None
        for node in behind:
            progress = self._progress[node.id]
            if is_busy and needed is not None and node is not needed and not progress.is_read:
                since = period_start(self.group_id, now, self._settings.heartbeat_s)
                progress.is_held = may_hold(progress, self.journal.entries, next_index[node], since, self._settings)
                if progress.is_held:
                    continue
            if self.share is None or not self._share_append(node, now, self.share):
                self._send_appends(node, now)

    def batch_written(self) -> None:
        """The shared batch is written: the store now shows exactly what is applied, so snapshots may start."""
        if not self._senders.wanted and self._senders.due_at == math.inf:
            return
        now = self.enter()
        if self.is_leader:
            index = self.applied_index
            term, membership = self.journal.term_at(index), self.journal.membership_at(index)
            for peer in self._senders.start_wanted(index, term, membership, now) + self._senders.take_due(now):
                self._send_chunks(peer)

    def drop_entries(self, last_index: int) -> None:
        """Cut the log up to an applied entry, however short the log is. A follower that lacks it gets a snapshot."""
        self.journal.deleteEntriesTo(min(last_index, self.applied_index) - self.journal.first_index)

    def snapshot_progress(self) -> dict[str, tuple[int, int]]:
        """The bytes sent and the pairs read of each snapshot in progress, by follower."""
        return self._senders.progress()

    # ------------------------------------------------------------------ entries that create a group

    def announce_commit(self) -> None:
        """On the leader: tell every follower now what is committed."""
        for peer, progress in self._progress.items():
            self._tell_of_commit(self._nodes[peer], progress)

    def inherit_leadership(self, parent_term: int) -> None:
        """Take the lead in a group that has just been created, because this node leads its parent in `parent_term`.

        The group starts in the term of the entry that created it, and every candidate stands in a later one. The node
        that has led the parent ever since is therefore the only one that can lead in that term, and needs no votes.
        """
        self.enter()
        if not self.may_lead:
            return
        if parent_term == self.term:
            self.become_leader()
        else:
            self._campaign(forced=True)

    def apply_now(self, start: bytes) -> bool:
        """If an unapplied payload has this start, apply all that is committed, without any delay, and return True."""
        command, unapplied = REGULAR + start, self.journal.last_index - self.applied_index
        if not any(entry[0].startswith(command) for entry in islice(reversed(self.journal.entries), unapplied)):
            return False
        self.show_late_commits(math.inf)
        self.advance()
        return True

    def apply_through(self, index: int, term: int) -> None:
        """Apply the log up to an entry that is known to be committed, if the log has it."""
        if self.applied_index < index <= self.journal.last_index and self.journal.term_at(index) == term:
            self.hear_of_commit(index)
            self.apply_committed()

    # ------------------------------------------------------------------ links
    def peer_connected(self, peer: str) -> None:
        """A stream to the node `peer` is up, a member or not: if it is one, go on by probing."""
        self.enter()
        self._connected_ids.add(peer)
        self._refused_by.discard(peer)
        node = self._nodes.get(peer)
        if node is not None:
            self.node_connected(node)
            self._reset_progress(peer)

    def peer_disconnected(self, peer: str) -> None:
        """The stream to the node `peer` is down: what was under way may be lost."""
        self.enter()
        self._connected_ids.discard(peer)
        node = self._nodes.get(peer)
        if node is not None:
            self.node_disconnected(node)
            self._reset_progress(peer)

    # ------------------------------------------------------------------ messages
    def receive(self, sender: str, message: Message) -> None:
        """Take one message from a replica of this group."""
        node = self._nodes.get(sender) or self.non_member(sender, message)
        if node is not None:
            self.enter()
            _HANDLERS[message.kind](self, node, message)


def _finished(callback: ProposalCallback) -> FinishedCallback:
    def finished(result: object, error: int) -> None:
        callback(ProposalOutcome.COMMITTED if error == SUCCESS else ProposalOutcome.UNKNOWN, result)

    return finished


# What comes with every write.
_OF_STEADY_GROUPS: Final = frozenset((Kind.APPEND, Kind.APPEND_OK))

_HANDLERS: dict[Kind, Callable[[RaftReplica, ReplicaNode, Message], None]] = {
    Kind.APPEND: RaftReplica._on_append,
    Kind.HEARTBEAT: RaftReplica._on_append,
    Kind.APPEND_OK: RaftReplica._on_acknowledgement,
    Kind.APPEND_REJECTED: RaftReplica._on_acknowledgement,
    Kind.STALE_TERM: RaftReplica._on_acknowledgement,
    Kind.VOTE_REQUEST: RaftReplica._on_vote_request,
    Kind.VOTE_GRANTED: RaftReplica._on_vote_granted,
    Kind.PRE_VOTE_REQUEST: RaftReplica._on_pre_vote_request,
    Kind.PRE_VOTE_GRANTED: RaftReplica._on_pre_vote_granted,
    Kind.LOG_SURVEY_RESPONSE: RaftReplica._on_census_answer,
    Kind.RECOVERY_VOTE_REQUEST: RaftReplica._on_vote_of_all_request,
    Kind.TIMEOUT_NOW: RaftReplica._on_timeout_now,
    Kind.TIMEOUT_NOW_REFUSED: RaftReplica._on_timeout_now_refused,
    Kind.SNAPSHOT_CHUNK: RaftReplica._on_snapshot_chunk,
    Kind.SNAPSHOT_ACK: RaftReplica._on_snapshot_ack,
    Kind.MEMBER_QUERY: RaftReplica._on_member_query,
    Kind.NOT_A_MEMBER: RaftReplica._on_not_a_member,
    Kind.REBUILD_REQUEST: RaftReplica._on_rebuild_request,
    Kind.REBUILD_CHECK: RaftReplica._on_rebuild_check,
    Kind.REBUILD_CHECK_OK: RaftReplica._on_rebuild_check_ok,
    Kind.REBUILD_GRANTED: RaftReplica._on_rebuild_granted,
}
