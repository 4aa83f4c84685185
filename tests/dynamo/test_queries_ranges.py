"""Key ranges and start keys of queries and scans, for tables and for local and global indexes."""

from base64 import b64decode, b64encode
from decimal import Decimal
from functools import cache
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from property_tests import examples
from refusals import refusal

from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.keys import KeyAttribute, KeySchema, KeyType
from dynamo.numbers import normalize
from dynamo.queries.key_conditions import AttributeCondition, KeyCondition, SortCondition, bind_key_conditions
from dynamo.queries.layout import KeyLayout, index_layout, table_layout
from dynamo.queries.ranges import KeyRange, prefix_end, range_of, segment_range, start_after
from dynamo.queries.start_keys import (
    canonical_start_key,
    entry_key_of,
    query_range,
    scan_range,
)
from dynamo.values import AttributeValue, Item, compare_values

pytestmark = pytest.mark.unit

# The edge cases of the encodings: the escaped zero, the terminator and the largest byte.
_EDGES = st.sampled_from([b"\x00", b"\x01", b"\x02", b"\xfe", b"\xff", b"a"])
_BYTES = st.lists(_EDGES, min_size=1, max_size=4).map(b"".join)
_VALUES: dict[KeyType, st.SearchStrategy[AttributeValue]] = {
    "S": st.text(st.sampled_from("\x00\x01\x02a\x7f\u00ff\uffff\U0010ffff"), min_size=1, max_size=4).map(
        lambda text: {"S": text}
    ),
    "N": st.decimals(-1000, 1000, places=2).map(lambda number: {"N": normalize(str(number))}),
    "B": _BYTES.map(lambda raw: {"B": b64encode(raw).decode()}),
}
TYPES: list[KeyType] = ["S", "N", "B"]
# Per combination of parameters. Generating the items takes far longer than checking them.
FEW_EXAMPLES = settings(max_examples=examples(30))


@cache
def layouts(kind: KeyType) -> dict[str, KeyLayout]:
    table = KeySchema(KeyAttribute("p", kind), KeyAttribute("s", kind))
    local = IndexDefinition(2, "l", IndexKind.LOCAL, table, (table.partition,), (KeyAttribute("x", kind),), None)
    both = (KeyAttribute("x", kind), KeyAttribute("y", kind))
    global_ = IndexDefinition(3, "g", IndexKind.GLOBAL, table, (KeyAttribute("g", kind), table.partition), both, None)
    return {"table": table_layout(table), "local": index_layout(local), "global": index_layout(global_)}


@cache
def items(kind: KeyType) -> st.SearchStrategy[Item]:
    return st.fixed_dictionaries(dict.fromkeys(("p", "s", "x", "y", "g"), _VALUES[kind]))


def begins(value: AttributeValue, prefix: AttributeValue) -> bool:
    if "S" in value:
        return bool(value["S"].startswith(prefix["S"]))
    return b64decode(value["B"]).startswith(b64decode(prefix["B"]))


def meets(item: Item, condition: KeyCondition, layout: KeyLayout) -> bool:
    """The reference implementation of a key condition, which compares values instead of encoded keys."""
    names = [attribute.name for attribute in layout.sort]
    if any(item[a.name] != v for a, v in zip(layout.partition, condition.partition, strict=True)):
        return False
    if any(item[name] != value for name, value in zip(names, condition.sort_equal, strict=False)):
        return False
    sort = condition.sort
    if sort is None:
        return True
    value = item[names[len(condition.sort_equal)]]
    orders = [compare_values(value, other) for other in sort.values]
    if sort.operator == "begins_with":
        return begins(value, sort.values[0])
    if sort.operator == "BETWEEN":
        return orders[0] >= 0 >= orders[1]  # type: ignore[operator]
    order = orders[0]
    assert order is not None
    return {"=": order == 0, "<": order < 0, "<=": order <= 0, ">": order > 0, ">=": order >= 0}[sort.operator]


def is_in_range(key_range: KeyRange, key: bytes) -> bool:
    return key >= key_range.start and (not key_range.end or key < key_range.end)


