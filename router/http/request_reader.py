"""Parses a connection's bytes into requests with httptools, for the input that the fast paths do not accept.

Invariant: the memory that a client can make the router hold is bounded by router.limits. A request that exceeds a limit
is rejected before more of it is read.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import httptools

from access.signing import normalized_path
from router import limits
from router.http import headers, refusals
from router.http.authorization import parse_scope
from router.http.exchange import Exchange
from router.http.responses import error_body
from router.http.special import exchange_for

if TYPE_CHECKING:
    from router.http.protocol import HttpConnection


class _Refused(Exception):
    """Raised in a callback to stop the parser after a request was rejected."""


class RequestReader:
    __slots__ = (
        "_connection",
        "_content_length",
        "_counts_unverified",
        "_has_advanced",
        "_head_bytes",
        "_header_count",
        "_is_repeating_head",
        "_parser",
        "_server",
        "began_s",
        "current",
        "head",
        "path",
        "raw_headers",
        "reading_head",
    )

    def __init__(self, connection: HttpConnection) -> None:
        self._connection = connection
        self._server = connection.server
        self._parser: httptools.HttpRequestParser | None = httptools.HttpRequestParser(self)
        # The request whose body is being received.
        self.current: Exchange | None = None
        self.path = b""
        self.head: headers.Head = {}
        self.raw_headers: headers.RawHeaders = []
        # Set while the head is reparsed without Upgrade. `raw_headers` then keeps the headers that the client signed.
        self._is_repeating_head = False
        # Whether the body being received counts against limits.UNVERIFIED_BYTES_BUFFERED_MAX.
        self._counts_unverified = False
        self._head_bytes = self._header_count = self._content_length = 0
        self.reading_head = False
        # Whether the current slice has started a request, completed its headers or delivered part of a body.
        self._has_advanced = False
        # The coarse time (`HttpServer.now_s`) of the first byte of the latest request.
        self.began_s = 0.0

    def close(self) -> None:
        self.discard_current()
        # Break the reference cycles, or every closed connection would wait for the cycle collector.
        self._parser = None
        del self._connection

    @property
    def body_bytes_left(self) -> int:
        """The bytes still to come of a partly received body, according to Content-Length. Otherwise 0."""
        current = self.current
        if current is None or current.parts is None:
            return 0
        return max(0, self._content_length - current.parts_bytes)

    def feed(self, data: bytes) -> None:
        """Parse `data`, and pass each complete request to the connection immediately."""
        parser = self._parser
        if parser is None or self._connection.is_ending:
            return
        self._has_advanced = False
        after_upgrade = None
        try:
            parser.feed_data(data)
        except httptools.HttpParserUpgrade as stopped:
            # Feed the rest after this block, or this exception would become the context of the parser's next error.
            after_upgrade = data[stopped.args[0] :]
        except httptools.HttpParserError as error:
            cause = error.__context__
            if cause is None:
                self._connection.malformed(data)
            elif not isinstance(cause, _Refused):
                self._connection.fail(cause)
        if after_upgrade is not None:
            self._ignore_upgrade(parser, after_upgrade)
        elif not self._has_advanced and (self.reading_head or self.current is not None):
            # The parser buffers a partial header or trailer without a limit, so count it here. The slice in which it
            # started is not counted: its size is bounded, and it may contain complete earlier requests.
            self._head_bytes += len(data)
            if self._head_bytes > limits.HEADER_BYTES_MAX:
                self._connection.refuse(431, refusals.HEADERS_TOO_LARGE)

    def _ignore_upgrade(self, parser: httptools.HttpRequestParser, rest: bytes) -> None:
        """Continue in HTTP/1.1 after an Upgrade header, as RFC 9110 7.8 allows. After CONNECT, close instead.

        httptools stops after the headers, but Java's HttpClient offers h2c on its first POST, which has a body. So a
        new parser is fed the headers again without Upgrade, followed by the rest.
        """
        if headers.UPGRADE not in self.head or self._connection.is_ending or parser.get_method() == b"CONNECT":
            self._connection.close_after_responses()
            return
        self._parser = httptools.HttpRequestParser(self)
        self._is_repeating_head = True
        self.feed(headers.head_without_upgrade(parser.get_method(), self.path, self.head) + rest)

    def on_message_begin(self) -> None:
        if self._connection.is_ending:
            raise _Refused
        self.current = None
        self.path = b""
        self.head = {}
        if not self._is_repeating_head:
            self.raw_headers = []
        self._content_length = self._head_bytes = self._header_count = 0
        self.reading_head = self._has_advanced = True
        self.began_s = self._server.now_s

    def on_url(self, url: bytes) -> None:
        self.path += url
        if len(self.path) > limits.URL_BYTES_MAX:
            self._stop(431, refusals.HEADERS_TOO_LARGE)

    def on_header(self, name: bytes, value: bytes) -> None:
        """Handle a header, or a trailer of a chunked body."""
        self._header_count += 1
        # Check each value, because `feed` counts only the headers that span several slices.
        if self._header_count > limits.HEADERS_MAX or len(value) > limits.HEADER_BYTES_MAX:
            self._stop(431, refusals.HEADERS_TOO_LARGE)
        if not self.reading_head:
            return
        if (self._server.checks_signatures or self._server.keeps_heads) and not self._is_repeating_head:
            self.raw_headers.append((name, value))
        kind = headers.KINDS.get(name.lower())
        if kind is not None:
            head = self.head
            # A list header may be split across several lines (RFC 9110 5.2).
            head[kind] = head[kind] + b", " + value if kind in headers.LISTS and kind in head else value

    def on_headers_complete(self) -> None:
        """Create the exchange, and reject an oversized or unauthenticated request before its body is read."""
        parser = self._parser
        assert parser is not None, "the parser calls back only while it exists"
        self.reading_head = self._is_repeating_head = False
        self._has_advanced, self._head_bytes = True, 0
        if self.path != b"/":
            # A signature covers the normalized path, so that is the one to route by.
            path, mark, query = self.path.decode("latin-1").partition("?")
            self.path = f"{normalized_path(path)}{mark}{query}".encode("latin-1")
        head = self.head
        current = self.current = exchange_for(self._connection, head)
        current.target = head.get(headers.TARGET, b"")
        if self._server.keeps_heads:
            current.head = b"".join([b"\n%b: %b" % header for header in self.raw_headers])
        scope = parse_scope(head.get(headers.AUTHORIZATION, b""))
        current.region = self._server.shared_region or scope.region
        current.caller = self._server.initial_caller(scope.access_key)
        current.keep_alive = parser.should_keep_alive()
        current.expects_continue = head.get(headers.EXPECT, b"").lower() == b"100-continue"
        connection = self._connection
        connection.host = head.get(headers.HOST, connection.host)
        length = head.get(headers.CONTENT_LENGTH, b"0")
        self._content_length = int(length) if len(length) < 20 and length.isdigit() else 1 << 62
        if headers.UPGRADE in head and self._upgrade_stops_parser():
            return  # the request is parsed again, see _ignore_upgrade
        if self._content_length > self._server.body_bytes_max:
            self._stop(413, refusals.BODY_TOO_LARGE)
        authenticator = connection.authenticator
        self._counts_unverified = authenticator is not None and not connection.is_verified
        is_large = self._content_length > limits.UNSIGNED_BODY_BYTES_MAX or headers.TRANSFER_ENCODING in head
        if authenticator is not None and is_large:
            error = authenticator.check_head(current.target, parser.get_method(), self.path, self.raw_headers)
            if error is not None:
                self._stop(error.status, error_body(error))
        if current.expects_continue and not self._connection.busy:
            self._connection.write_continue(current)

    def on_body(self, data: bytes) -> None:
        """Buffer a piece of the body, within the limits for one body and for all bodies together."""
        current = self.current
        if current is None:
            return
        self._has_advanced, self._head_bytes = True, 0
        size = len(data)
        if current.parts is None:
            if size == self._content_length:
                current.body = data
                return
            current.parts = []
        current.parts_bytes += size
        self._server.body_bytes_buffered += size
        if self._counts_unverified:
            self._server.unverified_bytes_buffered += size
            if self._server.unverified_bytes_buffered > self._server.unverified_bytes_buffered_max:
                self._stop(503, refusals.BUSY)
        if current.parts_bytes > self._server.body_bytes_max:
            self._stop(413, refusals.BODY_TOO_LARGE)
        if self._server.body_bytes_buffered > self._server.body_bytes_buffered_max:
            self._stop(503, refusals.BUSY)
        # Tiny chunks would take many times their size as separate objects.
        if current.parts and len(current.parts[-1]) + size <= limits.FEED_BYTES_MAX:
            current.parts[-1] += data
        else:
            current.parts.append(data)

    def on_message_complete(self) -> None:
        current = self.current
        if current is None or self._connection.is_ending:
            return
        if headers.UPGRADE in self.head and self._upgrade_stops_parser():
            self.current = None
            return
        if current.parts is not None:
            current.body = b"".join(current.parts)
            self.discard_current()
        self.current = None
        parser = self._parser
        assert parser is not None, "the parser calls back only while it exists"
        self._connection.request_received(current, parser.get_method())

    def _upgrade_stops_parser(self) -> bool:
        parser = self._parser
        return parser is not None and bool(parser.should_upgrade()) and parser.get_method() != b"CONNECT"

    def _stop(self, status: int, body: bytes) -> None:
        """Reject the request from inside a parser callback."""
        self._connection.refuse(status, body)
        raise _Refused

    def discard_current(self) -> None:
        """Drop the partly received request, and release its buffered body bytes."""
        current = self.current
        if current is not None and current.parts is not None:
            self._server.body_bytes_buffered -= current.parts_bytes
            if self._counts_unverified:
                self._server.unverified_bytes_buffered -= current.parts_bytes
            current.parts = None
            current.parts_bytes = 0
        self.current = None
