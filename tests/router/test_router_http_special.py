"""Packed bodies and answers, web pages, the date, HTTP/2: what few requests have, and that it works for each answer."""

from __future__ import annotations

import gzip
import random
import zlib
from email.utils import parsedate_to_datetime
from zlib import crc32

import pytest
from http_peer import BODY_MAX, Peer, post
from hypothesis import given
from hypothesis import strategies as st

from router import limits
from router.http import http2
from router.http.codings import takes_gzip

pytestmark = pytest.mark.unit

LARGE = 200_000


def raw_deflate(body: bytes) -> bytes:
    packer = zlib.compressobj(wbits=-zlib.MAX_WBITS)
    return packer.compress(body) + packer.flush()


PACKERS = {"gzip": gzip.compress, "GZIP": gzip.compress, "x-gzip": gzip.compress, "deflate": zlib.compress}


def peer_of(body_bytes_max: int = BODY_MAX) -> Peer:
    peer = Peer()
    peer.server.body_bytes_max = body_bytes_max
    return peer


# --- bodies that come packed ------------------------------------------------------------------------------------------


@pytest.mark.parametrize("size", [0, 1, 900, limits.CODED_ON_LOOP_BYTES_MAX, LARGE])
@pytest.mark.parametrize("coding", [*PACKERS, "raw deflate"])
def test_a_packed_body_is_served_as_a_plain_one(coding: str, size: int) -> None:
    peer = peer_of(LARGE)
    body = random.Random(size).randbytes(size)
    packed = PACKERS.get(coding, raw_deflate)(body)
    peer.server.body_bytes_max = max(LARGE, len(packed))
    peer.send(post(packed, f"Content-Encoding: {coding.split()[-1]}") + post(b"next"))
    if len(peer.handler.calls) == 1:
        peer.loop.wait_for_thread()
    assert [(status, answer) for status, _, answer in peer.answers()] == [(200, body), (200, b"next")]


def test_a_body_in_no_coding_is_served() -> None:
    peer = peer_of()
    peer.send(post(b"plain", "Content-Encoding: identity"))
    assert [answer for _, _, answer in peer.answers()] == [b"plain"]


@pytest.mark.parametrize("size", [BODY_MAX + 1, 50_000_000])
def test_what_comes_out_of_a_body_has_the_limit_of_a_body(size: int) -> None:
    peer = peer_of(50_000 if size > 50_000 else BODY_MAX)
    peer.send(post(gzip.compress(bytes(size)), "Content-Encoding: gzip"))
    if not peer.answers():
        peer.loop.wait_for_thread()
    ((status, _, _),) = peer.answers()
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
        ("gzip, gzip", gzip.compress(gzip.compress(b"{}", mtime=0), mtime=0), 415),
    ],
)
def test_a_body_that_is_not_packed_as_it_says_is_refused_and_nothing_is_done(
    coding: str, body: bytes, status: int
) -> None:
    peer = peer_of(2 * LARGE)
    peer.send(post(body, f"Content-Encoding: {coding}"))
    if not peer.answers():
        peer.loop.wait_for_thread()
    assert ([answer[0] for answer in peer.answers()], peer.handler.calls) == ([status], [])
    peer.send(post(b"next"))
    assert peer.answers()[-1][2] == b"next"


def test_two_lines_of_codings_are_one_list() -> None:
    peer = peer_of()
    peer.send(post(gzip.compress(gzip.compress(b"{}")), "Content-Encoding: gzip", "Content-Encoding: gzip"))
    assert [answer[0] for answer in peer.answers()] == [415]


# --- answers that leave packed ----------------------------------------------------------------------------------------


@given(st.sampled_from([0, 1, 4096, 4097, 30_000, 100_000]), st.sampled_from(["gzip", "gzip, deflate, br", "identity"]))
def test_large_answers_are_packed_for_those_who_ask(size: int, accepted: str) -> None:
    peer = peer_of(LARGE)
    body = (b"%d," % size * size)[:size]
    peer.send(post(body, f"Accept-Encoding: {accepted}"))
    if not peer.answers():
        peer.loop.wait_for_thread()
    ((status, headers, sent),) = peer.answers()
    is_packed = size > limits.PLAIN_ANSWER_BYTES_MAX and accepted != "identity"
    assert (status, headers.get("content-encoding")) == (200, "gzip" if is_packed else None)
    assert (gzip.decompress(sent) if is_packed else sent) == body
    assert int(headers["x-amz-crc32"]) == crc32(sent)
    peer.server.offload.close()


def test_packed_answers_leave_in_their_order() -> None:
    peer = peer_of(LARGE)
    peer.send(post(bytes(LARGE), "Accept-Encoding: gzip") + post(b"small"))
    assert peer.answers() == []
    peer.loop.wait_for_thread()
    large, small = peer.answers()
    assert (gzip.decompress(large[2]), small[2]) == (bytes(LARGE), b"small")


