"""`trizone inspect`: read the stores of stopped nodes.

Invariants: no stopped node's data is changed, and only `raft` and `compare` accept running nodes. Damage is
reported where it occurs. The exit code is 1 if anything is unreadable or if replicas differ.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Annotated, Any

import orjson
import typer

from cli.completion import complete_partition, completer_for, data_folder
from cli.console import clock_time, note, out, say, show
from cli.inspection import agreement
from cli.inspection.actions import time_text
from cli.inspection.comparisons import partition_document, partition_lines
from cli.inspection.entries import actions_of
from cli.inspection.group import FolderFirstGroup
from cli.inspection.listings import (
    catalog_document,
    catalog_tables,
    node_document,
    node_table,
    replica_document,
    replica_table,
)
from cli.inspection.names import Names
from cli.inspection.raft import read_partition
from cli.inspection.reading import SalvageReader
from cli.inspection.replicas import Entry, Missing, partitions_in, read_applied, read_log, read_replica
from cli.inspection.rows import Row, ids_of, read_rows
from cli.inspection.running import compare_running
from cli.inspection.stores import (
    ignore_damage,
    is_stopped,
    names_for,
    newest_catalog,
    node_folders,
    open_node_store,
    open_replica_stores,
)
from cli.inspection.transactions import read_transactions, transaction_document, transaction_line
from cli.options import DataOption, JsonOption
from cli.raft import log_table
from local.base.errors import EXIT_FAILED, EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE
from local.clients.replica_comparison import PartitionComparison
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from runtime.spelling import did_you_mean

app = typer.Typer(
    name="inspect",
    cls=FolderFirstGroup,
    no_args_is_help=True,
    help="Inspect Raft's logs and elections, compare replicas, and read stopped nodes' data.",
)


def _tables(context: typer.Context) -> Iterable[str]:
    # Use the first node with a catalog. The node argument is not available yet while an option is being completed.
    data = data_folder(context)
    for name in node_folders(data):
        with open_node_store(data, name, on_damage=ignore_damage) as view:
            names = names_for(data, view)
        if names.catalog.version:
            return [table.name for table in names.tables()]
    return []


def _partitions(context: typer.Context) -> Iterable[int]:
    with open_node_store(data_folder(context), context.params["name"], on_damage=ignore_damage) as view:
        return partitions_in(view)


NodeArgument = Annotated[
    str,
    typer.Argument(
        metavar="NODE",
        help="Node name, such as n1, or a set-aside directory listed by `trizone inspect nodes`.",
        autocompletion=completer_for(lambda context: node_folders(data_folder(context))),
    ),
]
PartitionArgument = Annotated[
    int,
    typer.Argument(
        metavar="PARTITION",
        min=0,
        help="Partition number (0 is the catalog).",
        autocompletion=completer_for(_partitions),
    ),
]
AnyPartitionArgument = Annotated[
    int,
    typer.Argument(
        metavar="PARTITION", min=0, help="Partition number (0 is the catalog).", autocompletion=complete_partition
    ),
]


@app.command()
def raft(partition: AnyPartitionArgument, data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """Show the logs of a partition's replicas side by side, and each recent election with its cause.

    Nodes may be running or stopped, but only running nodes report events.

    Example: trizone inspect raft 1
    """
    view = read_partition(data, partition)
    if as_json:
        _print(view, indent=True)
    else:
        for incident in view["incidents"]:
            say("".join(f"{clock_time(line['at_s'])}  {line['text']}\n" for line in incident))
        show(out, log_table(view))
    _fail_if(not view["replicas"] or any("problem" in one for one in view["replicas"]))


@app.command()
def nodes(data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """List the node stores in a data directory, with their state and any damage.

    Example: trizone inspect nodes
    """
    found = [node_document(name, folder) for name, folder in node_folders(data).items()]
    if as_json:
        _print(found, indent=True)
    else:
        show(out, node_table(found))
        for node in found:
            for finding in node["findings"]:
                say(f"{node['name']}: {finding}")
    _fail_if(any(node["findings"] for node in found))


@app.command()
def partitions(name: NodeArgument, data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """List a node's replicas with their members, term, vote, log range and applied index.

    Example: trizone inspect partitions n1
    """
    with open_node_store(data, name) as view:
        found = [replica_document(read_replica(view, partition)) for partition in partitions_in(view)]
    if as_json:
        _print(found, indent=True)
    else:
        show(out, replica_table(name, found))
        for one in found:
            for damage in one["damage"]:
                say(f"partition {one['partition']}: {damage}")
    _fail_if(bool(view.findings) or any(one["damage"] for one in found))


@app.command()
def log(
    name: NodeArgument,
    partition: PartitionArgument,
    first: Annotated[int, typer.Option("--from", min=0, help="First log index to show.")] = 0,
    to: Annotated[int | None, typer.Option("--to", min=0, help="Last log index to show.")] = None,
    last: Annotated[
        int | None,
        typer.Option("--last", min=1, help="Number of entries to show from the end of the range (default: all)."),
    ] = None,
    data: DataOption = DEFAULT_FOLDER,
    as_json: Annotated[bool, typer.Option("--json", help="Print one line of JSON per entry.")] = False,
) -> None:
    """Show a partition's log entries with their index, term, time and operations.

    Example: trizone inspect log n1 3 --last 20
    Example: trizone inspect log n1 3 --from 100 --to 120 --json
    """
    with open_node_store(data, name) as view:
        _require(view, data, name, partition)
        names, applied = names_for(data, view), read_applied(view, partition).applied_index
        entries: Iterable[Entry | Missing] = read_log(view, partition, first, to)
        was_applied = True
        for one in entries if last is None else deque(entries, maxlen=last):
            if isinstance(one, Missing):
                view.report_damage(str(one))
                continue
            if was_applied and one.index > applied and not as_json:
                note(f"entries after index {applied} have not been applied and may be uncommitted")
            was_applied = one.index <= applied
            _show_entry(one, names, is_applied=was_applied, as_json=as_json)
    _fail_if(bool(view.findings))


def _show_entry(entry: Entry, names: Names, *, is_applied: bool, as_json: bool) -> None:
    hybrid_time, actions = actions_of(entry.command, entry.index, names)
    time = time_text(hybrid_time) if hybrid_time else None
    if as_json:
        known = {"index": entry.index, "term": entry.term, "time": time, "applied": is_applied}
        _print(known | {"actions": [action.fields for action in actions]})
        return
    # Repeat the index, term and time on every line, because users search this output with grep.
    for action in actions:
        typer.echo(f"{entry.index:>8} {entry.term:>4}  {time or '':<29}  {action.text}")


@app.command()
def items(
    name: NodeArgument,
    partition: PartitionArgument,
    tables: Annotated[
        list[str] | None,
        typer.Option(
            "--table",
            metavar="NAME",
            help="Table name, or TABLE/INDEX for a global index (default: all tables). Can be repeated.",
            autocompletion=completer_for(_tables),
        ),
    ] = None,
    limit: Annotated[
        int | None, typer.Option("--limit", min=1, help="Maximum number of items per table (default: no limit).")
    ] = None,
    data: DataOption = DEFAULT_FOLDER,
    as_json: Annotated[bool, typer.Option("--json", help="Include each item's table and size.")] = False,
) -> None:
    """Print the items in a node's replica of a partition, one line of DynamoDB JSON per item.

    Example: trizone inspect items n1 3 --table Music --limit 10
    """
    with open_node_store(data, name) as view:
        _require(view, data, name, partition)
        names = names_for(data, view)
        found = {table: ids_of(names, table) for table in tables or [""]}
        wanted = {title: table_id for ids in found.values() for title, table_id in ids.items()}
        if table := next((table for table, ids in found.items() if not ids), ""):
            known = sorted({one.name for one in names.tables()})
            raise CommandError(
                f"table {table!r} not found in the catalog{did_you_mean(table, known)}",
                hint=f"known tables: {', '.join(known)}" if known else "no tables were found; omit --table",
                exit_code=EXIT_USAGE,
            )
        for title, table_id in wanted.items():
            if len(wanted) > 1 and not as_json:
                note(title)
            for row in islice(read_rows(view, partition, table_id, names.index(table_id)), limit):
                if not isinstance(row, Row):
                    view.report_damage(row)
                elif as_json:
                    _print({"table": names.of(table_id), "size_bytes": row.size_bytes, "item": row.item})
                else:
                    _print(row.item)
    _fail_if(bool(view.findings))


@app.command()
def transactions(
    name: NodeArgument,
    partition: PartitionArgument,
    data: DataOption = DEFAULT_FOLDER,
    as_json: Annotated[bool, typer.Option("--json", help="Print one line of JSON per transaction.")] = False,
) -> None:
    """Show a partition's open transactions, their locks, and the outcomes of the last minute.

    Example: trizone inspect transactions n1 3
    """
    with open_node_store(data, name) as view:
        _require(view, data, name, partition)
        names = names_for(data, view)
        rows = list(read_transactions(view, partition))
        for row in rows:
            if isinstance(row, str):
                view.report_damage(row)
            elif as_json:
                _print(transaction_document(row, names))
            else:
                typer.echo(transaction_line(row, names))
    if not rows and not as_json:
        say("no transaction records")
    _fail_if(bool(view.findings))


@app.command()
def catalog(name: NodeArgument, data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """Show a node's copy of the catalog: partition placement, tables and indexes.

    Example: trizone inspect catalog n1
    """
    with open_node_store(data, name) as view:
        _require(view, data, name, 0)
        names = names_for(data, view)
    if as_json:
        _print(catalog_document(names.catalog), indent=True)
    else:
        for found in catalog_tables(names):
            show(out, found)
    _fail_if(bool(view.findings))


@app.command()
def compare(
    partition: Annotated[
        int | None,
        typer.Argument(
            metavar="[PARTITION]",
            min=0,
            help="Partition number (0 is the catalog; default: all partitions).",
            autocompletion=complete_partition,
        ),
    ] = None,
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """Compare the data of a partition's replicas, on a running or a stopped cluster.

    The exit code is 1 if the replicas do not agree, or if one could not be compared.

    Example: trizone inspect compare
    Example: trizone inspect compare 3
    """
    documents = []
    for result in _compare_stopped(data, partition) if is_stopped(data) else compare_running(data, partition):
        documents.append(partition_document(result))
        if not as_json:
            say("\n".join(partition_lines(result, ClusterFolder(data).command)))
    failed = [str(document["partition"]) for document in documents if not document["agrees"]]
    if as_json:
        _print(documents if partition is None else documents[0], indent=True)
    elif partition is None:
        say(
            f"partitions that differ or were not fully compared: {', '.join(failed)}"
            if failed
            else "all replicas agree"
        )
    _fail_if(bool(failed))


def _compare_stopped(data: Path, partition: int | None) -> Iterator[PartitionComparison]:
    with ExitStack() as views:
        held = open_replica_stores(data, views)
        stores = held.get(partition or 0, {})
        if partition is not None and len(stores) < 2:
            where = f"only {next(iter(stores))} holds" if stores else "no node in this data directory holds"
            raise CommandError(
                f"{where} a replica of partition {partition}",
                hint=f"{TRIZONE} inspect nodes{ClusterFolder(data).option}",
            )
        catalog = newest_catalog(data)
        known = {0, *held, *(placed.id for placed in catalog.partitions)}
        for number in sorted(known) if partition is None else [partition]:
            yield replace(agreement.compare_stores(held.get(number, {}), number), catalog=catalog)


def _require(view: SalvageReader, data: Path, name: str, partition: int) -> None:
    known = partitions_in(view)
    if partition not in known:
        raise CommandError(
            f"{name} holds no replica of partition {partition}",
            hint=f"partitions on {name}: {', '.join(map(str, known))}"
            if known
            else f"{TRIZONE} inspect nodes{ClusterFolder(data).option}",
            exit_code=EXIT_USAGE,
        )


def _print(document: Any, *, indent: bool = False) -> None:
    typer.echo(orjson.dumps(document, option=orjson.OPT_INDENT_2 if indent else None))


def _fail_if(failed: bool) -> None:
    if failed:
        raise typer.Exit(EXIT_FAILED)
