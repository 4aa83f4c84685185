"""Plans an INSERT, UPDATE or DELETE as a native write.

Invariant: a statement writes one item, identified by its full key. The rest of the WHERE clause becomes the condition.
"""

from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from dynamo.errors import DynamoError, validation
from dynamo.expressions.nodes import And, Comparison, ConditionNode, Or
from dynamo.keys import KeyAttribute, KeySchema, schema_mismatch
from dynamo.partiql.branches import check_key_type, conjunction, equal_values_of
from dynamo.partiql.error_texts import EXISTS_NEEDS_CONDITION, INCOMPLETE_KEY
from dynamo.partiql.rendering import Renderer
from dynamo.partiql.statements import Delete, Exists, Insert, UpdateStatement
from dynamo.values import Item

_OPERATIONS: Final = {UpdateStatement: "UpdateItem", Delete: "DeleteItem", Exists: "ConditionCheck"}
# The cache holds one template per combination of statement and key schema.
CACHED_TEMPLATES_MAX = 512


@dataclass(frozen=True, slots=True)
class Write:
    """A native write. If `duplicate` is true, a failed condition means that the key already exists."""

    operation: str
    request: dict[str, Any]
    duplicate: bool = False


def plan_write(statement: Insert | UpdateStatement | Delete, values: Item, table_key: KeySchema) -> Write:
    """Return the native write for a statement outside a transaction. Raises ValidationException."""
    if isinstance(statement, Insert):
        write = _plan_insert(statement, values, table_key)
        for attribute in table_key.attributes:
            value = write.request["Item"].get(attribute.name)
            if value is None:
                raise validation(f"Key attribute should be present in the item: Key {attribute.name}")
            check_key_type(attribute, value)
        return write
    template = _template(statement, table_key)
    if template is None:
        raise validation(INCOMPLETE_KEY)
    key: Item = {}
    for attribute, placeholders in template.key:
        first = values[placeholders[0]]
        if any(values[other] != first for other in placeholders[1:]):
            raise validation(
                f"Multiple conditions on same key {attribute.name}. Only single item Update/Insert/Delete are supported"
            )
        check_key_type(attribute, first)
        key[attribute.name] = first
    return template.fill(statement, values, key)


def plan_action(statement: Insert | UpdateStatement | Delete | Exists, values: Item, table_key: KeySchema) -> Write:
    """Return the native action for a statement in a transaction. EXISTS becomes a ConditionCheck.

    Key types are checked later, with the same messages as for native actions. Raises ValidationException.
    """
    if isinstance(statement, Insert):
        return _plan_insert(statement, values, table_key)
    template = _template(statement, table_key)
    if template is None:
        raise _single_item_error(statement)
    key: Item = {}
    for attribute, placeholders in template.key:
        first = values[placeholders[0]]
        if any(values[other] != first for other in placeholders[1:]):
            raise _single_item_error(statement)
        key[attribute.name] = first
    return template.fill(statement, values, key)


def _single_item_error(statement: UpdateStatement | Delete | Exists) -> DynamoError:
    return validation(EXISTS_NEEDS_CONDITION) if isinstance(statement, Exists) else schema_mismatch()


def _plan_insert(insert: Insert, values: Item, table_key: KeySchema) -> Write:
    item: Item = {name: values[value] if isinstance(value, str) else value.copy() for name, value in insert.attributes}
    request = {
        "TableName": insert.table,
        "Item": item,
        "ConditionExpression": "attribute_not_exists(#0)",
        "ExpressionAttributeNames": {"#0": table_key.partition.name},
    }
    return Write("PutItem", request, duplicate=True)


@dataclass(frozen=True, slots=True)
class _Template:
    """The parts of a write request that depend only on the statement and the key schema."""

    key: tuple[tuple[KeyAttribute, tuple[str, ...]], ...]
    members: dict[str, Any]
    placeholders: tuple[str, ...]

    def fill(self, statement: UpdateStatement | Delete | Exists, values: Item, key: Item) -> Write:
        request: dict[str, Any] = {"TableName": statement.table, "Key": key, **self.members}
        if self.placeholders:
            request["ExpressionAttributeValues"] = {name: values[name] for name in self.placeholders}
        return Write(_OPERATIONS[type(statement)], request)


@lru_cache(CACHED_TEMPLATES_MAX)
def _template(statement: UpdateStatement | Delete | Exists, table_key: KeySchema) -> _Template | None:
    """Build the template, or return None if the WHERE clause lacks the full key or an EXISTS has no other condition."""
    if statement.where is None:
        return None
    nodes = statement.where.node.parts if isinstance(statement.where.node, And) else (statement.where.node,)
    key: dict[KeyAttribute, list[str]] = {attribute: [] for attribute in table_key.attributes}
    rest: list[ConditionNode] = []
    for node in nodes:
        found = False
        for attribute, placeholders in key.items():
            equal = equal_values_of(node, attribute.name) if isinstance(node, Comparison) else ()
            placeholders.extend(value.placeholder for value in equal)
            found = found or bool(equal)
        if not found:
            rest.append(node)
    if not all(key.values()) or (isinstance(statement, Exists) and not rest):
        return None
    renderer = Renderer()
    members = _members(statement, table_key, renderer, tuple(rest))
    return _Template(
        tuple((attribute, tuple(placeholders)) for attribute, placeholders in key.items()),
        members,
        renderer.placeholders,
    )


def _members(
    statement: UpdateStatement | Delete | Exists,
    table_key: KeySchema,
    renderer: Renderer,
    rest: tuple[ConditionNode, ...],
) -> dict[str, Any]:
    """Build a native request without its table, key and values. `rest` holds the non-key conditions."""
    members: dict[str, Any] = {}
    if isinstance(statement, Exists):
        members["ConditionExpression"] = renderer.condition(conjunction(rest))
        if renderer.names:
            members["ExpressionAttributeNames"] = renderer.names
        return members
    partition = renderer.name(table_key.partition.name)
    if isinstance(statement, UpdateStatement):
        # UPDATE never creates an item. DynamoDB reports a missing item as a failed condition.
        condition = f"attribute_exists({partition})"
        if rest:
            condition += f" AND {_grouped(renderer, rest)}"
        members["UpdateExpression"] = renderer.update(statement.actions)
        members["ConditionExpression"] = condition
    elif rest:
        # Deleting a missing item succeeds regardless of the condition.
        members["ConditionExpression"] = f"attribute_not_exists({partition}) OR {renderer.condition(conjunction(rest))}"
    if "ConditionExpression" in members:
        members["ExpressionAttributeNames"] = renderer.names
    if statement.return_values != "NONE":
        members["ReturnValues"] = statement.return_values
    return members


def _grouped(renderer: Renderer, nodes: tuple[ConditionNode, ...]) -> str:
    """Render the conjunction of `nodes` as an operand of AND, in parentheses if necessary."""
    if len(nodes) == 1 and isinstance(nodes[0], Or):
        return f"({renderer.condition(nodes[0])})"
    return renderer.condition(conjunction(nodes))
