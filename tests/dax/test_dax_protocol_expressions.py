"""Expressions that the Python client compiles mean the same to the engine as their text, or fail in the same way."""

import copy
import random
import string
from collections.abc import Iterator

import cbor2
import orjson
import pytest
from amazondax import CborSExprGenerator
from dax_wire import Wire
from refusals import refused

from dax.protocol.cbor import Decoder
from dax.protocol.errors import ProtocolError
from dax.protocol.expressions import CONDITION, FILTER, PROJECTION, UPDATE, expression_members
from dynamo import expressions
from dynamo.errors import DynamoError
from dynamo.values import canonical_item

pytestmark = pytest.mark.unit

# Opcodes of compiled expressions.
EQUALS, AND, NOT, IN, EXISTS, SIZE, VALUE, PATH, SET, MINUS = 0, 6, 8, 10, 11, 16, 17, 18, 19, 26
NAMES = {"#dot": "y.z", "#word": "name", "#keyword": "remove", "#hash": "#0", "#a": "a"}
VALUES = {
    ":one": {"N": "1"},
    ":same": {"N": "1.0"},
    ":two": {"N": "2"},
    ":s": {"S": "S"},
    ":set": {"SS": ["y", "x"]},
    ":list": {"L": [{"BOOL": True}]},
}
ITEMS = [
    {"pk": {"S": "k"}, "a": {"N": a}, "b": {"N": b}, "s": {"S": "Some"}, "tags": {"SS": ["x", "z"]}}
    | {name: {"L": [{"N": a}, {"M": {"name": {"N": b}}}]} for name in NAMES.values() if name != "a"}
    for a in "012"
    for b in "012"
] + [{"pk": {"S": "k"}}]

VALID = [
    *[(CONDITION, f"a {comparator} :one") for comparator in ("=", "<>", "<", "<=", ">", ">=")],
    (CONDITION, "a = :one OR a = :two AND b = :same"),
    (CONDITION, "(a = :one OR a = :two) AND b = :one"),
    (CONDITION, "NOT a = :one AND b = :one"),
    (CONDITION, "NOT (a = :one AND (b = :one OR NOT NOT (b = :two)))"),
    (CONDITION, "a BETWEEN :one AND b AND b IN (:two, a, size(tags))"),
    (CONDITION, "attribute_exists(#dot[1].#word) AND attribute_not_exists(#keyword[2])"),
    (CONDITION, "attribute_type(s, :s) AND begins_with(s, :s) AND contains(#hash, :one)"),
    (UPDATE, "SET a = a + :one, b = :two - if_not_exists(c, b), #dot[1].#word = :s"),
    (UPDATE, "REMOVE #keyword[0], b ADD a :one, c :set SET #hash = list_append(:list, #hash) DELETE tags :set"),
    (PROJECTION, "a, #dot[1].#word, #keyword[0], missing_one"),
]
INVALID = [
    (CONDITION, "a = #a"),
    (CONDITION, "contains(#dot[1], #dot[1])"),
    (CONDITION, "a BETWEEN :two AND :one"),
    (CONDITION, "a < :set"),
    (CONDITION, "begins_with(a)"),
    (CONDITION, "attribute_exists(:one)"),
    (CONDITION, "a[2147483648] = :one"),
    (CONDITION, f"a IN ({', '.join([':one'] * 101)})"),
    (CONDITION, f"{'.'.join('a' * 33)} = :one"),
    (UPDATE, "SET pk = :s"),
    (UPDATE, "SET a = :one REMOVE b SET c = :one"),
    (UPDATE, "SET #dot[1] = :one REMOVE #dot"),
    (UPDATE, "ADD a :s"),
    (UPDATE, "SET a = :s + :one"),
    (PROJECTION, "#dot.a, #dot[0]"),
]


def with_placeholders(parameter: str, text: str) -> dict[str, object]:
    request = {
        "ExpressionAttributeNames": {key: name for key, name in NAMES.items() if key in text},
        "ExpressionAttributeValues": {key: value for key, value in VALUES.items() if key in words(text)},
    }
    return {parameter: text, **{member: content for member, content in request.items() if content}}


def words(text: str) -> list[str]:
    return text.translate(str.maketrans("(),", "   ")).split()


