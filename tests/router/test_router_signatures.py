"""Signature Version 4 on the HTTP port. botocore is the signer."""

import gzip
import random
import re

import pytest
from botocore.auth import SigV4Auth
from http_peer import Peer, post
from refusals import refused
from signed_peer import ACCESS, ALICE, BOB, BODY, GET_ITEM, ClockFromNow, SignedPeer, signed

from access.signatures import read_signature
from access.signing import Credentials, body_hash, sign
from router import limits
from router.access.files import AccessFiles, UnusableFile, WatchedFile
from router.access.rate_limit import RateLimit

pytestmark = pytest.mark.unit

MISMATCH = "InvalidSignatureException: The request signature we calculated does not match"
UNKNOWN = "UnrecognizedClientException: The security token included in the request is invalid."


@pytest.fixture
def peer(tmp_path):
    return SignedPeer(tmp_path)


def takes_fast_path(peer, request: bytes) -> bool:
    return peer.connection.authenticator.fast_request(request) is not None


def test_signed_request_is_attributed_to_its_user_region_and_source_ip(peer) -> None:
    assert not takes_fast_path(peer, signed())
    for _ in ("through the parser", "on the fast path"):
        assert peer.round_trip(signed()) == (200, BODY)
        assert (peer.caller.principal.user_name, peer.handler.calls[-1].region) == ("alice", "eu-west-1")
        assert peer.caller.context == {"aws:securetransport": ("true",), "aws:sourceip": ("192.0.2.7",)}
        assert takes_fast_path(peer, signed())
    assert peer.error(signed(BOB)) == ""
    assert peer.caller.principal.user_name == "bob"


@pytest.mark.parametrize("path", ["//", "/./", "/a/..", "/a/b/../../", "/../"])
def test_a_path_is_normalized_before_it_is_verified_and_routed(peer, path: str) -> None:
    assert peer.round_trip(signed(path=path)) == (200, BODY)
    presigned = signed(ALICE, b"", {}, "sts", f"{path}?Action=GetCallerIdentity", "GET", expires_s=60)
    assert b"user/alice" in peer.round_trip(presigned)[1]


@pytest.mark.parametrize(
    "path", ["//a//b//", "/a/./b", "/a/b/..", "/a/../b/", "/a/.../..b", "/a/%2E%2E/b", "/a/?q=//."]
)
def test_signer_and_verifier_normalize_a_path_as_botocore_does(path: str) -> None:
    expected = SigV4Auth(None, "", "")._normalize_url_path(path.partition("?")[0])
    headers = sign(ALICE, "GET", path, {"Host": "h"}, b"", region="r", service="s", now_ms=0)
    raw_headers = [(name.encode(), value.encode()) for name, value in headers.items()]
    signature = read_signature(b"GET", path.encode(), raw_headers, service="s", now_ms=0)
    assert signature.canonical_head.split("\n")[1] == expected
    signature.check(ALICE.secret, body_hash(b""))


@pytest.mark.parametrize("query", ["X-Amz-Algorithm", "a=b&X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Signature=0"])
def test_request_signed_in_both_header_and_query_string_is_always_refused(peer, query: str) -> None:
    request, unchecked = signed(path=f"/?{query}"), Peer()
    unchecked.send(request)
    ((status, _, body),) = unchecked.responses()
    expected = 400, b'{"__type":"com.amazon.coral.service#InvalidSignatureException"}'
    assert (status, body) == peer.round_trip(request) == expected


def test_vpc_endpoint_id_comes_from_the_listener_and_cannot_be_spoofed_by_a_header(tmp_path) -> None:
    peer = SignedPeer(tmp_path, link="office")
    assert peer.error(signed(headers=GET_ITEM | {"X-Amzn-Vpce-Id": "other", "X-Forwarded-For": "10.1.1.1"})) == ""
    expected = {"aws:securetransport": ("true",), "aws:sourcevpce": ("office",), "aws:vpcsourceip": ("192.0.2.7",)}
    assert peer.caller.context == expected
    assert peer.round_trip(b"GET /writes HTTP/1.1\r\nHost: x\r\n\r\n")[0] == 404


