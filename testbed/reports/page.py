"""One HTML page that needs nothing else: no network, no other file.

Called by the reports of chaos and of load, each with a template of its own that extends frame.html.j2. Invariants:
whatever a result says is text, never markup; a text inside a script cannot end it.
"""

from __future__ import annotations

import importlib.resources
import json
from collections.abc import Mapping
from functools import cache
from typing import Any

from jinja2 import DictLoader, Environment, StrictUndefined, Template

from runtime.plurals import counted

PAGE = "page.html.j2"  # a caller's usual template
FRAME = "frame.html.j2"
# The charts need lines and bars only: all of plotly.js is four times as large, in every page.
LIBRARY = "plotly-basic.min.js"


def draw(package: str, charts: Mapping[str, Any], template: str = PAGE, **values: Any) -> str:
    """The page of a template in `package`. `charts`: what plotly.js draws, by the name of its place (`chart-NAME`)."""
    charts_json = _script_safe(charts)
    return _template(package, template).render(
        charts=charts, charts_json=charts_json, plotly=_plotly() if charts else "", **values
    )


def _script_safe(document: object) -> str:
    """JSON that cannot end the script element it lies in."""
    text = json.dumps(document, allow_nan=False)
    return text.replace("<", "\\u003c").replace(">", "\\u003e").replace("&", "\\u0026")


@cache
def _template(package: str, page: str) -> Template:
    sources = {name: _text(where, name) for where, name in (("testbed.reports", FRAME), (package, page))}
    environment = Environment(
        loader=DictLoader(sources), autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True
    )
    environment.filters["counted"] = counted
    return environment.get_template(page)


def _text(package: str, name: str) -> str:
    return importlib.resources.files(package).joinpath(name).read_text(encoding="utf-8")


@cache
def _plotly() -> str:
    """The library that draws the charts; a text that ends a script would end ours."""
    return _text("testbed.reports", LIBRARY).replace("</script", "<\\/script")
