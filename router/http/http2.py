"""Rejects a client that starts with HTTP/2. This port serves only HTTP/1.1, and the SDK has its own port.

Such a client is usually the SDK with the wrong port. It gets a gRPC status, because it would otherwise retry until its
deadline. Other clients get status 505.
"""

import asyncio

from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import RequestReceived
from h2.exceptions import ProtocolError

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
# The connection is closed if this much arrives without a request.
RECEIVED_BYTES_MAX = 64 * 1024
# Clients do not retry this gRPC status.
_FAILED_PRECONDITION = "9"


class Refusal(asyncio.Protocol):
    """Replaces the HttpConnection after an HTTP/2 preface, and sends one response followed by GOAWAY."""

    def __init__(self, replaced: asyncio.Protocol, transport: asyncio.Transport, sdk_address: str) -> None:
        """The server still tracks the connection as `replaced`, which is therefore notified when it closes."""
        self._replaced = replaced
        self._transport = transport
        where = f"the SDK connects to {sdk_address}" if sdk_address else "this router has no SDK port"
        self._message = f"this port is for HTTP/1.1 (boto3, aws-cli); {where}"
        self._received_bytes = 0
        self._has_responded = False
        self._h2 = H2Connection(H2Configuration(client_side=False, header_encoding="latin-1"))
        self._h2.initiate_connection()
        self._h2.receive_data(PREFACE)

    def data_received(self, data: bytes) -> None:
        # After the response, leave closing to the client or the server's sweep. Closing while the request body is still
        # arriving would reset the connection before the client has read the response.
        if self._has_responded:
            return
        self._received_bytes += len(data)
        try:
            for event in self._h2.receive_data(data[:RECEIVED_BYTES_MAX]):
                if isinstance(event, RequestReceived):
                    self._respond(event)
                    break
        except ProtocolError:
            self._transport.close()
            return
        self._transport.write(self._h2.data_to_send())
        if not self._has_responded and self._received_bytes > RECEIVED_BYTES_MAX:
            self._transport.close()

    def connection_lost(self, exc: Exception | None) -> None:
        self._replaced.connection_lost(exc)

    def _respond(self, request: RequestReceived) -> None:
        headers = {str(name): str(value) for name, value in request.headers}
        if headers.get("content-type", "").startswith("application/grpc"):
            status = [("grpc-status", _FAILED_PRECONDITION), ("grpc-message", self._message)]
            response = [(":status", "200"), ("content-type", "application/grpc"), *status]
            self._h2.send_headers(request.stream_id, response, end_stream=True)
        else:
            body = b"" if headers.get(":method") == "HEAD" else f"{self._message}\n".encode()
            self._h2.send_headers(request.stream_id, [(":status", "505"), ("content-type", "text/plain")])
            self._h2.send_data(request.stream_id, body, end_stream=True)
        self._h2.close_connection(additional_data=self._message.encode(), last_stream_id=request.stream_id)
        self._has_responded = True