@pytest.mark.parametrize("layout_name", ["table", "local", "global"])
@pytest.mark.parametrize("kind", TYPES)
@FEW_EXAMPLES
@given(data=st.data())
def test_key_range_contains_exactly_the_items_that_match_the_key_condition(
    kind: KeyType, layout_name: str, data: Any
) -> None:
    layout = layouts(kind)[layout_name]
    pivot = data.draw(items(kind))
    operators = ["=", "<", "<=", ">", ">=", "BETWEEN"] + ([] if kind == "N" else ["begins_with"])
    operator = data.draw(st.sampled_from(operators))
    depth = data.draw(st.integers(0, len(layout.sort) - 1))
    values = [pivot[layout.sort[depth].name]]
    if operator == "BETWEEN":
        values.append(data.draw(_VALUES[kind]))
        values.sort(key=sort_order)
    sort = data.draw(st.sampled_from([None, SortCondition(operator, tuple(values))]))
    condition = KeyCondition(
        tuple(pivot[attribute.name] for attribute in layout.partition),
        tuple(pivot[attribute.name] for attribute in layout.sort[:depth]) if sort is not None else (),
        sort,
    )
    key_range = range_of(condition, layout)
    names = [attribute.name for attribute in (*layout.table_key.attributes, *layout.attributes)]
    for generated in data.draw(st.lists(items(kind), max_size=6)):
        # Share some attributes with the pivot. Otherwise, the partition key would decide every comparison.
        keep = data.draw(st.sets(st.sampled_from(names)))
        item = {**generated, **{name: pivot[name] for name in keep}}
        key = entry_key_of(layout, {name: item[name] for name in layout.key_names})
        assert is_in_range(key_range, key) is meets(item, condition, layout), (item, condition)


def sort_order(value: AttributeValue) -> Any:
    if "N" in value:
        return Decimal(value["N"])
    return value["S"].encode() if "S" in value else b64decode(value["B"])


@given(_BYTES, _BYTES)
@example(b"\xff\xff", b"\xff")
def test_key_range_of_a_prefix_contains_exactly_the_keys_that_begin_with_it(prefix: bytes, other: bytes) -> None:
    end = prefix_end(prefix)
    below = not end or other < end
    assert (other >= prefix and below) is other.startswith(prefix)


@given(st.integers(1, 1_000_000), st.data())
def test_parallel_scan_segments_cover_the_hash_space_without_gap_or_overlap(total: int, data: Any) -> None:
    segment = data.draw(st.integers(0, total - 1))
    covered = segment_range(segment, total)
    assert covered.start == (b"" if segment == 0 else segment_range(segment - 1, total).end)
    assert (covered.end == b"") is (segment == total - 1)
    assert all(len(bound) in (0, 16) for bound in covered)
    assert not covered.is_empty


@pytest.mark.parametrize(
    ("backward", "entry", "expected"),
    [
        (False, b"c", KeyRange(b"c\x00", b"m")),
        (True, b"c", KeyRange(b"b", b"c")),
        (False, b"a", KeyRange(b"b", b"m")),
        (True, b"z", KeyRange(b"b", b"m")),
    ],
    ids=["forward", "backward", "before the range", "after the range"],
)
def test_key_range_of_the_next_page_starts_after_the_last_evaluated_key(
    backward: bool, entry: bytes, expected: KeyRange
) -> None:
    assert start_after(KeyRange(b"b", b"m"), entry, backward=backward) == expected


# -- start keys

STRINGS = layouts("S")
HASH = table_layout(KeySchema(KeyAttribute("a", "S")))
TABLE = KeySchema(KeyAttribute("a", "S"), KeyAttribute("b", "S"))
RANGE = table_layout(TABLE)
LOCAL = index_layout(
    IndexDefinition(2, "index1", IndexKind.LOCAL, TABLE, (TABLE.partition,), (KeyAttribute("c", "S"),), None)
)
GLOBAL = index_layout(IndexDefinition(3, "index3", IndexKind.GLOBAL, TABLE, (KeyAttribute("c", "S"),), (), None))
COMPOUND = index_layout(
    IndexDefinition(4, "index4", IndexKind.GLOBAL, TABLE, (KeyAttribute("c", "S"),), (KeyAttribute("d", "S"),), ("e",))
)
EMPTY = (
    "One or more parameter values are not valid. The AttributeValue for a key attribute cannot contain an empty string "
    "value. Key:"
)
PARAMETER = "One or more parameter values were invalid:"
INVALID = "The provided starting key is invalid"
OUTSIDE = "The provided starting key is outside query boundaries based on provided conditions"
NO_MATCH = "The provided starting key does not match the range key predicate"
ONE_ROW = "The query can return at most one row and cannot be restarted"
NOTHING_FOLLOWS = "The provided exclusive start key is invalid"


def key(**values: str) -> Item:
    """A key with these attributes. A value such as "n1" is a number, and any other is a string."""
    return {name: {"N": text[1:]} if text.startswith("n") else {"S": text} for name, text in values.items()}


