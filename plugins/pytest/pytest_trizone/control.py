"""The HTTP client of the control API. It never uses a proxy, and keeps the URL's credentials out of its errors."""

from __future__ import annotations

import json
import os
import selectors
import ssl
import time
from base64 import b64encode
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from .errors import InvalidUsage, TrizoneError, error_of
from .sockets import connect

CONNECT_TIMEOUT_S: Final = 10.0
# The server has shorter limits for each of its steps, with better error messages.
RESPONSE_TIMEOUT_S: Final = 660.0
# The server closes a connection that has been idle for 30 s.
IDLE_S_MAX: Final = 5.0
WHERE_IT_IS: Final = (
    "The container serves the control API on port 8999, which must be published, and `trizone up --temporary` prints "
    "its URL."
)


class _Connection(HTTPConnection):
    # pook replaces this method of the base class during a test.
    request = HTTPConnection.request


class Server:
    """A client of one HTTP server. Thread-safe, because each connection is used by one request at a time."""

    def __init__(self, url: str, ca_file: str) -> None:
        """Raises InvalidUsage if the URL or the CA file is invalid."""
        try:
            self._url = urlsplit(url)
            if self._url.scheme not in ("http", "https") or not self._url.hostname or self._url.port == 0:
                raise ValueError
        except ValueError:
            raise InvalidUsage("the cluster's URL must have the form http://HOST:PORT") from None
        self.name = f"{self._url.scheme}://{self._url.netloc.rpartition('@')[2]}"
        # The connections that the server has left open, each with its process and the time of its last use.
        self._idle: list[tuple[HTTPConnection, int, float]] = []
        try:
            self._tls = ssl.create_default_context(cafile=ca_file or None) if self._url.scheme == "https" else None
        except OSError as error:
            raise InvalidUsage(f"cannot load the certificate authority {ca_file}: {error}") from None

    @contextmanager
    def request(self, method: str, path: str, body: bytes | None = None) -> Iterator[HTTPResponse]:
        """Send a request and yield its response, which is readable until the block ends. Raises TrizoneError."""
        __tracebackhide__ = True
        url, headers = self._url, {"Content-Type": "application/json", "Keep-Alive": "true"}
        if url.password is not None:
            login = f"{unquote(url.username or '')}:{unquote(url.password)}"
            headers["Authorization"] = f"Basic {b64encode(login.encode()).decode()}"
        connection = self._take_idle() or _Connection(url.hostname or "", url.port or (443 if self._tls else 80))
        with ExitStack() as cleanup:
            cleanup.callback(connection.close)
            with self.reaching():
                if connection.sock is None:
                    connection.sock = connect(connection.host, connection.port, CONNECT_TIMEOUT_S)
                    if self._tls:
                        if ssl.SSLSocket.__module__.startswith("httpretty"):
                            raise InvalidUsage("HTTPretty breaks TLS connections\nnext: unset trizone_secure")
                        connection.sock = self._tls.wrap_socket(connection.sock, server_hostname=connection.host)
                connection.sock.settimeout(RESPONSE_TIMEOUT_S if body is not None else CONNECT_TIMEOUT_S)
                connection.request(method, url.path.rstrip("/") + path, body, headers)
                response = connection.getresponse()
            with response:
                yield response
                if method == "POST" and response.isclosed() and not response.will_close:
                    self._idle.append((connection, os.getpid(), time.monotonic()))
                    cleanup.pop_all()

    def close(self) -> None:
        while connection := self._take_idle():
            connection.close()

    def _take_idle(self) -> HTTPConnection | None:
        while True:
            try:
                connection, process, used_at = self._idle.pop()
            except IndexError:
                return None
            # A process that a test has forked must not read the responses of its parent.
            if process == os.getpid() and 0 <= time.monotonic() - used_at < IDLE_S_MAX:
                # The test may have frozen the clock, so also check whether the server has closed the socket.
                with selectors.DefaultSelector() as selector:
                    selector.register(connection.sock, selectors.EVENT_READ)
                    if not selector.select(0):
                        return connection
            connection.close()

    @contextmanager
    def reaching(self) -> Iterator[None]:
        """Turn the errors of the connection into TrizoneError."""
        __tracebackhide__ = True
        try:
            yield
        except ssl.SSLCertVerificationError as error:
            hint = "set AWS_CA_BUNDLE to the cluster's ca.pem"
            raise InvalidUsage(f"cannot trust {self.name}: {error.verify_message}\nnext: {hint}") from None
        except (OSError, HTTPException) as error:
            raise TrizoneError(f"no response from {self.name}: {error}") from None


class Control(Server):
    """The control API of one cluster. Methods raise TrizoneError."""

    def call(self, method: str, **arguments: object) -> dict[str, Any]:
        __tracebackhide__ = True
        with self._post(method, arguments) as response, self.reaching():
            return dict(json.loads(response.read()))

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Hold the cluster's exclusive lock during the block, waiting first if another client holds it."""
        __tracebackhide__ = True
        with self._post("lock", {}):
            yield

    @contextmanager
    def _post(self, method: str, arguments: Mapping[str, object]) -> Iterator[HTTPResponse]:
        __tracebackhide__ = True
        with self.request("POST", f"/v1/{method}", json.dumps(arguments, default=str).encode()) as response:
            if not response.getheader("Trizone-Control-Version"):
                raise InvalidUsage(f"{self.name} is not Trizone's control API. {WHERE_IT_IS}")
            if response.status != 200:
                with self.reaching():
                    failure = json.loads(response.read())
                raise error_of(response.status, failure)
            yield response
