"""TransactWriteItems and TransactGetItems.

Sources: API reference, responses of the service recorded by public suites (aws/aws-emulator-evaluation-suite,
paritysuite/dynamodb-conformance, ExtendDB, dynoxide, dynamoxy).
"""

import uuid
from collections.abc import Callable
from typing import Any

import pytest
from conformance_support import INVALID, NOT_FOUND, VALIDATION, Tables, item, value, values
from refusals import refusal
from table_builder import GlobalIndex, LocalIndex

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

Make = Callable[[str], dict[str, Any]]
NONE = {"Code": "None"}
FAILED = {"Code": "ConditionalCheckFailed", "Message": "The conditional request failed"}
MISMATCH = "The provided key element does not match the schema"
WRONG_OPERAND = "An operand in the update expression has an incorrect data type"


@pytest.fixture(scope="module")
def table(tables: Tables) -> str:
    return tables.create("pk")


@pytest.fixture(scope="module")
def indexed(tables: Tables) -> str:
    """With a local and a global index."""
    return tables.create(
        "pk, sk", indexes=[LocalIndex("by_age", "pk, age N"), GlobalIndex("by_team", "team", "KEYS_ONLY")]
    )


@pytest.fixture
def pk() -> str:
    """A partition key that no other test uses."""
    return uuid.uuid4().hex[:12]


def put(table: str, /, condition: str = "", **attributes: object) -> dict[str, Any]:
    members = {"TableName": table, "Item": item(**attributes)}
    return {"Put": members | ({"ConditionExpression": condition} if condition else {})}


def update(table: str, pk: object, expression: str, **members: Any) -> dict[str, Any]:
    return {"Update": {"TableName": table, "Key": item(pk=pk), "UpdateExpression": expression, **members}}


def delete(table: str, pk: object, **members: Any) -> dict[str, Any]:
    return {"Delete": {"TableName": table, "Key": item(pk=pk), **members}}


def check(table: str, pk: object, condition: str, **members: Any) -> dict[str, Any]:
    return {"ConditionCheck": {"TableName": table, "Key": item(pk=pk), "ConditionExpression": condition, **members}}


def get(table: str, /, projection: str = "", **key: object) -> dict[str, Any]:
    members = {"TableName": table, "Key": item(**key)}
    return {"Get": members | ({"ProjectionExpression": projection} if projection else {})}


def write(client: Any, *actions: dict[str, Any], **members: Any) -> Any:
    return client.transact_write_items(TransactItems=list(actions), **members)


def stored(client: Any, table: str, **key: object) -> Any:
    return client.get_item(TableName=table, Key=item(**key), ConsistentRead=True).get("Item")


def reasons(call: Callable[..., Any], /, **request: Any) -> list[dict[str, Any]]:
    """Expect the transaction to be cancelled with a message that lists the codes, and return its reasons."""
    cancellation = refusal(call, **request)
    found: list[dict[str, Any]] = cancellation.error.response.get("CancellationReasons", [])
    codes = ", ".join(reason["Code"] for reason in found)
    assert cancellation == (
        "TransactionCanceledException",
        f"Transaction cancelled, please refer cancellation reasons for specific reasons [{codes}]",
    )
    return found


# --- writing ----------------------------------------------------------------------------------------------------------


def test_transaction_applies_every_kind_of_action(client: Any, table: str, indexed: str, pk: str) -> None:
    for tag in ("updated", "deleted", "checked"):
        client.put_item(TableName=table, Item=item(pk=f"{pk} {tag}", n=1))
    response = write(
        client,
        put(table, pk=f"{pk} put", n=1),
        update(table, f"{pk} updated", "ADD n :one", ExpressionAttributeValues=values(one=1)),
        delete(table, f"{pk} deleted", ConditionExpression="attribute_exists(n)"),
        check(table, f"{pk} checked", "n = :one", ExpressionAttributeValues=values(one=1)),
        update(table, f"{pk} new", "SET n = :one", ExpressionAttributeValues=values(one=1)),
        put(indexed, pk=pk, sk="other table"),
    )
    assert {member for member in response if member != "ResponseMetadata"} == set()
    seen = {tag: stored(client, table, pk=f"{pk} {tag}") for tag in ("put", "updated", "deleted", "checked", "new")}
    assert {tag: found and found["n"]["N"] for tag, found in seen.items()} == {
        "put": "1",
        "updated": "2",
        "deleted": None,
        "checked": "1",
        "new": "1",
    }
    assert stored(client, indexed, pk=pk, sk="other table")


