"""`trizone dax`: show the cache nodes and their hit rates, flush the caches, and change their TTLs."""

import json
from typing import Annotated, Final

import typer
from rich.markup import escape

from cli.console import out, say, show
from cli.options import DataOption, JsonOption, SettingOption, run_by_default
from dax.control.nodes import CacheNodes, FlushFailed, no_response_text
from dax.control.report import CACHING, DOWN, dax_problems, dax_report
from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE
from local.base.text_tables import FittedTable
from local.clients.console_api import NoResponse, Refused, best_api
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from runtime.json_type import Json
from runtime.texts import printable
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings
from topology.settings.dax import TTL_MS_MAX

TTL_TIMEOUT_S: Final = 30.0
_CACHES: Final = {"item_cache": "item cache", "query_cache": "query cache"}
_ZERO_TTL: Final = {"item_cache": "no expiry", "query_cache": "off"}
_TIME_UNITS: Final = ((3_600_000, "h"), (60_000, "min"), (1000, "s"), (1, "ms"))
_SIZE_UNITS: Final = ((1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB"))

app = typer.Typer(help="Show the DAX cache's hit rates and sizes, flush it, and change its TTLs.")


@app.callback(invoke_without_command=True)
def alone(context: typer.Context, data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """Show the status, or pass the options on to the subcommand."""
    run_by_default(context, status, data=data, as_json=as_json)


def _settings_with_dax(folder: ClusterFolder) -> ClusterSettings:
    settings = folder.settings()
    if not settings.dax.nodes:
        hint = f"stop it with `{folder.commands.down}`, and start it with `{folder.commands.up} --dax`"
        raise CommandError(f"the cluster in {folder.path} has no DAX cache", hint=hint)
    return settings


def _cache_nodes(folder: ClusterFolder, settings: ClusterSettings) -> CacheNodes:
    return CacheNodes(settings.dax, folder.cluster_id(), operator_certificates(settings))


@app.command()
def status(data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """Show each cache node's state, hit rates and sizes. `trizone dax` alone does the same.

    A node's counters are reset when it restarts. The exit code is 1 if no cache node responds.

    Example: trizone dax status
    """
    folder = ClusterFolder(data)
    settings = _settings_with_dax(folder)
    replies = _cache_nodes(folder, settings).status()
    report = dax_report(settings, replies)
    if all(node["state"] == DOWN for node in report["nodes"]):
        raise CommandError(printable(no_response_text(replies)), hint=folder.commands.status)
    if as_json:
        typer.echo(json.dumps(report, indent=2))
        return
    for table in tables(report):
        show(out, table)
    for problem in dax_problems(report):
        say(printable(problem.text))
    say(f"endpoint  {report['endpoint']}")


def tables(report: Json) -> list[FittedTable]:
    headings = ("node", "AZ", "role", "state", "connections", "endpoint")
    nodes = FittedTable(*headings, title="cache nodes", numbers=("connections",), drops=("AZ", "connections"))
    for node in report["nodes"]:
        state = node["state"] if node["state"] == CACHING else f"[red]{node['state']}[/]"
        connections = "-" if node["connections"] is None else str(node["connections"])
        nodes.add_row(node["id"], node["az"], node["role"] or "-", state, connections, escape(node["endpoint"]))
    return [nodes, *(_cache_table(report, cache) for cache in _CACHES)]


def _cache_table(report: Json, cache: str) -> FittedTable:
    numbers = ("hit rate", "hits", "misses", "entries", "size", "limit", "evictions", "TTL")
    table = FittedTable("node", *numbers, title=_CACHES[cache], numbers=numbers, drops=("limit", "misses", "hits"))
    for node in report["nodes"]:
        if node[cache] is not None:
            table.add_row(node["id"], *_cells(cache, node[cache]))
    table.add_section()
    table.add_row("total", *_cells(cache, report["total"][cache]))
    return table


def _cells(cache: str, figures: Json) -> list[str]:
    return [
        "-" if figures["hit_rate"] is None else f"{figures['hit_rate']:.1%}",
        *(f"{figures[name]:,}" for name in ("hits", "misses", "entries")),
        *(_size_text(figures[name]) for name in ("bytes", "bytes_max")),
        f"{figures['evictions']:,}",
        "-" if figures["ttl_ms"] is None else _ttl_text(cache, figures["ttl_ms"]),
    ]


def _size_text(size_bytes: int) -> str:
    texts = (
        f"{size_bytes / unit:.1f}".removesuffix(".0") + f" {name}" for unit, name in _SIZE_UNITS if size_bytes >= unit
    )
    return next(texts, f"{size_bytes} B")


def _ttl_text(cache: str, ttl_ms: int) -> str:
    """Format a TTL in the largest unit that represents it exactly."""
    if not ttl_ms:
        return _ZERO_TTL[cache]
    return next(f"{ttl_ms // unit} {name}" for unit, name in _TIME_UNITS if ttl_ms % unit == 0)


@app.command()
def flush(data: DataOption = DEFAULT_FOLDER) -> None:
    """Empty the item cache and the query cache on all cache nodes.

    Afterwards, reads through DAX see the writes that bypassed it.

    Example: trizone dax flush
    """
    folder = ClusterFolder(data)
    try:
        _cache_nodes(folder, _settings_with_dax(folder)).flush()
    except FlushFailed as error:
        raise CommandError(printable(str(error)), hint=folder.commands.status) from error
    say("flushed the item cache and the query cache")


@app.command()
def ttl(
    item_ms: Annotated[
        int | None,
        typer.Option("--item-ms", metavar="MS", min=0, max=TTL_MS_MAX, help="TTL of the item cache. 0: no expiry."),
    ] = None,
    query_ms: Annotated[
        int | None,
        typer.Option("--query-ms", metavar="MS", min=0, max=TTL_MS_MAX, help="TTL of the query cache. 0: off."),
    ] = None,
    is_setting: SettingOption = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Change how long entries stay in the caches, including those that are already there.

    The change is stored in the cluster's parameter group, and survives restarts.

    Example: trizone dax ttl --item-ms 10000
    Example: trizone dax ttl --setting
    """
    if is_setting != (item_ms is None and query_ms is None):
        raise CommandError(
            "expected --item-ms, --query-ms or both, or --setting alone",
            hint=f"for example, `{TRIZONE} dax ttl --item-ms 10000`; `{TRIZONE} dax` shows the current TTLs",
            exit_code=EXIT_USAGE,
        )
    folder = ClusterFolder(data)
    request = {"item_ttl_ms": item_ms, "query_ttl_ms": query_ms, "is_setting": is_setting}
    try:
        result = best_api(_settings_with_dax(folder), folder.cluster_id(), TTL_TIMEOUT_S).post("dax-ttls", request)
    except (NoResponse, Refused) as error:
        raise CommandError(printable(str(error)), hint=folder.commands.status) from error
    item, query = _ttl_text("item_cache", result["item_ttl_ms"]), _ttl_text("query_cache", result["query_ttl_ms"])
    say(f"item cache: {item}, query cache: {query} (parameter group {result['parameter_group']})")
