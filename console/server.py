"""The HTTP server of the admin port, with one thread per connection and a bounded number of threads.

Invariant: the event loop that serves DynamoDB clients does no I/O for this port. A slow, silent or vanished peer
occupies one thread for a bounded time.
"""

import io
import math
import socket
import sys
import threading
from contextlib import suppress
from typing import Any

from console import limits
from console.app import CONNECTION_ENDS
from router.limits import LINGER_MS_MAX
from runtime.clock import SystemClock
from runtime.logs import get_logger
from runtime.wsgi import Application, Exchange, QuietHandler, ThreadedServer, Tls, WaitingPeers

log = get_logger()

_DISCARDED_BYTES = 256 * 1024
# How long to wait for the thread of a disconnected peer to exit.
_THREAD_EXIT_S_MAX = 0.5


class _LoggedExchange(Exchange):
    """Handles one request, and logs a failure as one line instead of printing a traceback to standard error."""

    server_software = "trizone"

    def log_exception(self, exc_info: Any) -> None:
        if not isinstance(exc_info[1], OSError):
            log.error("console_request_failed", exc_info=exc_info[1])


class _DeadlineReader(io.RawIOBase):
    """Reads a request while enforcing a size limit and an overall deadline, however slowly the bytes arrive."""

    def __init__(self, connection: socket.socket, deadline_s: float, peers: WaitingPeers) -> None:
        self._peers = peers
        self._bytes_left = limits.REQUEST_BYTES_MAX
        self._connection = connection
        self._deadline_s = deadline_s

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if (left_s := self._deadline_s - SystemClock.monotonic()) <= 0:
            raise TimeoutError
        if self._bytes_left <= 0:
            raise ConnectionAbortedError
        self._connection.settimeout(min(left_s, limits.SOCKET_IDLE_S))
        try:
            with self._peers.waiting_for(self._connection):
                size = self._connection.recv_into(buffer)
            self._bytes_left -= size
            return size
        finally:
            self._connection.settimeout(limits.SOCKET_IDLE_S)


class _Connection(QuietHandler):
    timeout = limits.SOCKET_IDLE_S
    exchange_type = _LoggedExchange

    def handle_one_request(self) -> None:
        server: Any = self.server
        self.rfile.close()
        deadline_s = SystemClock.monotonic() + server.request_s_max
        self.rfile = io.BufferedReader(_DeadlineReader(self.connection, deadline_s, server.peers))
        super().handle_one_request()

    def finish(self) -> None:
        """Drain the socket until the peer closes. Closing with unread bytes resets it and loses the response."""
        super().finish()
        deadline_s = SystemClock.monotonic() + LINGER_MS_MAX / 1000
        server: Any = self.server
        with suppress(OSError), server.peers.waiting_for(self.connection):
            self.connection.shutdown(socket.SHUT_WR)
            while (left_s := deadline_s - SystemClock.monotonic()) > 0:
                self.connection.settimeout(left_s)
                if not self.connection.recv(_DISCARDED_BYTES):
                    return

    def get_environ(self) -> dict[str, Any]:
        """Add the peer's socket address and the local one to the WSGI environment."""
        ends = self.client_address[:2], self.connection.getsockname()[:2]
        return {**super().get_environ(), CONNECTION_ENDS: ends}


class AdminServer(ThreadedServer):
    """A threaded server that refuses connections beyond the limit and logs failures."""

    request_queue_size = limits.CONNECTIONS_MAX

    def __init__(self, host: str, port: int, application: Application, tls: Tls | None, request_s_max: float) -> None:
        """Bind the port. Raises OSError if it is in use."""
        self.request_s_max = request_s_max
        self.peers = WaitingPeers(limits.CONNECTIONS_MAX)
        self._next_log_s = 0.0
        self._free = threading.BoundedSemaphore(limits.CONNECTIONS_MAX)
        super().__init__(host, port, application, _Connection, tls=tls)

    def process_request(self, request: Any, client_address: Any) -> None:
        """Start a thread for the connection, or close the connection if the limit is reached."""
        if not self._free.acquire(blocking=False) and not self._evict_waiting_peer():
            if (now_s := SystemClock.monotonic()) >= self._next_log_s:
                self._next_log_s = now_s + limits.REFUSAL_LOG_INTERVAL_S
                log.warning("console_connection_refused", connections_max=limits.CONNECTIONS_MAX)
            self.shutdown_request(request)
            return
        try:
            super().process_request(request, client_address)
        except RuntimeError:
            # The thread that would have released the slot could not be started.
            self._free.release()
            raise

    def _evict_waiting_peer(self) -> bool:
        """On a secure cluster, free the slot of a peer that is slow to send its request or to close."""
        is_secure = math.isfinite(self.request_s_max)
        return is_secure and self.peers.disconnect_oldest() and self._free.acquire(timeout=_THREAD_EXIT_S_MAX)

    def process_request_thread(self, request: Any, client_address: Any) -> None:
        """Serve the connection in its own thread, and then release its slot."""
        try:
            super().process_request_thread(request, client_address)
        finally:
            self._free.release()

    def handle_error(self, _request: Any, _client_address: Any) -> None:
        """Log the current exception, unless it was caused by a slow or disconnected peer."""
        error = sys.exc_info()[1]
        if not isinstance(error, OSError):
            log.error("console_connection_failed", exc_info=error)