def compiled(parameter: str, text: str) -> bytes:
    request = with_placeholders(parameter, text)
    kind = parameter.removesuffix("Expression").lower()
    encode = getattr(CborSExprGenerator, f"encode_{kind}_expression")
    return encode(text, request.get("ExpressionAttributeNames"), request.get("ExpressionAttributeValues"))


def decompiled(parameter: str, tree: object, *values: object) -> dict[str, object]:
    encoded = [1, tree] if parameter == PROJECTION else [1, tree, list(values)]
    return expression_members({parameter: cbor2.dumps(encoded)}, Decoder())


def evaluate(request: dict) -> str | list[object]:
    """The engine's error for the request, or its result for each of ITEMS."""
    names, values = request.get("ExpressionAttributeNames"), copy.deepcopy(request.get("ExpressionAttributeValues"))
    try:
        values = values and canonical_item(values)
        condition = expressions.parse_condition(request[CONDITION]) if CONDITION in request else None
        update = expressions.parse_update(request[UPDATE]) if UPDATE in request else None
        projection = expressions.parse_projection(request[PROJECTION]) if PROJECTION in request else None
        expressions.check_expressions(
            condition=condition, update=update, projection=projection, names=names, values=values, key_names=["pk"]
        )
    except DynamoError as error:
        return error.message
    bindings = expressions.Bindings(names or {}, values or {})
    if update:
        return [expressions.apply_update(update, item, bindings).item for item in ITEMS[:-1]]
    if projection:
        return [expressions.project(projection, item, bindings) for item in ITEMS]
    return [expressions.matches(condition, item, bindings) for item in ITEMS]


@pytest.mark.parametrize(("parameter", "text"), VALID + INVALID, ids=lambda text: text[:50])
def test_compiled_expression_evaluates_like_its_text(parameter: str, text: str) -> None:
    expected = evaluate(with_placeholders(parameter, text))
    assert isinstance(expected, str) == ((parameter, text) in INVALID)
    assert evaluate(expression_members({parameter: compiled(parameter, text)}, Decoder())) == expected


def opcodes(node: object) -> Iterator[int]:
    if isinstance(node, list):
        yield from [first for first in node[:1] if isinstance(first, int)]
        for child in node:
            yield from opcodes(child)


def test_sample_expressions_cover_every_opcode() -> None:
    assert {code for case in VALID for code in opcodes(cbor2.loads(compiled(*case))[1])} == set(range(27))


def random_condition(rng: random.Random, depth: int) -> str:
    if not depth or rng.random() < 0.2:
        return f"{rng.choice('ab')} {rng.choice(['=', '<', '>='])} {rng.choice([':one', ':two'])}"
    first, second = [rng.choice(["{}", "({})"]).format(random_condition(rng, depth - 1)) for _ in range(2)]
    return rng.choice([f"NOT {first}", f"{first} AND {second}", f"{first} OR {second}"])


@pytest.mark.parametrize("seed", range(2))
def test_random_conditions_evaluate_the_same_after_compiling_and_decompiling(seed: int) -> None:
    rng = random.Random(seed)
    for text in [random_condition(rng, 3) for _ in range(40)]:
        members = expression_members({CONDITION: compiled(CONDITION, text)}, Decoder())
        assert evaluate(members) == evaluate(with_placeholders(CONDITION, text)), text


def test_binary_expressions_from_a_dax_client_are_decoded_to_expression_strings() -> None:
    condition = bytes.fromhex("83 01 83 00 82 12 61 70 82 11 00 81 01")
    projection = bytes.fromhex("82 01 83 82 12 61 61 84 12 61 62 61 63 d9 0c fc 03 82 12 63 79 2e 7a")
    assert expression_members({PROJECTION: projection, FILTER: condition}, Decoder()) == {
        FILTER: "p=:0",
        PROJECTION: "a,b.c[3],#0",
        "ExpressionAttributeNames": {"#0": "y.z"},
        "ExpressionAttributeValues": {":0": {"N": "1"}},
    }


