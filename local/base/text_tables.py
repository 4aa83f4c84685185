"""Text tables that fit a narrow terminal by dropping whole columns.

Invariant: a cell is never truncated. It is shown in full, on several lines if its column may wrap.
"""

import copy
from collections.abc import Sequence
from itertools import chain

from rich.console import Console, ConsoleOptions, RenderResult
from rich.measure import Measurement
from rich.segment import Segment, SegmentLines
from rich.table import Column, Table

# Wider than any table, so that measuring at this width gives a table's natural width.
UNLIMITED_WIDTH = 100_000


class FittedTable(Table):
    """A table that drops columns if the terminal is too narrow for all of them.

    `wraps` names the columns whose text may wrap. `drops` names the optional columns, in the order in which they are
    dropped. After those, columns are dropped from the right.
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
        """`numbers` names the right-aligned columns. `lines` draws borders between the columns."""
        super().__init__(title=title, title_justify="left", header_style="bold")
        if not lines:
            self.box = None
        self._drops = tuple(drops)
        for heading in columns:
            justify = "right" if heading in numbers else "left"
            self.add_column(heading, justify=justify, no_wrap=heading not in wraps)  # type: ignore[arg-type]

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        fitting = self._fitted(console, options)
        yield from Table.__rich_console__(fitting, console, options)

    def __rich_measure__(self, console: Console, options: ConsoleOptions) -> Measurement:
        return Table.__rich_measure__(self._fitted(console, options), console, options)

    def _fitted(self, console: Console, options: ConsoleOptions) -> FittedTable:
        unlimited = options.update(max_width=UNLIMITED_WIDTH)
        table = self
        while len(table.columns) > 1 and table._min_width(console, unlimited) > options.max_width:
            table = table._without(table._next_to_drop())
        return table

    def _min_width(self, console: Console, unlimited: ConsoleOptions) -> int:
        """Return the smallest width at which no cell is truncated."""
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


class LongTable(FittedTable):
    """A bordered table of single-line strings, which looks like a FittedTable but is fast with thousands of rows.

    rich measures and lays out every cell several times. Here it does so only for the widest cell of each column.
    """

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        if not self.rows or self.box is None:
            yield from super().__rich_console__(console, options)
            return
        cells = {column.header: [str(cell) for cell in column.cells] for column in self.columns}
        texts = {cell: console.render_str(cell, highlight=False) for cell in set().union(*cells.values())}
        sample = copy.copy(self)
        sample.columns, sample.rows = [column.copy() for column in self.columns], []
        sample.add_row(*(max(column, key=lambda cell: texts[cell].cell_len) for column in cells.values()))
        fitting = sample._fitted(console, options)
        *head, _, bottom = Segment.split_lines(Table.__rich_console__(fitting, console, options))  # type: ignore[arg-type]

        box = self.box.substitute(options, safe=console.safe_box)
        widths, body = [], []
        for column in fitting.columns:
            width = max(Measurement.get(console, options, cell).maximum for cell in (column.header, *column.cells))
            drawn = {}
            for cell in set(cells[column.header]):
                gap = " " * (width - texts[cell].cell_len)
                before, after = (gap, "") if column.justify == "right" else ("", gap)
                drawn[cell] = [
                    Segment(f" {before}"),
                    *texts[cell].render(console),
                    Segment(f"{after} {box.mid_vertical}"),
                ]
            widths.append(width + 2)
            body.append([drawn[cell] for cell in cells[column.header]])

        lines, rule = head, [Segment(box.get_row(widths))]
        for row, drawn_cells in zip(self.rows, zip(*body, strict=True), strict=True):
            lines.append(list(Segment.simplify(chain([Segment(box.mid_left)], *drawn_cells))))
            if row.end_section and row is not self.rows[-1]:
                lines.append(rule)
        yield SegmentLines([*lines, bottom], new_lines=True)


def _slack(column: Column, console: Console, unlimited: ConsoleOptions) -> int:
    """Return how many characters narrower a column can become by wrapping its text between words."""
    sizes = [Measurement.get(console, unlimited, cell) for cell in (column.header, *column.cells)]
    return max(size.maximum for size in sizes) - max(size.minimum for size in sizes)
