"""Shows the progress of a load test: a live table on a terminal, and plain lines elsewhere.

Invariant: printing never slows down the load, because the workers run in separate processes.
"""

from __future__ import annotations

import asyncio

from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.markup import escape
from rich.text import Text

from cli.console import show
from cli.load.display import throttling_cells
from local.base.text_tables import FittedTable
from testbed.load.recorder import Slice
from testbed.load.result import ALL
from testbed.load.runner import Run, now
from testbed.load.totals import kind_total

REFRESHES_PER_S = 4
# The display covers this many of the most recent complete seconds.
WINDOW_SECONDS = 2
LINE_EVERY_S = 2.0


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

    def _recent(self) -> dict[str, Slice]:
        # The second before the current one may not have been reported yet.
        current = int((now() - self._run.began_s - self._run.plan.warmup_s) // 1)
        return self._run.totals.last(WINDOW_SECONDS, due=current - 2)

    def _line(self) -> str:
        if self._run.phase != "running":
            return self._head()
        one = kind_total(ALL, self._recent()[ALL], WINDOW_SECONDS)
        if not (one.done or one.failed or one.throttling_reasons):
            return self._head()
        parts = [f"{one.per_s:.0f}/s", f"p50 {one.p50_ms:.1f} ms", f"p99 {one.p99_ms:.1f} ms"]
        parts.append(f"{one.failed - one.throttled_count} errors")
        if one.throttled:
            parts.append(f"{one.throttled_count} throttled")
        if one.retried:
            parts.append(f"{one.retried_count} throttled attempts retried")
        return f"{self._head()}; {', '.join(parts)}"

    def _render(self) -> RenderableType:
        head = Text(self._head(), style="bold")
        if self._run.phase != "running":
            return head
        rows = [kind_total(kind, one, WINDOW_SECONDS) for kind, one in self._recent().items()]
        total = rows[-1]
        figures = ("per s", "p50 ms", "p99 ms", "errors", *throttling_cells(total, total))
        table = FittedTable("", *figures, numbers=figures, lines=False)
        for row in rows:
            errors = row.failed - row.throttled_count
            counts = (f"[red]{errors}[/]" if errors else "0", *throttling_cells(row, total).values())
            table.add_row(row.kind, f"{row.per_s:.0f}", f"{row.p50_ms:.1f}", f"{row.p99_ms:.1f}", *counts)
        reasons = [Text(f"throttled: {reason}", style="yellow") for reason in total.throttling_reasons]
        return Group(head, table, *reasons, Text("Press Ctrl-C to stop and show the results so far", style="dim"))
