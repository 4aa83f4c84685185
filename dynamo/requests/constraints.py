"""Second pass over a request: required members, lengths, ranges, patterns, enumerations, all reported together.

Called by dynamo.requests.validator on what dynamo.requests.reading returned. Invariant: violations come in the
service's order and words, at most ten ("2 validation errors detected: Value ... at ... failed to satisfy constraint:
...").
"""

from __future__ import annotations

from typing import Any

import orjson

from dynamo.errors import DynamoError, validation
from dynamo.limits import TABLE_ARN_CHARACTERS_MAX, VALIDATION_ERRORS_MAX
from dynamo.requests.model import Member, Shape

_ECHO_BYTES_MAX = 4096


def violations(shape: Shape, value: Any, path: str = "") -> list[str]:
    """The violated constraints of `value` and what it holds; `path` is where it stands in the request.

    The search of a collection ends soon after the reported number is reached, or a body of a million nulls would become
    a million texts.
    """
    found = _own_violations(shape, value, path)
    if shape.kind == "Structure":
        for member in shape.members:
            found += _member(member, value.get(member.name), path)
    elif shape.kind == "List" and shape.element is not None:
        for number, element in enumerate(value, start=1):
            if len(found) >= VALIDATION_ERRORS_MAX:
                break
            where = f"{path}.{number}.member"
            found += violations(shape.element, element, where) if element is not None else [_null(where)]
    elif shape.kind == "Map" and shape.element is not None:
        found += _map_rules(shape, value, path)
        # Lists and structures in a map are searched; the constraints of the values themselves are map rules.
        for name, element in value.items():
            if len(found) >= VALIDATION_ERRORS_MAX:
                break
            if element is not None and shape.element.kind in ("Structure", "List", "Map"):
                found += violations(_without_rules(shape.element), element, f"{path}.{name}.member")
    return found


def violation_error(found: list[str]) -> DynamoError:
    """The ValidationException that reports `found` (not empty)."""
    listed = found[:VALIDATION_ERRORS_MAX]
    plural = "s" if len(listed) > 1 else ""
    return validation(f"{len(listed)} validation error{plural} detected: {'; '.join(listed)}")


def _violation(value_text: str, path: str, rule: str) -> str:
    return f"Value {value_text} at '{path}' failed to satisfy constraint: {rule}"


def _null(path: str) -> str:
    return _violation("null", path, "Member must not be null")


def _member(member: Member, value: Any, path: str) -> list[str]:
    where = f"{path}.{member.path_name}" if path else member.path_name
    if value is None:
        return [_null(where)] if member.required else []
    return violations(member.shape, value, where)


def _own_violations(shape: Shape, value: Any, path: str) -> list[str]:
    """The constraints of this value alone."""
    rules = _broken_rules(shape, value)
    if rules and not shape.echoes_value:
        return [f"Value at '{path}' failed to satisfy constraint: {rule}" for rule in rules]
    return [_violation(f"'{_format_value(shape, value)}'", path, rule) for rule in rules]


def _broken_rules(shape: Shape, value: Any) -> list[str]:
    if shape.enum and value not in shape.enum:
        return [f"Member must satisfy enum value set: [{', '.join(shape.enum)}]"]
    maximum = shape.maximum
    if shape.is_table_reference and value.startswith("arn:"):
        is_long = len(value) > TABLE_ARN_CHARACTERS_MAX
        return [f"Member must have length less than or equal to {TABLE_ARN_CHARACTERS_MAX}"] if is_long else []
    broken = []
    # An empty name is reported as too short only.
    if shape.pattern is not None and value and not shape.pattern.fullmatch(value):
        broken.append(f"Member must satisfy regular expression pattern: {shape.pattern_text}")
    if shape.minimum is None and maximum is None:
        return broken
    is_number = shape.kind in ("Integer", "Long", "Double")
    measured, noun = (value, "value") if is_number else (len(value), "length")
    if shape.minimum is not None and measured < shape.minimum:
        broken.append(f"Member must have {noun} greater than or equal to {shape.minimum}")
    if maximum is not None and measured > maximum:
        broken.append(f"Member must have {noun} less than or equal to {maximum}")
    return broken


def _map_rules(shape: Shape, value: dict[str, Any], path: str) -> list[str]:
    """Constraints of a map's keys and values are reported once for the whole map."""
    found = []
    for rules_of, elements, noun in ((shape.key, value.keys(), "keys"), (shape.element, value.values(), "value")):
        if rules_of is None:
            continue
        has_null = None in elements
        if has_null or any(_broken_rules(rules_of, element) for element in elements):
            rules = [*_rules(rules_of), *(["Member must not be null"] if has_null else [])]
            rule = f"Map {noun} must satisfy constraint: [{', '.join(rules)}]"
            text = _json(value) if rules_of.is_table_reference else _format_value(shape, value)
            found.append(_violation(f"'{text}'", path, rule))
    return found


def _json(value: Any) -> str:
    """The start of a value, for a message. A batch can have megabytes of items."""
    try:
        text = orjson.dumps(value)
    except orjson.JSONEncodeError:
        return "{...}"  # nested too deeply to be printed
    return text.decode() if len(text) <= _ECHO_BYTES_MAX else text[:_ECHO_BYTES_MAX].decode(errors="ignore") + "..."


def _rules(shape: Shape) -> list[str]:
    """All constraints of a map's key or value, in the order the service lists them there."""
    if shape.enum:
        return [f"Member must satisfy enum value set: [{', '.join(shape.enum)}]"]
    rules = []
    if shape.maximum is not None:
        rules.append(f"Member must have length less than or equal to {shape.maximum}")
    if shape.minimum is not None:
        rules.append(f"Member must have length greater than or equal to {shape.minimum}")
    if shape.pattern is not None:
        rules.append(f"Member must satisfy regular expression pattern: {shape.pattern_text}")
    return rules


def _without_rules(shape: Shape) -> Shape:
    return Shape(shape.name, shape.kind, shape.members, shape.element, shape.key)


def _format_value(shape: Shape, value: Any) -> str:
    """`value` as the service prints it: `[a, b]`, `{k=v}`, `KeySchemaElement(attributeName=pk, keyType=HASH)`."""
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    if shape.kind == "List" and shape.element is not None:
        element_shape = shape.element
        return f"[{', '.join(_format_value(element_shape, element) for element in value)}]"
    if shape.kind == "Map" and shape.element is not None:
        element_shape = shape.element
        return f"{{{', '.join(f'{name}={_format_value(element_shape, element)}' for name, element in value.items())}}}"
    if shape.kind == "Structure":
        members = (
            f"{member.path_name}={_format_value(member.shape, value.get(member.name))}" for member in shape.members
        )
        return f"{shape.name}({', '.join(members)})"
    return str(value)
