"""Checks that no majority is free to elect another leader while a leader's read lease is valid.

Every lease is checked, even if no read relies on it.
"""

import math
from collections.abc import Mapping
from typing import NamedTuple

from node.hosting.host import NodeHost
from replication.raft.read_barrier import SHORT_LEASE_S, lease_end
from replication.raft.replica import RaftReplica
from simulation.base.clock import DriftingClock
from simulation.base.world import World
from simulation.safety.quorums import has_majorities


class _Lease(NamedTuple):
    leader: RaftReplica
    # In simulation time, not on the leader's drifting clock.
    ends_at: float


class Leases:
    def __init__(self, world: World, hosts: Mapping[str, NodeHost], clocks: Mapping[str, DriftingClock]) -> None:
        """`hosts` maps the id of each running node to its host."""
        self._world = world
        self._hosts = hosts
        self._clocks = clocks
        self._leases: dict[int, _Lease] = {}

    def turn_ended(self, node_id: str, host: NodeHost) -> None:
        for group_id, group in host.replicas.groups.items():
            lease = self._leases.get(group_id)
            if lease is not None and lease.leader is not group and self._is_valid(lease):
                self._check(lease)
            elif group.leader is not None:
                lease = _Lease(group, self._true_time(node_id, group.leader.lease_end()))
                if self._is_valid(lease):
                    self._leases[group_id] = lease
                    self._check(lease)

    def promised(self, follower: str, leader: str, asked_at: float) -> None:
        """Check that the leader's short lease ends before the follower's promise not to vote does. Raises Violation."""
        clock = self._clocks[follower]
        promise_s = clock.seconds_until(clock.monotonic() + SHORT_LEASE_S)
        lease_s = self._clocks[leader].seconds_until(lease_end({follower: asked_at}, [(follower,)], SHORT_LEASE_S))
        if lease_s > promise_s:
            raise self._world.violation(
                f"the lease of {leader} lasts {lease_s:.4f} s, but the promise of {follower} only {promise_s:.4f} s"
            )

    def holds_lease(self, group: RaftReplica) -> bool:
        lease = self._leases.get(group.group_id)
        return lease is not None and lease.leader is group and self._is_valid(lease)

    def _true_time(self, node_id: str, shown_s: float) -> float:
        return self._world.now + self._clocks[node_id].seconds_until(shown_s)

    def _is_valid(self, lease: _Lease) -> bool:
        leader = lease.leader
        if lease.ends_at <= self._world.now or not leader.is_ready_leader:
            return False
        if leader.leader is not None and leader.leader.has_offered_transfer:
            return False
        host = self._hosts.get(leader.self_id)
        return host is not None and host.replicas.groups.get(leader.group_id) is leader

    def _check(self, lease: _Lease) -> None:
        leader = lease.leader
        others = [voter for voter in leader.membership.voters if voter != leader.self_id]
        free = [voter for voter in others if self._free_at(voter, leader) < lease.ends_at]
        if has_majorities(free, leader.membership):
            raise self._world.violation(
                f"group {leader.group_id}: the lease of {leader.self_id} lasts until {lease.ends_at:.6f} s, "
                f"but {' and '.join(free)} may vote before that"
            )

    def _free_at(self, voter: str, leader: RaftReplica) -> float:
        """Return the earliest time at which a voter may vote against the leader.

        Returns infinity for a stopped voter, because it waits for an election timeout after it restarts.
        """
        host = self._hosts.get(voter)
        group = host.replicas.groups.get(leader.group_id) if host is not None else None
        if host is None or group is None or group.journal.is_rebuilding:
            return math.inf
        if group.term > leader.term and group.leader_id is not None:
            return -math.inf
        # A quiescent node passes heartbeats to its groups only when another message arrives.
        if host.quiescence.is_on:
            return math.inf
        settings = host.settings.replication
        # Without long leases, leader stickiness ends as soon as the stream from the leader breaks.
        sticky_until = (
            group.election.leader_contact_at + settings.election_timeout_min_s if settings.read_lease else -math.inf
        )
        return self._true_time(voter, max(sticky_until, group.election.promised_until))
