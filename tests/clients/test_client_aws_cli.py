"""The AWS CLI creates a table, uses it and deletes it."""

import json
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

# Each command starts a Python of its own, which takes seconds on a busy machine.
pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(400),
    pytest.mark.rotating("router/http", "tests/clients/conftest.py"),
]

COMMAND_TIMEOUT_S = 60
INDEX_TIMEOUT_S = 30.0
AWS = Path(sys.executable).with_name("aws")


@pytest.fixture
def aws(secure_environment: dict[str, str]) -> Callable[..., Any]:
    """Runs `aws dynamodb ...` and returns its parsed output, if any. Raises CalledProcessError."""

    def run(operation: str, *arguments: object) -> Any:
        texts = [argument if isinstance(argument, str) else json.dumps(argument) for argument in arguments]
        done = subprocess.run(
            [str(AWS), "dynamodb", operation, "--output", "json", *texts],
            env=secure_environment,
            capture_output=True,
            text=True,
            check=True,
            timeout=COMMAND_TIMEOUT_S,
        )
        return json.loads(done.stdout) if done.stdout.strip() else None

    return run


def song(artist: str, name: str, year: int, genre: str = "pop") -> dict[str, Any]:
    return {"artist": {"S": artist}, "song": {"S": name}, "year": {"N": str(year)}, "genre": {"S": genre}}


def test_aws_cli_creates_uses_and_deletes_a_table(aws: Callable[..., Any], table: str) -> None:
    index = [{"AttributeName": "artist", "KeyType": "HASH"}, {"AttributeName": "year", "KeyType": "RANGE"}]
    aws(
        "create-table", "--table-name", table, "--billing-mode", "PAY_PER_REQUEST",
        "--key-schema", "AttributeName=artist,KeyType=HASH", "AttributeName=song,KeyType=RANGE",
        "--attribute-definitions", *(f"AttributeName={name},AttributeType={kind}" for name, kind in (
            ("artist", "S"), ("song", "S"), ("year", "N"), ("genre", "S"))),
        "--local-secondary-indexes",
        [{"IndexName": "by_year", "KeySchema": index, "Projection": {"ProjectionType": "ALL"}}],
        "--global-secondary-indexes",
        "IndexName=by_genre,KeySchema=[{AttributeName=genre,KeyType=HASH}],Projection={ProjectionType=ALL}",
    )  # fmt: skip
    aws("wait", "table-exists", "--table-name", table)
    try:
        write_and_read(aws, table)
        batches_and_statements(aws, table)
        transactions(aws, table)
    finally:
        aws("delete-table", "--table-name", table)
    aws("wait", "table-not-exists", "--table-name", table)


def write_and_read(aws: Callable[..., Any], table: str) -> None:
    """Put, update, get, a failing condition, and queries of both indexes."""
    aws("put-item", "--table-name", table, "--item", song("ann", "one", 2001))
    key = {"artist": {"S": "ann"}, "song": {"S": "one"}}
    changed = aws(
        "update-item", "--table-name", table, "--key", key, "--update-expression", "SET #y = #y - :n",
        "--expression-attribute-names", {"#y": "year"}, "--expression-attribute-values", {":n": {"N": "2"}},
        "--return-values", "ALL_NEW",
    )  # fmt: skip
    assert changed["Attributes"] == song("ann", "one", 1999)
    with pytest.raises(subprocess.CalledProcessError) as raised:
        aws("delete-item", "--table-name", table, "--key", key, "--condition-expression", "attribute_not_exists(song)")
    assert "ConditionalCheckFailedException" in raised.value.stderr
    found = aws("get-item", "--table-name", table, "--key", key, "--consistent-read")
    assert found["Item"] == song("ann", "one", 1999)
    by_year = aws(
        "query", "--table-name", table, "--index-name", "by_year", "--key-condition-expression",
        "artist = :a AND #y < :y", "--expression-attribute-names", {"#y": "year"},
        "--expression-attribute-values", {":a": {"S": "ann"}, ":y": {"N": "2000"}}, "--consistent-read",
    )  # fmt: skip
    assert by_year["Items"] == [song("ann", "one", 1999)]
    deadline = time.monotonic() + INDEX_TIMEOUT_S
    genre = ("--key-condition-expression", "genre = :g", "--expression-attribute-values", {":g": {"S": "pop"}})
    while (response := aws("query", "--table-name", table, "--index-name", "by_genre", *genre))["Count"] != 1:
        assert time.monotonic() < deadline, response
    assert response["Items"] == [song("ann", "one", 1999)]


def batches_and_statements(aws: Callable[..., Any], table: str) -> None:
    """Batches, a scan that the CLI paginates, and PartiQL statements."""
    puts = [{"PutRequest": {"Item": song("many", f"song {number:02}", number, "folk")}} for number in range(25)]
    assert aws("batch-write-item", "--request-items", {table: puts})["UnprocessedItems"] == {}
    keys = [{"artist": {"S": "many"}, "song": {"S": f"song {number:02}"}} for number in range(25)]
    read = aws("batch-get-item", "--request-items", {table: {"Keys": keys, "ConsistentRead": True}})
    assert len(read["Responses"][table]) == 25
    scanned = aws("scan", "--table-name", table, "--page-size", "4", "--consistent-read", "--select", "ALL_ATTRIBUTES")
    assert len(scanned["Items"]) == 26
    statement = f"""SELECT "year" FROM "{table}" WHERE artist = 'many' AND song = ?"""
    found = aws("execute-statement", "--statement", statement, "--parameters", [{"S": "song 07"}], "--consistent-read")
    assert found["Items"] == [{"year": {"N": "7"}}]
    delete = f"""DELETE FROM "{table}" WHERE artist = 'many' AND song = 'song 07'"""
    assert aws("batch-execute-statement", "--statements", [{"Statement": delete}])["Responses"] == [
        {"TableName": table}
    ]


def transactions(aws: Callable[..., Any], table: str) -> None:
    """A successful and a canceled write transaction, a read transaction, and a PartiQL transaction."""
    targets = [{"TableName": table, "Key": {"artist": {"S": "tina"}, "song": {"S": name}}} for name in ("one", "two")]
    puts = [{"Put": {"TableName": table, "Item": song("tina", name, 1984)}} for name in ("one", "two")]
    aws("transact-write-items", "--transact-items", puts)
    missing = [
        {"Delete": targets[0]},
        {"ConditionCheck": targets[1] | {"ConditionExpression": "attribute_not_exists(song)"}},
    ]
    with pytest.raises(subprocess.CalledProcessError) as raised:
        aws("transact-write-items", "--transact-items", missing)
    assert "[None, ConditionalCheckFailed]" in raised.value.stderr
    read = aws("transact-get-items", "--transact-items", [{"Get": target} for target in targets])
    assert [entry["Item"] for entry in read["Responses"]] == [put["Put"]["Item"] for put in puts]
    texts = [f"""DELETE FROM "{table}" WHERE artist = 'tina' AND song = '{name}'""" for name in ("one", "two")]
    deleted = aws("execute-transaction", "--transact-statements", [{"Statement": text} for text in texts])
    assert deleted["Responses"] == []
