"""Translates legacy parameters (Expected, filters, AttributeUpdates, AttributesToGet, KeyConditions) to expressions.

The router does this before it looks up the table, so nodes only handle expressions. The translated text (see
dynamo.expressions.translations) depends only on the structure of the parameter, so its parsed form can be cached. Only
this module creates translations, and clients cannot send them.

Conditions use the placeholders #c0 and :c0, updates use #u0 and :u0, and projections use #p0, so the names and values
of several translations can be merged.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from dynamo.errors import invalid_parameter, validation
from dynamo.expressions.translations import write_condition, write_lines
from dynamo.limits import LEGACY_ATTRIBUTES_MAX, LEGACY_LISTED_VALUES_MAX
from dynamo.queries.key_conditions import AttributeCondition, KeyConditions
from dynamo.values import AttributeValue, Item, canonical_value, check_name, compare_values

# The minimum and maximum number of arguments of each comparison operator.
_ONE: Final = (1, 1)
_ARGUMENTS: Final[Mapping[str, tuple[int, int | None]]] = {
    "EQ": _ONE,
    "NE": _ONE,
    "LE": _ONE,
    "LT": _ONE,
    "GE": _ONE,
    "GT": _ONE,
    "CONTAINS": _ONE,
    "NOT_CONTAINS": _ONE,
    "BEGINS_WITH": _ONE,
    "NULL": (0, 0),
    "NOT_NULL": (0, 0),
    "IN": (1, None),
    "BETWEEN": (2, 2),
}
_SCALARS: Final = frozenset({"S", "N", "B"})
# The argument types that each operator accepts. Operators that are not listed accept all types.
_TYPES: Final[Mapping[str, frozenset[str]]] = {
    "LE": _SCALARS,
    "LT": _SCALARS,
    "GE": _SCALARS,
    "GT": _SCALARS,
    "IN": _SCALARS,
    "BETWEEN": _SCALARS,
    "BEGINS_WITH": frozenset({"S", "B"}),
    "CONTAINS": _SCALARS | {"BOOL", "NULL"},
    "NOT_CONTAINS": _SCALARS | {"BOOL", "NULL"},
}
_KEY_OPERATORS: Final = {
    "EQ": "=",
    "LE": "<=",
    "LT": "<",
    "GE": ">=",
    "GT": ">",
    "BETWEEN": "BETWEEN",
    "BEGINS_WITH": "begins_with",
}
_SETS: Final = frozenset({"SS", "NS", "BS"})
_ADDABLE: Final = _SETS | {"N", "L"}


@dataclass(frozen=True, slots=True)
class Translated:
    """A translated parameter with its names and canonical values. `text` is used in place of an expression string."""

    text: str
    names: dict[str, str]
    values: Item


class _Placeholders:
    """Allocates the name and value placeholders of one translation."""

    def __init__(self, kind: str) -> None:
        self.names: dict[str, str] = {}
        self.values: Item = {}
        self._kind = kind

    def name(self, attribute: str) -> str:
        placeholder = f"#{self._kind}{len(self.names)}"
        self.names[placeholder] = attribute
        return placeholder

    def value(self, value: AttributeValue) -> str:
        placeholder = f":{self._kind}{len(self.values)}"
        self.values[placeholder] = value
        return placeholder

    def translated(self, text: str) -> Translated:
        """Return the finished translation. Raises ValidationException if it has too many attributes."""
        if len(self.names) > LEGACY_ATTRIBUTES_MAX:
            raise invalid_parameter(f"Too many attributes in one parameter, the limit is {LEGACY_ATTRIBUTES_MAX}")
        return Translated(text, self.names, self.values)


# -- conditions


def translate_filter(conditions: Mapping[str, Any] | None, conditional_operator: str | None) -> Translated | None:
    """Translate QueryFilter or ScanFilter to a filter, or return None if absent. Values are canonicalised in place.

    DynamoDB accepts an empty attribute name in a filter, although no item can have one. Raises SerializationException
    for a value with wrong JSON types, and ValidationException for other errors.
    """
    checked: dict[str, tuple[str, list[AttributeValue]]] = {}
    for attribute, condition in (conditions or {}).items():
        operator = condition["ComparisonOperator"]
        values = _operands(condition.get("AttributeValueList"))
        _check_arguments(operator, values)
        checked[attribute] = (operator, values)
    return _condition(checked, conditional_operator)


def translate_expected(expected: Mapping[str, Any] | None, conditional_operator: str | None) -> Translated | None:
    """Translate Expected to a condition, or return None if absent. Raises the same errors as `translate_filter`."""
    checked = {attribute: _expectation(attribute, condition) for attribute, condition in (expected or {}).items()}
    return _condition(checked, conditional_operator)


def key_conditions_of_parameter(conditions: Mapping[str, Any]) -> KeyConditions:
    """Convert the legacy KeyConditions parameter to the form that `key_conditions_of_expression` returns.

    Raises SerializationException for a value with wrong JSON types, and ValidationException for other errors.
    """
    keyed: dict[str, AttributeCondition] = {}
    for attribute, condition in conditions.items():
        operator = condition["ComparisonOperator"]
        values = _operands(condition.get("AttributeValueList"))
        _check_arguments(operator, values)
        keyed[attribute] = AttributeCondition(_KEY_OPERATORS.get(operator, operator), tuple(values))
    if not keyed:
        raise validation("Conditions can be of length 1 or 2 only")
    return keyed


def _expectation(attribute: str, condition: Mapping[str, Any]) -> tuple[str, list[AttributeValue]]:
    """Return the operator and arguments of one entry of Expected, in any of its three forms."""
    check_name(attribute)
    operator: str | None = condition.get("ComparisonOperator")
    listed = condition.get("AttributeValueList")
    single = condition.get("Value")
    exists: bool | None = condition.get("Exists")
    if listed is not None and single is not None:
        raise invalid_parameter(f"Value and AttributeValueList cannot be used together for Attribute: {attribute}")
    if operator is None:
        return _existence(attribute, listed, single, exists)
    if exists is not None:
        raise invalid_parameter(f"Exists and ComparisonOperator cannot be used together for Attribute: {attribute}")
    if listed is None and single is None and _ARGUMENTS[operator] != (0, 0):
        raise invalid_parameter(
            f"Value or AttributeValueList must be used with ComparisonOperator: {operator} for Attribute: {attribute}"
        )
    values = _operands(listed if single is None else [single])
    _check_arguments(operator, values)
    return operator, values


def _existence(attribute: str, listed: Any, single: Any, exists: bool | None) -> tuple[str, list[AttributeValue]]:
    """Return the operator and arguments of an Expected entry that uses Value or Exists without a ComparisonOperator."""
    if listed is not None:
        raise invalid_parameter(
            f"AttributeValueList can only be used with a ComparisonOperator for Attribute: {attribute}"
        )
    if exists is False:
        if single is not None:
            raise invalid_parameter(f"Value cannot be used when Exists is false for Attribute: {attribute}")
        return "NULL", []
    if single is None:
        shown = "null" if exists is None else "true"
        raise invalid_parameter(f"Value must be provided when Exists is {shown} for Attribute: {attribute}")
    return "EQ", _operands([single])


def _operands(raw: Iterable[Any] | None) -> list[AttributeValue]:
    return [canonical_value(value) for value in raw or ()]


def _check_arguments(operator: str, values: list[AttributeValue]) -> None:
    at_least, at_most = _ARGUMENTS[operator]
    if len(values) < at_least or (at_most is not None and len(values) > at_most):
        raise invalid_parameter(f"Invalid number of argument(s) for the {operator} ComparisonOperator")
    kinds = [next(iter(value)) for value in values]
    if len(set(kinds)) > 1:
        raise invalid_parameter("AttributeValues inside AttributeValueList must be of same type")
    allowed = _TYPES.get(operator)
    if kinds and allowed is not None and kinds[0] not in allowed:
        raise invalid_parameter(f"ComparisonOperator {operator} is not valid for {kinds[0]} AttributeValue type")
    if operator == "BETWEEN" and (compare_values(values[0], values[1]) or 0) > 0:
        raise invalid_parameter(
            "The BETWEEN condition was provided a range where the lower bound is greater than the upper bound"
        )


def _condition(
    checked: Mapping[str, tuple[str, list[AttributeValue]]], conditional_operator: str | None
) -> Translated | None:
    if conditional_operator is not None and len(checked) < 2:
        raise validation(
            "ConditionalOperator can only be used when Filter or Expected has two or more elements"
            if checked
            else "ConditionalOperator cannot be used without Filter or Expected"
        )
    if not checked:
        return None
    placeholders = _Placeholders("c")
    clauses = []
    listed = 0
    for attribute, (operator, values) in checked.items():
        name = placeholders.name(attribute)
        if operator == "IN":
            listed += len(values)
            values = [{"L": values}]
        clauses.append(" ".join([operator, name, *[placeholders.value(value) for value in values]]))
    if listed > LEGACY_LISTED_VALUES_MAX:
        raise invalid_parameter(
            f"Too many values for the IN ComparisonOperator, the limit is {LEGACY_LISTED_VALUES_MAX}"
        )
    return placeholders.translated(write_condition(conditional_operator or "AND", clauses))


# -- updates and projections


def translate_updates(updates: Mapping[str, Any] | None) -> Translated | None:
    """Translate AttributeUpdates to an update, or return None if it is empty. Values are canonicalised in place.

    Raises SerializationException for a value with wrong JSON types, and ValidationException for other errors.
    """
    placeholders = _Placeholders("u")
    actions = []
    for attribute, update in (updates or {}).items():
        # Prevents storing an attribute under a name that PutItem would reject.
        check_name(attribute)
        action = update.get("Action") or "PUT"
        raw = update.get("Value")
        value = None if raw is None else canonical_value(raw)
        _check_action(action, value)
        name = placeholders.name(attribute)
        if value is None:
            actions.append(f"REMOVE {name}")
        else:
            actions.append(f"{'SET' if action == 'PUT' else action} {name} {placeholders.value(value)}")
    return placeholders.translated(write_lines(actions)) if actions else None


def translate_attributes_to_get(attributes: Iterable[str]) -> Translated:
    """Translate AttributesToGet to a projection. Raises ValidationException for an invalid or duplicate name."""
    placeholders = _Placeholders("p")
    seen: set[str] = set()
    for attribute in attributes:
        check_name(attribute)
        if attribute in seen:
            raise invalid_parameter(f"Duplicate value in attribute name: {attribute}")
        seen.add(attribute)
        placeholders.name(attribute)
    return placeholders.translated(write_lines(list(placeholders.names)))


def _check_action(action: str, value: AttributeValue | None) -> None:
    if value is None:
        if action != "DELETE":
            raise invalid_parameter("Only DELETE action is allowed when no attribute value is specified")
        return
    (kind,) = value
    if action == "DELETE" and kind not in _SETS:
        raise invalid_parameter(f"DELETE action with value is not supported for the type {kind}")
    if action == "ADD" and kind not in _ADDABLE:
        raise invalid_parameter(f"ADD action is not supported for the type {kind}")
