"""Measures a node's links and disk, and passes its leaderships to a voter that is clearly faster (docs/decisions/0047).

Invariants: the target of a hand-over has a majority that is faster than this node's, so the slow part is not needed for
its election. Pings do not end quiescence.
"""

import math
from collections.abc import Iterable
from typing import Final

from node.base.interfaces import Links
from node.hosting.load_detector import LoadDetector
from node.hosting.replica_registry import NodeParts, Replicas
from node.hosting.turn_scheduler import Turns
from node.sessions.router import RouterSession
from replication.batching.heartbeats import ALL_GROUPS
from replication.latencies import high, latest, low, span_of
from replication.messages import Kind, Message
from replication.raft.replica import RaftReplica
from runtime.latency import SLOW_ANYWHERE_S, Latency, LoopLag, slow_above_s
from runtime.logs import get_logger
from wire.data_pb2 import LatencyReport, NodeStatus

log = get_logger()

_HEARTBEATS_PER_PING: Final = 3
# A peer's report is dropped after this many intervals without a new one.
_REPORT_INTERVALS: Final = 3


class LatencyWatch:
    def __init__(self, parts: NodeParts, replicas: Replicas, turns: Turns, links: Links) -> None:
        self.latencies = parts.latencies
        self.lag = LoopLag()
        # By peer, the wall clock in its latest pong, in seconds.
        self.clocks_s: dict[str, int] = {}
        self._node_id = parts.settings.node_id
        self._interval_s = _HEARTBEATS_PER_PING * parts.settings.replication.heartbeat_s
        self._is_durable = parts.settings.durable
        self._monotonic = parts.clock.monotonic
        self._wall_ms = parts.clock.wall_ms
        self._reads = parts.disk_reads.watch
        self._replicas = replicas
        self._turns = turns
        self._links = links
        self._space = parts.space
        self._reported_at: dict[str, float] = {}
        self._timer_due_at = math.inf
        self._next_ping_at = 0.0
        # Since when every sample has shown that another voter is clearly faster.
        self._behind_since = math.inf
        self._load = LoadDetector(self._interval_s)

    @property
    def is_slow(self) -> bool:
        """Whether another voter of one of this node's groups would be a clearly faster leader."""
        return self._node_id in self.latencies.slow

    def is_slow_route(self, session: RouterSession) -> bool:
        """Whether news from this router takes long to reach the other nodes through this one."""
        fastest_s = min([link.high_s for link in self.latencies.links.values()], default=math.inf)
        span = session.round_trip
        return self.is_slow or span.low_s > slow_above_s(fastest_s) or span.latest_s > SLOW_ANYWHERE_S

    def describe(self, status: NodeStatus, sessions: Iterable[RouterSession]) -> None:
        if (report := self.latencies.reports.get(self._node_id)) is not None:
            status.latencies.CopyFrom(report)
            status.slow_nodes.extend(sorted(self.latencies.slow))
            for session in sessions:
                if session.round_trip.high_s and not (session.is_outdated or session.via):
                    status.latencies.round_trips[session.router_id].CopyFrom(session.round_trip)

    # ------------------------------------------------------------------ measuring
    def arrived(self, sender: str, message: Message) -> None:
        """Handle a PING or a PONG."""
        if message.kind is Kind.PING:
            pong = Message(Kind.PONG, 0, self._wall_ms() // 1000, sent_at=message.sent_at)
            self._links.send(sender, ALL_GROUPS, pong)
            self.latencies.reports[sender] = LatencyReport.FromString(message.chunk)
            self._reported_at[sender] = self._monotonic()
        elif sender in self._turns.manager.connected_peers:
            self.latencies.links.setdefault(sender, Latency()).completed(self._monotonic() - message.sent_at)
            self.clocks_s[sender] = message.index

    def ping(self, now: float) -> None:
        report = self.latencies.reports.get(self._node_id, LatencyReport())
        ping = Message(Kind.PING, 0, sent_at=now, chunk=report.SerializeToString(deterministic=True))
        for peer in self._turns.manager.connected_peers:
            self._links.send(peer, ALL_GROUPS, ping)

    def forget(self, peer: str) -> None:
        self.latencies.links.pop(peer, None)

    def timer_scheduled(self, seconds: float) -> None:
        self._timer_due_at = self._monotonic() + seconds

    def timer(self, now: float) -> None:
        self.lag.fired(now - self._timer_due_at)
        if now < self._next_ping_at:
            return
        self._next_ping_at = now + self._interval_s
        report = self._sample(now)
        self.ping(now)
        self.lag.next_interval()
        commit_s = self._compare(now)
        is_other_slow = any(one.is_slow_leader for one in self.latencies.reports.values() if one is not report)
        self._load.update(self._replicas.groups, now, commit_s, is_slow=self.is_slow, is_other_slow=is_other_slow)
        self.hand_over(now)
        # An idle disk would keep its last sample forever. The healthy disks are probed too, for a fair comparison.
        syncs_s = [span.latest_s for span in report.syncs.values()]
        is_any_slow = max(syncs_s) > min(slow_above_s(min(syncs_s)), SLOW_ANYWHERE_S)
        is_unknown = report.syncs[self._node_id].high_s == math.inf
        if (is_any_slow or is_unknown) and not self._space.shortage() and self._turns.syncs.try_probe(now):
            self._turns.kick()

    def _sample(self, now: float) -> LatencyReport:
        reports, lag_s, disk = self.latencies.reports, self.lag.seconds, self._turns.syncs.latency
        report = reports[self._node_id] = LatencyReport(lag_s=lag_s, has_slow_reads=self._reads.is_slow(now))
        is_leading = any(group.is_leader for group in self._replicas.groups.values())
        report.is_slow_leader = is_leading and self._behind_since < now
        disk.sample(now, lag_s)
        report.syncs[self._node_id].CopyFrom(span_of(disk))
        if self._is_durable and not disk.completed_s:
            # A node may have restarted because its disk hangs, so the disk counts as fast only after a sync.
            report.syncs[self._node_id].high_s = math.inf
        for peer, reported_at in list(self._reported_at.items()):
            if now - reported_at > _REPORT_INTERVALS * self._interval_s:
                del reports[peer], self._reported_at[peer]
            else:
                report.syncs[peer].CopyFrom(reports[peer].syncs[peer])
        for peer, link in self.latencies.links.items():
            link.sample(now, lag_s + (reports[peer].lag_s if peer in reports else 0.0))
            link.started(now)
            report.round_trips[peer].CopyFrom(span_of(link))
        return report

    # ------------------------------------------------------------------ deciding
    def _compare(self, now: float) -> float:
        """Decide whether this node is a slow leader, and which of its peers are slow followers.

        Returns the longest of this node's latest commit times for which another voter would be clearly faster, or 0.
        """
        latencies, own, slow, commit_s = self.latencies, self._node_id, self.latencies.slow, 0.0
        slow.next_interval(now, self._interval_s)
        behind_since, self._behind_since = min(self._behind_since, now), math.inf
        groups = {group.membership.at(0): group for group in self._replicas.groups.values() if group.members.is_voter}
        for group in groups.values():
            quorums = group.members.quorums
            low_s, latest_s = latencies.commit_s(own, quorums, low), latencies.commit_s(own, quorums, latest)
            if low_s == math.inf:
                continue
            limit_s = slow_above_s(min(self._other_leaders(group).values(), default=math.inf))
            slow.compare(own, low_s, latest_s, limit_s, now)
            if latest_s > limit_s:
                self._behind_since, commit_s = behind_since, max(commit_s, latest_s)
            # A transfer to a very slow follower would pause writes for long, even if no other follower is faster.
            limit_s = min(slow_above_s(latencies.quorum_s(own, quorums, high)), self._interval_s)
            for peer in (voter for voter in group.members.other_voters if voter in latencies.links):
                low_s, latest_s = latencies.follow_s(own, peer, low), latencies.follow_s(own, peer, latest)
                slow.compare(peer, low_s, latest_s, limit_s, now)
        return commit_s

    def _other_leaders(self, group: RaftReplica) -> dict[str, float]:
        """Return the longest recent commit time that each of the other voters would have had as the leader."""
        seconds = {}
        for voter in group.members.other_voters:
            # A replica that is being rebuilt cannot vote.
            quorums = [
                one for one in group.membership.quorums_with(voter) if not any(map(group.is_peer_rebuilding, one))
            ]
            seconds[voter] = self.latencies.commit_s(voter, quorums, high)
        return seconds

    def hand_over(self, now: float, overdue_sync_s: float = 0.0) -> None:
        """Transfer each leadership for which there is a clearly faster voter. An overdue sync needs no more samples."""
        if not (overdue_sync_s or (self.is_slow and not self._load.is_the_cause)):
            return
        for group_id, replica in self._replicas.items():
            target = self._faster_voter(replica.group, now, overdue_sync_s)
            if target is not None and replica.transfer.try_hand_over_to(now, target):
                log.info("leadership_hand_over", partition=group_id, target=target, reason="slow")
                self._turns.wake(group_id)

    def _faster_voter(self, group: RaftReplica, now: float, overdue_sync_s: float) -> str | None:
        if (leader := group.leader) is None:
            return None
        own_s = self.latencies.commit_s(self._node_id, group.members.quorums, low)
        own_s = max(0.0 if own_s == math.inf else own_s, overdue_sync_s)
        seconds, reports, journal = self._other_leaders(group), self.latencies.reports, group.journal
        faster = [
            voter
            for voter in group.members.transfer_candidates
            if own_s > slow_above_s(seconds[voter])
            and leader.replicator.followers[voter].is_nearly_all_sent(journal.first_index, journal.last_index)
            and self._is_report_current(voter, seconds[voter], now)
        ]
        # A node whose reads stall would soon pass the leadership back.
        faster = [voter for voter in faster if not reports[voter].has_slow_reads] or (faster if overdue_sync_s else [])
        if not faster:
            return None
        # A voter can take over only once it has the whole log.
        followers, entries, settings = leader.replicator.followers, group.journal.entries, group.parts.settings
        windows = {voter: max(1, followers[voter].windows_unsent(entries, settings)) for voter in faster}
        faster = [voter for voter in faster if windows[voter] == min(windows.values())]
        limit_s = slow_above_s(min([seconds[voter] for voter in faster]))
        fastest = [voter for voter in faster if seconds[voter] <= limit_s]
        return fastest[group.group_id % len(fastest)]

    def _is_report_current(self, voter: str, commit_s: float, now: float) -> bool:
        """Whether the voter's report is newer than this node's trouble, which may have hit the voter too.

        It is if it shows the slow link to this node, or if a report has had the time to cross that link.
        """
        link = self.latencies.reports[voter].round_trips.get(self._node_id)
        if link is not None and link.low_s > slow_above_s(commit_s):
            return True
        return now - self._behind_since >= self._interval_s + self.latencies.round_trip_s([voter])
