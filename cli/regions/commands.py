"""`trizone region`: show the replication lag between regions, and delay or pause their links for testing.

Invariant: a change that reached only one end of a link is never reported as a success.
"""

import json
import re
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import typer

from cli.console import out, say, show
from cli.options import DataOption, JsonOption, run_by_default
from cli.regions.view import link_line, region_tables
from local.base.errors import EXIT_FAILED, EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE
from local.clients.console_api import ConsoleApi, NoResponse, Refused, best_api
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from runtime.json_type import Json
from runtime.texts import printable
from topology.catalog.region_links import DELAY_MS_MAX

REQUEST_TIMEOUT_S = 30.0

region = typer.Typer(help="Show and control replication between regions. The default command is `list`.")
FirstArgument = Annotated[str, typer.Argument(metavar="A", help="First region, such as us-east-1.")]
SecondArgument = Annotated[str, typer.Argument(metavar="B", help="Second region.")]


def delay_ms_of(text: str) -> int:
    """Convert a delay such as `250`, `250ms` or `1.5s` to milliseconds. Raises CommandError."""
    found = re.fullmatch(r"(\d{1,9})(?:ms)?|(\d{1,9}(?:\.\d{1,3})?)s", text)
    if found and (delay_ms := int(found[1]) if found[1] else round(float(found[2]) * 1000)) <= DELAY_MS_MAX:
        return delay_ms
    hint = f"use a value such as 250ms or 1.5s; to hold writes back for longer, use `{TRIZONE} region pause`"
    raise CommandError(
        f"invalid delay {text!r}; expected 0 to {DELAY_MS_MAX // 1000}s", hint=hint, exit_code=EXIT_USAGE
    )


@region.callback(invoke_without_command=True)
def alone(context: typer.Context, data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """List the regions, or pass the options on to the subcommand."""
    run_by_default(context, list_regions, data=data, as_json=as_json)


@region.command("list")
def list_regions(data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """List regions, global tables and the replication lag between each pair of regions.

    Example: trizone region list
    """
    report = _post(data, "regions")
    lost = [one["name"] for one in report["regions"] if one["is_lost"]]
    if as_json:
        typer.echo(json.dumps(report, indent=2))
    else:
        for table in region_tables(report):
            show(out, table)
        if not report["tables"]:
            say("no global tables; to add a region to a table, call UpdateTable with ReplicaUpdates")
        for link in report["links"]:
            say(printable(link_line(link, lost)))
    if lost:
        raise typer.Exit(EXIT_FAILED)


@region.command()
def delay(
    first: FirstArgument,
    second: SecondArgument,
    time: Annotated[str, typer.Argument(metavar="TIME", help="Delay, such as 250ms or 1.5s; 0 disables it.")],
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """Delay all traffic between two regions, in each direction.

    Example: trizone region delay us-east-1 us-west-1 2s
    Example: trizone region delay us-east-1 us-west-1 0
    """
    _change(data, {"first": first, "second": second, "delay_ms": delay_ms_of(time)}, as_json=as_json)


@region.command()
def pause(
    first: FirstArgument, second: SecondArgument, data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False
) -> None:
    """Block all traffic between two regions until you resume the link.

    Example: trizone region pause us-east-1 us-west-1
    """
    _change(data, {"first": first, "second": second, "is_paused": True}, as_json=as_json)


@region.command()
def resume(
    first: FirstArgument, second: SecondArgument, data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False
) -> None:
    """Resume a paused link, so that the regions catch up. Any delay remains in effect.

    Example: trizone region resume us-east-1 us-west-1
    """
    _change(data, {"first": first, "second": second, "is_paused": False}, as_json=as_json)


def _change(data: Path, change: Json, *, as_json: bool) -> None:
    response = _post(data, "links", change)
    if as_json:
        typer.echo(json.dumps(response, indent=2))
    for name, why in response["missed"].items():
        text = f"only one end of the link was changed, because {name} did not confirm the change: {why}"
        raise CommandError(printable(text), hint=f"retry when {name} is reachable")
    if not as_json:
        say(link_line(response["link"]))


def _post(data: Path, path: str, request: Json | None = None) -> Json:
    folder = ClusterFolder(data)
    try:
        return _connect(folder).post(path, request)
    except Refused as error:
        hint = f"check the arguments; `{TRIZONE} region list{folder.option}` lists the regions"
        raise CommandError(printable(str(error)), hint=hint, exit_code=EXIT_USAGE) from error
    except NoResponse as error:
        raise CommandError(printable(str(error)), hint=folder.commands.status) from error


def _connect(folder: ClusterFolder) -> ConsoleApi:
    """Connect to the first region that responds. Any region works, because each one queries the others."""
    *firsts, last = folder.regions().values() or [folder]
    for one in firsts:
        with suppress(NoResponse):
            return best_api(one.settings(), one.cluster_id(), REQUEST_TIMEOUT_S)
    return best_api(last.settings(), last.cluster_id(), REQUEST_TIMEOUT_S)
