"""Runs random sequences of operations on the service and on a reference model, and compares every response.

Hypothesis shrinks a failure to the shortest sequence and prints how to reproduce it. Global indexes are compared after
they have caught up. All other reads are strongly consistent.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import pytest
from botocore.exceptions import ClientError
from conformance_support import Tables, all_items, assert_eventually, pages, put_all
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st
from model import (
    Action,
    Condition,
    Item,
    ModelIndex,
    ModelTable,
    Refused,
    Value,
    canonical,
    canonical_item,
    order_of,
)
from property_tests import examples
from table_builder import GlobalIndex, LocalIndex

pytestmark = [pytest.mark.cluster, pytest.mark.fast, pytest.mark.timeout(300)]

STEPS_MAX = 30
INDEX_TIMEOUT_S = 10.0

# The types of the table's keys `pk` and `sk`, the local index's sort key `l`, and the global index's keys `g` and `h`.
KINDS = [
    pytest.param({"pk": "S", "sk": "N", "l": "S", "g": "N", "h": "B"}, id="string, number"),
    pytest.param({"pk": "N", "sk": "S", "l": "B", "g": "S", "h": "N"}, id="number, string"),
    pytest.param({"pk": "B", "sk": "B", "l": "N", "g": "B", "h": "S"}, id="binary, binary"),
]
SLOW = (pytest.mark.slow, pytest.mark.rotating("dynamo"))
LOCAL = ModelIndex("local", "pk", "l", ("a",), is_local=True)
GLOBAL = ModelIndex("global", "g", "h", ("a", "b"), is_local=False)
# All indexes project `a`, so a filter on an index may use it.
NON_KEYS = ("a", "b", "c")

# --- items ------------------------------------------------------------------------------------------------------------

TEXTS = ["", "a", "ab", "abc", "b", "é", "～", "𝄞"]
NUMBERS = ["-1E3", "-2", "-0.5", "0", "0.10", "1", "1.0", "2", "10", "1e2", "1E+30"]
BYTES = [b"", b"\x00", b"\x00\x01", b"\x01", b"\x7f", b"\x80", b"\xff", b"\xff\xff"]
SCALARS = {
    "S": st.sampled_from(TEXTS).map(lambda raw: {"S": raw}),
    "N": st.sampled_from(NUMBERS).map(lambda raw: {"N": raw}),
    "B": st.sampled_from(BYTES).map(lambda raw: {"B": raw}),
}
KEYS = {
    "S": st.sampled_from(TEXTS[1:6]).map(lambda raw: {"S": raw}),
    "N": st.sampled_from(NUMBERS[2:8]).map(lambda raw: {"N": raw}),
    "B": st.sampled_from(BYTES[1:6]).map(lambda raw: {"B": raw}),
}
SETS = st.one_of(
    st.sets(st.sampled_from(TEXTS), min_size=1, max_size=3).map(lambda elements: {"SS": sorted(elements)}),
    # Each number has only one notation here, so that a set cannot contain duplicates.
    st.sets(st.sampled_from(["-2", "0", "1", "10", "0.5"]), min_size=1, max_size=3).map(
        lambda elements: {"NS": sorted(elements)}
    ),
    st.sets(st.sampled_from(BYTES), min_size=1, max_size=3).map(lambda elements: {"BS": sorted(elements)}),
)
PLAIN = st.one_of(*SCALARS.values(), st.booleans().map(lambda raw: {"BOOL": raw}), st.just({"NULL": True}), SETS)
VALUES: st.SearchStrategy[Value] = st.recursive(
    PLAIN,
    lambda inner: st.one_of(
        st.lists(inner, max_size=3).map(lambda elements: {"L": elements}),
        st.dictionaries(st.sampled_from(["x", "y"]), inner, max_size=2).map(lambda elements: {"M": elements}),
    ),
    max_leaves=4,
)


def index_values(kind: str) -> st.SearchStrategy[Value]:
    """Mostly valid index keys, and occasionally invalid ones."""
    return st.one_of(KEYS[kind], KEYS[kind], KEYS[kind], KEYS[kind], KEYS[kind], SCALARS[kind], VALUES)


def keys(kinds: dict[str, str]) -> st.SearchStrategy[Item]:
    return st.fixed_dictionaries({"pk": KEYS[kinds["pk"]], "sk": KEYS[kinds["sk"]]})


def items(kinds: dict[str, str]) -> st.SearchStrategy[Item]:
    indexed = {name: index_values(kinds[name]) for name in ("l", "g", "h")}
    free = dict.fromkeys(NON_KEYS, VALUES)
    return st.fixed_dictionaries({"pk": KEYS[kinds["pk"]], "sk": KEYS[kinds["sk"]]}, optional={**indexed, **free})


# --- conditions and updates -------------------------------------------------------------------------------------------

ORDERED = st.one_of(*SCALARS.values())


def _between(pair: tuple[Value, Value]) -> tuple[Value, Value]:
    return pair if order_of(pair[0]) <= order_of(pair[1]) else pair[::-1]


PAIRS = st.one_of(*(st.tuples(scalar, scalar).map(_between) for scalar in SCALARS.values()))


def simple_conditions(names: tuple[str, ...]) -> st.SearchStrategy[Condition]:
    name = st.sampled_from(names)
    operator = st.sampled_from(["<", "<=", ">", ">="])
    return st.one_of(
        st.builds(Condition, st.sampled_from(["attribute_exists", "attribute_not_exists"]), name),
        st.builds(Condition, st.sampled_from(["=", "<>"]), name, VALUES.map(lambda operand: (operand,))),
        st.builds(Condition, operator, name, ORDERED.map(lambda operand: (operand,))),
        st.builds(Condition, st.just("BETWEEN"), name, PAIRS),
        st.builds(Condition, st.just("IN"), name, st.lists(VALUES, min_size=1, max_size=3).map(tuple)),
        st.builds(
            Condition,
            st.just("begins_with"),
            name,
            st.one_of(SCALARS["S"], SCALARS["B"]).map(lambda operand: (operand,)),
        ),
        st.builds(Condition, st.just("contains"), name, PLAIN.map(lambda operand: (operand,))),
        st.builds(Condition, st.just("size"), name, st.integers(0, 3).map(lambda raw: ({"N": str(raw)},))),
        st.builds(
            Condition,
            st.just("attribute_type"),
            name,
            st.sampled_from(["S", "N", "B", "SS", "NS", "BS", "L", "M", "BOOL", "NULL"]).map(lambda raw: ({"S": raw},)),
        ),
    )


def conditions(names: tuple[str, ...]) -> st.SearchStrategy[Condition]:
    return st.recursive(
        simple_conditions(names),
        lambda inner: st.one_of(
            st.builds(Condition, st.sampled_from(["AND", "OR"]), st.just(""), st.tuples(inner, inner)),
            st.builds(Condition, st.just("NOT"), st.just(""), st.tuples(inner)),
        ),
        max_leaves=3,
    )


def actions(kinds: dict[str, str]) -> st.SearchStrategy[list[Action]]:
    name = st.sampled_from((*NON_KEYS, "l", "g", "h"))
    source = st.sampled_from(NON_KEYS)
    written = st.one_of(VALUES, *(KEYS[kinds[key]] for key in ("l", "g", "h")))
    one_action = st.one_of(
        st.builds(Action, st.just("SET"), name, written),
        st.builds(Action, st.just("if_not_exists"), name, written, source),
        st.builds(Action, st.sampled_from(["+", "-"]), name, SCALARS["N"], source),
        st.builds(
            Action,
            st.just("list_append"),
            name,
            st.lists(PLAIN, max_size=2).map(lambda elements: {"L": elements}),
            source,
        ),
        st.builds(Action, st.just("REMOVE"), name),
        st.builds(Action, st.just("ADD"), name, st.one_of(SCALARS["N"], SETS)),
        st.builds(Action, st.just("DELETE"), name, SETS),
    )
    return st.lists(one_action, min_size=1, max_size=3, unique_by=lambda action: action.attribute)


@dataclass
class Placeholders:
    """Collects the names and values that the text of an expression uses."""

    names: dict[str, str] = field(default_factory=dict)
    values: dict[str, Value] = field(default_factory=dict)

    def name(self, attribute: str) -> str:
        self.names[f"#{attribute}"] = attribute
        return f"#{attribute}"

    def value(self, value: Value) -> str:
        placeholder = f":v{len(self.values)}"
        self.values[placeholder] = value
        return placeholder

    def members(self, **expressions: str) -> dict[str, Any]:
        """The request members for the non-empty expressions and their placeholders."""
        found: dict[str, Any] = {name: text for name, text in expressions.items() if text}
        if self.names:
            found["ExpressionAttributeNames"] = self.names
        if self.values:
            found["ExpressionAttributeValues"] = self.values
        return found

    def condition(self, condition: Condition | None) -> str:
        """The text of a condition, or an empty string for None."""
        if condition is None:
            return ""
        operator, operands = condition.operator, condition.operands
        if operator in ("AND", "OR"):
            return f"({self.condition(operands[0])}) {operator} ({self.condition(operands[1])})"
        if operator == "NOT":
            return f"NOT ({self.condition(operands[0])})"
        name = self.name(condition.attribute)
        found = [self.value(operand) for operand in operands]
        if operator == "BETWEEN":
            return f"{name} BETWEEN {found[0]} AND {found[1]}"
        if operator == "IN":
            return f"{name} IN ({', '.join(found)})"
        if operator == "size":
            return f"size({name}) = {found[0]}"
        if operator in ("=", "<>", "<", "<=", ">", ">="):
            return f"{name} {operator} {found[0]}"
        return f"{operator}({', '.join([name, *found])})"

    def update(self, changes: list[Action]) -> str:
        """The text of an update."""
        clauses: dict[str, list[str]] = {}
        for action in changes:
            clause, text = self._action(action)
            clauses.setdefault(clause, []).append(text)
        return " ".join(f"{clause} {', '.join(texts)}" for clause, texts in clauses.items())

    def _action(self, action: Action) -> tuple[str, str]:
        name = self.name(action.attribute)
        if action.verb == "REMOVE":
            return "REMOVE", name
        assert action.operand is not None
        operand = self.value(action.operand)
        if action.verb in ("ADD", "DELETE"):
            return action.verb, f"{name} {operand}"
        if action.verb == "SET":
            return "SET", f"{name} = {operand}"
        source = self.name(action.source)
        if action.verb in ("+", "-"):
            return "SET", f"{name} = {source} {action.verb} {operand}"
        return "SET", f"{name} = {action.verb}({source}, {operand})"


# --- running ----------------------------------------------------------------------------------------------------------

Outcome = Any


@dataclass
class Pair:
    """The service's table and the model's."""

    client: Any
    table: str
    model: ModelTable

    def assert_same(self, call_service: Callable[[], Outcome], call_model: Callable[[], Outcome]) -> None:
        """Run an operation on the service and on the model. The results or the error codes must be equal."""
        try:
            expected = call_model()
        except Refused as refused:
            expected = refused.code
        try:
            found = call_service()
        except ClientError as error:
            found = error.response["Error"]["Code"]
        assert found == expected

    def clear(self) -> None:
        """Delete all items, and wait until the global index is empty."""
        left = all_items(self.client.scan, TableName=self.table, ConsistentRead=True)
        for row in left:
            self.client.delete_item(TableName=self.table, Key=self.model.key_of(row))
        self.model.items.clear()
        self.wait_for_global_index()

    def wait_for_global_index(self) -> None:
        """Wait until the global index has the same entries as the model's."""
        assert_eventually(
            lambda: Counter(map(canonical_item, all_items(self.client.scan, TableName=self.table, IndexName="global"))),
            Counter(map(canonical_item, self.model.rows(GLOBAL))),
            timeout_s=INDEX_TIMEOUT_S,
        )


