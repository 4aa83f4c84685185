"""One HTTP/1.1 connection: parses requests, and writes their responses in request order.

Invariants: any input leads to a response or to a closed connection, never to an exception. The memory that a client can
make the router hold is bounded by router.limits.
"""

import asyncio
from functools import partial
from typing import TYPE_CHECKING, cast

from access.callers import Caller
from access.signatures import second_signature_error
from router import limits
from router.http import headers, http2, refusals, responses
from router.http.authentication import Authenticator, is_public
from router.http.authorization import DEFAULT_REGION, scope_of
from router.http.exchange import Exchange
from router.http.fast_path import FastRequest, fast_request
from router.http.request_reader import RequestReader
from router.http.special import exchange_for
from runtime.logs import get_logger

if TYPE_CHECKING:
    from router.http.server import HttpServer

log = get_logger()


class HttpConnection(asyncio.Protocol):
    __slots__ = (
        "_caller",
        "_credential",
        "_held",
        "_linger",
        "_linger_until_s",
        "_queue",
        "_reader",
        "_reading_paused",
        "_region",
        "_transport",
        "_writing_paused",
        "active_at_s",
        "authenticator",
        "host",
        "is_ending",
        "is_verified",
        "opened_at_s",
        "server",
        "stalled_at_s",
    )

    def __init__(self, server: HttpServer) -> None:
        self.server = server
        self._transport: asyncio.Transport | None = None
        self._reader = RequestReader(self)
        # Complete requests whose responses have not been written yet, in request order.
        self._queue: list[Exchange] = []
        self._reading_paused = False
        self._writing_paused = False
        self._held: list[bytes] = []
        # No further request is read, and the connection closes after the queued responses.
        self.is_ending = False
        # Set when a request is rejected before it was fully read. See _close.
        self._linger = False
        self._linger_until_s = 0.0
        # The coarse time (`HttpServer.now_s`) of the last byte received or response sent.
        self.active_at_s = server.now_s
        self.stalled_at_s = 0.0
        # The Host header of the latest request.
        self.host = b""
        # Cached from the latest request, because the next one almost always has the same credential, region and caller.
        self._credential = b""
        self._region = DEFAULT_REGION
        self._caller: Caller = server.initial_caller("")
        # None on a router that checks no signatures.
        self.authenticator: Authenticator | None = None
        # Whether any request on this connection has had a correct signature.
        self.is_verified = False
        self.opened_at_s = server.now_s

    # --- asyncio ------------------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(high=limits.WRITE_BUFFER_BYTES_HIGH)
        if (gate := self.server.gate) is not None:
            peer = transport.get_extra_info("peername")
            self.authenticator = Authenticator(self.server, gate, peer[0] if peer else "", self._verified)
        if not self.server.admit(self):
            self.server.counts.connections_refused += 1
            self._transport.write(self.server.responses.any(503, refusals.BUSY, keep_alive=False))
            self._transport.close()
            self.is_ending = True

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio's signature
        """Release the connection's state. Operations in flight still finish, and their responses are discarded."""
        self._reader.close()
        self._writing_paused = False
        self._queue.clear()
        self._held.clear()
        self._transport = self.authenticator = None
        self.server.remove(self)

    def _verified(self) -> None:
        if not self.is_verified:
            self.is_verified = True
            self.server.mark_verified(self)

    def pause_writing(self) -> None:
        """Stop reading requests, because the client is not reading its responses."""
        self._writing_paused = True
        if self._transport is not None:
            self.server.writing_paused(self, self._transport.get_write_buffer_size())
        self.stalled_at_s = self.server.now_s
        self._pause_reading()

    def resume_writing(self) -> None:
        self._writing_paused = False
        self.server.writing_resumed(self)
        self._resume_reading()

    def eof_received(self) -> bool:
        """Handle the client's half-close. Returns True to stay open for the outstanding responses."""
        # TLS has no half-closed connections.
        if not self._queue or self._transport is None or not self._transport.can_write_eof():
            return False
        self.is_ending = True
        return True

    def data_received(self, data: bytes) -> None:
        """Handle received bytes on a fast path if possible, and otherwise feed them to the parser."""
        self.active_at_s = self.server.now_s
        if self.is_ending:
            return
        if self._reading_paused:
            # A read may already have been in flight when reading was paused.
            self._held.append(data)
            return
        reader = self._reader
        if reader.current is None and not reader.reading_head:
            if not self.server.checks_signatures:
                if (request := fast_request(data, self.server.body_bytes_max)) is not None:
                    self._begin(request, data)
                    return
            elif self._begin_signed(data):
                return
        if rest := self._feed(data):
            self._held.append(rest)

    def _exchange_of(self, request: FastRequest, data: bytes) -> Exchange:
        """Create and queue the exchange for a request from a fast path."""
        # Nearly all clients send `Accept-Encoding: identity`, or no such header.
        if (accepted := request[3]) and accepted != b"identity":
            exchange = exchange_for(self, {headers.ACCEPT_ENCODING: accepted})
        else:
            exchange = Exchange(self)
        exchange.target, _, self.host, _, exchange.body = request
        if self.server.keeps_heads:
            exchange.head = data[: len(data) - len(exchange.body)]
        self._enqueue(exchange)
        return exchange

    def _begin(self, request: FastRequest, data: bytes) -> None:
        exchange, credential = self._exchange_of(request, data), request[1]
        if credential != self._credential:
            scope = scope_of(credential)
            self._credential, self._region = credential, self.server.shared_region or scope.region
            self._caller = self.server.initial_caller(scope.access_key)
        exchange.region, exchange.caller = self._region, self._caller
        self.server.handle_operation(exchange)

    def _begin_signed(self, data: bytes) -> bool:
        """Start the request in `data` if it is signed like the previous one. Returns whether it was handled."""
        authenticator = self.authenticator
        if authenticator is None or (signer := authenticator.signer) is None:
            return False
        if (request := authenticator.fast_request(data)) is None:
            return False
        exchange = self._exchange_of(request, data)
        exchange.region, exchange.caller = signer.region, signer.caller
        if self.server.is_within_rate(exchange, "dynamodb"):
            self.server.handle_operation(exchange)
        return True

    def fail(self, error: BaseException) -> None:
        """Handle a bug in the reader: respond with 500 and close this connection. The process continues."""
        log.error("http_callback_failed", exc_info=error)
        self.refuse(500, refusals.FAILED)

    def _enqueue(self, exchange: Exchange) -> None:
        self._queue.append(exchange)
        if len(self._queue) >= limits.PIPELINED_REQUESTS_MAX:
            self._pause_reading()

    def _feed(self, data: bytes) -> bytes:
        """Feed `data` to the parser, and return the part that is left over if reading gets paused.

        The data is fed in slices, or one large read of tiny requests would start thousands of operations despite
        limits.PIPELINED_REQUESTS_MAX. A body is fed in one slice, because joining thousands of pieces would stall the
        event loop.
        """
        reader = self._reader
        begin = 0
        while begin < len(data):
            if self._reading_paused:
                return data[begin:]
            end = begin + max(limits.FEED_BYTES_MAX, reader.body_bytes_left)
            reader.feed(data[begin:end])
            begin = end
        return b""

    def refuse_http2(self, data: bytes) -> None:
        """Reject `data`, which starts with the HTTP/2 preface, with an HTTP/2 response."""
        if self._queue or self._transport is None:
            self.refuse(400, refusals.MALFORMED)
            return
        refusal = http2.Refusal(self, self._transport, self.server.sdk_address)
        self._transport.set_protocol(refusal)
        refusal.data_received(data[len(http2.PREFACE) :])

    def write_continue(self, current: Exchange) -> None:
        """Send `100 Continue`. Call only with no response outstanding, or the client would misattribute it."""
        current.expects_continue = False
        if self._transport is not None:
            self._transport.write(responses.CONTINUE)

    # --- requests -----------------------------------------------------------------------------------------------

    def request_received(self, exchange: Exchange, method: bytes) -> None:
        """Authenticate, decompress and route a complete request from the parser."""
        if not exchange.keep_alive:
            self.is_ending = True
        self._enqueue(exchange)
        path, head = self._reader.path, self._reader.head
        if not self.server.checks_signatures:
            self._decode(exchange, method, path, head)
        elif is_public(method, path):
            self._serve_public(exchange, method, path, head)
        elif self.authenticator is not None:
            proceed = partial(self._decode, exchange, method, path, head)
            self.authenticator.authenticate(exchange, method, path, self._reader.raw_headers, proceed)

    def _decode(self, exchange: Exchange, method: bytes, path: bytes, head: headers.Head) -> None:
        if method in (b"POST", b"PUT") and (coding := head.get(headers.CONTENT_ENCODING)):
            self.server.decompress(exchange, coding, partial(self._route, exchange, method, path, head))
        else:
            self._route(exchange, method, path, head)

    def _route(self, exchange: Exchange, method: bytes, path: bytes, head: headers.Head) -> None:
        server = self.server
        if path != b"/" and server.rest is not None and server.rest(exchange, method, path):
            return
        if path.startswith(b"/?") and method in (b"GET", b"POST") and server.serve_query(exchange, path[2:]):
            return
        if method != b"POST":
            self._serve_public(exchange, method, path, head)
        elif path != b"/" and headers.AUTHORIZATION in head and (error := second_signature_error(path)):
            exchange.respond(400, responses.error_body(error))
        elif path == b"/" or path.startswith(b"/?"):
            server.handle_operation(exchange)
        else:
            exchange.respond(404, refusals.METHOD_NOT_ALLOWED)

    def _serve_public(self, exchange: Exchange, method: bytes, path: bytes, head: headers.Head) -> None:
        if method in (b"GET", b"HEAD"):
            head_only = method == b"HEAD"
            if not self.server.serve_health(exchange, path, head_only=head_only):
                exchange.respond(404, refusals.METHOD_NOT_ALLOWED, head_only=head_only)
        elif method == b"OPTIONS" and (headers.ORIGIN in head or path == b"*"):
            exchange.respond(200, b"")
        else:
            exchange.respond(405, refusals.METHOD_NOT_ALLOWED, headers=b"Allow: GET, HEAD, POST\r\n")

    def flush(self) -> None:
        """Write all responses that are ready at the front of the queue, in a single write."""
        transport = self._transport
        queue = self._queue
        if transport is None or not queue:
            return
        first = queue[0].encoded
        if first is None:
            return
        queue.pop(0)
        if not queue:
            transport.write(first)
        else:
            ready = [first]
            while queue and (encoded := queue[0].encoded) is not None:
                ready.append(encoded)
                queue.pop(0)
            transport.write(b"".join(ready))
        self.active_at_s = self.server.now_s
        if queue:
            return
        if self.is_ending:
            self._close()
        else:
            if self._reader.current is not None and self._reader.current.expects_continue:
                self.write_continue(self._reader.current)
            if self._reading_paused and not self._writing_paused:
                self._resume_reading()

    # --- rejecting, pausing, closing -------------------------------------------------------------------------------

    def refuse(self, status: int, body: bytes) -> None:
        """Queue an error response behind the outstanding ones, ignore further input, and then close."""
        if self.is_ending:
            return
        self._reader.discard_current()
        self._reader.reading_head = False
        self.is_ending = True
        self._linger = True
        exchange = exchange_for(self, self._reader.head)
        exchange.keep_alive = False
        self.server.counts.refuse(status)
        self._queue.append(exchange)
        exchange.respond(status, body)

    def close_after_responses(self) -> None:
        """Read no further requests, and close once all responses have been written."""
        self.is_ending = True
        if not self._queue:
            self._close()

    def _close(self) -> None:
        transport = self._transport
        if transport is None:
            return
        if self._linger and not self._linger_until_s:
            self._linger_until_s = self.server.now_s + limits.LINGER_MS_MAX / 1000
            # The request was rejected before it was fully read. Keep reading and discarding until the client has seen
            # the response. `sweep` then closes the connection.
            if transport.can_write_eof():
                transport.write_eof()
        else:
            transport.close()
            if not transport.can_write_eof():
                self.server.closing_tls(self._stop_waiting)

    def _stop_waiting(self) -> None:
        if self._writing_paused:
            self.server.closing_tls(self._stop_waiting)
        else:
            self.abort()

    def _pause_reading(self) -> None:
        if not self._reading_paused and self._transport is not None:
            self._reading_paused = True
            # The transport is still paused while `_resume_reading` feeds the held data.
            if self._transport.is_reading():
                self._transport.pause_reading()

    def _resume_reading(self) -> None:
        if not self._reading_paused or len(self._queue) >= limits.PIPELINED_REQUESTS_MAX:
            return
        self._reading_paused = False
        held, self._held = self._held, []
        for position, data in enumerate(held):
            if self.is_ending:
                break
            if rest := data if self._reading_paused else self._feed(data):
                self._held = [rest, *held[position + 1 :]]
                return
        if not self._reading_paused and self._transport is not None and not self._transport.is_closing():
            self._transport.resume_reading()

    # --- called by the server -----------------------------------------------------------------------------------

    def sweep(self, now_s: float) -> None:
        """Enforce the connection's timeouts. Called once per sweep interval."""
        transport = self._transport
        if transport is None:
            return
        quiet_ms = (now_s - self.active_at_s) * 1000
        if self._linger_until_s:
            if now_s >= self._linger_until_s:
                transport.abort()
        elif self._is_overdue(now_s):
            transport.abort()
        elif self._writing_paused:
            if (now_s - self.stalled_at_s) * 1000 > limits.WRITE_STALL_MS_MAX:
                transport.abort()
        elif self._queue:
            return  # the operation's own deadline applies
        elif self._reader.reading_head or self._reader.current is not None:
            reading_ms = (now_s - self._reader.began_s) * 1000
            if self._reader.reading_head:
                late = reading_ms > limits.HEADER_READ_MS_MAX
            else:
                late = quiet_ms > limits.BODY_IDLE_MS_MAX or reading_ms > limits.REQUEST_READ_MS_MAX
            if late:
                self.refuse(408, refusals.TIMED_OUT)
        elif quiet_ms > limits.KEEP_ALIVE_IDLE_MS_MAX:
            transport.close()

    def _is_overdue(self, now_s: float) -> bool:
        """Whether the connection has failed to send a correct signature in time."""
        is_unverified = self.authenticator is not None and not self.is_verified
        return is_unverified and (now_s - self.opened_at_s) * 1000 > limits.UNVERIFIED_MS_MAX

    def drain(self) -> None:
        """Finish the requests received so far and then close, because the router is stopping."""
        if self._queue:
            # Send `Connection: close`, or the client would send its next request into a closing connection.
            self._queue[-1].keep_alive = False
        self.close_after_responses()

    def abort(self) -> None:
        self._queue.clear()
        if self._transport is not None:
            self._transport.abort()

    @property
    def reading(self) -> Exchange | None:
        return self._reader.current

    @property
    def busy(self) -> bool:
        return bool(self._queue)
