"""A threaded WSGI server for a node's metrics port and a router's admin port."""

import socket
import ssl
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from http import HTTPStatus
from socketserver import TCPServer, ThreadingMixIn
from typing import IO, Any, Final, Protocol
from wsgiref.headers import Headers
from wsgiref.simple_server import ServerHandler, WSGIRequestHandler, WSGIServer

from runtime.clock import SystemClock
from runtime.http_syntax import ChunkDecoder, MalformedChunk, is_chunked, split_target

Application = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]

# The key in the WSGI environment for the role of the client's certificate. Empty without a certificate or without TLS.
ROLE: Final = "trizone.role"
# The key for the number of seconds until that certificate expires. Absent without a certificate.
CERTIFICATE_S_LEFT: Final = "trizone.certificate_s_left"
HANDSHAKES_MAX: Final = 32
HANDSHAKE_S_MAX: Final = 5.0
REQUEST_LINE_BYTES_MAX: Final = 65536
# With this header, a successful POST keeps the connection open. Browsers cannot send it, so they hold no threads.
KEEP_ALIVE: Final = "Keep-Alive"


class UnreadableBody(Exception):
    """A request's body is malformed or too large. The arguments are the HTTP status and the reason."""


def read_body(environ: dict[str, Any], bytes_max: int) -> bytes:
    """Read a request's body, whether it has a length or is chunked. Raises UnreadableBody."""
    too_large = UnreadableBody(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, f"the request is larger than {bytes_max >> 20} MiB")
    length, file = environ.get("CONTENT_LENGTH", "").strip().lstrip("0") or "0", environ["wsgi.input"]
    if (coding := environ.get("HTTP_TRANSFER_ENCODING")) is not None:
        if not is_chunked(coding.encode("latin-1")):
            raise UnreadableBody(HTTPStatus.NOT_IMPLEMENTED, "the only supported Transfer-Encoding is chunked")
        body = _read_chunks(file, bytes_max)
    elif not length.isdecimal():
        raise UnreadableBody(HTTPStatus.LENGTH_REQUIRED, "the request needs a valid Content-Length")
    elif len(length) >= 20 or int(length) > bytes_max:
        raise too_large
    elif len(body := file.read(int(length))) < int(length):
        raise UnreadableBody(HTTPStatus.BAD_REQUEST, "the request body is incomplete")
    if len(body) > bytes_max:
        raise too_large
    return body


def _read_chunks(file: IO[bytes], bytes_max: int) -> bytes:
    """Read a chunked body, stopping once it has more than `bytes_max` bytes."""
    chunks, body = ChunkDecoder(), bytearray()
    with suppress(MalformedChunk):
        while line := file.readline(REQUEST_LINE_BYTES_MAX):
            body += chunks.decode(line)[0]
            if chunks.is_complete or len(body) > bytes_max:
                return bytes(body)
    raise UnreadableBody(HTTPStatus.BAD_REQUEST, "the request body has an incomplete or malformed chunk")


class Tls(Protocol):
    """The part of wire.tls.ServerTls that the server uses."""

    def context(self) -> ssl.SSLContext: ...

    def peer_role(self, connection: ssl.SSLSocket) -> str: ...


