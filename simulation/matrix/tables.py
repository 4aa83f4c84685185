"""The Markdown tables with the results of the matrix and of the pairs. Pure."""

import re
from collections.abc import Mapping

from simulation.batch.outcome import SeedOutcome
from simulation.matrix.cases import DAX, Case
from simulation.matrix.faults import FAULTS
from simulation.matrix.run import CANCELLED, WAITS

Outcomes = Mapping[Case, SeedOutcome]


def _markdown(header: list[str], rows: list[list[str]]) -> str:
    return "".join(f"| {' | '.join(row)} |\n" for row in (header, ["---"] * len(header), *rows))


def _cell(outcomes: list[SeedOutcome]) -> str:
    """The longest gap in seconds and the most terms."""
    if not outcomes or any(outcome.violation for outcome in outcomes):
        return "**failed**" if outcomes else "–"
    gap_ms, terms = (max(outcome.counts[name] for outcome in outcomes) for name in ("gap_ms", "terms"))
    return f"{gap_ms / 1000:.1f} / {terms}"


def _unfinished_jobs(outcomes: Outcomes) -> str:
    """The activities whose job waited or was cancelled in any run."""
    jobs = (
        f"`{case.activity}`" + (" (cancelled)" if situation == CANCELLED else "")
        for case, outcome in outcomes.items()
        for situation in (WAITS, CANCELLED)
        if situation in outcome.situations
    )
    return ", ".join(dict.fromkeys(jobs)) or "–"


def _of_fault(outcomes: Outcomes, name: str) -> Outcomes:
    return {case: one for case, one in outcomes.items() if any(fault.name == name for fault in case.faults)}


def matrix_table(outcomes: Outcomes) -> str:
    """Return a row for each fault, with its worst results in any activity."""
    rows = []
    for name in FAULTS:
        if found := _of_fault(outcomes, name):
            cells = (
                [one for case, one in found.items() if (case.activity == DAX) == is_dax] for is_dax in (False, True)
            )
            rows.append([f"`{name}`", *map(_cell, cells), _unfinished_jobs(found)])
    return _markdown(["Fault", "Partitions", "DAX", "Jobs that may wait"], rows)


def pairs_table(outcomes: Outcomes) -> str:
    """Return the worst results of the pairs without and with a slow part."""
    rows = [
        [title, _cell([outcome for case, outcome in outcomes.items() if case.is_slow == is_slow])]
        for title, is_slow in (("Without a slow part", False), ("With a slow part", True))
    ]
    return _markdown(["Two faults", "Worst result"], rows)


def with_table(page: str, table: str) -> str:
    """Replace the page's table that has the same first column as `table`."""
    start = re.escape(table[: table.index(" |") + 2])
    return re.sub(rf"^{start}.*\n(\|.*\n)*", lambda _: table, page, count=1, flags=re.MULTILINE)
