"""A threaded WSGI server for a node's metrics port and a router's admin port."""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable, Iterable
from socketserver import TCPServer, ThreadingMixIn
from typing import Any
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer

Application = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]


class QuietHandler(WSGIRequestHandler):
    """Handles one connection without an access log."""

    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing: Prometheus and the console poll all the time."""


class ThreadedServer(ThreadingMixIn, WSGIServer):
    """Serves one WSGI application from `start` until `stop`, with a thread for each connection."""

    daemon_threads = True

    def __init__(
        self, host: str, port: int, application: Application, handler: type[WSGIRequestHandler] = QuietHandler
    ) -> None:
        """Bind the port. Raises OSError when it is taken."""
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        self.address_family, *_, address = found[0]
        super().__init__(address[:2], handler)  # type: ignore[arg-type]
        self.set_app(application)
        self._thread = threading.Thread(target=self.serve_forever, name="http", daemon=True)

    def server_bind(self) -> None:
        """Bind without the parent's reverse DNS lookup, which delays the start while a name server does not respond."""
        TCPServer.server_bind(self)
        self.server_name, self.server_port = self.socket.getsockname()[:2]
        self.setup_environ()

    def start(self) -> None:
        """Start accepting connections."""
        self._thread.start()

    def stop(self) -> None:
        """Stop accepting connections; those that are open end with the process."""
        self.shutdown()
        self.server_close()
        self._thread.join()
