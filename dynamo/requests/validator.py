"""Validates request bodies against the service model.

Invariant: the result of `validate` satisfies the model, except for attribute values (Item, Key and so on), which
dynamo.values.canonical_item validates later. Their JSON types are checked here only if the fast path fails, because a
wrong JSON type anywhere must be reported before any other violation.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import cache
from typing import Any, Final

from dynamo.errors import DynamoError, serialization, validation
from dynamo.json_types import structure_error
from dynamo.requests.constraints import TRANSACTION_ACTION, violation_error, violations
from dynamo.requests.create_table import refuse_unsupported
from dynamo.requests.differences import (
    EMPTY_NAME_WITH_OTHERS,
    NAMING_OPERATIONS,
    NULL_REJECTING_OPERATIONS,
    OWN_MESSAGES,
    REPORTED_ALONE,
    REPORTED_WITHOUT_VALUE,
    RESOURCE_ARN_FIRST_OPERATIONS,
    TABLE_NAME_FIRST_OPERATIONS,
)
from dynamo.requests.model import Service, Shape, input_shape, load_service_model
from dynamo.requests.reading import INTEGER_BOUNDS, read

_Accepts = Callable[[Any], Any]
# The Python type that a member must have, and a test of its value (None if the type is sufficient).
_Rule = tuple[type, _Accepts | None]

_CACHED_VALUES_MAX: Final = 256

_TYPE_BY_KIND: Final[dict[str, type]] = {
    "String": str,
    "Blob": str,
    "Boolean": bool,
    "Integer": int,
    "Long": int,
    "Double": float,
    "Date": float,
    "List": list,
    "Map": dict,
    "Structure": dict,
    "AttributeValue": dict,
    "AttributeMap": dict,
}


class RequestValidator:
    def __init__(self, operation: str, may_be_empty: str = "") -> None:
        """An empty list in the member `may_be_empty` counts as missing, although the model forbids it."""
        self.operation = operation
        self._may_be_empty = may_be_empty
        self._shape = input_shape(operation)
        self._rules: dict[str, _Rule] = {member.name: _rule(member.shape) for member in self._shape.members}
        self._required = tuple(member.name for member in self._shape.members if member.required)
        self._table_name = next((member for member in self._shape.members if member.name == "TableName"), None)

    def validate(self, body: object) -> dict[str, Any]:
        """Validate a parsed JSON body, and return it without null and unknown members. May return `body` itself.

        Raises SerializationException for a wrong JSON type, or else ValidationException with the violated constraints.
        """
        # Fast path for clearly valid requests, with one lookup per member. Anything doubtful gets the full validation.
        if type(body) is dict:
            rules = self._rules
            for name, value in body.items():
                rule = rules.get(name)
                if rule is None or type(value) is not rule[0]:
                    break
                accepts = rule[1]
                if accepts is not None and not accepts(value):
                    break
            else:
                for name in self._required:
                    if name not in body:
                        break
                else:
                    return body
        return self._validate_in_full(body)

    def check_types(self, body: object) -> None:
        """Check all JSON types in a body, including those inside attribute values. Raises SerializationException.

        `validate` may skip attribute values. Call this before reporting a ValidationException, because a type error
        takes precedence.
        """
        read(self._shape, body)

    def _validate_in_full(self, body: object) -> dict[str, Any]:
        if body is None:
            raise structure_error(body, is_element=False)
        request: dict[str, Any] = read(self._shape, body)
        if self.operation in NULL_REJECTING_OPERATIONS and isinstance(body, dict):
            for name in self._rules:
                if name in body and body[name] is None:
                    raise serialization(f"The member {name} must not be null")
        if request.get(self._may_be_empty) == []:
            del request[self._may_be_empty]
        self._check_table_name(request)
        if "GlobalTableSourceArn" in request:
            # Such a request has no key schema. Report the unsupported feature rather than the missing schema.
            refuse_unsupported(request)
        found = violations(self._shape, request)
        if found:
            found = [one for one in found if (self.operation, _path_of(one)) in REPORTED_ALONE] or found
            raise self._only_error(found[0]) if len(found) == 1 else violation_error(found)
        return request

    def _only_error(self, violation: str) -> DynamoError:
        """Return the error for a request's only violation, which some operations word in their own way."""
        if message := OWN_MESSAGES.get((self.operation, _path_of(violation))):
            return validation(message.format(violation))
        return violation_error([self._without_value(violation)])

    def _without_value(self, violation: str) -> str:
        """Reword a request's only violation if DynamoDB reports it without the value (see REPORTED_WITHOUT_VALUE)."""
        pattern = REPORTED_WITHOUT_VALUE.get(self.operation)
        matched = pattern.fullmatch(violation) if pattern is not None else None
        if matched is None:
            return violation
        place, rule = matched.groups()
        first, *between = place.split(".")
        # Capitalise the member names, but not the table name between them.
        names = [first[0].upper() + first[1:], *between]
        if len(names) > 1:
            names[-1] = names[-1].capitalize()
        return f"Value at '{'.'.join(names)}' {rule}"

    def _check_table_name(self, request: dict[str, Any]) -> None:
        """Raise for the TableName and ResourceArn errors that DynamoDB reports before all others."""
        if self.operation in RESOURCE_ARN_FIRST_OPERATIONS and request.get("ResourceArn") is None:
            raise validation("Invalid TableArn")
        if self._table_name is None or not self._table_name.required:
            return
        name = request.get("TableName")
        if name is None:
            if self.operation in TABLE_NAME_FIRST_OPERATIONS:
                raise validation("The parameter 'TableName' is required but was not present in the request")
            return
        if self.operation in NAMING_OPERATIONS or (name == "" and self.operation not in EMPTY_NAME_WITH_OTHERS):
            shape = self._table_name.shape
            if self.operation in NAMING_OPERATIONS and name == "":
                shape = replace(shape, is_table_reference=False)
            found = violations(shape, name, self._table_name.path_name)
            if found:
                raise violation_error(found)


