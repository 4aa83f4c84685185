"""Requests with a real signature (AWS Signature Version 4), for endpoints that check it.

Made by load.drivers.make_driver when it is asked for. The credentials are those that botocore finds for every AWS tool:
environment, profile, role. Signing costs more than the rest of a request: it is not done where nobody looks.
"""

from __future__ import annotations

from botocore.auth import SigV4Auth  # type: ignore[import-untyped]
from botocore.awsrequest import AWSRequest  # type: ignore[import-untyped]
from botocore.session import Session  # type: ignore[import-untyped]

from load.drivers.base import DriverUnavailable
from load.drivers.http import Writer, address_of


def signing_writer(endpoint: str, region: str) -> Writer:
    """Writes signed requests. Raises DriverUnavailable when there are no credentials."""
    credentials = Session().get_credentials()
    if credentials is None:
        reason = "no AWS credentials found; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"
        raise DriverUnavailable(reason)
    address = address_of(endpoint)
    url = f"{address.scheme}://{address.header}/"

    def write(action: str, body: bytes) -> bytes:
        headers = {
            "Content-Type": "application/x-amz-json-1.0",
            "X-Amz-Target": f"DynamoDB_20120810.{action}",
            "Content-Length": str(len(body)),
        }
        request = AWSRequest(method="POST", url=url, data=body, headers=headers)
        # Frozen for each request: a role's credentials are renewed now and then.
        SigV4Auth(credentials.get_frozen_credentials(), "dynamodb", region).add_auth(request)
        lines = "".join(f"{name}: {value}\r\n" for name, value in request.headers.items())
        return f"POST / HTTP/1.1\r\nHost: {address.header}\r\n{lines}\r\n".encode("latin-1") + body

    return write