@pytest.mark.parametrize(
    "earlier", [0, 1, 2], ids=["by the parser", "on the fast path", "as a change of the last head"]
)
def test_request_with_any_changed_byte_is_refused(peer, earlier: int) -> None:
    request = signed()
    for position in range(len(request)):
        for flipped in (1, 2):
            peer.connect()
            for _ in range(earlier):
                assert peer.error(request) == ""
            peer.handler.calls.clear()
            peer.send(request[:position] + bytes([request[position] ^ flipped]) + request[position + 1 :])
            # The HTTP version is the only byte here that is neither signed nor needed to find the request.
            assert not peer.handler.calls or position in (12, 14), request[: position + 1]
            peer.connection.connection_lost(None)


def swapped(pattern: str, replacement: str) -> bytes:
    return re.sub(pattern.encode(), replacement.encode(), signed(), count=1)


ERRORS = {
    "no header": (post(BODY), "MissingAuthenticationTokenException: Request is missing Authentication Token"),
    "another scheme": (swapped("AWS4-HMAC-SHA256", "Basic"), "MissingAuthenticationTokenException"),
    "no signature": (
        swapped(r", Signature=\w+", ""),
        "IncompleteSignatureException: Authorization header requires 'Signature' parameter. (Hashed",
    ),
    "no date": (swapped(r"X-Amz-Date: \w+\r\n", ""), "IncompleteSignatureException: Authorization header requires ex"),
    "bad date": (swapped(r"(X-Amz-Date: \d{4})\d\d", r"\g<1>13"), "IncompleteSignatureException: Date must be in ISO"),
    "short scope": (swapped("/eu-west-1", ""), "IncompleteSignatureException: Credential must have exactly 5"),
    "algorithm": (swapped("SHA256", "SHA512"), "IncompleteSignatureException: Unsupported AWS 'algorithm'"),
    "too old": (swapped(r"X-Amz-Date: \d{4}", "X-Amz-Date: 2000"), "InvalidSignatureException: Signature expired: 20"),
    "too new": (swapped(r"X-Amz-Date: \d{4}", "X-Amz-Date: 2400"), "InvalidSignatureException: Signature not yet cur"),
    "host unsigned": (swapped("host;", ""), "InvalidSignatureException: 'Host' must be a 'SignedHeader' in the AWS"),
    "target unsigned": (swapped(";x-amz-target", ""), "InvalidSignatureException: 'X-Amz-Target' must be a 'Signed"),
    "header twice": (swapped("host;", "host;host;"), "InvalidSignatureException: 'SignedHeaders' must name each"),
    "service": (signed(service="s3"), "InvalidSignatureException: Credential should be scoped to correct service: 'd"),
    "hidden region": (swapped("eu-west-1", "*system"), "InvalidSignatureException: Credential should be scoped to a v"),
    "unknown key": (signed(Credentials("AKIANOBODY", ALICE.secret)), UNKNOWN),
    "made-up token": (signed(Credentials(ALICE.access_key, ALICE.secret, "dG9rZW4=")), UNKNOWN),
    "wrong secret": (signed(Credentials(ALICE.access_key, BOB.secret)), MISMATCH),
    "unsigned payload": (signed(headers=GET_ITEM | {"X-Amz-Content-SHA256": "UNSIGNED-PAYLOAD"}), MISMATCH),
    "second target": (
        swapped("\r\nContent-Le", "\r\nX-Amz-Target: DynamoDB_20120810.DeleteItem\r\nContent-Le"),
        MISMATCH,
    ),
}


@pytest.mark.parametrize("name", ERRORS)
def test_signature_errors_match_dynamodb_and_are_counted(tmp_path, name: str) -> None:
    request, expected = ERRORS[name]
    peer = SignedPeer(tmp_path, clock=COLLECTED_AT)
    assert peer.error(signed_at(COLLECTED_AT)) == ""
    error = peer.error(request)
    assert error.startswith(expected)
    assert peer.server.counts.authentication_failures == {expected.partition(":")[0]: 1}
    assert "Signature=" not in error


# A long test run may begin these tests after the signatures above have expired.
COLLECTED_AT = ClockFromNow()


def signed_at(clock) -> bytes:
    """A request from Trizone's own signer."""
    headers = GET_ITEM | {"Host": "db.test", "Content-Length": str(len(BODY))}
    sent = sign(ALICE, "POST", "/", headers, BODY, region="eu-west-1", service="dynamodb", now_ms=clock.wall_ms())
    return "\r\n".join(["POST / HTTP/1.1", *(f"{k}: {v}" for k, v in sent.items()), "", ""]).encode() + BODY


def test_expired_signature_is_refused_even_if_it_was_accepted_earlier(peer) -> None:
    request = signed_at(peer.clock)
    assert peer.error(request) == ""
    peer.clock.advance(898)
    assert takes_fast_path(peer, request)
    peer.clock.advance(3)
    assert peer.error(request).startswith("InvalidSignatureException: Signature expired")