def test_when_too_many_wait_to_be_packed_an_answer_leaves_as_it_is() -> None:
    peer = peer_of(LARGE)
    peer.handler.hold = True
    peer.send(post(bytes(LARGE), "Accept-Encoding: gzip"))
    waiting = [peer.server.offload.run(lambda: None, lambda _: None) for _ in range(limits.CODINGS_WAITING_MAX + 1)]
    assert waiting == [True] * limits.CODINGS_WAITING_MAX + [False]
    (call,) = peer.handler.calls
    call.succeed(call.body)
    peer.loop.turn()
    assert [answer for _, _, answer in peer.answers()] == [bytes(LARGE)]
    for _ in range(limits.CODINGS_WAITING_MAX):
        peer.loop.wait_for_thread()
    peer.server.offload.close()


@pytest.mark.parametrize(
    ("header", "expected"),
    [
        (b"gzip", True),
        (b"GZip;q=0.5, *;q=0", True),
        (b"br, x-gzip", True),
        (b"identity", False),
        (b"gzip;q=0", False),
        (b"gzip; q=0.000", False),
        (b"gzip;q=0.001", True),
        (b"", False),
        (b"*", False),
    ],
)
def test_who_asks_for_gzip(header: bytes, expected: bool) -> None:
    assert takes_gzip(header) is expected


# --- web pages --------------------------------------------------------------------------------------------------------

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


def test_a_web_page_may_ask_what_it_asks_for() -> None:
    peer = peer_of()
    peer.send(PREFLIGHT)
    ((status, headers, body),) = peer.answers()
    assert (status, body) == (200, b"")
    assert headers["access-control-allow-origin"] == "*"
    assert headers["access-control-allow-methods"] == "POST"
    assert headers["access-control-allow-headers"] == "authorization,content-type,x-amz-target"
    assert headers["access-control-max-age"] == "172800"


@pytest.mark.parametrize(
    ("request_bytes", "status"),
    [
        (post(b"{}", "Origin: null"), 200),
        (post(b"", "Origin: null", target="error"), 400),
        (post(b"", "Origin: null", target="boom"), 500),
        (post(b"x" * (BODY_MAX + 1), "Origin: null"), 413),
        (post(b"x", "Origin: null", "Content-Encoding: br"), 415),
        (b"POST /other HTTP/1.1\r\nHost: x\r\nOrigin: null\r\nContent-Length: 0\r\n\r\n", 404),
        (b"GET / HTTP/1.1\r\nHost: x\r\nOrigin: null\r\n\r\n", 200),
    ],
)
def test_every_answer_to_a_web_page_may_be_read_by_it(request_bytes: bytes, status: int) -> None:
    peer = peer_of()
    peer.send(request_bytes)
    ((answered, headers, _),) = peer.answers()
    assert (answered, headers["access-control-allow-origin"]) == (status, "*")


def test_who_sends_no_origin_gets_no_such_headers() -> None:
    peer = peer_of()
    peer.send(post(b"page", "Origin: null") + post(b"program"))
    page, program = peer.answers()
    assert "access-control-allow-origin" in page[1]
    assert not [name for name in program[1] if name.startswith("access-control")]


# --- the date ---------------------------------------------------------------------------------------------------------


def test_answers_have_the_date() -> None:
    peer = peer_of()
    for target in ("echo", "error"):
        peer.send(post(b"{}", target=target))
    peer.clock.advance(90)
    peer.loop.run_timers()
    peer.send(post(b"{}"))
    dates = [parsedate_to_datetime(headers["date"]).timestamp() for _, headers, _ in peer.answers()]
    now_s = peer.clock.wall_ms() // 1000
    assert dates == [now_s - 90, now_s - 90, now_s]


# --- HTTP/2 -----------------------------------------------------------------------------------------------------------


def test_a_client_that_begins_in_http_2_is_told_the_other_port() -> None:
    peer = peer_of()
    settings = b"\0\0\0\4\0\0\0\0\0"
    headers = b"\0\0\1\1\5\0\0\0\1\x82"
    peer.send(http2.PREFACE + settings)
    assert isinstance(peer.transport.protocol, http2.Refusal)
    assert not peer.transport.closed
    for at in range(len(headers)):
        peer.transport.protocol.data_received(headers[at : at + 1])
    assert b"127.0.0.1:8100" in peer.transport.written[-1]
    peer.wait(limits.KEEP_ALIVE_IDLE_MS_MAX / 1000 + 1)
    assert peer.transport.closed
    peer.transport.protocol.connection_lost(None)
    assert peer.server.counts.connections == 0


def test_a_frame_that_no_client_may_send_ends_the_connection() -> None:
    peer = peer_of()
    peer.send(http2.PREFACE + b"\xff\xff\xff\0\0\0\0\0\0")
    assert peer.transport.closed


# --- large answers ----------------------------------------------------------------------------------------------------


def test_a_large_answer_is_made_ready_in_a_thread_and_leaves_in_its_turn() -> None:
    peer = Peer()
    peer.handler.hold = True
    peer.send(post(b"first") + post(b"second"))
    first, second = peer.handler.calls
    body = bytes(limits.ENCODED_ON_LOOP_BYTES_MAX + 1)
    first.succeed(body)
    first.succeed(b"an answer too many")
    second.succeed(b"small")
    peer.loop.turn()
    assert peer.answers() == [], "the event loop does not go through so many bytes"
    peer.loop.wait_for_thread()
    (_, headers, answer), (_, _, behind) = peer.answers()
    assert (answer, behind) == (body, b"small")
    assert int(headers["x-amz-crc32"]) == crc32(body)
    assert peer.server.counts.in_flight == 0
