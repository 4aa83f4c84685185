"""Renders load results as self-contained HTML pages.

Invariant: whatever a chart shows also appears in a table.
"""

from load.compare import Comparison
from load.report import figures
from load.result import ALL, NOT_SENT, LoadResult, error_rows, latency_text
from testbed.reports.page import draw


def render(result: LoadResult) -> str:
    """Render the HTML report of one run."""
    measured = result.all.done > 0
    charts = {"timeline": figures.timeline(result), "curves": figures.latency_curves(result)} if measured else {}
    if result.contention:
        charts["contention"] = figures.contention(result)
    kinds = [one.kind for one in result.totals if one.kind not in (ALL, NOT_SENT)]
    return draw(
        "load.report",
        charts,
        result=result,
        status=status_of(result),
        colors={kind: figures.kind_color(kind) for kind in kinds},
        errors=error_rows(result.totals),
        latency_text=latency_text,
    )


def render_comparison(first: LoadResult, second: LoadResult, found: Comparison) -> str:
    charts = {"rates": figures.rates_of_two(first, second), "curves": figures.curves_of_two(first, second)}
    kinds = dict.fromkeys(one.kind for one in found.differences if one.kind != ALL)
    colors = {kind: figures.kind_color(kind) for kind in kinds}
    return draw("load.report", charts, template="comparison.html.j2", runs=(first, second), found=found, colors=colors)


def status_of(result: LoadResult) -> str:
    """Return the status for the report's banner: passed, failed, undecided, or measured if nothing was verified."""
    if result.verification is not None and not result.verification.held:
        return "failed" if result.verification.is_violated else "undecided"
    if result.interrupted or not result.all.done:
        return "undecided"
    return "passed" if result.verification is not None else "measured"
