"""The fast path reads the requests of AWS SDKs without the parser, and never reads one differently from it."""

import httptools
import pytest
from hypothesis import given
from hypothesis import strategies as st

from router.http import headers
from router.http.authorization import parse_scope, scope_of
from router.http.codings import response_coding
from router.http.fast_path import fast_request

pytestmark = pytest.mark.unit

BODY = b'{"TableName":"t"}'
BODY_MAX = 100
CREDENTIAL = b"AKID/20260508/eu-west-1/dynamodb/aws4_request"
SIGNED = b"AWS4-HMAC-SHA256 Credential=" + CREDENTIAL + b", SignedHeaders=host;x-amz-date, Signature=0123abcd"

# The headers that these clients send, in their order.
CLIENTS = {
    "botocore": [
        b"Host: localhost:8000",
        b"Accept-Encoding: identity",
        b"X-Amz-Target: DynamoDB_20120810.GetItem",
        b"Content-Type: application/x-amz-json-1.0",
        b"User-Agent: Boto3/1.40 md/Botocore#1.40 ua/2.1 os/linux#6.1 lang/python#3.11 cfg/retry-mode#legacy",
        b"X-Amz-Date: 20260508T010203Z",
        b"X-Amz-Security-Token: IQoJb3JpZ2luX2VjE/+==",
        b"Authorization: " + SIGNED,
        b"amz-sdk-invocation-id: 01234567-89ab-cdef-0123-456789abcdef",
        b"amz-sdk-request: attempt=1",
        b"Content-Length: %d" % len(BODY),
    ],
    "JavaScript": [
        b"content-type: application/x-amz-json-1.0",
        b"x-amz-target: DynamoDB_20120810.GetItem",
        b"content-length: %d" % len(BODY),
        b"host: localhost:8000",
        b"x-amz-user-agent: aws-sdk-js/3.900.0",
        b"user-agent: aws-sdk-js/3.900.0 ua/2.1 os/linux#6.1 lang/js md/nodejs#22.0 api/dynamodb#3.900.0",
        b"amz-sdk-invocation-id: 01234567-89ab-cdef-0123-456789abcdef",
        b"amz-sdk-request: attempt=1; max=3",
        b"x-amz-date: 20260508T010203Z",
        b"x-amz-content-sha256: 0123abcd",
        b"authorization: " + SIGNED,
        b"Connection: keep-alive",
    ],
    "Go": [
        b"Host: localhost:8000",
        b"User-Agent: aws-sdk-go-v2/1.39 ua/2.1 os/linux lang/go#1.25 api/dynamodb#1.50",
        b"Content-Length: %d" % len(BODY),
        b"Amz-Sdk-Invocation-Id: 01234567-89ab-cdef-0123-456789abcdef",
        b"Amz-Sdk-Request: attempt=1; max=3",
        b"Authorization: " + SIGNED,
        b"Content-Type: application/x-amz-json-1.0",
        b"X-Amz-Date: 20260508T010203Z",
        b"X-Amz-Target: DynamoDB_20120810.GetItem",
        b"Accept-Encoding: identity",
    ],
}


def request(lines: list[bytes], body: bytes = BODY, first: bytes = b"POST / HTTP/1.1") -> bytes:
    return b"\r\n".join([first, *lines]) + b"\r\n\r\n" + body


@pytest.mark.parametrize("client", CLIENTS)
def test_fast_path_parses_typical_aws_sdk_requests(client: str) -> None:
    target = b"DynamoDB_20120810.GetItem"
    accepted = b"" if client == "JavaScript" else b"identity"
    assert fast_request(request(CLIENTS[client]), BODY_MAX) == (target, CREDENTIAL, b"localhost:8000", accepted, BODY)


USUAL = CLIENTS["botocore"]