def conditions(**given: str) -> dict[str, AttributeCondition]:
    parsed = {}
    for name, text in given.items():
        operator, value = text.split()
        parsed[name] = AttributeCondition(operator, ({"S": value},))
    return parsed


@pytest.mark.parametrize(
    ("layout", "given_conditions", "start", "expected"),
    [
        (HASH, conditions(z="= a"), {}, INVALID),
        (HASH, conditions(z="= a"), key(b="a"), INVALID),
        (HASH, conditions(z="= a"), key(a="n1"), INVALID),
        (RANGE, conditions(z="= a"), key(a="a", b="n1"), "Query condition missed key schema element: a"),
        (RANGE, conditions(z="= a"), key(a="n1", z="a"), INVALID),
        (RANGE, conditions(a="= b"), key(a="a", z="1"), INVALID),
        (RANGE, conditions(a="= b"), key(a="a", b="n1"), INVALID),
        (RANGE, conditions(a="= b", c="= b"), key(a="a", b="a"), "Query condition missed key schema element: b"),
        (RANGE, conditions(a="= b"), key(a="a", b="a"), OUTSIDE),
        (RANGE, conditions(a="= b", b="> a"), key(a="a", b="a"), NO_MATCH),
        (RANGE, conditions(a="= b", b="< b"), key(a="a", b="a"), ONE_ROW),
        (LOCAL, conditions(a="= b"), key(a="1", b="n1", c="a"), INVALID),
        (LOCAL, conditions(a="= b"), key(a="a", b="n1", c="n1"), INVALID),
        (LOCAL, conditions(a="= b"), key(a="a", b="a", c="a"), OUTSIDE),
        (LOCAL, conditions(a="= a", c="> b"), key(a="a", b="a", c="a"), NO_MATCH),
        (GLOBAL, conditions(c="= b"), key(a="a", b="a"), INVALID),
        (GLOBAL, conditions(c="= b"), key(x="n1", y="n1", c="a"), INVALID),
        (GLOBAL, conditions(c="= b"), key(a="a", b="a", c="a"), OUTSIDE),
        (COMPOUND, conditions(c="= a", d="= a"), key(a="a", b="a", c="c", d="a"), ONE_ROW),
        (COMPOUND, conditions(c="= a", d="> b"), key(a="a", b="a", c="b", d="a"), NO_MATCH),
        (RANGE, conditions(a="= a"), {"a": {"S": "a"}, "b": {"S": ""}}, f"{EMPTY} b"),
        (HASH, conditions(a="= a"), key(a="a"), NOTHING_FOLLOWS),
        (HASH, conditions(a="= a"), key(a="b"), NOTHING_FOLLOWS),
        (RANGE, conditions(a="= a", b="= m"), key(a="a", b="m"), NOTHING_FOLLOWS),
        (RANGE, conditions(a="= a", b="= m"), key(a="b", b="m"), ONE_ROW),
        (RANGE, conditions(a="= a", b="<= m"), key(a="a", b="m"), NO_MATCH),
        (RANGE, conditions(a="= a", b="<= m"), key(a="b", b="m"), NO_MATCH),
    ],
)
def test_start_key_that_does_not_match_the_query_is_refused(
    layout: KeyLayout, given_conditions: Any, start: Item, expected: str
) -> None:
    assert refusal(query_range, given_conditions, layout, start).validation_message == expected


@pytest.mark.parametrize("layout_name", ["table", "local", "global"])
@pytest.mark.parametrize("kind", TYPES)
@pytest.mark.parametrize("backward", [False, True], ids=["forward", "backward"])
@FEW_EXAMPLES
@given(data=st.data())
def test_pages_of_a_query_neither_skip_nor_repeat(kind: KeyType, layout_name: str, backward: bool, data: Any) -> None:
    layout = layouts(kind)[layout_name]
    pivot = data.draw(items(kind))
    query = {a.name: AttributeCondition("=", (pivot[a.name],)) for a in layout.partition}
    entries = {}
    for generated in data.draw(st.lists(items(kind), min_size=1, max_size=6)):
        item = {**generated, **{a.name: pivot[a.name] for a in layout.partition}}
        start = {name: item[name] for name in layout.key_names}
        entries[entry_key_of(layout, start)] = start
    ordered = sorted(entries, reverse=backward)
    at = data.draw(st.integers(0, len(ordered) - 1))
    rest = query_range(query, layout, entries[ordered[at]], backward=backward)
    assert [entry for entry in ordered if is_in_range(rest, entry)] == ordered[at + 1 :]