@cache
def operation_names(service: Service = "dynamodb") -> frozenset[str]:
    """Return the names of all operations in the service model, including those that Trizone does not implement."""
    return frozenset(load_service_model(service)["operations"])


@cache
def validator_for(operation: str, may_be_empty: str = "") -> RequestValidator:
    """Return the cached validator for `operation`. Raises KeyError if the operation is not in the models."""
    return RequestValidator(operation, may_be_empty)


def _path_of(violation: str) -> str:
    return violation.rpartition(" at '")[2].partition("'")[0]


def _rule(shape: Shape) -> _Rule:
    return _TYPE_BY_KIND[shape.kind], _value_test(shape)


def _value_test(shape: Shape) -> _Accepts | None:
    """Return a fast check that a correctly typed value is valid as is, or None if the type check is sufficient."""
    if shape.kind in ("AttributeValue", "AttributeMap", "Boolean"):
        return None
    if shape.kind == "Structure":
        return _structure_test(shape)
    tests = [test for test in (_scalar_test(shape), _elements_test(shape)) if test is not None]
    if len(tests) == 2:
        first, second = tests
        return lambda value: first(value) and second(value)
    return tests[0] if tests else None


def _scalar_test(shape: Shape) -> _Accepts | None:
    """Return a test of a value's enumeration, pattern, length or range, or None if it has no such constraint."""
    if shape.enum:
        return frozenset(shape.enum).__contains__
    least = shape.minimum if shape.minimum is not None else 0
    most = shape.maximum
    if shape.is_table_reference:
        return _with_cache(lambda value: not violations(shape, value))
    if shape.pattern is not None:
        matches = shape.pattern.fullmatch

        def fits(value: str) -> bool:
            return matches(value) is not None and least <= len(value) and (most is None or len(value) <= most)

        return fits
    if shape.kind in INTEGER_BOUNDS:
        lowest_held, highest_held = INTEGER_BOUNDS[shape.kind]
        least = lowest_held if shape.minimum is None else shape.minimum
        highest = highest_held if most is None else most
        return lambda value: least <= value <= highest
    if shape.minimum is None and most is None:
        return None
    if shape.kind == "Double":
        lowest = shape.minimum
        return lambda value: (lowest is None or value >= lowest) and (most is None or value <= most)
    return lambda value: least <= len(value) and (most is None or len(value) <= most)


def _with_cache(accepts: _Accepts) -> _Accepts:
    """Wrap `accepts` with a cache of accepted values, for inputs that repeat often, such as table names."""
    accepted: set[str] = set()

    def test(value: str) -> bool:
        if value in accepted:
            return True
        if not accepts(value):
            return False
        if len(accepted) >= _CACHED_VALUES_MAX:
            accepted.clear()
        accepted.add(value)
        return True

    return test


def _elements_test(shape: Shape) -> _Accepts | None:
    """Return a test of the keys and elements of a list or map, or None for any other shape."""
    if shape.element is None:
        return None
    expected, accepts = _rule(shape.element)
    key_accepts = _value_test(shape.key) if shape.key is not None else None

    def test(value: Any) -> bool:
        if key_accepts is not None and not all(map(key_accepts, value)):
            return False
        elements = value.values() if type(value) is dict else value
        for element in elements:
            if type(element) is not expected or (accepts is not None and not accepts(element)):
                return False
        return True

    return test


def _structure_test(shape: Shape) -> _Accepts:
    rules = {member.name: _rule(member.shape) for member in shape.members}
    required = tuple(member.name for member in shape.members if member.required)
    may_be_empty = shape.name != TRANSACTION_ACTION

    def test(value: dict[str, Any]) -> bool:
        for name, inner in value.items():
            rule = rules.get(name)
            if rule is None or type(inner) is not rule[0] or (rule[1] is not None and not rule[1](inner)):
                return False
        return all(name in value for name in required) and (may_be_empty or bool(value))

    return test
