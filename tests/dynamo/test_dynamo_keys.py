"""Item keys: order, uniqueness, partition hash and exact error messages."""

import base64
from decimal import Decimal
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from refusals import refusal

from dynamo.keys import PARTITION_HASH_BYTES, KeyAttribute, KeySchema, partition_hash
from dynamo.numbers import normalize

pytestmark = pytest.mark.unit

INVALID = "One or more parameter values were invalid: "
NOT_VALID = "One or more parameter values are not valid. "
MISMATCH = "The provided key element does not match the schema"
HASH_TOO_LARGE = INVALID + "Size of hashkey has exceeded the maximum size limit of2048 bytes"
SORT_TOO_LARGE = INVALID + "Aggregated size of all range keys has exceeded the size limit of 1024 bytes"

HASH_ONLY = KeySchema(KeyAttribute("pk", "S"))
COMPOSITE = KeySchema(KeyAttribute("pk", "S"), KeyAttribute("sk", "N"))
BINARY = KeySchema(KeyAttribute("pk", "B"), KeyAttribute("sk", "S"))


def base64_text(data: bytes) -> str:
    return base64.b64encode(data).decode()


texts = st.text(st.characters(exclude_categories=["Cs"]), min_size=1, max_size=8)
# Escaping is most likely to go wrong at zero bytes and their neighbours.
tricky_bytes = st.one_of(
    st.binary(min_size=1, max_size=8), st.lists(st.sampled_from([0, 1, 254, 255]), min_size=1, max_size=6).map(bytes)
)
number_texts = st.one_of(
    st.integers(-(10**12), 10**12).map(str),
    st.builds(lambda digits, exponent: f"{digits}e{exponent}", st.integers(-999, 999), st.integers(-120, 120)),
).map(normalize)
# Pairs of a value in DynamoDB JSON and the Python value that determines its order.
values_by_type: dict[str, st.SearchStrategy[tuple[str, Any]]] = {
    "S": texts.map(lambda text: (text, text.encode())),
    "N": number_texts.map(lambda text: (text, Decimal(text))),
    "B": tricky_bytes.map(lambda data: (base64_text(data), data)),
}


@pytest.mark.parametrize("partition_type", ["S", "N", "B"])
@pytest.mark.parametrize("sort_type", ["S", "N", "B"])
def test_item_keys_are_unique_and_ordered_by_sort_key(partition_type: Any, sort_type: Any) -> None:
    schema = KeySchema(KeyAttribute("pk", partition_type), KeyAttribute("sk", sort_type))
    pairs = st.tuples(values_by_type[partition_type], values_by_type[sort_type])

    @given(pairs, pairs, st.booleans())
    def check(left: Any, right: Any, same_partition: bool) -> None:
        (left_partition, left_sort), (right_partition, right_sort) = left, right
        if same_partition:
            right_partition = left_partition
        first, second = (
            schema.item_key_of_key({"pk": {partition_type: partition[0]}, "sk": {sort_type: sort[0]}})
            for partition, sort in ((left_partition, left_sort), (right_partition, right_sort))
        )
        equal = left_partition[1] == right_partition[1] and left_sort[1] == right_sort[1]
        assert (first == second) is equal
        assert schema.key_of_item_key(first) == {
            "pk": {partition_type: left_partition[0]},
            "sk": {sort_type: left_sort[0]},
        }
        if left_partition[1] == right_partition[1]:
            assert partition_hash(first) == partition_hash(second)
            assert (first < second) is (left_sort[1] < right_sort[1])

    check()


@given(tricky_bytes, tricky_bytes)
def test_encoded_partition_keys_are_prefix_free(left: bytes, right: bytes) -> None:
    # The hash is removed, because the escaping alone must guarantee this.
    schema = KeySchema(KeyAttribute("pk", "B"))
    first, second = (
        schema.item_key_of_key({"pk": {"B": base64_text(data)}})[PARTITION_HASH_BYTES:] for data in (left, right)
    )
    assert first.startswith(second) is (left == right)
    assert (first < second) is (left < right)


@given(texts, number_texts)
def test_key_encodes_to_the_same_bytes_from_a_full_item_or_from_its_key_attributes(text: str, number: str) -> None:
    key = {"pk": {"S": text}, "sk": {"N": number}}
    item = {"other": {"S": "x"}, **key}
    assert COMPOSITE.item_key_of_item(item) == COMPOSITE.item_key_of_key(key)
    assert COMPOSITE.key_of_item(item) == key


def test_item_key_encoding_is_stable() -> None:
    # Stored data and the ring depend on these bytes: a change here is a change of the storage format.
    key = COMPOSITE.item_key_of_key({"pk": {"S": "a\x00b"}, "sk": {"N": "-12.5"}})
    assert key.hex() == "d37d9b1a9872524f18ed705976a2bf51" + "6100ff620001" + "7e7cf2ccff"


def test_partition_hash_depends_on_the_key_type() -> None:
    as_string = KeySchema(KeyAttribute("pk", "S")).item_key_of_key({"pk": {"S": "abc"}})
    as_binary = KeySchema(KeyAttribute("pk", "B")).item_key_of_key({"pk": {"B": base64_text(b"abc")}})
    assert partition_hash(as_string) != partition_hash(as_binary)


