"""Shows the progress and results of a chaos run: a live table on a terminal, and plain lines in a pipe.

Invariant: a failure to print never fails a run.
"""

from rich.console import Console, Group, RenderableType
from rich.live import Live as LiveDisplay
from rich.markup import escape
from rich.text import Text

from chaos.clients.log import CallOutcome, Operation
from chaos.metrics import KINDS
from chaos.report import application
from chaos.report.page import application_summary, longest_gap_text
from chaos.report.titles import limit_text, title_of
from chaos.result import Event, RunResult
from chaos.runner import WARM_UP_S, RunProgress
from chaos.traffic.attempts import LISTED_MAX
from cli.console import out, say, show
from load.result import latency_text
from local.base.text_tables import FittedTable
from testbed.histories.percentiles import percentile
from testbed.reports.timeline import lane_name

WINDOW_S = 2.0
GAP_EVENTS_SHOWN_MAX = 8
REQUESTS_SHOWN_MAX = 10
REFRESHES_PER_S = 4
COLOURS = {"fault": "red", "heal": "green", "error": "bold red", "process": "yellow", "move": "cyan", "split": "cyan"}


class ChaosDisplay:
    def __init__(self, console: Console, *, quiet: bool = False) -> None:
        self._console = console
        self._quiet = quiet
        self._live: RunProgress | None = None
        self._display: LiveDisplay | None = None

    def watch(self, live: RunProgress) -> None:
        """Start showing the live table, until `end` is called."""
        self._live = live
        if self._console.is_terminal and not self._quiet:
            self._display = LiveDisplay(
                get_renderable=self._render, console=self._console, refresh_per_second=REFRESHES_PER_S, transient=True
            )
            self._display.start()

    def end(self) -> None:
        if self._display is not None:
            self._display.stop()
            self._display = None

    def event(self, event: Event) -> None:
        if not self._quiet:
            colour = COLOURS.get(event.kind, "dim")
            show(self._console, f"[{colour}]{event.at_s:8.2f} s  {escape(event.text)}[/]", soft_wrap=True)

    def _render(self) -> RenderableType:
        live = self._live
        if live is None or live.log is None or live.arena is None:
            return Text("")
        now_s = live.arena.now_s()
        head = f"{live.phase}; {max(0.0, now_s):.0f} s of {live.seconds:.0f} s"
        if live.monitor is None:
            return Text(live.phase)
        figures = ("successful/s", "errors", "p50 ms", "p99 ms")
        table = FittedTable("", *figures, numbers=figures, lines=False)
        recent = _recent(live.log.operations, now_s - WINDOW_S)
        window_s = min(WINDOW_S, max(now_s + WARM_UP_S, 1 / REFRESHES_PER_S))
        for kind in KINDS:
            own = [operation for operation in recent if operation.kind == kind]
            times = sorted((one.ended_s - one.began_s) * 1000 for one in own if one.outcome is CallOutcome.OK)
            errors = sum(one.outcome is not CallOutcome.OK for one in own)
            table.add_row(
                title_of(kind),
                f"{len(times) / window_s:.0f}",
                f"[red]{errors}[/]" if errors else "0",
                latency_text(percentile(times, 0.5), 1),
                latency_text(percentile(times, 0.99), 1),
            )
        leaders = ", ".join(
            f"{lane_name(part)} {node or 'none'}" for part, node in sorted(live.monitor.leaders.items())
        )
        return Group(Text(head, style="bold"), table, Text(f"leaders  {leaders}"))


def _recent(operations: list[Operation], since_s: float) -> list[Operation]:
    found = []
    for operation in reversed(operations):
        if operation.ended_s < since_s:
            break
        found.append(operation)
    return found


def show_application(result: RunResult) -> None:
    if result.application is None:
        return
    verdict, explanation = application_summary(result)
    say(f"Your application: {verdict} ({explanation})")
    say(" ".join(application.sentences(result.application)))
    for title, rows, left_out in application.tables(result.application, result.faults, REQUESTS_SHOWN_MAX):
        table = FittedTable(*application.HEADINGS, title=title, wraps=application.HEADINGS[2:])
        for row in rows:
            table.add_row(*map(escape, row))
        show(out, table)
        if left_out:
            say(f"  and {left_out:,} more; the report lists up to {LISTED_MAX}")


def check_table(result: RunResult) -> FittedTable:
    title = f"{result.scenario}, seed {result.seed}"
    table = FittedTable("", "check", "found", title=title, wraps=("check", "found"))
    for verdict in result.cluster_verdicts:
        found = verdict.detail if verdict.held else "\n".join(verdict.violations) or verdict.detail
        mark = _mark(verdict.held, "" if verdict.decided else "undecided")
        table.add_row(mark, title_of(verdict.name), escape(found))
    for line in result.expectations:
        mark = _mark(line.held, "" if line.category == "correctness" else "missed")
        table.add_row(mark, escape(f"{title_of(line.name)}: {limit_text(line.wanted)}"), escape(line.measured))
    return table


def show_longest_gap(result: RunResult) -> None:
    """Print the longest gap, with the first and last of its Raft events."""
    if text := longest_gap_text(result):
        lines = [f"{event.at_s:8.2f} s  {event.text}" for event in result.gap_events]
        if len(lines) > GAP_EVENTS_SHOWN_MAX:
            lines[GAP_EVENTS_SHOWN_MAX // 2 : -GAP_EVENTS_SHOWN_MAX // 2] = [f"{'...':>10}  (more in the report)"]
        say("\n".join([f"Longest gap: {text}", *lines]))


def total_table(result: RunResult) -> FittedTable:
    headings = ("successful", "refused", "unknown", "not sent", "p50 ms", "p99 ms", "max ms")
    table = FittedTable("", *headings, numbers=headings, lines=False)
    for total in result.totals:
        figures = (total.ok, total.failed, total.unknown, total.not_sent)
        times = (total.p50_ms, total.p99_ms, total.max_ms)
        table.add_row(title_of(total.kind), *map(str, figures), *(latency_text(value, 1) for value in times))
    return table


def move_table(result: RunResult) -> FittedTable:
    """Build a table of the replica moves, and of the requests that were in flight during each."""
    times, figures = ("start s", "end s"), ("requests", "failed", "p99 ms")
    headings = ("partition", "from", "to", *times, "outcome", *figures)
    table = FittedTable(*headings, title="replica moves", numbers=(*times, *figures), drops=("requests", "p99 ms"))
    for move in result.moves:
        table.add_row(
            *(str(move.partition or "catalog"), escape(move.source), escape(move.destination)),
            *(f"{move.began_s:.1f}", f"{move.ended_s:.1f}", move.outcome),
            *(str(move.requests), str(move.failed_requests), latency_text(move.p99_ms, 1)),
        )
    return table


def _mark(held: bool, mild_word: str) -> str:
    """Format a check's result. `mild_word` replaces FAILED for a check whose failure does not indicate a defect."""
    if held:
        return "[green]passed[/]"
    return f"[yellow]{mild_word}[/]" if mild_word else "[red]FAILED[/]"
