"""The timeline of chaos and load reports: rows of measurements, marked with faults, leaders and elections. Pure."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from html import escape
from typing import Any, NamedTuple

from testbed.reports.charts import Figure, Trace, bars, dots, label, line, logarithmic, stacked

# Nodes and AZs use Tol's muted palette, so that they are not confused with kinds of operations.
COLORS = ("#88CCEE", "#AA4499", "#999933", "#CC6677", "#44AA99", "#6A6ACD", "#DDCC77", "#882255")
FAULT_FILL, FAULT_LINE = "rgba(213, 94, 0, 0.14)", "rgba(213, 94, 0, 0.65)"
# Overlapping fault labels are stacked, up to this many lines.
FAULT_LABEL_LINES_MAX = 4
_LABEL_LINE_PX, _LANE_PX, _RATE_PX, _LATENCY_PX, _ERRORS_PX = 15, 26, 170, 200, 90
RATE_HOVER, _LATENCY_HOVER = "%{y:.0f}/s at %{x:.2f} s", "%{y} ms at %{x:.2f} s"
# The fraction of the chart's width that one letter takes, on a 640-pixel screen and on a phone.
LABEL_LETTER_SHARE, NARROW_LABEL_LETTER_SHARE = 0.013, 0.026


@dataclass(frozen=True, slots=True, kw_only=True)
class FaultSpan:
    name: str  # the fault's type, such as kill or pause
    victim: str  # a description of the victims, such as "n2"
    began_s: float
    ended_s: float
    detail: str = ""
    victims: tuple[str, ...] = ()  # the names of the affected processes
    label: str = ""  # the fault's `name:` in the scenario


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaderChange:
    """The leader of a partition from `at_s` on, or "" if it has none. Partition 0 is the catalog."""

    at_s: float
    partition: int
    leader: str
    term: int


class Lanes(NamedTuple):
    """A row of the chart that has a lane for each partition."""

    title: str
    partitions: set[int]
    traces: list[Trace]


@dataclass(frozen=True, slots=True)
class Timeline:
    span_s: tuple[float, float]
    faults: Sequence[FaultSpan]
    leaders: Sequence[LeaderChange]
    node_zones: Mapping[str, str]

    @property
    def node_colors(self) -> dict[str, str]:
        names = sorted({*self.node_zones, *(change.leader for change in self.leaders if change.leader)})
        return {name: COLORS[number % len(COLORS)] for number, name in enumerate(names)}

    @property
    def elections(self) -> list[LeaderChange]:
        """The changes within `span_s` in which a node became the leader of a new term."""
        terms: dict[int, int] = {}
        won = []
        for change in sorted(self.leaders, key=lambda change: change.at_s):
            if change.term > terms.setdefault(change.partition, change.term) and change.leader:
                terms[change.partition] = change.term
                won.append(change)
        return [change for change in won if change.at_s >= self.span_s[0]]

    def fault_shades(self) -> list[dict[str, Any]]:
        return [shade(fault.began_s, fault.ended_s, FAULT_FILL, FAULT_LINE) for fault in self.faults]

    def figure(self, traces: list[Trace], error_rows: Sequence[str], lanes: Sequence[Lanes] = ()) -> Figure:
        """Chart `traces` in rows for throughput, latency and `error_rows`. The leaders and `lanes` follow below."""
        rows = {"successful operations per second": _RATE_PX, "latency, ms (p99 solid, p50 dotted, max •)": _LATENCY_PX}
        rows |= dict.fromkeys(error_rows, _ERRORS_PX)
        if partitions := {change.partition for change in self.leaders}:
            marks = [*_leader_bars(self), _election_marks(self.elections)]
            lanes = [Lanes("leader of each partition (◆ election)", partitions, marks), *lanes]
        layout = stacked(rows | {row.title: max(2, len(row.partitions)) * _LANE_PX for row in lanes}, self.span_s)
        layout["shapes"] = self.fault_shades()
        layout["yaxis2"] |= logarithmic(traces, "y2")
        lane_axis = {"type": "category", "autorange": "reversed", "showgrid": False}
        for number, row in enumerate(lanes, start=len(rows) + 1):
            layout[f"yaxis{number}"] |= lane_axis | {"categoryarray": list(map(lane_name, sorted(row.partitions)))}
            traces = traces + [trace | {"yaxis": f"y{number}"} for trace in row.traces]
        labels, lines = _fault_labels(self, LABEL_LETTER_SHARE)
        narrow_labels, narrow_lines = _fault_labels(self, NARROW_LABEL_LETTER_SHARE)
        # The page applies this on a narrow screen.
        layout["meta"] = {"narrow": {"annotations": layout["annotations"] + narrow_labels}}
        layout["annotations"] += labels
        extra_px = _LABEL_LINE_PX * (max(lines, narrow_lines) - 1)
        layout["height"] += extra_px
        layout["margin"]["t"] += extra_px
        return {"data": traces, "layout": layout}


def rate_and_latency(kind: str, color: str, points: Sequence[tuple[float | None, ...]]) -> list[Trace]:
    """Draw the (time, rate, p50, p99, max) of every interval. A line would bridge any interval that is left out."""
    x, rates = [point[0] or 0.0 for point in points], [point[1] for point in points]
    # Leave a gap in the line where nothing succeeded, instead of plotting a latency of zero.
    p50, p99, slowest = ([point[column] or None for point in points] for column in (2, 3, 4))
    return [
        line(kind, x, rates, RATE_HOVER, color) | {"yaxis": "y"},
        line(f"{kind} p99", x, p99, _LATENCY_HOVER, color) | {"yaxis": "y2"},
        line(f"{kind} p50", x, p50, _LATENCY_HOVER, color, dash="dot", width=1.2) | {"yaxis": "y2"},
        dots(f"{kind} max", x, slowest, _LATENCY_HOVER, color=color, size=3, opacity=0.55) | {"yaxis": "y2"},
    ]


def shade(from_s: float, to_s: float, fill: str, border: str) -> dict[str, Any]:
    """Build a shape that shades a period in every row."""
    area = {"type": "rect", "xref": "x", "yref": "paper", "x0": from_s, "x1": max(from_s, to_s), "y0": 0, "y1": 1}
    return area | {"fillcolor": fill, "line": {"color": border, "width": 1}, "layer": "below"}


def _fault_labels(timeline: Timeline, letter_share: float) -> tuple[list[dict[str, Any]], int]:
    """Return the fault labels above the charts, in the longest form that fits, and the number of lines they take."""
    numbered = list(enumerate(timeline.faults, start=1))
    forms = (
        [f"{number} {fault.name} {fault.victim}" for number, fault in numbered],
        [f"{number} {fault.name}" for number, fault in numbered],
        [f"{number}" for number, _ in numbered],
    )
    placed: list[tuple[str, float, int]] = []
    for names in forms:
        placed = _place_labels(names, [fault.began_s for fault in timeline.faults], timeline.span_s, letter_share)
        if len(placed) == len(names):
            break
    style = {"xref": "x", "y": 1, "font": {"size": 12, "color": "#D55E00"}}
    labels = [label(escape(name), x=at_s, yshift=18 + _LABEL_LINE_PX * above, **style) for name, at_s, above in placed]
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


def lane_name(partition: int) -> str:
    return "catalog" if partition == 0 else f"p{partition}"


def lane_bars(name: str, periods: Sequence[tuple[int, float, float, str]], color: str | list[str]) -> Trace:
    """Draw a bar for each (partition, start, end, tooltip)."""
    lengths = [round(to_s - from_s, 3) for _, from_s, to_s, _ in periods]
    trace = bars(name, lengths, [lane_name(period[0]) for period in periods], "%{y} %{customdata}", color)
    starts, tooltips = [period[1] for period in periods], [escape(period[3]) for period in periods]
    return trace | {"orientation": "h", "width": 0.72, "base": starts, "customdata": tooltips}


def _leader_bars(timeline: Timeline) -> list[Trace]:
    """Return one trace per node, with a bar for each period in which it led a partition."""
    start_s, end_s = timeline.span_s
    periods = defaultdict(list)
    following: dict[int, float] = {}
    for change in sorted(timeline.leaders, key=lambda change: -change.at_s):
        from_s, to_s = max(change.at_s, start_s), following.get(change.partition, end_s)
        following[change.partition] = change.at_s
        if from_s < to_s:
            periods[change.leader].append((change.partition, from_s, to_s, f"leader in term {change.term}"))
    return [lane_bars(node, periods[node], color) for node, color in timeline.node_colors.items()]


def _election_marks(elections: Sequence[LeaderChange]) -> Trace:
    x, y = [change.at_s for change in elections], [lane_name(change.partition) for change in elections]
    outline = {"width": 1, "color": "white"}
    return dots("election", x, y, "%{y} at %{x:.1f} s", symbol="diamond", size=8, color="#1C1E21", line=outline)
