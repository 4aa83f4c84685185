"""Nodes that are connected and say nothing: which operations wait for them in vain, and whom new reads avoid.

Kept by router.routing.state, which moves what is found here. Pure: time is an argument. Invariant: a node counts as
silent only by what it owes; one that still answers others is slow, and is given its time.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from router import limits
from router.routing.pending import Pending
from router.routing.route import Route
from wire import data_pb2 as pb

# By node the operations given to its stream, by their id, in the order they were given.
Outstanding = Mapping[str, dict[int, Pending]]


class SilentNodes:
    """When live nodes were heard last. The hot path of RoutingState reads and writes both members itself."""

    __slots__ = ("avoided", "last_received_s")

    def __init__(self) -> None:
        # When anything last came from them.
        self.last_received_s: dict[str, float] = {}
        # Connected, but silent while eventual reads waited: asked again when something comes from them.
        self.avoided: set[str] = set()

    def forget(self, node_id: str) -> None:
        self.last_received_s.pop(node_id, None)
        self.avoided.discard(node_id)

    def late_reads(self, outstanding: Outstanding, now_s: float) -> list[Pending]:
        """Eventual reads that their replica has not answered for long.

        A node that said nothing at all meanwhile gets no further ones while there are others: each would wait as long.
        A page is late only when its node has become silent: one that still answers others is at work on it, and would
        not stop, so that every replica would end up with the same work.
        """
        latest_s = now_s - limits.EVENTUAL_READ_MS_MAX / 1000
        latest_page_s = now_s - limits.EVENTUAL_PAGE_MS_MAX / 1000
        late = []
        for node_id, operations in outstanding.items():
            last_received_s = self.last_received_s.get(node_id, 0.0)
            for pending in operations.values():
                if pending.placed_at_s > latest_s and node_id not in self.avoided:
                    break  # in the order in which they were given to the stream
                if not pending.is_eventual:
                    continue
                if pending.kind == pb.GET_EVENTUAL:
                    late.append(pending)
                    if last_received_s <= pending.placed_at_s <= latest_s:
                        # Silent, and not only slow: the reads after this one leave too, and new ones go elsewhere.
                        self.avoided.add(node_id)
                elif max(last_received_s, pending.placed_at_s) <= latest_page_s:
                    late.append(pending)
        return late

    def deposed_writes(
        self, outstanding: Outstanding, route_of: Callable[[int], Route], now_s: float
    ) -> list[tuple[str, Pending]]:
        """Writes given to a node that has been silent since another leads their partition: no answer will come.

        A deposed node that still says anything is given its time.
        """
        latest_s = now_s - limits.DEPOSED_SILENCE_MS_MAX / 1000
        return [
            (node_id, pending)
            for node_id, operations in outstanding.items()
            if operations and self.last_received_s.get(node_id, 0.0) <= latest_s
            for pending in operations.values()
            if not pending.is_read
            and pending.placed_at_s <= latest_s
            and route_of(pending.partition).has_deposed(node_id, pending)
        ]
