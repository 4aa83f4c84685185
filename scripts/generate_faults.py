"""Write docs/reference/faults.md from the table of faults, the schema of scenarios and scripts/fault_notes.md.

Run by `make fault-reference`. A scenario key is described by the comment above its field, or else in the notes.
"""

from __future__ import annotations

import inspect
import re
import textwrap
from collections.abc import Iterator
from pathlib import Path
from string import Template
from typing import Any, get_args, get_origin

from chaos import victims
from chaos.faults.base import ChaosFault
from chaos.faults.registry import SCENARIO_ONLY
from chaos.scenario import Scenario
from chaos.spans import Span
from topology.base.faults import FAULTS, TYPE_NAMES, Fault

PAGE = Path(__file__).resolve().parent.parent / "docs" / "reference" / "faults.md"
_TEMPLATE, _GLOSSARY = Path(__file__).with_name("fault_notes.md").read_text(encoding="utf-8").split("\n<!--")
_DESCRIPTIONS = dict(re.findall(r"^- (\w+): (.*)", _GLOSSARY, re.MULTILINE))
_HEAD = "| Key | Value | Default | Description |\n|---|---|---|---|"
_NAMES: dict[Any, str] = {**TYPE_NAMES, Span: "a number or range", tuple: "a list", dict: "a mapping"}
_BOUNDS = {"ge": "at least", "gt": "above", "le": "at most"}


def page() -> str:
    return Template(_TEMPLATE).substitute(
        faults="\n\n".join(map(_fault, FAULTS)),
        scenario_faults="\n\n".join(text for name, kind in SCENARIO_ONLY.items() for text in _model(kind, name, {})),
        victims=textwrap.dedent(str(victims.__doc__).split("\n\n")[-1]).strip(),
        keys="\n\n".join(_model(Scenario, "", {})),
    )


def _fault(fault: Fault) -> str:
    text = f"{fault.description} Example: `trizone fault {fault.name} {fault.example}`."
    rows = [_row(key.name, key.expected, key.default, key.description, key.is_required) for key in fault.parameters]
    return _section(fault.name, text + "".join(f" Older name: `{alias}`." for alias in fault.aliases), rows)


def _model(model: Any, path: str, paths: dict[type, str]) -> Iterator[str]:
    """Yield the sections for a model and those in it. `paths` has the models that already have a section."""
    source = "".join(inspect.getsource(base) for base in model.__mro__ if base.__module__.startswith("chaos."))
    rows, inner = [], []
    for name, field in model.model_fields.items():
        if model in SCENARIO_ONLY.values() and name in ChaosFault.model_fields:
            continue
        kinds = list(_flattened(field.annotation))
        words = [_NAMES[kind] for kind in kinds if kind in _NAMES][:1]
        words += [f"`{kind}`" for kind in kinds if isinstance(kind, str)]
        words += [f"{_BOUNDS[key]} {getattr(it, key)}" for it in field.metadata for key in _BOUNDS if hasattr(it, key)]
        for kind in (kind for kind in kinds if hasattr(kind, "model_fields")):
            if kind not in paths:
                paths[kind] = f"{path}.{name}{'.NAME' if dict in kinds else ''}".lstrip(".")
                inner.append(kind)
            words.append(f"see [{paths[kind]}](#{paths[kind].replace('.', '').lower()})")
        comment = re.search(rf"^    # (.*)\n    {name}:", source, re.MULTILINE)
        text = comment[1] if comment else "" if words[-1].startswith("see") else _DESCRIPTIONS[name]
        rows.append(_row(field.alias or name, ", ".join(words), field.default, text, field.is_required()))
    yield _section(path or "Top level", " ".join(model.__doc__.split()), rows)
    for kind in inner:
        yield from _model(kind, paths[kind], paths)


def _flattened(annotation: Any) -> Iterator[Any]:
    yield get_origin(annotation) or annotation
    for argument in get_args(annotation):
        yield from _flattened(argument)


def _row(name: str, value: str, default: object, text: str, is_required: bool) -> str:
    default = ", ".join(default) if isinstance(default, tuple) else default
    shown = f"`{str(default).lower()}`" if isinstance(default, int | float) else ""
    shown = f"`{default}`" if default and isinstance(default, str) else shown
    return f"| `{name}` | {value} | {'required' if is_required else shown} | {text} |"


def _section(title: str, text: str, rows: list[str]) -> str:
    table = "\n".join([_HEAD, *rows]) if rows else ""
    return f"### {title}\n\n{textwrap.fill(text, 120, break_on_hyphens=False)}\n\n{table}".strip()


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
