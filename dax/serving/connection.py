"""One client connection, which runs one request at a time and replies in order.

Invariant: nothing that a client sends affects another connection, and dax.serving.limits bounds the memory it can use.
A connection ends with FIN, not a reset, because the Python client retries only after a FIN.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Final, cast

from dax.protocol.error_replies import unknown_method_reply
from dax.protocol.errors import ProtocolError, UnknownMethodError
from dax.protocol.limits import REQUEST_BYTES_MAX, SCAN_STEP_ITEMS, UNAUTHENTICATED_BYTES_MAX
from dax.protocol.methods import Method
from dax.protocol.reader import Frame, RequestReader
from dax.protocol.session import authorization_of, user_agent_of
from dax.serving.hits import HitPath
from dax.serving.limits import (
    FRAMES_PER_TURN_MAX,
    READ_AHEAD_BYTES_MAX,
    REFUSED_CONNECTIONS_MAX,
    WRITE_BUFFER_BYTES_HIGH,
)
from dax.serving.permissions import Client
from dax.serving.responder import Response, malformed
from dax.serving.server import DaxServer, DropReason
from dynamo.errors import DynamoError, service_unavailable
from runtime.memory import LARGE_BYTES_MIN

_FULL: Final = "This cache node has too many connections (limits.connections_max)"
_NO_MEMORY: Final = "This cache node is receiving too many large requests. The request had no effect"


class _Timer:
    """Calls `expired` once, unless it is stopped in time."""

    def __init__(self) -> None:
        self._handle: asyncio.TimerHandle | None = None

    def start(self, seconds: float, expired: Callable[[], None]) -> None:
        """Start the timer, unless it has already been started."""
        if self._handle is None:
            self._handle = asyncio.get_running_loop().call_later(seconds, expired)

    def stop(self) -> None:
        if self._handle is not None:
            self._handle.cancel()
            self._handle = None


def _ip_of(transport: asyncio.BaseTransport, name: str) -> str:
    address = transport.get_extra_info(name)
    return str(address[0]) if address else ""


class DaxConnection(asyncio.Protocol):
    """A client connection. It is untrusted until it sends hello and, if there is an access file, a valid signature."""

    def __init__(self, server: DaxServer) -> None:
        self._server = server
        self._now_s = server.clock.monotonic
        self._get_item_latency = server.responder.get_item_latency
        self._reader = RequestReader(bytes_max=UNAUTHENTICATED_BYTES_MAX)
        self._has_hello = False
        self._is_unauthenticated = True
        # Nothing is buffered, running or unread, so the next read starts a request that may be answered at once.
        self._is_idle = False
        self._is_running = False
        self._is_writing_paused = False
        self._is_reading_paused = False
        self._has_eof = False
        self._is_draining = False
        # No further request is read.
        self._is_ending = False
        self._is_lost = False
        self._running_bytes = 0
        self._unread_bytes = 0
        # What this connection has taken from the server's budget.
        self._held_bytes = 0
        self._handshake_timer, self._request_timer, self._reply_timer = _Timer(), _Timer(), _Timer()
        self._linger_timer, self._closing_timer, self._next_turn = _Timer(), _Timer(), _Timer()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        server = self._server
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(high=WRITE_BUFFER_BYTES_HIGH)
        self._local_ip = _ip_of(transport, "sockname")
        self._client = Client(server.permissions, _ip_of(transport, "peername"), server.shared_region)
        self.hits = HitPath(server.caches, server.copy, partial(server.responder.permit_hits, self._client))
        if server.admit(self):
            self._handshake_timer.start(server.timeouts.hello_s, self._time_out)
        elif len(server.refused) < REFUSED_CONNECTIONS_MAX:
            server.refused.add(self)
            self._end_with(self._error_reply(service_unavailable(_FULL)))
        else:
            self.abort()

    def data_received(self, data: bytes) -> None:
        """Serve a cache hit directly from the bytes if the connection is idle, or else parse them. Hot path."""
        if self._is_idle and (reply := self.hits.reply_to_bytes(data, self._now_s())) is not None:
            self._send_hit(reply)
        elif self._is_ending:
            self._linger()
        else:
            self._reader.feed(data)
            self._serve()

    def eof_received(self) -> bool:
        """Keep serving the requests already received, except over TLS, which has no half-closed connections."""
        if self._is_ending or not self._transport.can_write_eof():
            return False
        self._has_eof = True
        self._serve()
        return True

    def pause_writing(self) -> None:
        """Stop serving a client that reads its replies too slowly, and drop it if memory is short."""
        self._is_writing_paused, self._is_idle = True, False
        self._unread_bytes = self._transport.get_write_buffer_size()
        self._reply_timer.start(self._server.timeouts.reply_s, self._time_out)
        buffers = self._server.buffers
        if self._count_buffers() >= buffers.bytes_max:
            self._server.count_drop("memory")
            self.abort()

    def resume_writing(self) -> None:
        self._is_writing_paused, self._unread_bytes = False, 0
        self._reply_timer.stop()
        # The transport may be in the middle of a write.
        self._next_turn.start(0, self._serve)

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio's signature
        self._is_lost, self._unread_bytes = True, 0
        self._stop_reading_requests()
        for timer in (self._reply_timer, self._linger_timer, self._closing_timer):
            timer.stop()
        self._serve()

    def drain(self) -> None:
        """Close the connection after the request in progress, because the node is stopping."""
        self._is_draining = True
        self._serve()

    def abort(self) -> None:
        self._stop_reading_requests()
        self._transport.abort()

    def _serve(self) -> None:
        """Process buffered requests, then update the timers and flow control. Called after every event."""
        self._next_turn.stop()
        is_waiting_for_input = False
        try:
            is_waiting_for_input = self._take_frames()
        except ProtocolError as error:
            self._refuse_input(error)
        buffers, held_bytes = self._server.buffers, self._held_bytes
        is_short_of_memory = self._count_buffers() >= buffers.large_bytes_max and self._held_bytes > held_bytes
        buffered_bytes = self._reader.buffered_bytes
        if self._is_ending:
            if self._is_lost and not self._is_running:
                self._server.forget(self)
        elif is_waiting_for_input and is_short_of_memory and buffered_bytes >= LARGE_BYTES_MIN:
            self._drop("memory", self._error_reply(service_unavailable(_NO_MEMORY)))
        elif (is_waiting_for_input and self._has_eof) or (self._is_draining and not self._is_running):
            self._close()
        else:
            self._is_idle = is_waiting_for_input and not buffered_bytes and not self._is_unauthenticated
            self._set_reading_paused(is_paused=not is_waiting_for_input and buffered_bytes >= READ_AHEAD_BYTES_MAX)
            if is_waiting_for_input and buffered_bytes:
                self._request_timer.start(self._server.timeouts.request_s, self._time_out)

    def _take_frames(self) -> bool:
        """Handle complete frames, and return whether the connection is now waiting for input. Raises ProtocolError."""
        for _ in range(FRAMES_PER_TURN_MAX):
            if self._is_running or self._is_writing_paused or self._is_ending or self._is_draining:
                return False
            if (frame := self._reader.next_frame(SCAN_STEP_ITEMS)) is None:
                if self._reader.has_backlog:
                    break
                return True
            self._request_timer.stop()
            self._take(frame)
        self._next_turn.start(0, self._serve)
        return False

    def _take(self, frame: Frame) -> None:
        server, client = self._server, self._client
        if frame.method is Method.HELLO:
            client.user_agent, self._has_hello = user_agent_of(frame), True
            self._handshake_timer.stop()
            if server.permissions is None:
                self._trust()
            else:
                self._handshake_timer.start(server.timeouts.authentication_s, self._time_out)
        elif frame.method is Method.AUTHORIZE_CONNECTION:
            self.hits.forget()
            if client.authorize(authorization_of(frame), self._now_s()):
                self._trust()
            else:
                server.responder.counts.count_authentication_failure(client.refusal().code)
        elif (reply := self.hits.reply(frame, self._now_s())) is not None:
            self._send_hit(reply)
        else:
            self._is_running, self._running_bytes = True, len(frame.payload)
            running = server.tasks.start("dax-request", server.responder.respond(frame, client, self._local_ip))
            running.add_done_callback(self._responded)

    def _send_hit(self, reply: bytes) -> None:
        self._transport.write(reply)
        # Counted without a duration, which would cost another read of the clock.
        self._get_item_latency.observe(0.0)

    def _trust(self) -> None:
        self._is_unauthenticated, self._reader.bytes_max = False, REQUEST_BYTES_MAX
        self._handshake_timer.stop()
        self._server.trust(self)

    def _responded(self, running: asyncio.Task[Response]) -> None:
        self._is_running, self._running_bytes = False, 0
        if running.cancelled() or running.exception() is not None:
            self.abort()
        elif not self._is_ending:
            response = running.result()
            if response.was_malformed:
                self._drop("malformed", response.reply)
            else:
                self._transport.write(response.reply)
        self._serve()

    def _count_buffers(self) -> int:
        """Update this connection's bytes in the server's buffer budget, and return the bytes of all other
        connections.
        """
        buffers, held_bytes = (
            self._server.buffers,
            self._reader.buffered_bytes + self._running_bytes + self._unread_bytes,
        )
        buffers.take(held_bytes - self._held_bytes)
        self._held_bytes = held_bytes
        return buffers.used_bytes - held_bytes

    def _set_reading_paused(self, *, is_paused: bool) -> None:
        if is_paused != self._is_reading_paused and not self._has_eof and not self._transport.is_closing():
            self._is_reading_paused = is_paused
            if is_paused:
                self._transport.pause_reading()
            else:
                self._transport.resume_reading()

    def _error_reply(self, error: DynamoError) -> bytes:
        return self._server.responder.error_reply(error, self._client)

    def _refuse_input(self, error: ProtocolError) -> None:
        if not self._has_hello:
            self._drop("malformed", b"")
        elif isinstance(error, UnknownMethodError):
            self._drop("malformed", unknown_method_reply(error))
        else:
            # An unauthenticated request may be too large only because the client's signature was rejected.
            self._drop(
                "malformed", self._error_reply(self._client.refusal() if self._is_unauthenticated else malformed(error))
            )

    def _drop(self, reason: DropReason, last_reply: bytes) -> None:
        self._server.count_drop(reason)
        self._end_with(last_reply)

    def _time_out(self) -> None:
        self._server.count_drop("timeout")
        self.abort()

    def _end_with(self, last_reply: bytes) -> None:
        self._stop_reading_requests()
        self._transport.write(last_reply)
        self._set_reading_paused(is_paused=False)
        self._closing_timer.start(self._server.timeouts.closing_s, self.abort)
        self._linger()

    def _linger(self) -> None:
        self._linger_timer.stop()
        self._linger_timer.start(self._server.timeouts.linger_s, self._close)

    def _close(self) -> None:
        self._stop_reading_requests()
        self._transport.close()
        timeouts = self._server.timeouts
        # Closing waits for the client to read all replies and to confirm a TLS shutdown, which an idle client never
        # does.
        self._closing_timer.start(timeouts.closing_s if self._is_writing_paused else timeouts.linger_s, self.abort)

    def _stop_reading_requests(self) -> None:
        self._is_ending, self._is_idle = True, False
        self._reader = RequestReader()
        self._count_buffers()
        self._handshake_timer.stop()
        self._request_timer.stop()
