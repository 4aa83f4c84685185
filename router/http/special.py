"""Requests that ask something of their answer: compression, to be read by web pages, or who served them.

Made by router.http.protocol instead of an Exchange, so that all others pay nothing for it. Invariant: every answer has
what was asked for, an error too.
"""

from __future__ import annotations

import re
from functools import partial
from typing import TYPE_CHECKING, Final

from router import limits
from router.http import answers, headers
from router.http.codings import compress, response_coding
from router.http.exchange import Exchange
from runtime.logs import get_logger

if TYPE_CHECKING:
    from router.http.protocol import HttpConnection

log = get_logger()

# Any page may read the answers, as with the service: who may call is a matter of signatures, not of origins.
_ORIGIN_LINES: Final = b"Access-Control-Allow-Origin: *\r\nAccess-Control-Expose-Headers: x-amzn-RequestId, Date\r\n"
_PREFLIGHT_LINES: Final = (
    b"Access-Control-Allow-Methods: %b\r\nAccess-Control-Allow-Headers: %b\r\nAccess-Control-Max-Age: 172800\r\n"
)
# Names with commas: what is sent back must not be able to end its line.
_is_list = re.compile(rb"[!-~ \t]*").fullmatch


def exchange_for(connection: HttpConnection, head: headers.Head) -> Exchange:
    """The exchange of a request with this head."""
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
    """One such request and its answer. `lines`: headers that every answer to it has."""

    __slots__ = ("_coding", "_is_traced", "_lines")

    def __init__(self, connection: HttpConnection, lines: bytes, *, is_traced: bool, coding: bytes) -> None:
        super().__init__(connection)
        self._lines = lines
        self._is_traced = is_traced
        self._coding = coding

    def succeed(self, body: bytes) -> None:
        """Answer 200 with this JSON."""
        self.respond(200, body)

    def respond(
        self,
        status: int,
        body: bytes,
        *,
        content_type: bytes = answers.JSON_TYPE,
        head_only: bool = False,
        headers: bytes = b"",
    ) -> None:
        """Answer with any status and body. `headers` are further lines, each with its CRLF."""
        if self.is_answered:
            return
        self.is_answered = True
        server = self.connection.server
        lines = self._lines + headers
        # Now, while the verdict is handled: later nobody knows whose it was.
        if self._is_traced and (served_by := server.served_by(self)):
            lines += b"x-trizone-served-by: %b\r\n" % served_by.encode("latin-1")
        write = partial(server.answers.any, status, keep_alive=self.keep_alive, content_type=content_type)
        coding = self._coding
        if coding and len(body) > limits.UNCOMPRESSED_RESPONSE_BYTES_MAX and not head_only:
            packed_lines = lines + b"Content-Encoding: %b\r\n" % coding
            if len(body) <= limits.CODED_ON_LOOP_BYTES_MAX:
                self._leave(write(compress(body, coding), headers=packed_lines))
                return
            if server.offload.run(lambda: write(compress(body, coding), headers=packed_lines), self._packed):
                return
            # Too many wait to be packed: the answer leaves as it is.
        whole = write(body, headers=lines)
        self._leave(answers.without_body(whole) if head_only else whole)

    def _packed(self, result: bytes | Exception) -> None:
        if isinstance(result, Exception):
            log.error("answer_not_packed", exc_info=result)
            self.connection.abort()
            return
        self._leave(result)

    def _leave(self, whole: bytes) -> None:
        self.encoded = whole
        self.connection.server.answered(self)
