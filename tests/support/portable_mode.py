"""Runs processes in portable mode, on an interpreter that lacks what macOS lacks (like_macos/sitecustomize.py)."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from runtime.system import PORTABLE_VARIABLE

TIMEOUT_S = 100


class Mac:
    """A simulated macOS machine, which keeps its files in `directory`."""

    def __init__(self, directory: Path) -> None:
        self._journal = directory / "journal"
        self._journal.touch()
        # On macOS, TMPDIR is below the symbolic link /var. This one is also too long for the path of a Unix socket.
        self.temporary = directory / "private" / ("t" * 110)
        self.temporary.mkdir(parents=True)
        (directory / "var").symlink_to(directory / "private")
        self.variables = {
            PORTABLE_VARIABLE: "1",
            "PYTHONPATH": str(Path(__file__).with_name("like_macos")),
            "LIKE_MACOS_JOURNAL": str(self._journal),
            "TMPDIR": f"{directory / 'var' / self.temporary.name}/",
        }

    @contextmanager
    def python(self, *arguments: str, prefix: tuple[str, ...] = (), **options) -> Iterator[subprocess.Popen[str]]:
        """A process in a session of its own, which is killed when the block ends."""
        options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "text": True} | options
        command = [*prefix, sys.executable, "-u", "-P", *arguments]
        with subprocess.Popen(command, env=os.environ | self.variables, start_new_session=True, **options) as process:
            try:
                yield process
            finally:
                process.kill()

    def output_of(self, *arguments: str, status: int = 0, **options) -> str:
        with self.python(*arguments, stderr=subprocess.STDOUT, **options) as process:
            output = process.communicate(timeout=TIMEOUT_S)[0]
        assert process.returncode == status, output
        return output

    def started_modules(self) -> set[str]:
        """The modules that have run as processes of Trizone on this interpreter."""
        return set(re.findall(r"^started: .*?-m trizone_server\.run (\S+)", self._journal.read_text(), re.MULTILINE))

    def take_violations(self) -> list[str]:
        """Return the calls that would fail or crash on macOS, and clear that record."""
        lines = self._journal.read_text().splitlines(keepends=True)
        self._journal.write_text("".join(line for line in lines if not line.startswith("forbidden: ")))
        return [line.strip().removeprefix("forbidden: ") for line in lines if line.startswith("forbidden: ")]
