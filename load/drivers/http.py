"""The HTTP driver. It uses keep-alive connections and does not retry, so every failure is counted.

Invariant: a request fails over to another router only if it was never sent.
"""

import os
import ssl
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

import orjson

from load.drivers.base import CallFailed, DriverUnavailable
from testbed.harness.connection import Lost, Pool, Reply, Routers, Unsent, short_reason
from testbed.harness.http import request_bytes

# Longer than timeouts.operation_ms, so a live router always responds first.
RESPONSE_TIMEOUT_S = 6.0
PORTS = {"http": 80, "https": 443}
# Some emulators reject a signature without a date, but none checks the value.
DATE_HEADER = "X-Amz-Date: 20260101T000000Z\r\n"


@dataclass(frozen=True, slots=True)
class Address:
    scheme: str
    host: str
    port: int

    @property
    def header(self) -> str:
        name = f"[{self.host}]" if ":" in self.host else self.host
        return name if self.port == PORTS[self.scheme] else f"{name}:{self.port}"


def address_of(url: str) -> Address:
    """Parse an endpoint URL such as `http://host:port`. Raises ValueError."""
    parts = urlsplit(url)
    port = parts.port  # raises ValueError if the port is not a number
    if parts.scheme not in PORTS or not parts.hostname:
        raise ValueError(f"invalid endpoint {url!r}; expected a URL such as http://127.0.0.1:8000")
    if parts.path not in ("", "/") or parts.query:
        raise ValueError(f"invalid endpoint {url!r}; expected a URL without a path or query")
    return Address(parts.scheme, parts.hostname, port or PORTS[parts.scheme])


# Builds an HTTP request from the action and the body.
Writer = Callable[[str, bytes], bytes]


class HttpDriver:
    """Sends requests over HTTP, spreading the clients over the endpoints."""

    def __init__(self, endpoints: Sequence[str], write: Writer | None = None, ca_file: str = "") -> None:
        """Pass `write` to build signed requests for endpoints that check signatures. Raises DriverUnavailable."""
        addresses = [address_of(url) for url in endpoints]
        tls = _tls_context(ca_file) if any(one.scheme == "https" for one in addresses) else None
        self._routers = Routers(
            [Pool(one.header, "", one.host, one.port, tls=tls if one.scheme == "https" else None) for one in addresses]
        )
        host = addresses[0].header
        self._write = write or (lambda action, body: request_bytes(action, body, host=host, headers=DATE_HEADER))

    async def call(self, client: int, action: str, request: Mapping[str, Any]) -> Mapping[str, Any]:
        data = self._write(action, orjson.dumps(request))
        try:
            _, reply = await self._routers.call(client, data, RESPONSE_TIMEOUT_S)
        except Unsent as error:
            raise CallFailed(f"not sent: {short_reason(error)}", is_unknown=False) from error
        except Lost as error:
            raise CallFailed(f"no answer: {short_reason(error)}", is_unknown=True) from error
        return parse_reply(reply)

    async def close(self) -> None:
        for pool in self._routers.pools:
            pool.close()


def _tls_context(ca_file: str) -> ssl.SSLContext:
    """Trust only `ca_file` if it is given, and otherwise the system's authorities and AWS_CA_BUNDLE."""
    bundle = ca_file or os.environ.get("AWS_CA_BUNDLE")
    try:
        context = ssl.create_default_context(cafile=ca_file or None)
        if bundle:
            context.load_verify_locations(bundle)
    except OSError as error:
        raise DriverUnavailable(f"cannot load the CA certificates in {bundle}: {error.strerror}") from error
    return context


def parse_reply(reply: Reply) -> Mapping[str, Any]:
    """Return the JSON body of a successful response. Raises CallFailed for any other response."""
    try:
        document: Any = orjson.loads(reply.body) if reply.body else {}
    except ValueError:
        document = None
    if not isinstance(document, dict):
        raise CallFailed(f"HTTP {reply.status} without JSON", repr(reply.body[:200]), is_unknown=True)
    if reply.status == 200:
        return document
    code = str(document.get("__type", "")).rpartition("#")[2] or f"HTTP {reply.status}"
    message = str(document.get("message") or document.get("Message") or "")
    raise CallFailed(code, message, is_unknown=reply.status >= 500, response=document)
