"""Builds the charts of a load report as plotly.js JSON. No I/O.

Invariants: the colors are distinguishable with color blindness and on light and dark backgrounds. Each kind of
operation has the same color in every chart and every run.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from html import escape

from testbed.load.histogram import Latencies
from testbed.load.result import ALL, NOT_SENT, KindTotal, LoadResult, Second
from testbed.load.workload import Operations
from testbed.reports.charts import Figure, Trace, line, logarithmic, stacked

# The Okabe-Ito palette without black and yellow, plus some of Tol's muted colors.
_COLORS = (
    *("#0072B2", "#E69F00", "#009E73", "#CC79A7", "#56B4E9", "#D55E00", "#999999", "#882255"),
    *("#999933", "#6A6ACD"),
)
KIND_COLORS = dict(zip(Operations.model_fields, _COLORS, strict=True))
OTHER_COLOR = "#8A8F98"
# In a comparison, the first run has a dashed line.
RUN_COLOR, FIRST_STYLE = "#0072B2", {"dash": "dash"}
WARMUP_FILL = "rgba(138, 143, 152, 0.16)"
_RATE_PX, _LATENCY_PX, _ERRORS_PX = 190, 220, 90
# The rows of bars in the timeline.
_COUNTS: dict[str, Callable[[Second], int]] = {
    "errors": lambda one: one.failed - one.throttled,
    "throttled operations": lambda one: one.throttled,
    "throttled and retried attempts": lambda one: one.retried,
}
# Each quantile halves the remaining tail, so the points are evenly spaced on the logarithmic axis.
CURVE_SHARES = tuple(1 - 0.5**halvings for halvings in range(1, 18))
TICKS = {"50 %": 2, "90 %": 10, "99 %": 100, "99.9 %": 1000, "99.99 %": 10_000, "99.999 %": 100_000}


def kind_color(kind: str) -> str:
    return KIND_COLORS.get(kind, OTHER_COLOR)


def timeline(result: LoadResult) -> Figure:
    """Chart the rate, latency, errors and throttling of each kind of operation on a shared time axis."""
    traces: list[Trace] = []
    kinds = sorted({one.kind for one in result.series} - {ALL, NOT_SENT})
    # Omit an incomplete last second, which would look like a drop in throughput.
    series = [one for one in result.series if one.second + 1 <= result.seconds]
    by_kind = {kind: [one for one in series if one.kind == kind] for kind in kinds}
    for kind, own in by_kind.items():
        traces += _of_kind(kind, own)
    rows = {"operations per second": _RATE_PX, "latency, ms (p99 solid, p50 dotted)": _LATENCY_PX}
    for what, count in _COUNTS.items():
        axis = f"y{len(rows) + 1}"
        if bars := [_bars(kind, own, what, axis) for kind, own in by_kind.items() if any(map(count, own))]:
            traces += bars
            rows[f"{what} per second"] = _ERRORS_PX
    first = min((one.second for one in series), default=0)
    layout = stacked(rows, (first, max(result.seconds, 1.0)))
    layout["yaxis2"] |= logarithmic(traces, "y2")
    if first < 0:
        layout["shapes"] = [
            {
                "type": "rect",
                "xref": "x",
                "yref": "paper",
                "x0": first,
                "x1": 0,
                "y0": 0,
                "y1": 1,
                "fillcolor": WARMUP_FILL,
                "line": {"width": 0},
                "layer": "below",
            }
        ]
    return {"data": traces, "layout": layout}


def _of_kind(kind: str, own: Sequence[Second]) -> list[Trace]:
    x, color, name = [one.second + 0.5 for one in own], kind_color(kind), escape(kind)
    rate = line(kind, x, [one.done for one in own], color) | {
        "yaxis": "y",
        "hovertemplate": f"{name}: %{{y}}/s<extra></extra>",
    }
    traces = [rate]
    for figure, style in (("p99", {}), ("p50", {"dash": "dot", "width": 1.2})):
        # If no operation succeeded in a second, leave a gap instead of plotting zero.
        y = [getattr(one, f"{figure}_ms") or None for one in own]
        hover = f"{name} {figure}: %{{y}} ms at %{{x}} s<extra></extra>"
        traces.append(line(f"{kind} {figure}", x, y, color, **style) | {"yaxis": "y2", "hovertemplate": hover})
    return traces


def _bars(kind: str, own: Sequence[Second], what: str, axis: str) -> Trace:
    return {
        "type": "bar",
        "name": escape(kind),
        "x": [one.second + 0.5 for one in own],
        "y": [_COUNTS[what](one) for one in own],
        "yaxis": axis,
        "marker": {"color": kind_color(kind), "line": {"width": 0}},
        "hovertemplate": f"{escape(kind)}: %{{y}} {what} at %{{x}} s<extra></extra>",
    }


def curves(named: Sequence[tuple[str, str, KindTotal, Mapping[str, str]]]) -> Figure:
    """Chart latency by percentile, with one curve for each (name, color, total, line style)."""
    traces = []
    for name, color, total, style in named:
        if not total.histogram:
            continue
        # Omit percentiles that are finer than the number of operations can resolve.
        shares = [share for share in CURVE_SHARES if (1 - share) * total.done >= 1] or [CURVE_SHARES[0]]
        values = Latencies.decode(total.histogram).percentiles_ms(shares)
        trace = line(name, [round(1 / (1 - share)) for share in shares], list(values), color, **style)
        trace["customdata"] = [f"{share:.4%}" for share in shares]
        trace["hovertemplate"] = f"{escape(name)}: %{{customdata}} within %{{y}} ms<extra></extra>"
        traces.append(trace)
    layout = {
        "height": 300,
        "margin": {"l": 52, "r": 12, "t": 12, "b": 48},
        "showlegend": False,
        "hovermode": "closest",
        "xaxis": {
            "type": "log",
            "title": {"text": "percentile"},
            "tickvals": list(TICKS.values()),
            "ticktext": list(TICKS),
            "zeroline": False,
        },
        "yaxis": logarithmic(traces, "y") | {"title": {"text": "ms"}, "fixedrange": True},
    }
    return {"data": traces, "layout": layout}


def latency_curves(result: LoadResult) -> Figure:
    """Chart latency by percentile for each kind of operation in one run."""
    return curves([(one.kind, kind_color(one.kind), one, {}) for one in result.totals if one.kind != ALL])


def contention(result: LoadResult) -> Figure:
    """Chart the cancellation rate of each kind of transaction against the percentage of hot items."""
    traces = []
    for kind in dict.fromkeys(one.kind for one in result.contention):
        own = [one for one in result.contention if one.kind == kind]
        x, y = [100 * one.hot_items for one in own], [round(100 * one.cancelled_share, 2) for one in own]
        trace = line(kind, x, y, kind_color(kind)) | {"mode": "lines+markers"}
        traces.append(trace | {"hovertemplate": f"{escape(kind)}: %{{y}} % cancelled at %{{x}} %<extra></extra>"})
    # Plotly's default ticks on a logarithmic axis would label 0.2 as "2".
    ticks = sorted({100 * one.hot_items for one in result.contention})
    steps = {"type": "log", "tickvals": ticks, "ticktext": [f"{tick:g}" for tick in ticks]}
    layout = {
        "height": 300,
        "margin": {"l": 52, "r": 12, "t": 12, "b": 48},
        "showlegend": False,
        "hovermode": "closest",
        "xaxis": steps | {"title": {"text": "hot items, % of all"}, "zeroline": False},
        "yaxis": {"rangemode": "tozero", "title": {"text": "cancelled, %"}, "fixedrange": True},
    }
    return {"data": traces, "layout": layout}


def rates_of_two(first: LoadResult, second: LoadResult) -> Figure:
    """Chart the throughput of two runs on the same axes."""
    traces = []
    for name, run, style in (("first", first, FIRST_STYLE), ("second", second, {})):
        own = [one for one in run.series if one.kind == ALL and one.second >= 0 and one.second + 1 <= run.seconds]
        trace = line(name, [one.second + 0.5 for one in own], [one.done for one in own], RUN_COLOR, **style)
        traces.append(trace | {"hovertemplate": f"{name}: %{{y}}/s<extra></extra>"})
    span_s = (0.0, max(first.seconds, second.seconds, 1.0))
    return {"data": traces, "layout": stacked({"operations per second": _RATE_PX}, span_s)}


def curves_of_two(first: LoadResult, second: LoadResult) -> Figure:
    """Chart latency by percentile for the kinds of operation that occur in both runs."""
    kinds = {one.kind for one in first.totals} & {one.kind for one in second.totals} - {ALL}
    both = [("first", first, FIRST_STYLE), ("second", second, {})]
    return curves(
        [
            (f"{one.kind}, {name}", kind_color(one.kind), one, style)
            for name, run, style in both
            for one in run.totals
            if one.kind in kinds
        ]
    )
