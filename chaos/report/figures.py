"""Builds the report's charts as JSON for plotly.js. Pure.

Time series share one time axis, with the faults shaded in every row. Colours suit colour-blind readers and both light
and dark backgrounds. Names are escaped, because Plotly interprets HTML tags.
"""

from __future__ import annotations

from collections.abc import Sequence
from html import escape
from typing import Any

from chaos.result import LeaderChange, RunResult, Sample
from testbed.reports.charts import Figure, Trace, line, logarithmic, stacked

# The Okabe-Ito palette without black and yellow, which vanish on a dark or light background. Nodes and AZs use Tol's
# muted palette, so that they are not confused with kinds of operations.
KIND_COLORS = {"write": "#0072B2", "read": "#E69F00", "eventual": "#009E73", "hot": "#CC3311"}
OTHER_KIND_COLORS = ("#56B4E9", "#999999", "#CC79A7")
COLORS = ("#88CCEE", "#AA4499", "#999933", "#CC6677", "#44AA99", "#6A6ACD", "#DDCC77", "#882255")
FAILED_COLOR, UNKNOWN_COLOR, NOT_SENT_COLOR = "#8A8F98", "#D55E00", "#882255"
THROTTLED_COLOR, SPLIT_COLOR = "#DDAA33", "#009988"
FAULT_FILL, FAULT_LINE = "rgba(213, 94, 0, 0.14)", "rgba(213, 94, 0, 0.65)"
# Overlapping fault labels are stacked, up to this many lines.
FAULT_LABEL_LINES_MAX = 4
_LABEL_LINE_PX = 15
# The fraction of the chart's width that one letter takes, on a 640-pixel screen and on a phone.
LABEL_LETTER_SHARE, NARROW_LABEL_LETTER_SHARE = 0.013, 0.026
_THROUGHPUT_PX, _LATENCY_PX, _ERRORS_PX, _LANE_PX = 150, 190, 90, 26
# The minimum length of a move's bar, so that short moves stay visible.
_MOVE_S_MIN = 0.1


def kind_color(kind: str, kinds: Sequence[str]) -> str:
    return KIND_COLORS.get(kind) or OTHER_KIND_COLORS[sorted(kinds).index(kind) % len(OTHER_KIND_COLORS)]


def node_colors(result: RunResult) -> dict[str, str]:
    names = sorted({*result.node_zones, *(change.leader for change in result.leaders if change.leader)})
    return {name: COLORS[number % len(COLORS)] for number, name in enumerate(names)}


def timeline(result: RunResult) -> Figure:
    """Build the chart of throughput, latency, errors, leaders and moves over time."""
    partitions = sorted({change.partition for change in result.leaders})
    traces = [*_throughput(result.samples), *_latency(result.samples), *_errors(result.samples), *_lanes(result)]
    rows = {
        "operations per second": _THROUGHPUT_PX,
        "latency, ms (p99 solid, p50 dotted, max •)": _LATENCY_PX,
        "unsuccessful requests per second": _ERRORS_PX,
        "leader of each partition": max(2, len(partitions)) * _LANE_PX,
    }
    moved = sorted({move.partition for move in result.moves})
    if moved:
        rows["replica moves, in the colour of the destination"] = max(2, len(moved)) * _LANE_PX
    layout = stacked(rows, time_span(result))
    layout["shapes"] = fault_shades(result) + _split_lines(result)
    layout["yaxis2"] |= logarithmic(traces, "y2")
    lanes = {"type": "category", "autorange": "reversed", "showgrid": False}
    layout["yaxis4"] |= lanes | {"categoryarray": [_lane(partition) for partition in partitions]}
    if moved:
        traces.append(_moves(result))
        layout["yaxis5"] |= lanes | {"categoryarray": [_lane(partition) for partition in moved]}
    labels, lines = _fault_labels(result, LABEL_LETTER_SHARE)
    narrow_labels, narrow_lines = _fault_labels(result, NARROW_LABEL_LETTER_SHARE)
    # The page applies this on a narrow screen.
    layout["meta"] = {"narrow": {"annotations": layout["annotations"] + narrow_labels}}
    layout["annotations"] += labels
    extra_px = _LABEL_LINE_PX * (max(lines, narrow_lines) - 1)
    layout["height"] += extra_px
    layout["margin"]["t"] += extra_px
    return {"data": traces, "layout": layout}


