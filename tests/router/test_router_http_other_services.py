"""STS GetCallerIdentity and the requests of other services on the DynamoDB endpoint."""

import gzip

import botocore.session
import pytest
from botocore.parsers import create_parser
from http_peer import Peer, post

from services.cloudwatch.endpoint import HANDLERS

pytestmark = pytest.mark.unit

FORM = b"Action=GetCallerIdentity&Version=2011-06-15"


def without_target(body: bytes, *headers: str) -> bytes:
    return post(body, *headers).replace(b"X-Amz-Target: echo\r\n", b"")


@pytest.fixture(scope="module")
def send_to_sts():
    shape = botocore.session.get_session().get_service_model("sts").operation_model("GetCallerIdentity").output_shape

    def send(request: bytes) -> dict:
        peer = Peer()
        peer.send(request)
        ((status, headers, body),) = peer.responses()
        assert (headers["content-type"], peer.handler.calls) == ("text/xml", [])
        return create_parser("query").parse({"status_code": status, "headers": headers, "body": body}, shape)

    return send


REQUESTS = {
    "form": without_target(FORM, "Content-Type: application/x-www-form-urlencoded; charset=utf-8"),
    "other order": without_target(b"Version=2011-06-15&Action=GetCallerIdentity", "X-Other: header"),
    "compressed": without_target(gzip.compress(FORM), "Content-Encoding: gzip"),
    "presigned": b"GET /?%b&X-Amz-Signature=0 HTTP/1.1\r\nHost: x\r\n\r\n" % FORM,
    "query string": b"POST /?%b HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n" % FORM,
}


@pytest.mark.parametrize("name", REQUESTS)
def test_get_caller_identity_returns_the_root_user_of_the_default_account(send_to_sts, name: str) -> None:
    identity = send_to_sts(REQUESTS[name])
    assert identity.pop("ResponseMetadata")["RequestId"]
    assert identity == {"Account": "000000000000", "UserId": "000000000000", "Arn": "arn:aws:iam::000000000000:root"}


def test_unsupported_sts_action_gets_an_error_that_names_the_action(send_to_sts) -> None:
    error = send_to_sts(without_target(b"Action=GetFederationToken&Policy=" + b"x" * 900))["Error"]
    assert error["Code"] == "InvalidAction"
    assert "Trizone does not support GetFederationToken" in error["Message"]


@pytest.mark.parametrize(
    "request_bytes", [post(FORM), without_target(b"{}"), without_target(b"Action=%3Cb%3E"), without_target(b"\xff&=%")]
)
def test_non_sts_requests_are_passed_to_the_dynamodb_handler(request_bytes: bytes) -> None:
    peer = Peer()
    peer.send(request_bytes)
    assert len(peer.handler.calls) == 1


@pytest.mark.parametrize(("target", "is_offered"), [("TrentService.ListKeys", True), ("DynamoDB_20120810.Scan", False)])
def test_requests_for_other_aws_services_bypass_the_dynamodb_handler(target: str, is_offered: bool) -> None:
    peer = Peer()
    peer.server.rest = lambda exchange, method, path: (method, path) == (b"POST", b"/")
    peer.send(post(b"{}", target=target))
    assert len(peer.handler.calls) == (0 if is_offered else 1)


@pytest.mark.parametrize("operation", ["PutMetricData", *HANDLERS])
def test_old_cloudwatch_client_is_told_to_upgrade_only_if_its_operation_is_served(send_to_sts, operation: str) -> None:
    message = send_to_sts(without_target(f"Action={operation}&Version=2010-08-01".encode()))["Error"]["Message"]
    assert ("Upgrade" in message) == (operation in HANDLERS)
    assert (f"{operation} is not supported by Trizone" in message) == (operation not in HANDLERS)
