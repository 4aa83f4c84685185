"""The blocking HTTP client, for the cluster's own ports and for URLs that an operator has configured.

A request is sent once, and only to the given server: there are no retries, proxies or redirects.
"""

import select
import ssl
import threading
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cache
from http.client import HTTPConnection, HTTPException, HTTPMessage, HTTPSConnection
from typing import Final
from urllib.parse import urlsplit, urlunsplit

from runtime.listening import reachable_host
from wire.tls import failure_text, require_role

_tls_context: Final = cache(ssl.create_default_context)


class HttpError(OSError):
    """No complete response was received. If `sent` is false, the server cannot have received the request.

    `__cause__` is an OSError if the network failed, such as TimeoutError or ConnectionRefusedError.
    """

    def __init__(self, message: str, *, sent: bool = True) -> None:
        super().__init__(message)
        self.sent = sent


@dataclass(frozen=True, slots=True)
class Response:
    status: int
    headers: HTTPMessage
    body: bytes

    def __str__(self) -> str:
        return f"HTTP {self.status}: {self.body[:1000].decode(errors='replace')}"


def http_url(host: str, port: int, scheme: str = "http") -> str:
    """Return the URL of one of the cluster's own HTTP ports. `host` may be a wildcard."""
    host = reachable_host(host)
    return f"{scheme}://[{host}]:{port}" if ":" in host else f"{scheme}://{host}:{port}"


class HttpClient:
    """A thread-safe client for one server. `timeout_s` applies to each read and write, and by default to connecting.

    A body longer than `bytes_max` is an error, unless `truncate` is set. Up to `idle_max` connections are kept for
    later requests; a client that keeps none does not need to be closed. An https URL is verified with `tls`, by
    default against the system's authorities; with `role`, the server's certificate must also have that role.
    """

    def __init__(
        self,
        url: str,
        timeout_s: float,
        *,
        connect_timeout_s: float | None = None,
        bytes_max: int | None = None,
        truncate: bool = False,
        idle_max: int = 0,
        tls: ssl.SSLContext | None = None,
        role: str = "",
    ) -> None:
        self._role = role
        self._url = url
        self._tls = tls
        self._timeout_s = timeout_s
        self._connect_timeout_s = connect_timeout_s or timeout_s
        self._bytes_max = bytes_max
        self._truncate = truncate
        self._idle_max = idle_max
        self._idle: list[HTTPConnection] = []
        self._lock = threading.Lock()

    def request(
        self,
        method: str,
        path: str = "",
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        *,
        connection: HTTPConnection | None = None,
    ) -> Response:
        """Send a request to `path`, by default the URL's own. Takes ownership of `connection`. Raises HttpError."""
        connection = connection or self._take_idle() or self.connect()
        url = urlsplit(self._url)
        path = path or urlunsplit(("", "", url.path or "/", url.query, ""))
        with ExitStack() as cleanup:
            cleanup.callback(connection.close)
            try:
                send_error = None
                try:
                    connection.request(method, path, body, headers or {})
                except (BrokenPipeError, ConnectionResetError) as error:
                    send_error = error
                with connection.getresponse() as response:
                    # A server may reject a large request before reading all of it, but it cannot have processed it.
                    if send_error and response.status < 400:
                        raise send_error
                    data = response.read(self._bytes_max)
                    is_complete = not response.length and not response.read(0 if self._truncate else 1)
                    is_reusable = response.isclosed() and not response.will_close
            except TimeoutError as error:
                raise HttpError(f"timed out after {self._timeout_s:g} s") from error
            except OSError as error:
                raise HttpError(str(error) or type(error).__name__) from error
            except (HTTPException, ValueError) as error:
                raise HttpError(f"invalid HTTP response: {error!r}") from error
            if not is_complete and not self._truncate:
                raise HttpError(f"the response is incomplete or longer than {self._bytes_max} bytes")
            with self._lock:
                if is_reusable and len(self._idle) < self._idle_max:
                    self._idle.append(connection)
                    cleanup.pop_all()
        return Response(response.status, response.headers, data)

    def connect(self) -> HTTPConnection:
        """Open a connection for `request`, for a caller that times the two steps separately. Raises HttpError."""
        host = "an invalid URL"
        try:
            url = urlsplit(self._url)
            host = url.netloc
            connection = (
                HTTPSConnection(host, timeout=self._connect_timeout_s, context=self._tls or _tls_context())
                if url.scheme == "https"
                else HTTPConnection(host, timeout=self._connect_timeout_s)
            )
            with ExitStack() as cleanup:
                cleanup.callback(connection.close)
                connection.connect()
                if self._role and isinstance(connection.sock, ssl.SSLSocket):
                    require_role(dict(connection.sock.getpeercert() or {}), self._role)
                cleanup.pop_all()
        except (OSError, HTTPException, ValueError) as error:
            reason = getattr(error, "strerror", None) or error
            if self._tls is not None and isinstance(error, ssl.SSLError):
                reason = f"TLS error: {failure_text(error)}"
            raise HttpError(f"no connection to {host}: {reason}", sent=False) from error
        connection.sock.settimeout(self._timeout_s)
        return connection

    def close(self) -> None:
        """Close the idle connections. Those in use are closed when their requests finish."""
        with self._lock:
            self._idle_max = 0
            while self._idle:
                self._idle.pop().close()

    def _take_idle(self) -> HTTPConnection | None:
        with self._lock:
            while self._idle:
                connection, poller = self._idle.pop(), select.poll()
                poller.register(connection.sock, select.POLLIN)
                # An idle connection becomes readable when the server closes it.
                if not poller.poll(0):
                    return connection
                connection.close()
        return None