Step = tuple[Any, ...]


def steps(kinds: dict[str, str]) -> st.SearchStrategy[list[Step]]:
    """Sequences of operations: each is one of the functions below, followed by its arguments."""
    key, item, optional_condition = keys(kinds), items(kinds), st.none() | conditions((*NON_KEYS, "l", "g", "h", "pk"))
    writes = st.one_of(
        st.tuples(st.just(put), item, optional_condition),
        st.tuples(st.just(update), key, actions(kinds), optional_condition),
        st.tuples(st.just(update), key, actions(kinds), st.none()),
        st.tuples(st.just(delete), key, optional_condition),
        st.tuples(st.just(batch_write), st.lists(st.tuples(item, st.booleans()), min_size=1, max_size=5)),
    )
    reads = st.one_of(
        st.tuples(st.just(get), key),
        st.tuples(st.just(batch_get), st.lists(key, min_size=1, max_size=4)),
        st.tuples(
            st.just(scan), st.none() | conditions((*NON_KEYS, "l", "g", "h", "pk", "sk")), limits(), st.integers(1, 4)
        ),
        queries(kinds, ""),
        queries(kinds, ""),
        queries(kinds, "local"),
        queries(kinds, "global"),
    )
    return st.lists(st.one_of(writes, writes, writes, reads), max_size=STEPS_MAX)


