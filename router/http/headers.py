"""The request headers that this server reads. Pure.

Invariant: a header that is not listed here cannot influence a response, except through a signature.
"""

TARGET = 1
AUTHORIZATION = 2
EXPECT = 3
CONTENT_LENGTH = 4
TRANSFER_ENCODING = 5
HOST = 6
# The remaining kinds are rare, and most are handled by router.http.special.
CONTENT_ENCODING = 7
ACCEPT_ENCODING = 8
ORIGIN = 9
CORS_METHOD = 10
CORS_HEADERS = 11
TRACE = 12
# Keyed by the header name in lower case.
KINDS = {
    b"x-amz-target": TARGET,
    b"authorization": AUTHORIZATION,
    b"expect": EXPECT,
    b"content-length": CONTENT_LENGTH,
    b"transfer-encoding": TRANSFER_ENCODING,
    b"host": HOST,
    b"content-encoding": CONTENT_ENCODING,
    b"accept-encoding": ACCEPT_ENCODING,
    b"origin": ORIGIN,
    b"access-control-request-method": CORS_METHOD,
    b"access-control-request-headers": CORS_HEADERS,
    b"x-trizone-trace": TRACE,
}
LISTS = frozenset((EXPECT, TRANSFER_ENCODING, CONTENT_ENCODING, ACCEPT_ENCODING))

# The values of a request's known headers, keyed by kind.
Head = dict[int, bytes]
# Every header as it was sent. Kept only where signatures are checked or requests are logged.
RawHeaders = list[tuple[bytes, bytes]]
