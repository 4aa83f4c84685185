"""Sniffs the first bytes of a connection: HTTP/2 is handed to its protocol, and HTTP/1 gets an HTTP/1 error.

Invariant: nothing is written before the protocol is known, because an HTTP/1 client would treat an HTTP/2 frame as a
broken response and retry.
"""

import asyncio
from collections.abc import Callable
from typing import cast

_HTTP2 = b"PRI"
# The time allowed for the first bytes to arrive, and for a rejected client to finish sending and read the response.
WAIT_S_MAX = 5.0


class PrefaceReader(asyncio.Protocol):
    """Detects the protocol of one accepted connection. `refusal` is a complete HTTP/1.1 response."""

    def __init__(
        self, accept: Callable[[], asyncio.Protocol], refusal: bytes, ended: Callable[[PrefaceReader], None]
    ) -> None:
        """`ended` is called once, when the connection is handed over or lost."""
        self._ended = ended
        self._accept = accept
        self._refusal = refusal
        self._received = b""
        self._is_aborted = False
        self._transport: asyncio.Transport | None = None

    def abort(self) -> None:
        """Close the connection, or do so as soon as it is made."""
        self._is_aborted = True
        if self._transport is not None:
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._timer = asyncio.get_running_loop().call_later(WAIT_S_MAX, self.abort)
        if self._is_aborted:
            self.abort()

    def connection_lost(self, _error: Exception | None) -> None:
        self._timer.cancel()
        self._ended(self)

    def data_received(self, data: bytes) -> None:
        """Hand an HTTP/2 connection over to its protocol, or send the refusal to any other client."""
        if self._transport is None or len(self._received) >= len(_HTTP2):
            return  # already refused; closing with unread bytes would reset the connection and lose the response
        self._received += data
        if self._received.startswith(_HTTP2):
            self._timer.cancel()
            self._ended(self)
            connection = self._accept()
            self._transport.set_protocol(connection)
            connection.connection_made(self._transport)
            connection.data_received(self._received)
        elif len(self._received) >= len(_HTTP2):
            self._transport.write(self._refusal)
            # TLS cannot half-close. The refusal has a Content-Length, so the client closes the connection itself.
            if self._transport.can_write_eof():
                self._transport.write_eof()