def limits() -> st.SearchStrategy[int | None]:
    return st.none() | st.integers(1, 4)


def queries(kinds: dict[str, str], index: str) -> st.SearchStrategy[Step]:
    hash_key, sort_key = {"": ("pk", "sk"), "local": ("pk", "l"), "global": ("g", "h")}[index]
    kind = kinds[sort_key]
    operators = st.sampled_from(["=", "<", "<=", ">", ">="])
    sort_conditions: list[st.SearchStrategy[Condition | None]] = [
        st.none(),
        st.builds(Condition, operators, st.just(sort_key), KEYS[kind].map(lambda operand: (operand,))),
        st.builds(Condition, st.just("BETWEEN"), st.just(sort_key), st.tuples(KEYS[kind], KEYS[kind]).map(_between)),
    ]
    if kind != "N":
        prefix = KEYS[kind].map(lambda operand: (operand,))
        sort_conditions.append(st.builds(Condition, st.just("begins_with"), st.just(sort_key), prefix))
    names = ("a",) if index else (*NON_KEYS, "l", "g")
    return st.tuples(
        st.just(query),
        st.just(index),
        KEYS[kinds[hash_key]],
        st.one_of(*sort_conditions),
        st.none() | conditions(names),
        limits(),
        st.booleans(),
    )


