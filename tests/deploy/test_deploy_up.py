"""`make up-compose ARGS=--detach` returns when clients are served, and says where."""

from __future__ import annotations

import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from deploy.support import SupportImages
from scripts.compose import up
from scripts.compose.prove import EXIT_FAILED

pytestmark = pytest.mark.unit


class Late(BaseHTTPRequestHandler):
    """A router that takes writes from the third question on."""

    asked = 0

    def do_GET(self) -> None:
        Late.asked += 1
        self.send_response(200 if self.path == "/writes" and Late.asked > 2 else 503)
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        pass


def compose_that_says(tmp_path: Path, line: str) -> tuple[str]:
    """A compose whose every command prints this and its own words to a file."""
    program = tmp_path / "compose"
    program.write_text(f'#!/bin/sh\necho "$*" > {tmp_path}/words\necho "{line}"\n')
    program.chmod(0o755)
    return (str(program),)


@pytest.mark.parametrize(("missing", "door"), [({}, "balancer"), ({"balancer": "no registry"}, "r1")])
def test_it_waits_until_the_clients_port_serves(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    missing: dict[str, str],
    door: str,
) -> None:
    monkeypatch.setattr(up, "POLL_INTERVAL_S", 0.01)
    Late.asked = 0
    with HTTPServer(("127.0.0.1", 0), Late) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        compose = compose_that_says(tmp_path, f"0.0.0.0:{server.server_port}")
        assert up.wait_until_served(compose, {}, SupportImages({}, missing)) == 0
        server.shutdown()
    assert Late.asked == 3
    assert (tmp_path / "words").read_text() == f"port {door} 8000\n"
    assert capsys.readouterr().out == f"the cluster is ready at http://127.0.0.1:{server.server_port}\n"


def test_a_cluster_that_never_serves_fails_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(up, "SERVE_TIMEOUT_S", 0.0)
    with HTTPServer(("127.0.0.1", 0), Late) as server:
        port = server.server_port
    assert (
        up.wait_until_served(compose_that_says(tmp_path, f"127.0.0.1:{port}"), {}, SupportImages({}, {})) == EXIT_FAILED
    )
    assert "is not ready after 0 s" in capsys.readouterr().out
