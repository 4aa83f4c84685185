"""Renders a run's result as a self-contained HTML page.

Text from the result is always escaped. Everything that a chart shows also appears in text or in a table.
"""

from __future__ import annotations

from typing import Any

from chaos.report import figures, regions
from chaos.result import Gap, RunResult
from chaos.splits import AROUND_S
from testbed.histories.percentiles import percentile
from testbed.reports.page import draw

EVENTS_SHOWN_MAX = 2000
HEADLINES = {"passed": "PASSED", "slow": "CORRECT BUT SLOW", "undecided": "UNDECIDED", "failed": "FAILED"}


def render(result: RunResult) -> str:
    """Return the HTML of the report."""
    charts = {"timeline": figures.timeline(result)} if result.samples or result.leaders else {}
    for name, make in (("staleness", figures.staleness), ("gaps", figures.gaps), ("regions", regions.lag_chart)):
        if (figure := make(result)) is not None:
            charts[name] = figure
    kinds = figures.kinds_of(result.samples)
    return draw(
        "chaos.report",
        charts,
        result=result,
        status=status_of(result),
        headline=HEADLINES[status_of(result)],
        summary=summary(result),
        kind_colors={kind: figures.kind_color(kind, kinds) for kind in kinds},
        gap_colors={kind: figures.kind_color(kind, figures.gap_kinds(result)) for kind in figures.gap_kinds(result)},
        node_colors=figures.node_colors(result),
        zone_colors={
            row.az: figures.COLORS[number % len(figures.COLORS)] for number, row in enumerate(result.staleness)
        },
        failed_color=figures.FAILED_COLOR,
        not_sent_color=figures.NOT_SENT_COLOR,
        unknown_color=figures.UNKNOWN_COLOR,
        throttled_color=figures.THROTTLED_COLOR,
        split_color=figures.SPLIT_COLOR,
        around_s=f"{AROUND_S:g}",
        gap_rows=gap_rows(result.gaps),
        region_colors=regions.region_colors(result),
        lag_rows=regions.lag_rows(result),
        elections=len(_elections(result)),
        events=result.events[:EVENTS_SHOWN_MAX],
        events_left=max(0, len(result.events) - EVENTS_SHOWN_MAX),
        seconds_text=_seconds,
    )


def status_of(result: RunResult) -> str:
    """Return passed, slow (correct, but over a time limit), undecided or failed. An aborted run counts as failed."""
    if result.broke:
        return "failed"
    return "slow" if result.correctness == "passed" and result.timing == "missed" else result.correctness


def summary(result: RunResult) -> list[tuple[str, str, str]]:
    """Return (subject, verdict, explanation) for correctness, for timing and, if overloaded, for the machine."""
    checks = [one.name for one in result.verdicts if not one.held]
    checks += ["the run ended early"] if result.broke else result.missed("correctness")
    if result.missed("effect") and not result.broke:
        checks.append(f"the faults had too little effect ({', '.join(result.missed('effect'))})")
    limits = result.missed("timing") if result.timing == "missed" else []
    lines: list[tuple[str, str, str]] = [
        ("correctness", result.correctness, ", ".join(checks)),
        ("timing", result.timing, ", ".join(limits)),
    ]
    if result.machine_load is not None and result.machine_load.overloaded:
        advice = ". Repeat the run on an idle or larger machine before you trust its timing" if limits else ""
        lines.append(("machine", "overloaded", f"{result.machine_load}{advice}"))
    return lines


def gap_rows(gaps: tuple[Gap, ...]) -> list[dict[str, Any]]:
    """Return the count, p50, p99 and maximum of the gaps, grouped by kind and by whether the fault hit the leader."""
    groups: dict[tuple[str, bool], list[float]] = {}
    for gap in gaps:
        groups.setdefault((gap.kind, gap.led_by_victim), []).append(gap.ms)
    rows = []
    for (kind, led), own in sorted(groups.items(), key=lambda one: (one[0][0], not one[0][1])):
        own.sort()
        rows.append(
            {
                "kind": kind,
                "led": led,
                "count": len(own),
                "p50": percentile(own, 0.5),
                "p99": percentile(own, 0.99),
                "max": own[-1],
            }
        )
    return rows


def _elections(result: RunResult) -> set[tuple[int, int]]:
    """Return the (partition, term) of each term that began during the run."""
    before: dict[int, int] = {}
    for change in sorted(result.leaders, key=lambda one: one.at_s):
        before.setdefault(change.partition, change.term)
    return {(change.partition, change.term) for change in result.leaders if change.term > before[change.partition]}


def _seconds(value: float) -> str:
    return f"{value:.1f}" if abs(value) < 100 else f"{value:.0f}"
