"""TransactWriteItems and TransactGetItems.

Sources: API reference, answers of the service recorded by public suites (aws/aws-emulator-evaluation-suite,
paritysuite/dynamodb-conformance, ExtendDB, dynoxide, dynamoxy).
"""

from __future__ import annotations

import uuid
from collections.abc import Callable, Mapping
from typing import Any

import pytest
from botocore.exceptions import ClientError
from conformance_support import INVALID, NOT_FOUND, VALIDATION, Index, Tables, item, refusal, value, values

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

Make = Callable[[str], dict[str, Any]]
NONE = {"Code": "None"}
FAILED = {"Code": "ConditionalCheckFailed", "Message": "The conditional request failed"}
MISMATCH = "The provided key element does not match the schema"
WRONG_OPERAND = "An operand in the update expression has an incorrect data type"


@pytest.fixture(scope="module")
def table(tables: Tables) -> str:
    return tables.make("pk:S")


@pytest.fixture(scope="module")
def indexed(tables: Tables) -> str:
    """With a local and a global index."""
    return tables.make(
        "pk:S sk:S", local=[Index("by_age", "pk:S age:N")], globals_=[Index("by_team", "team:S", "KEYS_ONLY")]
    )


@pytest.fixture
def name() -> str:
    """A key that nobody else has."""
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
    """CancellationReasons of a transaction that must be cancelled; the message lists their codes."""
    with pytest.raises(ClientError) as caught:
        call(**request)
    response: Mapping[str, Any] = caught.value.response
    found: list[dict[str, Any]] = response.get("CancellationReasons", [])
    codes = ", ".join(reason["Code"] for reason in found)
    assert response["Error"] == {
        "Code": "TransactionCanceledException",
        "Message": f"Transaction cancelled, please refer cancellation reasons for specific reasons [{codes}]",
    }
    return found


# --- writing ----------------------------------------------------------------------------------------------------------


def test_all_actions_happen(client: Any, table: str, indexed: str, name: str) -> None:
    for one in ("updated", "deleted", "checked"):
        client.put_item(TableName=table, Item=item(pk=f"{name} {one}", n=1))
    answer = write(
        client,
        put(table, pk=f"{name} put", n=1),
        update(table, f"{name} updated", "ADD n :one", ExpressionAttributeValues=values(one=1)),
        delete(table, f"{name} deleted", ConditionExpression="attribute_exists(n)"),
        check(table, f"{name} checked", "n = :one", ExpressionAttributeValues=values(one=1)),
        update(table, f"{name} new", "SET n = :one", ExpressionAttributeValues=values(one=1)),
        put(indexed, pk=name, sk="other table"),
    )
    assert {member for member in answer if member != "ResponseMetadata"} == set()
    seen = {one: stored(client, table, pk=f"{name} {one}") for one in ("put", "updated", "deleted", "checked", "new")}
    assert {one: found and found["n"]["N"] for one, found in seen.items()} == {
        "put": "1",
        "updated": "2",
        "deleted": None,
        "checked": "1",
        "new": "1",
    }
    assert stored(client, indexed, pk=name, sk="other table")


def test_one_failed_condition_cancels_all(client: Any, table: str, name: str) -> None:
    old = item(pk=name, n=5)
    client.put_item(TableName=table, Item=old)
    few = {"ExpressionAttributeValues": values(few=1, one=1), "ReturnValuesOnConditionCheckFailure": "ALL_OLD"}
    found = reasons(
        client.transact_write_items,
        TransactItems=[
            put(table, pk=f"{name} new"),
            update(table, name, "ADD n :one", ConditionExpression="n < :few", **few),
            check(table, f"{name} absent", "attribute_exists(pk)", ReturnValuesOnConditionCheckFailure="ALL_OLD"),
        ],
    )
    assert found == [NONE, FAILED | {"Item": old}, FAILED]
    assert (stored(client, table, pk=name), stored(client, table, pk=f"{name} new")) == (old, None)


