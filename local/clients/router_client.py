"""The client that all commands use for a router's HTTP port.

It sends each request once. Only the caller knows whether a request is idempotent, so retries are left to it.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

import orjson

from access.signing import Credentials
from local.security.credentials import DEFAULT_REGION, client_tls, credentials_of, signed_headers
from runtime.json_type import Json
from topology.settings.cluster import ClusterSettings, RouterSettings
from wire.callers import CALLER_HEADER, OWN_CALLER
from wire.http_client import HttpClient, Response, http_url
from wire.tls_roles import ROUTER

# The prefix of X-Amz-Target and the service name in the signature, for each API.
_APIS: Final = {
    "dynamodb": ("DynamoDB_20120810", "dynamodb"),
    "streams": ("DynamoDBStreams_20120810", "dynamodb"),
    "trizone": ("Trizone", "dynamodb"),
    "kms": ("TrentService", "kms"),
    "application-autoscaling": ("AnyScaleFrontendService", "application-autoscaling"),
}


class JsonReply(NamedTuple):
    """A parsed response. `code` and `message` are those of an error, and otherwise empty."""

    members: Json
    code: str
    message: str

    @classmethod
    def parse(cls, body: bytes) -> JsonReply:
        """Raises ValueError unless the body is a JSON object."""
        if not isinstance(members := orjson.loads(body), dict):
            raise ValueError("the response is not a JSON object")
        code = members.get("__type", "").rpartition("#")[2]
        return cls(members, code, members.get("message") or members.get("Message") or "")


class RouterClient:
    """A thread-safe client that signs requests to a router's HTTP port. Creating it raises CommandError."""

    def __init__(
        self,
        settings: ClusterSettings,
        router: RouterSettings,
        timeout_s: float,
        *,
        credentials: Credentials | None = None,
        connect_timeout_s: float | None = None,
        bytes_max: int | None = None,
        idle_max: int = 0,
    ) -> None:
        self._credentials = credentials or credentials_of(settings)
        self._region = settings.regions.own or DEFAULT_REGION
        self._url = http_url(router.http_host, router.http_port, settings.scheme)
        self._client = HttpClient(
            self._url,
            timeout_s,
            connect_timeout_s=connect_timeout_s,
            bytes_max=bytes_max,
            idle_max=idle_max,
            tls=client_tls(settings),
            role=ROUTER,
        )

    def request(
        self,
        method: str,
        path: str,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
        *,
        region: str = "",
        service: str = "dynamodb",
    ) -> Response:
        """Send one request, by default for the cluster's own region. Raises HttpError."""
        region = region or self._region
        signed = signed_headers(
            self._credentials, self._url, method, path, body, headers or {}, region=region, service=service
        )
        return self._client.request(method, path, body, signed | {CALLER_HEADER: OWN_CALLER})

    def call(self, api: str, operation: str, body: bytes, region: str = "") -> Response:
        """Send one request in AWS's JSON protocol. Raises HttpError."""
        prefix, service = _APIS[api]
        headers = {"X-Amz-Target": f"{prefix}.{operation}", "Content-Type": "application/x-amz-json-1.0"}
        return self.request("POST", "/", body, headers, region=region, service=service)

    def close(self) -> None:
        """Close the idle connections."""
        self._client.close()
