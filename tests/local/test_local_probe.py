"""How the health probe interprets responses from a router's HTTP port, including those of other servers."""

import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from wire.router_health import RouterHealth, fetch_health

pytestmark = pytest.mark.unit

Responses = dict[str, tuple[int, bytes]]


@pytest.fixture
def serving() -> Iterator[Callable[[Responses], int]]:
    """A function that starts a server with these responses by path and returns its port."""
    servers = []

    def serve(responses: Responses) -> int:
        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self) -> None:
                status, body = responses.get(self.path, (404, b"nothing here"))
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, format: str, *args: object) -> None:
                pass

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        # `shutdown` waits for the next poll.
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True).start()
        servers.append(server)
        return server.server_port

    yield serve
    for server in servers:
        server.shutdown()
        server.server_close()


HEALTHY = RouterHealth(True, "", "r1", "c-1")
NO_MAJORITY = RouterHealth(True, "cannot reach a majority", "r1", "c-1")


@pytest.mark.parametrize(
    ("responses", "serves", "reason"),
    [
        ({"/writes": (200, HEALTHY.to_json())}, True, ""),
        ({"/writes": (503, NO_MAJORITY.to_json())}, True, "cannot reach a majority"),
        (
            {"/writes": (200, RouterHealth(True, "", "r1", "c-2").to_json())},
            False,
            "its address is in use by router r1 of cluster c-2",
        ),
        ({"/writes": (200, b"[]")}, False, "HTTP 200: []"),
        ({}, False, "HTTP 404: nothing here"),
    ],
    ids=["serves", "no majority", "another cluster", "not a router", "404"],
)
def test_health_probe_derives_state_and_reason_from_the_response(
    serving: Callable[[Responses], int], responses: Responses, serves: bool, reason: str
) -> None:
    health = fetch_health("r1", "c-1", "127.0.0.1", serving(responses), 10.0)
    assert (health.serves, health.reason, health.takes_writes) == (serves, reason, serves and not reason)
