"""Builds the report's charts as JSON for plotly.js. Pure.

Time series share one time axis, with the faults shaded in every row. Colours suit colour-blind readers and both light
and dark backgrounds. Names are escaped, because Plotly interprets HTML tags.
"""

from collections import defaultdict
from collections.abc import Sequence
from html import escape
from itertools import cycle
from typing import Any

from chaos.report.titles import title_of
from chaos.result import Gap, RunResult, Sample
from testbed.reports.charts import Figure, Trace, bars, dots, logarithmic, single
from testbed.reports.timeline import COLORS, RATE_HOVER, Lanes, Timeline, lane_bars, rate_and_latency

# The Okabe-Ito palette without black and yellow, which vanish on a dark or light background.
KIND_COLORS = {"write": "#0072B2", "read": "#E69F00", "eventual": "#009E73", "hot": "#CC3311"}
OTHER_KIND_COLORS = ("#56B4E9", "#999999", "#CC79A7")
FAILED_COLOR, SPLIT_COLOR = "#8A8F98", "#009988"
ERROR_COLORS = {"refused": FAILED_COLOR, "unknown": "#D55E00", "not sent": "#882255", "throttled": "#DDAA33"}
# The minimum length of a move's bar, so that short moves stay visible.
_MOVE_S_MIN = 0.1


def kind_colors(rows: Sequence[Sample | Gap]) -> dict[str, str]:
    """Return the colour of each kind of operation in `rows`, in the order of KIND_COLORS and then by name."""
    kinds = {row.kind for row in rows}
    others = zip(sorted(kinds - KIND_COLORS.keys()), cycle(OTHER_KIND_COLORS))
    return {kind: color for kind, color in KIND_COLORS.items() if kind in kinds} | dict(others)


def timeline_of(result: RunResult) -> Timeline:
    return Timeline(time_span(result), result.faults + result.observed_faults, result.leaders, result.node_zones)


def timeline(result: RunResult) -> Figure:
    """Build the chart of throughput, latency, errors, leaders and moves over time."""
    traces = _errors(result.samples)
    for kind, color in kind_colors(result.samples).items():
        own = [sample for sample in result.samples if sample.kind == kind]
        # A load test has a sample for each of its seconds, and stops before the run does.
        until_s = own[-1].at_s + own[-1].width_s if kind == "load" else result.seconds
        traces += rate_and_latency(title_of(kind), color, _points(own, until_s))
    lanes = []
    if moved := {move.partition for move in result.moves}:
        lanes.append(Lanes("replica moves, in the colour of the destination", moved, [_moves(result)]))
    figure = timeline_of(result).figure(traces, ["unsuccessful requests per second"], lanes)
    figure["layout"]["shapes"] += _split_lines(result)
    return figure


def _points(samples: Sequence[Sample], until_s: float) -> list[tuple[float | None, ...]]:
    """Return a point for every interval, with zeros for those that have no sample because no request ended.

    An interval that the load did not fill has no rate, which would look like the start of an outage.
    """
    first_s, width_s = min(sample.at_s for sample in samples), samples[0].width_s
    known = {
        round((sample.at_s - first_s) / width_s): (sample.ok / width_s, sample.p50_ms, sample.p99_ms, sample.max_ms)
        for sample in samples
    }
    filled = int(round((until_s - first_s) / width_s, 2))
    points: list[tuple[float | None, ...]] = []
    for step in range(max(max(known) + 1, filled)):
        rate, *latencies = known.get(step, (0, 0, 0, 0))
        points.append((round(first_s + (step + 0.5) * width_s, 3), rate if step < filled else None, *latencies))
    return points


def time_span(result: RunResult) -> tuple[float, float]:
    starts = [0.0, *(sample.at_s for sample in result.samples), *(fault.began_s for fault in result.faults)]
    ends = [
        result.seconds,
        *(sample.at_s + sample.width_s for sample in result.samples),
        *(fault.ended_s for fault in result.faults),
        *(move.ended_s for move in result.moves),
    ]
    return min(starts), max(ends)


