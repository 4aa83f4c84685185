"""Detects connected nodes that have stopped responding, and the operations that are stuck on them.

RoutingState reroutes those operations. Pure (time is an argument). Invariant: a node counts as silent only if it has
operations outstanding and sends nothing. A node that still responds to other operations is merely slow.
"""

from collections.abc import Callable, Mapping

from router import limits
from router.routing.pending import Pending
from router.routing.route import Route
from runtime.latency import SlowParts
from wire import data_pb2 as pb

# For each node, the operations handed to its stream, keyed by id and in the order they were handed over.
Outstanding = Mapping[str, dict[int, Pending]]


class SilentNodes:
    """Tracks when each connected node last sent a frame. RoutingState's hot path uses both attributes directly."""

    __slots__ = ("avoided", "last_received_s", "slow")

    def __init__(self) -> None:
        self.last_received_s: dict[str, float] = {}
        # Nodes that stayed silent while reads waited. Eventually consistent reads avoid them until they respond.
        self.avoided: set[str] = set()
        # Nodes whose links are clearly slower than another node's (router.routing.node_latencies).
        self.slow = SlowParts()

    def forget(self, node_id: str) -> None:
        self.last_received_s.pop(node_id, None)
        self.avoided.discard(node_id)
        self.slow.forget(node_id)

    def late_reads(self, outstanding: Outstanding, now_s: float) -> list[Pending]:
        """Return the eventually consistent reads whose replica has not responded in time.

        A node that sent nothing in that time is added to `avoided`, since further reads would wait just as long. A page
        is late only if its node is silent or slow. Any other node is still working on the page and would not stop, so
        moving the page would only duplicate the work on every replica.
        """
        latest_s = now_s - limits.EVENTUAL_READ_MS_MAX / 1000
        latest_page_s = now_s - limits.EVENTUAL_PAGE_MS_MAX / 1000
        late = []
        for node_id, operations in outstanding.items():
            last_received_s = self.last_received_s.get(node_id, 0.0)
            for pending in operations.values():
                if pending.placed_at_s > latest_s and node_id not in self.avoided:
                    break  # the remaining operations were sent even later
                if not pending.is_eventual:
                    continue
                if pending.kind == pb.GET_EVENTUAL:
                    late.append(pending)
                    if last_received_s <= pending.placed_at_s <= latest_s:
                        # The node is silent, not merely slow. Move its later reads too, and send new ones elsewhere.
                        self.avoided.add(node_id)
                elif pending.placed_at_s <= latest_page_s and self._is_lagging(node_id, latest_page_s):
                    late.append(pending)
        return late

    def _is_lagging(self, node_id: str, since_s: float) -> bool:
        return self.last_received_s.get(node_id, 0.0) <= since_s or node_id in self.slow

    def unresponsive(self, outstanding: Outstanding, now_s: float) -> list[str]:
        """Return the nodes that have sent nothing while an operation has waited for SUSPECT_LINK_MS."""
        latest_s = now_s - limits.SUSPECT_LINK_MS / 1000
        return [
            node_id
            for node_id, operations in outstanding.items()
            if operations
            and max(self.last_received_s.get(node_id, 0.0), next(iter(operations.values())).placed_at_s) <= latest_s
        ]

    def deposed_writes(
        self, outstanding: Outstanding, route_of: Callable[[int], Route], now_s: float
    ) -> list[tuple[str, Pending]]:
        """Return (node id, write) for the writes that are stuck on a node that is no longer their leader.

        A deposed node that still sends frames is given time to respond, unless it is slow and a retry is safe.
        """
        latest_s = now_s - limits.DEPOSED_SILENCE_MS_MAX / 1000
        return [
            (node_id, pending)
            for node_id, operations in outstanding.items()
            if operations and self._is_lagging(node_id, latest_s)
            for pending in operations.values()
            if not pending.is_read
            and pending.placed_at_s <= latest_s
            and (pending.is_retryable or self.last_received_s.get(node_id, 0.0) <= latest_s)
            and route_of(pending.partition).has_deposed(node_id, pending)
        ]
