"""Prints the result of a load test and the comparison of two results.

Invariant: every error that was counted is either listed or included in the number of omitted error types.
"""

from pathlib import Path

from cli.console import out, say, show
from load import saved
from load.compare import Comparison
from load.result import NOT_SENT, KindTotal, LoadResult, error_rows, latency_text
from local.base.text_tables import FittedTable
from runtime.plurals import counted

ERRORS_SHOWN, FAULTS_SHOWN = 10, 5
SIGNIFICANCE_TEXTS = {True: "[bold]yes[/]", False: "no", None: "runs too short"}


def show_result(found: LoadResult, folder: Path | None) -> None:
    """Print a result and the paths of its files. `folder` is None if the result could not be saved."""
    how = f"open loop at {found.rate:g}/s" if found.rate else "closed loop"
    clients = counted(found.clients, "client")
    show(out, f"[bold]{found.workload}[/], {found.seconds:g} s, {how}, {clients}, seed {found.seed}")
    show(out, total_table(found))
    for line in error_lines(found.totals, found.messages):
        say(line)
    for line in throttling_lines(found):
        say(line)
    if found.contention:
        show(out, contention_table(found))
    checked = found.verification
    if checked is not None:
        word = "[bold green]nothing is missing[/]"
        if not checked.held:
            word = "[bold red]WRITES MISSING OR WRONG[/]" if checked.is_violated else "[bold yellow]INCOMPLETE[/]"
        show(
            out,
            f"verified  {word}: {counted(checked.items, 'item')},"
            f" {counted(checked.acknowledged, 'acknowledged write')},"
            f" {checked.unknown:,} unknown; missing {counted(checked.missing_items, 'item')} and"
            f" {counted(checked.missing_updates, 'update')}, wrong {checked.wrong:,}, unread {checked.unread:,}",
            soft_wrap=True,
        )
        for line in checked.examples:
            say(f"  {line}")
    _show_cluster(found)
    if found.machine_load is not None and found.machine_load.overloaded:
        say(f"machine   overloaded: {found.machine_load}. Latencies include time spent waiting for a CPU.")
    if found.interrupted:
        say("interrupted: the results cover only part of the run")
    if folder is not None:
        say(f"result    {folder / saved.RESULT}")
        say(f"report    {folder / saved.REPORT}")


def _show_cluster(found: LoadResult) -> None:
    if found.cluster is None:
        say(f"cluster   not watched for faults and elections: {found.unwatched_reason}")
        return
    size = f"{counted(len(found.cluster.nodes), 'node')}, {counted(found.cluster.partitions, 'partition')}"
    events = f"{counted(len(found.faults), 'fault')} and {counted(len(found.timeline.elections), 'election')}"
    say(f"cluster   {size}, durability: {found.cluster.durability}; {events} observed")
    for fault in found.faults[:FAULTS_SHOWN]:
        say(f"          {fault.began_s:.1f} s to {fault.ended_s:.1f} s: {fault.name} ({fault.victim})")


def total_table(result: LoadResult) -> FittedTable:
    """Build a table of the rate and latencies of each operation."""
    headings = (
        "successful",
        "per s",
        "mean ms",
        "p50",
        "p90",
        "p99",
        "p99.9",
        "max",
        "errors",
        *optional_cells(result.all, result.all),
    )
    table = FittedTable("", *headings, numbers=headings, drops=("mean ms", "p90", "successful", "p99.9"), lines=False)
    for one in (total for total in result.totals if total.kind != NOT_SENT):
        times = (one.mean_ms, one.p50_ms, one.p90_ms, one.p99_ms, one.p999_ms, one.max_ms)
        errors = [f"[red]{one.error_count:,}[/]" if one.error_count else "0"]
        errors += optional_cells(one, result.all).values()
        table.add_row(one.kind, f"{one.done:,}", f"{one.per_s:,.0f}", *map(latency_text, times), *errors)
    return table


def optional_cells(row: KindTotal, total: KindTotal) -> dict[str, str]:
    """Return a row's counts of throttled, retried and unsent operations by heading, unless they are 0 in `total`."""
    columns = (
        ("throttled", row.throttled_count, total.throttled),
        ("retried", row.retried_count, total.retried),
        ("not sent", row.not_sent, total.not_sent),
    )
    return {heading: f"[yellow]{count:,}[/]" if count else "0" for heading, count, shown in columns if shown}


def throttling_lines(result: LoadResult) -> list[str]:
    """Return lines with the count of each throttling reason, and a hint on how to find the cause."""
    lines = []
    for row in result.throttling:
        if row.operations:
            lines.append(f"{row.operations:8,} {row.kind} throttled: {row.reason}")
        if row.retried_attempts:
            lines.append(f"{row.retried_attempts:8,} {row.kind} attempts throttled and retried: {row.reason}")
    if items := result.all.unprocessed_items:
        lines.append(f"         batches left {counted(items, 'item')} unprocessed")
    if result.keys_command:
        lines.append(f"table     {result.table} was kept. To see its hot keys and the limit that it reached, run:")
        lines.append(f"          {result.keys_command}")
    elif lines:
        lines.append("hint      on a Trizone cluster, run with --keep and then `trizone keys TABLE` to find the cause")
    return lines


def contention_table(result: LoadResult) -> FittedTable:
    """Build a table of the transaction cancellation rate for each fraction of hot items."""
    headings = ("hot items", "per s", "cancelled", "p50 ms", "p99 ms")
    table = FittedTable("transactions", *headings, numbers=headings, drops=("p50 ms",), lines=False)
    for one in result.contention:
        cancelled = f"{one.cancelled_share:.1%}" if one.done or one.cancelled else "–"
        figures = f"{one.done / max(1, one.seconds):,.0f}", cancelled
        table.add_row(one.kind, f"{100 * one.hot_items:.4g}%", *figures, *map(latency_text, (one.p50_ms, one.p99_ms)))
    return table


def error_lines(totals: tuple[KindTotal, ...], messages: dict[str, str]) -> list[str]:
    """Return a line for each error code, most frequent first, with its count and its first message."""
    rows = error_rows(totals)
    lines = [
        f"{count:8,} {kind}: {code}" + (f" ({messages[code][:120]})" if code in messages else "")
        for count, kind, code in rows[:ERRORS_SHOWN]
    ]
    left = len(rows) - ERRORS_SHOWN
    return lines + ([f"         and {counted(left, 'other error type')}"] if left > 0 else [])


def show_comparison(found: Comparison) -> None:
    headings = ("", "metric", "first", "second", "ratio", "significant")
    table = FittedTable(*headings, numbers=("first", "second", "ratio"), wraps=("significant",), lines=False)
    before = ""
    for one in found.differences:
        ratio = "" if one.ratio is None else f"{one.ratio:.2f}"
        kind = one.kind if one.kind != before else ""
        table.add_row(
            kind, one.figure, f"{one.first:,.2f}", f"{one.second:,.2f}", ratio, SIGNIFICANCE_TEXTS[one.is_real]
        )
        before = one.kind
    show(out, table)
    for line in found.unlike:
        say(f"the runs differ: {line}")