def test_python_and_javascript_encodings_of_a_condition_give_the_same_json() -> None:
    def equals(name: str, number: int) -> list[object]:
        return [EQUALS, [PATH, name], [VALUE, number]]

    def members(order: int) -> dict[str, object]:
        return {name: cbor2.CBORTag(3321, ["x", "y"][::order]) for name in "mn"[::order]}

    fraction = cbor2.CBORTag(4, [-2, 150])
    python = decompiled(CONDITION, [AND, equals("a", 0), [AND, equals("b", 0), equals("c", 1)]], fraction, members(1))
    left_nested = [AND, [AND, equals("a", 0), equals("b", 1)], equals("c", 2)]
    javascript = decompiled(CONDITION, left_nested, 1.5, 1.5, members(-1))
    assert orjson.dumps(python) == orjson.dumps(javascript)
    assert python[CONDITION] == "a=:0 AND b=:0 AND c=:1"


def test_expressions_of_one_request_share_their_placeholders() -> None:
    wire = Wire()
    request = with_placeholders(UPDATE, "SET #word = :two, b = :one") | {CONDITION: "#word[0] = :one"}
    wire.call("update_item", {"TableName": "simple", "Key": {"pk": {"S": "k"}}, **request})
    assert (wire.request[UPDATE], wire.request[CONDITION]) == ("SET#0=:1,b=:0", "#0[0]=:0")


def test_projection_near_4_kb_stays_within_the_size_limit_when_decoded_to_text() -> None:
    # Names that are shorter than any placeholder could be, and a long one that is frequent but comes last.
    short = [first + second for first in "QXZ" for second in string.digits + string.ascii_lowercase]
    text = ",".join(short + [f"#n[{index}]" for index in range(485)])
    tree = [[PATH, name] for name in short] + [[PATH, "long name", cbor2.CBORTag(3324, index)] for index in range(485)]
    assert 4000 < len(decompiled(PROJECTION, tree)[PROJECTION]) == len(text) <= 4096


def test_the_most_frequent_value_gets_the_shortest_placeholder() -> None:
    members = decompiled(CONDITION, [IN, [PATH, "a"], [[VALUE, number] for number in [*range(90), 89]]], *range(90))
    assert members[CONDITION].endswith(",:0,:0)")


@pytest.mark.parametrize(("operators", "is_valid"), [(300, True), (301, False), (1000, False)])
def test_binary_encoded_expression_is_limited_to_300_operators(operators: int, is_valid: bool) -> None:
    chain = b"\x83\x01" + b"\x82\x08" * (operators - 1) + cbor2.dumps([EXISTS, [PATH, "a"]]) + b"\x80"
    result = evaluate(expression_members({CONDITION: chain}, Decoder()))
    assert result == evaluate({CONDITION: "NOT " * (operators - 1) + "attribute_exists(a)"})
    assert isinstance(result, list) == is_valid


def test_expression_with_5000_values_is_refused_as_too_large() -> None:
    with refused(message_part="Expression size has exceeded"):
        decompiled(CONDITION, [EXISTS, [PATH, "a"]], *range(5000))


def test_empty_set_in_a_compiled_expression_is_refused_on_evaluation() -> None:
    assert "may not be empty" in evaluate(
        decompiled(CONDITION, [EQUALS, [PATH, "a"], [VALUE, 0]], cbor2.CBORTag(3321, []))
    )


@pytest.mark.parametrize(
    ("parameter", "tree"),
    [
        pytest.param(CONDITION, [27, [PATH, "a"]], id="an unknown opcode"),
        pytest.param(CONDITION, [PATH, "a"], id="a path as a condition"),
        pytest.param(CONDITION, [EQUALS, [NOT, [EXISTS, [PATH, "a"]]], [VALUE, 0]], id="a condition as an operand"),
        pytest.param(CONDITION, [EQUALS, [PATH, "a"]], id="a missing operand"),
        pytest.param(CONDITION, [EQUALS, [PATH, "a"], [VALUE, -1]], id="a missing value"),
        pytest.param(UPDATE, [[SET, [PATH, "a"], [MINUS, [VALUE, 0], [MINUS, [VALUE, 0], [VALUE, 0]]]]], id="a-(b-c)"),
        pytest.param(PROJECTION, [[PATH, cbor2.CBORTag(3324, 0)]], id="a path that starts with an index"),
        pytest.param(PROJECTION, [[PATH, "a", cbor2.CBORTag(3324, -1)]], id="a negative index"),
        pytest.param(PROJECTION, [[SIZE, [PATH, "a"]]], id="a function as a path"),
    ],
)
def test_malformed_expression_tree_is_a_protocol_error(parameter: str, tree: object) -> None:
    with pytest.raises(ProtocolError):
        decompiled(parameter, tree, 1)
