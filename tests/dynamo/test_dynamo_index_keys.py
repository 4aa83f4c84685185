"""Writes with invalid index key values: which index the error names, and the exact message."""

import pytest
from refusals import refusal, refused

from dynamo.indexes import IndexDefinition, IndexKind, IndexState
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.requests.index_keys import check_index_keys, check_updated_index_keys
from dynamo.values import Item

pytestmark = pytest.mark.unit

TABLE = KeySchema(KeyAttribute("pk", "S"), KeyAttribute("sk", "S"))


def index(
    name: str,
    partition: str = "g:S",
    sort: str = "",
    kind: IndexKind = IndexKind.GLOBAL,
    state: IndexState = IndexState.ACTIVE,
) -> IndexDefinition:
    def keys(text: str) -> tuple[KeyAttribute, ...]:
        pairs = [part.split(":") for part in text.split()]
        return tuple(KeyAttribute(key, letter) for key, letter in pairs)  # type: ignore[arg-type]

    return IndexDefinition(1, name, kind, TABLE, keys(partition), keys(sort), None, state)


INDEXES = (
    index("zeta", "g:S", "r:N"),
    index("alpha", "pk:S", "r:N", IndexKind.LOCAL),
    index("beta", "b:B", "t:S"),
)
KEY: Item = {"pk": {"S": "a"}, "sk": {"S": "b"}}

INVALID = "One or more parameter values were invalid: "
NOT_VALID = "One or more parameter values are not valid. "
PUT_EMPTY = (
    NOT_VALID + "A value specified for a secondary index key is not supported. "
    "The AttributeValue for a key attribute cannot contain an empty {} value. IndexName: {}, IndexKey: {}"
)
UPDATE_EMPTY = (
    NOT_VALID + "The update expression attempted to update a secondary index key to a value that is not supported. "
    "The AttributeValue for a key attribute cannot contain an empty {} value."
)
SIZE = INVALID + "Size limit exceeded for Index Key {} Actual Size: {} bytes Max Size: {} bytes IndexName: {}"
HASH_SIZE, RANGE_SIZE = SIZE.format("g", 2050, 2048, "zeta"), SIZE.format("t", 1025, 1024, "beta")
UPDATE_SIZE = INVALID + "The update expression attempted to update the secondary index key beyond allowed size limits."
UPDATE_TYPE = "The update expression attempted to update the secondary index key to unsupported type"


def mismatch(name: str, expected: str, actual: str, of_index: str) -> str:
    return f"{INVALID}Type mismatch for Index Key {name} Expected: {expected} Actual: {actual} IndexName: {of_index}"


CASES = [
    pytest.param({"g": {"N": "1"}}, mismatch("g", "S", "N", "zeta"), UPDATE_TYPE, id="wrong type"),
    pytest.param({"g": {"NULL": True}}, mismatch("g", "S", "NULL", "zeta"), UPDATE_TYPE, id="null"),
    pytest.param({"g": {"L": []}}, mismatch("g", "S", "L", "zeta"), UPDATE_TYPE, id="a list"),
    pytest.param(
        {"r": {"S": "1"}}, mismatch("r", "N", "S", "alpha"), UPDATE_TYPE, id="names the alphabetically first index"
    ),
    pytest.param(
        {"b": {"B": ""}, "r": {"S": ""}},
        mismatch("r", "N", "S", "alpha"),
        UPDATE_TYPE,
        id="type error before value error",
    ),
    pytest.param(
        {"g": {"S": ""}}, PUT_EMPTY.format("string", "zeta", "g"), UPDATE_EMPTY.format("string"), id="empty string"
    ),
    pytest.param(
        {"b": {"B": ""}}, PUT_EMPTY.format("binary", "beta", "b"), UPDATE_EMPTY.format("binary"), id="empty binary"
    ),
    pytest.param({"g": {"S": "é" * 1025}}, HASH_SIZE, UPDATE_SIZE, id="hash attribute too long"),
    pytest.param({"t": {"S": "x" * 1025}}, RANGE_SIZE, UPDATE_SIZE, id="range attribute too long"),
]


@pytest.mark.parametrize(("attributes", "put_message", "update_message"), CASES)
def test_invalid_index_key_value_is_refused(attributes: Item, put_message: str, update_message: str) -> None:
    assert refusal(check_index_keys, INDEXES, KEY | attributes, 1).validation_message == put_message
    for old in (None, KEY, KEY | {"g": {"S": "old"}}):
        assert refusal(check_updated_index_keys, INDEXES, KEY | attributes, old).validation_message == update_message


@pytest.mark.parametrize(
    "attributes",
    [
        pytest.param({}, id="no index key attribute"),
        pytest.param({"g": {"S": "x" * 2048}, "t": {"S": "x" * 1024}, "b": {"B": "AA=="}}, id="maximum length"),
        pytest.param({"r": {"N": "1"}, "other": {"NULL": True}}, id="part of a key"),
    ],
)
def test_valid_or_missing_index_key_values_are_accepted(attributes: Item) -> None:
    check_index_keys(INDEXES, KEY | attributes, 1)
    check_updated_index_keys(INDEXES, KEY | attributes, KEY)


def test_update_checks_only_the_index_keys_that_it_changes() -> None:
    invalid = KEY | {"g": {"N": "1"}}
    check_updated_index_keys(INDEXES, invalid | {"other": {"S": "x"}}, invalid)
    with refused("ValidationException"):
        check_updated_index_keys(INDEXES, invalid | {"g": {"N": "2"}}, invalid)


def test_update_setting_an_index_key_to_an_invalid_value_gets_the_same_error_as_put_item() -> None:
    def update(value: dict[str, str]) -> None:
        check_updated_index_keys(INDEXES, KEY | {"g": value}, old=KEY, literal_names={"g"})

    assert refusal(update, {"N": "1"}).validation_message == mismatch("g", "S", "N", "zeta")
    assert refusal(update, {"S": "é" * 1025}).validation_message == HASH_SIZE
    assert refusal(update, {"S": ""}).validation_message == UPDATE_EMPTY.format("string")


def test_keys_of_an_index_that_is_being_deleted_are_not_checked() -> None:
    check_index_keys([index("gone", state=IndexState.DELETING)], KEY | {"g": {"N": "1"}}, 1)
    with refused("ValidationException"):
        check_index_keys([index("new", state=IndexState.BACKFILLING)], KEY | {"g": {"N": "1"}}, 1)
