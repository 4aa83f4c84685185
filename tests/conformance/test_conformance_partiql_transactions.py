"""PartiQL: ExecuteTransaction.

Sources: developer guide (PartiQL reference), responses of the service recorded by ExtendDB and paritysuite.
"""

import uuid
from typing import Any

import pytest
from conformance_support import INVALID, VALIDATION, Tables, item, value
from refusals import refusal, refused
from table_builder import GlobalIndex

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

NONE = {"Code": "None"}
FAILED = {"Code": "ConditionalCheckFailed", "Message": "The conditional request failed"}
NO_TABLE = {"Code": "ResourceNotFound", "Message": "Requested resource not found"}
MISMATCH = {"Code": "ValidationError", "Message": "The provided key element does not match the schema"}
AT_MOST_100 = "Member must have length less than or equal to 100"


@pytest.fixture(scope="module")
def table(tables: Tables) -> str:
    rows = [item(pk="p", sk="a", n=1, m={"k": 1, "o": 2}), item(pk="p", sk="b", n=2), item(pk="p", sk="bare")]
    return tables.create("pk, sk", *rows, indexes=[GlobalIndex("by_g", "g")])


@pytest.fixture
def pk() -> str:
    return uuid.uuid4().hex[:12]


def statements(table: str, *texts: str | tuple[str, ...]) -> list[dict[str, Any]]:
    """`T!` is a placeholder for the table, and `M!` for a missing table. A tuple is a statement and its parameters."""
    requests = []
    for entry in texts:
        text, *parameters = (entry,) if isinstance(entry, str) else entry
        text = text.replace("T!", f'"{table}"').replace("M!", '"nowhere-to-be-found"')
        requests.append({"Statement": text} | ({"Parameters": list(map(value, parameters))} if parameters else {}))
    return requests


def execute(client: Any, table: str, *texts: str | tuple[str, ...], **members: Any) -> Any:
    return client.execute_transaction(TransactStatements=statements(table, *texts), **members)


def reasons(client: Any, given: list[dict[str, Any]]) -> list[dict[str, Any]]:
    with refused("TransactionCanceledException") as cancellation:
        client.execute_transaction(TransactStatements=given)
    return cancellation.error.response["CancellationReasons"]


def stored(client: Any, table: str, pk: str, sk: str = "a") -> Any:
    return client.get_item(TableName=table, Key=item(pk=pk, sk=sk), ConsistentRead=True).get("Item")


# --- results ----------------------------------------------------------------------------------------------------------


def test_read_transaction_returns_a_response_per_statement(client: Any, table: str) -> None:
    response = execute(
        client,
        table,
        "SELECT * FROM T! WHERE pk = 'p' AND sk = 'b'",
        ("SELECT m.k, n FROM T! WHERE sk = ? AND pk = ?", "a", "p"),
        "SELECT other FROM T! WHERE pk = 'p' AND sk = 'bare'",
        "SELECT * FROM T! WHERE pk = 'p' AND sk = 'absent'",
        ReturnConsumedCapacity="TOTAL",
    )
    assert response["Responses"] == [
        {"Item": item(pk="p", sk="b", n=2)},
        {"Item": item(m={"k": 1}, n=1)},
        {"Item": {}},
        {},
    ]
    assert response["ConsumedCapacity"] == [{"TableName": table, "CapacityUnits": 8.0, "ReadCapacityUnits": 8.0}]


def test_write_transaction_applies_every_statement(client: Any, table: str, pk: str) -> None:
    for sk in ("changed", "gone", "kept"):
        client.put_item(TableName=table, Item=item(pk=pk, sk=sk, n=1))
    where = f"WHERE pk = '{pk}' AND sk ="
    response = execute(
        client,
        table,
        (f"INSERT INTO T! VALUE {{'pk': '{pk}', 'sk': 'new', 'n': ?}}", "x"),
        f"UPDATE T! SET n = n + 1 {where} 'changed'",
        f"DELETE FROM T! {where} 'gone' AND n = 1",
        f"EXISTS(SELECT * FROM T! {where} 'kept' AND n = 1)",
        f"DELETE FROM T! {where} 'never there' AND n = 1",
        ReturnConsumedCapacity="TOTAL",
    )
    assert response["Responses"] == []
    assert response["ConsumedCapacity"] == [{"TableName": table, "CapacityUnits": 10.0, "WriteCapacityUnits": 10.0}]
    assert [(stored(client, table, pk, sk) or {}).get("n") for sk in ("new", "changed", "gone", "kept")] == [
        {"S": "x"},
        {"N": "2"},
        None,
        {"N": "1"},
    ]


