"""Connections from the Node processes of a test command. Each line that they send is a JSON message, and gets one back.

A connection begins with a line that holds the listener's secret, because other users can reach a loopback port too.
"""

import json
import math
import secrets
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from runtime.clock import SystemClock
from runtime.json_type import Json

POLL_S: Final = 0.05
GREETING_S_MAX: Final = 5.0
MESSAGE_BYTES_MAX: Final = 1 << 26


class Lost(Exception):
    """The other process has ended or does not respond. The argument says which, as a symptom of its test."""


class Channel:
    """Methods raise Lost."""

    def __init__(self, connection: socket.socket) -> None:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._connection = connection
        self._lines = connection.makefile("rb")

    def receive(self, timeout_s: float | None) -> Json:
        message: Json = json.loads(self.read_line(timeout_s))
        return message

    def read_line(self, timeout_s: float | None) -> bytes:
        try:
            self._connection.settimeout(timeout_s)
            if (line := self._lines.readline(MESSAGE_BYTES_MAX)).endswith(b"\n"):
                return line
        except TimeoutError:
            raise Lost(f"did not finish within {timeout_s:.0f} s") from None
        except OSError:
            pass
        raise Lost("ended its process")

    def respond(self, **response: object) -> None:
        # The next `receive` notices if the process has ended.
        with suppress(OSError):
            self._connection.sendall(json.dumps(response).encode() + b"\n")

    def close(self) -> None:
        self._lines.close()
        self._connection.close()


class Listener:
    """Must be closed. `address` tells a process how to connect."""

    def __init__(self) -> None:
        self._socket = socket.create_server(("127.0.0.1", 0))
        self._socket.settimeout(POLL_S)
        self._secret = secrets.token_hex()
        self.address = {"port": self._socket.getsockname()[1], "secret": self._secret}

    def accept(self, timeout_s: float | None, is_expected: Callable[[], bool] = lambda: True) -> Channel | None:
        """Wait for a connection. Returns None after `timeout_s`, or as soon as none `is_expected`."""
        end_s = SystemClock.monotonic() + (timeout_s or math.inf)
        while is_expected() and SystemClock.monotonic() < end_s:
            with suppress(TimeoutError):
                channel = Channel(self._socket.accept()[0])
                with suppress(Lost):
                    if secrets.compare_digest(channel.read_line(GREETING_S_MAX).strip(), self._secret.encode()):
                        return channel
                channel.close()
        return None

    def close(self) -> None:
        self._socket.close()
