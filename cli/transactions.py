"""`trizone transactions`: show open transactions, recent outcomes and the items that had conflicts.

Invariant: a node that did not respond is reported as unreachable, never omitted silently.
"""

import json
from contextlib import closing
from datetime import UTC, datetime

import typer
from rich.markup import escape

from cli.console import out, say, show
from cli.options import DataOption, JsonOption
from local.base.errors import EXIT_FAILED, CommandError
from local.base.text_tables import FittedTable
from local.clients.status_probe import PROBE_TIMEOUT_S, node_channels
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.status.member_discovery import current_settings
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings
from topology.status.transaction_view import OpenRow, TransactionsView, view_of
from wire.transaction_reports import fetch_transactions

ROWS_SHOWN = 20


def fetch_view(settings: ClusterSettings, cluster_id: str) -> TransactionsView:
    with closing(node_channels(settings.nodes, operator_certificates(settings))) as channels:
        return view_of(fetch_transactions(channels, cluster_id, PROBE_TIMEOUT_S))


def transactions(data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """Show open transactions, recently ended transactions and items in conflict.

    The exit code is 1 if a transaction is stalled.

    Example: trizone transactions
    Example: trizone transactions --json
    """
    folder = ClusterFolder(data)
    settings = current_settings(folder)
    found = fetch_view(settings, folder.cluster_id())
    if len(found.silent) == len(settings.nodes):
        reasons = ", ".join(f"{node}: {reason}" for node, reason in found.silent.items())
        raise CommandError(f"no node is responding: {reasons}", hint=folder.commands.status)
    if as_json:
        typer.echo(json.dumps(found.to_json(), indent=2))
    else:
        for table in tables(found):
            show(out, table)
        for node, reason in found.silent.items():
            say(f"{node} is unreachable: {reason}")
        say(found.summary)
    if found.stalled:
        raise typer.Exit(EXIT_FAILED)


def tables(found: TransactionsView) -> list[FittedTable]:
    """Build the tables of open transactions, ended transactions and conflicts, omitting any that are empty."""
    shown = []
    if found.open:
        headings = ("transaction", "since", "locked (ms)", "partitions", "items", "state")
        table = FittedTable(
            *headings,
            title=_title("open transactions", len(found.open)),
            numbers=("locked (ms)",),
            wraps=("items", "state"),
            drops=("since",),
        )
        for one in found.open[:ROWS_SHOWN]:
            table.add_row(
                one.id, _time_text(one.began_at_ms), str(one.locked_ms), _list(one.partitions), _items(one), _state(one)
            )
        shown.append(table)
    if found.ended:
        title = _title("recently ended", len(found.ended))
        columns = ("transaction", "ended", "", "tables", "locked (ms)", "partitions")
        table = FittedTable(*columns, title=title, numbers=("locked (ms)",), wraps=("tables",), drops=("partitions",))
        for ended in found.ended[:ROWS_SHOWN]:
            names, where = escape(", ".join(ended.tables)), _list(ended.partitions)
            table.add_row(ended.id, _time_text(ended.ended_at_ms), ended.ending, names, str(ended.locked_ms), where)
        shown.append(table)
    if found.contended:
        title = _title("items in conflict", len(found.contended))
        table = FittedTable("table", "key", "region", "conflicts", title=title, numbers=("conflicts",), wraps=("key",))
        for row in found.contended[:ROWS_SHOWN]:
            place = row.item
            table.add_row(*map(escape, (place.table_text, place.key_text, place.region)), str(row.conflicts))
        shown.append(table)
    return shown


def _title(what: str, rows: int) -> str:
    return what if rows <= ROWS_SHOWN else f"{what}: {ROWS_SHOWN} of {rows} (--json shows all)"


def _items(one: OpenRow) -> str:
    shown = [escape(f"{item.table_text} {item.key_text}") for item in one.first_items]
    left = one.items - len(shown)
    return "\n".join([*shown, *([f"and {left} more"] if left > 0 else [])])


def _state(one: OpenRow) -> str:
    if not one.is_stalled:
        return "in progress"
    reason = f": no response from a leader of partition {_list(one.unheard)}" if one.unheard else ""
    return f"[red]stalled[/]{reason}"


def _list(numbers: tuple[int, ...]) -> str:
    return ", ".join(map(str, numbers))


def _time_text(wall_ms: int) -> str:
    return datetime.fromtimestamp(wall_ms / 1000, UTC).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3] + "Z"