@pytest.mark.parametrize(
    ("layout", "start", "expected"),
    [
        (HASH, {}, INVALID),
        (HASH, key(a="n1"), f"{INVALID}: The provided key element does not match the schema"),
        (HASH, key(a=""), f"{EMPTY} a"),
        (RANGE, key(a="a", z="a"), INVALID),
        (LOCAL, key(a="a", z="1"), INVALID),
        (LOCAL, key(a="n1", x="1", y="1"), INVALID),
        (LOCAL, key(a="1", b="n1", c="a"), INVALID),
        (GLOBAL, key(x="1", y="1", c="n1"), INVALID),
        (GLOBAL, key(x="n1", y="n1", c="a"), INVALID),
        (GLOBAL, key(a="n1", c="a"), INVALID),
    ],
)
def test_scan_start_key_that_does_not_match_the_key_schema_is_refused(
    layout: KeyLayout, start: Item, expected: str
) -> None:
    assert refusal(scan_range, layout, start).validation_message == expected


def test_invalid_select_is_reported_before_an_invalid_exclusive_start_key() -> None:
    start = key(a="", b="a", c="a", d="a")
    assert refusal(scan_range, COMPOUND, start, select="ALL_ATTRIBUTES").validation_message == (
        "One or more parameter values were invalid: Select type ALL_ATTRIBUTES is not supported for global secondary "
        "index index4 because its projection type is not ALL"
    )


def test_a_start_key_of_another_segment_is_refused() -> None:
    start = key(a="1")
    own = 0 if entry_key_of(HASH, start)[0] < 128 else 1
    assert scan_range(HASH, start, segment=own, total_segments=2).start == entry_key_of(HASH, start) + b"\x00"
    assert refusal(scan_range, HASH, start, segment=1 - own, total_segments=2).validation_message == (
        f"{INVALID}: Invalid ExclusiveStartKey. Please use ExclusiveStartKey with correct Segment. "
        f"TotalSegments: 2 Segment: {1 - own}"
    )


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ({}, f"{INVALID}: Supplied AttributeValue is empty, must contain exactly one of the supported datatypes"),
        ({"SS": []}, f"{INVALID}: One or more parameter values were invalid: An string set  may not be empty"),
        ({"NS": []}, "One or more parameter values were invalid: An number set  may not be empty"),
        ({"SS": ["a", "a"]}, f"{PARAMETER} Input collection [a, a] contains duplicates."),
        ({"N": "b"}, "The parameter cannot be converted to a numeric value: b"),
    ],
)
def test_malformed_value_in_exclusive_start_key_is_refused(value: Any, expected: str) -> None:
    assert refusal(canonical_start_key, {"a": value}).validation_message == expected


def test_start_key_with_an_empty_attribute_name_is_refused() -> None:
    nameless = {"": {"S": "a"}}
    assert refusal(canonical_start_key, nameless).validation_message == f"{INVALID}: Empty attribute name"


@pytest.mark.parametrize(
    ("condition", "value", "expected"),
    [
        pytest.param(">= m", "m", NO_MATCH, id="lower bound"),
        pytest.param(">= m", "z", None, id="above the lower bound"),
        pytest.param("<= m", "m", None, id="upper bound"),
        pytest.param("= m", "m", NOTHING_FOLLOWS, id="equality"),
        pytest.param("begins_with m", "m", OUTSIDE, id="the prefix itself"),
        pytest.param("begins_with m", "ma", None, id="after the prefix"),
    ],
)
def test_backward_query_refuses_a_start_key_at_the_lower_bound(
    condition: str, value: str, expected: str | None
) -> None:
    given = (conditions(a="= a", b=condition), RANGE, key(a="a", b=value))
    if expected is None:
        assert not query_range(*given, backward=True).is_empty
    else:
        assert refusal(query_range, *given, backward=True).validation_message == expected


@pytest.mark.parametrize(
    ("attribute", "value", "expected"),
    [
        ("p", "", f"{EMPTY} p"),
        ("s", "", f"{EMPTY} s"),
        ("p", "x" * 2049, f"{PARAMETER} Size of hashkey has exceeded the maximum size limit of2048 bytes"),
        ("s", "x" * 1025, f"{PARAMETER} Aggregated size of all range keys has exceeded the size limit of 1024 bytes"),
    ],
)
def test_key_condition_with_an_empty_or_oversized_value_is_refused(attribute: str, value: str, expected: str) -> None:
    given_conditions = {name: AttributeCondition("=", ({"S": "a"},)) for name in ("p", "s")}
    given_conditions[attribute] = AttributeCondition("=", ({"S": value},))
    layout = STRINGS["table"]
    assert refusal(range_of, bind_key_conditions(given_conditions, layout), layout).validation_message == expected
