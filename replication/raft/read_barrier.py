"""Read index: one quorum round confirms all strong reads that wait for it. Pure.

Used by replication.raft.leader. Source: Raft dissertation (Ongaro 2014) section 6.4. Invariant: a read is confirmed
only by a round that started after the read arrived.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Container, Sequence
from typing import Final

from replication.group import ReadCallback

# How long a follower that grants a short lease elects nobody. No longer than it waits anyway when its leader's stream
# ends (replication.raft.election), so that the promise costs a failover nothing.
SHORT_LEASE_S: Final = 0.02


def lease_end(echoed_sent_at: Sequence[float], followers_needed: int, promised_s: float) -> float:
    """Until when nobody else can be elected, by this leader's clock (dissertation 6.4.1).

    `echoed_sent_at`: for each follower the newest send time it echoed; it stays loyal for `promised_s` from then.
    """
    newest_first = sorted(echoed_sent_at, reverse=True)
    # A fifth of the time is kept back for clocks that run at different rates.
    return newest_first[followers_needed - 1] + promised_s * 0.8


class ReadBarriers:
    """Waiting reads in arrival order, each with the round that may confirm it."""

    def __init__(self, last_round: int = 0) -> None:
        self.last_round = last_round
        self._confirmed_round = last_round
        self._waiting: deque[tuple[int, int, ReadCallback]] = deque()
        self._acknowledged: dict[str, int] = {}

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, commit_index: int, callback: ReadCallback) -> None:
        """Let a read wait for the next round."""
        self._waiting.append((self.last_round + 1, commit_index, callback))

    def start_round(self) -> int | None:
        """The number of a new round to send to every follower, or None.

        None when no read waits for one, or while a round is under way: the reads that come meanwhile share the next.
        """
        if not self._waiting or self._waiting[-1][0] <= self.last_round or self.last_round > self._confirmed_round:
            return None
        self.last_round += 1
        return self.last_round

    def acknowledged(self, follower: str, round_number: int, followers_needed: int) -> list[tuple[int, ReadCallback]]:
        """Note a confirmation; returns the reads (commit index, callback) that are confirmed by it."""
        if round_number < self._acknowledged.get(follower, 0):
            return []
        # Said again, it may decide now: with one voter less, fewer followers are needed.
        self._acknowledged[follower] = round_number
        rounds = sorted(self._acknowledged.values(), reverse=True)
        if len(rounds) < followers_needed:
            return []
        confirmed_round = rounds[followers_needed - 1]
        self._confirmed_round = max(self._confirmed_round, confirmed_round)
        confirmed: list[tuple[int, ReadCallback]] = []
        while self._waiting and self._waiting[0][0] <= confirmed_round:
            _, commit_index, callback = self._waiting.popleft()
            confirmed.append((commit_index, callback))
        return confirmed

    def count_only(self, followers: Container[str]) -> None:
        """Others vote no more: what they confirmed must not count in another majority."""
        self._acknowledged = {one: number for one, number in self._acknowledged.items() if one in followers}

    def fail_all(self) -> list[ReadCallback]:
        """Give up: leadership is lost. Rounds of this leadership are never reused."""
        callbacks = [callback for _, _, callback in self._waiting]
        self._waiting.clear()
        return callbacks