def time_span(result: RunResult) -> tuple[float, float]:
    starts = [0.0, *(sample.at_s for sample in result.samples), *(fault.began_s for fault in result.faults)]
    ends = [
        result.seconds,
        *(sample.at_s + sample.width_s for sample in result.samples),
        *(fault.ended_s for fault in result.faults),
        *(move.ended_s for move in result.moves),
    ]
    return min(starts), max(ends)


def fault_shades(result: RunResult) -> list[dict[str, Any]]:
    return [
        {
            "type": "rect",
            "xref": "x",
            "yref": "paper",
            "x0": fault.began_s,
            "x1": max(fault.ended_s, fault.began_s),
            "y0": 0,
            "y1": 1,
            "fillcolor": FAULT_FILL,
            "line": {"color": FAULT_LINE, "width": 1},
            "layer": "below",
        }
        for fault in result.faults
    ]


def _split_lines(result: RunResult) -> list[dict[str, Any]]:
    across = {"type": "line", "xref": "x", "yref": "paper", "y0": 0, "y1": 1}
    style = {"color": SPLIT_COLOR, "width": 2, "dash": "dash"}
    return [across | {"x0": split.at_s, "x1": split.at_s, "line": style} for split in result.splits]


def _fault_labels(result: RunResult, letter_share: float) -> tuple[list[dict[str, Any]], int]:
    """Return the fault labels above the charts, in the longest form that fits, and the number of lines they take."""
    numbered = list(enumerate(result.faults, start=1))
    forms = (
        [f"{number} {fault.name} {fault.victim}" for number, fault in numbered],
        [f"{number} {fault.name}" for number, fault in numbered],
        [f"{number}" for number, _ in numbered],
    )
    placed: list[tuple[str, float, int]] = []
    for names in forms:
        placed = _place_labels(names, [fault.began_s for fault in result.faults], time_span(result), letter_share)
        if len(placed) == len(names):
            break
    labels = [
        {
            "text": escape(name),
            "xref": "x",
            "yref": "paper",
            "x": at_s,
            "y": 1,
            "xanchor": "left",
            "yanchor": "bottom",
            "yshift": 18 + _LABEL_LINE_PX * above,
            "showarrow": False,
            "font": {"size": 12, "color": "#D55E00"},
        }
        for name, at_s, above in placed
    ]
    return labels, 1 + max((above for _, _, above in placed), default=0)


def _place_labels(
    names: Sequence[str], begins_s: Sequence[float], span_s: tuple[float, float], letter_share: float
) -> list[tuple[str, float, int]]:
    """Return (name, start time, line) for each label, with lines counted upwards. Drop labels that do not fit."""
    start, end = span_s
    letter_s = letter_share * (end - start)
    free_s = [start] * FAULT_LABEL_LINES_MAX
    found = []
    for name, began_s in zip(names, begins_s, strict=True):
        length_s = (len(name) + 1) * letter_s
        # Shift a label left if it would extend beyond the chart.
        at_s = max(start, min(began_s, end - length_s))
        above = next((above for above, free in enumerate(free_s) if free <= at_s), None)
        if above is not None:
            free_s[above] = at_s + length_s
            found.append((name, at_s, above))
    return found


def kinds_of(samples: Sequence[Sample]) -> list[str]:
    """Return the kinds of operations in the samples, in the order of KIND_COLORS and then by name."""
    known = list(KIND_COLORS)
    return sorted(
        {sample.kind for sample in samples}, key=lambda kind: (known.index(kind) if kind in known else len(known), kind)
    )


def _of_kind(samples: Sequence[Sample], kind: str) -> list[Sample]:
    return sorted((sample for sample in samples if sample.kind == kind), key=lambda sample: sample.at_s)


def _middle(sample: Sample) -> float:
    return round(sample.at_s + sample.width_s / 2, 3)


def _throughput(samples: Sequence[Sample]) -> list[Trace]:
    kinds = kinds_of(samples)
    traces = []
    for kind in kinds:
        own = _of_kind(samples, kind)
        traces.append(
            line(kind, [_middle(one) for one in own], [one.ok / one.width_s for one in own], kind_color(kind, kinds))
            | {"yaxis": "y", "hovertemplate": f"{escape(kind)}: %{{y:.0f}}/s at %{{x:.2f}} s<extra></extra>"}
        )
    return traces


