"""The load drivers: request signing, endpoint parsing, and the classification of error responses."""

import asyncio
import hashlib
import hmac

import pytest

from load.drivers import make_driver, sdk
from load.drivers.base import CallFailed, DriverUnavailable
from load.drivers.http import Address, address_of, parse_reply
from load.drivers.signing import aws_credentials, signing_writer
from testbed.harness.connection import Reply

pytestmark = pytest.mark.unit

SECRET = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"


def digest(key: bytes, text: str) -> bytes:
    return hmac.new(key, text.encode(), hashlib.sha256).digest()


def test_sigv4_signature_is_valid_for_the_request_as_sent(monkeypatch: pytest.MonkeyPatch) -> None:
    """Verify the signature as a server would, with the published Signature Version 4 algorithm."""
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "AKIDEXAMPLE")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
    monkeypatch.delenv("AWS_SESSION_TOKEN", raising=False)
    write = signing_writer("https://dynamodb.eu-west-1.amazonaws.com:443/", "eu-west-1", aws_credentials())
    data = write("GetItem", b'{"a":1}')
    head, _, body = data.partition(b"\r\n\r\n")
    lines = head.decode().split("\r\n")
    assert (lines[0], body) == ("POST / HTTP/1.1", b'{"a":1}')
    headers = {name.lower(): value for name, value in (line.split(": ", 1) for line in lines[1:])}
    assert len(headers) == len(lines) - 1
    assert headers["host"] == "dynamodb.eu-west-1.amazonaws.com"
    scheme, _, rest = headers["authorization"].partition(" ")
    given = dict(part.split("=", 1) for part in rest.split(", "))
    scope = given["Credential"].removeprefix("AKIDEXAMPLE/")
    signed = given["SignedHeaders"].split(";")
    assert {"host", "x-amz-target", "x-amz-date"} <= set(signed)
    covered = [f"{name}:{headers[name]}" for name in signed]
    payload = hashlib.sha256(body).hexdigest()
    canonical = "\n".join(["POST", "/", "", *covered, "", given["SignedHeaders"], payload])
    text = "\n".join([scheme, headers["x-amz-date"], scope, hashlib.sha256(canonical.encode()).hexdigest()])
    key = f"AWS4{SECRET}".encode()
    for part in scope.split("/"):
        key = digest(key, part)
    assert digest(key, text).hex() == given["Signature"]


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("http://127.0.0.1:8000", Address("http", "127.0.0.1", 8000)),
        ("https://example.org/", Address("https", "example.org", 443)),
        ("http://[::1]:8000", Address("http", "::1", 8000)),
    ],
)
def test_endpoint_url_is_parsed_into_scheme_host_and_port(url: str, expected: Address) -> None:
    assert address_of(url) == expected
    assert expected.header in url


@pytest.mark.parametrize("url", ["127.0.0.1:8000", "ftp://a", "http://", "http://a:b", "http://a/path", "http://a?x=1"])
def test_invalid_endpoint_url_is_refused(url: str) -> None:
    with pytest.raises(ValueError, match=r"endpoint|[Pp]ort"):
        address_of(url)


@pytest.mark.parametrize(
    ("status", "body", "code", "is_unknown"),
    [
        (400, b'{"__type":"com.amazonaws.dynamodb.v20120810#ThrottlingException"}', "ThrottlingException", False),
        (500, b'{"__type":"x#InternalServerError","message":"?"}', "InternalServerError", True),
        (502, b"<html>", "HTTP 502 without JSON", True),
        (404, b"{}", "HTTP 404", False),
        (200, b"[]", "HTTP 200 without JSON", True),
    ],
)
def test_error_response_is_classified_as_a_definite_or_unknown_outcome(
    status: int, body: bytes, code: str, is_unknown: bool
) -> None:
    with pytest.raises(CallFailed) as failed:
        parse_reply(Reply(status, body, ""))
    assert (failed.value.code, failed.value.is_unknown) == (code, is_unknown)


def test_missing_sdk_error_explains_how_to_install_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sdk, "MODULE", "trizone_that_is_not_installed")
    with pytest.raises(DriverUnavailable, match=r"pipx inject trizone-server \./client.*pip install \./client"):
        asyncio.run(make_driver("sdk", ["127.0.0.1:8100"], region="us-east-1", sign=False))
