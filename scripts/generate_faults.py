"""Write docs/reference/faults.md from the table of faults, the schema of scenarios and scripts/fault_notes.md.

Run by `make fault-reference`. A scenario key is described by the comment above its field, or else in the notes.
"""

import inspect
import re
import textwrap
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from string import Template
from typing import Any, get_args, get_origin

from chaos import victims
from chaos.faults.base import ChaosFault
from chaos.faults.registry import SCENARIO_ONLY
from chaos.scenario import Scenario
from chaos.spans import Span
from scripts.wrapping import wrap
from topology.base.faults import FAULTS, TYPE_NAMES, Fault

PAGE = Path(__file__).resolve().parent.parent / "docs" / "reference" / "faults.md"
_TEMPLATE, _GLOSSARY = Path(__file__).with_name("fault_notes.md").read_text(encoding="utf-8").split("\n<!--")
_DESCRIPTIONS = dict(re.findall(r"^- (\w+): (.*)", _GLOSSARY, re.MULTILINE))
_NAMES: dict[Any, str] = {**TYPE_NAMES, Span: "a number or range", tuple: "a list", dict: "a mapping"}
# Shorter words than those of error messages.
_ABBREVIATIONS = {"a whole number": "integer", "a number": "number", "true or false": "boolean", " from ": ", "}
_BOUNDS = {"ge": "at least", "gt": "above", "le": "at most"}
_VICTIM = "A node (n1), an AZ (az-b) or, for links, a router (r1)."
# A key is described only once in a part of the page if at least this many of its sections have it.
_SHARED_BY_MIN = 3


@dataclass(frozen=True, slots=True)
class _Key:
    name: str
    values: str
    description: str


@dataclass(frozen=True, slots=True)
class _Section:
    title: str
    text: str
    # For each key, "required", its default, or None.
    defaults: dict[_Key, str | None]


def page() -> str:
    return Template(_TEMPLATE).substitute(
        faults=_part([_fault(fault) for fault in FAULTS]),
        scenario_faults=_part([section for name, kind in SCENARIO_ONLY.items() for section in _model(kind, name, {})]),
        victims=textwrap.dedent(str(victims.__doc__).split("\n\n")[-1]).strip(),
        keys=_part(list(_model(Scenario, "", {}))),
    )


def _fault(fault: Fault) -> _Section:
    defaults = {}
    for key in fault.parameters:
        text = _VICTIM if key.name == "victim" else key.description
        defaults[_Key(key.name, key.expected, text)] = _default(key.default, is_required=key.is_required)
    return _Section(fault.name, fault.description, defaults)


def _model(model: Any, path: str, paths: dict[type, str]) -> Iterator[_Section]:
    """Yield the sections for a model and those in it. `paths` has the models that already have a section."""
    source = "".join(inspect.getsource(base) for base in model.__mro__ if base.__module__.startswith("chaos."))
    defaults, inner = {}, []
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
        if path == "workload":
            # Each key is the title of one of the next sections.
            continue
        values = re.sub(r", at least (\S+), at most ", r" from \1 to ", ", ".join(words))
        comment = re.search(rf"^    # (.*)\n    {name}:", source, re.MULTILINE)
        text = comment[1] if comment else "" if words[-1].startswith("see") else _DESCRIPTIONS[name]
        defaults[_Key(field.alias or name, values, text)] = _default(field.default, is_required=field.is_required())
    yield _Section(path or "Top level", " ".join(model.__doc__.split()), defaults)
    for kind in inner:
        yield from _model(kind, paths[kind], paths)


def _flattened(annotation: Any) -> Iterator[Any]:
    yield get_origin(annotation) or annotation
    for argument in get_args(annotation):
        yield from _flattened(argument)


def _default(value: object, *, is_required: bool) -> str | None:
    if is_required:
        return "required"
    if isinstance(value, int | float):
        return f"default `{str(value).lower()}`"
    text = ", ".join(value) if isinstance(value, tuple) else value
    return f"default `{text}`" if text and isinstance(text, str) else None


def _part(sections: list[_Section]) -> str:
    """Describe the keys that many sections share, and then each section. Of keys with one name, only one is shared."""
    counts = Counter(key for section in sections for key in section.defaults)
    by_name: dict[str, _Key] = {}
    for key, count in counts.most_common():
        if count >= _SHARED_BY_MIN:
            by_name.setdefault(key.name, key)
    # For each shared key, its default if that is the same in all sections.
    shared: dict[_Key, str | None] = {}
    for key in by_name.values():
        defaults = {section.defaults[key] for section in sections if key in section.defaults}
        shared[key] = defaults.pop() if len(defaults) == 1 else None
    blocks = ["Common keys:", "\n".join(_entry(key, default) for key, default in shared.items())]
    for section in sections:
        keys = section.defaults.items()
        entries = [_entry(key, default) for key, default in keys if key not in shared]
        notes = {key: f" ({default})" for key, default in keys if default and not shared.get(key)}
        if common := [f"`{key.name}`{notes.get(key, '')}" for key, _ in keys if key in shared]:
            entries.insert(0, wrap(f"- {', '.join(common)}", indent="  "))
        blocks += [f"### {section.title}", wrap(section.text), "\n".join(entries)]
    return "\n\n".join(block for block in blocks if block)


def _entry(key: _Key, default: str | None) -> str:
    values = re.sub("|".join(_ABBREVIATIONS), lambda found: _ABBREVIATIONS[found[0]], key.values)
    head = f"- `{key.name}` ({values}; {default})" if default else f"- `{key.name}` ({values})"
    return wrap(f"{head}: {key.description}" if key.description else head, indent="  ")


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
