"""PartiQL: ExecuteTransaction.

Sources: developer guide (PartiQL reference), answers of the service recorded by ExtendDB and paritysuite.
"""

from __future__ import annotations

import uuid
from typing import Any

import pytest
from botocore.exceptions import ClientError
from conformance_support import INVALID, VALIDATION, Index, Tables, item, refusal, value

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

NONE = {"Code": "None"}
FAILED = {"Code": "ConditionalCheckFailed", "Message": "The conditional request failed"}
NO_TABLE = {"Code": "ResourceNotFound", "Message": "Requested resource not found"}
MISMATCH = {"Code": "ValidationError", "Message": "The provided key element does not match the schema"}
AT_MOST_100 = "Member must have length less than or equal to 100"


@pytest.fixture(scope="module")
def table(tables: Tables) -> str:
    rows = [item(pk="p", sk="a", n=1, m={"k": 1, "o": 2}), item(pk="p", sk="b", n=2), item(pk="p", sk="bare")]
    return tables.make("pk:S sk:S", *rows, globals_=[Index("by_g", "g:S")])


@pytest.fixture
def name() -> str:
    return uuid.uuid4().hex[:12]


def statements(table: str, *texts: str | tuple[str, ...]) -> list[dict[str, Any]]:
    """T! is the table, M! one that does not exist; a tuple has parameters."""
    made = []
    for one in texts:
        text, *parameters = (one,) if isinstance(one, str) else one
        text = text.replace("T!", f'"{table}"').replace("M!", '"nowhere-to-be-found"')
        made.append({"Statement": text} | ({"Parameters": [value(of) for of in parameters]} if parameters else {}))
    return made


def execute(client: Any, table: str, *texts: str | tuple[str, ...], **members: Any) -> Any:
    return client.execute_transaction(TransactStatements=statements(table, *texts), **members)


def refused(client: Any, table: str, *texts: str | tuple[str, ...]) -> tuple[str, str]:
    return refusal(client.execute_transaction, TransactStatements=statements(table, *texts))


def reasons(client: Any, given: list[dict[str, Any]]) -> list[dict[str, Any]]:
    with pytest.raises(ClientError) as caught:
        client.execute_transaction(TransactStatements=given)
    assert caught.value.response["Error"]["Code"] == "TransactionCanceledException"
    found: list[dict[str, Any]] = caught.value.response["CancellationReasons"]  # type: ignore[typeddict-item]
    return found


def stored(client: Any, table: str, pk: str, sk: str = "a") -> Any:
    return client.get_item(TableName=table, Key=item(pk=pk, sk=sk), ConsistentRead=True).get("Item")


# --- what it does -----------------------------------------------------------------------------------------------------


def test_reads_together(client: Any, table: str) -> None:
    answer = execute(
        client,
        table,
        "SELECT * FROM T! WHERE pk = 'p' AND sk = 'b'",
        ("SELECT m.k, n FROM T! WHERE sk = ? AND pk = ?", "a", "p"),
        "SELECT other FROM T! WHERE pk = 'p' AND sk = 'bare'",
        "SELECT * FROM T! WHERE pk = 'p' AND sk = 'absent'",
        ReturnConsumedCapacity="TOTAL",
    )
    assert answer["Responses"] == [
        {"Item": item(pk="p", sk="b", n=2)},
        {"Item": item(m={"k": 1}, n=1)},
        {"Item": {}},
        {},
    ]
    assert answer["ConsumedCapacity"] == [{"TableName": table, "CapacityUnits": 8.0, "ReadCapacityUnits": 8.0}]


def test_writes_together(client: Any, table: str, name: str) -> None:
    for sk in ("changed", "gone", "kept"):
        client.put_item(TableName=table, Item=item(pk=name, sk=sk, n=1))
    where = f"WHERE pk = '{name}' AND sk ="
    answer = execute(
        client,
        table,
        (f"INSERT INTO T! VALUE {{'pk': '{name}', 'sk': 'new', 'n': ?}}", "x"),
        f"UPDATE T! SET n = n + 1 {where} 'changed'",
        f"DELETE FROM T! {where} 'gone' AND n = 1",
        f"EXISTS(SELECT * FROM T! {where} 'kept' AND n = 1)",
        f"DELETE FROM T! {where} 'never there' AND n = 1",
        ReturnConsumedCapacity="TOTAL",
    )
    assert answer["Responses"] == []
    assert answer["ConsumedCapacity"] == [{"TableName": table, "CapacityUnits": 10.0, "WriteCapacityUnits": 10.0}]
    assert [(stored(client, table, name, sk) or {}).get("n") for sk in ("new", "changed", "gone", "kept")] == [
        {"S": "x"},
        {"N": "2"},
        None,
        {"N": "1"},
    ]


def test_reasons_stand_where_their_statements_do(client: Any, table: str, name: str) -> None:
    old = item(pk=name, sk="a", n=1)
    client.put_item(TableName=table, Item=old)
    client.put_item(TableName=table, Item=item(pk=name, sk="b"))
    given = statements(
        table,
        f"INSERT INTO T! VALUE {{'pk': '{name}', 'sk': 'new'}}",
        f"INSERT INTO T! VALUE {{'pk': '{name}', 'sk': 'b'}}",
        f"UPDATE T! SET n = 5 WHERE pk = '{name}' AND sk = 'a' AND n = 7",
        f"EXISTS(SELECT * FROM T! WHERE pk = '{name}' AND sk = 'c' AND n = 1)",
        f"UPDATE T! SET n = 5 WHERE pk = '{name}' AND sk = 'absent'",
    )
    given[2]["ReturnValuesOnConditionCheckFailure"] = "ALL_OLD"
    duplicate = {"Code": "DuplicateItem", "Message": "Duplicate primary key exists in table"}
    assert reasons(client, given) == [NONE, duplicate, FAILED | {"Item": old}, FAILED, FAILED]
    assert stored(client, table, name, "new") is None