def chunked(request: bytes) -> bytes:
    head = request.partition(b"Content-Length")[0]
    return head + b"Transfer-Encoding: chunked\r\n\r\n5\r\n%b\r\n%x\r\n%b\r\n0\r\n\r\n" % (
        BODY[:5],
        len(BODY) - 5,
        BODY[5:],
    )


UPGRADE = b"\r\nConnection: Upgrade\r\nUpgrade: h2c\r\nContent-Length"
FORMS = {
    "chunked": lambda: chunked(signed()),
    "absolute target": lambda: signed().replace(b"POST / ", b"POST https://db.test "),
    "spaces after the values": lambda: re.sub(rb"(: .*)\r\n", rb"\1 \t\r\n", signed()),
    "compressed": lambda: signed(body=gzip.compress(BODY), headers=GET_ITEM | {"Content-Encoding": "gzip"}),
    "offer to upgrade": lambda: signed().replace(b"\r\nContent-Length", UPGRADE),
    "spaces in a header": lambda: signed(headers=GET_ITEM | {"X-Note": "a   b"}),
}


@pytest.mark.parametrize("name", FORMS)
def test_signature_check_accepts_every_form_of_request_body(peer, name: str) -> None:
    assert peer.round_trip(FORMS[name]()) == (200, BODY)
    assert peer.round_trip(signed()) == (200, BODY)


def test_a_large_body_is_hashed_in_a_thread(tmp_path) -> None:
    peer, body = SignedPeer(tmp_path, body_bytes_max=1 << 20), bytes(limits.HASHED_ON_LOOP_BYTES_MAX + 1)
    for request, status in ((signed(body=body), 200), (signed(body=body)[:-1] + b"x", 400)):
        peer.transport.written.clear()
        peer.send(request)
        assert not peer.responses()
        peer.loop.wait_for_thread()
        assert peer.responses()[0][0] == status
    assert len(peer.handler.calls) == 1


@pytest.mark.parametrize(
    ("method", "path", "headers", "service", "refusal_status"),
    [
        ("GET", "/2015-03-31/event-source-mappings/?FunctionName=a%3Ab%20c&Marker=", {}, "lambda", 403),
        ("GET", "/2017-03-31/tags/arn%3Aaws%3Alambda", {}, "lambda", 403),
        ("GET", "/triggers", {}, "dynamodb", 400),
        ("POST", "/", {"X-Amz-Target": "TrentService.ListKeys"}, "kms", 400),
    ],
)
def test_lambda_kms_and_trigger_endpoints_require_a_valid_signature(
    peer, method, path, headers, service, refusal_status
) -> None:
    seen = []
    peer.server.rest = lambda exchange, *_: seen.append(exchange.caller) or exchange.succeed(b"{}") or True
    wrong = Credentials(ALICE.access_key, BOB.secret)
    assert peer.round_trip(signed(wrong, b"", headers, service, path, method))[0] == refusal_status
    assert peer.round_trip(signed(ALICE, b"", headers, service, path, method))[0] == 200
    assert [caller.principal.user_name for caller in seen] == ["alice"]


def test_unsigned_health_checks_and_preflights_succeed_without_reaching_api_handlers(peer) -> None:
    peer.server.rest = lambda *_: pytest.fail("an unsigned request reached a feature")
    for path in (b"/", b"/majority", b"/writes"):
        assert peer.round_trip(b"GET %b HTTP/1.1\r\nHost: x\r\n\r\n" % path)[0] == 200
    assert peer.round_trip(b"OPTIONS /triggers HTTP/1.1\r\nHost: x\r\nOrigin: app://a\r\n\r\n") == (200, b"")