def test_one_failed_condition_cancels_the_transaction(client: Any, table: str, pk: str) -> None:
    old = item(pk=pk, n=5)
    client.put_item(TableName=table, Item=old)
    options = {"ExpressionAttributeValues": values(few=1, one=1), "ReturnValuesOnConditionCheckFailure": "ALL_OLD"}
    found = reasons(
        client.transact_write_items,
        TransactItems=[
            put(table, pk=f"{pk} new"),
            update(table, pk, "ADD n :one", ConditionExpression="n < :few", **options),
            check(table, f"{pk} absent", "attribute_exists(pk)", ReturnValuesOnConditionCheckFailure="ALL_OLD"),
        ],
    )
    assert found == [NONE, FAILED | {"Item": old}, FAILED]
    assert (stored(client, table, pk=pk), stored(client, table, pk=f"{pk} new")) == (old, None)


def test_transaction_is_limited_to_100_actions(client: Any, table: str, pk: str) -> None:
    write(client, *(put(table, pk=f"{pk} {number}") for number in range(100)))
    found = client.transact_get_items(TransactItems=[get(table, pk=f"{pk} {number}") for number in range(100)])
    assert found["Responses"] == [{"Item": item(pk=f"{pk} {number}")} for number in range(100)]
    code, message = refusal(
        client.transact_write_items, TransactItems=[put(table, pk=f"{pk} {number}") for number in range(101)]
    )
    assert code == VALIDATION
    assert message == (
        "1 validation error detected: Value at 'TransactItems' failed to satisfy constraint: "
        "Member must have length less than or equal to 100"
    )


def test_transaction_is_limited_to_4_mb(client: Any, table: str, pk: str) -> None:
    large = "x" * (390 * 1024)
    items = [put(table, pk=f"{pk} {number:02}", v=large) for number in range(11)]
    size = sum(len("pk") + len(f"{pk} 00") + len("v") + len(large) for _ in items)
    assert refusal(client.transact_write_items, TransactItems=items) == (
        VALIDATION,
        f"Transaction payload size cannot exceed 4MB. Payload Size: {size}",
    )
    write(client, *items[:10])
    client.put_item(TableName=table, Item=items[10]["Put"]["Item"])
    gets = [get(table, pk=f"{pk} {number:02}") for number in range(11)]
    assert refusal(client.transact_get_items, TransactItems=gets) == (VALIDATION, "Payload in response is too large.")
    assert len(client.transact_get_items(TransactItems=gets[:10])["Responses"]) == 10


def test_items_with_very_long_lists_round_trip_through_transactions(client: Any, table: str, pk: str) -> None:
    """Each of these items has more values than Trizone's router decodes in one step."""
    items = [put(table, pk=f"{pk} {number}", v=["a"] * 20_000) for number in range(2)]
    write(client, *items)
    gets = [get(table, pk=f"{pk} {number}") for number in range(2)]
    found = client.transact_get_items(TransactItems=gets)["Responses"]
    assert found == [{"Item": action["Put"]["Item"]} for action in items]


# --- the token --------------------------------------------------------------------------------------------------------


def test_client_request_token_makes_a_transaction_idempotent(client: Any, table: str, pk: str) -> None:
    count = update(table, pk, "ADD n :one", ExpressionAttributeValues=values(one=1))
    token = {"ClientRequestToken": uuid.uuid4().hex, "ReturnConsumedCapacity": "TOTAL"}
    large = put(table, pk=f"{pk} large", v="x" * 1500)
    first = write(client, count, large, **token)
    again = write(client, count, large, **token)
    assert first["ConsumedCapacity"] == [{"TableName": table, "CapacityUnits": 6.0, "WriteCapacityUnits": 6.0}]
    assert again["ConsumedCapacity"] == [{"TableName": table, "CapacityUnits": 4.0, "ReadCapacityUnits": 4.0}]
    assert stored(client, table, pk=pk) == item(pk=pk, n=1)
    for actions, members in (
        ([count], token),
        ([count, large], token | {"ReturnConsumedCapacity": "NONE"}),
        ([count, large], token | {"ReturnItemCollectionMetrics": "SIZE"}),
    ):
        assert refusal(client.transact_write_items, TransactItems=actions, **members) == (
            "IdempotentParameterMismatchException",
            "Specified idempotent token was used with different request parameters within the idempotency window",
        )


