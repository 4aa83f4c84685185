"""The plugin's connections in tests that block, record or mock the network."""

import socket
import threading
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any, NoReturn

import boto3
import pytest
from botocore.awsrequest import AWSHTTPConnectionPool
from botocore.config import Config
from botocore.exceptions import HTTPClientError
from pytest_trizone.addresses import NOWHERE
from pytest_trizone.callers import Callers
from pytest_trizone.control import Control
from pytest_trizone.redirect import Redirect
from urllib3 import HTTPConnectionPool

pytestmark = pytest.mark.integration

# The members that each tool replaces.
GUARDS = {
    "pytest-socket": [(socket, "socket"), (socket, "getaddrinfo")],
    "block-network": [(socket.socket, "connect")],
    "vcrpy": [(AWSHTTPConnectionPool, "ConnectionCls")],
    "pook": [(HTTPConnection, "request"), (HTTPConnectionPool, "urlopen")],
}


class EmptyResponses(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.wfile.write(b"HTTP/1.0 200 OK\r\nTrizone-Control-Version: 1\r\n\r\n{}")


class Server(HTTPServer):
    def get_request(self) -> tuple[socket.socket, Any]:
        # `accept` would use the replacement of socket.socket.
        descriptor, address = self.socket._accept()
        return type(self.socket)(fileno=descriptor), address


@pytest.fixture
def url() -> Iterator[str]:
    """The URL of a stand-in for the cluster, to which clients are redirected."""
    with Server(("127.0.0.1", 0), EmptyResponses) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        addresses = replace(NOWHERE, endpoints={"": [url]})
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            with closing(Redirect(addresses, {}, lambda _: None, lambda *_: False, Callers(Path()))):
                yield url
        finally:
            server.shutdown()


def install(tool: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object, **__: object) -> NoReturn:
        raise RuntimeError(f"blocked by {tool}")

    for owner, name in GUARDS[tool]:
        monkeypatch.setattr(owner, name, refuse)


def client(service: str, url: str) -> Any:
    config = Config(retries={"total_max_attempts": 1}, proxies={})
    keys = {"aws_access_key_id": "key", "aws_secret_access_key": "secret"}
    return closing(boto3.client(service, "us-east-1", endpoint_url=url, config=config, **keys))


@pytest.mark.parametrize("tool", ["pytest-socket", "block-network", "vcrpy"])
def test_guard_blocks_every_server_except_the_cluster(url: str, tool: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        other_url = f"http://127.0.0.1:{other.getsockname()[1]}"
        with client("dynamodb", other_url) as redirected, client("kms", url) as own, client("kms", other_url) as kms:
            install(tool, monkeypatch)
            redirected.list_tables()
            own.list_keys()
            with pytest.raises(HTTPClientError, match=f"blocked by {tool}$"):
                kms.list_keys()


@pytest.mark.parametrize("tool", ["pytest-socket", "block-network", "pook"])
def test_guard_does_not_block_the_control_api(url: str, tool: str, monkeypatch: pytest.MonkeyPatch) -> None:
    install(tool, monkeypatch)
    assert Control(url, ca_file="").call("reset") == {}


def test_error_names_the_remedy_if_a_mock_cannot_be_bypassed(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    install("pook", monkeypatch)
    remedy = r"blocked by pook\nnext: .* pook.enable_network\('127.0.0.1'\)"
    with client("dynamodb", url) as dynamodb, pytest.raises(HTTPClientError, match=remedy):
        dynamodb.list_tables()
