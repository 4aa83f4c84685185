"""The conditions of vector searches: which entries they match, and which errors they cause in which order.

Source: the developer guide's "SearchConditionExpression reference for vector indexes".
"""

import re
from typing import Any

import pytest
from refusals import refusal, refused
from vector_requests import numbers

from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.queries.search_filters import entry_filter
from dynamo.queries.searches import parse_search, search_range
from dynamo.values import canonical_item
from dynamo.vectors import VectorDefinition

pytestmark = pytest.mark.unit

TYPES = {"shop": "S", "maker": "S", "cost": "N", "tag": "B"}
SCHEMA = tuple(KeyAttribute(name, kind) for name, kind in TYPES.items())
INDEX = IndexDefinition(
    index_id=1,
    name="near",
    kind=IndexKind.GLOBAL,
    table_key=KeySchema(KeyAttribute("pk", "S")),
    partition=SCHEMA[:1],
    sort=(),
    included=None,
    vector=VectorDefinition("v", dimensions=2, distance="COSINE", schema=SCHEMA, hash_name="shop"),
)
NAMES = {"#cost": "cost", "#shop": "shop"}
VALUES = {
    ":s": {"S": "s"},
    ":x": {"S": "x"},
    ":y": {"S": "y"},
    ":5": {"N": "5"},
    ":10": {"N": "10"},
    ":tag": {"B": "AQ=="},
    ":yes": {"BOOL": True},
}
ENTRIES = {
    "a": {"maker": {"S": "x"}, "cost": {"N": "5"}, "tag": {"B": "AQ=="}},
    "b": {"maker": {"S": "y"}, "cost": {"N": "10"}, "tag": {"B": "Ag=="}},
    "c": {"maker": {"S": ""}, "cost": {"N": "-20"}},
    "-": {},
}
SHOP = "shop = :s AND "

INVALID = "Invalid SearchConditionExpression: "
NESTED = INVALID + "SearchConditionExpression cannot have conditions on nested attributes"
FUNCTION = INVALID + "The function is not allowed in a search condition; function: "
CONDITION = INVALID + "Invalid condition in SearchConditionExpression: "
ONLY_VALUES = " expression attribute values (:value), not attribute names"
UNDEFINED = INVALID + "An expression attribute value used in expression is not defined; attribute value: :none"
TOO_MANY = INVALID + "The expression contains too many conditions; number of conditions: 51, maximum: 50"
UNUSED = "Value provided in ExpressionAttributeValues unused in expressions: keys: {:spare}"
NO_HASH = "SearchConditionExpression must have all HASH attributes in configured SearchSchema"
HASH_OPERATOR = "SearchConditionExpression must use = on the HASH attribute, not inside OR or NOT; HASH attribute: shop"
HASH_TWICE = (
    "SearchConditionExpression must contain only one condition on the HASH attribute; "
    "to search more than one HASH value, make one SearchVectors call for each value"
)
UNKNOWN = "SearchConditionExpression must not contain any attributes that is not in SearchSchema. Invalid attribute: pk"


def not_a_number(operator: str, name: str) -> str:
    return (
        "SearchConditionExpression allows this operator only on Number (N) attributes; "
        f"operator: {operator}, attribute: {name}, attribute type: {TYPES[name]}"
    )


def wrong_type(name: str, given: str) -> str:
    return (
        f"Type of '{name}' attribute in SearchConditionExpression ({given}) "
        f"does not match type in search schema ({TYPES[name]})"
    )


def validated(text: str, more_values: dict[str, Any] | None = None) -> dict[str, Any]:
    """Validate a condition as the router does, and return the expressions that it sends to the nodes."""
    used = re.findall(r"[#:]\w+", text)
    names = {key: name for key, name in NAMES.items() if key in used} or None
    values = canonical_item({key: value for key, value in VALUES.items() if key in used} | (more_values or {})) or None
    request = {"SearchVector": numbers(0, 0), "TopK": 1, "SearchConditionExpression": text}
    search_range(parse_search(request | {"ExpressionAttributeNames": names}, values), INDEX)
    return {"filter": text, "names": names, "values": values}