# --- the operations ---------------------------------------------------------------------------------------------------


def put(pair: Pair, item: Item, condition: Condition | None) -> None:
    used = Placeholders()
    members = used.members(ConditionExpression=used.condition(condition))
    pair.assert_same(
        lambda: canonical_item(
            pair.client.put_item(TableName=pair.table, Item=item, ReturnValues="ALL_OLD", **members).get("Attributes")
        ),
        lambda: canonical_item(pair.model.put(item, condition)),
    )


def delete(pair: Pair, key: Item, condition: Condition | None) -> None:
    used = Placeholders()
    members = used.members(ConditionExpression=used.condition(condition))
    pair.assert_same(
        lambda: canonical_item(
            pair.client.delete_item(TableName=pair.table, Key=key, ReturnValues="ALL_OLD", **members).get("Attributes")
        ),
        lambda: canonical_item(pair.model.delete(key, condition)),
    )


def update(pair: Pair, key: Item, changes: list[Action], condition: Condition | None) -> None:
    used = Placeholders()
    members = used.members(UpdateExpression=used.update(changes), ConditionExpression=used.condition(condition))
    pair.assert_same(
        lambda: canonical_item(
            pair.client.update_item(TableName=pair.table, Key=key, ReturnValues="ALL_NEW", **members).get("Attributes")
        ),
        lambda: canonical_item(pair.model.update(key, changes, condition)),
    )


