"""`trizone keys`: shows whether a hot key or the capacity limits a table."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from typing import Annotated

import typer
from rich.markup import escape
from rich.text import Text

from cli.console import note, out, say, show
from cli.name_lookup import require_table
from cli.options import DataOption, JsonOption
from cli.region_option import RegionOption, region_in
from local.base.errors import EXIT_USAGE, CommandError, unknown_name
from local.base.invocation import TRIZONE
from local.base.text_tables import FittedTable
from local.clients.console_api import ConsoleApi, NoResponse, Refused, best_api
from local.clients.status_probe import settings_with_all_routers
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from runtime.json_type import Json
from runtime.texts import printable
from topology.settings.cluster import ClusterSettings, RouterSettings

SAVE_TIMEOUT_S = 6.0
REPORT_TIMEOUT_S = 60.0
SINCE_S_MAX = 24 * 3600
TOP_MAX = 100
# Most items are used once or twice, and the order of such small shares is only sampling noise.
ITEM_SHARE_MIN = 0.01
_UNITS_S = {"s": 1, "m": 60, "h": 3600}
_KINDS = ("reads", "writes")


def keys(
    table: Annotated[str, typer.Argument(help="Table name.")],
    indexes: Annotated[
        list[str] | None, typer.Option("--index", metavar="NAME", help="Show only this global index. Can be repeated.")
    ] = None,
    since: Annotated[
        str, typer.Option(metavar="DURATION", help="How far to look back, such as 30s, 15m or 2h.")
    ] = "15m",
    top: Annotated[int, typer.Option(min=1, max=TOP_MAX, help="Number of keys in each list.")] = 5,
    region: RegionOption = "",
    as_json: JsonOption = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Show whether a hot key or the capacity limits a table, and list its hottest keys.

    This covers the table and its global indexes. While throttling is off, it shows what would have been throttled.

    Example: trizone keys Orders
    Example: trizone keys Orders --index ByStatus --since 1h --top 20
    """
    request = {"table": table, "index": indexes, "since_s": _seconds(since), "top": top}
    folder = ClusterFolder(data)
    if regions := folder.regions():
        if region and region not in regions:
            raise unknown_name("region", region, regions)
        folder = regions[region or next(iter(regions))]
    report = _fetch_report(folder, request, region_in(folder, region))
    if as_json:
        typer.echo(json.dumps(report, indent=2))
    else:
        _show(report)
    first, *others = report["resources"]
    if first["keys_error"]:
        hint = f"check the permission to scan the table, and its KMS key: {TRIZONE} encryption status{folder.option}"
        raise CommandError(printable(f"cannot show the keys: {first['keys_error']}"), hint=hint)
    for other in others:
        if other["keys_error"]:
            note(printable(f"warning: cannot show the keys of index {other['index']}: {other['keys_error']}"))


def _seconds(duration: str) -> int:
    parts = re.fullmatch(r"([0-9]{1,6})([smh])", duration)
    seconds = int(parts[1]) * _UNITS_S[parts[2]] if parts else 0
    if not 1 <= seconds <= SINCE_S_MAX:
        hint = "pass a duration from 1s to 24h, such as 30s, 15m or 2h"
        raise CommandError(f"invalid --since {duration!r}", hint=hint, exit_code=EXIT_USAGE)
    return seconds


def _fetch_report(folder: ClusterFolder, request: Json, region: str) -> Json:
    settings, cluster_id = settings_with_all_routers(folder), folder.cluster_id()
    try:
        # Make the routers save their counts now. They normally save every few seconds, so the report would lag.
        with ThreadPoolExecutor() as pool:
            saved = list(pool.map(lambda router: _save(settings, router, cluster_id), settings.routers))
        report = best_api(settings, cluster_id, REPORT_TIMEOUT_S).post("keys", request, region)
    except NoResponse as error:
        text = f"cannot read the history of {request['table']}: {error}"
        raise CommandError(printable(text), hint=folder.commands.status) from error
    except Refused as error:
        require_table(folder, region, request["table"])
        hint = "omit --index to see the table and all its global indexes" if "index" in str(error) else ""
        raise CommandError(printable(str(error)), hint=hint or f"see `{TRIZONE} keys --help`") from error
    if missing := [router.id for router, is_saved in zip(settings.routers, saved, strict=True) if not is_saved]:
        note(f"warning: the last few seconds of requests through {', '.join(missing)} may be missing")
    return report


def _save(settings: ClusterSettings, router: RouterSettings, cluster_id: str) -> bool:
    try:
        response = ConsoleApi(settings, router, cluster_id, SAVE_TIMEOUT_S).post("keys", {"save_only": True})
    except NoResponse, Refused:
        return False
    return bool(response["saved"])


def _show(report: Json) -> None:
    say(report["sentence"])
    if report["finding"]["state"] == "idle":
        return
    flows = [(_name(report, one), kind, one[kind]) for one in report["resources"] for kind in _KINDS]
    numbers = ("capacity/s", "peak/s", "units", "throttled", "would throttle")
    consumption = FittedTable("", "", "mode", *numbers, numbers=numbers, drops=("mode", "units"), lines=False)
    for name, kind, flow in flows:
        values = (_number(flow[field]) for field in ("capacity", "peak", "units", "throttled", "would_throttle"))
        consumption.add_row(escape(name), kind, flow["mode"].replace("_", "-"), *values)
    show(out)
    show(out, consumption)
    for name, kind, flow in flows:
        _show_keys(f"Hottest partition keys of {name}, by {kind}", flow["keys"], "units")
        items = [one for one in flow["items"] if one["share"] >= ITEM_SHARE_MIN]
        _show_keys(f"Hottest items of {name}, by {kind}", items, "units")
    for one in report["resources"]:
        _show_keys(f"Most throttled partition keys of {_name(report, one)}", one["throttled_keys"], "events")


def _name(report: Json, resource: Json) -> str:
    return f"table {report['table']}" if resource["index"] is None else f"index {resource['index']}"


def _number(value: float) -> str:
    return f"{value:,.1f}".removesuffix(".0")


def _show_keys(title: str, ranking: list[Json], unit: str) -> None:
    if not ranking:
        return
    table = FittedTable("share", unit, "key", numbers=("share", unit), wraps=("key",), lines=False)
    table.columns[-1].overflow = "fold"
    for one in ranking:
        table.add_row(f"{one['share']:.1%}", _number(one[unit]), Text(one["text"]))
    show(out)
    say(title)
    show(out, table)
