"""The routing state of one partition: its leader, term, replicas and parked operations."""

from collections import deque

from router.routing.pending import Pending


class Route:
    __slots__ = ("leader", "leader_term", "parked", "probe_count", "probed_at_s", "reads", "replicas", "term")

    def __init__(self) -> None:
        self.leader = ""
        # `term` is the highest term seen. New writes are addressed to `leader_term`, which is 0 if `term` is in doubt.
        self.term = 0
        self.leader_term = 0
        self.replicas: tuple[str, ...] = ()
        # The replicas in order of preference for eventually consistent reads.
        self.reads: tuple[str, ...] = ()
        self.parked: deque[Pending] = deque()
        self.probed_at_s = 0.0
        self.probe_count = 0

    def has_deposed(self, node_id: str, pending: Pending) -> bool:
        """Whether a node other than `node_id` now leads, in the term that `pending` is addressed to or a later one."""
        return self.leader not in ("", node_id) and self.leader_term >= pending.term

    def reads_of(self, pending: Pending, *, avoids_leader: bool) -> tuple[str, ...]:
        """Return the replicas in the order in which an eventually consistent read should try them. Hot path."""
        if pending.avoids_leader and self.leader in self.reads:
            # Commits wait for the leader's successor in the ring of node ids, so try that follower and the leader last.
            ring = sorted(self.reads)
            place = ring.index(self.leader)
            return tuple(reversed(ring[place:] + ring[:place]))
        if avoids_leader and self.leader in self.reads:
            return (*[node_id for node_id in self.reads if node_id != self.leader], self.leader)
        if pending.prefers_leader and self.leader:
            # During a move the leader can be on a node that the catalog does not list as a replica yet.
            return (self.leader, *self.reads)
        return self.reads