def _latency(samples: Sequence[Sample]) -> list[Trace]:
    kinds = kinds_of(samples)
    traces: list[Trace] = []
    for kind in kinds:
        own, color = _of_kind(samples, kind), kind_color(kind, kinds)
        x = [_middle(one) for one in own]
        for figure, style in (("p99", {}), ("p50", {"dash": "dot", "width": 1.2})):
            # Leave a gap in the line where nothing succeeded, instead of plotting a latency of zero.
            y = [getattr(one, f"{figure}_ms") or None for one in own]
            hover = f"{escape(kind)} {figure}: %{{y}} ms at %{{x:.2f}} s<extra></extra>"
            traces.append(line(f"{kind} {figure}", x, y, color, **style) | {"yaxis": "y2", "hovertemplate": hover})
        traces.append(
            {
                "type": "scatter",
                "mode": "markers",
                "name": escape(f"{kind} max"),
                "x": x,
                "y": [one.max_ms or None for one in own],
                "yaxis": "y2",
                "marker": {"color": color, "size": 3, "opacity": 0.55},
                "hovertemplate": f"{escape(kind)} slowest: %{{y}} ms at %{{x:.2f}} s<extra></extra>",
            }
        )
    return traces


def _errors(samples: Sequence[Sample]) -> list[Trace]:
    """Return stacked bars of the refused, unknown, unsent and throttled operations, summed over all kinds."""
    slices: dict[float, tuple[float, int, int, int, int]] = {}
    for one in samples:
        width, failed, unknown, not_sent, throttled = slices.get(one.at_s, (one.width_s, 0, 0, 0, 0))
        failed += one.failed - one.throttled
        slices[one.at_s] = (width, failed, unknown + one.unknown, not_sent + one.not_sent, throttled + one.throttled)
    ordered = sorted(slices.items())
    traces = []
    bars = [("refused", FAILED_COLOR), ("unknown", UNKNOWN_COLOR), ("not sent", NOT_SENT_COLOR)]
    if any(one.throttled for one in samples):
        bars.append(("throttled", THROTTLED_COLOR))
    for column, (name, color) in enumerate(bars, start=1):
        traces.append(
            {
                "type": "bar",
                "name": name,
                "x": [round(at + values[0] / 2, 3) for at, values in ordered],
                "y": [values[column] / values[0] for _, values in ordered],
                "width": [values[0] for _, values in ordered],
                "yaxis": "y3",
                "marker": {"color": color, "line": {"width": 0}},
                "hovertemplate": f"{name}: %{{y:.0f}}/s at %{{x:.2f}} s<extra></extra>",
            }
        )
    return traces


def _lane(partition: int) -> str:
    return "catalog" if partition == 0 else f"p{partition}"


def leader_periods(result: RunResult) -> list[tuple[LeaderChange, float]]:
    """Pair each leader change with the time of its partition's next change, or with the end of the chart."""
    _, end = time_span(result)
    following: dict[int, float] = {}
    found = []
    for change in sorted(result.leaders, key=lambda one: one.at_s, reverse=True):
        found.append((change, following.get(change.partition, end)))
        following[change.partition] = change.at_s
    return found[::-1]


def _lanes(result: RunResult) -> list[Trace]:
    """Return one trace per node, with a bar for each period in which it led a partition."""
    start, _ = time_span(result)
    traces = []
    for node, color in node_colors(result).items():
        own = [(change, until) for change, until in leader_periods(result) if change.leader == node and until > start]
        zone = result.node_zones.get(node, "")
        traces.append(
            {
                "type": "bar",
                "orientation": "h",
                "name": escape(node),
                "base": [max(change.at_s, start) for change, _ in own],
                "x": [round(until - max(change.at_s, start), 3) for change, until in own],
                "y": [_lane(change.partition) for change, _ in own],
                "yaxis": "y4",
                "width": 0.72,
                "marker": {"color": color, "line": {"width": 1, "color": "rgba(255,255,255,0.7)"}},
                "customdata": [[change.term, round(change.at_s, 2)] for change, _ in own],
                "hovertemplate": f"{escape(node)} ({escape(zone)}) leads %{{y}} from %{{customdata[1]}} s, "
                "term %{customdata[0]}<extra></extra>",
            }
        )
    return traces


