"""Less common HTTP features: compressed requests and responses, CORS, the Date header, HTTP/2, large responses."""

import gzip
import random
import zlib
from email.utils import parsedate_to_datetime
from zlib import crc32

import pytest
from h2.connection import H2Connection
from h2.events import ResponseReceived
from http_peer import BODY_MAX, Peer, post
from hypothesis import given
from hypothesis import strategies as st

from router import limits
from router.http import http2
from router.http.codings import response_coding
from runtime.compression import GZIP_MEMBERS_MAX

pytestmark = pytest.mark.unit

LARGE = 200_000


@pytest.fixture
def peer() -> Peer:
    return Peer()


def raw_deflate(body: bytes) -> bytes:
    compressor = zlib.compressobj(wbits=-zlib.MAX_WBITS)
    return compressor.compress(body) + compressor.flush()


COMPRESSORS = {"gzip": gzip.compress, "GZIP": gzip.compress, "x-gzip": gzip.compress, "deflate": zlib.compress}


# --- compressed requests ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("size", [0, 1, 900, limits.CODED_ON_LOOP_BYTES_MAX, LARGE])
@pytest.mark.parametrize("coding", [*COMPRESSORS, "raw deflate"])
def test_compressed_body_is_served_like_a_plain_one(coding: str, size: int) -> None:
    peer = Peer(body_bytes_max=LARGE)
    body = random.Random(size).randbytes(size)
    compressed = COMPRESSORS.get(coding, raw_deflate)(body)
    peer.server.body_bytes_max = max(LARGE, len(compressed))
    peer.send(post(compressed, f"Content-Encoding: {coding.split()[-1]}") + post(b"next"))
    if len(peer.handler.calls) == 1:
        peer.loop.wait_for_thread()
    assert [(status, response) for status, _, response in peer.responses()] == [(200, body), (200, b"next")]


def test_body_with_identity_encoding_is_served(peer: Peer) -> None:
    peer.send(post(b"plain", "Content-Encoding: identity"))
    assert [response for _, _, response in peer.responses()] == [b"plain"]


@pytest.mark.parametrize("size", [BODY_MAX + 1, 50_000_000])
def test_body_size_limit_applies_to_the_decompressed_body(size: int) -> None:
    peer = Peer(body_bytes_max=50_000 if size > 50_000 else BODY_MAX)
    peer.send(post(gzip.compress(bytes(size)), "Content-Encoding: gzip"))
    if not peer.responses():
        peer.loop.wait_for_thread()
    ((status, _, _),) = peer.responses()
    assert (status, peer.handler.calls, peer.server.counts.http_refusals) == (413, [], {413: 1})


@pytest.mark.parametrize(
    ("coding", "body", "status"),
    [
        ("gzip", b'{"TableName":"t"}', 400),
        ("deflate", b'{"TableName":"t"}', 400),
        ("gzip", b"", 400),
        ("gzip", gzip.compress(b"cut off", mtime=0)[:-1], 400),
        ("gzip", gzip.compress(b"with something", mtime=0) + b"behind it", 400),
        ("gzip", gzip.compress(random.Random(1).randbytes(LARGE), mtime=0)[:-1], 400),
        ("br", b"{}", 415),
        ("gzip", gzip.compress(b"first", mtime=0) + gzip.compress(b"second", mtime=0)[:-1], 400),
        ("deflate", b"", 400),
        ("deflate", zlib.compress(b"one") + zlib.compress(b"two"), 400),
        ("gzip, br", b"{}", 415),
        ("gzip, gzip, gzip", b"{}", 415),
    ],
    ids=lambda value: f"{len(value)} bytes" if isinstance(value, bytes) else None,
)
def test_corrupt_or_unsupported_content_encoding_is_refused(coding: str, body: bytes, status: int) -> None:
    peer = Peer(body_bytes_max=2 * LARGE)
    peer.send(post(body, f"Content-Encoding: {coding}"))
    if not peer.responses():
        peer.loop.wait_for_thread()
    assert ([response[0] for response in peer.responses()], peer.handler.calls) == ([status], [])
    peer.send(post(b"next"))
    assert peer.responses()[-1][2] == b"next"


def test_two_content_encoding_headers_are_read_as_one_list(peer: Peer) -> None:
    lines = ("Content-Encoding: deflate, identity", "Content-Encoding: gzip")
    peer.send(post(gzip.compress(zlib.compress(b"{}")), *lines))
    assert [response[2] for response in peer.responses()] == [b"{}"]


@pytest.mark.parametrize(
    "sizes", [(10, 90), (0, 5, 0), (1,) * 3000, (limits.CODED_ON_LOOP_BYTES_MAX, 1), (70_000,) * 2]
)
def test_request_body_of_concatenated_gzip_streams_is_fully_decompressed(sizes: tuple[int, ...]) -> None:
    peer, randomness = Peer(body_bytes_max=LARGE), random.Random(1)
    parts = [randomness.randbytes(size) for size in sizes]
    peer.send(post(b"".join(map(gzip.compress, parts)), "Content-Encoding: gzip"))
    if not peer.responses():
        peer.loop.wait_for_thread()
    assert [(status, body) for status, _, body in peer.responses()] == [(200, b"".join(parts))]


