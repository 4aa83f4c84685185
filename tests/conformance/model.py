"""A reference model of a table with indexes, written in plain Python from DynamoDB's documentation.

Used by test_model_sequences.py, and independent of the server's code. It predicts each operation's response, the
resulting items and error codes, but not error messages.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from decimal import Context, Decimal
from typing import Any

Value = dict[str, Any]
Item = dict[str, Value]

VALIDATION = "ValidationException"
CONDITION_FAILED = "ConditionalCheckFailedException"
ORDERED = ("S", "N", "B")
# More digits than a number may have, so that nothing is rounded here.
EXACT = Context(prec=100)
KEY_BYTES_MAX = {"HASH": 2048, "RANGE": 1024}


class Refused(Exception):
    """The service is expected to return this error code."""

    def __init__(self, code: str) -> None:
        super().__init__(code)
        self.code = code


# --- values -----------------------------------------------------------------------------------------------------------


def kind_of(value: Value) -> str:
    """The type tag, such as S, N or B."""
    [kind] = value
    return kind


def canonical(value: Value) -> Any:
    """A hashable form. Two forms are equal exactly when DynamoDB considers the values equal."""
    kind = kind_of(value)
    content = value[kind]
    if kind == "N":
        return kind, _number(content)
    if kind == "NS":
        return kind, frozenset(_number(element) for element in content)
    if kind in ("SS", "BS"):
        return kind, frozenset(content)
    if kind == "L":
        return kind, tuple(canonical(element) for element in content)
    if kind == "M":
        return kind, frozenset((name, canonical(element)) for name, element in content.items())
    return kind, content


def _number(text: str) -> Decimal:
    return Decimal(text).normalize(EXACT)


def canonical_item(item: Mapping[str, Value] | None) -> Any:
    return None if item is None else frozenset((name, canonical(value)) for name, value in item.items())


def order_of(value: Value) -> Any:
    """A sort key for values of one type: numbers by value, strings by their UTF-8 bytes, binary by byte."""
    kind = kind_of(value)
    if kind == "N":
        return Decimal(value["N"])
    return value["S"].encode() if kind == "S" else value["B"]


def is_set_kind(kind: str) -> bool:
    return kind in ("SS", "NS", "BS")


# --- conditions -------------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Condition:
    """A node: (operator, attribute, operands), or (AND|OR|NOT, "", conditions)."""

    operator: str
    attribute: str = ""
    operands: tuple[Any, ...] = ()

    def holds(self, item: Mapping[str, Value]) -> bool:
        """Evaluate the condition. A missing item is passed as an empty one."""
        if self.operator == "AND":
            return all(operand.holds(item) for operand in self.operands)
        if self.operator == "OR":
            return any(operand.holds(item) for operand in self.operands)
        if self.operator == "NOT":
            return not self.operands[0].holds(item)
        return _holds(self.operator, item.get(self.attribute), self.operands)


def _holds(operator: str, found: Value | None, operands: tuple[Value, ...]) -> bool:
    if operator == "attribute_exists":
        return found is not None
    if operator == "attribute_not_exists":
        return found is None
    if operator == "<>":
        return found is None or canonical(found) != canonical(operands[0])
    if found is None:
        return False
    if operator == "attribute_type":
        return kind_of(found) == operands[0]["S"]
    if operator == "IN":
        return any(canonical(found) == canonical(operand) for operand in operands)
    if operator == "size":
        return _size(found) == int(operands[0]["N"])
    if operator == "BETWEEN":
        return compare(found, operands[0], ">=") and compare(found, operands[1], "<=")
    if operator == "begins_with":
        return kind_of(found) == kind_of(operands[0]) and order_of(found).startswith(order_of(operands[0]))
    if operator == "contains":
        return _contains(found, operands[0])
    return compare(found, operands[0], operator)


COMPARE: dict[str, Callable[[Any, Any], bool]] = {
    "<": lambda left, right: left < right,
    "<=": lambda left, right: left <= right,
    ">": lambda left, right: left > right,
    ">=": lambda left, right: left >= right,
}


def compare(found: Value, operand: Value, operator: str) -> bool:
    """A comparison of different types is false. Only S, N and B are ordered."""
    if operator == "=":
        return bool(canonical(found) == canonical(operand))
    kind = kind_of(found)
    return kind == kind_of(operand) and kind in ORDERED and COMPARE[operator](order_of(found), order_of(operand))


def _size(found: Value) -> int | None:
    kind = kind_of(found)
    if kind == "S":
        # DynamoDB counts UTF-16 code units, as Java does.
        return len(found["S"].encode("utf-16-le")) // 2
    return len(found[kind]) if kind in ("B", "SS", "NS", "BS", "L", "M") else None


def _contains(found: Value, operand: Value) -> bool:
    kind, wanted = kind_of(found), kind_of(operand)
    if kind in ("S", "B") and kind == wanted:
        return operand[wanted] in found[kind]
    if is_set_kind(kind):
        return kind == wanted + "S" and any(
            canonical({wanted: element}) == canonical(operand) for element in found[kind]
        )
    return kind == "L" and any(canonical(element) == canonical(operand) for element in found["L"])


# --- updates ----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Action:
    """One action of an update on one attribute; `source` is the attribute that an operand reads."""

    verb: str
    attribute: str
    operand: Value | None = None
    source: str = ""


def updated(before: Mapping[str, Value], actions: Iterable[Action]) -> Item:
    """The item after the actions, all of which read the original item. Raises Refused."""
    after = dict(before)
    for action in actions:
        result = _result(before, action)
        if result is None:
            after.pop(action.attribute, None)
        else:
            after[action.attribute] = result
    return after


def _result(before: Mapping[str, Value], action: Action) -> Value | None:
    old, operand = before.get(action.attribute), action.operand
    if action.verb == "REMOVE":
        return None
    assert operand is not None, "every other action has an operand"
    if action.verb == "SET":
        return operand
    if action.verb == "if_not_exists":
        return before.get(action.source, operand)
    if action.verb in ("+", "-"):
        return _sum(before.get(action.source), operand, action.verb)
    if action.verb == "list_append":
        source = before.get(action.source)
        if source is None or "L" not in source:
            raise Refused(VALIDATION)
        return {"L": source["L"] + operand["L"]}
    if action.verb == "ADD":
        return _added(old, operand)
    return _removed(old, operand)


def _sum(source: Value | None, operand: Value, sign: str) -> Value:
    if source is None or "N" not in source:
        raise Refused(VALIDATION)
    left, right = Decimal(source["N"]), Decimal(operand["N"])
    return {"N": str(EXACT.add(left, right) if sign == "+" else EXACT.subtract(left, right))}


def _added(old: Value | None, operand: Value) -> Value:
    kind = kind_of(operand)
    if old is None:
        return operand
    if kind_of(old) != kind:
        raise Refused(VALIDATION)
    if kind == "N":
        return _sum(old, operand, "+")
    present = {canonical({kind[0]: element}) for element in old[kind]}
    return {kind: old[kind] + [element for element in operand[kind] if canonical({kind[0]: element}) not in present]}


def _removed(old: Value | None, operand: Value) -> Value | None:
    kind = kind_of(operand)
    if old is None:
        return None
    if kind_of(old) != kind:
        raise Refused(VALIDATION)
    removed = {canonical({kind[0]: element}) for element in operand[kind]}
    left = [element for element in old[kind] if canonical({kind[0]: element}) not in removed]
    return {kind: left} if left else None


# --- tables -----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class ModelIndex:
    """An index; `includes` None means every attribute."""

    name: str
    hash_key: str
    range_key: str
    includes: tuple[str, ...] | None
    is_local: bool


@dataclass
class ModelTable:
    """Items by key. Index contents are computed from them."""

    hash_key: str
    range_key: str
    kinds: Mapping[str, str]
    indexes: tuple[ModelIndex, ...]
    items: dict[Any, Item] = field(default_factory=dict)

    def key_of(self, item: Mapping[str, Value]) -> Item:
        """The attributes of the table's key."""
        return {name: item[name] for name in (self.hash_key, self.range_key)}

    def _identity(self, item: Mapping[str, Value]) -> Any:
        return canonical_item(self.key_of(item))

    def get(self, key: Item) -> Item | None:
        return self.items.get(self._identity(key))

    def put(self, item: Item, condition: Condition | None = None) -> Item | None:
        """PutItem. Returns the old item. Raises Refused."""
        self._check_index_keys(item)
        return self._write(item, item, condition)

    def delete(self, key: Item, condition: Condition | None = None) -> Item | None:
        """DeleteItem. Returns the old item. Raises Refused."""
        return self._write(key, None, condition)

    def update(self, key: Item, actions: Iterable[Action], condition: Condition | None = None) -> Item | None:
        """UpdateItem. Returns the new item. Raises Refused."""
        actions = list(actions)
        before = self.get(key)
        if condition is not None and not condition.holds(before or {}):
            raise Refused(CONDITION_FAILED)
        if before is None and all(action.verb in ("REMOVE", "DELETE") for action in actions):
            # An update that only removes does not create the item.
            return None
        after = updated(before if before is not None else key, actions)
        self._check_index_keys(after)
        self.items[self._identity(key)] = after
        return after

    def _write(self, key: Item, after: Item | None, condition: Condition | None) -> Item | None:
        identity = self._identity(key)
        before = self.items.get(identity)
        if condition is not None and not condition.holds(before or {}):
            raise Refused(CONDITION_FAILED)
        if after is None:
            self.items.pop(identity, None)
        else:
            self.items[identity] = after
        return before

    def _check_index_keys(self, item: Mapping[str, Value]) -> None:
        for index in self.indexes:
            for role, name in (("HASH", index.hash_key), ("RANGE", index.range_key)):
                if name in item and not self._can_be_key(name, item[name], role):
                    raise Refused(VALIDATION)

    def _can_be_key(self, name: str, value: Value, role: str) -> bool:
        kind = self.kinds[name]
        if kind_of(value) != kind:
            return False
        if kind == "N":
            return True
        size = len(order_of(value))
        return 0 < size <= KEY_BYTES_MAX[role]

    # --- reads --------------------------------------------------------------------------------------------------------

    def index(self, name: str) -> ModelIndex | None:
        """The index with this name, or None for "", which means the table."""
        return next((index for index in self.indexes if index.name == name), None)

    def projected(self, item: Item, index: ModelIndex | None) -> Item:
        """The item's attributes that the index projects."""
        if index is None or index.includes is None:
            return item
        names = {self.hash_key, self.range_key, index.hash_key, index.range_key, *index.includes}
        return {name: value for name, value in item.items() if name in names}

    def rows(self, index: ModelIndex | None) -> list[Item]:
        """All items of the table, or all entries of the index, in no particular order."""
        if index is None:
            return list(self.items.values())
        keys = (index.hash_key, index.range_key)
        return [self.projected(item, index) for item in self.items.values() if all(name in item for name in keys)]

    def sort_key(self, index: ModelIndex | None) -> str:
        """The attribute that orders a Query."""
        return index.range_key if index else self.range_key

    def query(
        self, index: ModelIndex | None, partition: Value, sort_condition: Condition | None, *, forward: bool = True
    ) -> list[Item]:
        """The items that a Query reads before filtering, in sort key order. The order of ties is undefined."""
        hash_key = index.hash_key if index else self.hash_key
        found = [
            row
            for row in self.rows(index)
            if canonical(row[hash_key]) == canonical(partition)
            and (sort_condition is None or sort_condition.holds(row))
        ]
        sort_key = self.sort_key(index)
        return sorted(found, key=lambda row: order_of(row[sort_key]), reverse=not forward)
