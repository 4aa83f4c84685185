"""Runs a command in a network namespace without a way out, where a mock on `lo` stands for other machines.

The mock serves HTTP and UDP at OUTSIDE, and HTTP on loopback, as a proxy or an emulator would. It counts each message
by its path or its text.
"""

import json
import shutil
import socket
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Mapping, Sequence
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

OUTSIDE, PORT = "192.0.2.1", 8080
_ISOLATED = (
    "unshare",
    "--net",
    "sh",
    "-c",
    f'ip link set lo up && ip address add {OUTSIDE}/32 dev lo && exec "$@"',
    "sh",
)


def run_with_mock(
    command: Sequence[str], directory: Path, environment: Mapping[str, str]
) -> tuple[subprocess.CompletedProcess[str], dict[str, int]]:
    """Return the ended command, and how often the mock has received each message."""
    if not shutil.which("unshare") or subprocess.run([*_ISOLATED, "true"], capture_output=True, check=False).returncode:
        pytest.skip("needs the right to create a network namespace")
    direct = {name: value for name, value in environment.items() if "proxy" not in name.lower()}
    isolated = [*_ISOLATED, sys.executable, "-P", __file__, *command]
    ended = subprocess.run(isolated, cwd=directory, env=direct, capture_output=True, text=True, check=False)
    print(ended.stdout, ended.stderr)
    return ended, json.loads((directory / "received.json").read_text())


def _main() -> int:
    received: list[str] = []

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def respond(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            received.append(self.path)
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

        do_GET = do_POST = do_CONNECT = respond

        def log_message(self, *_: object) -> None:
            pass

    for host in (OUTSIDE, "127.0.0.1"):
        threading.Thread(target=ThreadingHTTPServer((host, PORT), Handler).serve_forever, daemon=True).start()
    with socket.socket(type=socket.SOCK_DGRAM) as datagrams:
        datagrams.bind((OUTSIDE, PORT))
        status = subprocess.run(sys.argv[1:], check=False).returncode
        datagrams.sendto(b"", (OUTSIDE, PORT))
        received += map(bytes.decode, iter(lambda: datagrams.recv(100), b""))
    Path("received.json").write_text(json.dumps(Counter(received)))
    return status


if __name__ == "__main__":
    sys.exit(_main())