NOT_FAST = {
    "a byte short": request(USUAL)[:-1],
    "trailing bytes": request(USUAL) + b"P",
    "two requests": request(USUAL) * 2,
    "GET": request(USUAL, first=b"GET / HTTP/1.1"),
    "another path": request(USUAL, first=b"POST /other HTTP/1.1"),
    "1.0": request(USUAL, first=b"POST / HTTP/1.0"),
    "close": request([*USUAL, b"Connection: close"]),
    "Expect": request([*USUAL, b"Expect: 100-continue"]),
    "chunked": request([*USUAL, b"Transfer-Encoding: chunked"]),
    "an upgrade": request([*USUAL, b"Upgrade: h2c"]),
    "traced": request([*USUAL, b"x-trizone-trace: 1"]),
    "upper-case target header": request([*USUAL, b"X-AMZ-TARGET: DynamoDB_20120810.PutItem"]),
    "two lengths": request([*USUAL, USUAL[-1]]),
    "two codings": request([*USUAL, b"Accept-Encoding: gzip", b"Accept-Encoding: gzip"]),
    "compressed body": request([*USUAL, b"Content-Encoding: gzip"]),
    "origin header": request([*USUAL, b"Origin: http://localhost"]),
    "length with a plus sign": request([*USUAL[:-1], b"Content-Length: +%d" % len(BODY)]),
    "a control character": request([*USUAL, b"User-Agent: a\x00b"]),
    "a bare line feed": request([*USUAL, b"User-Agent: a\nb"]),
    "folded": request([*USUAL, b"User-Agent: folded\r\n line"]),
    "many headers": request([*USUAL, *[b"Accept: a"] * 50]),
    "no length": request(USUAL[:-1], b""),
    "a body over the limit": request([*USUAL[:-1], b"Content-Length: %d" % (BODY_MAX + 1)], b"x" * (BODY_MAX + 1)),
    "empty": b"",
}


@pytest.mark.parametrize("name", NOT_FAST)
def test_unusual_request_falls_back_to_the_full_http_parser(name: str) -> None:
    assert fast_request(NOT_FAST[name], BODY_MAX) is None


class Parsed:
    """Collects the parser's callbacks."""

    def __init__(self) -> None:
        self.headers: list[tuple[bytes, bytes]] = []
        self.path = self.body = b""
        self.ended = 0

    def on_url(self, url: bytes) -> None:
        self.path += url

    def on_header(self, name: bytes, value: bytes) -> None:
        self.headers.append((name.lower(), value))

    def on_body(self, body: bytes) -> None:
        self.body += body

    def on_message_complete(self) -> None:
        self.ended += 1

    def last(self, name: bytes) -> bytes:
        return next((value for other, value in reversed(self.headers) if other == name), b"")


UNUSUAL = [
    b"Connection: close",
    b"Connection: Upgrade",
    b"Upgrade: h2c",
    b"Expect: 100-continue",
    b"x-trizone-trace: 1",
    b"Accept-Encoding: gzip, deflate, br",
    b"Accept-Encoding: identity, gzip;q=0",
    b"accept-encoding: identity",
    b"Transfer-Encoding: chunked",
    b"Content-Length: 5",
    b"Content-Length:17",
    b"Host:",
    b"Host: other ",
    b"A: b",
    b"Authorization: Basic abc",
    b"Authorization: AWS4-HMAC-SHA256 Credential=a,b/1/eu-west-1/x/y, Credential=z",
]
LINES = st.sampled_from([line for lines in (*CLIENTS.values(), UNUSUAL) for line in lines])


@given(
    st.lists(LINES, max_size=8),
    st.permutations(CLIENTS["JavaScript"]),
    st.integers(0, 700),
    st.one_of(st.just(b""), st.binary(max_size=3), st.sampled_from([b"\r\n", b"\n", b" ", b":", b"\t", b"\r\n\r\n"])),
    st.integers(0, 3),
)
def test_fast_path_parses_http_requests_the_same_way_as_httptools(
    more: list[bytes], lines: list[bytes], position: int, inserted: bytes, removed: int
) -> None:
    intact = request([*lines, *more])
    data = intact[:position] + inserted + intact[position + removed :]
    read = fast_request(data, BODY_MAX)
    if read is None:
        return
    target, credential, host, accepted, body = read
    parsed = Parsed()
    parser = httptools.HttpRequestParser(parsed)
    parser.feed_data(data)
    assert (parser.get_method(), parsed.path, parsed.ended, parsed.body) == (b"POST", b"/", 1, body)
    assert parser.should_keep_alive()
    assert not parser.should_upgrade()
    assert (parsed.last(b"x-amz-target"), parsed.last(b"host")) == (target, host)
    assert parse_scope(parsed.last(b"authorization")).region == scope_of(credential).region
    codings = [value for name, value in parsed.headers if name == b"accept-encoding"]
    assert response_coding(b", ".join(codings)) == response_coding(accepted)
    influential = {name for name, _ in parsed.headers} & headers.KINDS.keys()
    assert influential <= {b"x-amz-target", b"authorization", b"host", b"content-length", b"accept-encoding"}