def test_token_of_a_cancelled_transaction_can_be_reused(client: Any, table: str, pk: str) -> None:
    request = {
        "TransactItems": [check(table, pk, "attribute_exists(pk)"), put(table, pk=f"{pk} new")],
        "ClientRequestToken": uuid.uuid4().hex,
    }
    assert reasons(client.transact_write_items, **request) == [FAILED, NONE]
    client.put_item(TableName=table, Item=item(pk=pk))
    client.transact_write_items(**request)
    assert stored(client, table, pk=f"{pk} new")


@pytest.mark.parametrize(("length", "bound"), [(0, "greater than or equal to 1"), (37, "less than or equal to 36")])
def test_token_with_an_invalid_length_is_refused(client: Any, table: str, length: int, bound: str) -> None:
    request = {"TransactItems": [put(table, pk="a")], "ClientRequestToken": "x" * length}
    message = refusal(client.transact_write_items, **request).validation_message
    assert "lientRequestToken" in message
    assert message.endswith(f"Member must have length {bound}")


# --- capacity ---------------------------------------------------------------------------------------------------------


def units(number: float, kind: str = "Write") -> dict[str, float]:
    return {"CapacityUnits": number, f"{kind}CapacityUnits": number}


def test_write_transaction_reports_capacity_per_table_and_index(client: Any, table: str, indexed: str, pk: str) -> None:
    client.put_item(TableName=indexed, Item=item(pk=pk, sk="a", team="x"))
    change = {"UpdateExpression": "SET team = :new", "ExpressionAttributeValues": values(new="y")}
    actions = [
        {"Update": {"TableName": indexed, "Key": item(pk=pk, sk="a"), **change}},
        check(table, pk, "attribute_not_exists(pk)"),
        put(table, pk=f"{pk} large", v="x" * 1500),
    ]
    consumed = write(client, *actions, ReturnConsumedCapacity="INDEXES")["ConsumedCapacity"]
    assert {cost["TableName"]: cost for cost in consumed} == {
        indexed: {
            "TableName": indexed,
            **units(4.0),
            "Table": units(2.0),
            "GlobalSecondaryIndexes": {"by_team": units(2.0)},
        },
        table: {"TableName": table, **units(6.0), "Table": units(6.0)},
    }


def test_transaction_returns_item_collection_metrics_once_per_partition_key(
    client: Any, table: str, indexed: str, pk: str
) -> None:
    actions = [
        put(indexed, pk=pk, sk="a", age=1),
        put(indexed, pk=pk, sk="b"),
        put(indexed, pk=f"{pk} other", sk="a"),
        put(table, pk=pk),
    ]
    response = write(client, *actions, ReturnItemCollectionMetrics="SIZE")
    assert response["ItemCollectionMetrics"] == {
        indexed: [{"ItemCollectionKey": item(pk=key), "SizeEstimateRangeGB": [0.0, 1.0]} for key in (pk, f"{pk} other")]
    }


def test_read_transaction_reports_capacity_per_table(client: Any, table: str, indexed: str, pk: str) -> None:
    write(client, put(table, pk=pk, v="x" * 5000), put(indexed, pk=pk, sk="a"))
    gets = [get(table, pk=pk), get(table, pk=f"{pk} absent"), get(indexed, pk=pk, sk="a")]
    consumed = client.transact_get_items(TransactItems=gets, ReturnConsumedCapacity="INDEXES")["ConsumedCapacity"]
    assert {cost["TableName"]: cost for cost in consumed} == {
        table: {"TableName": table, **units(6.0, "Read"), "Table": units(6.0, "Read")},
        indexed: {"TableName": indexed, **units(2.0, "Read"), "Table": units(2.0, "Read")},
    }


# --- reading ----------------------------------------------------------------------------------------------------------


def test_read_transaction_returns_items_in_request_order(client: Any, table: str, indexed: str, pk: str) -> None:
    write(client, put(table, pk=pk, a=1, b={"c": 2, "d": 3}), put(indexed, pk=pk, sk="a"))
    gets = [
        get(indexed, pk=pk, sk="a"),
        get(table, pk=f"{pk} absent"),
        get(table, "b.c, nothing", pk=pk),
        get(indexed, "nothing", pk=pk, sk="b"),
    ]
    assert client.transact_get_items(TransactItems=gets)["Responses"] == [
        {"Item": item(pk=pk, sk="a")},
        {},
        {"Item": item(b={"c": 2})},
        {},
    ]
    assert client.transact_get_items(TransactItems=[get(table, "nothing", pk=pk)])["Responses"] == [{}]


