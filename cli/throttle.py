"""`trizone throttle`: shows and sets which tables refuse requests that exceed their capacity."""

import json
from typing import Annotated, Final

import typer

from cli.console import note, say
from cli.options import DataOption, JsonOption, SettingOption
from local.base.errors import unknown_name, usage_error
from local.base.invocation import TRIZONE
from local.clients.throttling import State, Throttler
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from runtime.json_type import Json
from topology.catalog.throttling import LEFT_UNITS_MAX

_STATES: Final[dict[str, State]] = {"on": "on", "off": "off"}


def throttle(
    words: Annotated[
        list[str] | None,
        typer.Argument(metavar="[on|off] [TABLE]", help="Without a table, the switch applies to all tables."),
    ] = None,
    left: Annotated[
        float | None,
        typer.Option(metavar="UNITS", help="Turn throttling on, with this many read units and write units left."),
    ] = None,
    frozen: Annotated[bool, typer.Option("--frozen", help="Never refill the units of --left.")] = False,
    indexes: Annotated[
        list[str] | None,
        typer.Option(
            "--index",
            metavar="NAME",
            help="Apply --left to this global index, not the table. Cannot be repeated.",
        ),
    ] = None,
    setting: SettingOption = False,
    regions: Annotated[
        list[str] | None,
        typer.Option(
            "--region",
            metavar="NAME",
            help="Region of the table (default: the first, or us-east-1). Can be repeated.",
        ),
    ] = None,
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """Show or change which tables refuse requests that exceed their capacity.

    A change is in effect on all routers when the command returns, and it survives restarts.

    Example: trizone throttle
    Example: trizone throttle on
    Example: trizone throttle off Orders
    Example: trizone throttle Orders --left 10 --frozen
    """
    state, table = parse_words(words or [], has_left=left is not None, is_setting=setting)
    if len(set(indexes or ())) > 1:
        raise usage_error("a table has only one budget, so --left cannot apply to several indexes", "name one index")
    index = indexes[0] if indexes else None
    check_budget(table, left, frozen=frozen, index=index)
    root, reports = ClusterFolder(data), dict[str, Json]()
    targets = [
        (region or name or None, name, folder)
        for region in dict.fromkeys(regions or [""])
        for name, folder in _clusters(root, region, table, is_change=state is not None).items()
    ]
    for where, name, folder in targets:
        if state is None:
            reports[name] = Throttler(folder).show()
        else:
            reports[name] = Throttler(folder).set(
                state, table=table, region=where, left=left, frozen=frozen, index=index
            )
        for router in reports[name].get("unconfirmed", ()):
            note(f"warning: {router} has not confirmed the change; check it with `{folder.commands.status}`")
        if not as_json and (name or where == targets[-1][0]):
            for line in report_lines(reports[name]):
                say(f"{name}: {line}" if name else line)
    if as_json:
        typer.echo(json.dumps(reports.get("") or {"regions": reports}, indent=2))


def parse_words(words: list[str], *, has_left: bool, is_setting: bool) -> tuple[State | None, str | None]:
    """Return the state to set (None to only show the switches) and the table. Raises CommandError."""
    if is_setting:
        if words or has_left:
            raise usage_error("--setting applies to all tables, and takes no other arguments", "pass only --setting")
        return "default", None
    if has_left and len(words) == 1 and words != ["on"]:
        # With --left, a single word is a table name, even "off". "on" is too short to be a table name.
        return "on", words[0]
    if not words:
        return None, None
    if len(words) > 2 or words[0] not in _STATES:
        hint = f"use `{TRIZONE} throttle on|off [TABLE]`, or `{TRIZONE} throttle TABLE --left UNITS`"
        raise usage_error(f"expected on or off and at most one table, not {' '.join(words)!r}", hint)
    if has_left and words[0] == "off":
        raise usage_error("--left turns throttling on, so it cannot be combined with off", "omit one of them")
    return _STATES[words[0]], words[1] if len(words) == 2 else None


def check_budget(table: str | None, left: float | None, *, frozen: bool, index: str | None) -> None:
    """Raise CommandError unless the combination of --left, --frozen and --index is valid."""
    example = f"for example: {TRIZONE} throttle Orders --left 10 --frozen"
    if left is None:
        if frozen or index is not None:
            raise usage_error(f"{'--frozen' if frozen else '--index'} requires --left", example)
    elif not 0 <= left <= LEFT_UNITS_MAX:
        raise usage_error(f"--left must be a number from 0 to {LEFT_UNITS_MAX}, not {left:g}", example)
    elif table is None:
        raise usage_error("--left requires a table", example)


def _clusters(root: ClusterFolder, region: str, table: str | None, *, is_change: bool) -> dict[str, ClusterFolder]:
    """Return the clusters to address, keyed by region. The key is "" if the directory holds a single cluster."""
    if regions := root.regions():
        if region and region not in regions:
            raise unknown_name("region", region, regions)
        name = region or next(iter(regions))
        return regions if table is None and not region else {name: regions[name]}
    known = root.settings().regions
    if any(other.name == region for other in known.others):
        raise usage_error(f"region {region} is served by another cluster", "pass that cluster's directory as --data")
    if is_change and table is None and region and not (known.others and region == known.own):
        raise usage_error("this cluster has one switch for all of its regions", "name a table, or omit --region")
    return {"": root}


def report_lines(report: Json) -> list[str]:
    scope = "all other tables" if report["tables"] else "all tables"
    return [*map(_table_line, report["tables"]), f"throttling is {'on' if report['on'] else 'off'} for {scope}"]


def _table_line(row: Json) -> str:
    line = f"throttling is {'on' if row['on'] else 'off'} for {row['table']} in {row['region']}"
    if row["left"] is None:
        return line
    owner = f"index {row['index']}" if row["index"] else "it"
    budget = f"{owner} was given {row['left']:.12g} {'unit' if row['left'] == 1 else 'units'} each for reads and writes"
    return f"{line}: {budget}{', frozen' if row['frozen'] else ''}"
