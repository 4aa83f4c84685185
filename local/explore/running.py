"""Runs a test command against a temporary cluster, with or without a fault, and collects its requests."""

from __future__ import annotations

import os
import re
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final

from pytest_trizone.callers import function_source
from pytest_trizone.control import Control
from pytest_trizone.errors import TrizoneError
from pytest_trizone.explore.runs import Failure, Run
from pytest_trizone.explore.verdicts import logged_findings
from pytest_trizone.request_log import Request, requests_in

from local.base.errors import EXIT_FAILED, EXIT_USAGE, CommandError
from local.base.processes import ProcessTable, identify
from local.base.signals import StopRequests
from local.control.access import URL_VARIABLE
from local.data_dir.temporary import COMMAND, OWNER_VARIABLE, end_command, record_group
from local.explore.search import Sweep
from local.temporary.command import cannot_run, run_command
from runtime.texts import printable

OUTPUT_BYTES_KEPT: Final = 1 << 20
_NODE_PRELOAD: Final = Path(__file__).with_name("callers.js")
_COLORS: Final = re.compile(r"\x1b\[[0-9;]*m")


class Session:
    """The faults and the request log of a temporary cluster. Methods raise CommandError."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        """`environment` holds the variables that connect a program to the cluster."""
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


def replaying(token: str, note: Callable[[str], None]) -> Callable[..., int]:
    """Return a replacement for `run_command` that injects the fault described by `token`. Raises CommandError.

    Even if the command succeeds, the replacement fails when the request log shows a bug or no fault was injected.
    """
    try:
        sweep = Sweep.parse(token)
    except ValueError as error:
        raise CommandError(f"--replay: {error}", hint="copy it from a finding", exit_code=EXIT_USAGE) from error

    def run(command: Sequence[str], environment: Mapping[str, str], directory: Path, stops: StopRequests) -> int:
        with closing(Session(environment)) as session, session.recording(sweep) as requests:
            status = run_command(command, session.environment, directory, stops)
        findings = {one.identity: one for one in logged_findings(run_of(requests))}
        for finding in findings.values():
            note(printable(finding.headline))
        if not (is_injected := any(request.fault for request in requests)):
            note(f"{sweep} was not injected: the command sent no such request; explore it again")
        return status or (EXIT_FAILED if findings or not is_injected else 0)

    return run


def run_quietly(
    command: Sequence[str], environment: Mapping[str, str], directory: Path, timeout_s: float | None
) -> tuple[str, str]:
    """Run the command and kill its leftover processes. Returns its failure ("" on success) and its last output.

    `directory` is the temporary cluster's directory. Raises CommandError.
    """
    (directory / "run").mkdir()
    with tempfile.TemporaryFile(dir=directory) as output:
        try:
            child = subprocess.Popen(
                command,
                env={**environment, OWNER_VARIABLE: str(directory)},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        except OSError as error:
            raise cannot_run(command[0], error) from error
        try:
            if record := identify(COMMAND, child.pid):
                ProcessTable(directory / "run").add(record)
            status = child.wait(timeout_s)
            failure = f"the command exited with status {status}" if status else ""
        except subprocess.TimeoutExpired:
            failure = f"the command did not finish within {timeout_s:.0f} s"
        finally:
            record_group(child.pid, directory)
            end_command(directory)
            child.poll()
        output.seek(max(0, output.tell() - OUTPUT_BYTES_KEPT))
        return failure, _COLORS.sub("", output.read().decode(errors="replace"))


def run_of(requests: list[Request], failure: str = "", output: str = "", usual_output: str = "") -> Run:
    """Build a Run. Only output that the fault-free run did not print counts as evidence of an injected error."""
    usual = set(re.sub(r"[\d.]+", "", usual_output).splitlines())
    new = [line for line in output.splitlines() if re.sub(r"[\d.]+", "", line) not in usual]
    # Test runners also quote source code, which may name errors that have not occurred.
    errors = [line for line in new if re.search(r"(Error|Exception)\w*'?:|[Ee]rror:", line)]
    source_of = partial(function_source, Path.cwd())
    return Run(requests, Failure(failure, "\n".join(errors)) if failure else None, source_of=source_of)
