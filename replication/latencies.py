"""What a node knows about the speed of its own and its peers' links and disks, and what that means for a group. Pure.

node.hosting.latency_watch keeps it up to date. Invariant: it only affects timing and the choice of a leader or a
follower, never what counts as a quorum.
"""

import math
from collections.abc import Callable, Iterable

from replication.membership import Quorums
from runtime.latency import ROUND_TRIP_S_MAX, Latency, SlowParts
from wire.data_pb2 import LatencyReport, LatencySpan

# Selects the shortest, the longest or the latest sample.
Pick = Callable[[LatencySpan], float]


def low(span: LatencySpan) -> float:
    return span.low_s


def high(span: LatencySpan) -> float:
    return span.high_s


def latest(span: LatencySpan) -> float:
    return span.latest_s


def span_of(latency: Latency) -> LatencySpan:
    return LatencySpan(low_s=latency.low_s, high_s=latency.high_s, latest_s=latency.latest_s)


class Latencies:
    def __init__(self) -> None:
        # The round trips to the connected peers.
        self.links: dict[str, Latency] = {}
        # The recent report of each node, including this one.
        self.reports: dict[str, LatencyReport] = {}
        # The peers that are slow as followers of this node, and this node if it is slow as a leader.
        self.slow = SlowParts()

    def _sync_s(self, node: str, reporter: LatencyReport, pick: Pick) -> float:
        span = self.reports.get(node, reporter).syncs.get(node)
        return 0.0 if span is None else pick(span)

    def follow_s(self, leader: str, follower: str, pick: Pick) -> float:
        """Return how long `follower` takes to acknowledge an entry of `leader`, or infinity if they are not linked."""
        report = self.reports.get(leader)
        if report is None or follower not in report.round_trips:
            return math.inf
        # One end's report may be out of date, so the worse of the two counts.
        spans = report.round_trips[follower], self.reports.get(follower, report).round_trips.get(leader)
        return max([pick(span) for span in spans if span is not None]) + self._sync_s(follower, report, pick)

    def quorum_s(self, leader: str, quorums: Quorums, pick: Pick) -> float:
        """Return how long the fastest of `quorums` takes to acknowledge an entry."""
        seconds = [max([self.follow_s(leader, peer, pick) for peer in peers], default=0.0) for peers in quorums]
        return min(seconds, default=math.inf)

    def commit_s(self, leader: str, quorums: Quorums, pick: Pick) -> float:
        """Return how long a commit would take under `leader`, which syncs in parallel with its followers."""
        report = self.reports.get(leader)
        if report is None:
            return math.inf
        return max(self._sync_s(leader, report, pick), self.quorum_s(leader, quorums, pick))

    def election_s(self, node: str, quorums: Quorums, pick: Pick = latest) -> float:
        """Return how long the fastest quorum may need to elect `node`, or 0 if that is unknown.

        The candidate syncs before its voters do, and each may first have to wait for a sync that is running.
        """
        quorum_s = self.quorum_s(node, quorums, pick)
        report = self.reports.get(node)
        if report is None or quorum_s == math.inf:
            return 0.0
        return 2 * min(self._sync_s(node, report, pick) + quorum_s, ROUND_TRIP_S_MAX)

    def round_trip_s(self, peers: Iterable[str]) -> float:
        """Return the longest of the latest round trips to these peers."""
        seconds = [self.links[peer].completed_s for peer in peers if peer in self.links]
        return min(max(seconds, default=0.0), ROUND_TRIP_S_MAX)
