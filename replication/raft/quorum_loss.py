"""Recovery from quorum loss: an election by all voters, for a group in which no majority has kept its whole log.

A replica that knows of a lost log tail sends a log survey with each pre-vote. If the responses show that an ordinary
election is impossible (replication.raft.log_survey), the voter with the newest log campaigns for the votes of all the
others. The proof is in docs/decisions/0012.

Invariants: the winner has every voter's vote, a higher term than any voter, and a log at least as new as any voter's,
so nothing that survived on any voter is lost. The winner reports that writes may be missing, and skips the terms,
indexes and ids that the lost entries may have used.
"""

from typing import Final

from replication.group import ReplicaParts
from replication.log.records import FIRST_POSITION
from replication.membership import Membership
from replication.messages import Kind, Message
from replication.raft.election import Election
from replication.raft.engine import Engine
from replication.raft.log_survey import LogCondition, VoterReport, successor
from replication.raft.members import Members
from runtime.logs import get_logger

# Survey responses count only after this many pre-vote attempts. By then, an ordinary election has succeeded if it can,
# and the requests of all running candidates have been seen.
PRE_VOTES_BEFORE_SURVEY: Final = 8
# An intact majority may be unable to elect a leader. That is assumed only after every voter has responded to this many
# surveys in a row, because a needless recovery would report that writes may be missing.
_FRUITLESS_SURVEYS: Final = 3
# Routers and the indexes in other partitions may hold terms and log indexes from the lost entries. A recovery skips
# more terms and indexes than a group can use before the operating system writes its files to disk.
TERMS_SKIPPED: Final = 1 << 10
INDEXES_SKIPPED: Final = 1 << 20
# A candidate that has not repeated its request for this many election timeouts is no longer waited for.
_WAIT_TIMEOUTS: Final = 4
log = get_logger()