# --- refusals ---------------------------------------------------------------------------------------------------------

VIOLATION_AT = "1 validation error detected: Value {} at 'transactItems.{}' failed to satisfy constraint: {}"
NOT_NULL = "Member must not be null"
MALFORMED_ACTIONS: dict[str, tuple[Make, str]] = {
    "no action": (
        lambda _: {},
        "1 validation error detected: Value '' at 'transactItems' failed to satisfy constraint: TransactWriteRequest "
        "should contain Delete or Put or Update or ConditionCheck",
    ),
    "two actions in one": (
        lambda table: put(table, pk="a") | delete(table, "b"),
        "TransactItems can only contain one of Check, Put, Update or Delete",
    ),
    "check without a condition": (
        lambda table: {"ConditionCheck": {"TableName": table, "Key": item(pk="a")}},
        VIOLATION_AT.format("null", "1.member.conditionCheck.conditionExpression", NOT_NULL),
    ),
    "update without an expression": (
        lambda table: {"Update": {"TableName": table, "Key": item(pk="a")}},
        VIOLATION_AT.format("null", "1.member.update.updateExpression", NOT_NULL),
    ),
    "invalid table name": (
        lambda _: put("bad name", pk="a"),
        VIOLATION_AT.format(
            "'bad name'",
            "1.member.put.tableName",
            "Member must satisfy regular expression pattern: [a-zA-Z0-9_.-]+",
        ),
    ),
    "unknown return value": (
        lambda table: delete(table, "a", ReturnValuesOnConditionCheckFailure="OLD"),
        VIOLATION_AT.format(
            "'OLD'",
            "1.member.delete.returnValuesOnConditionCheckFailure",
            "Member must satisfy enum value set: [ALL_OLD, NONE]",
        ),
    ),
    "syntax error": (
        lambda table: put(table, "attribute_exists((", pk="a"),
        'Invalid ConditionExpression: Syntax error; token: "<EOF>", near: "("',
    ),
    "unused placeholder": (
        lambda table: check(table, "a", "attribute_exists(pk)", ExpressionAttributeValues=values(v=1)),
        "Value provided in ExpressionAttributeValues unused in expressions: keys: {:v}",
    ),
    "item too large": (
        lambda table: put(table, pk="a", v="x" * 409_600),
        "Item size has exceeded the maximum allowed size",
    ),
}


@pytest.mark.parametrize(("make", "message"), MALFORMED_ACTIONS.values(), ids=MALFORMED_ACTIONS)
def test_malformed_action_is_refused_before_tables_are_looked_up(
    client: Any, table: str, make: Make, message: str
) -> None:
    """The error takes precedence over the missing table of another action."""
    request = {"TransactItems": [make(table), put("nowhere-to-be-found", pk="a")]}
    assert refusal(client.transact_write_items, **request) == (VALIDATION, message)


SCHEMA_VIOLATIONS: dict[str, tuple[Make, str]] = {
    "put with a key of the wrong type": (
        lambda table: put(table, pk=5),
        INVALID + "Type mismatch for key pk expected: S actual: N",
    ),
    "delete with a key of the wrong type": (lambda table: delete(table, 5), MISMATCH),
    "key with an extra attribute": (
        lambda table: {"Delete": {"TableName": table, "Key": item(pk="a", sk="b")}},
        MISMATCH,
    ),
    "an update of the key": (
        lambda table: update(table, "a", "SET pk = :v", ExpressionAttributeValues=values(v="b")),
        INVALID + "Cannot update attribute pk. This attribute is part of the key",
    ),
}


@pytest.mark.parametrize(("make", "message"), SCHEMA_VIOLATIONS.values(), ids=SCHEMA_VIOLATIONS)
def test_action_that_violates_the_key_schema_cancels_the_transaction(
    client: Any, table: str, pk: str, make: Make, message: str
) -> None:
    """Only the first invalid action is reported, and conditions are not evaluated."""
    actions = [put(table, pk=pk), make(table), make(table), check(table, pk, "attribute_exists(pk)")]
    invalid = {"Code": "ValidationError", "Message": message}
    assert reasons(client.transact_write_items, TransactItems=actions) == [NONE, invalid, NONE, NONE]
    assert stored(client, table, pk=pk) is None


