"""An interactive bash in a pseudo-terminal, with real prompts, job control and Ctrl-C. page_run uses it.

A command has ended only when the shell prompts again. Nothing is inferred from a pause in the output.
"""

import fcntl
import os
import pty
import re
import select
import struct
import subprocess
import termios
import time
from collections.abc import Callable, Mapping
from pathlib import Path

ROWS, COLUMNS = 50, 130
END_TIMEOUT_S = 10.0
CTRL_C = b"\x03"
# The shell's prompts for a new command and for a continuation line.
PROMPT = re.compile("\x1e(\\d+)\x1e")
CONTINUES = "\x1d"
PROMPT_COMMAND = r"printf '\036%s\036' $?"


class TerminalTimeout(Exception):
    """The expected output did not appear. The message is the output so far."""


class Terminal:
    """One interactive bash in `directory`, which sees `environment` and nothing else."""

    def __init__(self, directory: Path, environment: Mapping[str, str]) -> None:
        self._master, slave = pty.openpty()
        attributes = termios.tcgetattr(slave)
        attributes[3] &= ~termios.ECHO
        termios.tcsetattr(slave, termios.TCSANOW, attributes)
        fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", ROWS, COLUMNS, 0, 0))
        # The first terminal that a session leader opens becomes its controlling terminal, which Ctrl-C and jobs need.
        # `env` sets the prompts, because the outer, non-interactive shell would drop them from the environment.
        command = 'exec env PS1= PS2="$1" PROMPT_COMMAND="$2" bash --norc --noprofile --noediting -i <"$0" >"$0" 2>&1'
        self._shell = subprocess.Popen(
            ["bash", "-c", command, os.ttyname(slave), CONTINUES, PROMPT_COMMAND],
            cwd=directory,
            env=dict(environment),
            start_new_session=True,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        self._text = ""
        self._until_prompt(END_TIMEOUT_S)
        os.close(slave)

    @property
    def session(self) -> int:
        """The id that all processes of this terminal share."""
        return self._shell.pid

    def enter(self, line: str, timeout_s: float) -> tuple[str, int | None]:
        """Type a line, and return the output and the exit status. The status is None if the command is incomplete.

        Raises TerminalTimeout.
        """
        os.write(self._master, f"{line}\n".encode())
        return self._until_prompt(timeout_s)

    def enter_foreground(self, line: str) -> None:
        """Type a command that stays in the foreground."""
        os.write(self._master, f"{line}\n".encode())

    def watch(self, end_of: Callable[[str], int], timeout_s: float) -> None:
        """Wait until `end_of` finds a match in the new output. Raises TerminalTimeout, also if the command exits."""
        self._wait(lambda text: end_of(text) >= 0 or PROMPT.search(text), timeout_s)
        end = end_of(self._text)
        if end < 0:
            raise TerminalTimeout(self._text)
        self._text = self._text[end:]

    def interrupt(self, timeout_s: float) -> tuple[str, int | None]:
        """Press Ctrl-C and wait for the prompt. Raises TerminalTimeout."""
        os.write(self._master, CTRL_C)
        return self._until_prompt(timeout_s)

    def close(self) -> None:
        """Hang up, as closing the window does."""
        os.close(self._master)
        try:
            self._shell.wait(END_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._shell.kill()
            self._shell.wait()

    def _until_prompt(self, timeout_s: float) -> tuple[str, int | None]:
        self._wait(lambda text: PROMPT.search(text) or text.endswith(CONTINUES), timeout_s)
        text, self._text = self._text, ""
        prompt = PROMPT.search(text)
        return (text[: prompt.start()], int(prompt[1])) if prompt else (text.removesuffix(CONTINUES), None)

    def _wait(self, is_done: Callable[[str], object], timeout_s: float) -> None:
        end = time.monotonic() + timeout_s
        while not is_done(self._text):
            readable, _, _ = select.select([self._master], [], [], max(0.0, end - time.monotonic()))
            if not readable:
                raise TerminalTimeout(self._text)
            try:
                read = os.read(self._master, 65536)
            except OSError as error:
                raise TerminalTimeout(f"{self._text}\n(the shell has ended)") from error
            self._text += read.decode(errors="replace").replace("\r\n", "\n")
