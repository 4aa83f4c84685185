"""A process that pauses itself resumes automatically, and a killed process leaves no child behind."""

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
import subprocess, sys, time
from node.faults.process import kill_process
from runtime.pauses import pause_process
class SlowPopen(subprocess.Popen):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        time.sleep(0.5)
commands = {
    "start helpers slowly": lambda: setattr(subprocess, "Popen", SlowPopen),
    "pause": lambda: pause_process(1.0),
    "pause long": lambda: pause_process(600.0),
    "kill": kill_process,
    "print": lambda: print("here", flush=True),
}
for line in sys.stdin:
    commands[line.strip()]()
"""


@contextmanager
def faulty_process() -> Iterator[subprocess.Popen[str]]:
    command = [sys.executable, "-c", PROGRAM]
    with subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def send_command(process: subprocess.Popen[str], command: str) -> None:
    assert process.stdin is not None
    process.stdin.write(command + "\n")
    process.stdin.flush()


def test_a_stopped_process_resumes_automatically() -> None:
    with faulty_process() as process:
        send_command(process, "pause")
        observed = psutil.Process(process.pid)
        wait_until(lambda: observed.status() == psutil.STATUS_STOPPED, timeout_s=WAIT_S, what="the process has stopped")
        send_command(process, "print")
        assert process.stdout is not None
        assert process.stdout.readline() == "here\n"
        wait_until(lambda: not observed.children(), timeout_s=WAIT_S, what="the waker has ended and was reaped")


def test_killing_a_paused_process_leaves_no_helper_process_behind() -> None:
    with faulty_process() as process:
        send_command(process, "pause long")
        observed = psutil.Process(process.pid)
        wait_until(lambda: observed.status() == psutil.STATUS_STOPPED, timeout_s=WAIT_S, what="the process has stopped")
        (waker,) = observed.children()
        process.kill()
        process.wait(WAIT_S)
        wait_until(
            lambda: not waker.is_running() or waker.status() == psutil.STATUS_ZOMBIE,
            timeout_s=WAIT_S,
            what="the waker has ended",
        )


def test_repeated_pauses_leave_no_child_processes_behind() -> None:
    with faulty_process() as process:
        # The first helper then stops the process before the process knows of it.
        send_command(process, "start helpers slowly")
        send_command(process, "pause long")
        observed = psutil.Process(process.pid)
        wait_until(lambda: observed.status() == psutil.STATUS_STOPPED, timeout_s=WAIT_S, what="the process has stopped")
        observed.resume()
        send_command(process, "pause")
        wait_until(lambda: not observed.children(), timeout_s=WAIT_S, what="both wakers have ended")


def test_the_kill_fault_ends_the_process_with_sigkill() -> None:
    with faulty_process() as process:
        send_command(process, "kill")
        assert process.wait(WAIT_S) == -signal.SIGKILL
