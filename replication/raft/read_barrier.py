"""Read index and leases (Raft dissertation, Ongaro 2014, section 6.4). One round confirms all waiting strong reads.

Invariant: a read is confirmed only by a round that started after the read arrived.
"""

from collections import deque
from typing import Final

from replication.group import ReadCallback
from replication.membership import Quorums

# A follower that grants a short lease does not vote for this long. The lease does not delay a failover, because the
# follower waits at least this long anyway after its leader's stream closes.
SHORT_LEASE_S: Final = 0.02


def lease_end(echoed_sent_at: dict[str, float], quorums: Quorums, promised_s: float) -> float:
    """The time, on the leader's clock, until which no other leader can be elected (dissertation section 6.4.1).

    `echoed_sent_at` has the latest send time that each follower has echoed. A follower does not vote for `promised_s`
    after receiving that message.
    """
    start = max([min([echoed_sent_at[voter] for voter in peers]) for peers in quorums])
    # A fifth of the time is a margin for clock drift.
    return start + promised_s * 0.8


class ReadBarriers:
    """The waiting reads in order of arrival, each with the first round that can confirm it."""

    def __init__(self, last_round: int = 0) -> None:
        self.last_round = last_round
        self._confirmed_round = last_round
        self._waiting: deque[tuple[int, int, ReadCallback]] = deque()
        self._acknowledged: dict[str, int] = {}

    def __len__(self) -> int:
        return len(self._waiting)

    @property
    def is_in_flight(self) -> bool:
        return self.last_round > self._confirmed_round

    def add(self, commit_index: int, callback: ReadCallback) -> None:
        """Queue a read for the next round."""
        self._waiting.append((self.last_round + 1, commit_index, callback))

    def start_round(self, *, is_overdue: bool = False) -> int | None:
        """Start a round and return its number, or None if no read needs a round or a round is in flight.

        Reads that arrive while a round is in flight share the next round. It waits for no round that `is_overdue`.
        """
        must_wait = self.is_in_flight and not is_overdue
        if not self._waiting or self._waiting[-1][0] <= self.last_round or must_wait:
            return None
        self.last_round += 1
        return self.last_round

    def acknowledged(self, follower: str, round_number: int, quorums: Quorums) -> list[tuple[int, ReadCallback]]:
        """Record a confirmation. Returns the commit index and callback of each read that now has a quorum."""
        if round_number < self._acknowledged.get(follower, 0):
            return []
        # Even a repeated confirmation can complete a round, because a voter may have been removed since.
        self._acknowledged[follower] = round_number
        confirmed_round = max([min([self._acknowledged.get(voter, 0) for voter in peers]) for peers in quorums])
        self._confirmed_round = max(self._confirmed_round, confirmed_round)
        confirmed: list[tuple[int, ReadCallback]] = []
        while self._waiting and self._waiting[0][0] <= confirmed_round:
            _, commit_index, callback = self._waiting.popleft()
            confirmed.append((commit_index, callback))
        return confirmed

    def fail_all(self) -> list[ReadCallback]:
        callbacks = [callback for _, _, callback in self._waiting]
        self._waiting.clear()
        return callbacks
