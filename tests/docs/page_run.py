"""Runs the commands of a manual page in real terminals, in a separate clone and with a clean environment.

Commands run exactly as a reader would copy them, except that their ports are replaced with free ones. A page must
stop every process that it starts.
"""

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
    PageError,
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
# The ports in cluster.yaml and in the settings that pages show.
PORTS = (*range(7101, 7104), *range(7201, 7204), *range(7211, 7214), *range(8000, 8004), *range(8100, 8104))
# The shifted ports are above those of users' clusters, and below those that clusters choose, or else one reader's
# cluster could take a port that another has not bound yet. Within this range, no two PORTS are a multiple of 30 apart.
OFFSETS = range(1110, CHOSEN_PORT_MIN - max(PORTS), 30)
# Files that contain ports are copied, and directories that clusters write to are left out. The rest is linked.
COPIED = ("cluster.yaml", "examples")
NOT_CLONED = (".git", ".venv", "data", "world")
SYSTEM_PATH = "/usr/local/bin:/usr/bin:/bin"
# The file that the Makefile creates when .venv is complete.
STAMP = ".installed"


class Ports:
    """Translates between the ports on the pages and free ports, which are all shifted by the same offset."""

    # Readers in one run must not share an offset, because they probe their ports before anything listens on them.
    _taken: ClassVar[set[int]] = set()
    _lock: ClassVar[threading.Lock] = threading.Lock()

    def __init__(self, directory: Path) -> None:
        first = spare_ports(directory)[0] % len(OFFSETS)
        with self._lock:
            for offset in (*OFFSETS[first:], *OFFSETS[:first]):
                if offset not in self._taken and all(is_free("127.0.0.1", port + offset) for port in PORTS):
                    self._taken.add(offset)
                    self._offset = offset
                    return
        raise RuntimeError("no free ports")

    def to_free(self, text: str) -> str:
        """Replace the ports of the pages with the free ones."""
        return self._shifted(text, 0, self._offset)

    def to_page(self, text: str) -> str:
        """Replace the free ports with those of the pages."""
        return self._shifted(text, self._offset, 0)

    @staticmethod
    def _shifted(text: str, source: int, target: int) -> str:
        ports = "|".join(str(port + source) for port in PORTS)
        return re.sub(rf"(?<!\d)(?:{ports})(?!\d)", lambda found: str(int(found[0]) - source + target), text)