def test_cancellation_reasons_are_in_statement_order(client: Any, table: str, pk: str) -> None:
    old = item(pk=pk, sk="a", n=1)
    client.put_item(TableName=table, Item=old)
    client.put_item(TableName=table, Item=item(pk=pk, sk="b"))
    given = statements(
        table,
        f"INSERT INTO T! VALUE {{'pk': '{pk}', 'sk': 'new'}}",
        f"INSERT INTO T! VALUE {{'pk': '{pk}', 'sk': 'b'}}",
        f"UPDATE T! SET n = 5 WHERE pk = '{pk}' AND sk = 'a' AND n = 7",
        f"EXISTS(SELECT * FROM T! WHERE pk = '{pk}' AND sk = 'c' AND n = 1)",
        f"UPDATE T! SET n = 5 WHERE pk = '{pk}' AND sk = 'absent'",
    )
    given[2]["ReturnValuesOnConditionCheckFailure"] = "ALL_OLD"
    duplicate = {"Code": "DuplicateItem", "Message": "Duplicate primary key exists in table"}
    assert reasons(client, given) == [NONE, duplicate, FAILED | {"Item": old}, FAILED, FAILED]
    assert stored(client, table, pk, "new") is None


def test_retry_with_the_same_token_is_idempotent(client: Any, table: str, pk: str) -> None:
    token = {"ClientRequestToken": uuid.uuid4().hex, "ReturnConsumedCapacity": "TOTAL"}
    insert = f"INSERT INTO T! VALUE {{'pk': '{pk}', 'sk': 'a'}}"
    execute(client, table, insert, **token)
    again = execute(client, table, insert, **token)
    assert (again["Responses"], again["ConsumedCapacity"][0]["ReadCapacityUnits"]) == ([], 2.0)
    other = statements(table, f"INSERT INTO T! VALUE {{'pk': '{pk}', 'sk': 'b'}}")
    assert refusal(client.execute_transaction, TransactStatements=other, **token) == (
        "IdempotentParameterMismatchException",
        "Specified idempotent token was used with different request parameters within the idempotency window",
    )


def test_transaction_needs_1_to_100_statements(client: Any, table: str) -> None:
    select = "SELECT * FROM T! WHERE pk = 'many' AND sk = '{}'"
    assert len(execute(client, table, *(select.format(number) for number in range(100)))["Responses"]) == 100
    message = refusal(execute, client, table, *(select.format(number) for number in range(101))).validation_message
    assert message.endswith("]' at 'transactStatements' failed to satisfy constraint: " + AT_MOST_100)
    assert refusal(execute, client, table) == (
        VALIDATION,
        "1 validation error detected: Value '[]' at 'transactStatements' failed to satisfy constraint: Member must "
        "have length greater than or equal to 1",
    )


# --- refusals ---------------------------------------------------------------------------------------------------------

READ = "SELECT * FROM T! WHERE pk = 'p' AND sk = 'a'"
INSERT = "INSERT INTO T! VALUE {'pk': 'never', 'sk': 'never'}"
MALFORMED = "SELECT * FROM"
INDEX_READ = "SELECT * FROM T!.\"by_g\" WHERE g = 'a'"
PARTIAL = "SELECT * FROM T! WHERE pk = 'p'"
KEY_ONLY = "EXISTS(SELECT * FROM T! WHERE pk = 'p' AND sk = 'a')"
RETURNING = "UPDATE T! SET n = 1 WHERE pk = 'p' AND sk = 'a' RETURNING ALL NEW *"
INSERT_MISSING = "INSERT INTO M! VALUE {'pk': 'a', 'sk': 'b'}"
MIXED = "ExecuteTransaction API does not support both read and write operations in the same request."
NEEDS_KEY = "Select statements within ExecuteTransaction must specify the primary key in the where clause."
ON_INDEX = "Reads on indices are not supported within transactions."
NEEDS_CONDITION = "EXISTS() must contain a single item read with additional condition"
NO_RETURNING = "RETURNING clause is not supported in ExecuteTransaction."
NOT_WELL_FORMED = "Statement wasn't well formed, can't be processed: "
PARAMETER_COUNT = "Number of parameters in request and statement don't match."


