"""Tables that stay readable in a narrow window: whole columns go, never letters or digits of what is left.

Used by everything that prints a table. Invariant: a cell is shown whole or, where its column may wrap, on several
lines.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence

from rich.console import Console, ConsoleOptions, RenderResult
from rich.measure import Measurement
from rich.table import Column, Table

# As wide as anything could want to be: what a table measures there is its natural width.
UNLIMITED_WIDTH = 100_000


class FittedTable(Table):
    """A table that leaves out columns when there is no room for all.

    `wraps`: headings of columns with sentences, which may take several lines. `drops`: headings of columns that can be
    done without, the first to go first; when these are gone, the rightmost ones go.
    """

    def __init__(
        self,
        *columns: str,
        title: str | None = None,
        numbers: Sequence[str] = (),
        wraps: Sequence[str] = (),
        drops: Sequence[str] = (),
        lines: bool = True,
    ) -> None:
        """`numbers`: headings of columns that are aligned right. `lines`: draw them between the columns."""
        super().__init__(title=title, title_justify="left", header_style="bold")
        if not lines:
            self.box = None
        self._drops = tuple(drops)
        for heading in columns:
            justify = "right" if heading in numbers else "left"
            self.add_column(heading, justify=justify, no_wrap=heading not in wraps)  # type: ignore[arg-type]

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        """The table with as many columns as fit."""
        fitting = self._fitted(console, options)
        yield from Table.__rich_console__(fitting, console, options)

    def __rich_measure__(self, console: Console, options: ConsoleOptions) -> Measurement:
        """The width of what will be drawn."""
        return Table.__rich_measure__(self._fitted(console, options), console, options)

    def _fitted(self, console: Console, options: ConsoleOptions) -> FittedTable:
        unlimited = options.update(max_width=UNLIMITED_WIDTH)
        table = self
        while len(table.columns) > 1 and table._min_width(console, unlimited) > options.max_width:
            table = table._without(table._next_to_drop())
        return table

    def _min_width(self, console: Console, unlimited: ConsoleOptions) -> int:
        """The width below which something would be cut."""
        natural = Table.__rich_measure__(self, console, unlimited).maximum
        return natural - sum(_slack(column, console, unlimited) for column in self.columns if not column.no_wrap)

    def _next_to_drop(self) -> Column:
        by_heading = {str(column.header): column for column in self.columns}
        return next((by_heading[heading] for heading in self._drops if heading in by_heading), self.columns[-1])

    def _without(self, gone: Column) -> FittedTable:
        narrower = copy.copy(self)
        narrower.columns = [copy.copy(column) for column in self.columns if column is not gone]
        for index, column in enumerate(narrower.columns):
            column._index = index
        return narrower


def _slack(column: Column, console: Console, unlimited: ConsoleOptions) -> int:
    """By how much a column can shrink when its sentences are broken between words."""
    sizes = [Measurement.get(console, unlimited, cell) for cell in (column.header, *column.cells)]
    return max(size.maximum for size in sizes) - max(size.minimum for size in sizes)
