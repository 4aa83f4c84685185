"""Encodes HTTP responses: the status line, headers, body and error bodies. Pure.

Invariant: every response has a Content-Length, a Date, a unique `x-amzn-RequestId`, and an `x-amz-crc32` checksum of
its body. DynamoDB SDKs check the last two.
"""

from email.utils import formatdate
from itertools import count
from typing import Final
from zlib import crc32

import orjson

from dynamo.errors import DynamoError

_REASONS: Final = {
    200: b"OK",
    202: b"Accepted",
    204: b"No Content",
    400: b"Bad Request",
    403: b"Forbidden",
    404: b"Not Found",
    405: b"Method Not Allowed",
    408: b"Request Timeout",
    409: b"Conflict",
    413: b"Request Entity Too Large",
    415: b"Unsupported Media Type",
    429: b"Too Many Requests",
    431: b"Request Header Fields Too Large",
    500: b"Internal Server Error",
    503: b"Service Unavailable",
}
CONTINUE: Final = b"HTTP/1.1 100 Continue\r\n\r\n"
JSON_TYPE: Final = b"application/x-amz-json-1.0"
JSON_1_1_TYPE: Final = b"application/x-amz-json-1.1"
CBOR_TYPE: Final = b"application/cbor"
REST_TYPE: Final = b"application/json"
TEXT_TYPE: Final = b"text/plain"
XML_TYPE: Final = b"text/xml"

# The constant start of a response, keyed by (status, content type, keep-alive).
_HEAD_PREFIXES: Final = {
    (status, content_type, keep_alive): b"HTTP/1.1 %d %b\r\nServer: trizone\r\nContent-Type: %b\r\nConnection: %b\r\n"
    % (status, reason, content_type, b"keep-alive" if keep_alive else b"close")
    for status, reason in _REASONS.items()
    for content_type in (JSON_TYPE, JSON_1_1_TYPE, CBOR_TYPE, REST_TYPE, TEXT_TYPE, XML_TYPE)
    for keep_alive in (True, False)
}
_ALPHABET: Final = "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
_REQUEST_ID_LENGTH: Final = 52
_COUNTER_DIGITS: Final = 13
_NUMBERS: Final = b"%d\r\nx-amz-crc32: %d\r\nContent-Length: %d\r\n"
# Errors whose text is in `Message`, as observed in DynamoDB. All others use `message`.
_CAPITAL_MESSAGE: Final = frozenset(
    (
        "AccessDeniedException",
        "IdempotentParameterMismatchException",
        "SerializationException",
        "TransactionCanceledException",
        "TransactionInProgressException",
    )
)


class ResponseWriter:
    """Encodes the responses of one process.

    A request id has 52 characters A-Z0-9, as in DynamoDB: a random prefix for the process, followed by a counter. SDKs
    correct their clocks by the Date header. `set_time` updates it once a second, because formatting a date costs more
    than encoding a response.
    """

    __slots__ = ("_count", "_dated", "_ok", "_request_id")

    def __init__(self, random_bytes: bytes, wall_ms: int) -> None:
        if len(random_bytes) < 26:
            raise ValueError("a request id needs at least 26 random bytes to be unique between processes")
        number = int.from_bytes(random_bytes, "big")
        characters = []
        for _ in range(_REQUEST_ID_LENGTH - _COUNTER_DIGITS):
            number, digit = divmod(number, len(_ALPHABET))
            characters.append(_ALPHABET[digit])
        self._request_id = "".join(characters).encode()
        # Start at a power of ten, so that the counter has a fixed width without padding.
        self._count = count(10 ** (_COUNTER_DIGITS - 1))
        self.set_time(wall_ms)

    def set_time(self, wall_ms: int) -> None:
        date = formatdate(wall_ms / 1000, usegmt=True).encode()
        self._dated = b"Date: %b\r\nx-amzn-RequestId: %b" % (date, self._request_id)
        self._ok = _HEAD_PREFIXES[200, JSON_TYPE, True] + self._dated

    def new_request_id(self) -> str:
        """Return a new request id, for a protocol that puts one in the response body."""
        return f"{self._request_id.decode()}{next(self._count)}"

    def _numbers(self, body: bytes) -> bytes:
        """Return the counter that ends the request id, and the checksum and length headers."""
        return _NUMBERS % (next(self._count), crc32(body), len(body))

    def ok(self, body: bytes) -> bytes:
        """Encode a 200 keep-alive response with a JSON body. Hot path. Releases the GIL for a large body."""
        return b"".join((self._ok, self._numbers(body), b"\r\n", body))

    def any(
        self, status: int, body: bytes, *, keep_alive: bool, content_type: bytes = JSON_TYPE, headers: bytes = b""
    ) -> bytes:
        """Encode any response. `status` must be in _REASONS. `headers` are extra lines, each ending in CRLF."""
        prefix = _HEAD_PREFIXES[status, content_type, keep_alive]
        if not body:
            prefix = prefix.replace(b"Content-Type: %b\r\n" % content_type, b"")
        return b"".join((prefix, self._dated, self._numbers(body), headers, b"\r\n", body))


def without_body(response: bytes) -> bytes:
    """Strip the body from an encoded response, for a HEAD request. Content-Length is unchanged."""
    return response[: response.index(b"\r\n\r\n") + 4]


def error_body(error: DynamoError) -> bytes:
    """Encode an error as `{"__type": ..., "message": ..., ...}`. An empty message is omitted, as in DynamoDB."""
    parts = [b'{"__type":', orjson.dumps(error.type_name)]
    if error.message:
        # A message may quote client input. orjson never produces lone surrogates, but slicing may.
        text = error.message.encode("utf-8", "replace").decode()
        parts += [b',"Message":' if error.code in _CAPITAL_MESSAGE else b',"message":', orjson.dumps(text)]
    for name, encoded in error.members.items():
        parts += [b",", orjson.dumps(name), b":", encoded]
    parts.append(b"}")
    return b"".join(parts)


def error_status(error: DynamoError) -> int:
    """Return the error's HTTP status, or 400 or 500 if this server has no status line for it."""
    if error.status in _REASONS:
        return error.status
    return 500 if error.status >= 500 else 400