@pytest.mark.parametrize(
    ("texts", "position", "message"),
    [
        pytest.param((READ, INSERT, MALFORMED), None, MIXED, id="reads and writes, then a syntax error"),
        pytest.param((INSERT_MISSING, READ), None, MIXED, id="a write of a missing table and a read"),
        pytest.param((READ, MALFORMED), 1, NOT_WELL_FORMED + "Unexpected term", id="syntax error"),
        pytest.param((INDEX_READ, INSERT), 0, ON_INDEX, id="an index"),
        pytest.param((INSERT, PARTIAL), 1, NEEDS_KEY, id="a part of the key"),
        pytest.param((READ + " AND n = 1",), 0, NEEDS_KEY, id="a filter"),
        pytest.param((KEY_ONLY, READ), 0, NEEDS_CONDITION, id="EXISTS without a condition"),
        pytest.param(
            ("EXISTS(SELECT * FROM M!.\"i\" WHERE pk = 'a' AND n = 1)",),
            0,
            "Operations on indices are not supported in transactions",
            id="EXISTS in an index of a missing table",
        ),
        pytest.param((INSERT_MISSING, RETURNING), 1, NO_RETURNING, id="RETURNING"),
        pytest.param(
            ("UPDATE T! SET n = ? WHERE pk = 'p' AND sk = 'a'",), 0, PARAMETER_COUNT, id="a parameter is missing"
        ),
        pytest.param(
            ("SELECT m, m.k FROM T! WHERE pk = 'p' AND sk = 'a'",),
            0,
            "Two document paths overlap with each other; must remove or rewrite one of these paths; path one: [m, k], "
            "path two: [m]",
            id="overlapping paths",
        ),
        pytest.param(
            ("SELECT n, n FROM T! WHERE pk = 'p' AND sk = 'a'",),
            0,
            "Duplicate identifiers in select clause: n",
            id="a column twice",
        ),
        pytest.param(
            ("DELETE FROM T! WHERE pk = 'p' AND sk = 'a'",) * 2,
            None,
            "Transaction request cannot include multiple operations on one item",
            id="an item twice",
        ),
    ],
)
def test_invalid_transaction_reports_only_its_first_validation_error(
    client: Any, table: str, texts: tuple[str, ...], position: int | None, message: str
) -> None:
    where = "" if position is None else f"Validation failed in TransactStatements[{position}]: "
    assert refusal(execute, client, table, *texts) == (VALIDATION, where + message)
    assert stored(client, table, "never", "never") is None


def invalid(message: str) -> dict[str, str]:
    return {"Code": "ValidationError", "Message": INVALID + message}


UPDATE_TABLE = "UPDATE T! SET n = 2 WHERE pk = 'y' AND sk = 'a'"
UPDATE_MISSING = "UPDATE M! SET n = 2 WHERE pk = 'y' AND sk = 'a'"
UPDATE_PARTIAL_KEY = "UPDATE T! SET n = 1 WHERE pk = 'y'"


@pytest.mark.parametrize(
    ("texts", "expected"),
    [
        ((UPDATE_TABLE, UPDATE_MISSING), [NONE, NO_TABLE]),
        ((UPDATE_MISSING, UPDATE_PARTIAL_KEY, UPDATE_TABLE), [NO_TABLE, MISMATCH, NONE]),
        ((UPDATE_TABLE, UPDATE_TABLE, UPDATE_MISSING), [NONE, NONE, NO_TABLE]),
        (("UPDATE T! SET n = 1 WHERE pk = 'y' AND sk = 1",), [MISMATCH]),
        (("DELETE FROM T! WHERE pk = 'y' AND sk = 1",), [MISMATCH]),
        (
            ("UPDATE T! SET pk = 'z' WHERE pk = 'y' AND sk = 'a'",),
            [invalid("Cannot update attribute pk. This attribute is part of the key")],
        ),
        (("UPDATE T! SET pk = 'z' WHERE pk = 'y'",), [MISMATCH]),
        (("INSERT INTO T! VALUE {'pk': 'y'}",), [invalid("Missing the key sk in the item")]),
        (("INSERT INTO T! VALUE {'pk': 'y', 'sk': 1}",), [invalid("Type mismatch for key sk expected: S actual: N")]),
        (
            (READ, "SELECT * FROM M! WHERE pk = 'a' AND sk = 'b'", "SELECT * FROM T! WHERE pk = 'p' AND sk = 1"),
            [NONE, NO_TABLE, MISMATCH],
        ),
    ],
)
def test_missing_table_or_bad_key_is_reported_as_a_cancellation_reason_per_statement(
    client: Any, table: str, texts: tuple[str, ...], expected: list[dict[str, str]]
) -> None:
    assert reasons(client, statements(table, *texts)) == expected