def requiring_role(application: Application) -> Application:
    """Serve `application` only to clients whose certificate has a role."""

    def guarded(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        if environ[ROLE]:
            return application(environ, start_response)
        start_response("403 Forbidden", [("Content-Type", "text/plain")])
        return [b"this port requires a client certificate with a role, such as monitor\n"]

    return guarded


class WaitingPeers:
    """The connections whose threads are waiting for an unauthenticated peer, and may be evicted. Thread-safe."""

    def __init__(self, count_max: int) -> None:
        """Beyond `count_max` connections, the one that has waited longest is disconnected."""
        self._count_max = count_max
        self._lock = threading.RLock()
        self._connections: dict[socket.socket, None] = {}

    @contextmanager
    def waiting_for(self, connection: socket.socket) -> Iterator[None]:
        """Allow the connection to be evicted during this block. The caller must not close it before the block ends."""
        with self._lock:
            if len(self._connections) >= self._count_max:
                self.disconnect_oldest()
            self._connections[connection] = None
        try:
            yield
        finally:
            with self._lock:
                self._connections.pop(connection, None)

    def disconnect_oldest(self) -> bool:
        """Disconnect the connection that has waited longest. Returns False if no connection is waiting."""
        with self._lock:
            if (oldest := next(iter(self._connections), None)) is None:
                return False
            del self._connections[oldest]
            with suppress(OSError):
                # SSLSocket.shutdown would drop the TLS state, which the other thread is using.
                socket.socket.shutdown(oldest, socket.SHUT_RDWR)
            return True


class Exchange(ServerHandler):
    request_handler: WSGIRequestHandler
    status: str
    headers: Headers
    _unsent = b""

    def _write(self, data: bytes) -> None:
        """Buffer the data. The base class writes each part of the response head separately, in five packets."""
        self._unsent += data

    def _flush(self) -> None:
        data, self._unsent = self._unsent, b""
        if self.request_handler.command == "HEAD":
            self.stdout.write(data[: data.find(b"\r\n\r\n") + 4])
            # This ends the response quietly, even if it is an endless stream.
            raise ConnectionAbortedError
        self.stdout.write(data)

    def finish_content(self) -> None:
        super().finish_content()
        if self._unsent:
            self._flush()

    def cleanup_headers(self) -> None:
        super().cleanup_headers()
        request = self.request_handler
        is_complete = request.command == "POST" and self.status.startswith("200") and "Content-Length" in self.headers
        if is_complete and KEEP_ALIVE in request.headers:
            self.headers["Connection"], request.close_connection = "keep-alive", False


class QuietHandler(WSGIRequestHandler):
    """Handles one connection without an access log."""

    exchange_type = Exchange
    disable_nagle_algorithm = True

    def handle(self) -> None:
        self.handle_one_request()
        while not self.close_connection:
            self.handle_one_request()

    def handle_one_request(self) -> None:
        """Serve one request. Unlike the base class's `handle`, this can be called repeatedly on a connection."""
        self.close_connection = True
        self.raw_requestline = self.rfile.readline(REQUEST_LINE_BYTES_MAX + 1)
        if self.raw_requestline == b"\r\n":
            self.raw_requestline = self.rfile.readline(REQUEST_LINE_BYTES_MAX + 1)
        if len(self.raw_requestline) > REQUEST_LINE_BYTES_MAX:
            self.requestline = self.request_version = self.command = ""
            self.send_error(414)
        elif self.parse_request():
            if "100-continue" in self.headers.get("Expect", "").lower() and self.request_version != "HTTP/1.0":
                self.wfile.write(b"HTTP/1.1 100 Continue\r\n\r\n")
            server: Any = self.server
            files: Any = self.rfile, self.wfile, self.get_stderr()
            exchange = self.exchange_type(files[0], files[1], files[2], self.get_environ())
            exchange.request_handler = self
            exchange.run(server.get_app())

    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing, because Prometheus and the console poll constantly."""

    def get_environ(self) -> dict[str, Any]:
        """Return the WSGI environment, extended with the scheme and the client certificate's role and expiry."""
        server: Any = self.server
        host, self.path = split_target(self.path)
        environ = super().get_environ() | ({"HTTP_HOST": host} if host else {})
        if self.command == "HEAD":
            environ["REQUEST_METHOD"] = "GET"
        if server.tls is None:
            return environ | {ROLE: ""}
        environ |= {"HTTPS": "on", ROLE: server.tls.peer_role(self.connection)}
        if certificate := self.connection.getpeercert():
            environ[CERTIFICATE_S_LEFT] = (
                ssl.cert_time_to_seconds(certificate["notAfter"]) - SystemClock.wall_ms() / 1000
            )
        return environ


class ThreadedServer(ThreadingMixIn, WSGIServer):
    """Serves one WSGI application from `start` until `stop`, with a thread for each connection."""

    daemon_threads = True

    def __init__(
        self,
        host: str,
        port: int,
        application: Application,
        handler: type[WSGIRequestHandler] = QuietHandler,
        *,
        tls: Tls | None = None,
        handshake_s_max: float = HANDSHAKE_S_MAX,
    ) -> None:
        """Bind the port. Raises OSError when it is taken."""
        self.tls = tls
        self._handshake_s_max = handshake_s_max
        self._handshakes = WaitingPeers(HANDSHAKES_MAX)
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        self.address_family, *_, address = found[0]
        super().__init__(address[:2], handler)  # type: ignore[arg-type]
        self.set_app(application)
        self._thread = threading.Thread(target=self.serve_forever, name="http", daemon=True)

    def server_bind(self) -> None:
        """Bind without the base class's reverse DNS lookup, which delays startup if a name server is unresponsive."""
        TCPServer.server_bind(self)
        self.server_name, self.server_port = self.socket.getsockname()[:2]
        self.setup_environ()

    def finish_request(self, request: Any, client_address: Any) -> None:
        """Serve one connection in its own thread, which also runs the handshake."""
        if self.tls is None:
            super().finish_request(request, client_address)
            return
        # A failed handshake or a disconnected peer is not a server error.
        with suppress(OSError), self._wrap(self.tls, request) as connection:
            with self._handshakes.waiting_for(connection):
                connection.do_handshake()
            super().finish_request(connection, client_address)

    def _wrap(self, tls: Tls, request: socket.socket) -> ssl.SSLSocket:
        # The timeout covers the whole handshake, and afterwards each read and write unless the handler sets its own.
        request.settimeout(self._handshake_s_max)
        request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return tls.context().wrap_socket(request, server_side=True, do_handshake_on_connect=False)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        """Stop accepting connections. Open connections end when the process exits."""
        self.shutdown()
        self.server_close()
        self._thread.join()