def test_a_token_makes_it_happen_once(client: Any, table: str, name: str) -> None:
    token = {"ClientRequestToken": uuid.uuid4().hex, "ReturnConsumedCapacity": "TOTAL"}
    insert = f"INSERT INTO T! VALUE {{'pk': '{name}', 'sk': 'a'}}"
    execute(client, table, insert, **token)
    again = execute(client, table, insert, **token)
    assert (again["Responses"], again["ConsumedCapacity"][0]["ReadCapacityUnits"]) == ([], 2.0)
    other = statements(table, f"INSERT INTO T! VALUE {{'pk': '{name}', 'sk': 'b'}}")
    assert refusal(client.execute_transaction, TransactStatements=other, **token) == (
        "IdempotentParameterMismatchException",
        "Specified idempotent token was used with different request parameters within the idempotency window",
    )


def test_how_many_statements(client: Any, table: str) -> None:
    one = "SELECT * FROM T! WHERE pk = 'many' AND sk = '{}'"
    assert len(execute(client, table, *(one.format(number) for number in range(100)))["Responses"]) == 100
    code, message = refused(client, table, *(one.format(number) for number in range(101)))
    assert code == VALIDATION
    assert message.endswith("]' at 'transactStatements' failed to satisfy constraint: " + AT_MOST_100)
    assert refused(client, table) == (
        VALIDATION,
        "1 validation error detected: Value '[]' at 'transactStatements' failed to satisfy constraint: Member must "
        "have length greater than or equal to 1",
    )


# --- what it refuses --------------------------------------------------------------------------------------------------

READ = "SELECT * FROM T! WHERE pk = 'p' AND sk = 'a'"
INSERT = "INSERT INTO T! VALUE {'pk': 'never', 'sk': 'never'}"
SYNTAX = "SELECT * FROM"
INDEX_READ = "SELECT * FROM T!.\"by_g\" WHERE g = 'a'"
PARTIAL = "SELECT * FROM T! WHERE pk = 'p'"
KEY_ONLY = "EXISTS(SELECT * FROM T! WHERE pk = 'p' AND sk = 'a')"
RETURNING = "UPDATE T! SET n = 1 WHERE pk = 'p' AND sk = 'a' RETURNING ALL NEW *"
ELSEWHERE = "INSERT INTO M! VALUE {'pk': 'a', 'sk': 'b'}"
MIXED = "ExecuteTransaction API does not support both read and write operations in the same request."
NEEDS_KEY = "Select statements within ExecuteTransaction must specify the primary key in the where clause."
ON_INDEX = "Reads on indices are not supported within transactions."
NEEDS_CONDITION = "EXISTS() must contain a single item read with additional condition"
NO_RETURNING = "RETURNING clause is not supported in ExecuteTransaction."
NOT_WELL_FORMED = "Statement wasn't well formed, can't be processed: "
COUNT = "Number of parameters in request and statement don't match."


@pytest.mark.parametrize(
    ("texts", "place", "message"),
    [
        pytest.param((READ, INSERT, SYNTAX), None, MIXED, id="reads and writes, then no statement"),
        pytest.param((ELSEWHERE, READ), None, MIXED, id="a write of a missing table and a read"),
        pytest.param((READ, SYNTAX), 1, NOT_WELL_FORMED + "Unexpected term", id="no statement"),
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
        pytest.param((ELSEWHERE, RETURNING), 1, NO_RETURNING, id="RETURNING"),
        pytest.param(("UPDATE T! SET n = ? WHERE pk = 'p' AND sk = 'a'",), 0, COUNT, id="a parameter is missing"),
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
def test_the_first_statement_that_cannot_be(
    client: Any, table: str, texts: tuple[str, ...], place: int | None, message: str
) -> None:
    where = "" if place is None else f"Validation failed in TransactStatements[{place}]: "
    assert refused(client, table, *texts) == (VALIDATION, where + message)
    assert stored(client, table, "never", "never") is None


def invalid(message: str) -> dict[str, str]:
    return {"Code": "ValidationError", "Message": INVALID + message}


ON_T = "UPDATE T! SET n = 2 WHERE pk = 'y' AND sk = 'a'"
ON_M = "UPDATE M! SET n = 2 WHERE pk = 'y' AND sk = 'a'"
PART = "UPDATE T! SET n = 1 WHERE pk = 'y'"


@pytest.mark.parametrize(
    ("texts", "expected"),
    [
        ((ON_T, ON_M), [NONE, NO_TABLE]),
        ((ON_M, PART, ON_T), [NO_TABLE, MISMATCH, NONE]),
        ((ON_T, ON_T, ON_M), [NONE, NONE, NO_TABLE]),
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
def test_each_statement_that_does_not_fit_its_table_has_its_reason(
    client: Any, table: str, texts: tuple[str, ...], expected: list[dict[str, str]]
) -> None:
    assert reasons(client, statements(table, *texts)) == expected
