"""One HTTP connection to a router on asyncio, and the pool of them: bytes out, bytes in, nothing retried.

Used by chaos.clients.session and testbed.load.drivers. Invariant: whether a request had left when its connection failed
is never lost: `Unsent` says that it certainly had no effect, `Lost` that nobody knows.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from ssl import SSLContext
from typing import NamedTuple, cast

import httptools

# Open-loop clients open another connection when all wait for an answer; a router refuses at its own limit.
CONNECTIONS_MAX = 1500
CONNECT_TIMEOUT_S = 1.0
HANDSHAKE_TIMEOUT_S = 5.0
# Being connected to one router at a time: a storm of them would leave the clients no time for answers.
CONNECTING_MAX = 32
# A router that refused a connection is passed over for so long.
DEAD_ROUTER_S = 0.2


class Unsent(Exception):
    """The request never left."""


class Lost(Exception):
    """The request left, and no answer came."""


def short_reason(error: Exception) -> str:
    """Why a connection failed, in the same few words each time, so that it can be counted."""
    text = str(error)
    for known in ("Connection reset", "Connect call failed", "Connection refused", "Broken pipe"):
        if known.lower() in text.lower():
            return known.lower()
    return text[:60]


class Reply(NamedTuple):
    status: int
    body: bytes
    served_by: str  # the node, of a request that asked for it


class Connection(asyncio.Protocol):
    """One kept connection with at most one request under way."""

    def __init__(self) -> None:
        self._parser = httptools.HttpResponseParser(self)
        self._transport: asyncio.Transport | None = None
        self._waiter: asyncio.Future[Reply] | None = None
        self._body = b""
        self._served_by = ""
        self.is_open = False

    async def call(self, data: bytes, timeout_s: float) -> Reply:
        """Send one whole request and return its answer. Raises Unsent or Lost."""
        if not self.is_open or self._transport is None:
            raise Unsent("the connection is closed")
        loop = asyncio.get_running_loop()
        waiter: asyncio.Future[Reply] = loop.create_future()
        self._waiter = waiter
        # Not asyncio.timeout: it costs a client of thousands of requests a second a tenth of its time.
        timer = loop.call_later(timeout_s, self._expire, timeout_s)
        self._transport.write(data)
        try:
            return await waiter
        except BaseException:
            # An answer that comes later must not be taken for that of the next request.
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
        """The connection is open."""
        # uvloop's transports are not of asyncio's class.
        self._transport = cast(asyncio.Transport, transport)
        self.is_open = True

    def connection_lost(self, exc: Exception | None) -> None:
        """The other side has ended it, or `close` did."""
        self.is_open = False
        self._fail(Lost(str(exc) if exc else "the server closed the connection"))

    def data_received(self, data: bytes) -> None:
        """Bytes of an answer."""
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
        """An answer begins."""
        self._body = b""
        self._served_by = ""

    def on_header(self, name: bytes, value: bytes) -> None:
        if name.lower() == b"x-trizone-served-by":
            # n1;az-a
            self._served_by = value.decode("latin-1").partition(";")[0]

    def on_body(self, body: bytes) -> None:
        """A piece of the body."""
        self._body += body

    def on_message_complete(self) -> None:
        """The answer is whole."""
        if not self._parser.should_keep_alive():
            self.is_open = False
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(Reply(self._parser.get_status_code(), self._body, self._served_by))


class Pool:
    """Kept connections to one router."""

    def __init__(self, name: str, az: str, host: str, port: int, *, tls: SSLContext | None = None) -> None:
        self.name = name
        self.az = az
        self._address = (host, port)
        self._tls = tls
        self._idle: list[Connection] = []
        self._open = 0
        self._connecting = asyncio.Semaphore(CONNECTING_MAX)

    async def call(self, data: bytes, timeout_s: float) -> Reply:
        """One request on a free connection. Raises Unsent or Lost."""
        connection = await self._take()
        try:
            return await connection.call(data, timeout_s)
        finally:
            if connection.is_open:
                self._idle.append(connection)
            else:
                self._open -= 1

    async def _take(self) -> Connection:
        while self._idle:
            connection = self._idle.pop()
            if connection.is_open:
                return connection
            self._open -= 1
        if self._open >= CONNECTIONS_MAX:
            raise Unsent(f"{CONNECTIONS_MAX} connections to {self.name} are busy")
        self._open += 1
        # A handshake must end by its own timeout: uvloop logs a traceback for one that is cancelled.
        handshake_s = HANDSHAKE_TIMEOUT_S if self._tls else None
        timeout_s = CONNECT_TIMEOUT_S + (handshake_s + CONNECT_TIMEOUT_S if handshake_s else 0)
        try:
            async with self._connecting, asyncio.timeout(timeout_s):
                loop = asyncio.get_running_loop()
                _, connection = await loop.create_connection(
                    Connection, *self._address, ssl=self._tls, ssl_handshake_timeout=handshake_s
                )
        except (OSError, TimeoutError) as error:
            self._open -= 1
            raise Unsent(str(error) or type(error).__name__) from error
        return connection

    def close(self) -> None:
        """End all connections that nobody uses."""
        for connection in self._idle:
            connection.close()
        self._idle.clear()


class Routers:
    """Several routers as their clients use them: each has its own, and another one when that takes no request."""

    def __init__(self, pools: Sequence[Pool]) -> None:
        self.pools = tuple(pools)
        # For each client's router: that one, then the others.
        self._orders = [self.pools[first:] + self.pools[:first] for first in range(len(self.pools))]
        self._dead_until_s: dict[str, float] = {}

    async def call(self, client: int, data: bytes, timeout_s: float) -> tuple[Pool, Reply]:
        """Through the router of this client, or the first of the others that takes it. Raises Unsent or Lost."""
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
        """Those that are not known to be dead; all, when all are."""
        now_s = asyncio.get_running_loop().time()
        self._dead_until_s = {name: until_s for name, until_s in self._dead_until_s.items() if until_s > now_s}
        return [pool for pool in order if pool.name not in self._dead_until_s] or order
