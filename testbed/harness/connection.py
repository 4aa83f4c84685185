"""Minimal asyncio HTTP connections and connection pools for routers. They send raw bytes and never resend a request.

Invariant: a failure always shows whether the request was sent. `Unsent` means that it certainly had no effect, and
`Lost` means that its outcome is unknown.
"""

import asyncio
from collections.abc import Sequence
from ssl import SSLContext
from typing import NamedTuple, cast

import httptools

# Open-loop clients open another connection whenever all are busy. A router enforces its own limit as well.
CONNECTIONS_MAX = 1500
CONNECT_TIMEOUT_S = 1.0
HANDSHAKE_TIMEOUT_S = 5.0
# Limits concurrent connection attempts per router, because a burst of them would delay the handling of responses.
CONNECTING_MAX = 32
# How long a router is skipped after it has refused a connection.
DEAD_ROUTER_S = 0.2


class Unsent(Exception):
    """The request was never sent."""


class Lost(Exception):
    """The request was sent, but no response arrived."""


def short_reason(error: Exception) -> str:
    """Reduce a connection error to a short, stable phrase, so that equal errors can be counted together."""
    text = str(error)
    for known in ("Connection reset", "Connect call failed", "Connection refused", "Broken pipe"):
        if known.lower() in text.lower():
            return known.lower()
    return text[:60]


class Reply(NamedTuple):
    status: int
    body: bytes
    served_by: str  # the node that served the request, if the request asked for that header


class Connection(asyncio.Protocol):
    """A keep-alive connection with at most one request in flight."""

    def __init__(self) -> None:
        self._parser = httptools.HttpResponseParser(self)
        self._transport: asyncio.Transport | None = None
        self._waiter: asyncio.Future[Reply] | None = None
        self._body = b""
        self._served_by = ""
        self.is_open = False

    async def call(self, data: bytes, timeout_s: float) -> Reply:
        """Send a complete HTTP request and return the response. Raises Unsent or Lost."""
        if not self.is_open or self._transport is None:
            raise Unsent("the connection is closed")
        loop = asyncio.get_running_loop()
        waiter: asyncio.Future[Reply] = loop.create_future()
        self._waiter = waiter
        # Avoid asyncio.timeout: at thousands of requests per second, it takes a tenth of the client's time.
        timer = loop.call_later(timeout_s, self._expire, timeout_s)
        self._transport.write(data)
        try:
            return await waiter
        except BaseException:
            # Close the connection so that a late response is not mistaken for the next request's.
            self.close()
            raise
        finally:
            timer.cancel()
            self._waiter = None

    def _expire(self, timeout_s: float) -> None:
        self._fail(Lost(f"no response within {timeout_s:g} s"))

    def close(self) -> None:
        self.is_open = False
        if self._transport is not None:
            self._transport.abort()

    # --- asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports do not inherit from asyncio.Transport, so isinstance would fail.
        self._transport = cast(asyncio.Transport, transport)
        self.is_open = True

    def connection_lost(self, exc: Exception | None) -> None:
        self.is_open = False
        self._fail(Lost(str(exc) if exc else "the server closed the connection"))

    def data_received(self, data: bytes) -> None:
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserError as error:
            self._fail(Lost(f"invalid HTTP response: {error}"))
            self.close()

    def _fail(self, error: Lost) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_exception(error)

    # --- httptools

    def on_message_begin(self) -> None:
        self._body = b""
        self._served_by = ""

    def on_header(self, name: bytes, value: bytes) -> None:
        if name.lower() == b"x-trizone-served-by":
            # The value is the node and its AZ, such as "n1;az-a".
            self._served_by = value.decode("latin-1").partition(";")[0]

    def on_body(self, body: bytes) -> None:
        self._body += body

    def on_message_complete(self) -> None:
        if not self._parser.should_keep_alive():
            self.is_open = False
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(Reply(self._parser.get_status_code(), self._body, self._served_by))


class Pool:
    """A pool of keep-alive connections to one router."""

    def __init__(self, name: str, az: str, host: str, port: int, *, tls: SSLContext | None = None) -> None:
        self.name = name
        self.az = az
        self._address = (host, port)
        self._tls = tls
        self._idle: list[Connection] = []
        self._open = 0
        self._connecting = asyncio.Semaphore(CONNECTING_MAX)

    async def call(self, data: bytes, timeout_s: float) -> Reply:
        """Send a request on an idle or new connection. Raises Unsent or Lost."""
        connection = await self._take()
        try:
            return await connection.call(data, timeout_s)
        finally:
            if connection.is_open:
                self._idle.append(connection)
            else:
                self._open -= 1

    async def _take(self) -> Connection:
        if connection := self._take_idle():
            return connection
        if self._open >= CONNECTIONS_MAX:
            raise Unsent(f"{CONNECTIONS_MAX} connections to {self.name} are busy")
        self._open += 1
        # Give the TLS handshake its own timeout, because uvloop logs a traceback if a handshake is cancelled.
        handshake_s = HANDSHAKE_TIMEOUT_S if self._tls else None
        timeout_s = CONNECT_TIMEOUT_S + (handshake_s + CONNECT_TIMEOUT_S if handshake_s else 0)
        try:
            async with self._connecting, asyncio.timeout(timeout_s):
                # Connections may have become idle during the wait. Otherwise, a backlog would need a handshake for
                # every request, and could keep growing.
                if connection := self._take_idle():
                    self._open -= 1
                    return connection
                loop = asyncio.get_running_loop()
                _, connection = await loop.create_connection(
                    Connection, *self._address, ssl=self._tls, ssl_handshake_timeout=handshake_s
                )
        except (OSError, TimeoutError) as error:
            self._open -= 1
            raise Unsent(str(error) or type(error).__name__) from error
        return connection

    def _take_idle(self) -> Connection | None:
        while self._idle:
            connection = self._idle.pop()
            if connection.is_open:
                return connection
            self._open -= 1
        return None

    def close(self) -> None:
        for connection in self._idle:
            connection.close()
        self._idle.clear()


class Routers:
    """Spreads clients over several routers. A client fails over to another router if a request cannot be sent."""

    def __init__(self, pools: Sequence[Pool]) -> None:
        self.pools = tuple(pools)
        # One failover order per router, starting with that router.
        self._orders = [self.pools[first:] + self.pools[:first] for first in range(len(self.pools))]
        self._dead_until_s: dict[str, float] = {}

    async def call(self, client: int, data: bytes, timeout_s: float) -> tuple[Pool, Reply]:
        """Send a request to the client's router, failing over if it cannot be sent. Raises Unsent or Lost."""
        order = self._orders[client % len(self._orders)]
        last: Unsent | None = None
        for pool in self._alive(order) if self._dead_until_s else order:
            try:
                return pool, await pool.call(data, timeout_s)
            except Unsent as error:
                self._dead_until_s[pool.name] = asyncio.get_running_loop().time() + DEAD_ROUTER_S
                last = error
        raise last or Unsent("no router is available")

    def _alive(self, order: Sequence[Pool]) -> Sequence[Pool]:
        """Return the pools that have not failed recently, or all pools if all have failed."""
        now_s = asyncio.get_running_loop().time()
        self._dead_until_s = {name: until_s for name, until_s in self._dead_until_s.items() if until_s > now_s}
        return [pool for pool in order if pool.name not in self._dead_until_s] or order