@pytest.mark.parametrize(("size", "members", "status"), [(1_000_000, 3, 413), (0, GZIP_MEMBERS_MAX + 1, 400)])
def test_size_and_count_limits_apply_across_concatenated_gzip_members(size: int, members: int, status: int) -> None:
    peer = Peer(body_bytes_max=2_000_000)
    peer.send(post(gzip.compress(bytes(size)) * members, "Content-Encoding: gzip"))
    peer.loop.wait_for_thread()
    assert ([response[0] for response in peer.responses()], peer.handler.calls) == ([status], [])


def test_the_lambda_api_takes_compressed_bodies_too() -> None:
    peer, bodies = Peer(), []
    peer.server.rest = lambda exchange, method, path: bodies.append((path, exchange.body)) is None
    peer.send(post(gzip.compress(b"{}"), "Content-Encoding: gzip").replace(b"POST / ", b"PUT /mapping "))
    assert bodies == [(b"/mapping", b"{}")]


# --- compressed responses ---------------------------------------------------------------------------------------------


@given(st.sampled_from([0, 1, 4096, 4097, 30_000, 100_000]), st.sampled_from(["gzip", "deflate", "identity"]))
def test_large_response_is_compressed_if_the_client_accepts_it(size: int, accepted: str) -> None:
    peer = Peer(body_bytes_max=LARGE)
    body = (b"%d," % size * size)[:size]
    peer.send(post(body, f"Accept-Encoding: {accepted}"))
    if not peer.responses():
        peer.loop.wait_for_thread()
    ((status, headers, sent),) = peer.responses()
    is_compressed = size > limits.UNCOMPRESSED_RESPONSE_BYTES_MAX and accepted != "identity"
    assert (status, headers.get("content-encoding")) == (200, accepted if is_compressed else None)
    decompress = gzip.decompress if accepted == "gzip" else zlib.decompress
    assert (decompress(sent) if is_compressed else sent) == body
    assert int(headers["x-amz-crc32"]) == crc32(sent)
    peer.server.offload.close()


def test_compressed_responses_keep_the_request_order() -> None:
    peer = Peer(body_bytes_max=LARGE)
    peer.send(post(bytes(LARGE), "Accept-Encoding: gzip") + post(b"small"))
    assert peer.responses() == []
    peer.loop.wait_for_thread()
    large, small = peer.responses()
    assert (gzip.decompress(large[2]), small[2]) == (bytes(LARGE), b"small")


def test_response_is_sent_uncompressed_when_the_compression_queue_is_full() -> None:
    peer = Peer(body_bytes_max=LARGE)
    peer.handler.hold = True
    peer.send(post(bytes(LARGE), "Accept-Encoding: gzip"))
    waiting = [peer.server.offload.run(lambda: None, lambda _: None) for _ in range(limits.CODINGS_WAITING_MAX + 1)]
    assert waiting == [True] * limits.CODINGS_WAITING_MAX + [False]
    (call,) = peer.handler.calls
    call.succeed(call.body)
    peer.loop.turn()
    assert [response for _, _, response in peer.responses()] == [bytes(LARGE)]
    for _ in range(limits.CODINGS_WAITING_MAX):
        peer.loop.wait_for_thread()
    peer.server.offload.close()


@pytest.mark.parametrize(
    ("header", "expected"),
    [
        (b"gzip", b"gzip"),
        (b"deflate", b"deflate"),
        (b"gzip, deflate, br", b"gzip"),
        (b"zstd, deflate ,, gzip", b"deflate"),
        (b"GZip;q=0.5, *;q=0", b"gzip"),
        (b"gzip;q=0.3, deflate;q=0.7", b"deflate"),
        (b"gzip;q=2, deflate;q=3", b"gzip"),
        (b"deflate;q=0.9, gzip;q=nan", b"gzip"),
        (b"identity, gzip;q=0.001", b"gzip"),
        (b"*", b"gzip"),
        (b"*, deflate", b"deflate"),
        (b"gzip;q=0, *", b"deflate"),
        (b"*;q=0", b""),
        (b"br, x-gzip", b""),
        (b"identity", b""),
        (b"gzip; q=0.000", b""),
        (b"", b""),
    ],
)
def test_response_compression_is_chosen_from_the_accept_encoding_header(header: bytes, expected: bytes) -> None:
    assert response_coding(header) == expected


# --- CORS -------------------------------------------------------------------------------------------------------------

PREFLIGHT = "\r\n".join(
    [
        "OPTIONS / HTTP/1.1",
        "Host: x",
        "Origin: http://localhost:3000",
        "Access-Control-Request-Method: POST",
        "Access-Control-Request-Headers: authorization,content-type,x-amz-target",
        "\r\n",
    ]
).encode()


def test_cors_preflight_allows_the_requested_method_and_headers(peer: Peer) -> None:
    peer.send(PREFLIGHT)
    ((status, headers, body),) = peer.responses()
    assert (status, body) == (200, b"")
    assert headers["access-control-allow-origin"] == "*"
    assert headers["access-control-allow-methods"] == "POST"
    assert headers["access-control-allow-headers"] == "authorization,content-type,x-amz-target"
    assert headers["access-control-max-age"] == "172800"