def get(pair: Pair, key: Item) -> None:
    found = pair.client.get_item(TableName=pair.table, Key=key, ConsistentRead=True).get("Item")
    assert canonical_item(found) == canonical_item(pair.model.get(key))


def batch_get(pair: Pair, requested: list[Item]) -> None:
    distinct = list({canonical_item(key): key for key in requested}.values())
    response = pair.client.batch_get_item(RequestItems={pair.table: {"Keys": distinct, "ConsistentRead": True}})
    assert response["UnprocessedKeys"] == {}
    expected = {canonical_item(pair.model.get(key)) for key in distinct} - {None}
    found = response["Responses"][pair.table]
    assert len(found) == len(expected)
    assert {canonical_item(row) for row in found} == expected


def batch_write(pair: Pair, writes: list[tuple[Item, bool]]) -> None:
    """Each write is (item, is_put). If any item is invalid, nothing is written."""
    distinct = {canonical_item(pair.model.key_of(item)): (item, is_put) for item, is_put in writes}.values()
    requests = [
        {"PutRequest": {"Item": item}} if is_put else {"DeleteRequest": {"Key": pair.model.key_of(item)}}
        for item, is_put in distinct
    ]

    def call_model() -> Outcome:
        before = dict(pair.model.items)
        try:
            for item, is_put in distinct:
                _ = pair.model.put(item) if is_put else pair.model.delete(pair.model.key_of(item))
        except Refused:
            pair.model.items = before
            raise
        return {}

    pair.assert_same(
        lambda: pair.client.batch_write_item(RequestItems={pair.table: requests})["UnprocessedItems"], call_model
    )


def scan(pair: Pair, condition: Condition | None, limit: int | None, segments: int) -> None:
    used = Placeholders()
    members = used.members(FilterExpression=used.condition(condition)) | ({"Limit": limit} if limit else {})
    found = [
        page
        for segment in range(segments)
        for page in pages(
            pair.client.scan,
            TableName=pair.table,
            ConsistentRead=True,
            Segment=segment,
            TotalSegments=segments,
            **members,
        )
    ]
    rows = pair.model.rows(None)
    expected = {canonical_item(row) for row in rows if condition is None or condition.holds(row)}
    seen = [canonical_item(row) for page in found for row in page["Items"]]
    assert len(seen) == len(set(seen))
    assert set(seen) == expected
    assert sum(page["ScannedCount"] for page in found) == len(rows)


def query(
    pair: Pair,
    index_name: str,
    partition: Value,
    sort_condition: Condition | None,
    condition: Condition | None,
    limit: int | None,
    forward: bool,
) -> None:
    index = pair.model.index(index_name)
    if index_name == "global":
        pair.wait_for_global_index()
    used = Placeholders()
    hash_key = index.hash_key if index else pair.model.hash_key
    text = f"{used.name(hash_key)} = {used.value(partition)}"
    if sort_condition is not None:
        text += f" AND {used.condition(sort_condition)}"
    members = used.members(KeyConditionExpression=text, FilterExpression=used.condition(condition))
    members |= {"IndexName": index_name} if index_name else {}
    members |= {"Limit": limit} if limit else {}
    members["ConsistentRead"] = index_name != "global"
    found = list(pages(pair.client.query, TableName=pair.table, ScanIndexForward=forward, **members))
    rows = pair.model.query(index, partition, sort_condition, forward=forward)
    kept = [row for row in rows if condition is None or condition.holds(row)]
    seen = [row for page in found for row in page["Items"]]
    sort_key = pair.model.sort_key(index)
    # The order of index entries with equal sort keys is undefined.
    assert [canonical(row[sort_key]) for row in seen] == [canonical(row[sort_key]) for row in kept]
    assert Counter(map(canonical_item, seen)) == Counter(map(canonical_item, kept))
    expected = expected_pages(len(rows), limit)
    if (
        rows
        and index is None
        and sort_condition is not None
        and ends_range(rows[-1][sort_key], sort_condition, forward)
    ):
        expected = [count for count in expected if count]
    assert [page["ScannedCount"] for page in found] == expected
    assert [page["Count"] for page in found] == [len(page["Items"]) for page in found]


