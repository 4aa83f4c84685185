"""One replica of a group in which no majority remembers: the election by all voters, and how the group goes on.

Between the elections (replication.raft.election) and the follower's side (replication.raft.follower). When a census may
end so is decided in census; the proof is in docs/decisions/0012.

Invariant: whoever is elected here has the vote of every voter, in a term above all of theirs, and a log as new as each
of theirs: nothing that survived anywhere is lost. What was forgotten everywhere is said, and no term, index or id that
was given out with it is given out again.
"""

from __future__ import annotations

from typing import Any, Final

from replication.group import ReplicaParts
from replication.log.records import FIRST_POSITION
from replication.membership import Membership
from replication.messages import Kind, Message
from replication.raft.election import ElectingReplica
from replication.raft.engine import CANDIDATE, ReplicaNode
from replication.raft.log_survey import LogCondition, VoterReport, successor
from runtime.logs import get_logger

# Responses to a census count from this pre-vote on. By then, an ordinary election has succeeded if it can, and the
# requests of all running candidates have been seen.
PRE_VOTES_BEFORE_CENSUS: Final = 8
# An intact majority may be unable to elect a leader. That is believed only after every voter has responded to this many
# censuses in a row, because a needless recovery would report that writes may be missing.
_FRUITLESS_CENSUSES: Final = 3
# Routers, and the positions of indexes in other partitions, remember terms and log indexes that this group forgot. More
# than a group can have used between two moments at which its files reached the disk.
TERMS_SKIPPED: Final = 1 << 10
INDEXES_SKIPPED: Final = 1 << 20
# A candidate that has not repeated its request for this many election timeouts is no longer waited for.
_WAIT_TIMEOUTS: Final = 4
log = get_logger()


