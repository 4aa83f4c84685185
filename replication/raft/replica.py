"""One replica of one Raft group: holds the parts, dispatches messages to them, and changes between the roles.

The node creates it and calls it on its event loop. Each part owns its fields, and the other parts only read them:

- `engine`: the term, vote, role, commit index and applied index
- `members`: the membership in effect, and the links to the other members
- `checks`: the comparison of committed entries with other replicas
- `election` and `quorum_loss`: ordinary elections, and the election by all voters after quorum loss
- `follower`: appends, incoming snapshots and the rebuild after a lost disk
- `leader`: everything that a leader needs. It is None unless this replica leads.
"""

import math
from collections.abc import Callable
from itertools import islice
from typing import Final

from replication.group import GroupStatus, ProposalCallback, ReadCallback, ReplicaParts, ShareAppend
from replication.log.records import REGULAR
from replication.membership import Membership, MembershipChange, Refusal
from replication.messages import RESPONSES, Kind, Message
from replication.raft.election import Election
from replication.raft.engine import CANDIDATE, FOLLOWER, LEADER, Engine
from replication.raft.follower import Follower
from replication.raft.leader import Leader
from replication.raft.log_checks import LogChecks
from replication.raft.members import Members
from replication.raft.progress import NEARLY_CAUGHT_UP_ENTRIES, Progress
from replication.raft.quorum_loss import Recovery
from replication.raft.timeouts import ElectionTimeouts
from replication.raft.truncation import RATIO_FOR_ABSENT_MAX, entries_to_drop, length_ratio
from runtime.plurals import listed

_ROLE_NAMES: Final = {FOLLOWER: "follower", CANDIDATE: "candidate", LEADER: "leader"}
_FROM_LEADER: Final = frozenset((Kind.APPEND, Kind.HEARTBEAT))
_APPEND_RESPONSES: Final = frozenset((Kind.APPEND_OK, Kind.APPEND_REJECTED, Kind.STALE_TERM))
_TO_LEADER: Final = _APPEND_RESPONSES | {Kind.SNAPSHOT_ACK, Kind.REBUILD_REQUEST, Kind.REBUILD_CHECK_OK}
_PER_WRITE: Final = frozenset((Kind.APPEND, Kind.APPEND_OK))


