"""What a person sees of a load: while it runs: a live table on a terminal, lines elsewhere.

Used by cli.load.commands. Invariant: printing never slows the load down: workers have processes of their own.
"""

from __future__ import annotations

import asyncio

from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.markup import escape
from rich.text import Text

from cli.console import show
from load.recorder import Slice
from load.result import ALL
from load.runner import Run, now
from load.totals import kind_total
from local.tables import FittedTable

REFRESHES_PER_S = 4
# How many of the last full seconds the display is about.
LOOK_BACK_SECONDS = 2
LINE_EVERY_S = 2.0


class Progress:
    def __init__(self, console: Console, run: Run) -> None:
        self._console = console
        self._run = run

    async def show(self) -> None:
        """Until it is cancelled."""
        if self._console.is_terminal:
            with Live(
                get_renderable=self._render, console=self._console, refresh_per_second=REFRESHES_PER_S, transient=True
            ):
                await asyncio.Event().wait()
        said = ""
        while True:
            line = self._line()
            if line != said:
                show(self._console, escape(line), soft_wrap=True)
            said = line
            await asyncio.sleep(LINE_EVERY_S)

    def _head(self) -> str:
        run, plan = self._run, self._run.plan
        if run.phase == "loading":
            return f"loading: {run.loaded:,} of {plan.workload.records:,} items"
        if run.phase != "running":
            return run.phase
        at_s = now() - run.began_s - plan.warmup_s
        if at_s < 0:
            return f"warming up: {-at_s:.0f} s left"
        return f"running: {min(at_s, plan.seconds):.0f} s of {plan.seconds:g} s"

    def _recent(self) -> dict[str, Slice]:
        return self._run.totals.last(LOOK_BACK_SECONDS)

    def _line(self) -> str:
        if self._run.phase != "running" or not (recent := self._recent())[ALL].latencies.count:
            return self._head()
        one = kind_total(ALL, recent[ALL], LOOK_BACK_SECONDS)
        return (
            f"{self._head()}; {one.per_s:.0f}/s, p50 {one.p50_ms:.1f} ms, p99 {one.p99_ms:.1f} ms, {one.failed} errors"
        )

    def _render(self) -> RenderableType:
        head = Text(self._head(), style="bold")
        if self._run.phase != "running":
            return head
        figures = ("per s", "p50 ms", "p99 ms", "errors")
        table = FittedTable("", *figures, numbers=figures, lines=False)
        for kind, one in self._recent().items():
            row = kind_total(kind, one, LOOK_BACK_SECONDS)
            errors = f"[red]{row.failed}[/]" if row.failed else "0"
            table.add_row(kind, f"{row.per_s:.0f}", f"{row.p50_ms:.1f}", f"{row.p99_ms:.1f}", errors)
        return Group(head, table, Text("Press Ctrl-C to stop and show the results so far", style="dim"))
