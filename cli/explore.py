"""`trizone explore`: find the faults that a test command does not survive."""

from __future__ import annotations

import shlex
import sys
from contextlib import closing
from pathlib import Path
from typing import Annotated, Final

import typer
from pytest_trizone.errors import InvalidUsage
from pytest_trizone.explore.findings import Verdict
from pytest_trizone.explore.planning import KINDS
from pytest_trizone.explore.report import ACCEPTED_FILE, Report, read_accepted, require_writable
from pytest_trizone.explore.runs import Run

from cli.console import note, say
from cli.run import cluster_for_command
from cli.start_options import (
    AccountOption,
    PartitionsOption,
    RegionsOption,
    SeedOption,
    SeedParameterOption,
    TemporaryConfigOption,
    TemporaryPortOption,
    TemporarySecureOption,
)
from local.base.errors import EXIT_FAILED, EXIT_USAGE, CommandError, unknown_choice
from local.explore.running import Session, run_of, run_quietly
from local.explore.search import DEFAULT_KINDS, OutOfTime, Search, Sweep
from local.start.options import FREE_PORT, StartOptions
from local.temporary.command import require_program
from runtime.clock import SystemClock
from runtime.logs import LossyFile
from runtime.texts import printable

# The time limit of a rerun is the first run's duration times this factor, plus this margin.
TIME_LIMIT_FACTOR: Final = 5
TIME_LIMIT_MARGIN_S: Final = 60.0
OUTPUT_LINES_SHOWN: Final = 30


def explore(
    context: typer.Context,
    command: Annotated[list[str], typer.Argument(metavar="COMMAND", help="The test command and its arguments.")],
    seed: SeedOption = None,
    seed_parameter: SeedParameterOption = None,
    config: TemporaryConfigOption = None,
    http_port: TemporaryPortOption = FREE_PORT,
    partitions: PartitionsOption = None,
    account_id: AccountOption = None,
    regions: RegionsOption = None,
    secure: TemporarySecureOption = False,
    fault: Annotated[
        list[str] | None,
        typer.Option(metavar="KIND", help="Fault to try (default: all but stale reads). Can be repeated."),
    ] = None,
    budget: Annotated[
        float | None, typer.Option(metavar="SECONDS", min=0.001, help="Start no further rerun after this time.")
    ] = None,
    accepted: Annotated[
        Path | None, typer.Option(metavar="FILE", help=f"Findings that do not fail the run (default: {ACCEPTED_FILE}).")
    ] = None,
    json_file: Annotated[Path | None, typer.Option("--json", metavar="FILE", help="Write the results as JSON.")] = None,
    junit: Annotated[Path | None, typer.Option(metavar="FILE", help="Write the results as JUnit XML.")] = None,
) -> None:
    """Rerun a test command with DynamoDB faults, and report the requests that cannot handle them.

    The command gets a temporary cluster, as with `trizone run`, and must pass without faults.
    The exit status is 1 if there are findings. For pytest, `pytest --trizone-explore` is more precise.

    Example: trizone explore -- npm test
    Example: trizone explore --seed template.yaml -- go test -count=1 ./...
    """
    require_program(command[0])
    if unknown := [kind for kind in fault or () if kind not in KINDS]:
        raise unknown_choice(f"cannot explore the fault {unknown[0]!r}", unknown[0], KINDS)
    options = StartOptions(
        config=config,
        http_port=http_port,
        regions=regions,
        secure=secure or None,
        partitions=partitions,
        account_id=account_id,
        seeds=tuple(seed or ()),
        seed_parameters=tuple(seed_parameter or ()),
    )
    try:
        report = Report(read_accepted(accepted or Path(ACCEPTED_FILE), may_be_missing=accepted is None))
        for file in filter(None, (json_file, junit)):
            require_writable(file)
        with (
            cluster_for_command(options, context, FREE_PORT) as (cluster, environment),
            closing(Session(environment)) as session,
            cluster.stops.interrupting(),
        ):
            runs = _Runs(session, command, cluster.folder.path.parent, budget)
            search = Search(report, runs.rerun, lambda sweep: _replay_command(options, sweep, command))
            first = runs.first()
            try:
                search.explore(first, list(dict.fromkeys(fault or DEFAULT_KINDS)), _show_progress)
            finally:
                _show_progress("")
                report.seconds = round(runs.seconds, 3)
                report.leave_out("requests of one run that the log could not show", session.dropped)
                say("\n".join(report.lines()))
                report.write(json_file, junit)
    except InvalidUsage as error:
        raise CommandError(str(error), hint="correct the file or its path", exit_code=EXIT_USAGE) from error
    raise typer.Exit(EXIT_FAILED if report.of(Verdict.FINDING) else 0)


class _Runs:
    """Runs the test command, first without faults and then with them. Its methods can raise CommandError."""

    def __init__(self, session: Session, command: list[str], directory: Path, budget_s: float | None) -> None:
        self._session = session
        self._command = command
        self._directory = directory
        self._budget_s = budget_s
        self._started_s = SystemClock.monotonic()
        self._timeout_s: float | None = None
        self._usual_output = ""

    @property
    def seconds(self) -> float:
        """The time since the end of the first run, or since its start while it is running."""
        return SystemClock.monotonic() - self._started_s

    def first(self) -> Run:
        _show_progress("running the command without faults")
        run, self._usual_output = self._run(None)
        _show_progress("")
        if run.failure is not None:
            note("\n".join(map(printable, self._usual_output.expandtabs().splitlines()[-OUTPUT_LINES_SHOWN:])))
            raise CommandError(f"without any fault, {run.failure.summary}", hint="make it pass under `trizone run`")
        if not run.requests:
            hint = "make it use the endpoint in AWS_ENDPOINT_URL, or pass its port as --http-port"
            raise CommandError("the command sent no request to the cluster", hint=hint)
        self._timeout_s = TIME_LIMIT_FACTOR * self.seconds + TIME_LIMIT_MARGIN_S
        self._started_s = SystemClock.monotonic()
        return run

    def rerun(self, sweep: Sweep | None) -> Run:
        if self._budget_s is not None and self.seconds >= self._budget_s:
            raise OutOfTime
        self._session.reset()
        return self._run(sweep)[0]

    def _run(self, sweep: Sweep | None) -> tuple[Run, str]:
        with self._session.recording(sweep) as requests:
            failure, output = run_quietly(self._command, self._session.environment, self._directory, self._timeout_s)
        return run_of(requests, failure, output, self._usual_output), output


def _replay_command(options: StartOptions, sweep: Sweep, command: list[str]) -> str:
    values = (
        *(("--seed", path) for path in options.seeds),
        *(("--seed-parameter", pair) for pair in options.seed_parameters),
        *(("--config", options.config), ("--http-port", options.http_port), ("--partitions", options.partitions)),
        *(("--account-id", options.account_id), ("--regions", options.regions), ("--replay", sweep)),
    )
    words = [str(word) for pair in values if pair[1] for word in pair]
    return shlex.join(["trizone", "run", *words, *["--secure"] * bool(options.secure), "--", *command])


def _show_progress(line: str) -> None:
    if sys.stderr.isatty():
        LossyFile(sys.stderr).write(f"\r\x1b[K{line}")
