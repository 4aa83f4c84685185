"""Builds the charts of a load report as plotly.js JSON. No I/O.

Invariants: the colors are distinguishable with color blindness and on light and dark backgrounds. Each kind of
operation has the same color in every chart and every run.
"""

from collections.abc import Callable, Mapping, Sequence

from load.histogram import Latencies
from load.result import ALL, NOT_SENT, KindTotal, LoadResult, Second
from load.workload import Operations
from testbed.reports.charts import Figure, Trace, bars, line, logarithmic, single, stacked
from testbed.reports.timeline import RATE_HOVER, rate_and_latency, shade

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
_RATE_PX = 190
# The rows of bars in the timeline.
_COUNTS: dict[str, Callable[[Second], int]] = {
    "errors": lambda one: one.failed - one.throttled - one.not_sent,
    "operations not sent": lambda one: one.not_sent,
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
    # A warm-up can begin within a second, whose count is then not a rate.
    first = max(int(result.timeline.span_s[0]), -int(result.warmup_s))
    by_kind = {kind: result.seconds_of(kind, first) for kind in kinds}
    for kind, own in by_kind.items():
        points = [(row.second + 0.5, row.done, row.p50_ms, row.p99_ms, row.max_ms) for row in own]
        traces += rate_and_latency(kind, kind_color(kind), points)
    shown = [what for what, count in _COUNTS.items() if any(count(row) for own in by_kind.values() for row in own)]
    for number, what in enumerate(shown, start=3):
        for kind, own in by_kind.items():
            x, counts = [row.second + 0.5 for row in own], list(map(_COUNTS[what], own))
            if any(counts):
                traces.append(bars(kind, x, counts, RATE_HOVER, kind_color(kind)) | {"yaxis": f"y{number}"})
    figure = result.timeline.figure(traces, [f"{what} per second" for what in shown])
    if (from_s := result.timeline.span_s[0]) < 0:
        figure["layout"]["shapes"].append(shade(from_s, 0, WARMUP_FILL, WARMUP_FILL))
    return figure


def curves(named: Sequence[tuple[str, str, KindTotal, Mapping[str, str]]]) -> Figure:
    """Chart latency by percentile, with one curve for each (name, color, total, line style)."""
    traces = []
    for name, color, total, style in named:
        if not total.histogram:
            continue
        # Omit percentiles that are finer than the number of operations can resolve.
        shares = [share for share in CURVE_SHARES if (1 - share) * total.done >= 1] or [CURVE_SHARES[0]]
        values = Latencies.decode(total.histogram).percentiles_ms(shares)
        x = [round(1 / (1 - share)) for share in shares]
        trace = line(name, x, values, "%{customdata} within %{y} ms", color, **style)
        traces.append(trace | {"customdata": [f"{share:.4%}" for share in shares]})
    percentiles = {"type": "log", "tickvals": list(TICKS.values()), "ticktext": list(TICKS)}
    return single(traces, ("percentile", "ms"), percentiles, logarithmic(traces, "y"))


def latency_curves(result: LoadResult) -> Figure:
    """Chart latency by percentile for each kind of operation in one run."""
    return curves([(one.kind, kind_color(one.kind), one, {}) for one in result.totals if one.kind != ALL])


def contention(result: LoadResult) -> Figure:
    """Chart the cancellation rate of each kind of transaction against the percentage of hot items."""
    traces = []
    for kind in dict.fromkeys(one.kind for one in result.contention):
        own = [one for one in result.contention if one.kind == kind and (one.done or one.cancelled)]
        x, y = [100 * one.hot_items for one in own], [round(100 * one.cancelled_share, 2) for one in own]
        traces.append(line(kind, x, y, "%{y} % cancelled at %{x} %", kind_color(kind)) | {"marker": {"size": 6}})
    # Plotly's default ticks on a logarithmic axis would label 0.2 as "2".
    ticks = sorted({100 * one.hot_items for one in result.contention})
    steps = {"type": "log", "tickvals": ticks, "ticktext": [f"{tick:g}" for tick in ticks]}
    return single(traces, ("hot items, % of all", "cancelled, %"), steps, {})


def rates_of_two(first: LoadResult, second: LoadResult) -> Figure:
    """Chart the throughput of two runs on the same axes."""
    traces = []
    for name, run, style in (("first", first, FIRST_STYLE), ("second", second, {})):
        own = run.seconds_of(ALL)
        x, rates = [row.second + 0.5 for row in own], [row.done for row in own]
        traces.append(line(name, x, rates, RATE_HOVER, RUN_COLOR, **style))
    span_s = (0.0, max(first.seconds, second.seconds, 1.0))
    return {"data": traces, "layout": stacked({"successful operations per second": _RATE_PX}, span_s)}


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
