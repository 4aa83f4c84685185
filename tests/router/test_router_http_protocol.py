"""HttpConnection fed with raw bytes in any pieces: response order, limits and refusals."""

import re
from zlib import crc32

import orjson
import pytest
from http_peer import BODY_MAX, Peer, Transport, parse_responses, post
from hypothesis import given
from hypothesis import strategies as st

from dynamo.errors import validation
from router import limits
from router.http.http2 import PREFACE
from router.http.protocol import HttpConnection
from runtime import compiled

pytestmark = pytest.mark.unit


@pytest.fixture
def peer() -> Peer:
    return Peer()


def chunked(*pieces: bytes) -> bytes:
    body = b"".join(b"%x\r\n%b\r\n" % (len(piece), piece) for piece in pieces) + b"0\r\n\r\n"
    return post(b"", "Transfer-Encoding: chunked") + body


PIECES = st.lists(st.integers(1, 60), max_size=80)


@given(PIECES, st.lists(st.binary(max_size=50), min_size=1, max_size=6), st.booleans())
def test_pipelined_requests_get_ordered_responses_however_they_are_split(
    pieces: list[int], bodies: list, chunk: bool
) -> None:
    peer = Peer()
    data = b"".join(chunked(*(bytes([byte]) for byte in body)) if chunk else post(body) for body in bodies)
    peer.send(data, pieces)
    responses = peer.responses()
    assert [body for _, _, body in responses] == bodies
    assert all(status == 200 for status, _, _ in responses)
    assert not peer.transport.closed
    assert peer.server.body_bytes_buffered == 0


PLAIN = post(b"{}")
CHUNKED_HEAD = post(b"", "Transfer-Encoding: chunked")
FORMS = {
    **{
        f"target {target}": PLAIN.replace(b"POST / ", f"POST {target} ".encode())
        for target in ("http://x/", "http://x", "HTTPS://x", "http://x?a=b", "http://user@x//", "/?")
    },
    "empty lines first": b"\r\n\r\n" + PLAIN,
    "later minor version": PLAIN.replace(b"HTTP/1.1", b"HTTP/1.2"),
    "no space before values": PLAIN.replace(b": ", b":"),
    "whitespace around values": re.sub(rb": (.*)\r\n", rb":\t \1 \t\r\n", PLAIN),
    "length with leading zeros": PLAIN.replace(b"Length: ", b"Length: " + b"0" * 30),
    "empty and non-ASCII values": post(b"{}", "X-Empty:", "X-Name: Zoë"),
    "offer to upgrade": post(b"{}", "Connection: Upgrade", "Upgrade: h2c"),
    **{
        f"coding {coding!r}": chunked(b"{}").replace(b"chunked", coding)
        for coding in (b"Chunked", b"chunked\t", b", chunked", b"chunked,")
    },
    "chunk extensions": CHUNKED_HEAD + b'1;a=b;c="d;\\"e"\r\n{\r\n1 ; a = b\r\n}\r\n0;last\r\n\r\n',
    "chunk sizes with leading zeros": CHUNKED_HEAD + b"0" * 30 + b"2\r\n{}\r\n000\r\n\r\n",
    "trailers": CHUNKED_HEAD + b"2\r\n{}\r\n0\r\nX-Amz-Target: boom\r\nX-Empty:\r\n\r\n",
}


@pytest.mark.parametrize("name", FORMS)
def test_every_form_of_request_that_http_requires_a_server_to_accept_is_served(name: str) -> None:
    data = FORMS[name] * 2
    for pieces in ([], [1] * len(data), [2] * len(data), [3] * len(data)):
        peer = Peer()
        peer.send(data, pieces)
        assert [(status, body) for status, _, body in peer.responses()] == [(200, b"{}")] * 2
        assert [(call.target, call.host) for call in peer.handler.calls] == [(b"echo", "x")] * 2
        assert not peer.transport.closed


def test_host_in_the_target_replaces_the_host_header(peer: Peer) -> None:
    peer.send(PLAIN.replace(b"POST / ", b"POST http://[::1]:8000/ "))
    assert [call.host for call in peer.handler.calls] == ["[::1]:8000"]


