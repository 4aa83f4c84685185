"""Items round-trip unchanged: all types, 32 levels of nesting, 400 KB, sets, numbers, empty strings and all key types.

Sources: developer guide (data types, quotas), recorded responses of the service.
"""

from decimal import Decimal
from typing import Any

import pytest
from conformance_support import INVALID, ONE_ERROR, VALIDATION, Tables, item, values
from refusals import refusal

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

LEVELS_MAX = 32
ITEM_BYTES_MAX = 400 * 1024


def nested(levels: int, kind: str) -> dict[str, Any]:
    """A string inside nested lists or maps. The string counts as one of the `levels`."""
    found: dict[str, Any] = {"S": "the innermost"}
    for _ in range(levels - 1):
        found = {"L": [found]} if kind == "L" else {"M": {"a": found}}
    return found


@pytest.fixture(scope="module")
def table(tables: Tables) -> str:
    return tables.create("pk")


ALL_TYPES: dict[str, Any] = {
    "string": {"S": 'é ✓ 𝄞 "quoted" \\ / \n\r\t\x00\x1f\x7f\u2028'},
    "empty string": {"S": ""},
    "zero": {"N": "0"},
    "small": {"N": "-0.0000000001"},
    "digits": {"N": "12345678901234567890123456789012345678"},
    "negative digits": {"N": "-12345678901234567890123456789012345678"},
    "bytes": {"B": bytes(range(256))},
    "empty bytes": {"B": b""},
    "true": {"BOOL": True},
    "false": {"BOOL": False},
    "null": {"NULL": True},
    "empty list": {"L": []},
    "empty map": {"M": {}},
    "list": {"L": [{"S": "a"}, {"N": "1"}, {"L": [{"M": {"x": {"NULL": True}}}]}]},
    "map": {"M": {"é": {"SS": ["one"]}, "a.b": {"N": "1"}, "m": {"M": {"empty": {"S": ""}}}}},
    "one string": {"SS": ["a"]},
    "one number": {"NS": ["-1.5"]},
    "one binary": {"BS": [b"\x00\xff"]},
    "deep": nested(LEVELS_MAX - 1, "L"),
}


def test_every_type_round_trips_through_every_read_operation(client: Any, table: str) -> None:
    written = {"pk": {"S": "everything"}} | {f"n {name}": content for name, content in ALL_TYPES.items()}
    client.put_item(TableName=table, Item=written)
    key = item(pk="everything")
    assert client.get_item(TableName=table, Key=key, ConsistentRead=True)["Item"] == written
    requests = {table: {"Keys": [key], "ConsistentRead": True}}
    assert client.batch_get_item(RequestItems=requests)["Responses"][table] == [written]
    found = client.query(
        TableName=table,
        KeyConditionExpression="pk = :p",
        ExpressionAttributeValues=values(p="everything"),
        ConsistentRead=True,
    )
    assert found["Items"] == [written]
    assert written in client.scan(TableName=table, ConsistentRead=True)["Items"]
    assert client.delete_item(TableName=table, Key=key, ReturnValues="ALL_OLD")["Attributes"] == written
    assert "Item" not in client.get_item(TableName=table, Key=key, ConsistentRead=True)
    assert "Attributes" not in client.delete_item(TableName=table, Key=key, ReturnValues="ALL_OLD")


@pytest.mark.parametrize(
    ("kind", "elements"),
    [
        ("SS", ["b", "a", "é", ""]),
        ("NS", ["1", "-2.5", "1000", "0"]),
        ("BS", [b"", b"\x00", b"\xff\xfe"]),
    ],
)
def test_set_round_trips_with_the_same_elements(client: Any, table: str, kind: str, elements: list[Any]) -> None:
    client.put_item(TableName=table, Item=item(pk=kind) | {"v": {kind: elements}})
    found = client.get_item(TableName=table, Key=item(pk=kind), ConsistentRead=True)["Item"]["v"]
    assert found.keys() == {kind}
    assert sorted(found[kind]) == sorted(elements)


@pytest.mark.parametrize("kind", ["L", "M"])
def test_nesting_is_limited_to_32_levels(client: Any, table: str, kind: str) -> None:
    deep = item(pk="deep") | {"v": nested(LEVELS_MAX, kind)}
    client.put_item(TableName=table, Item=deep)
    assert client.get_item(TableName=table, Key=item(pk="deep"), ConsistentRead=True)["Item"] == deep
    too_deep = deep | {"v": nested(LEVELS_MAX + 1, kind)}
    assert refusal(client.put_item, TableName=table, Item=too_deep) == (
        VALIDATION,
        ONE_ERROR + "Nesting Levels have exceeded supported limits: Attributes in the item have nested levels beyond "
        "supported limit",
    )


