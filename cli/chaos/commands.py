"""`trizone chaos`: list scenarios, run one, and show a saved result.

The exit code is 0 if all checks passed, 1 if any did not or the result could not be saved, and 2 for invalid usage.
"""

import json
import random
import shlex
import shutil
import signal
import tempfile
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Annotated

import typer
from rich.markup import escape

from chaos import result as results
from chaos import scenario_loader
from chaos.faults.registry import FAULTS
from chaos.injection import FaultServiceClients
from chaos.rehearsal import StartingCluster
from chaos.report.page import HEADLINES, status_of, summary
from chaos.report.titles import error_title
from chaos.result import RunResult
from chaos.runner import Run
from chaos.saved import ResultNotSaved, RunFolder
from chaos.scenario import Scenario
from chaos.scenario_loader import ScenarioError
from chaos.targets.base import Target
from chaos.targets.compose import ComposeTarget
from chaos.targets.local import LocalTarget
from chaos.targets.regions import RegionsTarget
from chaos.targets.running import RunningTarget
from chaos.traffic.base import Traffic
from cli.chaos.choices import TARGETS, Choices
from cli.chaos.progress import ChaosDisplay, check_table, move_table, show_application, show_longest_gap, total_table
from cli.completion import completer_for
from cli.console import note, out, say, show
from cli.options import JsonOption
from cli.report_folder import cannot_save, make_report_folder
from cli.safe_interrupt import interrupt
from local.base.errors import EXIT_FAILED, EXIT_INTERRUPTED, EXIT_USAGE, CommandError, unknown_choice
from local.base.invocation import TRIZONE
from local.base.text_tables import FittedTable
from runtime.open_files import raise_open_files
from testbed.reports.results import ResultUnreadable

# All clients of a run are in this process, each with its own connections.
OPEN_FILES_WANTED = 8192
REPORTS = Path("chaos-reports")
SEED_MAX = 1_000_000
STATUS_COLOURS = {"passed": "green", "failed": "red", "application-failed": "red"}


app = typer.Typer(
    name="chaos",
    no_args_is_help=True,
    add_completion=False,
    pretty_exceptions_enable=False,
    rich_markup_mode="rich",
    help="Inject faults into a cluster and check the results that clients get.",
)


@app.command("list")
def list_scenarios(as_json: JsonOption = False) -> None:
    """List the built-in scenarios and the available fault types.

    Example: trizone chaos list
    """
    built_in = [scenario_loader.load_file(scenario_loader.FOLDER / f"{name}.yaml") for name in scenario_loader.names()]
    kinds = {name: kind.__doc__ or "" for name, kind in FAULTS.items()}
    if as_json:
        rows = [{"name": one.name, "seconds": one.seconds, "about": one.about} for one in built_in]
        typer.echo(json.dumps({"scenarios": rows, "faults": kinds}, indent=2))
        return
    headings = ("name", "seconds", "description")
    table = FittedTable(*headings, title="scenarios", numbers=("seconds",), wraps=("description",))
    for found in built_in:
        table.add_row(found.name, f"{found.seconds:g}", escape(found.about))
    show(out, table)
    faults = FittedTable("fault", "description", title="faults", wraps=("description",))
    for word, does in kinds.items():
        faults.add_row(word, escape(does))
    show(out, faults)


ScenarioArgument = Annotated[
    str,
    typer.Argument(
        metavar="NAME|FILE",
        help="Name of a built-in scenario, or path of a scenario file.",
        autocompletion=completer_for(lambda _: scenario_loader.names()),
    ),
]
ProgramArgument = Annotated[list[str] | None, typer.Argument(metavar="[-- COMMAND]", help="Application to test.")]
SeedOption = Annotated[
    int | None, typer.Option(min=0, help="Seed for fault times, victims and client operations (default: random).")
]
AgainstOption = Annotated[
    str,
    typer.Option(
        help="Cluster to use: local (new processes), compose (new containers) or running (started by `trizone up`).",
        autocompletion=completer_for(lambda _: TARGETS),
    ),
]
DestructiveOption = Annotated[
    bool, typer.Option("--allow-destructive", help="Allow faults that change the running cluster permanently.")
]
TablesOption = Annotated[
    list[Path] | None, typer.Option(help="Seed file with COMMAND's tables, as for `trizone run`. Can be repeated.")
]
ReportOption = Annotated[
    Path | None, typer.Option(help="Directory for the results (default: a new one in chaos-reports).")
]
SecureOption = Annotated[
    bool, typer.Option("--secure", help="Start the cluster with TLS, access control and encryption at rest.")
]


