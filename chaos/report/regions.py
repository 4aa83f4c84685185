"""The report's chart and table of replication lag between regions. Pure.

Lag that was extrapolated because a region did not respond is drawn as a dotted line.
"""

from html import escape
from typing import Any

from chaos.region_lag import by_pair
from chaos.report.figures import time_span, timeline_of
from chaos.result import RunResult
from testbed.histories.percentiles import percentile
from testbed.reports.charts import Figure, line, stacked
from testbed.reports.timeline import COLORS

_ROW_PX = 110


def region_colors(result: RunResult) -> dict[str, str]:
    names = sorted({name for lag in result.region_lags for name in (lag.source, lag.target)})
    return {name: COLORS[number % len(COLORS)] for number, name in enumerate(names)}


def lag_chart(result: RunResult) -> Figure | None:
    """Build a chart with a row per target region and a line per source region. Return None for a single region."""
    colors = region_colors(result)
    if not colors:
        return None
    axes = {name: f"y{number}" if number > 1 else "y" for number, name in enumerate(colors, start=1)}
    traces = []
    for (source, target), own in by_pair(result.region_lags).items():
        name, x = f"{target} behind {source}", [lag.at_s for lag in own]
        for is_answered, dash in ((True, "solid"), (False, "dot")):
            behind_s = [one.behind_ms / 1000 if one.is_answered == is_answered else None for one in own]
            trace = line(name, x, behind_s, "%{y} s at %{x:.1f} s", colors[source], dash=dash)
            traces.append(trace | {"yaxis": axes[target]})
    layout = stacked({f"{escape(name)}: seconds behind": _ROW_PX for name in colors}, time_span(result))
    return {"data": traces, "layout": layout | {"shapes": timeline_of(result).fault_shades()}}


def lag_rows(result: RunResult) -> list[dict[str, Any]]:
    """Return the sample count and the p50, p99 and maximum lag for each pair of regions."""
    rows = []
    for (source, target), own in by_pair(result.region_lags).items():
        times_ms = sorted(one.behind_ms for one in own)
        figures = [len(own), percentile(times_ms, 0.5), percentile(times_ms, 0.99), times_ms[-1]]
        rows.append({"source": source, "target": target, "figures": figures})
    return rows
