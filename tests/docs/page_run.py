"""Follows a page word by word: in a clone of its own, with a clean environment, in real terminals.

Used by test_docs_pages. Invariants: what a reader copies is what runs, but for the ports, which are free ones; what a
page starts it also stops, and what is left is an error.
"""

from __future__ import annotations

import os
import re
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import ClassVar

import psutil
from page_steps import (
    PROJECT_TERMINAL,
    Commands,
    Interrupt,
    PageFault,
    SavedFile,
    Watch,
    end_of_shown,
    expected_status,
    is_as_shown,
    steps_of,
)
from page_terminal import COLUMNS, ROWS, Terminal, TerminalTimeout
from suite_ports import reserved_ports

from local.settings.ports import CHOSEN_PORT_MIN, RANGE_VARIABLE, is_free, spare_ports
from testbed.harness.cluster import processes_below

ROOT = Path(__file__).parents[2]
COMMAND_TIMEOUT_S = 90.0
INTERRUPTED = (0, 130)
# Those of cluster.yaml and of the pages' own settings.
PORTS = (*range(7101, 7104), *range(7201, 7204), *range(7211, 7214), *range(8000, 8004), *range(8100, 8104))
# Above the ports of users' clusters, and below those that clusters choose: a region of one reader would take what
# another one has not bound yet. No two of PORTS are a multiple of this step apart, up to the width of this range.
DISTANCES = range(1110, CHOSEN_PORT_MIN - max(PORTS), 30)
# Files with ports in them are copied, and what a cluster writes is its own; the rest of a clone is linked.
COPIED = ("cluster.yaml", "examples")
NOT_CLONED = (".git", ".venv", "data", "world")
# What the Makefile leaves when .venv is complete.
STAMP = ".installed"


class Ports:
    """Replaces the ports of the pages by free ones, all at the same distance, and back."""

    # Readers of one run never share a distance: they look for free ports before anything listens there.
    _taken: ClassVar[set[int]] = set()
    _lock: ClassVar[threading.Lock] = threading.Lock()

    def __init__(self, folder: Path) -> None:
        first = spare_ports(folder)[0] % len(DISTANCES)
        with self._lock:
            for distance in (*DISTANCES[first:], *DISTANCES[:first]):
                if distance not in self._taken and all(is_free("127.0.0.1", port + distance) for port in PORTS):
                    self._taken.add(distance)
                    self._distance = distance
                    return
        raise RuntimeError("no free ports")

    def to_free(self, text: str) -> str:
        """A text of the page as it is run here."""
        return self._moved(text, 0, self._distance)

    def to_page(self, text: str) -> str:
        """An output as a reader sees it."""
        return self._moved(text, self._distance, 0)

    @staticmethod
    def _moved(text: str, source: int, target: int) -> str:
        ports = "|".join(str(port + source) for port in PORTS)
        return re.sub(rf"(?<!\d)(?:{ports})(?!\d)", lambda found: str(int(found[0]) - source + target), text)


