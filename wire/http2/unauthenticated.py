"""Limits for the connections of a public port that have not made an authenticated call yet.

Invariant: an authenticated connection bypasses this module, so the limits add no cost to it.
"""

import asyncio
from dataclasses import dataclass
from typing import cast

from wire.http2.connection import Connection


@dataclass(frozen=True, slots=True)
class UnauthenticatedLimits:
    """Limits for unauthenticated connections. A connection that exceeds a limit is closed."""

    # Beyond this number of connections, the oldest is closed.
    count_max: int = 512
    received_bytes_max: int = 64 * 1024
    duration_s_max: float = 60.0
    # The size limit after decompression. A larger message ends its call, but not the connection.
    message_bytes_max: int = 4 * 1024


class UnauthenticatedConnections:
    """The unauthenticated connections of one server, oldest first."""

    def __init__(self, limits: UnauthenticatedLimits) -> None:
        self.limits = limits
        self.connections: dict[Connection, _LimitedProtocol] = {}

    def admit(self, connection: Connection) -> asyncio.Protocol:
        """Register a new connection, and return the protocol that enforces its limits."""
        if len(self.connections) >= self.limits.count_max:
            self.evict_oldest()
        self.connections[connection] = _LimitedProtocol(connection, self)
        return self.connections[connection]

    def trust(self, connection: Connection) -> None:
        """Remove the limits from a connection that has authenticated."""
        if (limited := self.connections.pop(connection, None)) is not None:
            limited.end()

    def evict_oldest(self) -> bool:
        """Close the oldest unauthenticated connection. Returns False if there is none."""
        if not self.connections:
            return False
        self.connections.pop(next(iter(self.connections))).abort()
        return True


class _LimitedProtocol(asyncio.Protocol):
    """Wraps an unauthenticated connection, and aborts it when it exceeds its byte or time limit."""

    def __init__(self, connection: Connection, unauthenticated: UnauthenticatedConnections) -> None:
        self._connection = connection
        self._unauthenticated = unauthenticated
        self._bytes_left = unauthenticated.limits.received_bytes_max
        self._transport: asyncio.Transport | None = None
        self._timer = asyncio.get_running_loop().call_later(unauthenticated.limits.duration_s_max, self.abort)

    def end(self) -> None:
        self._timer.cancel()
        if self._transport is not None:
            self._transport.set_protocol(self._connection)

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._connection.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        # Process the allowed bytes first. The rest is accepted only if those bytes authenticate the connection.
        allowed, rest = data[: self._bytes_left], data[self._bytes_left :]
        self._bytes_left -= len(allowed)
        self._connection.data_received(allowed)
        if rest and self._connection in self._unauthenticated.connections:
            self.abort()
        elif rest and self._transport is not None and not self._transport.is_closing():
            self._connection.data_received(rest)

    def pause_writing(self) -> None:
        self._connection.pause_writing()

    def resume_writing(self) -> None:
        self._connection.resume_writing()

    def connection_lost(self, error: Exception | None) -> None:
        self._timer.cancel()
        self._unauthenticated.connections.pop(self._connection, None)
        self._connection.connection_lost(error)