def test_a_hundred_actions(client: Any, table: str, name: str) -> None:
    write(client, *(put(table, pk=f"{name} {number}") for number in range(100)))
    found = client.transact_get_items(TransactItems=[get(table, pk=f"{name} {number}") for number in range(100)])
    assert found["Responses"] == [{"Item": item(pk=f"{name} {number}")} for number in range(100)]
    code, message = refusal(
        client.transact_write_items, TransactItems=[put(table, pk=f"{name} {number}") for number in range(101)]
    )
    assert code == VALIDATION
    assert message == (
        "1 validation error detected: Value at 'TransactItems' failed to satisfy constraint: "
        "Member must have length less than or equal to 100"
    )


def test_four_megabytes(client: Any, table: str, name: str) -> None:
    large = "x" * (390 * 1024)
    items = [put(table, pk=f"{name} {number:02}", v=large) for number in range(11)]
    size = sum(len("pk") + len(f"{name} 00") + len("v") + len(large) for _ in items)
    assert refusal(client.transact_write_items, TransactItems=items) == (
        VALIDATION,
        f"Transaction payload size cannot exceed 4MB. Payload Size: {size}",
    )
    write(client, *items[:10])
    client.put_item(TableName=table, Item=items[10]["Put"]["Item"])
    gets = [get(table, pk=f"{name} {number:02}") for number in range(11)]
    assert refusal(client.transact_get_items, TransactItems=gets) == (VALIDATION, "Payload in response is too large.")
    assert len(client.transact_get_items(TransactItems=gets[:10])["Responses"]) == 10


def test_many_values_are_read_as_few(client: Any, table: str, name: str) -> None:
    """Each of these items has more values than the router reads in one go."""
    items = [put(table, pk=f"{name} {number}", v=["a"] * 20_000) for number in range(2)]
    write(client, *items)
    gets = [get(table, pk=f"{name} {number}") for number in range(2)]
    found = client.transact_get_items(TransactItems=gets)["Responses"]
    assert found == [{"Item": one["Put"]["Item"]} for one in items]


# --- the token --------------------------------------------------------------------------------------------------------


def test_a_token_makes_a_transaction_happen_once(client: Any, table: str, name: str) -> None:
    count = update(table, name, "ADD n :one", ExpressionAttributeValues=values(one=1))
    token = {"ClientRequestToken": uuid.uuid4().hex, "ReturnConsumedCapacity": "TOTAL"}
    large = put(table, pk=f"{name} large", v="x" * 1500)
    first = write(client, count, large, **token)
    again = write(client, count, large, **token)
    assert first["ConsumedCapacity"] == [{"TableName": table, "CapacityUnits": 6.0, "WriteCapacityUnits": 6.0}]
    assert again["ConsumedCapacity"] == [{"TableName": table, "CapacityUnits": 4.0, "ReadCapacityUnits": 4.0}]
    assert stored(client, table, pk=name) == item(pk=name, n=1)
    for actions, members in (
        ([count], token),
        ([count, large], token | {"ReturnConsumedCapacity": "NONE"}),
        ([count, large], token | {"ReturnItemCollectionMetrics": "SIZE"}),
    ):
        assert refusal(client.transact_write_items, TransactItems=actions, **members) == (
            "IdempotentParameterMismatchException",
            "Specified idempotent token was used with different request parameters within the idempotency window",
        )


def test_a_cancelled_try_leaves_the_token_free(client: Any, table: str, name: str) -> None:
    request = {
        "TransactItems": [check(table, name, "attribute_exists(pk)"), put(table, pk=f"{name} new")],
        "ClientRequestToken": uuid.uuid4().hex,
    }
    assert reasons(client.transact_write_items, **request) == [FAILED, NONE]
    client.put_item(TableName=table, Item=item(pk=name))
    client.transact_write_items(**request)
    assert stored(client, table, pk=f"{name} new")