@pytest.mark.parametrize(
    ("request_bytes", "status"),
    [
        (post(b"{}", "Origin: app://."), 200),
        (post(b"", "Origin: app://.", target="error"), 400),
        (post(b"", "Origin: app://.", target="boom"), 500),
        (post(b"x" * (BODY_MAX + 1), "Origin: app://."), 413),
        (post(b"x", "Origin: app://.", "Content-Encoding: br"), 415),
        (b"POST /other HTTP/1.1\r\nHost: x\r\nOrigin: app://.\r\nContent-Length: 0\r\n\r\n", 404),
        (b"GET / HTTP/1.1\r\nHost: x\r\nOrigin: app://.\r\n\r\n", 200),
    ],
)
def test_every_response_to_a_request_with_an_origin_has_cors_headers(
    peer: Peer, request_bytes: bytes, status: int
) -> None:
    peer.send(request_bytes)
    ((received_status, headers, _),) = peer.responses()
    assert (received_status, headers["access-control-allow-origin"]) == (status, "*")


@pytest.mark.parametrize(
    "request_bytes",
    [
        post(b"{}", "Origin: https://news.example"),
        post(b"{}", "Origin: null", "Content-Type: text/plain"),
        PREFLIGHT.replace(b"localhost", b"news.example"),
    ],
    ids=["request", "sandboxed form", "preflight"],
)
def test_page_of_another_site_is_refused_and_cannot_read_the_response(peer: Peer, request_bytes: bytes) -> None:
    peer.send(request_bytes + post(b"next"))
    ((status, headers, body),) = peer.responses()
    assert (status, peer.handler.calls) == (403, [])
    assert b"security.allowed_origins" in body
    assert not [name for name in headers if name.startswith("access-control")]


def test_request_without_an_origin_gets_no_cors_headers(peer: Peer) -> None:
    peer.send(post(b"page", "Origin: app://.") + post(b"program"))
    page, program = peer.responses()
    assert "access-control-allow-origin" in page[1]
    assert not [name for name in program[1] if name.startswith("access-control")]


# --- the date ---------------------------------------------------------------------------------------------------------


def test_responses_have_a_current_date_header(peer: Peer) -> None:
    for target in ("echo", "error"):
        peer.send(post(b"{}", target=target))
    peer.clock.advance(90)
    peer.loop.run_timers()
    peer.send(post(b"{}"))
    dates = [parsedate_to_datetime(headers["date"]).timestamp() for _, headers, _ in peer.responses()]
    now_s = peer.clock.wall_ms() // 1000
    assert dates == [now_s - 90, now_s - 90, now_s]


# --- HTTP/2 -----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("content_type", "status"), [("application/grpc", b"200"), ("application/json", b"505")])
def test_http2_client_is_referred_to_the_grpc_port(content_type: str, status: bytes) -> None:
    peer, client = Peer(), H2Connection()
    client.initiate_connection()
    peer.send(client.data_to_send())
    assert isinstance(peer.transport.protocol, http2.Refusal)
    request = {":method": "POST", ":scheme": "http", ":path": "/", ":authority": "x", "content-type": content_type}
    client.send_headers(1, list(request.items()))
    for byte in client.data_to_send():
        peer.transport.protocol.data_received(bytes([byte]))
    events = client.receive_data(b"".join(peer.transport.written))
    assert [dict(event.headers)[b":status"] for event in events if isinstance(event, ResponseReceived)] == [status]
    assert b"127.0.0.1:8100" in peer.transport.written[-1]
    peer.wait(limits.KEEP_ALIVE_IDLE_MS_MAX / 1000 + 1)
    assert peer.transport.closed
    peer.transport.protocol.connection_lost(None)
    assert peer.server.counts.connections == 0


def test_oversized_http2_frame_closes_the_connection(peer: Peer) -> None:
    peer.send(http2.PREFACE + b"\xff\xff\xff\0\0\0\0\0\0")
    peer.transport.protocol.data_received(bytes(http2.RECEIVED_BYTES_MAX))
    assert peer.transport.closed


# --- large responses --------------------------------------------------------------------------------------------------


def test_large_response_is_encoded_in_a_thread_and_still_sent_in_request_order(peer: Peer) -> None:
    peer.handler.hold = True
    peer.send(post(b"first") + post(b"second"))
    first, second = peer.handler.calls
    body = bytes(limits.ENCODED_ON_LOOP_BYTES_MAX + 1)
    first.succeed(body)
    first.succeed(b"a second response")
    second.succeed(b"small")
    peer.loop.turn()
    assert peer.responses() == [], "the event loop must not checksum a large body"
    peer.loop.wait_for_thread()
    (_, headers, response), (_, _, next_body) = peer.responses()
    assert (response, next_body) == (body, b"small")
    assert int(headers["x-amz-crc32"]) == crc32(body)
    assert peer.server.counts.in_flight == 0