@pytest.mark.parametrize("make", [lambda table: delete(table, ""), lambda table: put(table, pk="")])
def test_empty_key_is_a_validation_error_instead_of_a_cancellation(
    client: Any, table: str, pk: str, make: Make
) -> None:
    assert refusal(client.transact_write_items, TransactItems=[put(table, pk=pk), make(table)]) == (
        VALIDATION,
        "One or more parameter values are not valid. The AttributeValue for a key attribute cannot contain an empty "
        "string value. Key: pk",
    )


def test_action_with_an_invalid_index_key_fails_the_transaction(client: Any, indexed: str, pk: str) -> None:
    wrong = put(indexed, pk=pk, sk="a", team=5)
    message = INVALID + "Type mismatch for Index Key team Expected: S Actual: N IndexName: by_team"
    assert reasons(client.transact_write_items, TransactItems=[wrong]) == [
        {"Code": "ValidationError", "Message": message}
    ]
    empty = {
        "TableName": indexed,
        "Key": item(pk=pk, sk="a"),
        "UpdateExpression": "SET team = :v",
        "ExpressionAttributeValues": values(v=""),
    }
    assert refusal(client.transact_write_items, TransactItems=[{"Update": empty}]) == (
        VALIDATION,
        "One or more parameter values are not valid. The update expression attempted to update a secondary index key "
        "to a value that is not supported. The AttributeValue for a key attribute cannot contain an empty string "
        "value.",
    )


def test_update_of_an_attribute_of_the_wrong_type_cancels_the_transaction(client: Any, table: str, pk: str) -> None:
    client.put_item(TableName=table, Item=item(pk=pk, s="text"))
    add = update(table, pk, "ADD s :one", ExpressionAttributeValues=values(one=1))
    absent = check(table, f"{pk} absent", "attribute_exists(pk)")
    wrong = {"Code": "ValidationError", "Message": WRONG_OPERAND}
    assert reasons(client.transact_write_items, TransactItems=[add, absent]) == [wrong, FAILED]


def test_two_actions_on_the_same_item_are_refused(client: Any, table: str, pk: str) -> None:
    arn = client.describe_table(TableName=table)["Table"]["TableArn"]
    twice = (VALIDATION, "Transaction request cannot include multiple operations on one item")
    for actions in (
        [put(table, pk=pk), delete(arn, pk)],
        [check(table, pk, "attribute_exists(pk)"), update(table, pk, "REMOVE a")],
    ):
        assert refusal(client.transact_write_items, TransactItems=actions) == twice
    assert refusal(client.transact_get_items, TransactItems=[get(table, pk=pk)] * 2) == twice


def test_missing_table_is_reported_before_a_key_mismatch(client: Any, table: str, pk: str) -> None:
    nowhere = "nowhere-to-be-found"
    assert refusal(client.transact_write_items, TransactItems=[put(table, pk=5), put(nowhere, pk=pk)]) == NOT_FOUND
    assert refusal(client.transact_get_items, TransactItems=[get(table, pk=5), get(nowhere, pk=pk)]) == NOT_FOUND


def test_invalid_read_transaction_is_refused(client: Any, table: str, pk: str) -> None:
    call = client.transact_get_items
    invalid = {"Code": "ValidationError", "Message": MISMATCH}
    assert reasons(call, TransactItems=[get(table, pk=pk), get(table), get(table, pk=5)]) == [NONE, invalid, NONE]
    assert refusal(call, TransactItems=[{}]) == (VALIDATION, VIOLATION_AT.format("null", "1.member.get", NOT_NULL))
    assert refusal(call, TransactItems=[get(table, "!!!", pk=pk)]) == (
        VALIDATION,
        'Invalid ProjectionExpression: Syntax error; token: "!", near: "!!"',
    )
    for transact in (call, client.transact_write_items):
        assert refusal(transact, TransactItems=[]) == (
            VALIDATION,
            "1 validation error detected: Value at 'TransactItems' failed to satisfy constraint: Member must have "
            "length greater than or equal to 1",
        )


def test_nested_binary_and_set_values_round_trip_through_transactions(client: Any, table: str, pk: str) -> None:
    kept = {"pk": value(pk), "m": value({"l": [1, None, True]}), "b": value(b"\x00"), "s": value({"a", "b"})}
    write(client, {"Put": {"TableName": table, "Item": kept}})
    assert client.transact_get_items(TransactItems=[get(table, pk=pk)])["Responses"] == [{"Item": kept}]