@pytest.mark.parametrize(("length", "bound"), [(0, "greater than or equal to 1"), (37, "less than or equal to 36")])
def test_the_length_of_a_token(client: Any, table: str, length: int, bound: str) -> None:
    request = {"TransactItems": [put(table, pk="a")], "ClientRequestToken": "x" * length}
    code, message = refusal(client.transact_write_items, **request)
    assert code == VALIDATION
    assert "lientRequestToken" in message
    assert message.endswith(f"Member must have length {bound}")


# --- what it costs ----------------------------------------------------------------------------------------------------


def units(number: float, kind: str = "Write") -> dict[str, float]:
    return {"CapacityUnits": number, f"{kind}CapacityUnits": number}


def test_units_of_writes(client: Any, table: str, indexed: str, name: str) -> None:
    client.put_item(TableName=indexed, Item=item(pk=name, sk="a", team="x"))
    actions = [
        {
            "Update": {
                "TableName": indexed,
                "Key": item(pk=name, sk="a"),
                "UpdateExpression": "SET team = :new",
                "ExpressionAttributeValues": values(new="y"),
            }
        },
        check(table, name, "attribute_not_exists(pk)"),
        put(table, pk=f"{name} large", v="x" * 1500),
    ]
    consumed = write(client, *actions, ReturnConsumedCapacity="INDEXES")["ConsumedCapacity"]
    assert {of["TableName"]: of for of in consumed} == {
        indexed: {
            "TableName": indexed,
            **units(4.0),
            "Table": units(2.0),
            "GlobalSecondaryIndexes": {"by_team": units(2.0)},
        },
        table: {"TableName": table, **units(6.0), "Table": units(6.0)},
    }


def test_metrics_of_item_collections(client: Any, table: str, indexed: str, name: str) -> None:
    actions = [
        put(indexed, pk=name, sk="a", age=1),
        put(indexed, pk=name, sk="b"),
        put(indexed, pk=f"{name} other", sk="a"),
        put(table, pk=name),
    ]
    answer = write(client, *actions, ReturnItemCollectionMetrics="SIZE")
    assert answer["ItemCollectionMetrics"] == {
        indexed: [
            {"ItemCollectionKey": item(pk=key), "SizeEstimateRangeGB": [0.0, 1.0]} for key in (name, f"{name} other")
        ]
    }


def test_units_of_reads(client: Any, table: str, indexed: str, name: str) -> None:
    write(client, put(table, pk=name, v="x" * 5000), put(indexed, pk=name, sk="a"))
    gets = [get(table, pk=name), get(table, pk=f"{name} absent"), get(indexed, pk=name, sk="a")]
    consumed = client.transact_get_items(TransactItems=gets, ReturnConsumedCapacity="INDEXES")["ConsumedCapacity"]
    assert {of["TableName"]: of for of in consumed} == {
        table: {"TableName": table, **units(6.0, "Read"), "Table": units(6.0, "Read")},
        indexed: {"TableName": indexed, **units(2.0, "Read"), "Table": units(2.0, "Read")},
    }


# --- reading ----------------------------------------------------------------------------------------------------------


def test_items_come_in_the_order_asked(client: Any, table: str, indexed: str, name: str) -> None:
    write(client, put(table, pk=name, a=1, b={"c": 2, "d": 3}), put(indexed, pk=name, sk="a"))
    gets = [
        get(indexed, pk=name, sk="a"),
        get(table, pk=f"{name} absent"),
        get(table, "b.c, nothing", pk=name),
        get(indexed, "nothing", pk=name, sk="b"),
    ]
    assert client.transact_get_items(TransactItems=gets)["Responses"] == [
        {"Item": item(pk=name, sk="a")},
        {},
        {"Item": item(b={"c": 2})},
        {},
    ]
    assert client.transact_get_items(TransactItems=[get(table, "nothing", pk=name)])["Responses"] == [{}]


# --- refusals ---------------------------------------------------------------------------------------------------------

