"""The leader's part in a split: it waits for the transactions in the moving range, then proposes the Split entry.

Invariants: no transaction that is open at the Split entry has an item or a token in the moving range. No other Proposal
is appended while the Split entry is in flight, so all later writes are evaluated against the new range.
"""

import math
from typing import Final

from node.leader.proposals import Proposal, Proposals
from node.leader.transactions import Transactions
from node.machine.entries import SPLIT_ENTRY_VERSION
from replication.raft.replica import RaftReplica
from runtime.hybrid_clock import HybridClock
from runtime.logs import get_logger
from topology.placement.assignment import REPLICAS
from wire import log_pb2

log = get_logger()

# The longest time that new transactions in the moving range are held off. It doubles with each failed attempt.
DRAIN_S_MIN: Final = 0.2
DRAIN_S_MAX: Final = 1.6


class SplitLeader:
    def __init__(
        self, group: RaftReplica, proposals: Proposals, transactions: Transactions, hybrid_clock: HybridClock
    ) -> None:
        self._group = group
        self._proposals = proposals
        self._transactions = transactions
        self._hybrid_clock = hybrid_clock
        # The split that is being attempted, and when the attempt ends.
        self.wanted: log_pb2.Split | None = None
        self.next_event_at = math.inf
        # All writes wait while this is set.
        self.is_proposed = False
        self._drain_s = DRAIN_S_MIN
        # The transactions that made the last attempt fail.
        self._blocking: list[bytes] = []
        # The voters with which the attempt began.
        self._voters: set[str] = set()

    def start(self, split: log_pb2.Split, now: float) -> None:
        """Start an attempt to split, unless it cannot succeed now. The caller must schedule a turn."""
        is_blocked = any(one in self._transactions.open for one in self._blocking)
        if self.wanted is None and not is_blocked and self._has_settled_members:
            self.wanted, self.next_event_at = split, now + self._drain_s
            self._transactions.closed_from = split.first_hash
            self._voters = set(self._group.membership.voters)

    @property
    def _has_settled_members(self) -> bool:
        membership = self._group.membership
        return self._group.members.is_committed and len(membership.voters) == REPLICAS and not membership.learners

    def advance(self, now: float) -> None:
        """Propose the split if that is possible. Call it after all of the node's own entries have been proposed."""
        split = self.wanted
        if split is None:
            return
        self._blocking = self._transactions.open_from(split.first_hash)
        if not self._blocking and self._has_settled_members and set(self._group.membership.voters) == self._voters:
            self._propose(split, now)
        elif now >= self.next_event_at:
            log.info("split_waits", partition=self._group.group_id, open_transactions=len(self._blocking))
            self._drain_s = min(DRAIN_S_MAX, 2 * self._drain_s)
            self._end_attempt()

    def _propose(self, split: log_pb2.Split, now: float) -> None:
        split.term = self._group.term
        split.voters.extend(self._group.membership.voters)
        proposal = Proposal(self._hybrid_clock.next())
        proposal.entry.version, proposal.holds_own = SPLIT_ENTRY_VERSION, True
        proposal.entry.split.CopyFrom(split)
        proposal.ended.append(self._ended)
        self._proposals.append(proposal, now)
        self.is_proposed, self.next_event_at = True, math.inf
        self._group.ship(to_all=True)

    def _ended(self, _is_committed: bool) -> None:
        # Invalidate the watches on the moved items, because this leader will not see the child's writes to them.
        self._transactions.locks.end_watches_from(self._transactions.closed_from)
        self._drain_s = DRAIN_S_MIN
        self._end_attempt()

    def _end_attempt(self) -> None:
        self.wanted, self.next_event_at, self.is_proposed = None, math.inf, False
        self._transactions.closed_from = b""
