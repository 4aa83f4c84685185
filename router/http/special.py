"""Requests whose responses need extra work: compression, CORS headers, or the name of the serving node.

They use a subclass of Exchange, so that ordinary requests pay nothing for these features. Invariant: the features apply
to every response, including errors.
"""

import math
import re
from functools import partial
from typing import TYPE_CHECKING, Final

from router import limits
from router.http import headers, responses
from router.http.codings import compress, response_coding
from router.http.exchange import Exchange
from runtime import origins
from runtime.logs import get_logger

if TYPE_CHECKING:
    from router.http.protocol import HttpConnection

log = get_logger()

_REFUSAL_LOG_INTERVAL_S: Final = 10.0
# As with DynamoDB. OriginCheck has already refused the pages that are not allowed.
_ORIGIN_LINES: Final = b"Access-Control-Allow-Origin: *\r\nAccess-Control-Expose-Headers: x-amzn-RequestId, Date\r\n"
_PREFLIGHT_LINES: Final = (
    b"Access-Control-Allow-Methods: %b\r\nAccess-Control-Allow-Headers: %b\r\nAccess-Control-Max-Age: 172800\r\n"
)
# These values are echoed in the response, so they must not contain a line break.
_is_list = re.compile(rb"[!-~ \t]*").fullmatch


class OriginCheck:
    """Refuses the requests of web pages that are neither on this machine nor `allowed`."""

    def __init__(self, allowed: tuple[str, ...]) -> None:
        self._allowed = allowed
        self._logged_at_s = -math.inf

    def refusal(self, origin: bytes, now_s: float) -> str | None:
        """Return why a request is refused, if it is. Also log it, because browsers hide the response."""
        reason = origins.refusal(origin.decode("latin-1"), self._allowed)
        if reason is not None and now_s >= self._logged_at_s + _REFUSAL_LOG_INTERVAL_S:
            self._logged_at_s = now_s
            log.warning("origin_refused", reason=reason)
        return reason


def exchange_for(connection: HttpConnection, head: headers.Head) -> Exchange:
    """Return a SpecialExchange if these request headers call for one, otherwise a plain Exchange."""
    if max(head, default=0) < headers.CONTENT_ENCODING:
        return Exchange(connection)
    is_traced = head.get(headers.TRACE) == b"1"
    coding = response_coding(head.get(headers.ACCEPT_ENCODING, b""))
    if not is_traced and not coding and headers.ORIGIN not in head:
        return Exchange(connection)
    return SpecialExchange(connection, _lines(head), is_traced=is_traced, coding=coding)


def _lines(head: headers.Head) -> bytes:
    if headers.ORIGIN not in head:
        return b""
    method, names = head.get(headers.CORS_METHOD, b""), head.get(headers.CORS_HEADERS, b"")
    if not method or not _is_list(method + names):
        return _ORIGIN_LINES
    return _ORIGIN_LINES + _PREFLIGHT_LINES % (method, names)


class SpecialExchange(Exchange):
    """An exchange with compression, CORS or tracing. `lines` are header lines to add to any response."""

    __slots__ = ("_coding", "_is_traced", "_lines")

    def __init__(self, connection: HttpConnection, lines: bytes, *, is_traced: bool, coding: bytes) -> None:
        super().__init__(connection)
        self._lines = lines
        self._is_traced = is_traced
        self._coding = coding

    def succeed(self, body: bytes) -> None:
        self.respond(200, body)

    def respond(
        self,
        status: int,
        body: bytes,
        *,
        content_type: bytes = responses.JSON_TYPE,
        head_only: bool = False,
        headers: bytes = b"",
    ) -> None:
        """Respond with any status and body, compressed if it is large and the client accepts that."""
        if self.has_response:
            return
        self.has_response = True
        server = self.connection.server
        lines = self._lines + headers
        # Look the node up now, because it is known only while its result is being handled.
        if self._is_traced and (served_by := server.served_by(self)):
            lines += b"x-trizone-served-by: %b\r\n" % served_by.encode("latin-1")
        write = partial(server.responses.any, status, keep_alive=self.keep_alive, content_type=content_type)
        coding = self._coding
        if coding and len(body) > limits.UNCOMPRESSED_RESPONSE_BYTES_MAX and not head_only:
            coded_lines = lines + b"Content-Encoding: %b\r\n" % coding
            if len(body) <= limits.CODED_ON_LOOP_BYTES_MAX:
                self._send(write(compress(body, coding), headers=coded_lines))
                return
            if server.offload.run(lambda: write(compress(body, coding), headers=coded_lines), self._compressed):
                return
            # The compression thread's queue is full, so send the response uncompressed.
        response = write(body, headers=lines)
        self._send(responses.without_body(response) if head_only else response)

    def _compressed(self, result: bytes | Exception) -> None:
        if isinstance(result, Exception):
            log.error("answer_not_packed", exc_info=result)
            self.connection.abort()
            return
        self._send(result)

    def _send(self, response: bytes) -> None:
        self.encoded = response
        self.connection.server.send(self)
