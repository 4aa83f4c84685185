"""The HTTP server behind the metrics and admin ports."""

import io
import socket
import threading
import urllib.request
from contextlib import closing
from functools import partial
from http.client import HTTPConnection

import pytest
from pytest_trizone.control import Server

from console.server import AdminServer
from runtime.wsgi import QuietHandler, ThreadedServer, UnreadableBody, read_body

pytestmark = pytest.mark.integration


def hello(environ, start_response):
    start_response("200 OK", [])
    return [b"hello"]


@pytest.mark.parametrize("server_class", [ThreadedServer, partial(AdminServer, tls=None, request_s_max=30)])
def test_a_server_starts_without_a_reverse_dns_lookup(server_class, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "gethostbyaddr", lambda address: pytest.fail(f"looked up {address}"))
    server = server_class("127.0.0.1", 0, hello)
    server.start()
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{server.server_port}/", timeout=30) as response:
            assert response.read() == b"hello"
    finally:
        server.stop()


def echo(environ, start_response):
    """Like the real applications, it refuses a request without reading its body."""
    is_known = environ["PATH_INFO"] == "/"
    start_response("200 OK" if is_known else "404 Not Found", [])
    return [environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"] or 0)) if is_known else b""]


@pytest.mark.parametrize("server_class", [ThreadedServer, partial(AdminServer, tls=None, request_s_max=30)])
def test_only_successful_keep_alive_posts_leave_the_connection_open(server_class) -> None:
    server = server_class("127.0.0.1", 0, echo)
    server.start()

    def is_kept(method: str, path: str, headers: dict[str, str]) -> bool:
        connection.request(method, path, b"body" if method == "POST" and path == "/" else None, headers)
        with connection.getresponse() as response:
            assert response.read() == (b"body" if (method, path) == ("POST", "/") else b"")
        return connection.sock is not None

    try:
        with closing(HTTPConnection("127.0.0.1", server.server_port, timeout=30)) as connection:
            assert all(is_kept("POST", "/", {"Keep-Alive": "true"}) for _ in range(3))
            assert not is_kept("POST", "/missing", {"Keep-Alive": "true"})
            assert not is_kept("GET", "/", {"Keep-Alive": "true"})
            assert not is_kept("POST", "/", {"Connection": "keep-alive"})
    finally:
        server.stop()


def test_pytest_plugin_client_reconnects_after_the_server_closes_the_connection() -> None:
    closed = threading.Event()

    class ClosingHandler(QuietHandler):
        def handle(self) -> None:
            self.handle_one_request()
            self.connection.shutdown(socket.SHUT_WR)
            closed.set()

    server = ThreadedServer("127.0.0.1", 0, echo, ClosingHandler)
    server.start()
    try:
        with closing(Server(f"http://127.0.0.1:{server.server_port}", "")) as client:
            for body in (b"first", b"second"):
                with client.request("POST", "/", body) as response:
                    assert response.read() == body
                assert closed.wait(30)
    finally:
        server.stop()


def describe(environ, start_response):
    """Respond with the request's parts, endlessly if the path says so."""
    parts = [environ[key] for key in ("REQUEST_METHOD", "HTTP_HOST", "PATH_INFO", "QUERY_STRING")]
    start_response("200 OK", [])
    yield " ".join([*parts, read_body(environ, 1 << 20).decode()]).encode()
    while environ["PATH_INFO"] == "/endless":
        yield b"."


@pytest.mark.parametrize("server_class", [ThreadedServer, partial(AdminServer, tls=None, request_s_max=30)])
def test_every_form_of_request_that_http_requires_a_server_to_accept_is_served(server_class) -> None:
    start, usual = b"POST /a?b HTTP/1.1\r\nHost: x\r\n", b"POST x /a b {}"
    forms = {
        b"POST http://y:1/a?b HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}": b"POST y:1 /a b {}",
        b"\r\n" + start + b"Content-Length: \t002 \r\n\r\n{}": usual,
        start + b"Transfer-Encoding: Chunked\r\n\r\n1; a=b\r\n{\r\n1\r\n}\r\n0\r\nX-Trailer: c\r\n\r\n": usual,
        start + b"Expect: 100-continue\r\nContent-Length: 2\r\n\r\n{}": usual,
        b"HEAD /endless HTTP/1.1\r\nHost: x\r\n\r\n": b"",
    }
    server = server_class("127.0.0.1", 0, describe)
    server.start()
    try:
        for request, expected in forms.items():
            with socket.create_connection(("127.0.0.1", server.server_port), 30) as peer, peer.makefile("rb") as file:
                peer.sendall(request)
                *heads, body = file.read(1000).split(b"\r\n\r\n")
            statuses = [b"100", b"200"] if b"Expect" in request else [b"200"]
            assert ([head.split()[1] for head in heads], body) == (statuses, expected)
    finally:
        server.stop()


def test_chunked_body_is_refused_as_soon_as_it_exceeds_the_limit() -> None:
    file = io.BytesIO(b"ffffff\r\n" + bytes(2 << 20))
    with pytest.raises(UnreadableBody, match="larger than 1 MiB"):
        read_body({"HTTP_TRANSFER_ENCODING": "chunked", "wsgi.input": file}, 1 << 20)
    assert file.tell() < 2 << 20
