"""Tables fit terminals of any width by wrapping text and dropping columns, never by truncating numbers."""

import io

import pytest
from rich.console import Console

from local.base.text_tables import UNLIMITED_WIDTH, FittedTable, LongTable

pytestmark = pytest.mark.unit

FIGURES = ("commit", "applied", "lag")


def rendered(table: FittedTable, width: int) -> str:
    file = io.StringIO()
    Console(file=file, width=width).print(table)
    return file.getvalue()


def figures(*, lines: bool = True) -> FittedTable:
    table = FittedTable("replica", *FIGURES, "why", numbers=FIGURES, wraps=("why",), drops=("commit",), lines=lines)
    table.add_row("n1", "123456789", "123456789", "17", "it was paused by somebody")
    return table


@pytest.mark.parametrize("lines", [True, False])
def test_cells_are_never_truncated_at_any_width(lines: bool) -> None:
    for width in range(12, 90):
        text = rendered(figures(lines=lines), width)
        assert "…" not in text, width
        shown = [heading for heading in ("replica", *FIGURES) if heading in text]
        assert text.count("123456789") == len({"commit", "applied"} & set(shown)), width
        assert ("17" in text) is ("lag" in shown), width
        assert all(len(line.rstrip("\n")) <= width for line in text.splitlines()) or shown == ["replica"], width


def test_narrow_terminal_table_wraps_text_before_dropping_columns() -> None:
    full = rendered(figures(), UNLIMITED_WIDTH)
    natural = len(full.splitlines()[0])
    assert "it was paused by somebody" in full
    wrapped = rendered(figures(), natural - 10)
    assert "commit" in wrapped
    assert len(wrapped.splitlines()) > len(full.splitlines())
    narrow = rendered(figures(), natural - 20)
    assert "commit" not in narrow
    assert all(heading in narrow for heading in ("replica", "applied", "lag", "why"))


def test_long_cell_is_not_truncated_in_a_pipe() -> None:
    table = FittedTable("name")
    table.add_row("x" * 5000)
    assert "x" * 5000 in rendered(table, UNLIMITED_WIDTH)


@pytest.mark.parametrize("encoding", ["utf-8", "ascii"])
@pytest.mark.parametrize("width", [14, 25, 32, 80, UNLIMITED_WIDTH])
@pytest.mark.parametrize("row_count", [0, 1, 6])
def test_long_table_prints_the_same_as_a_fitted_table(row_count, width, encoding):
    wide_name = "名前が長い" if encoding == "utf-8" else "long name"
    roles = ["leader", "[red]down[/]", "", wide_name, "  indented", r"\[escaped]"]
    printed = []
    for kind in (FittedTable, LongTable):
        table = kind("partition", "role", "commit", "lag", title="rows", numbers=("commit", "lag"), drops=("commit",))
        for number, role in enumerate(roles[:row_count]):
            table.add_row(str(number), role, str(100**number), "-", end_section=number % 2 == 1)
        file = io.TextIOWrapper(io.BytesIO(), encoding=encoding)
        console = Console(file=file, width=width, color_system="standard", force_terminal=True, no_color=False)
        with console.capture() as capture:
            console.print(table)
        printed.append(capture.get())
    assert printed[1] == printed[0]
