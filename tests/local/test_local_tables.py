"""Tables in windows of any width: columns go, digits stay."""

from __future__ import annotations

import io

import pytest
from rich.console import Console

from local.base.text_tables import UNLIMITED_WIDTH, FittedTable

pytestmark = pytest.mark.unit

FIGURES = ("commit", "applied", "lag")


def drawn(table: FittedTable, width: int) -> str:
    file = io.StringIO()
    Console(file=file, width=width).print(table)
    return file.getvalue()


def figures(*, lines: bool = True) -> FittedTable:
    table = FittedTable("replica", *FIGURES, "why", numbers=FIGURES, wraps=("why",), drops=("commit",), lines=lines)
    table.add_row("n1", "123456789", "123456789", "17", "it was paused by somebody")
    return table


@pytest.mark.parametrize("lines", [True, False])
@pytest.mark.parametrize("width", range(12, 90))
def test_what_is_shown_is_whole(width: int, lines: bool) -> None:
    text = drawn(figures(lines=lines), width)
    assert "…" not in text
    shown = [heading for heading in ("replica", *FIGURES) if heading in text]
    assert text.count("123456789") == len({"commit", "applied"} & set(shown))
    assert ("17" in text) is ("lag" in shown)
    assert all(len(line.rstrip("\n")) <= width for line in text.splitlines()) or shown == ["replica"]


def test_sentences_wrap_first_then_columns_go_in_their_order() -> None:
    full = drawn(figures(), UNLIMITED_WIDTH)
    natural = len(full.splitlines()[0])
    assert "it was paused by somebody" in full
    wrapped = drawn(figures(), natural - 10)
    assert "commit" in wrapped
    assert len(wrapped.splitlines()) > len(full.splitlines())
    narrow = drawn(figures(), natural - 20)
    assert "commit" not in narrow
    assert all(heading in narrow for heading in ("replica", "applied", "lag", "why"))


def test_a_list_that_is_longer_than_any_terminal_is_whole_in_a_pipe() -> None:
    table = FittedTable("name")
    table.add_row("x" * 5000)
    assert "x" * 5000 in drawn(table, UNLIMITED_WIDTH)