@pytest.mark.parametrize(
    ("schema", "item", "expected"),
    [
        pytest.param(HASH_ONLY, {}, INVALID + "Missing the key pk in the item", id="no partition key"),
        pytest.param(COMPOSITE, {"pk": {"S": "a"}}, INVALID + "Missing the key sk in the item", id="no sort key"),
        pytest.param(
            HASH_ONLY, {"pk": {"N": "1"}}, INVALID + "Type mismatch for key pk expected: S actual: N", id="type of pk"
        ),
        pytest.param(
            COMPOSITE,
            {"pk": {"S": "a"}, "sk": {"M": {}}},
            INVALID + "Type mismatch for key sk expected: N actual: M",
            id="type of sk",
        ),
        pytest.param(
            HASH_ONLY,
            {"pk": {"S": ""}},
            NOT_VALID + "The AttributeValue for a key attribute cannot contain an empty string value. Key: pk",
            id="empty string",
        ),
        pytest.param(
            BINARY,
            {"pk": {"B": ""}, "sk": {"S": "a"}},
            NOT_VALID + "The AttributeValue for a key attribute cannot contain an empty binary value. Key: pk",
            id="empty binary",
        ),
        pytest.param(
            BINARY,
            {"pk": {"B": "AA=="}, "sk": {"S": ""}},
            NOT_VALID + "The AttributeValue for a key attribute cannot contain an empty string value. Key: sk",
            id="empty sort key",
        ),
        pytest.param(HASH_ONLY, {"pk": {"S": "a" * 2049}}, HASH_TOO_LARGE, id="long partition key"),
        pytest.param(HASH_ONLY, {"pk": {"S": "é" * 1025}}, HASH_TOO_LARGE, id="long in bytes"),
        pytest.param(
            BINARY, {"pk": {"B": base64_text(bytes(2049))}, "sk": {"S": "a"}}, HASH_TOO_LARGE, id="long binary"
        ),
        pytest.param(BINARY, {"pk": {"B": "AA=="}, "sk": {"S": "a" * 1025}}, SORT_TOO_LARGE, id="long sort key"),
    ],
)
def test_item_with_a_missing_or_invalid_key_is_refused(schema: KeySchema, item: Any, expected: str) -> None:
    assert refusal(schema.item_key_of_item, item).validation_message == expected


@pytest.mark.parametrize(
    ("schema", "key", "expected"),
    [
        pytest.param(HASH_ONLY, {}, MISMATCH, id="empty"),
        pytest.param(HASH_ONLY, {"other": {"S": "a"}}, MISMATCH, id="other name"),
        pytest.param(HASH_ONLY, {"pk": {"S": "a"}, "x": {"S": "a"}}, MISMATCH, id="one too many"),
        pytest.param(HASH_ONLY, {"pk": {"N": "1"}}, MISMATCH, id="wrong type"),
        pytest.param(COMPOSITE, {"pk": {"S": "a"}}, MISMATCH, id="no sort key"),
        pytest.param(COMPOSITE, {"pk": {"S": ""}, "sk": {"S": "1"}}, MISMATCH, id="type before content"),
        pytest.param(HASH_ONLY, {"pk": {"S": "a" * 2049}}, HASH_TOO_LARGE, id="long partition key"),
        pytest.param(BINARY, {"pk": {"B": "AA=="}, "sk": {"S": "a" * 1025}}, SORT_TOO_LARGE, id="long sort key"),
        pytest.param(
            HASH_ONLY,
            {"pk": {"S": ""}},
            NOT_VALID + "The AttributeValue for a key attribute cannot contain an empty string value. Key: pk",
            id="empty string",
        ),
    ],
)
def test_invalid_key_is_refused(schema: KeySchema, key: Any, expected: str) -> None:
    assert refusal(schema.item_key_of_key, key).validation_message == expected


def test_largest_keys_are_accepted() -> None:
    key = {"pk": {"B": base64_text(bytes(2048))}, "sk": {"S": "a" * 1024}}
    assert len(BINARY.item_key_of_key(key)) == PARTITION_HASH_BYTES + 2 * 2048 + 2 + 1024


def test_key_schema_serializes_to_dynamodb_key_schema_json() -> None:
    assert COMPOSITE.names == ("pk", "sk")
    assert COMPOSITE.key_schema_json() == [
        {"AttributeName": "pk", "KeyType": "HASH"},
        {"AttributeName": "sk", "KeyType": "RANGE"},
    ]
    assert HASH_ONLY.key_schema_json() == [{"AttributeName": "pk", "KeyType": "HASH"}]


@pytest.mark.parametrize("stored", [b"", b"\x81", b"abc\x00", b"\x81\x90\xff\x00"])
def test_malformed_item_key_fails_to_decode(stored: bytes) -> None:
    with pytest.raises(ValueError, match=r"invalid encoded number|unterminated key value"):
        KeySchema(KeyAttribute("pk", "N" if stored[:1] == b"\x81" else "S")).key_of_item_key(bytes(16) + stored)
