"""Messages on standard error while a live table is shown, as in `status --watch` and `load run`."""

import os
import pty
import subprocess
import sys

import pytest

pytestmark = pytest.mark.integration

ERASE_LINE = b"\x1b[2K"
PROGRAM = """
from rich.live import Live
from cli.console import note, out
with Live("table", console=out, auto_refresh=False):
    note("message")
"""


def run_on_terminal(stderr):
    """Return what the terminal and a redirected standard error received."""
    screen, terminal = pty.openpty()
    with open(screen, "rb", buffering=0) as shown, open(terminal, "wb") as stdout:
        env = {**os.environ, "TERM": "xterm"}
        done = subprocess.run([sys.executable, "-c", PROGRAM], stdout=stdout, stderr=stderr, env=env, check=True)
        os.write(terminal, b"\nend\n")
        return b"".join(iter(shown.readline, b"end\r\n")), done.stderr


def test_a_live_table_is_erased_before_a_message_and_redrawn_after_it():
    shown, _ = run_on_terminal(subprocess.STDOUT)
    assert ERASE_LINE + b"message\r\ntable" in shown


def test_a_redirected_message_stays_off_the_terminal():
    shown, redirected = run_on_terminal(subprocess.PIPE)
    assert b"message" not in shown
    assert redirected == b"message\n"
