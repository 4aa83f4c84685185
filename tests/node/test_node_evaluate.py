"""Evaluating one write against one item: what is stored and what is returned."""

from operator import attrgetter

import orjson
import pytest

from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.records import encode_record
from dynamo.values import decode_item
from node.evaluation.writes import Decision, decide_write, depends_on_item
from wire import data_pb2

pytestmark = pytest.mark.unit

OLD = b'{"k":{"S":"a"},"n":{"N":"4"},"s":{"S":"old"}}'
NEW = b'{"k":{"S":"a"},"n":{"N":"5"}}'
KEY = b'{"k":{"S":"a"}}'
ONE = {":one": {"N": "1"}}


def operation(
    kind: data_pb2.OperationKind, flags: int = 0, item: bytes = b"", **expressions: object
) -> data_pb2.Operation:
    return data_pb2.Operation(
        kind=kind, flags=flags, item=item, expressions=orjson.dumps(expressions) if expressions else b""
    )


def put(flags: int = 0, **expressions: object) -> data_pb2.Operation:
    return operation(data_pb2.PUT, flags, encode_record(decode_item(NEW)), **expressions)


def delete(flags: int = 0, **expressions: object) -> data_pb2.Operation:
    return operation(data_pb2.DELETE, flags, **expressions)


def update(text: str | None, flags: int = 0, **expressions: object) -> data_pb2.Operation:
    """Return an UPDATE operation. The placeholder `:one` is bound to 1."""
    if text is not None:
        values = {**(expressions.pop("values", None) or {}), **(ONE if ":one" in text else {})}  # type: ignore[dict-item]
        expressions = {"update": text, **expressions, **({"values": values} if values else {})}
    return operation(data_pb2.UPDATE, flags, KEY, **expressions)


def record(json: bytes | None) -> bytes | None:
    return None if json is None else encode_record(decode_item(json))


IS_FOUR = {"condition": "n = :four", "values": {":four": {"N": "4"}}}
IS_NINE = {"condition": "n = :nine", "values": {":nine": {"N": "9"}}}
ABSENT = {"condition": "attribute_not_exists(k)"}
FAILED = Decision(data_pb2.CONDITION_FAILED)


@pytest.mark.parametrize(
    ("write", "depends"),
    [
        pytest.param(put(), False, id="a plain put"),
        pytest.param(delete(), False, id="a plain delete"),
        pytest.param(put(data_pb2.RETURN_OLD), True, id="a put that returns the old item"),
        pytest.param(put(data_pb2.RETURN_SIZES), True, id="a put that reports sizes"),
        pytest.param(put(**ABSENT), True, id="a conditional put"),
        pytest.param(update("ADD n :one"), True, id="an update"),
        pytest.param(update(None), True, id="an update without expression"),
    ],
)
def test_write_reads_the_old_item_only_when_the_result_depends_on_it(write: data_pb2.Operation, depends: bool) -> None:
    assert depends_on_item(write) is depends


@pytest.mark.parametrize(
    ("write", "old", "stored", "returned"),
    [
        pytest.param(put(data_pb2.RETURN_OLD), OLD, NEW, OLD, id="put over an item"),
        pytest.param(put(data_pb2.RETURN_OLD), None, NEW, b"", id="put of a new item"),
        pytest.param(put(**IS_FOUR), OLD, NEW, b"", id="put under a true condition"),
        pytest.param(put(**ABSENT), None, NEW, b"", id="put if there is no item"),
        pytest.param(delete(data_pb2.RETURN_OLD), OLD, None, OLD, id="delete"),
        pytest.param(delete(**IS_FOUR), OLD, None, b"", id="delete under a true condition"),
        pytest.param(update("ADD n :one"), None, b'{"k":{"S":"a"},"n":{"N":"1"}}', b"", id="update creates"),
        pytest.param(
            update("SET n = n + :one", data_pb2.RETURN_UPDATED_NEW),
            OLD,
            b'{"k":{"S":"a"},"n":{"N":"5"},"s":{"S":"old"}}',
            b'{"n":{"N":"5"}}',
            id="update returns the new values",
        ),
        pytest.param(
            update("SET n = n + :one", data_pb2.RETURN_UPDATED_OLD),
            OLD,
            b'{"k":{"S":"a"},"n":{"N":"5"},"s":{"S":"old"}}',
            b'{"n":{"N":"4"}}',
            id="update returns the old values",
        ),
        pytest.param(update("REMOVE n, s", data_pb2.RETURN_ALL_NEW), OLD, KEY, KEY, id="update returns the new item"),
        pytest.param(update("REMOVE n, s", data_pb2.RETURN_OLD), OLD, KEY, OLD, id="update returns the old item"),
        pytest.param(update(None), None, KEY, b"", id="an update without expression creates the item"),
    ],
)
def test_a_successful_write_stores_the_item_and_returns_the_requested_values(
    write: data_pb2.Operation, old: bytes | None, stored: bytes | None, returned: bytes
) -> None:
    decision = decide_write(write, record(old))
    assert (decision.status, decision.changes) == (data_pb2.OK, True)
    assert (decision.item, decision.returned) == (record(stored), returned)


