"""`trizone trigger`: add, show, pause and remove the functions that run when a table changes.

Invariant: a function's output is escaped before it is printed.
"""

import json
from collections.abc import Iterable
from contextlib import suppress
from typing import Annotated

import typer
from rich.text import Text

from cli.console import note, out, say, show
from cli.options import DataOption, JsonOption, run_by_default
from cli.tail import POLL_INTERVAL_S
from cli.triggers.admin import TriggerOperator
from cli.triggers.definitions import FunctionOptions, new_destination, new_function
from cli.triggers.logs import TriggerLog, printable
from dynamo.filters import compile_pattern
from local.base.errors import CommandError, usage_error
from local.base.invocation import TRIZONE
from local.base.processes import wait_for_end
from local.base.signals import StopRequests
from local.base.text_tables import FittedTable
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from router.http.authorization import DEFAULT_REGION
from runtime.json_type import Json
from services.triggers.names import name_in
from topology.settings.functions import FunctionSettings, is_url

TRACEBACK_LINES_MAX = 40

app = typer.Typer(help="Run a function on every change to a table. The default command is `list`.")
TriggerArgument = Annotated[
    str, typer.Argument(metavar="TRIGGER", help="Function name, table name or ID prefix of the trigger.")
]


@app.callback(invoke_without_command=True)
def alone(context: typer.Context, data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """List the triggers, or pass the options on to the subcommand."""
    run_by_default(context, list_triggers, data=data, as_json=as_json)


@app.command()
def add(
    table: Annotated[str, typer.Argument(help="Table name. A stream is enabled if the table has none.")],
    function: Annotated[
        str, typer.Argument(help="file.py:handler, module.handler, a URL, or a function named in cluster.yaml.")
    ],
    name: Annotated[str, typer.Option(help="Function name (default: derived from the file or URL).")] = "",
    from_start: Annotated[bool, typer.Option("--from-start", help="Start at the oldest stream record.")] = False,
    batch_size: Annotated[int, typer.Option(min=1, max=10_000, help="Maximum records per invocation.")] = 100,
    window: Annotated[int, typer.Option(min=0, max=300, help="Seconds to wait for a batch to fill.")] = 0,
    lanes: Annotated[int, typer.Option(min=1, max=10, help="Concurrent batches per shard.")] = 1,
    retries: Annotated[
        int | None, typer.Option(min=0, max=10_000, help="Retries before a batch is discarded (default: unlimited).")
    ] = None,
    max_age: Annotated[
        int | None,
        typer.Option(min=60, max=604_800, help="Age in seconds at which records are discarded (default: unlimited)."),
    ] = None,
    bisect: Annotated[bool, typer.Option("--bisect", help="Split a failed batch in half and retry.")] = False,
    partial: Annotated[bool, typer.Option("--partial", help="Honor batchItemFailures in responses.")] = False,
    filters: Annotated[list[str] | None, typer.Option("--filter", help="Event pattern (up to five).")] = None,
    on_failure: Annotated[str, typer.Option(help="Directory, URL or configured name for discarded batches.")] = "",
    timeout: Annotated[int | None, typer.Option(min=1, max=900, help="Timeout in seconds (default 30).")] = None,
    tumbling: Annotated[
        int, typer.Option("--tumbling-window", min=0, max=900, help="Tumbling window length in seconds.")
    ] = 0,
    root: Annotated[str, typer.Option(help="Root directory for imports (default: the current directory).")] = "",
    python: Annotated[str, typer.Option(help="Interpreter or virtual environment that runs the function.")] = "",
    env: Annotated[
        list[str] | None, typer.Option(help="Environment variable as NAME=VALUE, or NAME to use this shell's value.")
    ] = None,
    role: Annotated[str, typer.Option(help="Role in the access file whose permissions the function has.")] = "",
    no_check: Annotated[bool, typer.Option("--no-check", help="Skip the test import of the function.")] = False,
    region: Annotated[str, typer.Option(help="Region of the table.")] = DEFAULT_REGION,
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """Add a trigger that invokes a function with a table's changes.

    Example: trizone trigger add Orders totals.py:handler
    Example: trizone trigger add Orders app.totals.handler --python .venv
    Example: trizone trigger add Orders http://127.0.0.1:9000 --name audit
    """
    operator = TriggerOperator(ClusterFolder(data))
    if tumbling and lanes > 1:
        raise usage_error("a tumbling window requires a single lane", "omit --lanes or --tumbling-window")
    defined = new_function(operator, function, FunctionOptions(name, timeout, root, python, tuple(env or ()), role))
    destination = new_destination(operator, on_failure)
    request: Json = {
        "FunctionName": defined.name if defined else function,
        "StartingPosition": "TRIM_HORIZON" if from_start else "LATEST",
        "BatchSize": batch_size,
        "MaximumBatchingWindowInSeconds": window,
        "ParallelizationFactor": lanes,
        "TumblingWindowInSeconds": tumbling,
        "MaximumRetryAttempts": retries,
        "MaximumRecordAgeInSeconds": max_age,
        "BisectBatchOnFunctionError": bisect,
        "FunctionResponseTypes": ["ReportBatchItemFailures"] if partial else [],
        "FilterCriteria": {"Filters": [_filter(pattern) for pattern in filters or ()]},
    }
    if on_failure:
        arn = f"arn:aws:s3:::{destination.name if destination else on_failure}"
        request["DestinationConfig"] = {"OnFailure": {"Destination": arn}}
    if not no_check:
        _check_import(operator, defined or operator.names.function(function), region)
    request["EventSourceArn"], is_new = operator.stream_of(table, region)
    if is_new:
        note(f"enabled a stream on {table} with new and old images")
    _print_mapping(operator.add(request, region, [one for one in (defined, destination) if one]), "added", as_json)


@app.command("list")
def list_triggers(data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """List triggers and Kinesis destinations with their lag, errors and last message.

    Example: trizone trigger list
    """
    folder = ClusterFolder(data)
    rows = TriggerOperator(folder).rows()
    if as_json:
        typer.echo(json.dumps({"triggers": rows}, indent=2))
    elif not rows:
        say(f"no triggers; add one with `{TRIZONE} trigger add TABLE file.py:handler{folder.option}`")
    else:
        numbers = ("lag, ms", "delivered", "discarded", "errors")
        headings = ("id", "table", "function", "state", *numbers, "last message")
        shown = FittedTable(*headings, numbers=numbers, wraps=headings[-1:], drops=numbers[1:3], lines=False)
        for row in rows:
            cells = [row[key] for key in ("table", "function", "state", "lag_ms", *numbers[1:])]
            shown.add_row(*map(_text, (row["id"][:8], *cells, _last_message(row))))
        show(out, shown)


@app.command("show")
def show_trigger(trigger: TriggerArgument, data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """Show the status and settings of one trigger.

    Example: trizone trigger show totals
    """
    operator = TriggerOperator(ClusterFolder(data))
    row = operator.find(trigger)
    with suppress(LookupError):
        function = operator.names.function(row["function"])
        # Filter by hand, because pydantic before 2.14 ignores `exclude` for this model.
        row |= {key: value for key, value in function.model_dump().items() if key != "name"}
        # Show only the names of environment variables, because their values may be secrets.
        row["env"] = sorted(function.env)
    if as_json:
        typer.echo(json.dumps(row, indent=2))
        return
    settings = row.pop("settings")
    row |= {"last_error": _with_age(row["last_error"], row), "last_message": _last_message(row)}
    for key, value in (row | settings).items():
        show(out, Text(f"{key:<32}") + _text(value), soft_wrap=True)


@app.command()
def logs(
    trigger: TriggerArgument,
    data: DataOption = DEFAULT_FOLDER,
    lines: Annotated[
        int, typer.Option("--lines", "-n", min=0, max=100_000, help="Number of recent lines to show.")
    ] = 50,
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Keep printing until Ctrl-C.")] = False,
    as_json: JsonOption = False,
) -> None:
    """Print a function's output and failures as plain text.

    Example: trizone trigger logs totals --follow
    """
    folder = ClusterFolder(data)
    operator = TriggerOperator(folder)
    trigger_id = operator.find(trigger)["id"]
    paths = [folder.log_path(router.id) for router in operator.settings.routers]
    if not any(path.exists() for path in paths):
        hint = f"in containers, search the routers' output for {trigger_id}"
        raise CommandError(f"no router log found in {folder.path}", hint=hint)
    if operator.settings.logging.level not in ("debug", "info"):
        note("the function's output is logged only while logging.level is info or debug")
    log = TriggerLog(paths, trigger_id)
    _print_lines(log.read(lines), as_json)
    with StopRequests() as stops:
        while follow and not stops.take():
            wait_for_end([], POLL_INTERVAL_S, stops.wake)
            _print_lines(log.read(), as_json)


@app.command()
def enable(trigger: TriggerArgument, data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """Resume a disabled trigger from where it stopped.

    Example: trizone trigger enable totals
    """
    _print_mapping(TriggerOperator(ClusterFolder(data)).change(trigger, "PUT", {"Enabled": True}), "enabled", as_json)


@app.command()
def disable(trigger: TriggerArgument, data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """Pause a trigger after its in-flight invocations finish. It keeps its position in the stream.

    Example: trizone trigger disable totals
    """
    _print_mapping(TriggerOperator(ClusterFolder(data)).change(trigger, "PUT", {"Enabled": False}), "disabled", as_json)


@app.command()
def remove(trigger: TriggerArgument, data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """Remove a trigger and its checkpoints. The table keeps its stream.

    Example: trizone trigger remove totals
    """
    operator = TriggerOperator(ClusterFolder(data))
    removed = operator.change(trigger, "DELETE")
    operator.unregister_unused(removed)
    _print_mapping(removed, "removed", as_json)


def _print_mapping(mapping: Json, done: str, as_json: bool) -> None:
    if as_json:
        typer.echo(json.dumps(mapping, indent=2))
    else:
        table = mapping["EventSourceArn"].split("/")[1]
        say(f"trigger {mapping['UUID'][:8]} {done}: {table} -> {name_in(mapping['FunctionArn'])}")


def _text(value: object) -> Text:
    """Format a value so that it is interpreted neither as markup nor as terminal control characters."""
    text = "-" if value is None else value if isinstance(value, str) else json.dumps(value)
    return Text(printable(text).replace("\t", " "))


def _filter(pattern: str) -> Json:
    try:
        compile_pattern(pattern)
    except ValueError as error:
        raise usage_error(f"--filter: {error}", """use a pattern such as '{"eventName": ["INSERT"]}'""") from error
    return {"Pattern": pattern}


def _check_import(operator: TriggerOperator, function: FunctionSettings, region: str) -> None:
    if is_url(function.target):
        return
    failure, printed = operator.load(function, region)
    if failure is None:
        return
    for line in printed.splitlines()[-TRACEBACK_LINES_MAX:]:
        note(printable(line))
    hint = "fix the function, or add it anyway with --no-check"
    if "ModuleNotFoundError" in failure.reason or "ImportError" in failure.reason:
        hint = "set --root to the project directory, or --python to an interpreter that has the required packages"
    raise usage_error(printable(failure.reason), hint)


def _age(age_ms: int) -> str:
    units = (("days", 86_400_000), ("h", 3_600_000), ("min", 60_000))
    unit, unit_ms = next((one for one in units if age_ms >= 2 * one[1]), ("s", 1000))
    return f"{age_ms // unit_ms} {unit} ago"


def _with_age(text: str, row: Json) -> str:
    """Append the age of the last error, if there has been one, to its text."""
    age_ms = row.get("last_error_age_ms")
    return text if age_ms is None else f"{text} ({_age(age_ms)})"


def _last_message(row: Json) -> str:
    message: str = row["last_message"][:200]
    return _with_age(message, row) if row["result"].startswith("PROBLEM") else message


def _print_lines(lines: Iterable[tuple[str, str]], as_json: bool) -> None:
    for at, text in lines:
        typer.echo(json.dumps({"time": at, "text": text}) if as_json else f"{at[:23]}Z  {printable(text)}")
