"""Generate the Grafana dashboards in deploy/monitoring/dashboards from deploy/monitoring/dashboards.yaml.

Run `python -m scripts.generate_dashboards`. Tests check that the files are up to date, and run every query against a
real cluster.
"""

import json
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from runtime.json_type import Json

FOLDER = Path(__file__).parents[1] / "deploy" / "monitoring"
SOURCE = FOLDER / "dashboards.yaml"
OUTPUT = FOLDER / "dashboards"
DATA_SOURCE = {"type": "prometheus", "uid": "trizone"}
# The width of Grafana's grid.
COLUMNS = 24
# The width and height of each kind of panel.
SIZES = {"timeseries": (8, 8), "stat": (4, 4), "table": (8, 8)}
SCHEMA_VERSION = 39


def render(name: str, document: Mapping[str, Any]) -> Json:
    """Return Grafana's JSON for one dashboard. `document` is the parsed dashboards.yaml."""
    table = document["dashboards"][name]
    return {
        "uid": f"trizone-{name}",
        "title": f"Trizone: {table['title']}",
        "description": table["about"],
        "tags": ["trizone"],
        "schemaVersion": SCHEMA_VERSION,
        "editable": True,
        "refresh": "5s",
        "time": {"from": "now-15m", "to": "now"},
        "timezone": "browser",
        # Share the crosshair between panels, to make a fault's effects easy to line up.
        "graphTooltip": 1,
        "links": [_link_to_the_others()],
        "annotations": {"list": [_annotation(one) for one in document["annotations"]]},
        "panels": list(_panels(table["panels"])),
    }


def _link_to_the_others() -> Json:
    return {
        "type": "dashboards",
        "tags": ["trizone"],
        "title": "Trizone",
        "asDropdown": False,
        "includeVars": False,
        "keepTime": True,
        "targetBlank": False,
        "icon": "external link",
        "tooltip": "",
        "url": "",
    }


def _annotation(table: Mapping[str, str]) -> Json:
    return {
        "name": table["name"],
        "datasource": DATA_SOURCE,
        "enable": True,
        "hide": False,
        "iconColor": table["color"],
        "expr": table["query"],
        "step": "5s",
        "titleFormat": table["title"],
        "textFormat": table["text"],
        "tagKeys": "process",
        "useValueForTime": False,
    }


def _panels(tables: Sequence[Mapping[str, Any]]) -> Iterator[Json]:
    """Lay out the panels from left to right, and start a new row when one is full."""
    left = top = row_height = 0
    for number, table in enumerate(tables, start=1):
        kind = table.get("kind", "timeseries")
        width, height = SIZES[kind]
        if left + width > COLUMNS:
            left, top, row_height = 0, top + row_height, 0
        yield _panel(number, kind, table, {"x": left, "y": top, "w": width, "h": height})
        left, row_height = left + width, max(row_height, height)


def _panel(number: int, kind: str, table: Mapping[str, Any], place: Mapping[str, int]) -> Json:
    queries: Mapping[str, str] = table["queries"]
    defaults: Json = {"unit": table.get("unit", "short"), "min": 0}
    if kind == "timeseries":
        defaults["custom"] = {"fillOpacity": 10, "lineWidth": 1, "showPoints": "never", "spanNulls": False}
    if "bad_above" in table:
        defaults["color"] = {"mode": "thresholds"}
        steps = [{"color": "green", "value": None}, {"color": "red", "value": table["bad_above"]}]
        defaults["thresholds"] = {"mode": "absolute", "steps": steps}
    return {
        "id": number,
        "type": kind,
        "title": table["title"],
        "description": table.get("about", ""),
        "datasource": DATA_SOURCE,
        "gridPos": dict(place),
        "fieldConfig": {"defaults": defaults, "overrides": []},
        "options": _OPTIONS[kind],
        "targets": [
            _target(letter, kind, legend, query)
            for letter, (legend, query) in zip("ABCDEFGH", queries.items(), strict=False)
        ],
    }


_OPTIONS: dict[str, Json] = {
    "timeseries": {
        "legend": {"displayMode": "list", "placement": "bottom", "showLegend": True, "calcs": []},
        "tooltip": {"mode": "multi", "sort": "desc"},
    },
    "stat": {
        "reduceOptions": {"calcs": ["lastNotNull"], "fields": "", "values": False},
        "colorMode": "value",
        "graphMode": "area",
        "textMode": "auto",
        "justifyMode": "auto",
        "orientation": "auto",
    },
    "table": {"showHeader": True, "cellHeight": "sm"},
}


def _target(letter: str, kind: str, legend: str, query: str) -> Json:
    is_table = kind == "table"
    return {
        "refId": letter,
        "datasource": DATA_SOURCE,
        "expr": query,
        "legendFormat": legend,
        "instant": is_table,
        "range": not is_table,
        "format": "table" if is_table else "time_series",
    }


def render_all() -> dict[str, str]:
    document = yaml.safe_load(SOURCE.read_text(encoding="utf-8"))
    return {f"{name}.json": json.dumps(render(name, document), indent=1) + "\n" for name in document["dashboards"]}


def main() -> None:
    OUTPUT.mkdir(exist_ok=True)
    for name, text in render_all().items():
        (OUTPUT / name).write_text(text, encoding="utf-8")
        sys.stdout.write(f"{OUTPUT / name}\n")


if __name__ == "__main__":
    main()
