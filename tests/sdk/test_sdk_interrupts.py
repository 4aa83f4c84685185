"""The synchronous client can still be closed after Ctrl-C at any function call or return inside one of its methods."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.integration

PROGRAM = """
import itertools, socket, sys
import trizone.errors

def interrupt_at(wanted):
    events = itertools.count()
    def profile(frame, event, argument):
        if next(events) == wanted:
            raise KeyboardInterrupt
    sys.setprofile(profile)

with socket.create_server(("127.0.0.1", 0)) as silent:
    with trizone.Client([f"127.0.0.1:{silent.getsockname()[1]}"], timeout_s=0.05) as db:
        for event in itertools.count():
            try:
                interrupt_at(event)
                db.call("ListTables", {})
            except KeyboardInterrupt:
                continue
            except trizone.errors.NoRouter:
                try:
                    sys.setprofile(None)
                    break
                except KeyboardInterrupt:
                    continue
print(event)
"""


def test_sync_client_survives_a_keyboard_interrupt_at_any_point() -> None:
    ended = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == 0, ended.stderr
    assert int(ended.stdout) > 10
