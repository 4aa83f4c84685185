"""Parses and validates the expression parameters of a request.

Errors are reported in DynamoDB's order: mixed legacy and expression parameters, then placeholders without expressions,
then errors in the expressions themselves.
"""

from collections.abc import Collection
from typing import Any, Final

import orjson

from dynamo.errors import DynamoError, validation
from dynamo.expressions import (
    Condition,
    Projection,
    Update,
    check_expressions,
    check_substitutions_size,
    parse_condition,
    parse_projection,
    parse_update,
)
from dynamo.expressions.check import check_names_map, check_values_map
from dynamo.expressions.error_texts import ITEM_TOO_LARGE
from dynamo.expressions.update_size import update_size
from dynamo.limits import EXPRESSION_SUBSTITUTIONS_BYTES_MAX, ITEM_BYTES_MAX
from dynamo.queries.filters import check_key_paths
from dynamo.queries.legacy import translate_attributes_to_get, translate_expected, translate_updates
from dynamo.values import Item, canonical_item, canonical_value
from dynamo.wording import TwoWordings, newer_text
from router.operations.call import Call, operation_of
from topology.catalog.tables import TableInfo

_UPDATING: Final = ("UpdateItem", "TransactWriteItems")
_VALUE_PARAMETERS: Final = frozenset(
    {
        "ConditionExpression",
        "UpdateExpression",
        "FilterExpression",
        "KeyConditionExpression",
        "SearchConditionExpression",
    }
)


class ParameterNames:
    """An operation's expression parameters and legacy parameters, in the order of DynamoDB's error messages."""

    __slots__ = ("_all", "expressions", "legacy")

    def __init__(self, expressions: tuple[str, ...], legacy: tuple[str, ...]) -> None:
        self.expressions = expressions
        self.legacy = legacy
        self._all = frozenset((*expressions, *legacy, "ExpressionAttributeNames", "ExpressionAttributeValues"))

    def check_combination(self, request: dict[str, Any]) -> bool:
        """Return whether the request has any of the parameters. Raises ValidationException for an invalid mix."""
        if self._all.isdisjoint(request):
            return False
        given = [name for name in self.expressions if name in request]
        has_legacy = False
        for name in self.legacy:
            if name in request:
                has_legacy = True
                if given:
                    self._refuse_mixture(request, given)
        if "ExpressionAttributeNames" in request:
            if not given:
                raise validation("ExpressionAttributeNames can only be specified when using expressions")
            if not request["ExpressionAttributeNames"]:
                raise validation("ExpressionAttributeNames must not be empty")
        if "ExpressionAttributeValues" in request:
            users = [name for name in self.expressions if name in _VALUE_PARAMETERS]
            if users and not any(name in request for name in users):
                text = "ExpressionAttributeValues can only be specified when using expressions"
                verb = "is" if len(users) == 1 else "are"
                raise TwoWordings(f"{text}: {' and '.join(users)} {verb} null", text)
            if not request["ExpressionAttributeValues"]:
                raise validation("ExpressionAttributeValues must not be empty")
        return has_legacy or bool(given)

    def _refuse_mixture(self, request: dict[str, Any], given: list[str]) -> None:
        legacy = [name for name in self.legacy if name in request]
        if "KeyConditions" in legacy and "KeyConditionExpression" not in given:
            # DynamoDB's only exception: KeyConditions may be combined with the other expressions of a Query.
            legacy.remove("KeyConditions")
        if legacy:
            raise validation(
                "Can not use both expression and non-expression parameters in the same request: "
                f"Non-expression parameters: {{{', '.join(legacy)}}} Expression parameters: {{{', '.join(given)}}}"
            )


def canonical_values(request: dict[str, Any]) -> Item | None:
    """Return the validated and normalized ExpressionAttributeValues, or None if the request has none."""
    raw = request.get("ExpressionAttributeValues")
    if raw is None:
        return None
    try:
        return canonical_item(raw)
    except DynamoError as error:
        raise _with_placeholder(raw, error) from error


def _with_placeholder(raw: Any, error: DynamoError) -> DynamoError:
    if error.code == "ValidationException" and isinstance(raw, dict):
        for name, value in raw.items():
            try:
                canonical_value(value)
            except DynamoError as found:
                older = f"ExpressionAttributeValues contains invalid value: {found.message} for key {name}"
                return TwoWordings(older, newer_text(found))
    return error


