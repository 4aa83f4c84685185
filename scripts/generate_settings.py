"""Write docs/reference/settings.md from topology.settings.cluster and scripts.setting_remarks.

Run by `make settings`. Ranges and defaults come from the schema. A test compares the page with `page()`.
"""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Literal, get_args, get_origin

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from scripts.setting_remarks import REMARKS
from topology.settings.cluster import LISTS, ClusterSettings

PAGE = Path(__file__).resolve().parent.parent / "docs" / "reference" / "settings.md"
HOST_LENGTH = "253"

_HEAD = """\
# Settings

`make settings` generates this list of the keys of `cluster.yaml`. `trizone init` creates a starter file, and
[Tuning](../chaos/performance.md#tuning) covers the settings that affect speed.

- The file needs only the keys that you want to change. If `nodes` is omitted, the cluster has nodes `n1` to `n3` in
  `az-a` to `az-c`. If `routers` is omitted, it has router `r1` on port 8000. That router is regional, unless the file
  lists `nodes`: then it is in the AZ of the first node.
- To apply a change, restart the processes one at a time. If the file is invalid, no process starts.
- Nodes, AZs, hosts, gRPC ports, `account_id`, `partitions.count` and `partitions.leaders` cannot be changed in the file
  after the data directory has been created. Use [`trizone node`](../operations/scaling.md) to add and remove nodes.
- Numbers are integers in the unit that the key names: `_s` is seconds, `_ms` milliseconds and `_us` microseconds. A
  *name* has up to 32 characters of a-z, 0-9 and `-`.
- Paths in `functions`, `failure_destinations`, `archive` and `s3` are relative to the settings file.
"""


def _values(name: str, field: FieldInfo) -> str:
    """Describe the values that a key accepts."""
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
        return "host" if HOST_LENGTH in pattern else "path" if name == "data" else "name"
    least = next((bound.ge for bound in field.metadata if hasattr(bound, "ge")), None)
    most = next((bound.le for bound in field.metadata if hasattr(bound, "le")), None)
    if least is None or most is None:
        return "number"
    return "port" if name.endswith("port") else f"{least:,} to {most:,}"


def _default(field: FieldInfo) -> str:
    if field.is_required():
        return "required"
    value = field.default
    if isinstance(value, bool):
        return str(value).lower()
    return f"{value:,}" if isinstance(value, int) else str(value or "empty")


def _row(section: str, name: str, field: FieldInfo) -> str:
    remark = REMARKS[f"{section}.{name}".lstrip(".")]
    return f"| `{name}` | {_values(name, field)} | {_default(field)} | {remark} |"


def _sections() -> Iterator[tuple[str, Mapping[str, FieldInfo]]]:
    """Yield each section's name and keys in file order. Top-level keys come first, as the section ""."""
    fields = ClusterSettings.model_fields
    kinds = {name: LISTS.get(name, field.annotation) for name, field in fields.items()}
    sections = {
        name: {key: field for key, field in kind.model_fields.items() if not field.exclude}
        for name, kind in kinds.items()
        if isinstance(kind, type) and issubclass(kind, BaseModel)
    }
    yield "", {name: field for name, field in fields.items() if name not in sections}
    for section, keys in sections.items():
        yield section, keys
        yield from ((name, kind.model_fields) for name, kind in LISTS.items() if name.startswith(f"{section}."))


def page() -> str:
    """The whole page. Raises ValueError when scripts.setting_remarks does not have exactly the keys of the schema."""
    known = {f"{section}.{name}".lstrip(".") for section, fields in _sections() for name in fields}
    if known != REMARKS.keys():
        raise ValueError(
            f"scripts.setting_remarks.REMARKS has missing or unknown keys: {sorted(known ^ REMARKS.keys())}"
        )
    text = [_HEAD]
    for section, fields in _sections():
        title = f"{section} (list)" if section in LISTS else section or "Top-level keys"
        text.append(f"## {title}\n\n| Key | Values | Default | Description |\n|---|---|---|---|")
        text += [_row(section, name, field) for name, field in fields.items()]
        text.append("")
    return "\n".join(text)


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
