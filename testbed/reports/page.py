"""Renders a self-contained HTML report from a template that extends frame.html.j2.

Invariants: text from a result is always escaped, and embedded data cannot close the script element that contains it.
"""

import importlib.resources
import json
from collections.abc import Mapping
from functools import cache
from typing import Any

from jinja2 import DictLoader, Environment, StrictUndefined, Template

from runtime.plurals import counted

PAGE = "page.html.j2"  # the default template in the caller's package
SHARED = ("frame.html.j2", "timeline.html.j2")
# The charts use only lines and bars. The full plotly.js is four times as large and would be embedded in every page.
LIBRARY = "plotly-basic.min.js"


def draw(package: str, charts: Mapping[str, Any], template: str = PAGE, **values: Any) -> str:
    """Render a template from `package`. `charts` maps NAME to the figure for the element `chart-NAME`."""
    charts_json = _script_safe(charts)
    return _template(package, template).render(
        charts=charts, charts_json=charts_json, plotly=_plotly() if charts else "", **values
    )


def _script_safe(document: object) -> str:
    """Encode a document as JSON that cannot close the enclosing script element."""
    text = json.dumps(document, allow_nan=False)
    return text.replace("<", "\\u003c").replace(">", "\\u003e").replace("&", "\\u0026")


@cache
def _template(package: str, page: str) -> Template:
    sources = {name: _text("testbed.reports", name) for name in SHARED} | {page: _text(package, page)}
    environment = Environment(
        loader=DictLoader(sources), autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True
    )
    environment.filters["counted"] = counted
    return environment.get_template(page)


def _text(package: str, name: str) -> str:
    return importlib.resources.files(package).joinpath(name).read_text(encoding="utf-8")


@cache
def _plotly() -> str:
    """Return the source of the chart library, escaped so that it cannot close the enclosing script element."""
    return _text("testbed.reports", LIBRARY).replace("</script", "<\\/script")