@pytest.mark.parametrize(
    ("data", "statuses"),
    [
        (b"OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n", [200]),
        (post(b"{}", "Expect: , 100-Continue "), [100, 200]),
        (post(b"{}", "Expect: 100-continue").replace(b"HTTP/1.1", b"HTTP/1.0"), [200]),
    ],
    ids=["asterisk target", "Expect as a list", "Expect in HTTP/1.0"],
)
def test_rare_requests_get_the_statuses_that_http_prescribes(peer: Peer, data: bytes, statuses: list[int]) -> None:
    peer.send(data)
    assert [status for status, _, _ in peer.responses()] == statuses


def test_pipelined_responses_are_sent_together_in_request_order(peer: Peer) -> None:
    peer.handler.hold = True
    peer.send(post(b"1") + post(b"2") + post(b"3"))
    first, second, third = peer.handler.calls
    third.succeed(b"third")
    second.succeed(b"second")
    peer.loop.turn()
    assert peer.transport.written == []
    first.succeed(b"first")
    peer.loop.turn()
    assert len(peer.transport.written) == 1
    assert [body for _, _, body in peer.responses()] == [b"first", b"second", b"third"]


def test_excess_pipelined_requests_are_deferred_to_later_event_loop_iterations() -> None:
    peer, limit = Peer(), limits.REQUESTS_PER_TURN_MAX
    peer.handler.hold = True
    bodies = [b"%d" % number for number in range(2 * limit + 2)]
    peer.connection.data_received(b"".join(map(post, bodies[:-1])))
    peer.loop.ready.pop()()
    assert len(peer.handler.calls) == limit
    peer.connection.data_received(post(bodies[-1]))
    peer.loop.ready.pop()()
    assert len(peer.handler.calls) == 2 * limit
    assert len(peer.loop.ready) == 1
    peer.loop.turn()
    assert [call.body for call in peer.handler.calls] == bodies
    assert peer.server.counts.in_flight == len(bodies)


def test_response_has_request_id_checksum_and_content_type(peer: Peer) -> None:
    peer.send(post(b'{"a":1}') * 2)
    ids = set()
    for status, headers, body in peer.responses():
        assert status == 200
        assert re.fullmatch("[A-Z0-9]{52}", headers["x-amzn-requestid"])
        assert headers["x-amz-crc32"] == str(crc32(body))
        assert headers["content-type"] == "application/x-amz-json-1.0"
        assert headers["connection"] == "keep-alive"
        ids.add(headers["x-amzn-requestid"])
    assert len(ids) == 2


def test_only_the_first_response_is_sent_if_a_handler_responds_twice(peer: Peer) -> None:
    peer.handler.hold = True
    peer.send(post(b""))
    (call,) = peer.handler.calls
    call.succeed(b"one")
    call.fail(validation("two"))
    peer.loop.turn()
    assert [body for _, _, body in peer.responses()] == [b"one"]


def test_an_error_is_rendered_with_type_and_message(peer: Peer) -> None:
    peer.send(post(b"", target="error"))
    ((status, _, body),) = peer.responses()
    assert status == 400
    assert orjson.loads(body)["message"] == "no"
    assert orjson.loads(body)["__type"].endswith("#ValidationException")


@pytest.mark.parametrize(
    ("request_line", "status"),
    [
        ("GET / HTTP/1.1", 200),
        ("HEAD / HTTP/1.1", 200),
        ("GET /favicon.ico HTTP/1.1", 404),
        ("POST /other HTTP/1.1", 404),
        ("PUT / HTTP/1.1", 405),
        ("DELETE / HTTP/1.1", 405),
        ("OPTIONS / HTTP/1.1", 405),
        ("GET http://x/majority HTTP/1.1", 200),
        ("POST http://x/other HTTP/1.1", 404),
    ],
)
def test_unknown_path_gets_404_and_unsupported_method_gets_405(peer: Peer, request_line: str, status: int) -> None:
    peer.send(f"{request_line}\r\nHost: x\r\n\r\n".encode())
    head, _, body = b"".join(peer.transport.written).partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 %d " % status)
    assert bool(body) is not request_line.startswith("HEAD")
    assert not peer.transport.closed


