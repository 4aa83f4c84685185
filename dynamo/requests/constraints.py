"""The second pass of request validation: required members, lengths, ranges, patterns and enumerations.

It runs on the output of dynamo.requests.reading. Invariant: up to ten violations are reported together, in DynamoDB's
order and wording ("2 validation errors detected: Value ... at ... failed to satisfy constraint: ...").
"""

import re
from typing import Any, Final

from dynamo.arns import TABLE_ARN_PATTERN
from dynamo.errors import DynamoError, validation
from dynamo.limits import TABLE_ARN_CHARACTERS_MAX, VALIDATION_ERRORS_MAX
from dynamo.requests.model import Member, Shape
from dynamo.requests.quoting import as_java, as_json

TRANSACTION_ACTION: Final = "TransactWriteItem"
_NO_ACTION: Final = "TransactWriteRequest should contain Delete or Put or Update or ConditionCheck"
_ARN: Final = re.compile(r"arn:[^:]*:[^:]+:[^:]*:[^:]*:.+")
_ARN_FORMAT: Final = (
    "Valid ARN format is 'arn:<awsPartition>:<vendor>:<region>:<subscriber>:resourceType/resourceName', where "
    "Resource name must have length less than or equal to 255, Resource name must have length greater than or equal "
    "to 3, Resource name must satisfy regular expression pattern: [a-zA-Z0-9_.-]+"
)


def violations(shape: Shape, value: Any, path: str = "") -> list[str]:
    """Return a message for each constraint that `value` or its contents violate. `path` locates it in the request.

    The search of a collection stops at the reporting limit, so a body with a million nulls does not produce a million
    messages.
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
        # Recurse into nested containers. `_map_rules` has already checked the constraints on the values themselves.
        for name, element in value.items():
            if len(found) >= VALIDATION_ERRORS_MAX:
                break
            if element is not None and shape.element.kind in ("Structure", "List", "Map"):
                found += violations(_without_rules(shape.element), element, f"{path}.{name}.member")
    return found


def violation_error(found: list[str]) -> DynamoError:
    """Return the ValidationException for a non-empty list of violations."""
    listed = list(dict.fromkeys(found))[:VALIDATION_ERRORS_MAX]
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
    """Return the violations of `value` itself, not of its members or elements."""
    if shape.name == TRANSACTION_ACTION and not value:
        return [_violation("''", "transactItems", _NO_ACTION)]
    rules = _broken_rules(shape, value)
    if not rules and shape.is_table_reference and value.startswith("arn:") and not TABLE_ARN_PATTERN.fullmatch(value):
        rules = ["Invalid resource type" if _ARN.fullmatch(value) else _ARN_FORMAT]
    if rules and not shape.echoes_value:
        return [f"Value at '{path}' failed to satisfy constraint: {rule}" for rule in rules]
    return [_violation(f"'{as_java(shape, value)}'", path, rule) for rule in rules]


def _broken_rules(shape: Shape, value: Any) -> list[str]:
    if shape.enum and value not in shape.enum:
        return [f"Member must satisfy enum value set: [{', '.join(shape.enum)}]"]
    maximum = shape.maximum
    if shape.is_table_reference and value.startswith("arn:"):
        is_long = len(value) > TABLE_ARN_CHARACTERS_MAX
        return [f"Member must have length less than or equal to {TABLE_ARN_CHARACTERS_MAX}"] if is_long else []
    broken = []
    # An empty string is reported only as too short, not as a pattern mismatch.
    if shape.pattern is not None and value and not shape.pattern.fullmatch(value):
        broken.append(f"Member must satisfy regular expression pattern: {shape.pattern_text}")
    if shape.minimum is None and maximum is None:
        return broken
    is_number = shape.kind in ("Integer", "Long", "Double")
    measured, noun = (value, "value") if is_number else (len(value), "length")
    # DynamoDB checks the model's minimum length of 1 before the minimum for table names.
    minimum = 1 if shape.is_table_reference and not value else shape.minimum
    if minimum is not None and measured < minimum:
        broken.append(f"Member must have {noun} greater than or equal to {minimum}")
    if maximum is not None and measured > maximum:
        broken.append(f"Member must have {noun} less than or equal to {maximum}")
    return broken


def _map_rules(shape: Shape, value: dict[str, Any], path: str) -> list[str]:
    """Return the violations of a map's keys and values. Each kind is reported once for the whole map."""
    found = []
    for rules_of, elements, noun in ((shape.key, value.keys(), "keys"), (shape.element, value.values(), "value")):
        if rules_of is None:
            continue
        has_null = None in elements
        if has_null or any(_broken_rules(rules_of, element) for element in elements):
            rules = [*_rules(rules_of), *(["Member must not be null"] if has_null else [])]
            rule = f"Map {noun} must satisfy constraint: [{', '.join(rules)}]"
            text = as_json(value) if shape.name == "BatchGetRequestMap" else as_java(shape, value)
            found.append(_violation(f"'{text}'", path, rule))
    return found


def _rules(shape: Shape) -> list[str]:
    """Return all constraints on a map's keys or values, in the order in which DynamoDB's message lists them."""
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