AT = "1 validation error detected: Value {} at 'transactItems.{}' failed to satisfy constraint: {}"
NOT_NULL = "Member must not be null"
WRITES: dict[str, tuple[Make, str]] = {
    "no action": (
        lambda _: {},
        "1 validation error detected: Value '' at 'transactItems' failed to satisfy constraint: TransactWriteRequest "
        "should contain Delete or Put or Update or ConditionCheck",
    ),
    "two actions in one": (
        lambda table: put(table, pk="a") | delete(table, "b"),
        "TransactItems can only contain one of Check, Put, Update or Delete",
    ),
    "a check of nothing": (
        lambda table: {"ConditionCheck": {"TableName": table, "Key": item(pk="a")}},
        AT.format("null", "1.member.conditionCheck.conditionExpression", NOT_NULL),
    ),
    "no update": (
        lambda table: {"Update": {"TableName": table, "Key": item(pk="a")}},
        AT.format("null", "1.member.update.updateExpression", NOT_NULL),
    ),
    "a name that no table has": (
        lambda _: put("bad name", pk="a"),
        AT.format(
            "'bad name'",
            "1.member.put.tableName",
            "Member must satisfy regular expression pattern: [a-zA-Z0-9_.-]+",
        ),
    ),
    "an unknown wish": (
        lambda table: delete(table, "a", ReturnValuesOnConditionCheckFailure="OLD"),
        AT.format(
            "'OLD'",
            "1.member.delete.returnValuesOnConditionCheckFailure",
            "Member must satisfy enum value set: [ALL_OLD, NONE]",
        ),
    ),
    "no expression": (
        lambda table: put(table, "attribute_exists((", pk="a"),
        'Invalid ConditionExpression: Syntax error; token: "<EOF>", near: "("',
    ),
    "a placeholder too many": (
        lambda table: check(table, "a", "attribute_exists(pk)", ExpressionAttributeValues=values(v=1)),
        "Value provided in ExpressionAttributeValues unused in expressions: keys: {:v}",
    ),
    "an item too large": (
        lambda table: put(table, pk="a", v="x" * 409_600),
        "Item size has exceeded the maximum allowed size",
    ),
}


@pytest.mark.parametrize(("make", "message"), WRITES.values(), ids=WRITES)
def test_what_no_transaction_can_ask_for(client: Any, table: str, make: Make, message: str) -> None:
    """Told also when another action names no table."""
    request = {"TransactItems": [make(table), put("nowhere-to-be-found", pk="a")]}
    assert refusal(client.transact_write_items, **request) == (VALIDATION, message)


UNFIT: dict[str, tuple[Make, str]] = {
    "an item's key of another type": (
        lambda table: put(table, pk=5),
        INVALID + "Type mismatch for key pk expected: S actual: N",
    ),
    "a key of another type": (lambda table: delete(table, 5), MISMATCH),
    "a key of another table": (
        lambda table: {"Delete": {"TableName": table, "Key": item(pk="a", sk="b")}},
        MISMATCH,
    ),
    "an update of the key": (
        lambda table: update(table, "a", "SET pk = :v", ExpressionAttributeValues=values(v="b")),
        INVALID + "Cannot update attribute pk. This attribute is part of the key",
    ),
}


@pytest.mark.parametrize(("make", "message"), UNFIT.values(), ids=UNFIT)
def test_what_does_not_fit_its_table_cancels(client: Any, table: str, name: str, make: Make, message: str) -> None:
    """Only the first is told, and no condition is looked at."""
    actions = [put(table, pk=name), make(table), make(table), check(table, name, "attribute_exists(pk)")]
    unfit = {"Code": "ValidationError", "Message": message}
    assert reasons(client.transact_write_items, TransactItems=actions) == [NONE, unfit, NONE, NONE]
    assert stored(client, table, pk=name) is None


