"""The blocking HTTP client against a real server: limits, kept connections and error classification."""

import socket
import threading
from collections.abc import Iterator
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from wire.http_client import HttpClient, HttpError, http_url

pytestmark = pytest.mark.integration

RESPONSES = {
    "/five?a=b": b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n12345",
    "/chunked": b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n12345\r\n0\r\n\r\n",
    "/close/unsized": b"HTTP/1.1 200 OK\r\n\r\n12345",
    "/close/short": b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n123",
    "/close/garbage": b"hello\r\n",
    "/close/rejected": b"HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n",
    "/close/accepted": b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n",
    "/moved": b"HTTP/1.1 302 Found\r\nLocation: /chunked\r\nContent-Length: 0\r\n\r\n",
    "/silent": b"",
}
FIVE_BYTES = ["/five?a=b", "/chunked", "/close/unsized"]


class Handler(BaseHTTPRequestHandler):
    """Sends the bytes for the path without reading the request's body."""

    protocol_version = "HTTP/1.1"

    def handle(self) -> None:
        self.server.accepted += 1
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        self.wfile.write(RESPONSES[self.path])
        self.close_connection = self.path.startswith("/close/")


class Server(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = http_url("127.0.0.1", self.server_port)
        self.accepted = 0
        self.has_closed = threading.Event()

    def close_request(self, request: socket.socket) -> None:
        super().close_request(request)
        self.has_closed.set()


@pytest.fixture
def server() -> Iterator[Server]:
    with Server() as running:
        threading.Thread(target=running.serve_forever, args=(0.01,), daemon=True).start()
        yield running
        running.shutdown()


@pytest.mark.parametrize("path", FIVE_BYTES)
def test_a_body_over_the_limit_is_an_error_or_truncated(server: Server, path: str) -> None:
    for bytes_max in (None, 5, 6):
        assert HttpClient(server.url + path, timeout_s=10, bytes_max=bytes_max).request("GET").body == b"12345"
    assert HttpClient(server.url, timeout_s=10, bytes_max=4, truncate=True).request("GET", path).body == b"1234"
    with pytest.raises(HttpError, match="longer than 4 bytes"):
        HttpClient(server.url, timeout_s=10, bytes_max=4).request("GET", path)


@pytest.mark.parametrize("bytes_max", [None, 100])
@pytest.mark.parametrize("path", ["/close/short", "/close/garbage"])
def test_truncated_or_garbled_response_is_an_http_error_and_not_a_socket_error(
    server: Server, path: str, bytes_max: int | None
) -> None:
    with pytest.raises(HttpError) as caught:
        HttpClient(server.url, timeout_s=10, bytes_max=bytes_max).request("GET", path)
    assert caught.value.sent
    assert not isinstance(caught.value.__cause__, OSError)


def test_timeout_error_says_that_the_request_was_already_sent(server: Server) -> None:
    with pytest.raises(HttpError, match=r"timed out after 0\.05 s") as caught:
        HttpClient(server.url, timeout_s=0.05, connect_timeout_s=10).request("GET", "/silent")
    assert (caught.value.sent, type(caught.value.__cause__)) == (True, TimeoutError)


def test_refused_connection_marks_the_request_as_not_sent() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = http_url(*listener.getsockname())
    with pytest.raises(HttpError, match="no connection to") as caught:
        HttpClient(url, timeout_s=10).request("GET")
    assert (caught.value.sent, type(caught.value.__cause__)) == (False, ConnectionRefusedError)


def test_https_does_not_fall_back_to_plain_text(server: Server) -> None:
    with pytest.raises(HttpError) as caught:
        HttpClient(server.url.replace("http:", "https:"), timeout_s=1).request("GET", "/chunked")
    assert not caught.value.sent


def test_redirects_and_proxies_are_ignored(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    # A request through a proxy has the whole URL as its path, which the server does not know.
    monkeypatch.setenv("http_proxy", server.url)
    monkeypatch.setenv("no_proxy", "")
    assert HttpClient(server.url, timeout_s=10).request("GET", "/moved").status == 302


def test_a_rejection_is_read_even_if_the_request_could_not_be_sent_in_full(server: Server) -> None:
    assert HttpClient(server.url, timeout_s=10).request("GET", "/close/rejected", bytes(32 << 20)).status == 413


def test_a_request_that_was_not_sent_in_full_never_succeeds(server: Server) -> None:
    with pytest.raises(HttpError) as caught:
        HttpClient(server.url, timeout_s=10).request("GET", "/close/accepted", bytes(32 << 20))
    assert caught.value.sent


def test_a_malformed_host_is_an_http_error() -> None:
    with pytest.raises(HttpError) as caught:
        HttpClient(http_url("127.0.0.1:8000", 1), timeout_s=1).request("GET")
    assert not caught.value.sent


@pytest.mark.parametrize(("idle_max", "bytes_max", "accepted"), [(0, None, 3), (1, None, 1), (1, 4, 3)])
def test_connection_is_reused_only_if_pooling_is_on_and_the_response_was_fully_read(
    server: Server, idle_max: int, bytes_max: int | None, accepted: int
) -> None:
    with closing(HttpClient(server.url, timeout_s=10, idle_max=idle_max, bytes_max=bytes_max, truncate=True)) as client:
        for path in FIVE_BYTES:
            assert client.request("GET", path).status == 200
    assert server.accepted == accepted


def test_client_reconnects_if_the_server_closed_the_keep_alive_connection(server: Server) -> None:
    with closing(HttpClient(server.url, timeout_s=10, idle_max=1)) as client:
        client.request("GET", "/close/rejected")
        assert server.has_closed.wait(10)
        assert client.request("GET", "/chunked").body == b"12345"


def test_an_ipv6_address_is_bracketed() -> None:
    assert http_url("::1", 8000) == "http://[::1]:8000"
