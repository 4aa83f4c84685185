"""A blocking DynamoDB client that is faster than an SDK and exposes headers, checksums and connections.

Invariant: it never retries or corrects anything, so the caller sees exactly what the server sent.
"""

import json
import socket
import ssl
from dataclasses import dataclass
from typing import Any

from access.signing import Credentials, sign
from runtime.clock import SystemClock

ANSWER_TIMEOUT_S = 15.0
_READ_BYTES = 65536


class ConnectionLost(Exception):
    """The connection closed before the response was complete. If `sent` is true, the request may have arrived."""

    def __init__(self, reason: str, *, sent: bool) -> None:
        super().__init__(reason)
        self.sent = sent


@dataclass(frozen=True, slots=True)
class Answer:
    """An HTTP response. Header names are lowercase."""

    status: int
    headers: dict[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def error(self) -> tuple[str, str]:
        """The error code, without its namespace, and the message of an error response."""
        document = self.json
        return document["__type"].rpartition("#")[2], document.get("message", document.get("Message", ""))


def request_bytes(
    operation: str,
    body: bytes,
    *,
    region: str = "us-east-1",
    headers: str = "",
    host: str = "trizone",
    credentials: Credentials | None = None,
) -> bytes:
    """Build the HTTP request for an operation, given by name (`PutItem`) or as a full X-Amz-Target value.

    `headers` holds extra header lines, each ending in CRLF. Without `credentials`, the signature is a placeholder that
    only an open cluster accepts.
    """
    target = operation if "." in operation else f"DynamoDB_20120810.{operation}"
    if credentials is not None:
        named = {"Host": host, "Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": target}
        service = "kms" if target.startswith("TrentService.") else "dynamodb"
        signed = sign(
            credentials, "POST", "/", named, body, region=region, service=service, now_ms=SystemClock.wall_ms()
        )
        lines = "".join(f"{name}: {value}\r\n" for name, value in signed.items())
        return f"POST / HTTP/1.1\r\n{lines}{headers}Content-Length: {len(body)}\r\n\r\n".encode("latin-1") + body
    head = (
        f"POST / HTTP/1.1\r\nHost: {host}\r\nContent-Type: application/x-amz-json-1.0\r\n"
        f"X-Amz-Target: {target}\r\n"
        f"Authorization: AWS4-HMAC-SHA256 Credential=local/20260101/{region}/dynamodb/aws4_request,"
        " SignedHeaders=host, Signature=0\r\n"
        f"{headers}Content-Length: {len(body)}\r\n\r\n"
    )
    return head.encode("latin-1") + body


class HttpConnection:
    """A keep-alive connection to a router. It connects on the first request."""

    def __init__(
        self,
        host: str,
        port: int,
        *,
        timeout_s: float = ANSWER_TIMEOUT_S,
        tls: ssl.SSLContext | None = None,
        credentials: Credentials | None = None,
    ) -> None:
        self._tls = tls
        self._credentials = credentials
        self._address = (host, port)
        self._timeout_s = timeout_s
        self._socket: socket.socket | None = None
        self._received = b""

    def __enter__(self) -> HttpConnection:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
        self._socket, self._received = None, b""

    def call(self, operation: str, request: object, *, region: str = "us-east-1", headers: str = "") -> Answer:
        """Send an operation and return the response.

        `request` is a JSON value or the raw body. `headers` holds extra header lines, each ending in CRLF.
        """
        body = request if isinstance(request, bytes) else json.dumps(request).encode()
        self.send(request_bytes(operation, body, region=region, headers=headers, credentials=self._credentials))
        return self.read_answer()

    def send(self, data: bytes) -> None:
        """Send raw bytes, connecting first if necessary. Raises ConnectionLost."""
        try:
            if self._socket is None:
                self._socket = socket.create_connection(self._address, timeout=self._timeout_s)
                self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if self._tls is not None:
                    self._socket = self._tls.wrap_socket(self._socket, server_hostname=self._address[0])
        except OSError as error:
            self.close()
            raise ConnectionLost(str(error), sent=False) from error
        try:
            self._socket.sendall(data)
        except OSError as error:
            self.close()
            raise ConnectionLost(str(error), sent=True) from error

    def read_answer(self) -> Answer:
        """Read the next response. Raises ConnectionLost."""
        while (end := self._received.find(b"\r\n\r\n")) < 0:
            self._receive()
        lines = self._received[:end].decode("latin-1").split("\r\n")
        headers = dict(self._header(line) for line in lines[1:])
        status = int(lines[0].split(" ", 2)[1])
        response_end = end + 4 + int(headers.get("content-length", 0))
        while len(self._received) < response_end:
            self._receive()
        body, self._received = self._received[end + 4 : response_end], self._received[response_end:]
        if headers.get("connection") == "close":
            self.close()
        return Answer(status, headers, body)

    @staticmethod
    def _header(line: str) -> tuple[str, str]:
        name, _, value = line.partition(":")
        return name.lower(), value.strip()

    def _receive(self) -> None:
        if self._socket is None:
            raise ConnectionLost("no connection", sent=True)
        try:
            data = self._socket.recv(_READ_BYTES)
        except OSError as error:
            self.close()
            raise ConnectionLost(str(error) or type(error).__name__, sent=True) from error
        if not data:
            self.close()
            raise ConnectionLost("the server closed the connection", sent=True)
        self._received += data
