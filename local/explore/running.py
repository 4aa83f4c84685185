"""Runs a test command against a temporary cluster, with or without a fault, and collects its requests."""

import json
import os
import re
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from pytest_trizone.control import Control
from pytest_trizone.errors import InvalidUsage, TrizoneError
from pytest_trizone.explore.outside import Gate, hosts_in, own_hosts
from pytest_trizone.explore.runs import Failure, Run, first_line
from pytest_trizone.request_log import Request, requests_in

from local.base.errors import EXIT_USAGE, CommandError
from local.base.processes import ProcessTable, identify
from local.control.access import URL_VARIABLE
from local.data_dir.temporary import COMMAND, OWNER_VARIABLE, end_command, record_group
from local.explore.search import Sweep
from local.temporary.command import cannot_run

OUTPUT_BYTES_KEPT: Final = 1 << 20
_NODE_PRELOAD: Final = Path(__file__).with_name("node") / "callers.js"
_COLORS: Final = re.compile(r"\x1b\[[0-9;]*m")
# Test runners also quote source code, which may name errors that have not occurred.
_ERROR: Final = re.compile(r"(Error|Exception)\w*'?( \[\w+\])?:|[Ee]rror:")
_FAILED_TEST: Final = re.compile(r"\bFAIL|\bnot ok\b|[✕✖●]|\b[Ff]ail(ed|ure)\b")


def open_gate(allow_hosts: Sequence[str]) -> Gate:
    """Call it before the cluster starts, so that its stream functions get a firewall. Raises CommandError."""
    try:
        return Gate("--allow-hosts=", hosts_in(allow_hosts, "--allow-hosts"))
    except InvalidUsage as error:
        raise CommandError(str(error), hint="give the names as the report shows them", exit_code=EXIT_USAGE) from None


def require_all_hosts(gate: Gate) -> None:
    """Raise CommandError unless a command that reports no tests may send anywhere."""
    if "*" not in gate.configured:
        cause = "Trizone cannot see what this command sends to other hosts, and faults and reruns could multiply it"
        hint = "if its mail, webhooks and other messages may be repeated, add --allow-hosts='*'"
        raise CommandError(cause, hint=hint, exit_code=EXIT_USAGE)


class Session:
    """The faults and the request log of a temporary cluster. Methods raise CommandError."""

    def __init__(self, environment: Mapping[str, str], gate: Gate) -> None:
        """`environment` holds the variables that connect a program to the cluster."""
        gate.allow(own_hosts(environment))
        url = environment[URL_VARIABLE]
        self._control = Control(url, environment.get("AWS_CA_BUNDLE", ""))
        # Requests that the log had dropped before they were read.
        self.dropped = 0
        preload = '--require "{}"'.format(re.sub(r'["\\]', r"\\\g<0>", str(_NODE_PRELOAD)))
        self.environment = {
            **environment,
            # Trizone's test packages would otherwise start clusters of their own.
            "TRIZONE_CONNECT": url,
            "TRIZONE_EXPLORE_ROOT": os.getcwd(),
            "npm_config_update_notifier": "false",
            "NODE_OPTIONS": f"{environment.get('NODE_OPTIONS', '')} {preload}".strip(),
        }

    def close(self) -> None:
        self._control.close()

    def reset(self) -> None:
        self._call("reset")

    @contextmanager
    def recording(self, sweep: Sweep | None) -> Iterator[list[Request]]:
        """Inject the fault for the duration of the block. The yielded list receives the block's requests at its end."""
        requests: list[Request] = []
        cursor = self._call("requests", last=0)["cursor"]
        fault = None if sweep is None else self._call("request_fault", **sweep.rule)["fault"]
        yield requests
        if fault is not None:
            self._call("heal", fault=fault)
        response = self._call("requests", after=cursor)
        requests += requests_in(response)
        self.dropped = max(self.dropped, response["dropped"] + response["hidden"])

    def _call(self, method: str, **arguments: object) -> dict[str, Any]:
        try:
            return self._control.call(method, **arguments)
        except TrizoneError as error:
            message, _, hint = str(error).partition("\nnext: ")
            raise CommandError(message, hint=hint or "check that the command does not stop the cluster") from error


class QuietCommand:
    """One run of a command whose output is kept from the terminal. Must be closed."""

    def __init__(self, command: Sequence[str], environment: Mapping[str, str], directory: Path) -> None:
        """`directory` is the temporary cluster's directory. Raises CommandError."""
        self._directory = directory
        self._output = tempfile.TemporaryFile(dir=directory)  # noqa: SIM115
        try:
            self._child = subprocess.Popen(
                command,
                env={**environment, OWNER_VARIABLE: str(directory)},
                stdin=subprocess.DEVNULL,
                stdout=self._output,
                stderr=self._output,
                start_new_session=True,
            )
        except OSError as error:
            self._output.close()
            raise cannot_run(command[0], error) from error
        (directory / "run").mkdir()
        if record := identify(COMMAND, self._child.pid):
            ProcessTable(directory / "run").add(record)

    def is_running(self) -> bool:
        return self._child.poll() is None

    def wait(self, timeout_s: float | None) -> tuple[str, str]:
        """Return how the command has failed ("" on success), and its last output."""
        try:
            status = self._child.wait(timeout_s)
            failure = f"the command exited with status {status}" if status else ""
        except subprocess.TimeoutExpired:
            failure = f"the command did not finish within {timeout_s:.0f} s"
        start = max(0, os.fstat(self._output.fileno()).st_size - OUTPUT_BYTES_KEPT)
        output = os.pread(self._output.fileno(), OUTPUT_BYTES_KEPT, start)
        return failure, _COLORS.sub("", output.decode(errors="replace"))

    def close(self) -> None:
        """End the command and its leftover processes."""
        record_group(self._child.pid, self._directory)
        end_command(self._directory)
        self._child.poll()
        self._output.close()


def set_up_problem(output: str) -> tuple[str, str] | None:
    """Return the cause and the remedy if node/callers.js has reported a set-up that exploration cannot work with."""
    match = re.search(r'^trizone explore: (\[".*"\])$', output, re.MULTILINE)
    return tuple(json.loads(match[1])) if match else None


def run_of(requests: list[Request], failure: str = "", output: str = "", usual_output: str = "") -> Run:
    """Build a Run. Only output that the fault-free run did not print is quoted, or counts as an injected error."""
    usual = set(re.sub(r"[\d.]+", "", usual_output).splitlines())
    new = [line for line in output.splitlines() if line.strip() and re.sub(r"[\d.]+", "", line) not in usual]
    errors, tests = list(filter(_ERROR.search, new)), list(filter(_FAILED_TEST.search, new))
    # A runner's count of failures comes before or after their names, so prefer a line that is more than that.
    tests.sort(key=lambda line: not re.search(r"^\W*(FAIL|not ok)\b.*\w.*[ :]|[✕✖●]", line))
    quoted = dict.fromkeys(" ".join(line.split()) for line in (*tests[:1], *errors[:1]) or new[-1:])
    summary = ": ".join([failure, *map(first_line, quoted)])
    return Run(requests, Failure(summary, "\n".join(errors)) if failure else None)
