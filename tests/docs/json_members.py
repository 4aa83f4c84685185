"""Derives the members of a JSON document from samples and from types, and renders them as a table.

Members are named by jq paths such as `.nodes[].id`. `.*` stands for the keys of a map.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from pydantic import TypeAdapter

# The JSON types that were found at each path.
Members = dict[str, set[str]]
# Declares an object whose content is not listed, such as an item.
Opaque = dict[str, Any]
TYPES = {str: "string", bool: "boolean", int: "number", float: "number", list: "list", dict: "object"}
SCHEMA_TYPES = {"integer": "number", "array": "list"}


def members_of(samples: Iterable[object], declared: Mapping[str, Any]) -> Members:
    """Merge the members of the samples with those of the Python types in `declared`, whose keys are paths.

    Only a declaration makes a member nullable, because a null in a sample can depend on timing.
    """
    members: Members = defaultdict(set)
    for path, annotation in declared.items():
        schema = TypeAdapter(annotation).json_schema(mode="serialization")
        for member, kind in _of_schema(schema, path, schema.get("$defs", {})):
            members[member].add(kind)
    for path in list(members):
        for step in re.finditer(r"\[\]|\.", path):
            members[path[: step.start()]].add("list" if step[0] == "[]" else "object")
    # The paths whose keys are data and not the names of members.
    maps = {path.removesuffix(".*") for path in members if path.endswith(".*")}
    opaque = {path for path, kinds in members.items() if "any" in kinds}
    for sample in samples:
        for member, kinds in _of_sample(sample, "", maps, opaque):
            members[member] |= kinds
    return dict(members)


def unknown_in(members: Members) -> list[str]:
    """The paths that were only ever null or empty, so that their type is unknown."""
    parents = {path.removesuffix("[]") if path.endswith("[]") else path.rpartition(".")[0] for path in members if path}
    return [
        path for path, kinds in members.items() if not kinds or (kinds & {"list", "object"} and path not in parents)
    ]


def _of_sample(value: object, path: str, maps: set[str], opaque: set[str]) -> Iterator[tuple[str, set[str]]]:
    if path in opaque:
        return
    yield path, set() if value is None else {TYPES[type(value)]}
    if isinstance(value, list):
        for element in value:
            yield from _of_sample(element, f"{path}[]", maps, opaque)
    elif isinstance(value, dict):
        for name, member in value.items():
            yield from _of_sample(member, f"{path}.{'*' if path in maps else name}", maps, opaque)


def _of_schema(schema: Any, path: str, definitions: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    if schema is True or not schema.keys() & {"$ref", "anyOf", "type"}:
        yield path, "any"
    elif "$ref" in schema:
        yield from _of_schema(definitions[schema["$ref"].rpartition("/")[2]], path, definitions)
    elif "anyOf" in schema:
        for alternative in schema["anyOf"]:
            yield from _of_schema(alternative, path, definitions)
    else:
        yield path, SCHEMA_TYPES.get(schema["type"], schema["type"])
        children = [(f".{name}", child) for name, child in schema.get("properties", {}).items()]
        children += [("[]", child) for child in (schema.get("items"), *schema.get("prefixItems", ())) if child]
        if values := schema.get("additionalProperties"):
            children.append((".*", values))
        for step, child in children:
            yield from _of_schema(child, path + step, definitions)


def table_of(members: Members) -> str:
    """A Markdown table with a row for each object. Objects that have the same members share a row.

    A document that is a single object gets one line instead.
    """
    objects: dict[str, dict[str, list[str]]] = defaultdict(lambda: defaultdict(list))
    for path in sorted(members):
        if path and not path.endswith(("[]", ".*")):
            parent, _, name = path.rpartition(".")
            objects[parent][_type_of(path, members)].append(f"`{name}`")
    rows: dict[str, list[str]] = defaultdict(list)
    for path, names_by_type in sorted(objects.items()):
        text = "; ".join(f"{kind} {', '.join(names)}" for kind, names in sorted(names_by_type.items()))
        rows[text].append(f"`.{path.removeprefix('.')}`")
    if not rows:
        return ""
    if list(objects) == [""]:
        return f"Members: {next(iter(rows))}.\n"
    return "| Object | Members |\n|---|---|\n" + "".join(
        f"| {', '.join(paths)} | {text} |\n" for text, paths in rows.items()
    )


def _type_of(path: str, members: Members) -> str:
    words = []
    for kind in sorted(members[path] - {"null"}):
        if kind == "list":
            words.append(f"[{_type_of(f'{path}[]', members)}]")
        elif kind == "object" and members.get(f"{path}.*", {"any"}) != {"any"}:
            words.append(f"{{{_type_of(f'{path}.*', members)}}}")
        else:
            words.append(kind)
    return " or ".join(words) + "?" * ("null" in members[path])