def ends_range(last: Value, condition: Condition, forward: bool) -> bool:
    """Whether no sort key after `last` can satisfy the condition. A page that ends there has no LastEvaluatedKey."""
    bound = condition.operands[-1 if forward else 0]
    if condition.operator == ("<" if forward else ">"):
        low, high = (last, bound) if forward else (bound, last)
        return any(kind in low and low[kind] + zero == high[kind] for kind, zero in (("S", "\0"), ("B", b"\0")))
    inclusive = ("=", "BETWEEN", "<=") if forward else ("=", "BETWEEN", ">=", "begins_with")
    return condition.operator in inclusive and canonical(last) == canonical(bound)


@pytest.mark.parametrize("kinds", KINDS)
def test_page_boundaries_match_the_model_for_every_key_condition(tables: Tables, kinds: dict[str, str]) -> None:
    kind = kinds["sk"]
    pair = Pair(tables.client, tables.create(f"pk, sk {kind}"), ModelTable("pk", "sk", kinds | {"pk": "S"}, ()))
    keys = [{kind: raw} for raw in {"S": ("a", "a\0", "b"), "B": (b"a", b"a\0", b"b"), "N": ("1", "2", "3")}[kind]]
    for key in keys:
        put(pair, {"pk": {"S": "p"}, "sk": key}, condition=None)
    operators = ["=", "<", "<=", ">", ">=", *([] if kind == "N" else ["begins_with"])]
    conditions = [Condition(operator, "sk", (key,)) for operator in operators for key in keys]
    for condition in [*conditions, Condition("BETWEEN", "sk", (keys[0], keys[2]))]:
        for forward in (True, False):
            query(pair, "", {"S": "p"}, sort_condition=condition, condition=None, limit=1, forward=forward)


def expected_pages(count: int, limit: int | None) -> list[int]:
    """How many items each page reads: a full last page is followed by an empty one."""
    if limit is None:
        return [count]
    return [limit] * (count // limit) + [count % limit]


# `make test-interpreted` also runs the slow cases, in every CI run.
@pytest.mark.parametrize(
    "kinds", [KINDS[0], *(pytest.param(*case.values, id=case.id, marks=SLOW) for case in KINDS[1:])]
)
def test_random_operation_sequences_match_the_model(tables: Tables, kinds: dict[str, str]) -> None:
    indexes = [
        LocalIndex("local", f"pk {kinds['pk']}, l {kinds['l']}", list(LOCAL.includes)),
        GlobalIndex("global", f"g {kinds['g']}, h {kinds['h']}", list(GLOBAL.includes)),
    ]
    table = tables.create(f"pk {kinds['pk']}, sk {kinds['sk']}", indexes=indexes)
    pair = Pair(tables.client, table, ModelTable("pk", "sk", kinds, (LOCAL, GLOBAL)))

    @settings(
        max_examples=examples(60),
        deadline=None,
        print_blob=True,
        phases=(Phase.explicit, Phase.reuse, Phase.generate, Phase.shrink),
        suppress_health_check=list(HealthCheck),
    )
    @given(st.lists(items(kinds), max_size=25), steps(kinds))
    def run(seed: list[Item], sequence: list[Step]) -> None:
        pair.clear()
        valid_items = {}
        for item in seed:
            try:
                pair.model.put(item)
            except Refused:
                continue
            valid_items[canonical_item(pair.model.key_of(item))] = item
        put_all(pair.client, table, valid_items.values())
        for operation, *arguments in sequence:
            operation(pair, *arguments)
        pair.wait_for_global_index()
        scan(pair, condition=None, limit=None, segments=1)

    run()