def test_reloaded_access_file_applies_to_open_connections(peer) -> None:
    assert peer.error(signed()) == ""
    peer.reload(ACCESS.replace("alice: {", "alice: {tags: {team: a}, "))
    assert peer.error(signed()) == ""
    assert peer.caller.principal.tags == {"team": "a"}
    peer.reload(ACCESS.replace(ALICE.secret, "a-new-secret-of-alice"))
    assert peer.error(signed()).startswith(MISMATCH)
    peer.reload(ACCESS.replace(ALICE.access_key, "AKIAOTHER"))
    assert peer.error(signed()) == UNKNOWN


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (ACCESS + "userz: {}\n", "access.yaml:15: unknown field"),
        (ACCESS + 'root: "\\U00110000"\n', "access.yaml:15: not valid YAML"),
        (ACCESS + 'root: "\\UFFFFFFFF"\n', "access.yaml:15: not valid YAML"),
        (None, "cannot read"),
    ],
    ids=["unknown field", "no such character", "overflow", "missing"],
)
def test_broken_access_file_leaves_the_last_valid_one_in_effect(peer, text, problem: str) -> None:
    peer.file.unlink() if text is None else peer.file.write_text(text)
    assert [peer.access.poll() for _ in range(3)] == [False] * 3
    assert problem in peer.access.problem
    assert peer.error(signed()) == ""
    with pytest.raises(UnusableFile, match=problem):
        AccessFiles(str(peer.file))
    peer.reload(ACCESS)
    assert peer.access.problem == ""


def test_partially_written_access_file_is_not_loaded(peer) -> None:
    before = peer.access.accounts
    peer.file.write_text(ACCESS.partition("roles:")[0])
    assert not peer.access.poll()
    peer.file.write_text(ACCESS)
    assert [peer.access.poll() for _ in range(2)] == [False, False]
    assert peer.access.accounts is before


def test_large_request_with_an_unknown_access_key_is_refused_before_its_body_is_read(tmp_path) -> None:
    peer = SignedPeer(tmp_path, body_bytes_max=1 << 20)
    request = signed(Credentials("AKIANOBODY", "x"), bytes(limits.UNSIGNED_BODY_BYTES_MAX + 1))
    assert peer.error(request.partition(b"\0")[0]) == UNKNOWN
    assert peer.connection.is_ending


def test_memory_for_unauthenticated_request_bodies_is_limited(peer) -> None:
    peer.server.unverified_bytes_buffered_max = 500
    assert peer.error(signed()) == ""
    peer.send(signed(body=bytes(900))[:-1])
    client = peer.transport
    peer.connect()
    assert peer.round_trip(signed(body=bytes(900))[:-1])[0] == 503
    assert (peer.server.unverified_bytes_buffered, client.closed) == (0, False)


def test_a_connection_must_authenticate_in_time(peer) -> None:
    assert peer.error(signed()) == ""
    peer.wait(limits.UNVERIFIED_MS_MAX / 1000 + 1)
    assert not peer.transport.closed
    peer.connect()
    for is_closed in (False, True):
        assert peer.error(post(BODY))
        peer.wait(limits.UNVERIFIED_MS_MAX / 2000 + 1)
        assert peer.transport.closed == is_closed


def test_only_unauthenticated_connections_are_evicted_at_the_connection_limit(tmp_path) -> None:
    peer = SignedPeer(tmp_path, connections_max=2)
    assert peer.error(signed()) == ""
    client = peer.transport
    peer.connect()
    unauthenticated = peer.transport
    peer.connect()
    assert peer.error(signed()) == ""
    assert (client.closed, unauthenticated.closed) == (False, True)
    peer.connect()
    assert (peer.responses()[0][0], client.closed) == (503, False)


def test_only_authenticated_requests_count_against_the_rate_limit(tmp_path) -> None:
    clock = ClockFromNow()
    peer = SignedPeer(tmp_path, clock=clock, rate_limit=RateLimit(2, clock.monotonic))
    assert all(peer.error(post(BODY)) for _ in range(3))
    assert [peer.error(signed()).partition(":")[0] for _ in range(3)] == ["", "", "ThrottlingException"]
    clock.advance(0.5)
    assert [peer.error(signed()).partition(":")[0] for _ in range(2)] == ["", "ThrottlingException"]
    assert peer.server.counts.rate_limited == 2


def test_a_stopping_router_does_not_wait_for_an_idle_tls_client(peer) -> None:
    peer.transport.can_write_eof = lambda: False
    assert peer.error(signed()) == ""
    peer.server.drain()
    assert (peer.transport.closed, peer.transport.aborted) == (True, False)
    peer.loop.run_timers()
    assert peer.transport.aborted


def test_parse_error_on_access_file_reload_does_not_leak_secrets(tmp_path) -> None:
    path = tmp_path / "number"
    path.write_text("1")
    file = WatchedFile(path, lambda content, _source: int(content))
    path.write_text(ALICE.secret)
    assert (file.poll(), file.poll(), file.value) == (False, False, 1)
    assert "ValueError" in file.problem
    assert ALICE.secret not in file.problem