def _split_lines(result: RunResult) -> list[dict[str, Any]]:
    across = {"type": "line", "xref": "x", "yref": "paper", "y0": 0, "y1": 1}
    style = {"color": SPLIT_COLOR, "width": 2, "dash": "dash"}
    return [across | {"x0": split.at_s, "x1": split.at_s, "line": style} for split in result.splits]


def _errors(samples: Sequence[Sample]) -> list[Trace]:
    """Return stacked bars of the refused, unknown, unsent and throttled operations, summed over all kinds."""
    # Bars stack only at equal positions, so a wider sample is spread over the narrowest intervals.
    width_s = min((sample.width_s for sample in samples), default=1.0)
    traces = []
    for column, (name, color) in enumerate(ERROR_COLORS.items()):
        rates: dict[int, float] = defaultdict(float)
        for sample in samples:
            count = (sample.failed - sample.throttled, sample.unknown, sample.not_sent, sample.throttled)[column]
            for step in range(round(sample.width_s / width_s)):
                rates[round(sample.at_s / width_s) + step] += count / sample.width_s
        x = [(step + 0.5) * width_s for step in rates]
        traces.append(bars(name, x, list(rates.values()), RATE_HOVER, color) | {"yaxis": "y3", "width": width_s})
    return traces


def _moves(result: RunResult) -> Trace:
    """A bar for each move, in the lane of its partition."""
    colors, moves = timeline_of(result).node_colors, result.moves
    routes = [f"{move.source} → {move.destination}" for move in moves]
    periods = [
        (move.partition, move.began_s, max(move.ended_s, move.began_s + _MOVE_S_MIN), f"{route}, {move.outcome}")
        for move, route in zip(moves, routes, strict=True)
    ]
    trace = lane_bars("move", periods, [colors.get(move.destination, FAILED_COLOR) for move in moves])
    return trace | {"text": list(map(escape, routes)), "textposition": "inside"}


def staleness(result: RunResult) -> Figure | None:
    """Build the histogram of the age of stale reads, by client AZ. Return None if no read was stale."""
    if not any(row.stale for row in result.staleness):
        return None
    traces = []
    for row, color in zip(result.staleness, cycle(COLORS)):
        ages = bucket_names([bound for bound, _ in row.histogram])
        traces.append(bars(row.az, ages, [count for _, count in row.histogram], "%{y} reads, %{x}", color))
    return single(traces, ("time since the value was overwritten", "stale reads"), {"type": "category"}, {})


def bucket_names(bounds: Sequence[float]) -> list[str]:
    """Return labels such as `2-5 ms` for histogram buckets. A bound of -1 marks the last, unbounded bucket."""
    names, before = [], 0.0
    for bound in bounds:
        names.append(f"over {before:g} ms" if bound < 0 else f"{before:g}-{bound:g} ms")
        before = bound
    return names


def gaps(result: RunResult) -> Figure | None:
    """Build the chart of each fault's gaps, with one dot per partition and kind. Return None if there are none."""
    if not result.gaps:
        return None
    colors = kind_colors(result.gaps)
    traces = []
    for place, (kind, color) in enumerate(colors.items()):
        for led, symbol, size in ((True, "diamond", 9), (False, "circle-open", 6)):
            own = [gap for gap in result.gaps if gap.kind == kind and gap.led_by_victim == led]
            x = [gap.fault + 1 + 0.12 * (place - (len(colors) - 1) / 2) for gap in own]
            y, hover = [max(gap.ms, 0.1) for gap in own], "%{y:.0f} ms, fault %{x:.0f}, partition %{customdata}"
            trace = dots(title_of(kind), x, y, hover, color=color, size=size, symbol=symbol, opacity=0.85)
            traces.append(trace | {"customdata": [gap.partition for gap in own]})
    numbers = {"tick0": 1, "dtick": max(1, len(result.faults) // 12), "range": [0.5, len(result.faults) + 0.5]}
    return single(traces, ("fault number", "ms"), numbers, logarithmic(traces, "y"))
