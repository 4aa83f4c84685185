"""Write docs/reference/settings.md, the reference of cluster.yaml, from topology.settings and tools.setting_remarks.

Run by `make settings`. Law: ranges and defaults are read from the schema, and every refusal on the page is what the
loader says to such a file; a test compares the page with `page()`.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Any, Literal, get_args, get_origin

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from scripts.setting_remarks import REMARKS, TOGETHER
from topology.settings import LISTS, ClusterSettings, SettingsError, load_settings

PAGE = Path(__file__).resolve().parent.parent / "docs" / "reference" / "settings.md"
# The last part of a key's name, and what it counts.
UNITS = MappingProxyType({"ms": "milliseconds", "us": "microseconds", "bytes": "bytes", "entries": "entries"})
HOST_LENGTH = "253"

_HEAD = """\
# Settings

Every key of `cluster.yaml`. `make settings` writes this page. `trizone init` writes a file to begin with; without one,
`trizone up` takes the defaults below, with three nodes and one router.

- A file needs only the keys that you want to change. Without `nodes` the cluster has `n1` to `n3` in `az-a` to `az-c`.
  Without `routers` it has `r1` on port 8000, in the AZ of the first node.
- Processes read their settings when they start: change the file, then restart them one by one.
- Nodes, AZs, hosts, gRPC ports, `partitions.count` and `partitions.leaders` are fixed when the data folder is made.
- A file with a mistake starts nothing: each is named with its line, as in `cluster.yaml:12: nodes[0].port: ...`. An
  unknown key gets the nearest known one.
- What to turn for speed: [performance.md](../performance.md#what-to-turn).
"""


def _file(**sections: Any) -> dict[str, Any]:
    """A whole file that is right, but for `sections`."""
    nodes = [{"id": f"n{n}", "az": f"az-{'abc'[n - 1]}", "port": 7100 + n, "metrics_port": 7200 + n} for n in (1, 2, 3)]
    routers = [{"id": "r1", "az": "az-a", "http_port": 8000, "metrics_port": 7211}]
    named = {section: [{"name": "a", "target": "a.py:handler"}] for section in ("functions", "failure_destinations")}
    regions = {"own": "a", "token": "t" * 32, "others": [{"name": "b", "routers": ["b:8100"]}]}
    return {"nodes": nodes, "routers": routers, "regions": regions, **named} | sections


def _refusals(document: Mapping[str, Any]) -> list[str]:
    """`key: reason` of each problem that the loader finds. Raises ValueError when there is none."""
    try:
        load_settings(json.dumps(document), "cluster.yaml")
    except SettingsError as error:
        return [problem.render("").partition(": ")[2] for problem in error.problems]
    raise ValueError(f"this file is accepted: {document}")


def _limits(field: FieldInfo) -> tuple[int | None, int | None]:
    least = next((one.ge for one in field.metadata if hasattr(one, "ge")), None)
    most = next((one.le for one in field.metadata if hasattr(one, "le")), None)
    return least, most


def _kind(name: str, field: FieldInfo) -> str:
    """Type, unit and range."""
    if get_origin(field.annotation) is Literal:
        return ", ".join(f"`{word}`" for word in get_args(field.annotation))
    if get_origin(field.annotation) is tuple:
        return "list"
    if get_origin(field.annotation) is dict:
        return "mapping"
    if field.annotation is bool:
        return "`true`, `false`"
    if bool in get_args(field.annotation):
        return "`auto`, `true`, `false`"
    if field.annotation is str:
        pattern = next((one.pattern for one in field.metadata if getattr(one, "pattern", None)), "")
        if not pattern:
            return "text"
        return "host or address" if HOST_LENGTH in pattern else "path" if name == "data" else "name"
    unit = next((UNITS[part] for part in reversed(name.split("_")) if part in UNITS), "number")
    least, most = _limits(field)
    return unit if least is None or most is None else f"{unit}, {least:,} to {most:,}"


def _wrong(name: str, field: FieldInfo) -> object:
    """A value that the key cannot have."""
    least, most = _limits(field)
    if field.annotation is int:
        return 1 if least is None or most is None else most + 1
    if field.annotation is str:
        return "a\x00" if name in ("data", "target", "root", "python", "url", "buckets_folder") else "a b"
    return "maybe"


def _default(field: FieldInfo) -> str:
    if field.is_required():
        return "required"
    value = field.default
    if isinstance(value, bool):
        return str(value).lower()
    return f"{value:,}" if isinstance(value, int) else str(value or "empty")


def _row(section: str, name: str, field: FieldInfo) -> str:
    wrong = _wrong(name, field)
    if section in LISTS:
        document = _file()
        outer, _, inner = section.partition(".")
        entries = document[outer][inner] if inner else document[outer]
        entries[0][name] = wrong
    else:
        document = _file(**({section: {name: wrong}} if section else {name: wrong}))
    said = _refusals(document)[0].partition(": ")[2].replace("|", "\\|")
    remark = REMARKS[f"{section}.{name}".lstrip(".")]
    return f"| `{name}` | {_kind(name, field)} | {_default(field)} | {remark} | {said} |"


def _sections() -> Iterator[tuple[str, Mapping[str, FieldInfo]]]:
    """The file's sections in its order; those without one first, as the section "" has them."""
    fields = ClusterSettings.model_fields
    kinds = {name: LISTS.get(name, field.annotation) for name, field in fields.items()}
    sections = {
        name: kind.model_fields
        for name, kind in kinds.items()
        if isinstance(kind, type) and issubclass(kind, BaseModel)
    }
    yield "", {name: field for name, field in fields.items() if name not in sections}
    for section, keys in sections.items():
        yield section, keys
        yield from ((name, kind.model_fields) for name, kind in LISTS.items() if name.startswith(f"{section}."))


def page() -> str:
    """The whole page. Raises ValueError when tools.setting_remarks does not have exactly the keys of the schema."""
    known = {f"{section}.{name}".lstrip(".") for section, fields in _sections() for name in fields}
    if known != REMARKS.keys():
        raise ValueError(f"scripts.setting_remarks.REMARKS: {sorted(known ^ REMARKS.keys())}")
    text = [_HEAD]
    for section, fields in _sections():
        title = f"{section}, a list" if section in LISTS else section or "At the top level"
        text.append(
            f"## {title}\n\n| Key | Type | Default | What it does | A wrong value gets |\n|---|---|---|---|---|"
        )
        text += [_row(section, name, field) for name, field in fields.items()]
        text.append("")
    text.append("## Values that do not go together\n\n| This | gets |\n|---|---|")
    for sections in TOGETHER:
        asked = ", ".join(
            f"{section}.{key}: {value}" for section, keys in sections.items() for key, value in keys.items()
        )
        text.append(f"| `{asked}` | {'; '.join(_refusals(_file(**sections)))} |")
    return "\n".join(text) + "\n"


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
