"""Parses a connection's bytes into requests with httptools, for the input that the fast paths do not accept.

httptools parses only the head, because it skips the body of a request that offers an upgrade, as Java's first one does,
and rejects chunks with whitespace that a server must accept.

Invariant: the memory that a client can make the router hold is bounded by router.limits. A request that exceeds a limit
is rejected before more of it is read.
"""

from typing import TYPE_CHECKING, NoReturn

import httptools

from access.signing import normalized_path
from dynamo.errors import DynamoError
from router import limits
from router.http import headers, http2, refusals
from router.http.authorization import parse_scope
from router.http.exchange import Exchange
from router.http.responses import error_body
from router.http.special import exchange_for
from runtime.http_syntax import ChunkDecoder, FramingTooLong, MalformedChunk, is_chunked, split_target

if TYPE_CHECKING:
    from router.http.protocol import HttpConnection


class _Refused(Exception):
    """Stops the parsing after a request was rejected."""


class RequestReader:
    __slots__ = (
        "_chunks",
        "_connection",
        "_content_length",
        "_counts_unverified",
        "_head_bytes",
        "_header_count",
        "_method",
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
        # Exists only while a head is being received.
        self._parser: httptools.HttpRequestParser | None = None
        # The request whose body is being received.
        self.current: Exchange | None = None
        self._chunks: ChunkDecoder | None = None
        self.path = self._method = b""
        self.head: headers.Head = {}
        self.raw_headers: headers.RawHeaders = []
        # Whether the body being received counts against limits.UNVERIFIED_BYTES_BUFFERED_MAX.
        self._counts_unverified = False
        self._head_bytes = self._header_count = self._content_length = 0
        self.reading_head = False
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
        try:
            while data and not self._connection.is_ending:
                data = self._read_head(data) if self.current is None else self._read_body(self.current, data)
        except _Refused:
            self._parser = None
        except Exception as error:
            self._parser = None
            self._connection.fail(error)

    def _read_head(self, data: bytes) -> bytes:
        """Parse `data` up to the end of a head, and return the rest."""
        if (parser := self._parser) is None:
            # Empty lines before a request are ignored (RFC 9112, 2.2).
            if not (data := data.lstrip(b"\r\n")):
                return b""
            if data.startswith(http2.PREFACE):
                self._connection.refuse_http2(data)
                return b""
            parser = self._parser = httptools.HttpRequestParser(self)
            # Later minor versions count as HTTP/1.1 (RFC 9110, 2.5). `_begin_body` checks both of these.
            parser.set_dangerous_leniencies(lenient_version=True, lenient_transfer_encoding=True)
            self.path, self.head, self.raw_headers = b"", {}, []
            self._head_bytes = self._header_count = 0
        # The empty line that ends the head may have begun in the previous piece.
        end = data.find(b"\n", 0, 2) + 1 or (found + 3 if (found := data.find(b"\n\r\n")) >= 0 else len(data))
        self._head_bytes += end
        if self._head_bytes > limits.HEADER_BYTES_MAX:
            self._stop(431, refusals.HEADERS_TOO_LARGE)
        try:
            parser.feed_data(data[:end])
        except httptools.HttpParserUpgrade:
            pass  # An offer to upgrade may be ignored (RFC 9110, 7.8).
        except httptools.HttpParserCallbackError as error:
            raise error.__context__ or error from None
        except httptools.HttpParserError:
            self._stop(400, refusals.MALFORMED)
        if (current := self.current) is not None:
            self._parser = None
            self._begin_body(current, parser.get_http_version())
        return data[end:]

    def on_message_begin(self) -> None:
        self.reading_head = True
        self.began_s = self._server.now_s

    def on_url(self, url: bytes) -> None:
        self.path += url
        if len(self.path) > limits.URL_BYTES_MAX:
            self._stop(431, refusals.HEADERS_TOO_LARGE)

    def on_header(self, name: bytes, value: bytes) -> None:
        self._header_count += 1
        if self._header_count > limits.HEADERS_MAX:
            self._stop(431, refusals.HEADERS_TOO_LARGE)
        if self._server.checks_signatures or self._server.keeps_heads:
            self.raw_headers.append((name, value))
        kind = headers.KINDS.get(name.lower())
        if kind is not None:
            head, value = self.head, value.rstrip(b" \t")
            # A list header may be split across several lines (RFC 9110 5.2).
            head[kind] = head[kind] + b", " + value if kind in headers.LISTS and kind in head else value

    def on_headers_complete(self) -> None:
        """Create the exchange."""
        parser, head = self._parser, self.head
        assert parser is not None, "the parser calls back only while it exists"
        self.reading_head, self._method = False, parser.get_method()
        if self.path != b"/":
            host, target = split_target(self.path.decode("latin-1"))
            if host:
                head[headers.HOST] = host.encode("latin-1")
            # A signature covers the normalized path, so that is the one to route by.
            path, mark, query = target.partition("?")
            self.path = f"{normalized_path(path)}{mark}{query}".encode("latin-1")
        origin = head.get(headers.ORIGIN)
        if origin is not None and (reason := self._server.origins.refusal(origin, self._server.now_s)) is not None:
            # Without CORS headers, the page cannot read the response either.
            del head[headers.ORIGIN]
            self._stop(403, error_body(DynamoError("AccessDeniedException", reason)))
        current = self.current = exchange_for(self._connection, head)
        current.target = head.get(headers.TARGET, b"")
        if self._server.keeps_heads:
            current.head = b"".join([b"\n%b: %b" % header for header in self.raw_headers])
        scope = parse_scope(head.get(headers.AUTHORIZATION, b""))
        current.region = self._server.shared_region or scope.region
        current.caller = self._server.initial_caller(scope.access_key)
        current.keep_alive = parser.should_keep_alive() and self._method != b"CONNECT"
        self._connection.host = head.get(headers.HOST, self._connection.host)

    def _begin_body(self, current: Exchange, version: str) -> None:
        """Reject a malformed, oversized or unauthenticated request before its body is read."""
        connection, head = self._connection, self.head
        coding = head.get(headers.TRANSFER_ENCODING)
        if version > "2.0" or (coding is not None and (not is_chunked(coding) or headers.CONTENT_LENGTH in head)):
            self._stop(400, refusals.MALFORMED)
        self._chunks = None if coding is None else ChunkDecoder()
        # The parser has checked that this is one number of at most 64 bits.
        self._content_length = int(head.get(headers.CONTENT_LENGTH, b"").lstrip(b"0") or b"0")
        if self._content_length > self._server.body_bytes_max:
            self._stop(413, refusals.BODY_TOO_LARGE)
        authenticator = connection.authenticator
        self._counts_unverified = authenticator is not None and not connection.is_verified
        if authenticator is not None and (coding or self._content_length > limits.UNSIGNED_BODY_BYTES_MAX):
            error = authenticator.check_head(current.target, self._method, self.path, self.raw_headers)
            if error is not None:
                self._stop(error.status, error_body(error))
        current.expects_continue = b"100-continue" in head.get(headers.EXPECT, b"").lower() and version != "1.0"
        if current.expects_continue and not connection.busy:
            connection.write_continue(current)
        if not coding and not self._content_length:
            self._complete(current)

    def _read_body(self, current: Exchange, data: bytes) -> bytes:
        """Buffer `data` up to the end of the body, and return the rest."""
        if (chunks := self._chunks) is None:
            left = self._content_length - current.parts_bytes
            content, rest, is_complete = data[:left], data[left:], len(data) >= left
        else:
            try:
                content, rest = chunks.decode(data)
            except FramingTooLong:
                self._stop(431, refusals.HEADERS_TOO_LARGE)
            except MalformedChunk:
                self._stop(400, refusals.MALFORMED)
            is_complete = chunks.is_complete
        if chunks is None and len(content) == self._content_length:
            current.body = content
        else:
            self._buffer(current, content)
        if is_complete:
            self._complete(current)
        return rest

    def _buffer(self, current: Exchange, data: bytes) -> None:
        """Buffer a piece of the body, within the limits for one body and for all bodies together."""
        size = len(data)
        if current.parts is None:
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
        # Tiny pieces would take many times their size as separate objects.
        if current.parts and len(current.parts[-1]) + size <= limits.FEED_BYTES_MAX:
            current.parts[-1] += data
        else:
            current.parts.append(data)

    def _complete(self, current: Exchange) -> None:
        if current.parts is not None:
            current.body = b"".join(current.parts)
        self.discard_current()
        self._connection.request_received(current, self._method)

    def _stop(self, status: int, body: bytes) -> NoReturn:
        """Reject the request, also from inside a parser callback."""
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
