"""Requests with a real signature (AWS Signature Version 4), for endpoints that check it.

Used by load.drivers.make_driver. Signing costs more than the rest of a request, so it is skipped for open
clusters.
"""

from collections.abc import Callable

from access.signing import Credentials, sign
from load.drivers.base import DriverUnavailable
from load.drivers.http import Writer, address_of
from runtime.clock import SystemClock


def aws_credentials() -> Callable[[], Credentials]:
    """Return a provider of the default AWS credentials (environment, profile or role). Raises DriverUnavailable."""
    from botocore.session import Session  # type: ignore[import-untyped]

    found = Session().get_credentials()
    if found is None:
        reason = "no AWS credentials found; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"
        raise DriverUnavailable(reason)

    def current() -> Credentials:
        # Frozen for each request, because a role's credentials are renewed from time to time.
        frozen = found.get_frozen_credentials()
        return Credentials(frozen.access_key, frozen.secret_key, frozen.token or "")

    return current


def signing_writer(endpoint: str, region: str, credentials: Callable[[], Credentials]) -> Writer:
    host, clock = address_of(endpoint).header, SystemClock()

    def write(action: str, body: bytes) -> bytes:
        target = f"DynamoDB_20120810.{action}"
        headers = {"Host": host, "Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": target}
        now_ms = clock.wall_ms()
        signed = sign(credentials(), "POST", "/", headers, body, region=region, service="dynamodb", now_ms=now_ms)
        lines = "".join(f"{name}: {value}\r\n" for name, value in signed.items())
        return f"POST / HTTP/1.1\r\n{lines}Content-Length: {len(body)}\r\n\r\n".encode("latin-1") + body

    return write
