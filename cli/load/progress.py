"""Shows the progress of a load test: a live table on a terminal, and plain lines elsewhere.

Invariant: printing never slows down the load, because the workers run in separate processes.
"""

import asyncio
import math

from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.markup import escape
from rich.text import Text

from cli.console import show
from cli.load.display import optional_cells
from load.result import KindTotal, latency_text
from load.runner import Run, now
from load.totals import kind_total
from local.base.text_tables import FittedTable

REFRESHES_PER_S = 4
# The display covers this many of the most recent complete seconds.
WINDOW_SECONDS = 2
# Every worker has reported a second this long after its end.
REPORTED_AFTER_S = 0.5
LINE_EVERY_S = 2.0


def recent_seconds(at_s: float, warmup_s: float) -> range:
    """Return the latest seconds that the load ran in full and that have been reported, `at_s` after the warm-up."""
    end = math.floor(at_s - REPORTED_AFTER_S)
    return range(max(end - WINDOW_SECONDS, -int(warmup_s)), end)


class LoadDisplay:
    def __init__(self, console: Console, run: Run) -> None:
        self._console = console
        self._run = run

    async def show(self) -> None:
        """Show the progress until this task is cancelled."""
        if self._console.is_terminal:
            with Live(
                get_renderable=self._render, console=self._console, refresh_per_second=REFRESHES_PER_S, transient=True
            ):
                await asyncio.Event().wait()
        printed = ""
        while True:
            line = self._line()
            if line != printed:
                show(self._console, escape(line), soft_wrap=True)
            printed = line
            await asyncio.sleep(LINE_EVERY_S)

    def _head(self) -> str:
        run, plan = self._run, self._run.plan
        if run.phase == "loading":
            return f"loading: {run.loaded:,} of {plan.workload.records:,} items" + (
                " (throttled)" if run.is_loading_throttled else ""
            )
        if run.phase != "running":
            return run.phase
        at_s = now() - run.began_s - plan.warmup_s
        if at_s < 0:
            return f"warming up: {-at_s:.0f} s left"
        return f"running: {min(at_s, plan.seconds):.0f} s of {plan.seconds:g} s"

    def _recent(self) -> list[KindTotal]:
        """Return a row for each kind of operation, followed by the total."""
        run, plan = self._run, self._run.plan
        seconds = recent_seconds(now() - run.began_s - plan.warmup_s, plan.warmup_s)
        return [kind_total(kind, one, len(seconds)) for kind, one in run.totals.during(seconds).items()]

    def _line(self) -> str:
        if self._run.phase != "running":
            return self._head()
        one = self._recent()[-1]
        if not (one.done or one.failed or one.throttling_reasons):
            return self._head()
        parts = [f"{one.per_s:.0f}/s", f"p50 {latency_text(one.p50_ms, 1)} ms", f"p99 {latency_text(one.p99_ms, 1)} ms"]
        parts.append(f"{one.error_count} errors")
        if one.not_sent:
            parts.append(f"{one.not_sent} not sent")
        if one.throttled:
            parts.append(f"{one.throttled_count} throttled")
        if one.retried:
            parts.append(f"{one.retried_count} throttled attempts retried")
        return f"{self._head()}; {', '.join(parts)}"

    def _render(self) -> RenderableType:
        head = Text(self._head(), style="bold")
        if self._run.phase != "running":
            return head
        rows = self._recent()
        total = rows[-1]
        figures = ("per s", "p50 ms", "p99 ms", "errors", *optional_cells(total, total))
        table = FittedTable("", *figures, numbers=figures, lines=False)
        for row in rows:
            times = latency_text(row.p50_ms, 1), latency_text(row.p99_ms, 1)
            errors = f"[red]{row.error_count}[/]" if row.error_count else "0"
            table.add_row(row.kind, f"{row.per_s:.0f}", *times, errors, *optional_cells(row, total).values())
        reasons = [Text(f"throttled: {reason}", style="yellow") for reason in total.throttling_reasons]
        return Group(head, table, *reasons, Text("Press Ctrl-C to stop and show the results so far", style="dim"))