def test_item_size_is_limited_to_exactly_400_kb(client: Any, table: str) -> None:
    # Attribute names count towards the size.
    largest = item(pk="big", v="x" * (ITEM_BYTES_MAX - len("pk") - len("big") - len("v")))
    client.put_item(TableName=table, Item=largest)
    assert client.get_item(TableName=table, Key=item(pk="big"), ConsistentRead=True)["Item"] == largest
    larger = largest | {"v": {"S": largest["v"]["S"] + "x"}}
    message = "Item size has exceeded the maximum allowed size"
    assert refusal(client.put_item, TableName=table, Item=larger) == (VALIDATION, message)
    requests = {table: [{"PutRequest": {"Item": larger}}]}
    assert refusal(client.batch_write_item, RequestItems=requests) == (VALIDATION, message)


def test_an_item_that_grows_over_400_kb_is_refused(client: Any, table: str) -> None:
    client.put_item(TableName=table, Item=item(pk="grows", v="x" * 300_000))
    assert refusal(
        client.update_item,
        TableName=table,
        Key=item(pk="grows"),
        UpdateExpression="SET w = :w",
        ExpressionAttributeValues=values(w="y" * 200_000),
    ) == (VALIDATION, "Item size to update has exceeded the maximum allowed size")
    assert client.get_item(TableName=table, Key=item(pk="grows"), ConsistentRead=True)["Item"].keys() == {"pk", "v"}


# --- keys -------------------------------------------------------------------------------------------------------------

KEYS = [
    pytest.param("S", ["a", " ", "\x00", "é", "x" * 2048, "𝄞", "a\x00b", "/", "%2F"], id="strings"),
    pytest.param(
        "N", [Decimal(n) for n in ("0", "-1", "1E+125", "-1E-130", "0.1", "99999999999999999999")], id="numbers"
    ),
    pytest.param("B", [b"\x00", b"\x00\x00", b"\xff" * 2048, b"\x00\x01", b"\x01\x00"], id="binaries"),
]


@pytest.mark.parametrize(("kind", "keys"), KEYS)
def test_partition_keys_of_every_type_round_trip(tables: Tables, kind: str, keys: list[Any]) -> None:
    client, table = tables.client, tables.create(f"pk {kind}")
    for number, key in enumerate(keys):
        client.put_item(TableName=table, Item=item(pk=key, v=number))
    for number, key in enumerate(keys):
        found = client.get_item(TableName=table, Key=item(pk=key), ConsistentRead=True)["Item"]
        returned = found["pk"][kind]
        assert found == {"pk": {kind: returned}} | item(v=number)
        assert (Decimal(returned) if kind == "N" else returned) == key
    assert client.scan(TableName=table, ConsistentRead=True)["Count"] == len(keys)


