"""The settings' section `dynamodb_local`."""

import pytest
from http_peer import Peer, post
from signed_peer import BODY, SignedPeer, signed

from topology.settings.loader import load_settings

pytestmark = pytest.mark.unit

FROM_IRELAND = "Authorization: AWS4-HMAC-SHA256 Credential=key/20260101/eu-west-1/dynamodb/aws4_request, Signature=0"


@pytest.mark.parametrize("pieces", [None, [10]], ids=["fast path", "parser"])
@pytest.mark.parametrize(("shared", "expected"), [("", "eu-west-1"), ("us-east-1", "us-east-1")])
def test_shared_db_mode_overrides_the_request_region(shared: str, expected: str, pieces: list[int] | None) -> None:
    peer = Peer(shared_region=shared)
    peer.send(post(b"{}", FROM_IRELAND), pieces)
    assert [call.region for call in peer.handler.calls] == [expected]


def test_shared_db_mode_overrides_the_region_of_an_authenticated_request(tmp_path) -> None:
    peer = SignedPeer(tmp_path, shared_region="us-east-1")
    assert [peer.round_trip(signed()) for _ in ("parser", "fast path")] == [(200, BODY)] * 2
    assert peer.connection.authenticator.fast_request(signed()) is not None
    assert [call.region for call in peer.handler.calls] == ["us-east-1"] * 2


def test_health_check_on_the_root_path_returns_400_when_emulating_dynamodb_local() -> None:
    peer = Peer(rejects_ping=True)
    for path, peer.is_ready in (("/", False), ("/", True), ("/majority", True), ("/writes", True)):
        peer.send(f"GET {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
    assert [status for status, _, _ in peer.responses()] == [503, 400, 200, 200]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("regions: {own: eu-west-1}", ""),
        ("dynamodb_local: {shared_db: true}", "us-east-1"),
        ("dynamodb_local: {shared_db: true}\nregions: {own: eu-west-1}", "eu-west-1"),
    ],
)
def test_shared_db_mode_uses_the_default_region_of_the_cluster(text: str, expected: str) -> None:
    assert load_settings(text, "cluster.yaml").shared_region == expected


def test_empty_parameter_list_is_rejected_as_on_aws_unless_the_setting_accepts_it(store_bench) -> None:
    lenient = type(store_bench)(accepts_empty_parameters=True)
    for bench in (lenient, store_bench):
        bench.add_table("things", "pk S")
    request = {"Statement": "SELECT * FROM things", "Parameters": []}
    assert lenient.call("ExecuteStatement", request).response == {"Items": []}
    assert "Value '[]' at 'parameters'" in store_bench.call("ExecuteStatement", request).error.message
