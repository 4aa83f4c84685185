"""The request headers that this server reads. Pure.

Invariant: a header that is not listed here cannot influence a response, except through a signature.
"""

from __future__ import annotations

TARGET = 1
AUTHORIZATION = 2
EXPECT = 3
CONTENT_LENGTH = 4
UPGRADE = 5
TRANSFER_ENCODING = 6
HOST = 7
# The remaining kinds are rare, and most are handled by router.http.special.
CONTENT_ENCODING = 8
ACCEPT_ENCODING = 9
ORIGIN = 10
CORS_METHOD = 11
CORS_HEADERS = 12
TRACE = 13
# Keyed by the header name in lower case.
KINDS = {
    b"x-amz-target": TARGET,
    b"authorization": AUTHORIZATION,
    b"expect": EXPECT,
    b"content-length": CONTENT_LENGTH,
    b"upgrade": UPGRADE,
    b"transfer-encoding": TRANSFER_ENCODING,
    b"host": HOST,
    b"content-encoding": CONTENT_ENCODING,
    b"accept-encoding": ACCEPT_ENCODING,
    b"origin": ORIGIN,
    b"access-control-request-method": CORS_METHOD,
    b"access-control-request-headers": CORS_HEADERS,
    b"x-trizone-trace": TRACE,
}
LISTS = frozenset((CONTENT_ENCODING, ACCEPT_ENCODING))
_NAMES = {kind: name for name, kind in KINDS.items()}

# The values of a request's known headers, keyed by kind.
Head = dict[int, bytes]
# Every header as it was sent. Kept only where signatures are checked or requests are logged.
RawHeaders = list[tuple[bytes, bytes]]


def head_without_upgrade(method: bytes, path: bytes, head: Head) -> bytes:
    """Rebuild the request line and the known headers without Upgrade, including the final blank line."""
    lines = [method + b" " + path + b" HTTP/1.1"]
    lines += (b"%b: %b" % (_NAMES[kind], value) for kind, value in head.items() if kind != UPGRADE)
    return b"\r\n".join(lines) + b"\r\n\r\n"