class Recovery:
    def __init__(self, parts: ReplicaParts, engine: Engine, members: Members, election: Election) -> None:
        self._parts = parts
        self._journal = parts.journal
        self._engine = engine
        self._members = members
        self._election = election
        # Whether any replica of the group is known to have lost the tail of its log.
        self._knows_of_lost_tail = parts.journal.has_lost_tail
        # The responses to the survey in progress, including this replica's own. Empty if there is no survey.
        self._reports: dict[str, VoterReport] = {}
        self._complete_surveys = 0
        # Whether this replica's latest campaign needs the votes of all voters.
        self.is_unanimous_campaign = False
        # The votes in that campaign, each with the voter's rebuild nonce, or 0 if the voter is intact.
        self._votes: dict[str, int] = {}
        # The newest committed membership that the node knows of, which may be ahead of a log that lost its tail.
        self.known_membership = Membership()
        # The end of the newest log that any candidate has reported, and when to stop waiting for that candidate.
        self._best_position, self._best_until = (0, 0), 0.0

    def set_known_membership(self, membership: Membership) -> None:
        self.known_membership = membership

    # ------------------------------------------------------------------ the log survey
    def end_survey(self) -> None:
        """End the log survey before the next pre-vote. Switch to the catalog's voters if this log lacks a replica move.

        The newest data may exist only on the voters that the group had after the move. An intact replica switches too,
        because the damaged replicas' logs may end even earlier than its own. The catalog's voters never count in an
        ordinary election, because the catalog may contain a move that the group has lost.
        """
        self._complete_surveys = self._complete_surveys + 1 if self._is_survey_complete() else 0
        self._reports = {}
        known = self.known_membership
        is_behind = self._knows_of_lost_tail and FIRST_POSITION[0] < self._journal.last_index < known.index
        if is_behind and self._parts.self_id in known.voters and self._members.membership != known:
            self._members.switch_to(known)
            self._election.renew_candidacy()

    def start_survey(self) -> None:
        """Ask the other voters for the state of their logs, if a log tail was lost and there is no leader."""
        members, known = self._members, self.known_membership
        has_former_voters = self._journal.last_index < known.index and members.membership.voters != known.voters
        if self._knows_of_lost_tail and self._engine.leader_id is None and members.is_voter and not has_former_voters:
            self._engine.events.record_attempt("recovery", "asked the other replicas how much of their logs they have")
            self._reports[self._parts.self_id] = self._own_report()
            log_term, index = self._journal.highest_position
            term = self._engine.term + 1
            request = Message(Kind.PRE_VOTE_REQUEST, term, index=index, log_term=log_term, is_survey=True)
            for peer in self._surveyed_peers():
                members.send(peer, request)

    def on_survey_request(self, candidate: str, request: Message, *, has_live_leader: bool) -> None:
        if not request.is_survey:
            self._election.record_refusal(candidate, request, "it may have lost the end of its log")
        known = self.known_membership
        # If the candidate's log predates this node's replacement, stay silent: a recovery must include the new voter.
        is_replaced = request.index < known.index and self._parts.self_id not in known.voters
        if is_replaced or has_live_leader:
            return
        self._knows_of_lost_tail = True
        own = self._own_report()
        response = Message(
            Kind.LOG_SURVEY_RESPONSE,
            own.term,
            index=own.position[1],
            log_term=own.position[0],
            log_condition=own.condition,
            is_voter=self._members.is_voter,
        )
        self._members.send(candidate, response, durable=True)

    def on_survey_response(self, peer: str, response: Message) -> bool:
        """Record the response. Returns whether the survey is complete and has selected this replica to campaign."""
        engine, journal, reports = self._engine, self._journal, self._reports
        if response.log_condition == LogCondition.TAIL_LOST:
            self._knows_of_lost_tail = True
        if response.is_voter:
            self.note_candidate(response)
        if not reports or engine.leader_id is not None or self._election.pre_vote_attempts < PRE_VOTES_BEFORE_SURVEY:
            return False
        position = (response.log_term, response.index)
        reports[peer] = VoterReport(response.term, position, LogCondition(response.log_condition))
        if not self._is_survey_complete():
            return False
        is_chosen = successor(reports, self._members.membership, self._voters_since()) == self._parts.self_id
        is_best = not self._has_better_candidate(journal.highest_position)
        return is_chosen and is_best and journal.covers_previous_replica

    def note_candidate(self, message: Message) -> None:
        """Defer to the sender of `message` for a while, if its log is the newest seen so far."""
        position = (message.log_term, message.index)
        if not self._has_better_candidate(position):
            self._best_position = position
            self._best_until = self._parts.monotonic() + _WAIT_TIMEOUTS * self._parts.settings.election_timeout_max_s

    def _has_better_candidate(self, position: tuple[int, int]) -> bool:
        """Whether a candidate has recently reported a log that ends after `position`, which is a (term, index) pair.

        The candidate need not be a known member, because logs that lost their tail may not list it.
        """
        return position < self._best_position and self._parts.monotonic() < self._best_until

    def _surveyed_peers(self) -> list[str]:
        """Return the other voters. A group of two voters also surveys its learner, whose promotion may have been
        lost.
        """
        return self._members.peers if len(self._members.other_voters) == 1 else self._members.other_voters

    def _is_survey_complete(self) -> bool:
        return bool(self._reports) and all(peer in self._reports for peer in self._surveyed_peers())

    def _voters_since(self) -> tuple[int, int]:
        """Return the (term, index) of the log entry that holds the current membership, for `log_survey.successor`.

        Returns (0, 0) if that entry is not in the log, or if fewer than _FRUITLESS_SURVEYS surveys have completed.
        """
        journal, index = self._journal, self._members.membership.index
        if self._complete_surveys >= _FRUITLESS_SURVEYS and journal.first_index < index <= journal.last_index:
            return journal.term_at(index), index
        return 0, 0

    def _own_report(self) -> VoterReport:
        journal, condition = self._journal, LogCondition.INTACT
        if journal.is_rebuilding:
            has_log = journal.has_lost_tail and journal.covers_previous_replica
            condition = LogCondition.TAIL_LOST if has_log else LogCondition.DISK_LOST
        return VoterReport(self._engine.term, journal.highest_position, condition)

    # ------------------------------------------------------------------ the election
    def prepare_campaign(self) -> None:
        """Move to a term far above every reported term, and require all votes in the next campaign."""
        self._engine.set_term(max(self._engine.term, *[one.term for one in self._reports.values()]) + TERMS_SKIPPED)
        self.cancel()
        self.is_unanimous_campaign = True
        text = "started a recovery, which needs every vote, because lost entries prevent an ordinary election"
        self._engine.events.record("recovery", text)

    def cancel(self) -> None:
        """Abandon the survey and the campaign in progress."""
        self.is_unanimous_campaign = False
        self._reports, self._votes = {}, {}

    def on_vote_request(self, candidate: str, request: Message, *, has_live_leader: bool) -> None:
        """Handle a RECOVERY_VOTE_REQUEST. Unlike in an ordinary election, a replica may vote while it is being rebuilt.

        The replica may have voted in this term before it lost its disk. That is safe: if the earlier vote had elected a
        leader, another voter would already have the term and would refuse, and a recovery needs every voter's vote.
        """
        if request.term <= self._engine.term:
            self._election.record_refusal(candidate, request, f"term {self._engine.term} has already started")
        elif has_live_leader:
            self._election.record_refusal(candidate, request, self._election.live_leader_reason())
        elif self._has_better_candidate((request.log_term, request.index)):
            self._election.record_refusal(candidate, request, "it knows of a more up-to-date log")
        else:
            self._election.vote(candidate, request)

    def on_vote_granted(self, voter: str, vote: Message) -> bool:
        """Record a vote. Returns whether every other voter has voted for this replica."""
        if not self._election.is_current_vote(voter, vote):
            return False
        self._votes[voter] = vote.nonce
        return len(self._votes) == len(self._members.other_voters)

    def complete(self) -> dict[str, int]:
        """Make the winner's log the group's log. The other replicas will then need a snapshot.

        Returns the voters that are being rebuilt, each with the nonce of its rebuild.
        """
        engine, journal, machine = self._engine, self._journal, self._parts.machine
        # Any entry in the log may have been committed.
        engine.commit_up_to(journal.last_index)
        engine.apply_committed()
        # The catalog's index is far higher than the log's if the result of an earlier recovery was lost too.
        index = max(journal.last_index, self.known_membership.index) + INDEXES_SKIPPED
        # The state machine returns 0 if no write survived, but a stored 0 would mean that no writes are missing.
        since_ms = max(1, machine.recover_from_quorum_loss())
        # With the new index, this membership supersedes any lost membership that the catalog still has.
        journal.reset(index, engine.term, self._members.membership.at(index))
        self._members.follow_log()
        machine.note_applied(index)
        engine.skip_to(index)
        if journal.is_rebuilding:
            journal.clear_rebuild_mark()
        journal.record_loss(since_ms)
        engine.events.record("recovery", "continued from its own log, so recent writes may be missing")
        log.error("writes_may_be_missing", partition=self._parts.group_id, since_ms=since_ms, term=engine.term)
        return {voter: nonce for voter, nonce in self._votes.items() if nonce}