@app.command()
def run(
    what: ScenarioArgument,
    program: ProgramArgument = None,
    seed: SeedOption = None,
    against: AgainstOption = "local",
    data: Annotated[Path | None, typer.Option(help="Data directory of the running cluster.")] = None,
    allow_destructive: DestructiveOption = False,
    tables: TablesOption = None,
    load: Annotated[str | None, typer.Option(metavar="NAME|FILE", help="Add a workload of `trizone load`.")] = None,
    report: ReportOption = None,
    secure: SecureOption = False,
    keep: Annotated[bool, typer.Option("--keep", help="Keep the cluster's settings and logs after the run.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print result.json instead of tables.")] = False,
) -> None:
    """Inject a scenario's faults into a cluster, by default a temporary one, and check the results that clients get.

    Example: trizone chaos run kill-leader
    Example: trizone chaos run kill-leader --seed 7    repeat an earlier run
    Example: trizone chaos run my-own.yaml --report /tmp/mine
    Example: trizone chaos run kill-leader --tables app.yaml -- npm test
    Example: trizone chaos run kill-leader --against running --load ycsb-a
    """
    chosen = seed if seed is not None else random.SystemRandom().randrange(SEED_MAX)
    choices = Choices(what, chosen, against, data, allow_destructive, secure, keep, load, tables or (), program or ())
    scenario = _scenario(what, choices.starting_cluster())
    choices.validate(scenario)
    _require_supported_target(scenario, what, against)
    if program:
        # Routers keep a request log only with fault injection. It reveals the requests that bypass the balancer.
        injection = {"fault_injection": {"enabled": True}}
        scenario = scenario.model_copy(update={"settings": scenario.settings | injection})
    moment = datetime.now(UTC).strftime("%Y%m%d-%H%M%S")
    folder = report or REPORTS / f"{scenario.name}-{chosen}-{moment}"
    scenario = _with_security(scenario, what, against, secure=secure)
    work = Path(tempfile.mkdtemp(prefix="trizone-chaos-"))
    try:
        target = _target(work, scenario, choices)
        traffic = choices.traffic(scenario, target, folder, note)
        make_report_folder(folder)
        found = run_with_display(scenario, choices, target, traffic, folder, quiet=as_json)
    except KeyboardInterrupt:
        _show_interrupted(folder, note if as_json else say)
        raise typer.Exit(EXIT_INTERRUPTED) from None
    except ResultNotSaved as failure:
        _show(failure.result, None, as_json=as_json)
        raise cannot_save(folder, failure.error) from failure
    finally:
        if not keep:
            shutil.rmtree(work, ignore_errors=True)
    _show(found, folder, as_json=as_json)
    if keep and not as_json:
        say(f"cluster   {work}")
    if not found.passed:
        raise typer.Exit(EXIT_FAILED)