def _moves(result: RunResult) -> Trace:
    """A bar for each move, in the lane of its partition."""
    colors, moves = node_colors(result), result.moves
    return {
        "type": "bar",
        "orientation": "h",
        "name": "moves",
        "base": [move.began_s for move in moves],
        "x": [max(_MOVE_S_MIN, round(move.ended_s - move.began_s, 3)) for move in moves],
        "y": [_lane(move.partition) for move in moves],
        "yaxis": "y5",
        "width": 0.72,
        "marker": {"color": [colors.get(move.destination, FAILED_COLOR) for move in moves], "line": {"width": 0}},
        "text": [escape(f"{move.source} → {move.destination}") for move in moves],
        "textposition": "inside",
        "customdata": [[round(move.began_s, 2), round(move.ended_s, 2), move.outcome] for move in moves],
        "hovertemplate": "%{y}: %{text} from %{customdata[0]} s to %{customdata[1]} s, %{customdata[2]}<extra></extra>",
    }


def staleness(result: RunResult) -> Figure | None:
    """Build the histogram of the age of stale reads, by client AZ. Return None if no read was stale."""
    if not any(row.stale for row in result.staleness):
        return None
    traces = []
    for number, row in enumerate(result.staleness):
        traces.append(
            {
                "type": "bar",
                "name": escape(row.az),
                "x": bucket_names([bound for bound, _ in row.histogram]),
                "y": [count for _, count in row.histogram],
                "marker": {"color": COLORS[number % len(COLORS)]},
                "hovertemplate": f"{escape(row.az)}: %{{y}} reads, %{{x}}<extra></extra>",
            }
        )
    layout = {
        "height": 260,
        "margin": {"l": 52, "r": 12, "t": 12, "b": 80},
        "showlegend": False,
        "barmode": "group",
        "xaxis": {"type": "category", "tickangle": -40},
        "yaxis": {"rangemode": "tozero", "title": {"text": "reads"}, "fixedrange": True},
    }
    return {"data": traces, "layout": layout}


def bucket_names(bounds: Sequence[float]) -> list[str]:
    """Return labels such as `2-5 ms` for histogram buckets. A bound of -1 marks the last, unbounded bucket."""
    names, before = [], 0.0
    for bound in bounds:
        names.append(f"over {before:g} ms" if bound < 0 else f"{before:g}-{bound:g} ms")
        before = bound
    return names


def gap_kinds(result: RunResult) -> list[str]:
    return sorted({gap.kind for gap in result.gaps}, key=lambda kind: (kind not in KIND_COLORS, kind))


def gaps(result: RunResult) -> Figure | None:
    """Build the chart of each fault's gaps, with one dot per partition and kind. Return None if there are none."""
    if not result.gaps:
        return None
    kinds = gap_kinds(result)
    traces = []
    for kind in kinds:
        for led in (True, False):
            own = [gap for gap in result.gaps if gap.kind == kind and gap.led_by_victim == led]
            whose = "leader affected" if led else "leader not affected"
            traces.append(
                {
                    "type": "scatter",
                    "mode": "markers",
                    "name": escape(f"{kind}, {whose}"),
                    "x": [gap.fault + 1 + 0.12 * (kinds.index(kind) - (len(kinds) - 1) / 2) for gap in own],
                    "y": [max(gap.ms, 0.1) for gap in own],
                    "customdata": [[gap.partition, gap.fault + 1] for gap in own],
                    "marker": {
                        "color": kind_color(kind, kinds),
                        "size": 9 if led else 6,
                        "symbol": "diamond" if led else "circle-open",
                        "opacity": 0.85,
                    },
                    "hovertemplate": f"fault %{{customdata[1]}}, partition %{{customdata[0]}}: {escape(kind)} "
                    f"%{{y:.0f}} ms, {whose}<extra></extra>",
                }
            )
    layout = {
        "height": 280,
        "margin": {"l": 60, "r": 12, "t": 12, "b": 44},
        "showlegend": False,
        "hovermode": "closest",
        "xaxis": {
            "title": {"text": "fault"},
            "tick0": 1,
            "dtick": max(1, len(result.faults) // 12),
            "zeroline": False,
            "range": [0.5, max(gap.fault for gap in result.gaps) + 1.5],
        },
        "yaxis": logarithmic(traces, "y") | {"title": {"text": "ms"}, "fixedrange": True},
    }
    return {"data": traces, "layout": layout}