class RevivingReplica(ElectingReplica):
    """What a replica does when its group cannot go on by a majority."""

    def __init__(self, parts: ReplicaParts) -> None:
        # Whether some replica of the group forgot the end of its log.
        self._knows_of_cut = parts.journal.has_lost_tail
        self._said: dict[str, VoterReport] = {}
        self._complete_censuses = 0
        self._asks_all = False
        # Voter -> the life in which it voted (0: it is whole) for this candidate, which asked all; then those that are
        # not whole yet.
        self._elected_by: dict[str, int] = {}
        # The last membership that is known to have been committed, from a source other than this log: the catalog.
        self.known_membership = Membership()
        # The end of the most recent log that a candidate has reported, and until when that candidate is waited for.
        self._best_position, self._best_until = (0, 0), 0.0
        super().__init__(parts)

    # ------------------------------------------------------------------ the census
    def _start_pre_vote(self, now: float) -> None:
        self._complete_censuses = self._complete_censuses + 1 if self._is_census_complete() else 0
        self._recall_members()
        super()._start_pre_vote(now)
        known = self.known_membership
        has_former_voters = self.journal.last_index < known.index and self.membership.voters != known.voters
        self._said = {}
        if self._knows_of_cut and self.leader_node is None and self.is_voter and not has_former_voters:
            self._said[self.self_id] = self._standing()
            position = self.journal.newest_position
            for node in self._census_nodes():
                question = Message(
                    Kind.PRE_VOTE_REQUEST, self.term + 1, index=position[1], log_term=position[0], flag=True
                )
                self.send(node, question, durable=False)

    def _recall_members(self) -> None:
        """If this log ends before a move, a recovery asks the voters from after it. Only they may have the newest data.

        An intact replica does so too, because the cut logs may end even earlier. It never counts those voters in an
        ordinary election: the catalog may remember a move that the group has forgotten.
        """
        journal, known = self.journal, self.known_membership
        is_behind = self._knows_of_cut and FIRST_POSITION[0] < journal.last_index < known.index
        if is_behind and self.self_id in known.voters and self.membership != known:
            self._switch_members(known)
            # Votes that are still on their way must not count among these voters.
            self.candidacy = self._random.getrandbits(63)

    def _census_nodes(self) -> list[ReplicaNode]:
        """The other voters. Two voters also ask their learner: one of them is enough to have promoted it."""
        return list(self._nodes.values()) if len(self._voters) == 1 else self._voters

    def _is_census_complete(self) -> bool:
        return bool(self._said) and all(other.id in self._said for other in self._census_nodes())

    def _voters_since(self) -> tuple[int, int]:
        """The position of the entry with the present voters, once it may be that no intact voter knows of it."""
        journal, index = self.journal, self.membership.index
        if self._complete_censuses >= _FRUITLESS_CENSUSES and journal.first_index < index <= journal.last_index:
            return journal.term_at(index), index
        return 0, 0

    def _note_candidate(self, message: Message) -> None:
        """Wait for the voter that sent `message`, if its log is the most recent one."""
        if not self._is_outdone((message.log_term, message.index)):
            self._best_position = (message.log_term, message.index)
            self._best_until = self._monotonic() + _WAIT_TIMEOUTS * self._settings.election_timeout_max_s

    def _is_outdone(self, position: tuple[int, int]) -> bool:
        """Whether another candidate has a more recent log. It may be a member that the cut logs have forgotten."""
        return position < self._best_position and self._monotonic() < self._best_until

    def _standing(self) -> VoterReport:
        memory = LogCondition.INTACT
        if self.rebuild is not None:
            memory = (
                LogCondition.TAIL_LOST
                if self.journal.has_lost_tail and self.journal.covers_previous_replica
                else LogCondition.DISK_LOST
            )
        return VoterReport(self.term, self.journal.newest_position, memory)

    def _on_pre_vote_request(self, node: ReplicaNode, message: Message) -> None:
        self._note_candidate(message)
        known = self.known_membership
        # The candidate does not know that this node has been replaced, and must not recover without its successor.
        is_replaced = message.index < known.index and self.self_id not in known.voters
        # A cut replica responds to ordinary pre-votes too, so that the candidate learns that a census is needed.
        if not (message.flag or self.journal.has_lost_tail):
            super()._on_pre_vote_request(node, message)
        elif not (is_replaced or self._is_loyal()):
            self._knows_of_cut = True
            own = self._standing()
            answer = Message(
                Kind.LOG_SURVEY_RESPONSE,
                own.term,
                index=own.position[1],
                log_term=own.position[0],
                sequence=own.memory,
                flag=self.is_voter,
            )
            self.send(node, answer, durable=True)

    def _on_census_answer(self, node: ReplicaNode, message: Message) -> None:
        if message.sequence == LogCondition.TAIL_LOST:
            self._knows_of_cut = True
        if message.flag:
            self._note_candidate(message)
        if not self._said or self.leader_node is not None or self._pre_votes_asked < PRE_VOTES_BEFORE_CENSUS:
            return
        self._said[node.id] = VoterReport(
            message.term, (message.log_term, message.index), LogCondition(message.sequence)
        )
        if not self._is_census_complete():
            return
        is_successor = successor(self._said, self.membership.voters, self._voters_since()) == self.self_id
        if is_successor and self.journal.covers_previous_replica and not self._is_outdone(self.journal.newest_position):
            self.adopt_term(max(standing.term for standing in self._said.values()) + TERMS_SKIPPED)
            self._campaign(forced=False, asks_all=True)

    # ------------------------------------------------------------------ the election
    def _campaign(self, *, forced: bool, asks_all: bool = False) -> None:
        if not asks_all:
            # Only a recovery may count the catalog's voters.
            self.adopt_membership()
            if not self.is_voter:
                self.step_down(self.term)
                return
        self._asks_all = asks_all
        self._said = {}
        self._elected_by = {}
        super()._campaign(forced=forced)

    def engine_says(self, node: ReplicaNode, message: dict[str, Any]) -> None:
        """Ask for the votes of all, when it is all that must vote."""
        if not self._asks_all or message["type"] != "request_vote":
            super().engine_says(node, message)
            return
        request = Message(
            Kind.RECOVERY_VOTE_REQUEST,
            message["term"],
            index=message["last_log_index"],
            log_term=message["last_log_term"],
            sequence=self.candidacy,
        )
        self.send(node, request, durable=True)

    def _on_vote_of_all_request(self, node: ReplicaNode, message: Message) -> None:
        """One that forgot may vote here: were it to matter whom it voted for before, another voter would know."""
        if message.term > self.term and not (self._is_loyal() or self._is_outdone((message.log_term, message.index))):
            self.vote(node, message)

    def _on_vote_granted(self, node: ReplicaNode, message: Message) -> None:
        if not self._asks_all:
            super()._on_vote_granted(node, message)
            return
        is_asked = self.role == CANDIDATE and message.term == self.term and node in self.other_voters
        if not is_asked or message.sequence != self.candidacy:
            return
        self._elected_by[node.id] = message.index
        if len(self._elected_by) == len(self.other_voters):
            for _ in self._elected_by:
                self.to_engine(node, {"type": "response_vote", "term": message.term})

    # ------------------------------------------------------------------ the winner
    def revive(self) -> None:
        """Every voter elected this replica: its log is the group's from now on, and others copy its state."""
        # Those that are whole need no favour.
        self._elected_by = {voter: nonce for voter, nonce in self._elected_by.items() if nonce}
        journal = self.journal
        last_index = journal.last_index
        # Any of it may have been committed.
        self.commit_index = last_index
        self.apply_committed()
        # The catalog's index is higher by far if an earlier recovery has been forgotten.
        index = max(last_index, self.known_membership.index) + INDEXES_SKIPPED
        # Nothing at all may be left; 0 says that nothing is missing.
        since_ms = max(1, self.machine.recover_from_quorum_loss())
        # With the new index, this membership supersedes any forgotten one that the catalog still has.
        journal.reset(index, self.term, self.membership.at(index))
        self.adopt_membership()
        self.machine.note_applied(index)
        self.commit_index = self.applied_index = index
        if self.rebuild is not None:
            journal.clear_rebuild_mark()
            self.rebuild = None
        journal.record_loss(since_ms)
        log.error("writes_may_be_missing", partition=self.group_id, since_ms=since_ms, term=self.term)