@app.command("report")
def show_report(
    path: Annotated[Path, typer.Argument(metavar="RESULT.json", help="Path of a run's result.json.")],
    as_json: JsonOption = False,
) -> None:
    """Print a saved result and write its HTML report to the same directory.

    Example: trizone chaos report chaos-reports/kill-leader-7/result.json
    """
    try:
        found = results.load(path)
    except FileNotFoundError:
        hint = f"pass the path of a run's result.json; runs are saved in {REPORTS} unless --report is given"
        raise CommandError(f"result file {path} not found", hint=hint, exit_code=EXIT_USAGE) from None
    except OSError as error:
        hint = "pass the path of a run's result.json"
        raise CommandError(f"{path}: {error.strerror}", hint=hint, exit_code=EXIT_USAGE) from error
    except ResultUnreadable as error:
        raise CommandError(str(error), hint="pass the path of a run's result.json", exit_code=EXIT_USAGE) from error
    RunFolder(path.parent).write_report(found)
    _show(found, path.parent, as_json=as_json)
    if not found.passed:
        raise typer.Exit(EXIT_FAILED)


def run_with_display(
    scenario: Scenario, choices: Choices, target: Target, traffic: Traffic | None, folder: Path, *, quiet: bool
) -> RunResult:
    """Run the scenario and show its progress. If `quiet` is set, nothing is printed to standard output."""
    raise_open_files(OPEN_FILES_WANTED)
    progress = ChaosDisplay(out, quiet=quiet)
    rules = FaultServiceClients(target) if scenario.needs_injection else None
    on_started = partial(_show_consoles, note if quiet else say)
    one = Run(
        scenario,
        choices.seed,
        target,
        folder,
        command=choices.command,
        rules=rules,
        on_event=progress.event,
        on_started=on_started,
        traffic=traffic,
    )
    if not quiet:
        show(out, f"[bold]{scenario.name}[/], seed {choices.seed}: {escape(scenario.about)}", soft_wrap=True)
    progress.watch(one.live)
    # These signals end a run as Ctrl-C does: all faults are healed and all processes are stopped first.
    previous = {number: signal.signal(number, interrupt) for number in (signal.SIGTERM, signal.SIGHUP)}
    try:
        return one.run()
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
        progress.end()


def _show_consoles(print_line: Callable[[str], None], target: Target) -> None:
    """Print every router's console, because a fault may kill any one of them."""
    settings = target.roster.settings
    print_line(f"console   {' or '.join(map(settings.console_of, settings.routers))}")
    if isinstance(target, LocalTarget):
        print_line(f"data      {target.data}")


def _show(found: RunResult, folder: Path | None, *, as_json: bool) -> None:
    """Print a result. `folder` is None if the result could not be saved."""
    if as_json:
        typer.echo(results.to_json(found).decode())
        return
    if found.broke and not found.totals and not found.expectations:
        # The run never began, so there is nothing to evaluate.
        show(out, f"[red]aborted[/]: {escape(found.broke)}", soft_wrap=True)
    else:
        _show_findings(found)
    _show_added_nodes(found, say)
    if folder is not None:
        say(f"result    {folder / RunFolder.RESULT}")
        if (folder / RunFolder.REPORT).exists():
            say(f"report    {folder / RunFolder.REPORT}")
        if found.traffic_file:
            say(f"output    {folder / found.traffic_file}")
    say(f"seed      {found.seed}")
    say(f"rerun     {found.command}")


def _show_findings(found: RunResult) -> None:
    show_application(found)
    if found.moves:
        show(out, move_table(found))
    show(out, check_table(found))
    show(out, total_table(found))
    for text, count in sorted(found.errors.items(), key=lambda entry: -entry[1])[:8]:
        say(f"  {count:6} {error_title(text)}")
    show_longest_gap(found)
    if found.broke:
        show(out, f"[red]aborted[/]: {escape(found.broke)}", soft_wrap=True)
    status = status_of(found)
    show(out, f"[bold {STATUS_COLOURS.get(status, 'yellow')}]{HEADLINES[status]}[/]")
    for subject, verdict, explanation in summary(found):
        say(f"  {subject:<12} {verdict}{': ' if explanation else ''}{explanation}")


def _show_interrupted(folder: Path, print_line: Callable[[str], None]) -> None:
    print_line(f"interrupted; partial results are in {folder}")
    # There is no result if the run was interrupted before it began.
    with suppress(OSError, ResultUnreadable):
        _show_added_nodes(results.load(folder / RunFolder.RESULT), print_line)


