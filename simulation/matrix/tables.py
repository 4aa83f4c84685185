"""The Markdown tables with the results of the matrix and of the pairs. Pure."""

import re
from collections.abc import Mapping

from simulation.batch.outcome import SeedOutcome
from simulation.matrix.cases import Case
from simulation.matrix.faults import FAULTS
from simulation.matrix.run import CANCELLED, WAITS

Outcomes = Mapping[Case, SeedOutcome]


def _markdown(header: list[str], rows: list[list[str]]) -> str:
    return "".join(f"| {' | '.join(row)} |\n" for row in (header, ["---"] * len(header), *rows))


def _cell(outcomes: list[SeedOutcome]) -> str:
    if not outcomes or any(outcome.violation for outcome in outcomes):
        return "**failed**" if outcomes else "–"
    gap_ms, terms = (max(outcome.counts[name] for outcome in outcomes) for name in ("gap_ms", "terms"))
    notes = [note for note in (WAITS, CANCELLED) if any(note in outcome.situations for outcome in outcomes)]
    return ", ".join([f"{gap_ms / 1000:.1f} / {terms}", *notes])


def _of_fault(outcomes: Outcomes, name: str) -> Outcomes:
    return {case: one for case, one in outcomes.items() if any(fault.name == name for fault in case.faults)}


def matrix_table(outcomes: Outcomes) -> str:
    """Return a row for each activity and a column for each fault."""
    columns = {name: found for name in FAULTS if (found := _of_fault(outcomes, name))}
    rows = [
        [f"`{row}`", *(_cell([one for case, one in of.items() if case.activity == row]) for of in columns.values())]
        for row in dict.fromkeys(case.activity for case in outcomes)
    ]
    return _markdown(["Activity", *(f"`{name}`" for name in columns)], rows)


def pairs_table(outcomes: Outcomes) -> str:
    """Return a row for each fault, with its worst results together with any other."""
    rows = []
    for name in FAULTS:
        if found := _of_fault(outcomes, name):
            cells = ([one for case, one in found.items() if case.is_slow == is_slow] for is_slow in (False, True))
            rows.append([f"`{name}`", str(len(found)), *map(_cell, cells)])
    return _markdown(["One of two faults", "Runs", "Without a slow part", "With a slow part"], rows)


def with_table(page: str, table: str) -> str:
    """Replace the page's table that has the same first column as `table`."""
    start = re.escape(table[: table.index(" |") + 2])
    return re.sub(rf"^{start}.*\n(\|.*\n)*", lambda _: table, page, count=1, flags=re.MULTILINE)