@pytest.mark.parametrize(
    ("write", "old", "decision"),
    [
        pytest.param(put(**IS_NINE), OLD, FAILED, id="a false condition"),
        pytest.param(put(**IS_NINE), None, FAILED, id="a condition on an absent item"),
        pytest.param(
            put(data_pb2.RETURN_OLD_ON_CONDITION_FAILURE, **ABSENT),
            OLD,
            Decision(data_pb2.CONDITION_FAILED, returned=OLD),
            id="a false condition that returns the item",
        ),
        pytest.param(
            put(data_pb2.RETURN_OLD_ON_CONDITION_FAILURE, **IS_NINE),
            None,
            FAILED,
            id="a false condition with no item to return",
        ),
        pytest.param(put(data_pb2.RETURN_OLD, **ABSENT), OLD, FAILED, id="ALL_OLD is ignored on failure"),
        pytest.param(update("ADD n :one", **IS_NINE), OLD, FAILED, id="update, false condition"),
        pytest.param(delete(data_pb2.RETURN_OLD), None, Decision(data_pb2.OK), id="delete of an absent item"),
        pytest.param(update("REMOVE n"), None, Decision(data_pb2.OK), id="REMOVE on an absent item"),
    ],
)
def test_write_that_fails_its_condition_or_has_no_effect_stores_nothing(
    write: data_pb2.Operation, old: bytes | None, decision: Decision
) -> None:
    compared_fields = attrgetter("status", "changes", "item", "returned", "message")
    assert compared_fields(decide_write(write, record(old))) == compared_fields(decision)


def test_an_update_that_changes_nothing_needs_no_log_entry() -> None:
    decision = decide_write(update("SET n = :four", data_pb2.RETURN_ALL_NEW, values={":four": {"N": "4"}}), record(OLD))
    assert (decision.status, decision.changes, decision.returned) == (data_pb2.OK, False, OLD)


def test_a_type_error_in_an_update_returns_the_dynamodb_message() -> None:
    decision = decide_write(update("SET n = s + :one"), record(OLD))
    assert (decision.status, decision.changes) == (data_pb2.VALIDATION_FAILED, False)
    assert decision.message == "An operand in the update expression has an incorrect data type"


@pytest.mark.parametrize(
    ("write", "old", "sizes"),
    [
        pytest.param(put(data_pb2.RETURN_SIZES), OLD, (9, 5), id="put over an item"),
        pytest.param(put(data_pb2.RETURN_SIZES), None, (0, 5), id="put of a new item"),
        pytest.param(delete(data_pb2.RETURN_SIZES), OLD, (9, 0), id="delete"),
        pytest.param(put(data_pb2.RETURN_SIZES, **IS_NINE), OLD, (9, 9), id="a failed condition reads the item"),
    ],
)
def test_a_write_reports_the_old_and_new_item_sizes(
    write: data_pb2.Operation, old: bytes | None, sizes: tuple[int, int]
) -> None:
    decision = decide_write(write, record(old))
    assert (decision.old_size, decision.new_size) == sizes


@pytest.mark.parametrize(
    ("stored", "text", "is_allowed"),
    [
        pytest.param("m", "SET l = m REMOVE m", False, id="a new entry of an item that does not grow"),
        pytest.param("l", "SET n = :one", False, id="growth of an item that is already too large"),
        pytest.param("l", "REMOVE s", True, id="shrinking of an item that is already too large"),
    ],
)
def test_update_cannot_grow_an_item_and_its_local_entries_past_the_limit(
    stored: str, text: str, is_allowed: bool
) -> None:
    key = KeyAttribute("k", "S")
    index = IndexDefinition(1, "by_l", IndexKind.LOCAL, KeySchema(key), (key,), (KeyAttribute("l", "S"),), None)
    old = encode_record(decode_item(KEY) | {stored: {"S": "a"}, "s": {"S": "b"}, "text": {"S": "x" * 300_000}})
    assert (decide_write(update(text), old, [index]).status == data_pb2.OK) is is_allowed