@pytest.mark.parametrize("make", [lambda table: delete(table, ""), lambda table: put(table, pk="")])
def test_an_empty_key_cancels_nothing(client: Any, table: str, name: str, make: Make) -> None:
    assert refusal(client.transact_write_items, TransactItems=[put(table, pk=name), make(table)]) == (
        VALIDATION,
        "One or more parameter values are not valid. The AttributeValue for a key attribute cannot contain an empty "
        "string value. Key: pk",
    )


def test_what_does_not_fit_an_index(client: Any, indexed: str, name: str) -> None:
    wrong = put(indexed, pk=name, sk="a", team=5)
    message = INVALID + "Type mismatch for Index Key team Expected: S Actual: N IndexName: by_team"
    assert reasons(client.transact_write_items, TransactItems=[wrong]) == [
        {"Code": "ValidationError", "Message": message}
    ]
    empty = {
        "TableName": indexed,
        "Key": item(pk=name, sk="a"),
        "UpdateExpression": "SET team = :v",
        "ExpressionAttributeValues": values(v=""),
    }
    assert refusal(client.transact_write_items, TransactItems=[{"Update": empty}]) == (
        VALIDATION,
        "One or more parameter values are not valid. The update expression attempted to update a secondary index key "
        "to a value that is not supported. The AttributeValue for a key attribute cannot contain an empty string "
        "value.",
    )


def test_what_does_not_fit_the_item_cancels(client: Any, table: str, name: str) -> None:
    client.put_item(TableName=table, Item=item(pk=name, s="text"))
    add = update(table, name, "ADD s :one", ExpressionAttributeValues=values(one=1))
    absent = check(table, f"{name} absent", "attribute_exists(pk)")
    wrong = {"Code": "ValidationError", "Message": WRONG_OPERAND}
    assert reasons(client.transact_write_items, TransactItems=[add, absent]) == [wrong, FAILED]


def test_each_item_once(client: Any, table: str, name: str) -> None:
    arn = client.describe_table(TableName=table)["Table"]["TableArn"]
    twice = (VALIDATION, "Transaction request cannot include multiple operations on one item")
    for actions in (
        [put(table, pk=name), delete(arn, name)],
        [check(table, name, "attribute_exists(pk)"), update(table, name, "REMOVE a")],
    ):
        assert refusal(client.transact_write_items, TransactItems=actions) == twice
    assert refusal(client.transact_get_items, TransactItems=[get(table, pk=name)] * 2) == twice


def test_no_such_table(client: Any, table: str, name: str) -> None:
    nowhere = "nowhere-to-be-found"
    assert refusal(client.transact_write_items, TransactItems=[put(table, pk=5), put(nowhere, pk=name)]) == NOT_FOUND
    assert refusal(client.transact_get_items, TransactItems=[get(table, pk=5), get(nowhere, pk=name)]) == NOT_FOUND


def test_refusals_of_reads(client: Any, table: str, name: str) -> None:
    call = client.transact_get_items
    unfit = {"Code": "ValidationError", "Message": MISMATCH}
    assert reasons(call, TransactItems=[get(table, pk=name), get(table), get(table, pk=5)]) == [NONE, unfit, NONE]
    assert refusal(call, TransactItems=[{}]) == (VALIDATION, AT.format("null", "1.member.get", NOT_NULL))
    assert refusal(call, TransactItems=[get(table, "!!!", pk=name)]) == (
        VALIDATION,
        'Invalid ProjectionExpression: Syntax error; token: "!", near: "!!"',
    )
    for transact in (call, client.transact_write_items):
        assert refusal(transact, TransactItems=[]) == (
            VALIDATION,
            "1 validation error detected: Value at 'TransactItems' failed to satisfy constraint: Member must have "
            "length greater than or equal to 1",
        )


def test_every_type_comes_back(client: Any, table: str, name: str) -> None:
    kept = {"pk": value(name), "m": value({"l": [1, None, True]}), "b": value(b"\x00"), "s": value({"a", "b"})}
    write(client, {"Put": {"TableName": table, "Item": kept}})
    assert client.transact_get_items(TransactItems=[get(table, pk=name)])["Responses"] == [{"Item": kept}]