def matched(text: str) -> str:
    is_wanted = entry_filter(validated(text))
    return "".join(key for key, entry in ENTRIES.items() if is_wanted(entry | {"shop": VALUES[":s"]}))


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ("maker = :x", "a"),
        ("tag = :tag", "a"),
        ("#cost = :10", "b"),
        ("maker <> :x", "bc-"),
        ("tag <> :tag", "bc-"),
        ("cost <> :10", "ac-"),
        ("cost < :5", "c"),
        ("cost <= :5", "ac"),
        ("cost > :5", "b"),
        ("cost >= :5", "ab"),
        (":5 = cost", "a"),
        (":5 <> cost", "bc-"),
        (":5 > cost", "c"),
        (":5 >= cost", "ac"),
        (":5 < cost", "b"),
        (":5 <= cost", "ab"),
        ("cost BETWEEN :5 AND :10", "ab"),
        ("cost BETWEEN :5 AND :5", "a"),
        ("maker IN (:x, :y)", "ab"),
        ("cost IN (:10)", "b"),
        ("tag IN (:tag)", "a"),
        ("attribute_exists(maker)", "abc"),
        ("attribute_not_exists(#cost)", "-"),
        ("maker <> :x AND attribute_exists(maker)", "bc"),
        ("cost = :5 AND cost = :10", ""),
        ("maker = :y OR cost < :5", "bc"),
        ("maker = :y OR maker = :x AND cost < :10", "ab"),
        ("(maker = :y OR maker = :x) AND cost < :10", "a"),
    ],
)
def test_vector_search_condition_and_its_negation_match_complementary_items(condition: str, expected: str) -> None:
    """The entry "-" has none of the filter attributes."""
    assert matched(f"{SHOP}({condition})") == expected
    assert matched(f"{SHOP}NOT ({condition})") == "".join(key for key in ENTRIES if key not in expected)


@pytest.mark.parametrize("text", ["(shop = :s AND cost > :5)", "cost > :5 AND (:s = #shop AND maker = :y)"])
def test_vector_search_hash_key_condition_can_be_anywhere_in_a_conjunction(text: str) -> None:
    assert matched(text) == "b"


@pytest.mark.parametrize(
    ("condition", "given", "stored", "expected"),
    [
        ("cost = :p", "20", "19.999999999999999", True),
        ("cost <> :p", "20", "20.000000000000001", False),
        ("cost IN (:p)", "20.000000000000001", "20", True),
        ("cost BETWEEN :p AND :p", "20", "20.000000000000001", True),
        ("cost > :p", 2**53, 2**53 + 1, False),
        ("cost > :p", 2**53, 2**53 + 2, True),
        ("cost = :p", 1234567890123456789, 1234567890123456641, True),
        ("cost = :p", 1234567890123456789, 1234567890123456640, False),
        ("cost = :p", 1234567890123456789, 1234567890123456895, True),
        ("cost = :p", 1234567890123456789, 1234567890123456896, False),
        ("cost > :p", "0", "1E-130", True),
        ("cost > :p", "9.9E125", "9" * 38 + "E88", True),
    ],
)
def test_vector_search_conditions_compare_numbers_as_doubles(
    condition: str, given: object, stored: object, expected: bool
) -> None:
    is_wanted = entry_filter(validated(SHOP + condition, {":p": {"N": str(given)}}))
    assert is_wanted(canonical_item({"shop": VALUES[":s"], "cost": {"N": str(stored)}})) is expected


