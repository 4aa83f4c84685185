"""`trizone explore`: find the faults that a test command does not survive."""

import shlex
import sys
from collections.abc import Mapping
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Annotated, Final

import typer
from pytest_trizone.errors import InvalidUsage
from pytest_trizone.explore.injections import KINDS, REPEAT
from pytest_trizone.explore.outside import Gate
from pytest_trizone.explore.progress import Heartbeat
from pytest_trizone.explore.report import ACCEPTED_FILE, Report, read_accepted, require_writable
from pytest_trizone.explore.runs import Run

from cli.console import note, say
from cli.run import cluster_for_command
from cli.start_options import (
    AccountOption,
    AllowHostsOption,
    OtherServicesOption,
    PartitionsOption,
    RegionsOption,
    SeedOption,
    SeedParameterOption,
    TemporaryConfigOption,
    TemporaryPortOption,
    TemporarySecureOption,
)
from local.base.errors import EXIT_FAILED, EXIT_USAGE, CommandError, unknown_choice
from local.explore.running import QuietCommand, Session, open_gate, require_all_hosts, run_of, set_up_problem
from local.explore.search import DEFAULT_KINDS, OutOfTime, Search, Sweep
from local.explore.suites import JavaScriptSuite
from local.start.options import FREE_PORT, StartOptions, joined_regions
from local.temporary.command import require_program
from runtime.clock import SystemClock
from runtime.logs import LossyFile
from runtime.texts import printable