def _show_added_nodes(found: RunResult, print_line: Callable[[str], None]) -> None:
    if found.added_nodes:
        nodes = ", ".join(f"{node} in {az}" for node, az in found.added_nodes.items())
        where = "your" if found.cluster.against == RunningTarget.kind else "the run's temporary"
        print_line(f"added     {nodes} (in {where} cluster)")


def _scenario(what: str, cluster: StartingCluster | None) -> Scenario:
    """Load a built-in scenario by name, or a scenario file by path. Raises CommandError."""
    path = Path(what) if what.endswith((".yaml", ".yml")) or "/" in what else scenario_loader.FOLDER / f"{what}.yaml"
    try:
        return scenario_loader.load_file(path, cluster)
    except FileNotFoundError:
        raise unknown_choice(f"scenario {what!r} not found", what, scenario_loader.names()) from None
    except OSError as error:
        hint = "pass the name of a built-in scenario or the path of a YAML file"
        raise CommandError(f"{path}: {error.strerror}", hint=hint, exit_code=EXIT_USAGE) from error
    except ScenarioError as error:
        raise CommandError(str(error), hint="fix the errors listed above", exit_code=EXIT_USAGE) from error


def _require_supported_target(scenario: Scenario, what: str, against: str) -> None:
    if scenario.needs_containers and against != ComposeTarget.kind:
        hint = f"{TRIZONE} chaos run {shlex.quote(what)} --against {ComposeTarget.kind}"
        raise CommandError(
            "this scenario requires containers because it disconnects networks", hint=hint, exit_code=EXIT_USAGE
        )
    if scenario.needs_local and against == ComposeTarget.kind:
        hint = f"{TRIZONE} chaos run {shlex.quote(what)}"
        reason = "this scenario requires local processes because it accesses their files"
        if scenario.workload.regions is not None:
            reason = "this scenario requires local processes because it uses several regions"
        elif scenario.workload.encryption is not None:
            reason = "this scenario requires local processes because it rotates their root key"
        raise CommandError(reason, hint=hint, exit_code=EXIT_USAGE)


def _with_security(scenario: Scenario, what: str, against: str, *, secure: bool) -> Scenario:
    """Apply `--secure` to the scenario. Raises CommandError if the target cannot be secured."""
    security = scenario.settings.get("security") or {}
    if against == ComposeTarget.kind and (secure or security.get("access_file") or security.get("certificates")):
        hint = f"{TRIZONE} chaos run {shlex.quote(what)} --secure"
        raise CommandError("runs with TLS or access control require local processes", hint=hint, exit_code=EXIT_USAGE)
    if secure:
        # The workloads need to know this, because keys are placed differently in an encrypted table.
        settings = scenario.settings | {"security": security | {"encryption": "all"}}
        scenario = scenario.model_copy(update={"settings": settings})
    return scenario


def _target(folder: Path, scenario: Scenario, choices: Choices) -> Target:
    if choices.against == RunningTarget.kind:
        return RunningTarget(choices.cluster)
    if choices.against == ComposeTarget.kind:
        return ComposeTarget(folder, settings=settings_of(scenario), say=note)
    # The cluster is temporary, so it must neither create nor rotate the user's root key.
    security = {**(scenario.settings.get("security") or {}), "root_key_file": str(folder.resolve() / "root.key")}
    settings = settings_of(scenario) | {"security": security}
    if scenario.workload.regions is not None:
        return RegionsTarget(folder, scenario.workload.regions.names, settings=settings, secure=choices.secure)
    return LocalTarget(folder, settings=settings, secure=choices.secure)


def settings_of(scenario: Scenario) -> dict[str, object]:
    """Return the scenario's sections of cluster.yaml, with fault injection enabled if the scenario needs it."""
    injection = {"fault_injection": {"enabled": True}} if scenario.needs_injection else {}
    return {**scenario.settings, **injection}
