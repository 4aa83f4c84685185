"""Plans a SELECT as native GetItem, Query or Scan requests, in the format of the public API.

Invariant: each request either selects exactly what the statement does, or comes with a residual condition that the
caller must apply to its results.
"""

from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from dynamo.errors import invalid_parameter, validation
from dynamo.expressions import Bindings, Condition, matches, parse_condition
from dynamo.expressions.nodes import And, Comparison, ConditionNode
from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.partiql.branches import (
    Branch,
    BranchFinder,
    attributes_of,
    check_key_type,
    conjunction,
    equal_values_of,
)
from dynamo.partiql.error_texts import (
    BATCH_NEEDS_KEY,
    CONSISTENT_READ_ON_GLOBAL_INDEX,
    MULTIPLE_KEY_ATTRIBUTES,
    ORDER_BY_NEEDS_PARTITION,
    ORDER_BY_WITHOUT_PARTITION,
    ORDER_BY_WITHOUT_WHERE,
)
from dynamo.partiql.rendering import Renderer
from dynamo.partiql.statements import Column, Select
from dynamo.queries.filters import unprojected_filter
from dynamo.values import Item

# The cache holds one template per combination of statement and key schema.
CACHED_TEMPLATES_MAX = 512


@dataclass(frozen=True, slots=True)
class Residual:
    """A condition that the native read cannot express, and that the caller must apply to its results."""

    condition: Condition
    bindings: Bindings

    def holds(self, item: Item) -> bool:
        return matches(self.condition, item, self.bindings)


@dataclass(frozen=True, slots=True)
class Read:
    operation: str
    request: dict[str, Any]
    residual: Residual | None = None


@dataclass(frozen=True, slots=True)
class SelectPlan:
    """The reads of a SELECT, in order.

    `columns` are the columns to extract from each item, or None if the items are returned unchanged.
    """

    reads: tuple[Read, ...]
    columns: tuple[Column, ...] | None


def plan_select(
    select: Select,
    values: Item,
    table_key: KeySchema,
    index: IndexDefinition | None,
    *,
    consistent: bool = False,
    single_item: bool = False,
) -> SelectPlan:
    """Plan the reads of a SELECT. `index` is the index that the statement names, if any. Raises ValidationException.

    Batches set `single_item`, which requires the statement to select one item by its full key.
    """
    if index is None:
        template = _item_template(select, table_key)
        if template is not None:
            return template.plan(select.table, values)
    return _SelectPlanner(select, values, table_key, index).plan(consistent=consistent, single_item=single_item)


def plan_get(select: Select, values: Item, table_key: KeySchema) -> dict[str, Any] | None:
    """Return the Get for a SELECT in a transaction, or None unless its WHERE clause is exactly the key of one item.

    Projected paths stay nested in the result, as with a ProjectionExpression.
    """
    template = _item_template(select, table_key)
    if template is None:
        return None
    key = {attribute.name: values[placeholder] for attribute, placeholder in template.key}
    request: dict[str, Any] = {"TableName": select.table, "Key": key}
    if select.columns is not None:
        renderer = Renderer()
        # Reversed, because DynamoDB's error for two overlapping paths names the later one first.
        paths = [renderer.path(column.path) for column in reversed(select.columns)]
        request["ProjectionExpression"] = ", ".join(paths)
        request["ExpressionAttributeNames"] = renderer.names
    return request


@dataclass(frozen=True, slots=True)
class _ItemTemplate:
    """The precomputed parts of a plan for the most common SELECT, which reads one item by its key."""

    key: tuple[tuple[KeyAttribute, str], ...]
    members: dict[str, Any]
    columns: tuple[Column, ...] | None

    def plan(self, table: str, values: Item) -> SelectPlan:
        key: Item = {}
        for attribute, placeholder in self.key:
            value = values[placeholder]
            check_key_type(attribute, value)
            key[attribute.name] = value
        return SelectPlan((Read("GetItem", {"TableName": table, "Key": key, **self.members}),), self.columns)


