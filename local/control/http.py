"""The HTTP side of the control API (docs/testing/control_api.md).

Invariant: a request from a web page, or without the required credentials, has no effect.
"""

import json
import socket
import threading
from base64 import b64decode
from collections.abc import Callable, Iterator
from contextlib import suppress
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import urlsplit

from local.base.errors import CommandError
from runtime.json_type import Json
from runtime.wsgi import QuietHandler, ThreadedServer, Tls, UnreadableBody, read_body

VERSION: Final = 1
PREFIX: Final = f"/v{VERSION}/"
BODY_BYTES_MAX: Final = 64 << 20
# Further connections are closed at once.
CONNECTIONS_MAX: Final = 128
READ_TIMEOUT_S: Final = 30.0
LOCK_WAIT_S_MAX: Final = 600.0
_CONNECTION: Final = "trizone.connection"
_HEADERS: Final = (("Content-Type", "application/json"), ("Trizone-Control-Version", str(VERSION)))

Reply = tuple[HTTPStatus, Json]
Environ = dict[str, Any]


def failure(status: HTTPStatus, error: str, hint: str = "") -> Reply:
    return status, {"error": error, "hint": hint}


class _Refusal(Exception):
    """Rejects a request. The exception's arguments are passed to `failure`."""


class _Handler(QuietHandler):
    timeout = READ_TIMEOUT_S

    def get_environ(self) -> Environ:
        environ = super().get_environ() | {_CONNECTION: self.connection}
        # wsgiref would default a missing Content-Type to text/plain, which a web page can send.
        return environ | {"CONTENT_TYPE": self.headers.get("Content-Type", "")}


class ControlServer(ThreadedServer):
    """Serves on a socket that is already listening."""

    def __init__(self, listener: socket.socket, application: Application, tls: Tls | None) -> None:
        self._listener = listener
        self._slots = threading.Semaphore(CONNECTIONS_MAX)
        super().__init__("127.0.0.1", 0, application, _Handler, tls=tls)

    def server_bind(self) -> None:
        self.socket.close()
        self.socket = self._listener
        self.server_name, self.server_port = self.socket.getsockname()[:2]
        self.setup_environ()

    def server_activate(self) -> None:
        """Do not call listen() again, which would change the socket's backlog."""

    def finish_request(self, request: Any, client_address: Any) -> None:
        if self._slots.acquire(blocking=False):
            try:
                with suppress(OSError):
                    super().finish_request(request, client_address)
            finally:
                self._slots.release()


class Application:
    """The WSGI application. `accepts` checks a user and a password, and `call` carries out a method."""

    def __init__(self, accepts: Callable[[str, str], bool], call: Callable[[str, Json], Reply]) -> None:
        self._accepts = accepts
        self._call = call
        self._lock = threading.Lock()

    def __call__(self, environ: Environ, start_response: Callable[..., Any]) -> Iterator[bytes]:
        try:
            self._check_caller(environ)
            method, arguments = _method_of(environ), _arguments_of(environ)
            if method == "lock":
                yield from self._hold_lock(environ[_CONNECTION], start_response)
                return
            if method == "describe":
                arguments.setdefault("host", _host_of(environ))
            status, result = self._call(method, arguments)
        except (_Refusal, UnreadableBody) as refusal:
            status, result = failure(*refusal.args)
        body = json.dumps(result).encode() + b"\n"
        start_response(f"{status.value} {status.phrase}", [*_HEADERS, ("Content-Length", str(len(body)))])
        yield body

    def _check_caller(self, environ: Environ) -> None:
        if "HTTP_ORIGIN" in environ:
            raise _Refusal(HTTPStatus.FORBIDDEN, "the control API cannot be called from a web page")
        user = password = ""
        with suppress(ValueError):
            encoded = environ.get("HTTP_AUTHORIZATION", "").partition(" ")[2]
            user, _, password = b64decode(encoded).decode().partition(":")
        try:
            is_accepted = self._accepts(user, password)
        except CommandError as error:
            # The error may quote the access file.
            text = "the cluster cannot check credentials"
            raise _Refusal(HTTPStatus.SERVICE_UNAVAILABLE, text, "run `trizone doctor` for the cause") from error
        if not is_accepted:
            # Without WWW-Authenticate, a browser never asks for the password, and so never remembers it.
            hint = "use the URL in TRIZONE_CONTROL_URL, which `trizone env` prints with its credentials"
            raise _Refusal(HTTPStatus.UNAUTHORIZED, "the control API requires the root user's credentials", hint)

    def _hold_lock(self, connection: socket.socket, start_response: Callable[..., Any]) -> Iterator[bytes]:
        if not self._lock.acquire(timeout=LOCK_WAIT_S_MAX):
            text = f"another client has been using the cluster for more than {LOCK_WAIT_S_MAX:g} s"
            raise _Refusal(HTTPStatus.SERVICE_UNAVAILABLE, text, "stop that test run, or use another cluster")
        try:
            start_response("200 OK", list(_HEADERS))
            yield b"{}\n"
            with suppress(OSError):
                connection.settimeout(None)
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
                connection.recv(1)
        finally:
            self._lock.release()


def _method_of(environ: Environ) -> str:
    path: str = environ["PATH_INFO"]
    if not path.startswith(PREFIX):
        text = f"{path} not found; this is version {VERSION} of Trizone's control API"
        raise _Refusal(HTTPStatus.NOT_FOUND, text, f"send requests such as POST {PREFIX}reset")
    if environ["REQUEST_METHOD"] != "POST":
        raise _Refusal(HTTPStatus.METHOD_NOT_ALLOWED, "method not allowed; use POST")
    return path.removeprefix(PREFIX)


def _arguments_of(environ: Environ) -> Json:
    body = read_body(environ, BODY_BYTES_MAX)
    if body and environ.get("CONTENT_TYPE", "").partition(";")[0].strip().lower() != "application/json":
        raise _Refusal(HTTPStatus.UNSUPPORTED_MEDIA_TYPE, "the Content-Type must be application/json")
    try:
        arguments = json.loads(body or b"{}")
    except (ValueError, RecursionError) as error:
        raise _Refusal(HTTPStatus.BAD_REQUEST, f"the request body is not valid JSON: {error}") from error
    if not isinstance(arguments, dict):
        raise _Refusal(HTTPStatus.BAD_REQUEST, "the request body must be a JSON object")
    return arguments


def _host_of(environ: Environ) -> str:
    try:
        return urlsplit(f"//{environ.get('HTTP_HOST', '')}").hostname or ""
    except ValueError:
        return ""
