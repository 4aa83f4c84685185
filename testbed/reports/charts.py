"""Builds the plotly.js layouts and traces that the chaos and load reports share. No I/O.

Invariants: rows that cover the same period share one time axis. Names are escaped, because plotly interprets tags.
"""

from __future__ import annotations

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
        layout["annotations"].append(_row_name(name, top / total))
        top -= height + _ROW_GAP_PX
    return layout


def _row_name(name: str, top: float) -> dict[str, Any]:
    return {
        "text": name,
        "xref": "paper",
        "yref": "paper",
        "x": 0,
        "y": top,
        "xanchor": "left",
        "yanchor": "bottom",
        "yshift": 3,
        "showarrow": False,
        "align": "left",
        "font": {"size": 12},
    }


def logarithmic(traces: Iterable[Trace], axis: str) -> dict[str, Any]:
    """Build a logarithmic axis for the traces on `axis`, with explicit labels because plotly would show 200 as "2"."""
    values = [value for trace in traces if trace.get("yaxis", "y") == axis for value in trace["y"] if value]
    low, high = math.floor(math.log10(min(values, default=1))), math.ceil(math.log10(max(values, default=10)))
    steps = next(steps for decades_max, steps in _STEPS if high - low <= decades_max)
    ticks = [
        step * 10**decade if decade >= 0 else step / 10**-decade for decade in range(low, high + 1) for step in steps
    ]
    return {"type": "log", "tickvals": ticks, "ticktext": [f"{tick:,g}" if tick < 1 else f"{tick:,}" for tick in ticks]}


def line(name: str, x: Sequence[float], y: Sequence[float | None], color: str, **style: Any) -> Trace:
    """Build a line trace. A None in `y` leaves a gap."""
    return {
        "type": "scatter",
        "mode": "lines",
        "name": escape(name),
        "x": list(x),
        "y": [None if value is None else round(value, 2) for value in y],
        "line": {"color": color, "width": 1.6, **style},
        "connectgaps": False,
    }