class RaftReplica:
    def __init__(self, parts: ReplicaParts) -> None:
        """Raises JournalCorrupt if the log does not contain the state machine's applied index."""
        self.parts = parts
        self.group_id = parts.group_id
        self.self_id = parts.self_id
        self.journal = parts.journal
        self.timeouts = timeouts = ElectionTimeouts(parts)
        self.engine = engine = Engine(parts, timeouts)
        self.members = members = Members(parts, engine, timeouts)
        self.checks = checks = LogChecks(parts, engine)
        self.election = election = Election(parts, engine, members, timeouts, checks)
        self.recovery = Recovery(parts, engine, members, election)
        self.follower = Follower(parts, engine, members, election, checks)
        self.leader: Leader | None = None
        self._last_rounds = (0, 0)
        # The leader, term and role that the host was last notified of.
        self._reported: tuple[str | None, int, int] = (None, 0, FOLLOWER)
        self._share: ShareAppend | None = None
        self._on_leadership_lost: Callable[[], None] = lambda: None
        self._last_ready_index: Callable[[], int] | None = None
        self._blocked_at_last_apply = 0

    def share_appends(self, share: ShareAppend) -> None:
        """Send single entries through `share` from now on. Every node of the cluster must support shared appends."""
        self._share = share

    def on_leadership_lost(self, callback: Callable[[], None]) -> None:
        """Call `callback` whenever a leadership has ended, after its proposals and reads have been completed."""
        self._on_leadership_lost = callback

    def gate_applies(self, last_ready_index: Callable[[], int]) -> None:
        """Unless this is a ready leader, apply only up to `last_ready_index()`. The host must tick when it grows."""
        self._last_ready_index = last_ready_index

    # ------------------------------------------------------------------ state
    @property
    def term(self) -> int:
        return self.engine.term

    @property
    def leader_id(self) -> str | None:
        return self.engine.leader_id

    @property
    def commit_index(self) -> int:
        return self.engine.commit_index

    @property
    def applied_index(self) -> int:
        return self.engine.applied_index

    @property
    def blocked_entries(self) -> int:
        """The number of committed entries that the gate blocks. A snapshot may have replaced them."""
        return min(self._blocked_at_last_apply, self.engine.commit_index - self.engine.applied_index)

    @property
    def membership(self) -> Membership:
        return self.members.membership

    @property
    def is_leader(self) -> bool:
        """Whether this replica believes that it leads. Only a read barrier or a commit proves it."""
        return self.leader is not None

    @property
    def is_ready_leader(self) -> bool:
        return self.leader is not None and self.leader.is_ready

    @property
    def is_confirmed(self) -> bool:
        """Whether this replica is a ready leader, or its log is known to match that of its current leader."""
        return self.is_ready_leader or (self.leader_id is not None and self.follower.matched_term == self.term)

    def status(self) -> GroupStatus:
        role = _ROLE_NAMES[self.engine.role] if self.members.is_voter else "learner"
        if self.journal.is_rebuilding:
            role = "rebuilding"
        elif self.follower.snapshot.is_active:
            role = "installing"
        return GroupStatus(
            role=role,
            leader=self.leader_id,
            term=self.term,
            commit_index=self.commit_index,
            applied_index=self.applied_index,
            last_index=self.journal.last_index,
            first_index=self.journal.first_index,
            membership=self.membership,
            match_index={peer: progress.acknowledged_index for peer, progress in self._followers().items()},
        )

    def _followers(self) -> dict[str, Progress]:
        return {} if self.leader is None else self.leader.replicator.followers

    def is_nearly_caught_up(self, peer: str) -> bool:
        """Whether this replica leads, and a transfer to `peer` would pause writes only for a moment."""
        progress = self._followers().get(peer)
        return progress is not None and progress.is_nearly_caught_up(self.journal.first_index, self.journal.last_index)

    def is_peer_rebuilding(self, peer: str) -> bool:
        """Whether this replica leads, and `peer` has reported a lost disk and has not been rebuilt yet."""
        progress = self._followers().get(peer)
        return progress is not None and not progress.is_trusted

    def snapshot_progress(self) -> dict[str, tuple[int, int]]:
        """Return, by follower, the bytes sent and the key-value pairs read so far for each snapshot in progress."""
        return {} if self.leader is None else self.leader.replicator.snapshots.progress()

    # ------------------------------------------------------------------ requests to a leader
    def propose(self, payload: bytes, callback: ProposalCallback) -> int | None:
        """Append an entry and return its index. Returns None, without a callback, unless this is a ready leader."""
        leader = self.leader
        return leader.append(REGULAR + payload, callback) if leader is not None and leader.is_ready else None

    def read_barrier(self, callback: ReadCallback) -> None:
        """Confirm the leadership for a read that arrived before this call, and pass the read index to `callback`.

        `callback` gets None if the leadership cannot be confirmed.
        """
        leader = self.leader
        if leader is not None and leader.is_ready:
            leader.read_barrier(callback)
        else:
            callback(None)

    def change_membership(self, change: MembershipChange, callback: ProposalCallback) -> Refusal | None:
        """Propose a membership change. If it is refused, returns the reason and does not call `callback`.

        The change takes effect at once, and `callback` gets its outcome, which may be unknown.
        """
        return Refusal.NOT_LEADER if self.leader is None else self.leader.change_membership(change, callback)

    def transfer_leadership(self, target: str | None = None, reason: str = "") -> bool:
        """Ask `target`, or any follower if None, to campaign now. Returns False if no such follower is caught up."""
        return self.leader is not None and self.leader.transfer(target, reason)

    def expedite_commits(self) -> None:
        """Notify each follower of commits at once, as if it served reads, until its next acknowledgement."""
        for progress in self._followers().values():
            progress.expedite()

    # ------------------------------------------------------------------ turns
    def next_event_at(self) -> float:
        """When the next tick is due if no message arrives."""
        if self.leader is not None:
            return self.leader.next_event_at()
        return min(self.engine.election_deadline, self.follower.delayed_commits.next_at)

    def wants_tick_after(self, kind: Kind) -> bool:
        """Whether the message that was just received needs a full tick, rather than only `advance`."""
        return kind not in _PER_WRITE or self.journal.is_rebuilding or self._leadership() != self._reported

    def can_advance(self) -> bool:
        """Whether there may be entries to commit or to apply."""
        engine, leader = self.engine, self.leader
        if engine.commit_index > engine.applied_index:
            return True
        return leader is not None and leader.replicator.quorum_index() > engine.commit_index

    def advance(self) -> None:
        """Commit and apply, and notify the followers that serve reads. Unlike `tick`, this ignores the timers."""
        if self._commit_and_apply():
            self._truncate_log()
        if self.leader is not None:
            self.leader.replicator.notify_of_commit()

    def tick(self) -> None:
        """Run the timers, then commit and apply. It is cheap enough to call once per turn of the event loop."""
        engine, leader, now = self.engine, self.leader, self.parts.monotonic()
        if self.follower.delayed_commits.next_at <= now:
            self.follower.release_commits(now)
        if leader is None:
            # A voter without any connection stays due, so that it starts its pre-vote as soon as a link is up.
            if engine.election_deadline < now and (self.members.is_any_peer_connected or not self.election.may_lead):
                self._start_pre_vote(now)
            is_due = now > engine.election_deadline
        elif leader.replicator.has_slow_quorum(self.parts.settings.election_timeout_max_s):
            is_due = now > leader.replicator.heartbeat_due
        else:
            silent_ms = self.parts.settings.election_timeout_max_s * 1000
            reason = f"it had not heard from a majority for {silent_ms:,.0f} ms"
            if any(self.is_peer_rebuilding(voter) for voter in self.members.other_voters):
                reason = "too few replicas were both reachable and intact"
            self._step_down(engine.term, reason)
            is_due = False
        has_applied = self._commit_and_apply()
        if is_due and self.leader is not None:
            self.leader.replicator.send_heartbeats()
        if has_applied or is_due:
            self._truncate_log()
        if self.journal.is_rebuilding:
            self.follower.finish_rebuild_if_complete()
        self._report_change()

    def ship(self, *, is_busy: bool = False, to_all: bool = False) -> None:
        """Send the new entries and commits to the followers.

        On a node that is busy or short of cores, a follower gets its entries later if it is not needed for the commit
        and serves no router's reads. `to_all` disables this delay, because a leadership transfer has to wait until its
        target has the whole log. It also bypasses the shared message, which the request to take over would overtake.
        """
        if self.leader is not None:
            may_batch = not to_all and (is_busy or self.parts.settings.shares_cores)
            self.leader.replicator.ship(None if to_all else self._share, may_batch=may_batch)

    def batch_written(self) -> None:
        """Start the requested snapshots, now that the store contains exactly the applied entries."""
        if self.leader is not None:
            self.leader.replicator.start_snapshots()

    def synced(self, covered_index: int) -> bool:
        """Record that the log is durable up to `covered_index`. Return whether entries can commit or be applied."""
        self.journal.sync_ended(covered_index)
        if self.leader is not None:
            return self.leader.replicator.synced()
        return self.engine.commit_index > self.engine.applied_index

    # ------------------------------------------------------------------ commit, apply and truncate
    def _commit_and_apply(self) -> bool:
        """Commit and apply, and return whether any entry was applied."""
        if self.leader is not None:
            self.leader.commit()
        applied_index = self.engine.applied_index
        if self.engine.commit_index > applied_index:
            self._apply(self._entries_to_block())
        return self.engine.applied_index > applied_index

    def _entries_to_block(self) -> int:
        """The number of committed entries that the gate blocks. While the log is too long, it must shrink."""
        if self.is_ready_leader or self._last_ready_index is None:
            return 0
        blocked, journal = max(0, self.engine.commit_index - self._last_ready_index()), self.journal
        is_growing = blocked > 0 and self.leader is None
        if is_growing and length_ratio(len(journal), journal.payload_bytes, self.parts.settings) > RATIO_FOR_ABSENT_MAX:
            blocked = min(blocked, max(0, self.blocked_entries - 1))
        return blocked

    def _apply(self, blocked: int = 0) -> None:
        self._blocked_at_last_apply = blocked
        self.engine.apply_committed(None if self.leader is None else self.leader.entry_applied, blocked)

    def apply_now(self, start: bytes) -> bool:
        """If the payload of an unapplied entry begins with `start`, apply every committed entry and return True.

        Call it only on a follower. It also applies the entries that are delayed or blocked.
        """
        command, unapplied = REGULAR + start, self.journal.last_index - self.applied_index
        if not any(entry.command.startswith(command) for entry in islice(reversed(self.journal.entries), unapplied)):
            return False
        self.follower.release_commits(math.inf)
        self._apply()
        self._truncate_log()
        return True

    def apply_through(self, index: int, term: int) -> None:
        """Apply the log up to the entry (`index`, `term`), which must be committed, if the log has that entry."""
        if self.applied_index < index <= self.journal.last_index and self.journal.term_at(index) == term:
            self.engine.commit_up_to(index)
            self._apply()

    def _truncate_log(self) -> None:
        """Shorten a log that is too long. This is crash-safe: the entries' effects are written before the deletion."""
        journal, settings = self.journal, self.parts.settings
        if len(journal.entries) <= settings.log_entries_kept and journal.payload_bytes <= settings.log_bytes_kept:
            return
        present, absent = ([], []) if self.leader is None else self.leader.replicator.follower_indexes()
        count = entries_to_drop(
            journal, settings, applied_index=self.engine.applied_index, absent=absent, present=present
        )
        if count and self.leader is not None:
            self.leader.replicator.limit_spill()
        self.engine.drop_applied(journal.first_index + count)

    def drop_entries(self, last_index: int) -> None:
        """Drop the applied entries up to `last_index`, however short the log is. Followers may then need a snapshot."""
        self.journal.spill.keep_after(None)
        self.engine.drop_applied(min(last_index, self.applied_index))

    # ------------------------------------------------------------------ changes of role
    def _start_pre_vote(self, now: float) -> None:
        self.recovery.end_survey()
        self.election.start_pre_vote(now)
        self.recovery.start_survey()

    def _campaign(self, *, is_transfer: bool) -> None:
        # A survey may have switched to the catalog's voters, which only a recovery may count.
        self.members.follow_log()
        if self.members.is_voter:
            self.recovery.cancel()
            self._request_votes(Kind.VOTE_REQUEST, is_transfer=is_transfer)
        else:
            self._step_down(self.term, "it is no longer a voter")

    def _request_votes(self, kind: Kind, *, is_transfer: bool = False) -> None:
        self.election.campaign(kind, is_transfer=is_transfer)
        self._commit_and_apply()
        self._truncate_log()

    def inherit_leadership(self, parent_term: int) -> None:
        """Become the leader of a newly created child group, because this node leads the parent in `parent_term`.

        The child starts in the term of the split entry, and any candidate would campaign in a later term. If the parent
        is still in the split entry's term, no other node can lead the child in that term, so no votes are needed.
        Otherwise this replica campaigns.
        """
        if not self.election.may_lead:
            return
        if parent_term == self.term:
            self._become_leader("without an election, because it led the partition that was split")
        else:
            self._campaign(is_transfer=True)

    def _become_leader(self, how: str) -> None:
        self.follower.end()
        rebuilding_electors = self.recovery.complete() if self.recovery.is_unanimous_campaign else {}
        nonce = self.election.candidacy.to_bytes(8, "little")
        self.engine.become_leader(how, nonce)
        self.leader = Leader(self.parts, self.engine, self.members, self.checks, rebuilding_electors, self._last_rounds)
        self.leader.replicator.send_heartbeats()

    def _step_down(self, term: int, reason: str) -> None:
        self.engine.step_down(term, reason)
        self._drop_deposed_leader()

    def _drop_deposed_leader(self) -> None:
        """End the leadership if the engine has left the leader role."""
        leader = self.leader
        if leader is not None and self.engine.role != LEADER:
            self.leader = None
            self._last_rounds = leader.close()
            self._on_leadership_lost()

    def _has_live_leader(self) -> bool:
        """Whether this replica is, or is in contact with, a leader that a candidate must not disrupt."""
        if self.leader is not None:
            return self.leader.replicator.has_quorum(self.parts.settings.election_timeout_min_s)
        return self.election.is_bound_to_leader(self.parts.monotonic())

    def _leadership(self) -> tuple[str | None, int, int]:
        return self.engine.leader_id, self.engine.term, self.engine.role

    def _report_change(self) -> None:
        """Notify the host if the leader, term or role has changed."""
        current = self._leadership()
        if current != self._reported:
            leader_id, term, _ = current
            self.timeouts.leadership_changed(has_leader=leader_id is not None, is_new_term=term > self._reported[1])
            self._reported = current
            self.parts.host.leadership_changed(self.group_id)

    # ------------------------------------------------------------------ links and messages
    def peer_connected(self, peer: str) -> None:
        """The stream to `peer`, which need not be a member, is up."""
        self._link_changed(peer, True)

    def peer_disconnected(self, peer: str) -> None:
        self._link_changed(peer, False)

    def peer_lost(self, peer: str) -> None:
        """The stream from `peer` has closed."""
        self.election.on_stream_closed(peer)

    def _link_changed(self, peer: str, is_up: bool) -> None:
        self.members.set_connected(peer, is_up)
        if self.leader is not None:
            self.leader.replicator.link_changed(peer)
        elif is_up:
            self.follower.resend_snapshot_response(peer)

    def receive(self, sender: str, message: Message) -> None:
        """Dispatch one message from another replica of this group."""
        kind = message.kind
        if (kind in RESPONSES and sender not in self.members.peers) or self.follower.has_diverged:
            return
        if kind in _FROM_LEADER:
            self.follower.on_append(sender, message)
        elif kind in _TO_LEADER:
            # A response from an earlier term may refer to entries that have been replaced since.
            if message.term == self.engine.term and self.leader is not None:
                self.leader.on_response(sender, message)
            elif message.term > self.engine.term and kind in _APPEND_RESPONSES:
                self._step_down(message.term, f"{sender} was already in term {message.term}")
        elif kind is Kind.SNAPSHOT_CHUNK:
            if self.follower.accept_snapshot_sender(sender, message.term):
                # End the leadership first, because the snapshot replaces the state that the leader works on.
                self._drop_deposed_leader()
                self.follower.on_snapshot_chunk(sender, message)
        elif kind is Kind.REBUILD_CHECK:
            self.follower.on_rebuild_check(sender, message)
        elif kind is Kind.REBUILD_GRANTED:
            self.follower.on_rebuild_granted(sender, message)
        elif kind is Kind.DIVERGED:
            self.follower.on_diverged(sender, message)
        elif kind is Kind.NOT_A_MEMBER:
            self.members.on_not_a_member(message)
        elif kind is Kind.MEMBER_QUERY:
            if self.leader is not None:
                self.leader.on_member_query(sender)
        else:
            self._receive_election_message(sender, message)
        self._drop_deposed_leader()

    def _receive_election_message(self, sender: str, message: Message) -> None:
        election, recovery = self.election, self.recovery
        match message.kind:
            case Kind.PRE_VOTE_REQUEST:
                recovery.note_candidate(message)
                # A replica that lost its log tail treats every pre-vote as a survey, so that the candidate starts one.
                if message.is_survey or self.journal.has_lost_tail:
                    recovery.on_survey_request(sender, message, has_live_leader=self._has_live_leader())
                else:
                    election.on_pre_vote_request(sender, message, has_live_leader=self._has_live_leader())
            case Kind.PRE_VOTE_GRANTED:
                if election.on_pre_vote_granted(sender, message):
                    self._campaign(is_transfer=False)
            case Kind.LOG_SURVEY_RESPONSE:
                if recovery.on_survey_response(sender, message):
                    recovery.prepare_campaign()
                    self._request_votes(Kind.RECOVERY_VOTE_REQUEST)
            case Kind.VOTE_REQUEST:
                election.on_vote_request(sender, message, has_live_leader=self._has_live_leader())
            case Kind.RECOVERY_VOTE_REQUEST:
                recovery.on_vote_request(sender, message, has_live_leader=self._has_live_leader())
            case Kind.VOTE_GRANTED:
                if recovery.is_unanimous_campaign:
                    has_won = recovery.on_vote_granted(sender, message)
                else:
                    has_won = election.on_vote_granted(sender, message)
                if has_won:
                    voters = self.members.other_voters if recovery.is_unanimous_campaign else list(election.votes)
                    self._become_leader(f"with the votes of {listed(sorted([self.self_id, *voters]))}")
            case _:
                self._receive_transfer_message(sender, message)

    def _receive_transfer_message(self, sender: str, message: Message) -> None:
        is_behind = self.blocked_entries > NEARLY_CAUGHT_UP_ENTRIES or self.follower.lacks_ignored_entries
        match message.kind:
            case Kind.TRANSFER_CHECK:
                self.election.on_transfer_check(sender, message, is_behind=is_behind)
            case Kind.TRANSFER_POLL:
                self.election.on_transfer_poll(sender, message)
            case Kind.TRANSFER_OK:
                if self.leader is None:
                    self.election.on_transfer_poll_ok(sender, message)
                elif message.term == self.term:
                    self.leader.electable.add(sender)
            case Kind.TIMEOUT_NOW:
                if self.election.on_timeout_now(sender, message, is_behind=is_behind):
                    self._campaign(is_transfer=True)
            case Kind.TIMEOUT_NOW_REFUSED:
                if message.term == self.term:
                    self.members.set_refused_transfer(sender, True)
            case _:
                raise ValueError(f"{message.kind.name} is not a message for a single group")
