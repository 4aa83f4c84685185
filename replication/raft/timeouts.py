"""Randomized election timeouts (Raft section 5.2), staggered so that the followers of one leader rarely split a vote.

Invariant: no election timeout is shorter than the configured minimum. Leader stickiness and leases depend on that.
"""

from typing import Final

from replication.group import ReplicaParts
from replication.raft.read_barrier import SHORT_LEASE_S

# When the leader's stream closes, a pre-vote starts within this time instead of after a full election timeout.
_LINK_LOST_DELAY_MAX_S: Final = 0.15
# Timeouts double with each consecutive leaderless term, at most this many times. A vote takes two syncs and a round
# trip. If that exceeded the timeout (slow disk, busy machine), each candidate would be interrupted by the next.
_DOUBLINGS_MAX: Final = 4


class ElectionTimeouts:
    def __init__(self, parts: ReplicaParts) -> None:
        self._parts = parts
        self._voters: tuple[str, ...] = ()
        # The number of terms that have started since a leader was last known.
        self.leaderless_terms = 0
        # The last sampled timeout, as (leader, reuse until, seconds).
        self._cached = ("", 0.0, 0.0)

    def set_voters(self, voters: tuple[str, ...]) -> None:
        self._voters = voters

    def leadership_changed(self, *, has_leader: bool, is_new_term: bool) -> None:
        if has_leader:
            self.leaderless_terms = 0
        elif is_new_term:
            self.leaderless_terms += 1

    def sample(self, leader: str | None) -> float:
        """Return an election timeout in seconds. Called for every message from the leader."""
        parts, settings = self._parts, self._parts.settings
        low, high = settings.election_timeout_min_s, settings.election_timeout_max_s
        if leader is None or leader == parts.self_id or parts.self_id not in self._voters:
            doublings = min(max(self.leaderless_terms - 1, 0), _DOUBLINGS_MAX)
            return (low + (high - low) * parts.randomness.random()) * (1 << doublings)
        # One sample is reused for a heartbeat interval, which covers many appends under load.
        now, (sampled_for, until, timeout_s) = parts.monotonic(), self._cached
        if sampled_for != leader or now >= until:
            timeout_s = self._sample_in_slot(leader, low, high)
            self._cached = (leader, now + settings.heartbeat_s, timeout_s)
        return timeout_s

    def after_link_loss(self, leader: str) -> float:
        """Return the seconds to wait before a pre-vote after the stream from `leader` has closed."""
        return self._sample_in_slot(leader, SHORT_LEASE_S, _LINK_LOST_DELAY_MAX_S)

    def _sample_in_slot(self, leader: str, low: float, high: float) -> float:
        """Sample a timeout from this voter's own slot of [low, high].

        All followers lose their leader at the same moment. Two that campaigned at once would split the vote and then
        wait for another election timeout.
        """
        others = [voter for voter in self._voters if voter != leader]
        # The order of slots differs from group to group, so that one node does not end up leading all groups.
        slot = (others.index(self._parts.self_id) + self._parts.group_id) % len(others)
        return low + (high - low) / len(others) * (slot + self._parts.randomness.uniform(0.0, 0.5))