class Reader:
    """Follows the instructions of pages, in a new clone in `directory`."""

    def __init__(self, directory: Path, stop: threading.Event, variables: Mapping[str, str]) -> None:
        """The reader stops before its next step once `stop` is set. `variables` are added to its environment."""
        self._directory = directory / "trizone"
        self._project = directory / "project"
        self._project.mkdir()
        self._stop = stop
        self._ports = Ports(directory)
        # By name, and by whether the reader has installed anything for that terminal.
        self._terminals: dict[tuple[str, bool], Terminal] = {}
        self._has_only_cloned = False
        home = directory / "home"
        # The quick start's Python environment, which the PATH below stands in for.
        activate = home / "try-trizone" / "bin" / "activate"
        activate.parent.mkdir(parents=True)
        activate.touch()
        self._environment = {
            "HOME": str(home),
            # Stands in for what the pages have the reader install: trizone, aws, and a Python with boto3 and pytest.
            "PATH": f"{Path(sys.prefix) / 'bin'}:{SYSTEM_PATH}",
            "LANG": "C.UTF-8",
            # Plain text. On a dumb terminal, rich does not query the size, so the variables provide it.
            "TERM": "dumb",
            "COLUMNS": str(COLUMNS),
            "LINES": str(ROWS),
            **variables,
        }
        self._clone()

    def _clone(self) -> None:
        self._directory.mkdir()
        for path in ROOT.iterdir():
            if path.name in COPIED:
                for file in [path] if path.is_file() else path.iterdir():
                    if file.is_file():
                        copy = self._directory / file.relative_to(ROOT)
                        copy.parent.mkdir(exist_ok=True)
                        copy.write_text(self._ports.to_free(file.read_text(encoding="utf-8")), encoding="utf-8")
            elif path.name not in NOT_CLONED:
                (self._directory / path.name).symlink_to(path)
        # The clone gets its own stamp, so that its Makefile never reinstalls the environment that runs these tests.
        environment = self._directory / ".venv"
        environment.mkdir()
        for path in Path(sys.prefix).iterdir():
            if path.name != STAMP:
                (environment / path.name).symlink_to(path)
        (environment / STAMP).touch()

    def follow(self, page: str) -> None:
        """Take every step of the page. If one fails, raises PageError with the page, the line and the output."""
        try:
            text = (ROOT / page).read_text(encoding="utf-8")
            # `make up` needs no installation, so the page's other commands in the clone must not need one either.
            self._has_only_cloned = bool(re.search(r"^make up(?!\S)", text, re.MULTILINE))
            for step in steps_of(text):
                if self._stop.is_set():
                    raise PageError(f"{step.line}: stopped here, because the tests have ended")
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
        except PageError as error:
            raise PageError(f"{page}:{error}") from None

    def _directory_of(self, terminal: str) -> Path:
        return self._project if terminal == PROJECT_TERMINAL else self._directory

    def _terminal(self, name: str) -> Terminal:
        is_installed = name == PROJECT_TERMINAL or not self._has_only_cloned
        if (name, is_installed) not in self._terminals:
            environment = self._environment if is_installed else self._environment | {"PATH": SYSTEM_PATH}
            self._terminals[name, is_installed] = Terminal(self._directory_of(name), environment)
        return self._terminals[name, is_installed]

    def _interrupt(self, step: Interrupt) -> None:
        try:
            output, status = self._terminal(step.terminal).interrupt(COMMAND_TIMEOUT_S)
        except TerminalTimeout as timeout:
            raise PageError(f"{step.line}: still running after Ctrl-C\n{timeout}") from None
        if status not in INTERRUPTED:
            raise PageError(f"{step.line}: exit status {status} after Ctrl-C\n{output}")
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
                raise PageError(
                    f"{number}: did not finish within {COMMAND_TIMEOUT_S:g} s\n$ {command}{timeout}"
                ) from None
            output += printed
            if status is not None:
                if status != expected_status(command):
                    raise PageError(f"{number}: exit status {status}\n$ {command}{self._ports.to_page(output)}")
                command = ""
        if command:
            raise PageError(f"{step.line}: the last command is incomplete\n$ {command}")
        if step.stays:
            assert step.shown, "steps_of refuses such a block"
            terminal.enter_foreground(self._ports.to_free(step.lines[-1]))
            self._watch(step.line, step.terminal, step.shown)
        else:
            self._compare(step.line, step.shown, output)

    def _compare(self, line: int, shown: tuple[str, ...] | None, output: str) -> None:
        if shown is not None and not is_as_shown(self._shown_here(shown), output):
            text = self._ports.to_page(output)
            raise PageError(f"{line}: the output is:\n{text}\nbut the page shows:\n" + "\n".join(shown))

    def _watch(self, line: int, name: str, shown: tuple[str, ...]) -> None:
        here = self._shown_here(shown)
        try:
            self._terminal(name).watch(lambda text: end_of_shown(here, text), COMMAND_TIMEOUT_S)
        except TerminalTimeout as timeout:
            text = self._ports.to_page(str(timeout))
            expected = "\n".join(shown)
            raise PageError(f"{line}: terminal {name} shows\n{text}\nbut the page shows\n{expected}") from None

    def _shown_here(self, shown: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(self._ports.to_free(line) for line in shown)

    def close_all(self) -> list[str]:
        """Close all terminals, kill the processes that are still running, and return their command lines."""
        sessions = {terminal.session for terminal in self._terminals.values()}
        left = {
            process.pid: process for place in (self._directory, self._project) for process in processes_below(place)
        }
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
def open_reader(
    directory: Path, stop: threading.Event | None = None, variables: Mapping[str, str] | None = None
) -> Iterator[Reader]:
    """A Reader that is closed after the block. Raises PageError if its pages have left a process running."""
    with reserved_ports() as port_range:
        reader = Reader(directory, stop or threading.Event(), {RANGE_VARIABLE: port_range, **(variables or {})})
        try:
            yield reader
        except BaseException:
            reader.close_all()
            raise
        if left := reader.close_all():
            raise PageError("left running:\n" + "\n".join(left))
