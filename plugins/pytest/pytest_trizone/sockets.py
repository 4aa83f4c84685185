"""Connects to the cluster in tests that block, record or mock the network, as with pytest-socket or vcrpy.

Such tools replace members of `socket` and `http.client` during a test. This module keeps the originals from the time
when pytest loaded the plugin. It changes nothing globally, so the tools still see the connections to all other servers.
"""

from __future__ import annotations

import http.client
import socket
import sys
from contextlib import ExitStack

_Socket, _connect, _getaddrinfo = socket.socket, socket.socket.connect, socket.getaddrinfo
_HTTPConnection = http.client.HTTPConnection


def is_guarded() -> bool:
    """Whether a tool may intercept an ordinary connection now."""
    current = socket.socket, socket.socket.connect, http.client.HTTPConnection
    return current != (_Socket, _connect, _HTTPConnection) or "aioresponses" in sys.modules


def connect(host: str, port: int, timeout_s: float | None) -> socket.socket:
    """Like `socket.create_connection`. Raises OSError."""
    failure = OSError(f"{host} has no address")
    for family, kind, protocol, _, address in _getaddrinfo(host, port, type=socket.SOCK_STREAM):
        try:
            with ExitStack() as cleanup:
                connection = cleanup.enter_context(_Socket(family, kind, protocol))
                connection.settimeout(timeout_s)
                # Headers and body are sent separately, so Nagle's algorithm would add 40 ms to each request.
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                _connect(connection, address)
                cleanup.pop_all()
                return connection
        except OSError as error:
            failure = error
    raise failure