def test_composite_keys_with_the_same_concatenation_stay_distinct(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk B, sk B")
    pairs = [(b"\x00", b"\x00\x00"), (b"\x00\x00", b"\x00"), (b"\x01\x02", b"\x03"), (b"\x01", b"\x02\x03")]
    for number, (pk, sk) in enumerate(pairs):
        client.put_item(TableName=table, Item=item(pk=pk, sk=sk, v=number))
    for number, (pk, sk) in enumerate(pairs):
        request = {"KeyConditionExpression": "pk = :p", "ExpressionAttributeValues": values(p=pk)}
        found = client.query(TableName=table, ConsistentRead=True, **request)["Items"]
        assert found == [item(pk=pk, sk=sk, v=number)]


# --- values that are refused ------------------------------------------------------------------------------------------

MALFORMED_VALUES = [
    pytest.param({"SS": []}, INVALID + "An string set  may not be empty", id="empty string set"),
    pytest.param({"NS": []}, INVALID + "An number set  may not be empty", id="empty number set"),
    pytest.param({"BS": []}, INVALID + "Binary sets should not be empty", id="empty binary set"),
    pytest.param(
        {"SS": ["a", "a"]}, INVALID + "Input collection [a, a] contains duplicates.", id="string twice in a set"
    ),
    pytest.param({"NS": ["1", "1.0"]}, "Input collection contains duplicates", id="number twice in a set"),
    pytest.param({"NULL": False}, INVALID + "Null attribute value types must have the value of true", id="NULL false"),
    pytest.param({"N": "1a"}, "The parameter cannot be converted to a numeric value: 1a", id="not a number"),
    pytest.param({"N": ""}, "The parameter cannot be converted to a numeric value", id="empty number"),
    pytest.param({"N": "1" * 39}, "Attempting to store more than 38 significant digits in a Number", id="39 digits"),
    pytest.param(
        {"N": "1E126"},
        "Number overflow. Attempting to store a number with magnitude larger than supported range",
        id="too large a number",
    ),
    pytest.param(
        {"N": "1E-131"},
        "Number underflow. Attempting to store a number with magnitude smaller than supported range",
        id="too small a number",
    ),
    pytest.param(
        {}, "Supplied AttributeValue is empty, must contain exactly one of the supported datatypes", id="no type"
    ),
    pytest.param(
        {"S": "a", "N": "1"},
        "Supplied AttributeValue has more than one datatypes set, must contain exactly one of the supported datatypes",
        id="two types",
    ),
]


# BatchWriteItem and Scan return the messages above. Since 2026, the other operations return these instead.
NEWER_MESSAGES = {
    INVALID + "Input collection [a, a] contains duplicates.": INVALID
    + 'Input collection ["a", "a"] contains duplicates.',
    "Input collection contains duplicates": INVALID + "Input collection contains duplicates.",
    "The parameter cannot be converted to a numeric value": "The parameter cannot be converted to a numeric value: ",
}


@pytest.mark.parametrize("place", ["top", "in a list", "in a map"])
@pytest.mark.parametrize(("content", "message"), MALFORMED_VALUES)
def test_malformed_value_is_refused_at_any_depth(
    client: Any, table: str, content: dict[str, Any], message: str, place: str
) -> None:
    placed = {"top": content, "in a list": {"L": [{"S": "x"}, content]}, "in a map": {"M": {"x": content}}}[place]
    bad = item(pk="bad") | {"v": placed}
    wrapped = f"ExpressionAttributeValues contains invalid value: {message} for key :v"
    newer = NEWER_MESSAGES.get(message, message)
    # A value that does not have exactly one type gets the older message from every operation.
    put_message, query_message = (ONE_ERROR + newer, newer) if len(content) == 1 else (message, wrapped)
    assert refusal(client.put_item, TableName=table, Item=bad) == (VALIDATION, put_message)
    requests = {table: [{"PutRequest": {"Item": bad}}]}
    assert refusal(client.batch_write_item, RequestItems=requests) == (VALIDATION, message)
    read = {"TableName": table, "FilterExpression": "v = :v", "ExpressionAttributeValues": {":v": placed}}
    assert refusal(client.query, KeyConditionExpression="pk = :v", **read) == (VALIDATION, query_message)
    assert refusal(client.scan, **read) == (VALIDATION, wrapped)


# --- sets -------------------------------------------------------------------------------------------------------------

SETS = [
    pytest.param({"SS": ["b", "é", "B", "a"]}, {"SS": ["aa"]}, {"SS": ["B", "a", "aa", "b", "é"]}, id="strings"),
    pytest.param(
        {"NS": ["100", "-1", "9", "0.5"]}, {"NS": ["10"]}, {"NS": ["-1", "0.5", "9", "10", "100"]}, id="numbers"
    ),
    pytest.param(
        {"BS": [b"\xff", b"\x01\x00", b"\x01"]},
        {"BS": [b"\x02"]},
        {"BS": [b"\x01", b"\x01\x00", b"\x02", b"\xff"]},
        id="binaries",
    ),
]


@pytest.mark.parametrize(("sent", "added", "expected"), SETS)
def test_sets_are_returned_sorted_after_put_and_update(
    client: Any, table: str, sent: dict[str, Any], added: dict[str, Any], expected: dict[str, Any]
) -> None:
    ((kind, elements),) = expected.items()
    key = item(pk=f"set of {kind}")
    client.put_item(
        TableName=table, Item=key | {"s": {kind: expected[kind][::-1]}, "m": {"M": {"s": {kind: elements[::-1]}}}}
    )
    found = client.get_item(TableName=table, Key=key, ConsistentRead=True)["Item"]
    assert found == key | {"s": expected, "m": {"M": {"s": expected}}}
    client.put_item(TableName=table, Item=key | {"s": sent})
    update = {"UpdateExpression": "ADD s :more", "ExpressionAttributeValues": {":more": added}}
    assert client.update_item(TableName=table, Key=key, ReturnValues="ALL_NEW", **update)["Attributes"]["s"] == expected
    # Set equality does not depend on the order of the elements.
    is_same = {"ConditionExpression": "s = :s", "ExpressionAttributeValues": {":s": {kind: elements[::-1]}}}
    client.delete_item(TableName=table, Key=key, **is_same)


def test_a_number_set_with_null_is_refused(client: Any, table: str) -> None:
    code, message = refusal(client.put_item, TableName=table, Item=item(pk="null") | {"s": {"NS": ["1", None]}})
    assert code == VALIDATION
    assert message.startswith(ONE_ERROR + INVALID)


# --- operands ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", ["L", "M"])
def test_the_nesting_limit_applies_to_conditions_and_updates(client: Any, table: str, kind: str) -> None:
    key, deep = item(pk="operand"), {":deep": nested(LEVELS_MAX + 1, kind)}
    condition = {"ConditionExpression": "a = :deep", "ExpressionAttributeValues": deep}
    put = {"TableName": table, "Item": key, **condition}
    assert refusal(client.put_item, **put).message.startswith(
        f"{ONE_ERROR}Nesting Levels have exceeded supported limits"
    )
    assert refusal(client.transact_write_items, TransactItems=[{"Put": put}]).message.startswith("Nesting Levels")
    stored = {"UpdateExpression": "SET a = :deep", "ExpressionAttributeValues": deep}
    message = refusal(client.update_item, TableName=table, Key=key, **stored).validation_message
    assert "Nesting Levels have exceeded supported limits" in message