# The time limit of a rerun is the first run's duration times this factor, plus this margin.
TIME_LIMIT_FACTOR: Final = 5
TIME_LIMIT_MARGIN_S: Final = 60.0
OUTPUT_LINES_SHOWN: Final = 30
_KINDS: Final = (*KINDS, REPEAT)
_FaultOption = Annotated[
    list[str] | None,
    typer.Option(metavar="KIND", help="Fault to try, or `repeat` for races and crashes. Can be repeated."),
]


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
    other_services: OtherServicesOption = None,
    allow_hosts: AllowHostsOption = None,
    fault: _FaultOption = None,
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
    A vitest or jest suite that uses trizone-test is explored test by test. For pytest, use `pytest --trizone-explore`.
    Tests that send messages off this machine are left out. Any other command needs --allow-hosts='*'.
    The exit status is 1 if there are findings, or if the exploration was blind.

    Example: trizone explore -- npm test
    Example: trizone explore --allow-hosts='*' -- go test -count=1 ./...
    """
    require_program(command[0])
    if unknown := [kind for kind in fault or () if kind not in _KINDS]:
        raise unknown_choice(f"cannot explore the fault {unknown[0]!r}", unknown[0], _KINDS)
    options = StartOptions(
        config=config,
        http_port=http_port,
        regions=joined_regions(regions),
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
            closing(open_gate(allow_hosts or ())) as gate,
            cluster_for_command(options, context, FREE_PORT, other_services) as (cluster, environment),
            closing(Session(environment, gate)) as session,
            cluster.stops.interrupting(),
            closing(_Progress()) as progress,
        ):
            runs = _Runs(session, command, cluster.folder.path.parent, budget, progress)
            replay = partial(_replay_command, options, other_services, gate.configured, command)
            with closing(JavaScriptSuite(report, gate, runs.start, replay)) as suite:
                first = runs.first(suite, report, gate)
                try:
                    runs.explore(suite, Search(report, runs.rerun, replay), first, fault, report)
                finally:
                    say("\n".join(report.lines()))
                    report.write(json_file, junit)
    except InvalidUsage as error:
        raise CommandError(str(error), hint="correct the file or its path", exit_code=EXIT_USAGE) from error
    raise typer.Exit(EXIT_FAILED if report.failures or first.failure else 0)


class _Runs:
    """Runs the test command, first without faults and then with them. Its methods can raise CommandError."""

    def __init__(
        self, session: Session, command: list[str], directory: Path, budget_s: float | None, progress: _Progress
    ) -> None:
        self._session = session
        self._command = command
        self._directory = directory
        self._budget_s = budget_s
        self._started_s = SystemClock.monotonic()
        self._usual_output = ""
        # What exploration cannot work with, and the remedy
        self._problem: tuple[str, str] | None = None
        self._limit_s = TIME_LIMIT_MARGIN_S
        self._progress = progress

    @property
    def _seconds(self) -> float:
        """The time since the end of the first run, or since its start while it is running."""
        return SystemClock.monotonic() - self._started_s

    def _has_time(self) -> bool:
        return self._budget_s is None or self._seconds < self._budget_s

    def start(self, variables: Mapping[str, str]) -> QuietCommand:
        return QuietCommand(self._command, {**self._session.environment, **variables}, self._directory)

    def first(self, suite: JavaScriptSuite, report: Report, gate: Gate) -> Run:
        self._progress.show("running the command without faults")
        for watches in (True, False):
            with self._session.recording(None) as requests:
                failure, self._usual_output = suite.record(self._progress.update, watches=watches)
            # A few tests notice that they are watched, as when they send a response to another thread.
            self._problem = set_up_problem(self._usual_output)
            if not (failure and watches and suite.has_workers):
                break
            self._progress.show("the command has failed; running it again without watching its calls and responses")
            self._session.reset()
        self._progress.show("")
        if self._problem and not report.tests and (failure or not requests):
            raise CommandError(f"cannot explore the command: {self._problem[0]}", hint=self._problem[1])
        if failure:
            note("\n".join(map(printable, self._usual_output.expandtabs().splitlines()[-OUTPUT_LINES_SHOWN:])))
            if not report.tests:
                raise CommandError(f"without any fault, {failure}", hint="make it pass under `trizone run`")
            note(f"without any fault, {failure}; exploring the tests that have passed")
        if not requests and not suite.requests:
            hint = "make it use the endpoint in AWS_ENDPOINT_URL, or pass its port as --http-port"
            raise CommandError("the command sent no request to the cluster", hint=hint)
        if not suite.requests:
            require_all_hosts(gate)
        self._limit_s += TIME_LIMIT_FACTOR * self._seconds
        self._started_s = SystemClock.monotonic()
        return run_of(requests, failure)

    def explore(
        self, suite: JavaScriptSuite, search: Search, first: Run, faults: list[str] | None, report: Report
    ) -> None:
        try:
            if not suite.requests:
                kinds = list(dict.fromkeys(faults or DEFAULT_KINDS))
                report.leave_out("repeated calls, which need trizone-test or pytest", int(REPEAT in kinds))
                search.explore(first, kinds, lambda line: self._progress.show(line if self._has_time() else ""))
            else:
                report.leave_out("requests outside the tests", max(0, len(first.requests) - suite.requests))
                has_time = self._has_time if self._budget_s else None
                suite.explore(faults or _KINDS, self._limit_s, has_time, self._progress.update)
        finally:
            self._progress.show("")
            if self._problem and report.blind:
                report.blind = "{}; {}.".format(*self._problem)
            elif self._problem:
                report.leave_out("repeated calls or whole tests, because {}; {}".format(*self._problem))
            report.seconds = round(self._seconds, 3)
            if not suite.requests:
                report.leave_out("requests of one run that the log could not show", self._session.dropped)

    def rerun(self, sweep: Sweep | None) -> Run:
        if not self._has_time():
            raise OutOfTime
        self._session.reset()
        with self._session.recording(sweep) as requests, closing(self.start({})) as command:
            failure, output = command.wait(self._limit_s)
        return run_of(requests, failure, output, self._usual_output)


class _Progress:
    """A line on standard error. A terminal shows only the latest one, and a log gets it at intervals. Close it."""

    def __init__(self) -> None:
        self._output = LossyFile(sys.stderr)
        self._heartbeat = Heartbeat(self._output.write)
        self.close = self._heartbeat.close

    def show(self, line: str) -> None:
        self.update(line)
        if line and not sys.stderr.isatty():
            self._output.write(f"{line}\n")

    def update(self, line: str) -> None:
        if sys.stderr.isatty():
            self._output.write(f"\r\x1b[K{line}")
        else:
            self._heartbeat.line = line


def _replay_command(
    options: StartOptions, other_services: str | None, hosts: list[str], command: list[str], token: object
) -> str:
    values = (
        *(("--seed", path) for path in options.seeds),
        *(("--seed-parameter", pair) for pair in options.seed_parameters),
        *(("--config", options.config), ("--http-port", options.http_port), ("--partitions", options.partitions)),
        *(("--account-id", options.account_id), ("--regions", options.regions), ("--other-services", other_services)),
        *(("--allow-hosts", ",".join(hosts)), ("--replay", token)),
    )
    words = [str(word) for pair in values if pair[1] for word in pair]
    return shlex.join(["trizone", "run", *words, *["--secure"] * bool(options.secure), "--", *command])
