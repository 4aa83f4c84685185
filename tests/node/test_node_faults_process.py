"""A process that pauses itself resumes automatically, and a killed process leaves no child behind."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import psutil
import pytest

from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.integration

ROOT = Path(__file__).parents[2]
WAIT_S = 30
# Runs one command per input line: it injects a fault, or prints a line to show that it is running.
PROGRAM = """
import sys
from node.faults.process import kill_process, pause_process
acts = {
    "pause": lambda: pause_process(1.0),
    "pause long": lambda: pause_process(600.0),
    "kill": kill_process,
    "speak": lambda: print("here", flush=True),
}
for line in sys.stdin:
    acts[line.strip()]()
"""


@contextmanager
def actor() -> Iterator[subprocess.Popen[str]]:
    command = [sys.executable, "-c", PROGRAM]
    with subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def tell(process: subprocess.Popen[str], word: str) -> None:
    assert process.stdin is not None
    process.stdin.write(word + "\n")
    process.stdin.flush()


def test_a_stopped_process_resumes_automatically() -> None:
    with actor() as process:
        tell(process, "pause")
        seen = psutil.Process(process.pid)
        wait_until(lambda: seen.status() == psutil.STATUS_STOPPED, timeout_s=WAIT_S, what="it stopped")
        tell(process, "speak")
        assert process.stdout is not None
        assert process.stdout.readline() == "here\n"
        wait_until(lambda: not seen.children(), timeout_s=WAIT_S, what="its waker has ended, and was reaped")


def test_the_waker_exits_when_the_paused_process_is_killed() -> None:
    with actor() as process:
        tell(process, "pause long")
        seen = psutil.Process(process.pid)
        wait_until(lambda: seen.status() == psutil.STATUS_STOPPED, timeout_s=WAIT_S, what="it stopped")
        (waker,) = seen.children()
        process.kill()
        process.wait(WAIT_S)
        wait_until(
            lambda: not waker.is_running() or waker.status() == psutil.STATUS_ZOMBIE,
            timeout_s=WAIT_S,
            what="its waker has ended",
        )


def test_a_new_pause_ends_the_waker_of_one_that_was_resumed_from_outside() -> None:
    with actor() as process:
        tell(process, "pause long")
        seen = psutil.Process(process.pid)
        wait_until(lambda: seen.status() == psutil.STATUS_STOPPED, timeout_s=WAIT_S, what="it stopped")
        seen.resume()
        tell(process, "pause")
        wait_until(lambda: not seen.children(), timeout_s=WAIT_S, what="both wakers have ended")


def test_a_killed_process_is_gone_at_once() -> None:
    with actor() as process:
        tell(process, "kill")
        assert process.wait(WAIT_S) == -signal.SIGKILL
