"""Renders a run's result as a self-contained HTML page.

Text from the result is always escaped. Everything that a chart shows also appears in text or in a table.
"""

from typing import Any

from chaos.report import application, figures, regions
from chaos.report.titles import error_title, limit_text, title_of
from chaos.result import APPLICATION, Gap, RunResult
from chaos.splits import AROUND_S
from load.result import latency_text
from runtime.plurals import listed
from testbed.histories.percentiles import percentile
from testbed.reports.page import draw
from testbed.reports.timeline import COLORS

EVENTS_SHOWN_MAX = 2000
HEADLINES = {
    "passed": "PASSED",
    "slow": "CORRECT BUT SLOW",
    "undecided": "UNDECIDED",
    "failed": "FAILED",
    "application-failed": "APPLICATION FAILED",
}


def render(result: RunResult) -> str:
    """Return the HTML of the report."""
    charts = {"timeline": figures.timeline(result)} if result.samples or result.leaders else {}
    for name, make in (("staleness", figures.staleness), ("gaps", figures.gaps), ("regions", regions.lag_chart)):
        if (figure := make(result)) is not None:
            charts[name] = figure
    return draw(
        "chaos.report",
        charts,
        result=result,
        status=status_of(result),
        headline=HEADLINES[status_of(result)],
        summary=summary(result),
        application=application,
        kind_colors=figures.kind_colors(result.samples),
        gap_colors=figures.kind_colors(result.gaps),
        timeline=figures.timeline_of(result),
        zone_colors={row.az: COLORS[number % len(COLORS)] for number, row in enumerate(result.staleness)},
        error_colors=figures.ERROR_COLORS,
        split_color=figures.SPLIT_COLOR,
        around_s=f"{AROUND_S:g}",
        gap_rows=gap_rows(result.gaps),
        region_colors=regions.region_colors(result),
        lag_rows=regions.lag_rows(result),
        gap_text=longest_gap_text(result),
        error_title=error_title,
        title_of=title_of,
        limit_text=limit_text,
        latency_text=latency_text,
        events=result.events[:EVENTS_SHOWN_MAX],
        events_left=max(0, len(result.events) - EVENTS_SHOWN_MAX),
        seconds_text=_seconds,
    )


def status_of(result: RunResult) -> str:
    """Return a key of HEADLINES. `slow` is correct, but over a time limit. An aborted run counts as failed."""
    if result.broke or result.correctness == "failed":
        return "failed"
    if result.application_verdict == "failed":
        return "application-failed"
    return "slow" if result.correctness == "passed" and result.timing == "missed" else result.correctness


def application_summary(result: RunResult) -> tuple[str, str]:
    """Return the application's verdict and its explanation."""
    exits = [": ".join(one.violations) or one.detail for one in result.verdicts if one.name == APPLICATION]
    warnings = application.warnings(result.application) if result.application else []
    return result.application_verdict or "", "; ".join([*(exits or ["the run ended before it did"]), *warnings])


def summary(result: RunResult) -> list[tuple[str, str, str]]:
    """Return (subject, verdict, explanation) for the application, correctness, timing and an overloaded machine."""
    names = [one.name for one in result.cluster_verdicts if not one.held]
    names += [] if result.broke else result.missed("correctness")
    checks = [f"see “{title_of(name)}”" for name in names] + (["the run ended early"] if result.broke else [])
    if result.missed("effect") and not result.broke:
        checks.append(f"the faults had too little effect ({', '.join(map(title_of, result.missed('effect')))})")
    limits = result.missed("timing") if result.timing == "missed" else []
    lines: list[tuple[str, str, str]] = [
        ("correctness", result.correctness, ", ".join(checks)),
        ("timing", result.timing, ", ".join(f"see “{title_of(name)}”" for name in limits)),
    ]
    if result.application_verdict:
        lines.insert(0, (APPLICATION, *application_summary(result)))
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
        times = {"p50": percentile(own, 0.5), "p99": percentile(own, 0.99), "max": own[-1]}
        rows.append({"kind": kind, "led": led, "count": len(own), **times})
    return rows


def longest_gap_text(result: RunResult) -> str | None:
    """Describe the longest gap and the faults that were active during it, if the result says when it began."""
    gap = result.longest_gap
    if gap is None or gap.began_s is None:
        return None
    ended_s = gap.began_s + gap.ms / 1000
    faults = [result.faults[other.fault] for other in result.gaps if (other.began_s, other.ms) == (gap.began_s, gap.ms)]
    faults += [fault for fault in result.observed_faults if fault.began_s < ended_s and gap.began_s < fault.ended_s]
    when = [f"{'after' if fault.ended_s < gap.began_s else 'during'} “{fault.name} {fault.victim}”" for fault in faults]
    return (
        f"No {title_of(gap.kind)} probe of partition {gap.partition} succeeded for {gap.ms:,.0f} ms, "
        f"from {gap.began_s:.2f} s to {ended_s:.2f} s, {listed(list(dict.fromkeys(when)))}."
    )


def _seconds(value: float) -> str:
    return f"{value:.1f}" if abs(value) < 100 else f"{value:.0f}"
