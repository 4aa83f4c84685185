"""Detects that a leader is slow because of its load, which a hand-over would only move to another node. Pure."""

import math
from collections.abc import Mapping
from typing import Final

from replication.raft.replica import RaftReplica

# Both times are in intervals between pings.
_AFTER_TAKEOVER: Final = 35
_AFTER_OTHER_LEADER: Final = 100
# No link is saturated by a smaller backlog, or by one that it carries at a lower rate.
_BACKLOG_BYTES_MIN: Final = 8 * 1024
_BYTES_PER_S_MIN: Final = 32 * 1024
# With longer commits, requests time out, so even a hand-over that only moves the load does no harm.
_COMMIT_S_MAX: Final = 2.0


class LoadDetector:
    def __init__(self, interval_s: float) -> None:
        self._interval_s = interval_s
        # Whether the slowness has come to this node together with a leadership. It stays set while the node is slow.
        self.is_the_cause = False
        self._led: set[int] = set()
        self._took_over_at = self._other_slow_at = -math.inf

    def update(
        self, groups: Mapping[int, RaftReplica], now: float, commit_s: float, *, is_slow: bool, is_other_slow: bool
    ) -> None:
        """`commit_s` and `is_slow` are about this node. `is_other_slow` is true while another node is a slow leader."""
        leaders = {group_id: group.leader for group_id, group in groups.items() if group.leader is not None}
        if is_other_slow:
            self._other_slow_at = now
        # Load can have moved here only from a leader that was already slow.
        if not self._led.issuperset(leaders) and now - self._other_slow_at < _AFTER_OTHER_LEADER * self._interval_s:
            self._took_over_at = now
        self._led = set(leaders)
        if is_slow and not is_other_slow and now - self._took_over_at < _AFTER_TAKEOVER * self._interval_s:
            followers = (leader.replicator.followers.values() for leader in leaders.values())
            backlog_bytes = sum(max([one.in_flight_bytes for one in some], default=0) for some in followers)
            self.is_the_cause |= backlog_bytes >= max(_BACKLOG_BYTES_MIN, _BYTES_PER_S_MIN * commit_s)
        self.is_the_cause &= is_slow and commit_s <= _COMMIT_S_MAX
