"""Measures a router's links with pings, and finds the nodes that it reaches clearly more slowly than another. Pure."""

from collections.abc import Iterable

from replication.latencies import span_of
from runtime.latency import INTERVAL_S, Latency, LoopLag, SlowParts, slow_above_s
from wire.data_pb2 import Ping


class NodeLatencies:
    def __init__(self, slow: SlowParts) -> None:
        """The results are stored in `slow`."""
        self._slow = slow
        self._links: dict[str, Latency] = {}
        self._node_lags_s: dict[str, float] = {}
        self._lag = LoopLag()
        self._next_ping_s = 0.0

    def pings(self, node_ids: Iterable[str], now_s: float, due_s: float) -> list[tuple[str, Ping]]:
        """Return the pings to send to the connected nodes. Call it from a timer that was due at `due_s`."""
        self._lag.fired(now_s - due_s)
        if now_s < self._next_ping_s:
            return []
        self._next_ping_s = now_s + INTERVAL_S
        for node_id, link in self._links.items():
            link.sample(now_s, self._lag.seconds + self._node_lags_s[node_id])
            link.started(now_s)
        self._lag.next_interval()
        self._slow.next_interval(now_s)
        limit_s = slow_above_s(min([link.high_s for link in self._links.values()], default=0.0))
        for node_id, link in self._links.items():
            self._slow.compare(node_id, link.low_s, link.latest_s, limit_s, now_s)
        spans = {node_id: span_of(link) for node_id, link in self._links.items()}
        return [(node_id, Ping(sent_at=now_s, round_trip=spans.get(node_id))) for node_id in node_ids]

    def pong(self, node_id: str, pong: Ping, now_s: float) -> None:
        self._links.setdefault(node_id, Latency()).completed(now_s - pong.sent_at)
        self._node_lags_s[node_id] = pong.lag_s

    def forget(self, node_id: str) -> None:
        self._links.pop(node_id, None)
        self._node_lags_s.pop(node_id, None)