@lru_cache(CACHED_TEMPLATES_MAX)
def _item_template(select: Select, table_key: KeySchema) -> _ItemTemplate | None:
    """Return the template of a SELECT whose WHERE clause is one equality per key attribute, or else None."""
    if select.where is None or select.order:
        return None
    node = select.where.node
    placeholders: dict[str, str] = {}
    for part in node.parts if isinstance(node, And) else (node,):
        for name in table_key.names:
            values = equal_values_of(part, name) if isinstance(part, Comparison) else ()
            if values and name not in placeholders:
                placeholders[name] = values[0].placeholder
                break
        else:
            return None
    if len(placeholders) != len(table_key.names):
        return None
    members: dict[str, Any] = {}
    if select.columns is not None:
        renderer = Renderer()
        names = dict.fromkeys(column.attribute for column in select.columns)
        members["ProjectionExpression"] = ", ".join([renderer.name(name) for name in names])
        members["ExpressionAttributeNames"] = renderer.names
    nested = any(len(column.path.elements) > 1 for column in select.columns or ())
    key = tuple((attribute, placeholders[attribute.name]) for attribute in table_key.attributes)
    return _ItemTemplate(key, members, select.columns if nested else None)


class _SelectPlanner:
    def __init__(self, select: Select, values: Item, table_key: KeySchema, index: IndexDefinition | None) -> None:
        self._select = select
        self._values = values
        self._index = index
        if index is None:
            self._partition, self._sort = table_key.partition, table_key.sort
        else:
            if len(index.partition) > 1 or len(index.sort) > 1:
                raise validation(MULTIPLE_KEY_ATTRIBUTES)
            if select.columns_error:
                raise validation(select.columns_error)
            self._partition, self._sort = index.partition[0], index.sort[0] if index.sort else None

    def plan(self, *, consistent: bool, single_item: bool) -> SelectPlan:
        if single_item and self._index is not None:
            raise validation(BATCH_NEEDS_KEY)
        self._check_index(consistent)
        where = self._select.where
        branches = None if where is None else self._find_branches(where.node)
        if single_item and not (branches is not None and len(branches) == 1 and self._is_one_item(branches[0])):
            raise validation(BATCH_NEEDS_KEY)
        if branches is None:
            if self._select.order:
                raise validation(ORDER_BY_WITHOUT_WHERE if where is None else ORDER_BY_WITHOUT_PARTITION)
            scan = (self._scan(),)
            return SelectPlan(scan, self._output_columns(scan))
        self._check_filters(branches)
        forward = self._direction(branches)
        reads = tuple([self._read(branch, forward) for branch in branches])
        return SelectPlan(reads, self._output_columns(reads))

    # Validation.

    def _check_index(self, consistent: bool) -> None:
        index = self._index
        if index is None or index.kind is not IndexKind.GLOBAL:
            return
        if consistent:
            raise validation(CONSISTENT_READ_ON_GLOBAL_INDEX)
        projected = index.projected_names
        missing = [] if projected is None else [name for name in self._attributes if name not in projected]
        if missing:
            raise invalid_parameter(f"Global secondary index {index.name} does not project [{', '.join(missing)}]")

    def _check_filters(self, branches: list[Branch]) -> None:
        """Raise ValidationException if every branch filters on an attribute that the index does not project."""
        projected = None if self._index is None else self._index.projected_names
        if self._index is None or projected is None:
            return
        for branch in branches:
            missing = [
                name
                for name in dict.fromkeys(name for node in branch.filters for name in attributes_of(node))
                if name not in projected
            ]
            if not missing:
                return
        raise unprojected_filter(self._index.name, missing)

    def _find_branches(self, where: ConditionNode) -> list[Branch] | None:
        return BranchFinder(self._partition, self._sort, self._values).find(where)

    def _is_one_item(self, branch: Branch) -> bool:
        return self._names_item(branch) and not branch.filters

    def _names_item(self, branch: Branch) -> bool:
        if self._index is not None:
            return False
        return self._sort is None or (branch.sort is not None and branch.sort.operator == "=")

    def _direction(self, branches: list[Branch]) -> bool:
        """Sort `branches` in place as ORDER BY requires, and return whether each branch is read in ascending order."""
        terms = self._select.order
        if not terms:
            return True
        names = [self._partition.name, *([self._sort.name] if self._sort is not None else [])]
        descending: dict[str, bool] = {}
        for term in terms:
            if term.attribute is None:
                raise validation(f"Argument to ORDER BY must be of type VariableReference. Type: {term.kind}")
            if term.attribute not in names:
                raise validation(f"Attribute {term.attribute} in ORDER BY clause must be part of the primary key")
            descending.setdefault(term.attribute, term.descending)
        partitions = {branch.order[0] for branch in branches}
        if len(partitions) > 1 and self._partition.name not in descending:
            raise validation(ORDER_BY_NEEDS_PARTITION)
        # Observed on DynamoDB: if ORDER BY omits the sort key, items come in descending sort key order.
        backward = self._sort is not None and descending.get(self._sort.name, True)
        branches.sort(key=lambda branch: branch.order[1], reverse=backward)
        branches.sort(key=lambda branch: branch.order[0], reverse=descending.get(self._partition.name, False))
        return not backward

    # Native requests.

    @property
    def _attributes(self) -> tuple[str, ...]:
        """The top-level attributes of the projection, in the order of the statement."""
        return tuple(dict.fromkeys(column.attribute for column in self._select.columns or ()))

    def _output_columns(self, reads: tuple[Read, ...]) -> tuple[Column, ...] | None:
        """Return the columns to extract from each item, or None if the native projection already returns them."""
        columns = self._select.columns
        if columns is None:
            return None
        plain = all(len(column.path.elements) == 1 for column in columns)
        return None if plain and not any(read.residual for read in reads) else columns

    def _read(self, branch: Branch, forward: bool) -> Read:
        renderer = Renderer()
        if self._names_item(branch):
            return self._get(branch, renderer)
        request = self._request()
        condition = f"{renderer.name(self._partition.name)} = {renderer.operand(branch.partition)}"
        if branch.sort is not None:
            condition += f" AND {self._sort_condition(branch, renderer)}"
        request["KeyConditionExpression"] = condition
        if not forward:
            request["ScanIndexForward"] = False
        key_names = {self._partition.name, *([self._sort.name] if self._sort is not None else [])}
        residual = tuple([node for node in branch.filters if not key_names.isdisjoint(attributes_of(node))])
        filters = tuple([node for node in branch.filters if node not in residual])
        if filters:
            request["FilterExpression"] = renderer.condition(conjunction(filters))
        self._project(request, renderer, residual)
        renderer.add_to(request, self._values)
        return Read("Query", request, self._residual(residual))

    def _get(self, branch: Branch, renderer: Renderer) -> Read:
        key: Item = {self._partition.name: self._values[branch.partition.placeholder]}
        if self._sort is not None and branch.sort is not None:
            key[self._sort.name] = self._values[branch.sort.operands[0].placeholder]
        request: dict[str, Any] = {"TableName": self._select.table, "Key": key}
        self._project(request, renderer, branch.filters)
        renderer.add_to(request, self._values)
        return Read("GetItem", request, self._residual(branch.filters))

    def _scan(self) -> Read:
        renderer = Renderer()
        request = self._request()
        if self._select.where is not None:
            request["FilterExpression"] = renderer.condition(self._select.where.node)
        self._project(request, renderer, ())
        renderer.add_to(request, self._values)
        return Read("Scan", request)

    def _request(self) -> dict[str, Any]:
        request: dict[str, Any] = {"TableName": self._select.table}
        if self._select.index is not None:
            request["IndexName"] = self._select.index
        return request

    def _sort_condition(self, branch: Branch, renderer: Renderer) -> str:
        assert self._sort is not None, "a range is a range of a sort key"
        assert branch.sort is not None, "called for a branch with a range"
        name = renderer.name(self._sort.name)
        operands = [renderer.operand(operand) for operand in branch.sort.operands]
        if branch.sort.operator == "BETWEEN":
            return f"{name} BETWEEN {operands[0]} AND {operands[1]}"
        if branch.sort.operator == "begins_with":
            return f"begins_with({name}, {operands[0]})"
        return f"{name} {branch.sort.operator} {operands[0]}"

    def _project(self, request: dict[str, Any], renderer: Renderer, residual: tuple[ConditionNode, ...]) -> None:
        """Add a ProjectionExpression with the selected attributes and those that the `residual` conditions need."""
        if self._select.columns is None:
            return
        residual_names = [name for node in residual for name in attributes_of(node)]
        names = dict.fromkeys([*self._attributes, *residual_names])
        request["ProjectionExpression"] = ", ".join([renderer.name(name) for name in names])

    def _residual(self, nodes: tuple[ConditionNode, ...]) -> Residual | None:
        if not nodes:
            return None
        renderer = Renderer()
        condition = parse_condition(renderer.condition(conjunction(nodes)))
        values = {placeholder: self._values[placeholder] for placeholder in renderer.placeholders}
        return Residual(condition, Bindings(renderer.names, values))


def select_columns(item: Item, columns: tuple[Column, ...]) -> Item:
    """Return a row that maps each column's name to its value in `item`. Missing columns are omitted."""
    row: Item = {}
    for column in columns:
        value: Any = {"M": item}
        for element in column.path.elements:
            if isinstance(element, int):
                elements = value.get("L")
                value = elements[element] if elements is not None and element < len(elements) else None
            else:
                value = value.get("M", {}).get(element)
            if value is None:
                break
        else:
            row[column.name] = value
    return row
