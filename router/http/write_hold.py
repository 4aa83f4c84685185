"""Holds back a write and its response, so that the control API can cause a failover between the two.

Invariants: a hold only delays requests and responses, and never changes their content. Without further commands,
everything is released after RELEASE_AFTER_S.
"""

import asyncio
import re
from collections import deque
from collections.abc import Sequence
from typing import Final, Literal

from router.http.exchange import Exchange
from router.http.server import HttpServer

RELEASE_AFTER_S: Final = 120.0
_WRITES: Final = (b"PutItem", b"UpdateItem", b"DeleteItem", b"BatchWriteItem", b"TransactWriteItems")
_PARTIQL: Final = (b"ExecuteStatement", b"BatchExecuteStatement", b"ExecuteTransaction")
_WRITING_STATEMENT: Final = re.compile(rb'"Statement"\s*:\s*"(?:\s|\\[nrt])*(?:INSERT|UPDATE|DELETE)', re.IGNORECASE)

# `held`: a write waits for the command `run`. `lost`: its 5xx response is held. `answered`: any other response is held.
State = Literal["off", "armed", "held", "running", "lost", "answered"]


def is_write(target: bytes, body: bytes) -> bool:
    operation = target.rpartition(b".")[2]
    return operation in _WRITES or (operation in _PARTIQL and _WRITING_STATEMENT.search(body) is not None)


class WriteHold:
    """Implements router.http.server.Hold for all HTTP ports of a router. Use it on their event loop."""

    def __init__(self, servers: Sequence[HttpServer]) -> None:
        self._servers = servers
        # Bounded by the limits on connections and on pipelined requests.
        self._waiting: deque[Exchange] = deque()
        self._running: Exchange | None = None
        self._response: Exchange | None = None
        self._timer: asyncio.TimerHandle | None = None

    @property
    def state(self) -> State:
        if self._response is not None:
            return "lost" if (self._response.encoded or b"").startswith(b"HTTP/1.1 5") else "answered"
        if self._running is not None:
            return "running"
        return "held" if self._waiting else "off" if self._timer is None else "armed"

    def arm(self) -> None:
        """Hold all writes from now on, and restart the release timer."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(RELEASE_AFTER_S, self.release)
        for server in self._servers:
            server.hold = self

    def run(self) -> None:
        """Start the first held write, and hold its response."""
        if self.state == "held":
            self._running = self._waiting.popleft()
            self._running.connection.server.enqueue(self._running)

    def respond(self) -> None:
        response, self._running, self._response = self._response, None, None
        if response is not None:
            response.connection.server.send(response)

    def release(self) -> None:
        """Release all held requests and responses, and stop holding."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        for server in self._servers:
            server.hold = None
        self.respond()
        while self._waiting:
            exchange = self._waiting.popleft()
            exchange.connection.server.enqueue(exchange)

    def holds_request(self, exchange: Exchange) -> bool:
        if is_held := is_write(exchange.target, exchange.body):
            self._waiting.append(exchange)
        return is_held

    def holds_response(self, exchange: Exchange) -> bool:
        if exchange is self._running:
            self._response = exchange
        return exchange is self._running
