"""A load balancer that gives an application one endpoint for all routers, and records every request that it sends.

Bytes are passed on unchanged, so signatures stay valid. Nothing is resent, so a request fails if its router dies.
Invariant: a connection is closed on the application only while a recorded request is in flight, or as HTTP announced.
Closing an idle one could fail a request that never arrived here, so its next request goes to another router instead.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from ssl import SSLContext
from typing import cast

import httptools

from chaos.traffic.attempts import ABANDONED, BODY_BYTES_MAX, CONNECTION_LOST, NO_ROUTER, Attempt, Message, attempt_of

ATTEMPTS_MAX = 1_000_000
HEADERS_MAX = 200


class Balancer:
    def __init__(self, routers: Iterable[tuple[str, int]], router_tls: SSLContext | None = None) -> None:
        self.routers = deque(routers)
        self.router_tls = router_tls
        # Their times are monotonic.
        self.attempts: list[Attempt] = []
        # The requests beyond ATTEMPTS_MAX.
        self.unrecorded = 0
        self.unreadable_connections = 0

    async def listen(self, host: str, tls: SSLContext | None = None) -> asyncio.Server:
        """Listen on a free port."""
        return await asyncio.get_running_loop().create_server(lambda: _Client(self), host, 0, ssl=tls)

    def record(self, request: Message, response: Message | str, *, was_sent: bool = True) -> None:
        if len(self.attempts) < ATTEMPTS_MAX:
            self.attempts.append(attempt_of(request, response, time.monotonic(), was_sent=was_sent))
        else:
            self.unrecorded += 1


class _Reader:
    """Collects httptools' callbacks into messages, which are added to `messages` as soon as they begin."""

    def __init__(self, on_complete: Callable[[], None] = lambda: None) -> None:
        self.messages: deque[Message] = deque()
        self.current = Message(0.0, is_complete=True)
        self._on_complete = on_complete

    def on_message_begin(self) -> None:
        self.current = Message(time.monotonic())
        self.messages.append(self.current)

    def on_header(self, name: bytes, value: bytes) -> None:
        if len(self.current.headers) < HEADERS_MAX:
            self.current.headers[name.lower()] = value.rstrip()

    def on_body(self, data: bytes) -> None:
        if len(self.current.body) < BODY_BYTES_MAX:
            self.current.body += data

    def on_message_complete(self) -> None:
        self.current.is_complete = True
        self._on_complete()


class _Client(asyncio.Protocol):
    """A connection from the application."""

    transport: asyncio.Transport

    def __init__(self, balancer: Balancer) -> None:
        self._balancer = balancer
        self._requests, self._responses = _Reader(), _Reader(self._on_response)
        self._request_parser = httptools.HttpRequestParser(self._requests)
        self._response_parser = httptools.HttpResponseParser(self._responses)
        self._is_readable = self._is_reusable = True
        # Whether the rest of a request is being discarded, because the router has rejected it and disconnected.
        self._is_draining = False
        self._router: asyncio.Transport | None = None
        self._connecting: asyncio.Task[None] | None = None
        self._unsent = bytearray()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._parse(self._request_parser, data)
        if self._is_draining:
            self.router_lost()
        elif self._router is not None:
            self._router.write(data)
        else:
            self._unsent += data
            if len(self._unsent) > BODY_BYTES_MAX:
                self.transport.pause_reading()
            self._connecting = self._connecting or asyncio.create_task(self._connect())

    def connection_lost(self, _error: Exception | None) -> None:
        self._end(ABANDONED)

    def pause_writing(self) -> None:
        if self._router is not None:
            self._router.pause_reading()

    def resume_writing(self) -> None:
        if self._router is not None:
            self._router.resume_reading()

    async def _connect(self) -> None:
        """Connect to the next router that accepts."""
        loop, balancer = asyncio.get_running_loop(), self._balancer
        balancer.routers.rotate()
        for address in list(balancer.routers):
            with suppress(OSError):
                await loop.create_connection(lambda: _Router(self), *address, ssl=balancer.router_tls)
                return
        self._end(NO_ROUTER)

    def router_connected(self, router: asyncio.Transport) -> None:
        self._router, self._connecting = router, None
        if self.transport.is_closing():
            router.abort()
            return
        self.transport.resume_reading()
        router.write(bytes(self._unsent))
        self._unsent.clear()

    def router_sent(self, data: bytes) -> None:
        if not self.transport.is_closing():
            self.transport.write(data)
            self._parse(self._response_parser, data)

    def router_lost(self) -> None:
        is_idle = self._is_readable and not self._requests.messages
        if is_idle and not self._requests.current.is_complete:
            # Closing now would reset the connection, and the application would never read the response.
            self._is_draining = True
            self.transport.resume_reading()
        elif self._is_draining or not (is_idle and self._is_reusable):
            self._end(CONNECTION_LOST)
        self._router = None

    def _on_response(self) -> None:
        response = self._responses.messages.pop()
        response.status = self._response_parser.get_status_code()
        self._is_reusable = self._response_parser.should_keep_alive()
        if response.status >= 200 and self._requests.messages:
            self._balancer.record(self._requests.messages.popleft(), response)

    def _parse(self, parser: httptools.HttpRequestParser | httptools.HttpResponseParser, data: bytes) -> None:
        try:
            if self._is_readable:
                parser.feed_data(data)
        except httptools.HttpParserError, httptools.HttpParserUpgrade:
            self._is_readable = False
            self._balancer.unreadable_connections += 1
            self._requests.messages.clear()

    def _end(self, reason: str) -> None:
        """Record the requests in flight as failed, and close both connections."""
        while self._requests.messages:
            request = self._requests.messages.popleft()
            self._balancer.record(request, reason, was_sent=request.is_complete and self._router is not None)
        self.transport.close()
        if self._connecting is not None:
            self._connecting.cancel()
        if self._router is not None:
            self._router.abort()


class _Router(asyncio.Protocol):
    """The connection to a router on behalf of one client."""

    def __init__(self, client: _Client) -> None:
        self._client = client
        self._is_connected = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._is_connected = True
        self._client.router_connected(cast(asyncio.Transport, transport))

    def data_received(self, data: bytes) -> None:
        self._client.router_sent(data)

    def connection_lost(self, _error: Exception | None) -> None:
        # This is also called after a failed TLS handshake, when the next router is tried.
        if self._is_connected:
            self._client.router_lost()

    def pause_writing(self) -> None:
        self._client.transport.pause_reading()

    def resume_writing(self) -> None:
        self._client.transport.resume_reading()