def test_request_signed_for_kms_is_accepted_by_kms_but_refused_by_dynamodb(peer) -> None:
    def request(target: str) -> bytes:
        headers = {"X-Amz-Target": target, "Host": "db.test", "Content-Length": "2"}
        sent = sign(ALICE, "POST", "/", headers, b"{}", region="dynamodb", service="kms", now_ms=peer.clock.wall_ms())
        return "\r\n".join(["POST / HTTP/1.1", *(f"{k}: {v}" for k, v in sent.items()), "", "{}"]).encode()

    assert peer.error(request("TrentService.ListKeys")) == ""
    assert "scoped to correct service" in peer.error(request("DynamoDB_20120810.ListTables"))


def test_the_region_of_a_console_request_must_be_signed() -> None:
    sent = sign(ALICE, "POST", "/", {"Host": "db.test"}, b"", region="eu-west-1", service="dynamodb", now_ms=0)
    headers = [(name.encode(), value.encode()) for name, value in (sent | {"X-Trizone-Region": "other"}).items()]
    with refused(message_part="'X-Trizone-Region' must be a 'SignedHeader'"):
        read_signature(b"POST", b"/", headers, service="dynamodb", now_ms=0)


def test_malformed_bytes_after_an_http_upgrade_request_get_400(peer) -> None:
    peer.send(b"GET / HTTP/1.1\r\nHost: x" + UPGRADE + b": 0\r\n\r\n\xff\xff")
    assert [status for status, _, _ in peer.responses()] == [200, 400]


def test_oversized_http_trailer_is_refused_with_431(peer) -> None:
    peer.send(chunked(signed()).removesuffix(b"\r\n") + b"X-Trailer: ")
    peer.send(b"x" * 2 * limits.HEADER_BYTES_MAX)
    assert [status for status, _, _ in peer.responses()] == [431]


def test_request_body_sent_in_tiny_chunks_is_buffered_compactly(tmp_path) -> None:
    peer, count = SignedPeer(tmp_path, body_bytes_max=1 << 20), 20_000
    head = signed(body=b"ab" * count).partition(b"Content-Length")[0]
    peer.send(head + b"Transfer-Encoding: chunked\r\n\r\n" + b"2\r\nab\r\n" * count)
    assert len(peer.connection.reading.parts) < 100
    assert peer.round_trip(b"0\r\n\r\n") == (200, b"ab" * count)


def test_request_body_counts_as_unauthenticated_memory_until_verified(tmp_path) -> None:
    peer, body = SignedPeer(tmp_path, body_bytes_max=1 << 20), bytes(limits.HASHED_ON_LOOP_BYTES_MAX + 1)
    peer.send(signed(body=body))
    assert peer.server.unverified_bytes_buffered == len(body)
    peer.loop.wait_for_thread()
    assert peer.server.unverified_bytes_buffered == 0


def test_cached_signature_checks_give_the_same_result_as_fresh_checks(peer) -> None:
    """A signer that has seen valid and changed requests decides like one that has seen none."""
    rng, targets = random.Random(1), [{"X-Amz-Target": f"DynamoDB_20120810.{name}"} for name in ("Scan", "Query")]
    valid = [
        signed(body=body, headers=GET_ITEM | target).replace(b"\r\nContent-Le", extra + b"\r\nContent-Le")
        for body in (BODY, b"{}")
        for target in targets
        for extra in (b"", b"\r\nAccept-Encoding: gzip", b"\r\nAccept-Encoding: br", b"\r\nAmz-Sdk-Request: a b")
    ]
    assert peer.error(valid[0]) == ""
    used, accepted = peer.connection.authenticator, 0
    for _ in range(1000):
        request = rng.choice(valid)
        if rng.random() < 0.5:
            position = rng.randrange(len(request))
            request = request[:position] + rng.choice([b"", b"0", b" ", b"\n", b"\r\n"]) + request[position + 1 :]
        peer.connect()
        assert peer.error(valid[0]) == ""
        expected = peer.connection.authenticator.fast_request(request)
        assert used.fast_request(request) == expected, request
        accepted += expected is not None
        peer.connection.connection_lost(None)
    assert 400 < accepted < 600


def test_a_query_signature_without_its_algorithm_counts_as_none_and_ends_the_connection(peer):
    peer.send(signed(body=b"", expires_s=60).replace(b"X-Amz-Algorithm", b"Other"))
    ((status, headers, body),) = peer.responses()
    assert (status, headers["connection"]) == (400, "close")
    assert b"MissingAuthenticationTokenException" in body
