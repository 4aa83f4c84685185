"""Builds the plotly.js layouts and traces that the chaos and load reports share. No I/O.

Invariants: rows that cover the same period share one time axis. Names are escaped, because plotly interprets tags.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from html import escape
from typing import Any

Trace = dict[str, Any]
Figure = dict[str, Any]

_ROW_GAP_PX, _TOP_PX, _BOTTOM_PX = 46, 44, 44
# Pairs of (maximum number of decades, ticks per decade). Wider ranges get fewer ticks so that labels do not overlap.
_STEPS = ((1, (1, 2, 3, 5, 7)), (2, (1, 2, 5)), (3, (1, 3)), (math.inf, (1,)))


def stacked(rows: Mapping[str, int], span_s: tuple[float, float]) -> dict[str, Any]:
    """Build a layout of rows with a shared time axis.

    `rows` maps each row's name to its height in pixels. The rows' axes are yaxis, yaxis2 and so on.
    """
    total = sum(rows.values()) + _ROW_GAP_PX * (len(rows) - 1)
    layout: dict[str, Any] = {
        "height": total + _TOP_PX + _BOTTOM_PX,
        "margin": {"l": 52, "r": 12, "t": _TOP_PX, "b": _BOTTOM_PX},
        "showlegend": False,
        "barmode": "stack",
        "bargap": 0,
        "hovermode": "closest",
        "xaxis": {
            "title": {"text": "seconds since the workload started"},
            "range": list(span_s),
            # Do not anchor to the last row: plotly omits an empty row, and the axis would jump to the first.
            "anchor": "free",
            "position": 0,
            "zeroline": False,
        },
        "annotations": [],
    }
    top = total
    for number, (name, height) in enumerate(rows.items(), start=1):
        layout["yaxis" if number == 1 else f"yaxis{number}"] = {
            "domain": [max(0.0, (top - height) / total), top / total],
            "rangemode": "tozero",
            "zeroline": False,
            "fixedrange": True,
        }
        layout["annotations"].append(label(name, x=0, y=top / total, yshift=3))
        top -= height + _ROW_GAP_PX
    return layout


def label(text: str, **placement: Any) -> dict[str, Any]:
    """Build an annotation that is placed by its lower left corner."""
    anchors = {"xref": "paper", "yref": "paper", "xanchor": "left", "yanchor": "bottom"}
    return {"text": text, "showarrow": False, "font": {"size": 12}} | anchors | placement


def single(traces: list[Trace], titles: tuple[str, str], xaxis: dict[str, Any], yaxis: dict[str, Any]) -> Figure:
    """Build a chart with one pair of axes. `titles` names the x axis and the y axis."""
    layout = {
        "height": 300,
        "margin": {"l": 60, "r": 12, "t": 12, "b": 48},
        "showlegend": False,
        "hovermode": "closest",
        "xaxis": {"title": {"text": titles[0]}, "zeroline": False, "automargin": True} | xaxis,
        "yaxis": {"title": {"text": titles[1]}, "rangemode": "tozero", "fixedrange": True} | yaxis,
    }
    return {"data": traces, "layout": layout}


def logarithmic(traces: Iterable[Trace], axis: str) -> dict[str, Any]:
    """Build a logarithmic axis for the traces on `axis`, with explicit labels because plotly would show 200 as "2"."""
    values = [value for trace in traces if trace.get("yaxis", "y") == axis for value in trace["y"] if value]
    low, high = math.floor(math.log10(min(values, default=1))), math.ceil(math.log10(max(values, default=10)))
    steps = next(steps for decades_max, steps in _STEPS if high - low <= decades_max)
    ticks = [
        step * 10**decade if decade >= 0 else step / 10**-decade for decade in range(low, high + 1) for step in steps
    ]
    return {"type": "log", "tickvals": ticks, "ticktext": [f"{tick:,g}" if tick < 1 else f"{tick:,}" for tick in ticks]}


def dots(name: str, x: Sequence[object], y: Sequence[object], hover: str, **marker: Any) -> Trace:
    """Build a trace of markers. `hover` is the plotly template that follows the name in a tooltip."""
    return _trace(name, x, y, hover) | {"type": "scatter", "mode": "markers", "marker": marker}


def bars(name: str, x: Sequence[object], y: Sequence[object], hover: str, color: str | list[str]) -> Trace:
    return _trace(name, x, y, hover) | {"type": "bar", "marker": {"color": color, "line": {"width": 0}}}


def line(name: str, x: Sequence[float], y: Sequence[float | None], hover: str, color: str, **style: Any) -> Trace:
    """Build a line trace. A None in `y` leaves a gap, and a value between two gaps is drawn as a dot."""
    padded = [None, *(value and round(value, 2) for value in y), None]
    sizes = [3 if padded[place] is None and padded[place + 2] is None else 0 for place in range(len(y))]
    trace = dots(name, x, padded[1:-1], hover, size=sizes, opacity=1, line={"width": 0})
    return trace | {"mode": "lines+markers", "line": {"color": color, "width": 1.6, **style}, "connectgaps": False}


def _trace(name: str, x: Sequence[object], y: Sequence[object], hover: str) -> Trace:
    return {"name": escape(name), "x": x, "y": y, "hovertemplate": f"{escape(name)}: {hover}<extra></extra>"}
