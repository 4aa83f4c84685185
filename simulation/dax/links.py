"""Simulated links between cache nodes, which replace gRPC.

Invariant: they guarantee no more than dax.cache.links.Link does. Messages arrive in order, or the link closes.
"""

import asyncio
from collections import defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass

from simulation.base.incarnation import Incarnation
from simulation.base.world import World
from wire.dax_pb2 import DaxMessage

Accept = Callable[["LinkEnd"], None]
# How long it takes to notice that a silent peer is gone.
_KEEPALIVE_S = 10.0
_ROUNDING_S = 1e-9


@dataclass(slots=True)
class Path:
    """One direction between two nodes. As with TCP, data sent during a cut arrives once the cut heals."""

    cut_until_s: float = 0.0
    slow_until_s: float = 0.0
    # The extra delay while the path is slow.
    slow_s: float = 0.0
    congested_until_s: float = 0.0


class LinkEnd:
    """Implements dax.cache.links.Link."""

    def __init__(self, network: DaxNetwork, node_id: str, peer_id: str, life: Incarnation | None) -> None:
        self.node_id = node_id
        self.life = life
        self.peer = self
        self.is_closed = False
        self._network = network
        self._path = network.paths[node_id, peer_id]
        # Incoming messages with their arrival times. None marks the end of the stream.
        self._in_flight: deque[tuple[float, DaxMessage | None]] = deque()
        self._on_message: Callable[[DaxMessage], None] | None = None
        self._ended = asyncio.Event()

    @property
    def is_congested(self) -> bool:
        return self._network.world.now < self._path.congested_until_s

    def send(self, message: DaxMessage) -> None:
        if not self.is_closed:
            self._network.relayed_links += message.hello.node_id not in ("", self.node_id)
            self.peer.expect(message, self._network.delay_s(self._path))

    def close(self) -> None:
        self.end(loses_messages=self._network.rng.random() < self._network.loss_at_close)

    async def run(self, take: Callable[[DaxMessage], None]) -> None:
        self._on_message = take
        try:
            self._deliver()
            await self._ended.wait()
        finally:
            self.close()

    def end(self, *, loses_messages: bool, silence_s: float = 0.0) -> None:
        """Close this end. The peer notices once the remaining messages have arrived and `silence_s` has passed."""
        if self.is_closed:
            return
        self.is_closed = True
        self._network.open_ends.pop(self, None)
        if self.life is not None and self.life.is_alive:
            self._ended.set()
        in_flight = self.peer._in_flight
        for _ in range(self._network.rng.randint(0, len(in_flight)) if loses_messages else 0):
            in_flight.pop()
        self.peer.expect(None, self._network.delay_s(self._path) + silence_s)

    def expect(self, message: DaxMessage | None, delay_s: float) -> None:
        """Schedule a message to arrive at this end after `delay_s`, but never before an earlier message."""
        world, life = self._network.world, self.life
        if life is not None and not self.is_closed:
            arrives_s = max(world.now + delay_s, self._in_flight[-1][0] if self._in_flight else 0.0)
            self._in_flight.append((arrives_s, message))
            life.later(arrives_s - world.now, self._deliver)

    def _deliver(self) -> None:
        now_s, in_flight = self._network.world.now + _ROUNDING_S, self._in_flight
        while self._on_message is not None and not self.is_closed and in_flight and in_flight[0][0] <= now_s:
            message = in_flight.popleft()[1]
            if message is None:
                self.close()
            else:
                self._on_message(message)


class DaxNetwork:
    def __init__(self, world: World, latency_s: float) -> None:
        self.world = world
        self.rng = world.random_stream("dax/links")
        self.paths: defaultdict[tuple[str, str], Path] = defaultdict(Path)
        # Used as an ordered set, so that iteration is deterministic.
        self.open_ends: dict[LinkEnd, None] = {}
        self.listeners: dict[str, tuple[Incarnation, Accept]] = {}
        # The probability that closing a link loses messages that were already sent.
        self.loss_at_close = 0.0
        self.relayed_links = 0
        self._latency_s = latency_s

    def delay_s(self, path: Path) -> float:
        now_s = self.world.now
        extra_s = path.slow_s * self.rng.uniform(0.9, 1.1) if now_s < path.slow_until_s else 0.0
        return max(0.0, path.cut_until_s - now_s) + extra_s + self._latency_s * self.rng.uniform(0.2, 1.8)

    def dial(self, node_id: str, life: Incarnation, peer_id: str) -> LinkEnd:
        peer_life, accept = self.listeners.get(peer_id, (None, None))
        near, far = LinkEnd(self, node_id, peer_id, life), LinkEnd(self, peer_id, node_id, peer_life)
        near.peer, far.peer = far, near
        if not life.is_alive:
            near.is_closed = True
            return near
        self.open_ends |= {near: None, far: None}
        if peer_life is None or accept is None:
            far.close()
        else:
            peer_life.later(self.delay_s(self.paths[node_id, peer_id]), lambda: accept(far))
        return near

    def reset(self, node_id: str) -> None:
        for end in self._ends_of(node_id):
            end.end(loses_messages=True)

    def died(self, node_id: str, *, is_silent: bool) -> None:
        del self.listeners[node_id]
        for end in self._ends_of(node_id):
            end.end(loses_messages=self.loss_at_close > 0, silence_s=_KEEPALIVE_S if is_silent else 0.0)

    def _ends_of(self, node_id: str) -> list[LinkEnd]:
        return [end for end in self.open_ends if end.node_id == node_id]
