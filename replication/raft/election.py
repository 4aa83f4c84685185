"""Pre-vote, voting and leader stickiness (Raft dissertation, Ongaro 2014, sections 4.2.3 and 9.6).

The engine decides whom to vote for. This module decides who may campaign, which requests reach the engine, and who
wins.

Invariants: a replica that is in contact with a leader ignores vote requests for a later term, except in a leadership
transfer, so one broken link causes no election. A vote is sent only after it has been synced. A replica that is being
rebuilt takes no part in an ordinary election.
"""

import math
from typing import Final

from replication.events import Events
from replication.group import ReplicaParts
from replication.messages import Kind, Message
from replication.raft.engine import CANDIDATE, FOLLOWER, LEADER, Engine
from replication.raft.log_checks import LogChecks
from replication.raft.members import Members
from replication.raft.read_barrier import SHORT_LEASE_S
from replication.raft.timeouts import ElectionTimeouts

# The first pre-votes are about one heartbeat apart, because the other voters may have heard from the leader slightly
# later. After this many attempts, an isolated replica waits a full election timeout between attempts.
QUICK_PRE_VOTES_MAX: Final = 5
# After granting a pre-vote, a follower waits this many heartbeats for the candidate's vote request.
_YIELD_HEARTBEATS: Final = 2
_REBUILDING: Final = "it has not been rebuilt yet"
_NEWER_LOG: Final = "its own log is more up to date"