def test_health_check_reports_whether_the_router_is_ready(peer: Peer) -> None:
    credential = "Authorization: AWS4-HMAC-SHA256 Credential=AK/20240101/eu-west-1/dynamodb/aws4_request, Signature=x"
    peer.send(f"GET / HTTP/1.1\r\nHost: x\r\n{credential}\r\n\r\n".encode())
    peer.is_ready = False
    peer.send(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
    (ready, _, text), (unready, _, _) = peer.responses()
    assert (ready, text) == (200, b"healthy: dynamodb.eu-west-1.amazonaws.com ")
    assert unready == 503


def test_quorum_health_check_returns_503_when_no_majority_is_reachable(peer: Peer) -> None:
    peer.send(b"GET /majority HTTP/1.1\r\nHost: x\r\n\r\n")
    peer.reaches_majority = False
    peer.send(b"GET /majority HTTP/1.1\r\nHost: x\r\n\r\nGET / HTTP/1.1\r\nHost: x\r\n\r\n")
    assert [status for status, _, _ in peer.responses()] == [200, 503, 200]


def test_write_health_endpoint_reports_the_router_id_and_why_writes_would_fail(peer: Peer) -> None:
    peer.send(b"GET /writes HTTP/1.1\r\nHost: x\r\n\r\n")
    peer.write_problem = "cannot reach a majority"
    peer.send(b"GET /writes HTTP/1.1\r\nHost: x\r\n\r\n")
    peer.is_ready = False
    peer.send(b"GET /writes HTTP/1.1\r\nHost: x\r\n\r\n")
    responses = [(status, orjson.loads(body)) for status, _, body in peer.responses()]
    identity = {"router": "r1", "cluster_id": "c-1", "compiled": compiled.form() == compiled.COMPILED}
    assert responses == [
        (200, {"serves": True, "reason": "", **identity}),
        (503, {"serves": True, "reason": "cannot reach a majority", **identity}),
        (503, {"serves": False, "reason": "has no catalog yet, or cannot reach any node", **identity}),
    ]


@pytest.mark.parametrize(
    "data",
    [
        b"BAD\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        b"POST / HTTP/1.1\r\nContent-Length: -1\r\n\r\n",
        b"POST / HTTP/1.1\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n",
        b"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
        b"POST / HTTP/1.1\r\nHo st: x\r\n\r\n",
        b"POST / HTTP/3.0\r\n\r\n",
        # A proxy might find another end for each of these.
        b"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\nContent-Length: 1\r\n\r\n",
        b"POST / HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n",
        b"POST / HTTP/1.1\r\nContent-Length: 1_0\r\n\r\n",
        b"POST / HTTP/1.1\r\nContent-Length: \r\n\r\n",
        b"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\nTransfer-Encoding: identity\r\n\r\n",
        b"POST / HTTP/1.1\r\nTransfer-Encoding: chunked, chunked\r\n\r\n",
        b"POST / HTTP/1.1\r\nTransfer-Encoding : chunked\r\n\r\n",
        b"POST / HTTP/1.1\r\nHost: x\n\nGET / HTTP/1.1\r\n\r\n",
        *(
            b"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n" + body
            for body in (b"1\na\r\n", b"1;a\rb\r\n", b"0x1\r\n", b" 1\r\n", b"1\r\nab\r\n", b"0\r\nGET / HTTP/1.1\r\n")
        ),
    ],
    ids=lambda data: ascii(data[-36:]),
)
@pytest.mark.parametrize("before", [0, 2])
def test_malformed_pipelined_request_gets_400_in_order_and_closes_the_connection(
    peer: Peer, data: bytes, before: int
) -> None:
    peer.handler.hold = True
    peer.send(post(b"x") * before + data)
    assert len(peer.handler.calls) == before
    for call in peer.handler.calls:
        call.succeed(b"ok")
    peer.loop.turn()
    assert [status for status, _, _ in peer.responses()] == [200] * before + [400]
    assert peer.server.counts.http_refusals == {400: 1}
    assert peer.responses()[-1][1]["connection"] == "close"
    assert peer.transport.eof
    peer.wait(limits.LINGER_MS_MAX / 1000 + 1)
    assert peer.transport.closed


@pytest.mark.parametrize("how", ["declared", "chunked", "declared with Expect"])
def test_a_body_over_the_limit_is_refused_while_it_is_read(peer: Peer, how: str) -> None:
    if how == "chunked":
        piece = b"%x\r\n%b\r\n" % (400, b"x" * 400)
        peer.send(post(b"", "Transfer-Encoding: chunked") + piece * 2)
        assert peer.responses() == []
        peer.send(piece)
    else:
        extra = ["Expect: 100-continue"] if how.endswith("Expect") else []
        lines = ["POST / HTTP/1.1", "Host: x", f"Content-Length: {BODY_MAX + 1}", *extra]
        peer.send("\r\n".join(lines).encode() + b"\r\n\r\n")
    ((status, headers, body),) = peer.responses()
    assert status == 413
    assert peer.server.counts.http_refusals == {413: 1}
    assert headers["connection"] == "close"
    assert (body, headers.get("content-type")) == (b"", None)
    assert peer.handler.calls == []
    assert peer.server.body_bytes_buffered == 0
    peer.send(b"y" * 5000)
    assert len(peer.responses()) == 1


def test_body_beyond_the_shared_buffer_limit_is_refused_and_counted(peer: Peer) -> None:
    peer.server.body_bytes_buffered = limits.BODY_BYTES_BUFFERED_MAX
    peer.send(post(b"x" * 100), [100, 20])
    assert [status for status, _, _ in peer.responses()] == [503]
    assert peer.server.counts.http_refusals == {503: 1}
    assert peer.server.body_bytes_buffered == limits.BODY_BYTES_BUFFERED_MAX


def test_body_of_exactly_the_limit_is_accepted(peer: Peer) -> None:
    peer.send(post(b"x" * BODY_MAX) + chunked(b"y" * BODY_MAX))
    assert [body for _, _, body in peer.responses()] == [b"x" * BODY_MAX, b"y" * BODY_MAX]


@pytest.mark.parametrize(
    "data",
    [
        b"POST / HTTP/1.1\r\n" + b"".join(b"H%d: x\r\n" % number for number in range(limits.HEADERS_MAX + 1)) + b"\r\n",
        b"POST / HTTP/1.1\r\nH: " + b"x" * (limits.HEADER_BYTES_MAX + 1) + b"\r\n\r\n",
        b"POST / HTTP/1.1\r\nH: " + b"x" * (limits.HEADER_BYTES_MAX * 2),
        b"GET /" + b"x" * limits.URL_BYTES_MAX * 2 + b" HTTP/1.1\r\n\r\n",
    ],
    ids=["too many headers", "a header too long", "a header that does not end", "a path too long"],
)
def test_oversized_headers_or_url_get_431(peer: Peer, data: bytes) -> None:
    peer.send(data, [1000] * 200)
    assert [status for status, _, _ in peer.responses()] == [431]
    assert peer.server.counts.http_refusals == {431: 1}
    assert peer.handler.calls == []


def test_many_pipelined_requests_do_not_trigger_the_header_size_limit(peer: Peer) -> None:
    request = post(b"x" * 900)
    count = limits.HEADER_BYTES_MAX // len(request) + 5
    peer.send(request * count + b"POST / HTTP/1.1\r\nHost")
    assert [status for status, _, _ in peer.responses()] == [200] * count


@pytest.mark.parametrize("before", [False, True], ids=["alone", "after a pending response"])
def test_100_continue_is_sent_after_earlier_responses(peer: Peer, before: bool) -> None:
    peer.handler.hold = before
    if before:
        peer.send(post(b"first"))
    head, _, body = post(b"hello", "Expect: 100-continue").partition(b"\r\n\r\n")
    peer.send(head + b"\r\n\r\n")
    if before:
        assert peer.transport.written == []
        peer.handler.calls[0].succeed(b"1")
        peer.loop.turn()
        peer.handler.hold = False
    assert peer.transport.written[-1] == b"HTTP/1.1 100 Continue\r\n\r\n"
    peer.send(body)
    assert peer.responses()[-1][2] == b"hello"


@pytest.mark.parametrize(
    ("data", "kept"),
    [
        (b"POST / HTTP/1.0\r\nContent-Length: 1\r\n\r\nx", False),
        (b"POST / HTTP/1.0\r\nConnection: keep-alive\r\nContent-Length: 1\r\n\r\nx", True),
        (b"POST / HTTP/1.1\r\nConnection: close\r\nContent-Length: 1\r\n\r\nx", False),
        (b"POST / HTTP/1.1\r\nContent-Length: 1\r\n\r\nx", True),
        (b"POST / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: h2c\r\nContent-Length: 1\r\n\r\nx", True),
        (
            b"POST / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: h2c\r\nTransfer-Encoding: chunked\r\n\r\n"
            b"1\r\nx\r\n0\r\n\r\n",
            True,
        ),
    ],
    ids=["1.0", "1.0 kept", "1.1 close", "1.1", "upgrade offered", "upgrade offered, chunked"],
)
def test_keep_alive_depends_on_http_version_and_connection_header(peer: Peer, data: bytes, kept: bool) -> None:
    peer.send(data, [50, 20])
    assert [(status, body) for status, _, body in peer.responses()] == [(200, b"x")]
    assert peer.transport.closed is not kept
    if kept:
        peer.send(post(b"next"))
        assert peer.responses()[-1][2] == b"next"


def test_connect_method_is_refused_and_closes_the_connection(peer: Peer) -> None:
    peer.send(b"CONNECT example.org:443 HTTP/1.1\r\nHost: example.org\r\n\r\n\x16\x03")
    assert [status for status, _, _ in peer.responses()] == [405]
    assert peer.transport.closed


def test_too_many_pipelined_requests_pause_reading_until_responses_are_sent(peer: Peer) -> None:
    peer.handler.hold = True
    peer.send(post(b"x") * limits.PIPELINED_REQUESTS_MAX)
    assert peer.transport.paused
    peer.send(post(b"held"))
    assert len(peer.handler.calls) == limits.PIPELINED_REQUESTS_MAX
    peer.handler.hold = False
    for call in list(peer.handler.calls):
        call.succeed(b"ok")
    peer.loop.turn()
    peer.loop.turn()
    assert not peer.transport.paused
    assert peer.responses()[-1][2] == b"held"


def test_body_buffer_grows_by_one_chunk_per_socket_read(peer: Peer) -> None:
    peer.server.body_bytes_max = 1_000_000
    body = bytes(450_000)
    request = post(body)
    peer.connection.data_received(request[:150_000])
    peer.connection.data_received(request[150_000:300_000])
    reading = peer.connection.reading
    assert reading is not None
    assert reading.parts is not None
    # The remainder of the slice that has the headers, and one part for each read after it.
    assert len(reading.parts) == 3
    peer.send(request[300_000:])
    assert [response[2] for response in peer.responses()] == [body]


def test_number_of_pipelined_requests_running_at_once_is_bounded(peer: Peer) -> None:
    peer.handler.hold = True
    bodies = [b"%d" % number for number in range(10 * limits.PIPELINED_REQUESTS_MAX)]
    template = b"POST / HTTP/1.1\r\nContent-Length: %d\r\n\r\n%b"
    data = b"".join(template % (len(body), body) for body in bodies)
    limit = limits.PIPELINED_REQUESTS_MAX + limits.FEED_BYTES_MAX // len(template % (1, b"0"))
    assert len(bodies) > 2 * limit, "more requests than may start at once"
    peer.send(data)
    assert peer.transport.paused
    peer.send(post(b"behind"))
    responded = 0
    while responded < len(bodies) + 1:
        waiting = peer.handler.calls[responded:]
        assert 0 < len(waiting) <= limit
        responded += len(waiting)
        for call in waiting:
            call.succeed(call.body)
        peer.loop.turn()
    assert [body for _, _, body in peer.responses()] == [*bodies, b"behind"]
    assert not peer.transport.paused


def test_client_that_does_not_read_is_paused_and_then_aborted(peer: Peer) -> None:
    peer.connection.pause_writing()
    assert peer.transport.paused
    peer.connection.resume_writing()
    assert not peer.transport.paused
    peer.connection.pause_writing()
    peer.wait(limits.WRITE_STALL_MS_MAX / 1000 + 1)
    assert peer.transport.aborted


@pytest.mark.parametrize(
    ("data", "seconds", "status"),
    [
        (b"POST / HT", limits.HEADER_READ_MS_MAX / 1000 + 1, 408),
        (post(b"xx")[:-1], limits.BODY_IDLE_MS_MAX / 1000 + 1, 408),
        (b"", limits.KEEP_ALIVE_IDLE_MS_MAX / 1000 + 1, None),
        (post(b"x"), limits.KEEP_ALIVE_IDLE_MS_MAX / 1000 + 1, 200),
    ],
    ids=["head", "body", "never a request", "idle after a response"],
)
def test_idle_or_stalled_connection_is_closed_after_its_timeout(
    peer: Peer, data: bytes, seconds: float, status: int | None
) -> None:
    peer.send(data) if data else None
    peer.wait(1)
    assert not peer.transport.closed
    peer.wait(seconds)
    assert [response[0] for response in peer.responses()] == ([] if status is None else [status])
    peer.wait(limits.LINGER_MS_MAX / 1000 + 1)
    assert peer.transport.closed


def test_slowly_sent_headers_time_out_despite_steady_progress(peer: Peer) -> None:
    for byte in b"POST / HTTP/1.1\r\nX: yyyyyyyyy":
        peer.send(bytes([byte]))
        peer.wait(limits.HEADER_READ_MS_MAX / 10_000)
    assert [response[0] for response in peer.responses()] == [408]
    assert peer.server.counts.http_refusals == {408: 1}


def test_connection_with_a_request_in_flight_does_not_time_out(peer: Peer) -> None:
    peer.handler.hold = True
    peer.send(post(b"x"))
    peer.wait(limits.KEEP_ALIVE_IDLE_MS_MAX / 1000 + 1)
    assert not peer.transport.closed


def test_connection_beyond_the_limit_gets_503_and_is_closed() -> None:
    peer = Peer(connections_max=1)
    second, transport = HttpConnection(peer.server), Transport()
    second.connection_made(transport)
    assert transport.closed
    assert parse_responses(b"".join(transport.written))[0][0] == 503
    second.data_received(post(b"x"))
    second.connection_lost(None)
    assert peer.server.counts.connections == 1
    peer.connection.connection_lost(None)
    assert peer.server.counts.connections == 0


def test_lost_connection_releases_its_buffers_and_drops_late_responses(peer: Peer) -> None:
    peer.handler.hold = True
    peer.send(post(b"x") + post(b"y" * 100)[:-1], [200])
    peer.send(b"")
    peer.connection.connection_lost(None)
    assert peer.server.body_bytes_buffered == 0
    peer.handler.calls[0].succeed(b"late")
    peer.loop.turn()
    assert peer.transport.written == []
    assert peer.server.counts.in_flight == 0


def test_client_that_half_closes_still_gets_its_responses(peer: Peer) -> None:
    peer.handler.hold = True
    peer.send(post(b"x"))
    assert peer.connection.eof_received() is True
    peer.handler.calls[0].succeed(b"ok")
    peer.loop.turn()
    assert [body for _, _, body in peer.responses()] == [b"ok"]
    assert peer.transport.closed


def test_server_shedding_connections_answers_pending_requests_before_closing(peer: Peer) -> None:
    peer.server.shed_connections()
    assert not peer.transport.closed
    peer.send(post(b"x") + post(b"y"))
    peer.loop.turn()
    assert [headers["connection"] for _, headers, _ in peer.responses()] == ["keep-alive", "close"]
    assert peer.transport.closed


def test_drain_closes_idle_connections_now_and_busy_ones_after_responding() -> None:
    idle, busy = Peer(), Peer()
    busy.handler.hold = True
    busy.send(post(b"x"))
    idle.connection.drain()
    busy.connection.drain()
    assert idle.transport.closed
    assert not busy.transport.closed
    busy.handler.calls[0].succeed(b"ok")
    busy.loop.turn()
    assert busy.transport.closed
    assert [headers["connection"] for _, headers, _ in busy.responses()] == ["close"]


def test_handler_exception_fails_only_its_own_request(peer: Peer) -> None:
    peer.send(post(b"1") + post(b"", target="boom") + post(b"3"))
    peer.loop.turn()
    assert [status for status, _, _ in peer.responses()] == [200, 500, 200]
    assert not peer.connection.busy


# The preface of HTTP/2 is refused in that protocol, and Hypothesis draws it from the constants of loaded modules.
@given(st.binary(max_size=400).filter(lambda data: not data.startswith(PREFACE)), PIECES)
def test_arbitrary_bytes_never_cause_a_server_error(data: bytes, pieces: list[int]) -> None:
    peer = Peer()
    peer.send(data, pieces)
    assert all(status < 500 for status, _, _ in peer.responses())