def test_vector_search_is_limited_to_50_conditions() -> None:
    deepest = "NOT (cost IN (:5, :10) AND " * 48 + "cost BETWEEN :5 AND :5" + ")" * 48
    assert matched(SHOP + deepest) == "ac-"
    assert refusal(validated, f"{SHOP}{deepest} AND attribute_exists(cost)").validation_message == TOO_MANY


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", INVALID + "The expression can not be empty;"),
        ("cost = ", INVALID + 'Syntax error; token: "<EOF>"'),
        ("#none = :5", INVALID + "An expression attribute name used in the document path is not defined"),
        ("cost = :none", UNDEFINED),
        ("bucket = :5", INVALID + "Attribute name is a reserved keyword; reserved keyword: bucket"),
        ("cost.a = :5", NESTED),
        ("attribute_exists(cost[0])", NESTED),
        ("cost > maker", CONDITION + "Multiple attribute names used in one condition"),
        (":5 < :10", CONDITION + "No attribute names used in a condition"),
        (":5 IN (:10)", CONDITION + "No attribute names used in a condition"),
        ("attribute_exists(:5)", INVALID + "Operator or function requires a document path"),
        ("begins_with(maker, :x)", FUNCTION + "begins_with"),
        ("NOT contains(maker, :x)", FUNCTION + "contains"),
        ("attribute_type(maker, :type)", FUNCTION + "attribute_type"),
        ("size(maker) = :5", FUNCTION + "size"),
        ("cost IN (:5, size(maker))", FUNCTION + "size"),
        ("maker IN (:x, tag)", INVALID + "The IN operator list must contain only" + ONLY_VALUES),
        ("maker IN (tag.a)", INVALID + "The IN operator list must contain only" + ONLY_VALUES),
        (f"cost IN ({':5,' * 100}:5)", INVALID + "The IN operator is provided with too many operands"),
        ("cost BETWEEN :5 AND maker", INVALID + "The BETWEEN operator bounds must be" + ONLY_VALUES),
        ("cost BETWEEN :10 AND :5", INVALID + "The BETWEEN operator requires upper bound to be greater than or equal"),
        ("cost BETWEEN :5 AND :x", INVALID + "The BETWEEN operator requires same data type"),
        ("cost > :yes", INVALID + "Incorrect operand type for operator or function"),
        ("NOT " * 300 + "cost = :5", INVALID + "The expression contains too many operators; operator count: 301"),
        ("cost = :5", NO_HASH),
        ("shop <> :s", HASH_OPERATOR),
        ("shop > :s", HASH_OPERATOR),
        ("shop IN (:s)", HASH_OPERATOR),
        ("shop BETWEEN :s AND :s", HASH_OPERATOR),
        ("attribute_exists(shop)", HASH_OPERATOR),
        ("NOT shop = :s", HASH_OPERATOR),
        ("shop = :s AND cost = :5 OR cost = :10", HASH_OPERATOR),
        (SHOP + "#shop = :s", HASH_TWICE),
        ("shop = :5", wrong_type("shop", "N")),
        (SHOP + "pk = :x", UNKNOWN),
        (SHOP + "attribute_not_exists(pk)", UNKNOWN),
        (SHOP + "maker <= :x", not_a_number("<=", "maker")),
        (SHOP + "tag BETWEEN :tag AND :tag", not_a_number("BETWEEN", "tag")),
        (SHOP + "cost > :x", wrong_type("cost", "S")),
        (SHOP + "maker IN (:x, :5)", wrong_type("maker", "N")),
        (SHOP + "maker <> :yes", wrong_type("maker", "BOOL")),
    ],
    ids=lambda text: text[:40],
)
def test_invalid_vector_search_condition_is_refused(text: str, message: str) -> None:
    assert (
        refusal(validated, text, {":type": {"S": "S"}} if ":type" in text else None).validation_message[: len(message)]
        == message
    )


@pytest.mark.parametrize(
    ("text", "message"),
    [
        pytest.param("cost.a = :5 AND cost = :none", UNDEFINED, id="placeholders before operands"),
        pytest.param("cost = :5 AND " * 50 + "cost.a = :5", NESTED, id="operands before the limit"),
        pytest.param("shop > :s AND pk = :x AND cost.a = :5", NESTED, id="expression before HASH"),
        pytest.param("pk = :x", NO_HASH, id="missing HASH before attributes"),
        pytest.param(SHOP + "shop <> :x", HASH_OPERATOR, id="HASH operator before a second HASH"),
        pytest.param(SHOP + "(shop = :s OR cost = :5)", HASH_OPERATOR, id="HASH in OR before a second HASH"),
        pytest.param("pk = :x AND shop = :5 AND shop = :s", HASH_TWICE, id="second HASH before attributes"),
        pytest.param(SHOP + "pk > :x AND maker > :x", UNKNOWN, id="unknown attribute first"),
        pytest.param(SHOP + "NOT maker > :5 AND pk = :x", not_a_number(">", "maker"), id="operator first"),
        pytest.param("cost = :x AND pk = :x AND shop = :5", wrong_type("cost", "S"), id="type first"),
    ],
)
def test_vector_search_condition_errors_are_reported_in_a_fixed_precedence(text: str, message: str) -> None:
    assert refusal(validated, text).validation_message == message


@pytest.mark.parametrize(("count", "message"), [(51, TOO_MANY), (1, UNUSED)], ids=["after the limit", "before HASH"])
def test_unused_placeholder_error_has_the_expected_precedence(count: int, message: str) -> None:
    assert refusal(validated, " AND ".join(["cost = :5"] * count), {":spare": {"S": "s"}}).validation_message == message


@pytest.mark.parametrize(
    "element",
    [
        {"N": "1,2"},
        {"N": "1", "S": "x"},
        {"N": "1e-131"},
        {"N": "1." + "1" * 38},
        {"N": "nan"},
        {"N": "1_0"},
        {"N": ""},
    ],
)
def test_invalid_number_in_a_search_vector_is_refused(element: dict[str, str]) -> None:
    with refused("ValidationException", "Search vector contains invalid values"):
        parse_search({"TopK": 1, "SearchVector": [{"N": "0.5"}, element]}, None)


def test_equivalent_number_notations_parse_to_the_same_search_vector() -> None:
    plain, other = ([{"N": text} for text in texts] for texts in (["0.50", "2e-03", "07"], [".5", "2E-3", "+7"]))
    assert parse_search({"TopK": 1, "SearchVector": plain}, None) == parse_search(
        {"TopK": 1, "SearchVector": other}, None
    )
