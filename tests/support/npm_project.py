"""Runs vitest and jest in a copy of tests/npm_plugin/project, and starts clusters for them to connect to."""

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil

from testbed.harness.waiting import wait_until

WAIT_S = 180
COMMANDS = {"vitest": ["vitest/vitest.mjs", "run"], "jest": ["jest/bin/jest.js"], "tsc": ["typescript/bin/tsc"]}


class Project:
    """The project is in `directory`/shop. Its clusters keep their data in `directory`/tmp."""

    def __init__(self, directory: Path) -> None:
        self.path, self.temporary = directory / "shop", directory / "tmp"
        self.temporary.mkdir()
        (self.path / "events").touch()
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
        self.environment = inherited | {
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "TMPDIR": str(self.temporary),
            "AWS_EC2_METADATA_DISABLED": "true",
            "NO_COLOR": "1",
        }

    @contextmanager
    def start(
        self, tool: str, *arguments: str, options: Mapping[str, object] | None = None, **variables: str
    ) -> Iterator[subprocess.Popen[str]]:
        """`options` are added to the plugin's."""
        program, *fixed = COMMANDS[tool]
        with subprocess.Popen(
            ["node", f"node_modules/{program}", *fixed, *arguments],
            cwd=self.path,
            env=self.environment | variables | {"OPTIONS": json.dumps(options or {})},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        ) as process:
            try:
                yield process
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)

    def run(
        self, tool: str, *arguments: str, options: Mapping[str, object] | None = None, status: int = 0, **variables: str
    ) -> str:
        """Run the tool, check that it exits with `status`, and return its output."""
        with self.start(tool, *arguments, options=options, **variables) as process:
            try:
                output = process.communicate(timeout=WAIT_S)[0]
            except subprocess.TimeoutExpired as error:
                raise AssertionError(f"{tool} did not end: {(error.output or b'').decode()}") from None
            assert process.returncode == status, output
            self.wait_until_clean()
        return output

    def evaluate(self, code: str, **variables: str) -> str:
        """Run JavaScript code in the project's directory, and return its output."""
        environment = self.environment | variables
        return subprocess.check_output(["node", "-e", code], cwd=self.path, env=environment, text=True, timeout=WAIT_S)

    def events(self) -> list[list[str]]:
        """The words of each line that the project's tests have logged."""
        return [line.split() for line in (self.path / "events").read_text().splitlines()]

    def clusters(self) -> list[str]:
        """The data directory that each test file has used."""
        return [event[2] for event in self.events() if event[0] == "start"]

    def wait_until_clean(self) -> None:
        """Wait until no cluster that the project has started has a file or a process."""

        def is_clean() -> bool:
            commands = (" ".join(process.info["cmdline"] or ()) for process in psutil.process_iter(["cmdline"]))
            has_process = any(str(self.temporary) in command for command in commands)
            return not has_process and not any(self.temporary.glob("trizone*"))

        wait_until(is_clean, timeout_s=WAIT_S, what="the project's clusters to be removed")


@contextmanager
def running_cluster(*arguments: str) -> Iterator[dict[str, str]]:
    """The variables that `trizone env` prints for a cluster of `trizone up --temporary`."""
    trizone = [sys.executable, "-P", "-m", "trizone_server"]
    command = [*trizone, "up", "--temporary", "--http-port", "0", "--control-port", "0", *arguments]
    environment = os.environ | {"PYTHONUNBUFFERED": "1"}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as up:
        assert up.stdout is not None
        try:
            text = ""
            while "Ctrl-C" not in text:
                line = up.stdout.readline()
                assert line, text
                text += line
            data = re.findall(r"--data (\S+/data)", text)[0]
            yield json.loads(subprocess.check_output([*trizone, "env", "--json", "--data", data]))
        finally:
            up.send_signal(signal.SIGINT)
            up.communicate(timeout=WAIT_S)