class Election:
    def __init__(
        self, parts: ReplicaParts, engine: Engine, members: Members, timeouts: ElectionTimeouts, checks: LogChecks
    ) -> None:
        self._parts = parts
        self._journal = parts.journal
        self._engine = engine
        self._events: Events = engine.events
        self._members = members
        self._timeouts = timeouts
        self._checks = checks
        # The term that the pre-vote in progress proposes, or 0 if there is none.
        self._pre_vote_term = 0
        self._pre_votes: set[str] = set()
        # The number of pre-votes started since the leader was lost.
        self.pre_vote_attempts = 0
        self.votes: set[str] = set()
        # A random number that votes must echo, so that a delayed vote cannot elect a candidate that has lost its disk.
        self.candidacy = 0
        self._accepts_transfer = True
        # Set by the host. This replica then refuses transfers, and campaigns only after the others have had their turn.
        self.is_disk_hung = False
        # The voters that have responded to this replica's latest TRANSFER_POLL.
        self._polled: set[str] = set()
        # When this replica last voted or gave way to another candidate, unless that election has had a winner.
        self._voted_at = -math.inf
        # Whether this replica has granted a pre-vote since it last heard from the leader of its term.
        self.has_left_leader = False
        # That term, and until when its leader is ignored.
        self._left_term, self._left_until = 0, 0.0
        # Before a restart, this replica may have been part of a leader's lease. It therefore starts as if it had just
        # heard from a leader and granted a short lease.
        self.leader_contact_at = parts.monotonic()
        self.promised_until = self.leader_contact_at + SHORT_LEASE_S

    @property
    def may_lead(self) -> bool:
        """Whether this replica is a voter that has every entry it ever acknowledged."""
        return self._members.is_voter and not self._journal.is_rebuilding and self._journal.covers_previous_replica

    def skip_first_timeout(self, *, is_preferred: bool) -> None:
        """Allow votes at once, and make the preferred leader campaign as soon as it reaches another member.

        This is safe only if this process created the store, so that the replica cannot have granted a lease.
        """
        self.leader_contact_at = self.promised_until = -math.inf
        if is_preferred:
            self._engine.set_election_deadline(self._parts.monotonic())

    def refuse_transfers(self) -> None:
        """Refuse leadership transfers from now on. A node that is draining would only pass the leadership on."""
        self._accepts_transfer = False

    # ------------------------------------------------------------------ contact with the leader
    def heard_from_leader(self, now: float) -> None:
        self.leader_contact_at = now
        self._pre_vote_term = 0
        self._voted_at = -math.inf
        self.has_left_leader = False

    def ignores_leader(self, term: int) -> bool:
        """Whether the leader of `term` is ignored, because a vote request should follow this replica's pre-vote.

        New contact would make it refuse that vote, although the candidate's term deposes the leader anyway.
        """
        is_left = self.has_left_leader and term == self._left_term == self._engine.term
        return is_left and self._parts.monotonic() < self._left_until

    def grant_short_lease(self) -> None:
        """Promise not to vote or campaign for SHORT_LEASE_S, except in a leadership transfer."""
        self.promised_until = self._parts.monotonic() + SHORT_LEASE_S

    def is_bound_to_leader(self, now: float) -> bool:
        """Whether a leader may still be relying on this follower not to vote."""
        return now - self.leader_contact_at < self._parts.settings.election_timeout_min_s or now < self.promised_until

    def on_stream_closed(self, peer: str) -> None:
        """Start a pre-vote soon if `peer` is the leader. With `read_lease`, the full election timeout must pass."""
        if peer == self._engine.leader_id and not self._parts.settings.read_lease and self._members.is_voter:
            self._events.record_attempt("leader_lost", f"lost its connection to the leader, {peer}")
            self.leader_contact_at = -math.inf
            self._engine.set_election_deadline(self._parts.monotonic() + self._timeouts.after_link_loss(peer))

    # ------------------------------------------------------------------ campaigning
    def start_pre_vote(self, now: float) -> None:
        """Find out whether an election could be won, without disrupting the group with a new term."""
        engine, journal = self._engine, self._journal
        engine.restart_election_timer(now)
        if self.is_bound_to_leader(now):
            if now < self.promised_until:
                engine.set_election_deadline(self.promised_until)
            return
        if engine.leader_id is None and now < self._voted_at + self._election_s():
            # A new term would discard the votes that are still waiting for a slow disk or link.
            engine.set_election_deadline(now + self._parts.settings.heartbeat_s)
            return
        self.pre_vote_attempts = 1 if engine.leader_id is not None else self.pre_vote_attempts + 1
        if self.pre_vote_attempts <= QUICK_PRE_VOTES_MAX:
            engine.set_election_deadline(
                now + self._parts.settings.heartbeat_s * self._parts.randomness.uniform(0.5, 1.5)
            )
        if engine.leader_id is not None and self.leader_contact_at > -math.inf:
            silent_ms = (now - self.leader_contact_at) * 1000
            text = f"heard nothing from the leader, {engine.leader_id}, for {silent_ms:,.0f} ms"
            self._events.record("leader_lost", text)
        elif engine.role == CANDIDATE:
            self._events.record_attempt("vote", f"did not get enough votes in term {engine.term}")
        # Peers and clients must not be redirected to a leader that has gone silent.
        engine.forget_leader()
        if not self.may_lead or (self.is_disk_hung and self.pre_vote_attempts <= QUICK_PRE_VOTES_MAX + 1):
            self._events.record_attempt("pre_vote", f"did not campaign, because {self._obstacle()}")
            return
        self._events.record_attempt("pre_vote", f"asked for pre-votes for term {engine.term + 1}")
        self._pre_vote_term, self._pre_votes = engine.term + 1, set()
        request = Message(Kind.PRE_VOTE_REQUEST, engine.term + 1, index=journal.last_index, log_term=journal.last_term)
        for voter in self._members.other_voters:
            self._members.send(voter, request)

    def _election_s(self) -> float:
        return self._parts.latencies.election_s(self._parts.self_id, self._members.quorums)

    def _obstacle(self) -> str:
        """Explain why this replica will not campaign now."""
        if not self._members.is_voter:
            return "it is not a voter"
        if self._journal.is_rebuilding:
            return _REBUILDING
        if self.is_disk_hung:
            return "its disk is not responding"
        return "it is shutting down" if self.may_lead and not self._accepts_transfer else "it has not caught up"

    def _refuse_transfer(self, leader: str, term: int, *, responds: bool) -> None:
        self._events.record_attempt("declined", f"declined to take over from {leader}, because {self._obstacle()}")
        if responds:
            self._members.send(leader, Message(Kind.TIMEOUT_NOW_REFUSED, term))

    def on_pre_vote_granted(self, voter: str, message: Message) -> bool:
        """Count a pre-vote. Return True once a quorum has granted it, so that this replica should campaign."""
        if not self._pre_vote_term == message.term == self._engine.term + 1 or self._engine.role == LEADER:
            return False
        if not self._checks.accepts_vote(voter, message.committed):
            return False
        self._pre_votes.add(voter)
        return self._members.is_quorum_with(self._pre_votes)

    def on_transfer_check(self, leader: str, message: Message, *, is_behind: bool) -> None:
        """Find out for the leader whether this replica could win with the leader's vote."""
        if not self._engine.follows(leader, message.term):
            return
        if not (self._accepts_transfer and self.may_lead) or self.is_disk_hung or is_behind:
            self._refuse_transfer(leader, message.term, responds=self.may_lead)
            return
        self._polled = set()
        self.on_transfer_poll_ok(leader, message)
        if not self._members.is_quorum_with((leader,)):
            for voter in self._members.other_voters:
                if voter != leader:
                    self._members.send(voter, Message(Kind.TRANSFER_POLL, message.term))

    def on_transfer_poll(self, candidate: str, message: Message) -> None:
        """Confirm that this replica would vote in a transfer. Like the vote, the response waits for the disk."""
        if message.term >= self._engine.term and not self._journal.is_rebuilding:
            self._members.send(candidate, Message(Kind.TRANSFER_OK, message.term), durable=True)

    def on_transfer_poll_ok(self, voter: str, message: Message) -> None:
        leader = self._engine.leader_id
        if leader is not None and message.term == self._engine.term and voter in self._members.other_voters:
            had_quorum = self._members.is_quorum_with(self._polled)
            self._polled.add(voter)
            if not had_quorum and self._members.is_quorum_with(self._polled):
                self._members.send(leader, Message(Kind.TRANSFER_OK, message.term), durable=True)

    def on_timeout_now(self, leader: str, message: Message, *, is_behind: bool) -> bool:
        """Handle a leadership transfer. Returns whether this replica should campaign.

        `is_behind` means that it lacks entries, or would have to wait for many disk reads before it could serve.
        """
        if message.term != self._engine.term or leader != self._engine.leader_id:
            return False
        is_eligible = self._accepts_transfer and self.may_lead
        if is_eligible and not self.is_disk_hung and not is_behind:
            return True
        self._refuse_transfer(leader, message.term, responds=True)
        return False

    def campaign(self, kind: Kind, *, is_transfer: bool = False) -> None:
        """Start a new term and send a vote request of the given kind to every other voter."""
        engine, journal = self._engine, self._journal
        self._pre_vote_term, self.votes, self._voted_at = 0, set(), self._parts.monotonic()
        self.renew_candidacy()
        if not self._members.is_any_peer_connected:
            engine.restart_election_timer(self._parts.monotonic())
            return
        for voter in engine.become_candidate():
            request = Message(
                kind,
                engine.term,
                index=journal.last_index,
                log_term=journal.last_term,
                candidacy=self.candidacy,
                is_transfer=is_transfer,
            )
            self._members.send(voter, request, durable=True)
        self._events.record("vote", f"started term {engine.term}, and asked for votes")

    def renew_candidacy(self) -> None:
        """Invalidate all votes that are still in flight."""
        self.candidacy = self._parts.randomness.getrandbits(63)

    def is_current_vote(self, voter: str, vote: Message) -> bool:
        """Whether `vote` is from a voter, and is for the campaign in progress."""
        is_campaigning = self._engine.role == CANDIDATE and vote.term == self._engine.term
        return is_campaigning and vote.candidacy == self.candidacy and voter in self._members.other_voters

    def on_vote_granted(self, voter: str, vote: Message) -> bool:
        """Count a vote. Returns whether the election is won."""
        if not (self.is_current_vote(voter, vote) and self._checks.accepts_vote(voter, vote.committed)):
            return False
        self.votes.add(voter)
        if has_won := self._members.is_quorum_with(self.votes):
            self._voted_at = -math.inf
        return has_won

    # ------------------------------------------------------------------ voting
    def record_refusal(self, candidate: str, request: Message, reason: str) -> None:
        if request.kind is Kind.PRE_VOTE_REQUEST:
            self._events.record_attempt("pre_vote", f"refused {candidate} its pre-vote, because {reason}")
        else:
            self._events.record_attempt(
                "vote", f"refused to vote for {candidate} in term {request.term}, because {reason}"
            )

    def live_leader_reason(self) -> str:
        if self._engine.role == LEADER:
            return "it is the leader, and still hears from a majority"
        leader = self._engine.leader_id
        return f"it has recently heard from the leader, {leader}" if leader else "a leader may still hold a lease"

    def on_pre_vote_request(self, candidate: str, request: Message, *, has_live_leader: bool) -> None:
        """Grant the pre-vote if the candidate could win. If its log is too old, start a pre-vote here soon."""
        engine = self._engine
        if self._journal.is_rebuilding:
            self.record_refusal(candidate, request, _REBUILDING)
            return
        if request.term <= engine.term:
            self.record_refusal(candidate, request, f"term {engine.term} has already started")
            self._members.send(candidate, Message(Kind.STALE_TERM, engine.term), durable=True)
            return
        if has_live_leader:
            self.record_refusal(candidate, request, self.live_leader_reason())
            return
        now, heartbeat_s = self._parts.monotonic(), self._parts.settings.heartbeat_s
        position, own_position = (request.log_term, request.index), self._journal.highest_position
        if position >= own_position:
            # The order alternates from group to group, so that one node does not end up leading all groups.
            wins_tie = (candidate > self._parts.self_id) == (self._parts.group_id % 2 == 0)
            if self._pre_vote_term == request.term and (position > own_position or wins_tie):
                # Over a slow link, two pre-votes overlap and both succeed, which splits the vote. This replica
                # withdraws, and for long enough that the grants in flight do not count for its next attempt.
                self._pre_vote_term, self._voted_at = 0, now
                self._events.record_attempt("pre_vote", f"gave way to {candidate}, to avoid a split vote")
                engine.set_election_deadline(now + self._parts.settings.election_timeout_min_s)
            if engine.role == FOLLOWER:
                # Two replicas that campaign at once split the vote and wait a full election timeout.
                engine.set_election_deadline(max(engine.election_deadline, now + _YIELD_HEARTBEATS * heartbeat_s))
            # The response must not overtake a vote that is waiting for its sync. The candidate would start a new term
            # and abandon a term that it has already won.
            may_have_voted = self._timeouts.leaderless_terms > 0
            if not (may_have_voted or self.has_left_leader):
                self.has_left_leader = True
                self._left_term, self._left_until = engine.term, now + _YIELD_HEARTBEATS * heartbeat_s
            grant = Message(Kind.PRE_VOTE_GRANTED, request.term, committed=self._checks.newest_committed())
            self._members.send(candidate, grant, durable=may_have_voted)
            self._events.record_attempt("pre_vote", f"granted {candidate} its pre-vote")
            return
        self.record_refusal(candidate, request, _NEWER_LOG)
        if engine.role == FOLLOWER:
            soon = now + heartbeat_s * self._parts.randomness.uniform(0.0, 0.5)
            engine.set_election_deadline(min(engine.election_deadline, soon))

    def on_vote_request(self, candidate: str, request: Message, *, has_live_leader: bool) -> None:
        # A short lease holds even if this replica has adopted the candidate's term since.
        has_promised = self._parts.monotonic() < self.promised_until
        if self._journal.is_rebuilding:
            # This replica may have voted in this term before it lost its disk.
            self.record_refusal(candidate, request, _REBUILDING)
        elif not request.is_transfer and (has_promised or (has_live_leader and request.term > self._engine.term)):
            self.record_refusal(candidate, request, self.live_leader_reason())
        else:
            self.vote(candidate, request)

    def vote(self, candidate: str, request: Message) -> None:
        """Vote for the candidate, unless its log is too old or this replica has already voted in that term."""
        journal = self._journal
        # The engine checks only the current log, but a deleted replica on this node may have acknowledged more.
        if not journal.covers_previous_replica and (request.log_term, request.index) < journal.highest_position:
            self.record_refusal(candidate, request, _NEWER_LOG)
        elif self._engine.request_vote(candidate, request.term, request.index, request.log_term):
            nonce, entry = journal.rebuild_nonce or 0, self._checks.newest_committed()
            vote = Message(Kind.VOTE_GRANTED, request.term, candidacy=request.candidacy, nonce=nonce, committed=entry)
            self._members.send(candidate, vote, durable=True)
            self._voted_at = self._parts.monotonic()
            self._events.record("vote", f"voted for {candidate} in term {request.term}")
        elif request.term < self._engine.term:
            self.record_refusal(candidate, request, f"term {self._engine.term} has already started")
        else:
            chosen = journal.getVotedForNodeId()
            chosen = "itself" if chosen == self._parts.self_id else chosen
            self.record_refusal(candidate, request, f"it has already voted for {chosen}" if chosen else _NEWER_LOG)
