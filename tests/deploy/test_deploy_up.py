"""`make up-compose ARGS=--detach` returns once the cluster serves clients, and prints its endpoint."""

import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from deploy.support import SupportImages
from scripts.compose import up
from scripts.compose.prove import EXIT_FAILED

pytestmark = pytest.mark.unit


class SlowStartingRouter(BaseHTTPRequestHandler):
    """A router that reports that it accepts writes from the third request on."""

    request_count = 0

    def do_GET(self) -> None:
        SlowStartingRouter.request_count += 1
        self.send_response(200 if self.path == "/writes" and SlowStartingRouter.request_count > 2 else 503)
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        pass


def fake_compose(tmp_path: Path, line: str) -> tuple[str]:
    """A fake Compose that prints `line`, and writes its arguments to the file `arguments`."""
    program = tmp_path / "compose"
    program.write_text(f'#!/bin/sh\necho "$*" > {tmp_path}/arguments\necho "{line}"\n')
    program.chmod(0o755)
    return (str(program),)


@pytest.mark.parametrize(("missing", "service"), [({}, "balancer"), ({"balancer": "no registry"}, "r1")])
def test_up_waits_until_the_client_port_accepts_writes(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    missing: dict[str, str],
    service: str,
) -> None:
    monkeypatch.setattr(up, "POLL_INTERVAL_S", 0.01)
    SlowStartingRouter.request_count = 0
    with HTTPServer(("127.0.0.1", 0), SlowStartingRouter) as server:
        threading.Thread(target=server.serve_forever, args=(0.005,), daemon=True).start()
        compose = fake_compose(tmp_path, f"0.0.0.0:{server.server_port}")
        assert up.wait_until_served(compose, {}, SupportImages({}, missing)) == 0
        server.shutdown()
    assert SlowStartingRouter.request_count == 3
    assert (tmp_path / "arguments").read_text() == f"port {service} 8000\n"
    assert capsys.readouterr().out == f"the cluster is ready at http://127.0.0.1:{server.server_port}\n"


def test_up_fails_when_the_cluster_never_becomes_ready(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(up, "SERVE_TIMEOUT_S", 0.0)
    with HTTPServer(("127.0.0.1", 0), SlowStartingRouter) as server:
        port = server.server_port
    compose = fake_compose(tmp_path, f"127.0.0.1:{port}")
    assert up.wait_until_served(compose, {}, SupportImages({}, {})) == EXIT_FAILED
    assert "is not ready after 0 s" in capsys.readouterr().out
