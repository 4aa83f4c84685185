"""What a router knows of one partition: who leads it, in which term, which replicas it has, and what waits for it.

Kept and changed by router.routing.state.
"""

from __future__ import annotations

from collections import deque

from router.routing.pending import Pending


class Route:
    """What is known of one partition."""

    __slots__ = ("leader", "leader_term", "parked", "probe_count", "probed_at_s", "reads", "replicas", "term")

    def __init__(self) -> None:
        self.leader = ""
        # The newest heard of, and the one in which `leader` leads; the latter is 0 when it is believed without a term.
        self.term = 0
        self.leader_term = 0
        self.replicas: tuple[str, ...] = ()
        # Replicas in the order eventual reads prefer them.
        self.reads: tuple[str, ...] = ()
        self.parked: deque[Pending] = deque()
        self.probed_at_s = 0.0
        self.probe_count = 0

    def has_deposed(self, node_id: str, pending: Pending) -> bool:
        """Whether another node leads, in a later term than the one that the write given to `node_id` is meant for."""
        if self.leader in ("", node_id):
            return False
        return self.leader_term > pending.term or not pending.term

    def reads_of(self, pending: Pending, *, avoids_leader: bool) -> tuple[str, ...]:
        """Replicas in the order in which an eventual read is to ask them. Hot path."""
        if pending.avoids_leader and self.leader in self.reads:
            # Commits wait for the leader's successor in the ring of node ids (replication.raft.leader): it is asked
            # late.
            ring = sorted(self.reads)
            place = ring.index(self.leader)
            return tuple(reversed(ring[place:] + ring[:place]))
        if avoids_leader and self.leader in self.reads:
            return (*[node_id for node_id in self.reads if node_id != self.leader], self.leader)
        if pending.prefers_leader and self.leader:
            # During a move the leader can be on a node that the catalog does not list as a replica yet.
            return (self.leader, *self.reads)
        return self.reads