class Expressions:
    """The parsed expressions of one item operation. Legacy parameters are translated to expressions."""

    __slots__ = ("condition", "is_legacy", "names", "projection", "texts", "update", "values")

    def __init__(self, request: dict[str, Any], body_bytes: int) -> None:
        """`body_bytes` is the size of the raw request. Raises ValidationException with the parsers' messages."""
        get = request.get
        self.update: Update | None = None
        self.condition: Condition | None = None
        self.projection: Projection | None = None
        # The expression strings, which `encode` sends to the leader.
        self.texts: dict[str, str] = {}
        update, condition = get("UpdateExpression"), get("ConditionExpression")
        projection = get("ProjectionExpression")
        self.is_legacy = update is None and condition is None and projection is None
        if self.is_legacy:
            self._translate(request)
            return
        self.names: dict[str, str] | None = get("ExpressionAttributeNames")
        try:
            self.values = canonical_values(request)
            # A value's JSON is longer than its counted size, so a body within the limit needs no measuring.
            if body_bytes > EXPRESSION_SUBSTITUTIONS_BYTES_MAX:
                check_substitutions_size(self.names, self.values)
            self._parse(update, condition, projection)
        except DynamoError:
            # DynamoDB reports an invalid name or placeholder first. Otherwise `check` looks at them.
            if self.names:
                check_names_map(self.names)
            if values := get("ExpressionAttributeValues"):
                check_values_map(values)
            raise

    def _parse(self, update: str | None, condition: str | None, projection: str | None) -> None:
        if update is not None:
            self.update = parse_update(update, may_be_translated=self.is_legacy)
            self.texts["update"] = update
        if condition is not None:
            self.condition = parse_condition(condition, may_be_translated=self.is_legacy)
            self.texts["condition"] = condition
        if projection is not None:
            self.projection = parse_projection(projection, may_be_translated=self.is_legacy)

    def _translate(self, request: dict[str, Any]) -> None:
        get = request.get
        attributes = get("AttributesToGet")
        update = translate_updates(get("AttributeUpdates"))
        condition = translate_expected(get("Expected"), get("ConditionalOperator"))
        projection = None if attributes is None else translate_attributes_to_get(attributes)
        names: dict[str, str] = {}
        values: Item = {}
        for translated in (update, condition, projection):
            if translated is not None:
                names |= translated.names
                values |= translated.values
        self.names = names or None
        self.values = values or None
        self._parse(
            None if update is None else update.text,
            None if condition is None else condition.text,
            None if projection is None else projection.text,
        )

    def check(self) -> None:
        """Check placeholders, operand types and overlapping paths, which needs no table. Raises ValidationException."""
        check_expressions(
            condition=self.condition,
            update=self.update,
            projection=self.projection,
            names=self.names,
            values=self.values,
            key_names=(),
            legacy=self.is_legacy,
        )

    def check_update_size(self, call: Call) -> None:
        """Raise ValidationException if a checked UpdateExpression is too large. PartiQL has no such limit."""
        update = self.update
        if update is None or self.is_legacy:
            return
        # No placeholder stands for more than the body, and the text itself counts for less than half of the limit.
        if len(update.placeholders) * len(call.body) < ITEM_BYTES_MAX // 2 or operation_of(call) not in _UPDATING:
            return
        if update_size(update, self.names or {}, self.values or {}) > ITEM_BYTES_MAX:
            raise validation(ITEM_TOO_LARGE)

    def check_keys(self, key_names: Collection[str]) -> None:
        """Raise ValidationException if the update changes a key attribute."""
        if self.update is None:
            return
        check_expressions(
            condition=None,
            update=self.update,
            projection=None,
            names=self.names,
            values=None,
            key_names=key_names,
            legacy=True,
        )

    def check_paths(self, table: TableInfo) -> None:
        """Raise ValidationException if the update or projection has a nested path inside a key attribute."""
        for paths in (self.update, self.projection):
            if paths is not None and not paths.flat:
                check_key_paths(paths.paths, self.names, table.key_schema, table.indexes)

    def encode(self) -> bytes:
        """Encode the expressions and placeholders for the leader (`Operation.expressions`). Empty if there are none."""
        encoded: dict[str, Any] = self.texts
        if not encoded:
            return b""
        if self.names is not None:
            encoded = {**encoded, "names": self.names}
        if self.values is not None:
            encoded = {**encoded, "values": self.values}
        return orjson.dumps(encoded)