class Reader:
    """Somebody who does what a page says, in a new clone in `folder`."""

    def __init__(self, folder: Path, is_over: threading.Event, variables: Mapping[str, str]) -> None:
        """Once `is_over`, the reader stops before the next step. `variables` are added to its clean environment."""
        self._folder = folder / "trizone"
        self._project = folder / "project"
        self._project.mkdir()
        self._is_over = is_over
        self._ports = Ports(folder)
        self._terminals: dict[str, Terminal] = {}
        home = folder / "home"
        home.mkdir()
        self._environment = {
            "HOME": str(home),
            # Stands in for what the pages have the reader install: trizone, aws, and a Python with boto3 and pytest.
            "PATH": f"{Path(sys.prefix) / 'bin'}:/usr/local/bin:/usr/bin:/bin",
            "LANG": "C.UTF-8",
            # Plain text, as wide as the terminal: without a type of terminal rich does not ask for its size.
            "TERM": "dumb",
            "COLUMNS": str(COLUMNS),
            "LINES": str(ROWS),
            **variables,
        }
        self._clone()

    def _clone(self) -> None:
        self._folder.mkdir()
        for path in ROOT.iterdir():
            if path.name in COPIED:
                for file in [path] if path.is_file() else path.iterdir():
                    if file.is_file():
                        copy = self._folder / file.relative_to(ROOT)
                        copy.parent.mkdir(exist_ok=True)
                        copy.write_text(self._ports.to_free(file.read_text(encoding="utf-8")), encoding="utf-8")
            elif path.name not in NOT_CLONED:
                (self._folder / path.name).symlink_to(path)
        # With a stamp of its own: a clone never sets up the environment that runs these tests.
        environment = self._folder / ".venv"
        environment.mkdir()
        for path in Path(sys.prefix).iterdir():
            if path.name != STAMP:
                (environment / path.name).symlink_to(path)
        (environment / STAMP).touch()

    def follow(self, page: str) -> None:
        """Do everything that the page says. Raises PageFault with page, line and output for what is not as it says."""
        try:
            for step in steps_of((ROOT / page).read_text(encoding="utf-8")):
                if self._is_over.is_set():
                    raise PageFault(f"{step.line}: stopped here, for the tests are over")
                match step:
                    case SavedFile():
                        file = self._directory_of(step.terminal) / step.name
                        file.write_text(self._ports.to_free(step.text), encoding="utf-8")
                    case Interrupt():
                        self._interrupt(step)
                    case Watch():
                        self._watch(step.line, step.terminal, step.shown)
                    case Commands():
                        self._run(step)
        except PageFault as fault:
            raise PageFault(f"{page}:{fault}") from None

    def _directory_of(self, terminal: str) -> Path:
        return self._project if terminal == PROJECT_TERMINAL else self._folder

    def _terminal(self, name: str) -> Terminal:
        if name not in self._terminals:
            self._terminals[name] = Terminal(self._directory_of(name), self._environment)
        return self._terminals[name]

    def _interrupt(self, step: Interrupt) -> None:
        try:
            output, status = self._terminal(step.terminal).interrupt(COMMAND_TIMEOUT_S)
        except TerminalTimeout as timeout:
            raise PageFault(f"{step.line}: still there after Ctrl-C\n{timeout}") from None
        if status not in INTERRUPTED:
            raise PageFault(f"{step.line}: exit status {status} after Ctrl-C\n{output}")
        self._compare(step.line, step.shown, output)

    def _run(self, step: Commands) -> None:
        terminal = self._terminal(step.terminal)
        lines = step.lines[:-1] if step.stays else step.lines
        output, command = "", ""
        for number, line in enumerate(lines, start=step.line):
            if not command and (not line.strip() or line.startswith("#")):
                continue
            command += f"{line}\n"
            try:
                printed, status = terminal.enter(self._ports.to_free(line), COMMAND_TIMEOUT_S)
            except TerminalTimeout as timeout:
                raise PageFault(f"{number}: no end within {COMMAND_TIMEOUT_S:g} s\n$ {command}{timeout}") from None
            output += printed
            if status is not None:
                if status != expected_status(command):
                    raise PageFault(f"{number}: exit status {status}\n$ {command}{self._ports.to_page(output)}")
                command = ""
        if command:
            raise PageFault(f"{step.line}: the last command has no end\n$ {command}")
        if step.stays:
            assert step.shown, "steps_of refuses such a block"
            terminal.enter_foreground(self._ports.to_free(step.lines[-1]))
            self._watch(step.line, step.terminal, step.shown)
        else:
            self._compare(step.line, step.shown, output)

    def _compare(self, line: int, shown: tuple[str, ...] | None, output: str) -> None:
        if shown is not None and not is_as_shown(self._shown_here(shown), output):
            text = self._ports.to_page(output)
            raise PageFault(f"{line}: this is printed:\n{text}\nand the page shows:\n" + "\n".join(shown))

    def _watch(self, line: int, name: str, shown: tuple[str, ...]) -> None:
        here = self._shown_here(shown)
        try:
            self._terminal(name).watch(lambda text: end_of_shown(here, text), COMMAND_TIMEOUT_S)
        except TerminalTimeout as timeout:
            text = self._ports.to_page(str(timeout))
            expected = "\n".join(shown)
            raise PageFault(f"{line}: terminal {name} shows\n{text}\nand the page\n{expected}") from None

    def _shown_here(self, shown: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(self._ports.to_free(line) for line in shown)

    def leave(self) -> list[str]:
        """Close all terminals and end what still runs; what that was."""
        sessions = {terminal.session for terminal in self._terminals.values()}
        left = {process.pid: process for place in (self._folder, self._project) for process in processes_below(place)}
        for process in psutil.process_iter(["pid"]):
            if process.pid not in sessions and _session_of(process.pid) in sessions:
                left[process.pid] = process
        described = [_described(process) for process in left.values()]
        for process in left.values():
            with suppress(psutil.NoSuchProcess):
                process.kill()
        for terminal in self._terminals.values():
            terminal.close()
        return [text for text in described if text]


def _session_of(pid: int) -> int:
    try:
        return os.getsid(pid)
    except ProcessLookupError:
        return 0


def _described(process: psutil.Process) -> str:
    try:
        return "" if process.status() == psutil.STATUS_ZOMBIE else " ".join(process.cmdline())
    except psutil.NoSuchProcess:
        return ""


@contextmanager
def a_reader(
    folder: Path, is_over: threading.Event | None = None, variables: Mapping[str, str] | None = None
) -> Iterator[Reader]:
    """A reader who leaves at the end. Raises PageFault when pages that were followed leave something running."""
    with reserved_ports() as port_range:
        reader = Reader(folder, is_over or threading.Event(), {RANGE_VARIABLE: port_range, **(variables or {})})
        try:
            yield reader
        except BaseException:
            reader.leave()
            raise
        if left := reader.leave():
            raise PageFault("left running:\n" + "\n".join(left))
