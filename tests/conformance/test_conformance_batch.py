"""BatchGetItem and BatchWriteItem: results, limits and invalid requests.

Sources: the API reference, responses of the service recorded by public suites.
"""

import re
from typing import Any

import pytest
from conformance_support import INVALID, NOT_FOUND, VALIDATION, Tables, item, unwrap
from refusals import refusal
from table_builder import GlobalIndex, LocalIndex

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

MISMATCH = "The provided key element does not match the schema"
DUPLICATES = "Provided list of item keys contains duplicates"
EMPTY = "One or more parameter values are not valid. The AttributeValue for a key attribute cannot contain an empty "
INDEX_EMPTY = (
    "One or more parameter values are not valid. A value specified for a secondary index key is not supported. "
    "The AttributeValue for a key attribute cannot contain an empty "
)
# Placeholders for table names in parametrized requests. `named` replaces them.
TABLE, SORTED, INDEXED = "<table>", "<sorted>", "<indexed>"


@pytest.fixture(scope="module")
def names(tables: Tables) -> dict[str, str]:
    indexes = [LocalIndex("by_age", "pk, age N"), GlobalIndex("by_team", "team"), GlobalIndex("by_blob", "blob B")]
    return {
        TABLE: tables.create("pk", *(item(pk=f"k{n}", n=n, v="x") for n in range(120))),
        SORTED: tables.create("pk, sk N", *(item(pk="a", sk=n, v=f"v{n}") for n in range(5))),
        INDEXED: tables.create("pk, sk N", indexes=indexes),
    }


def named(names: dict[str, str], members: dict[str, Any]) -> dict[str, Any]:
    return {names.get(name, name): content for name, content in members.items()}


def put(**attributes: object) -> dict[str, Any]:
    return {"PutRequest": {"Item": item(**attributes)}}


def delete(**key: object) -> dict[str, Any]:
    return {"DeleteRequest": {"Key": item(**key)}}


# --- BatchGetItem -----------------------------------------------------------------------------------------------------


def test_batch_get_groups_items_by_table(client: Any, names: dict[str, str]) -> None:
    requests = {
        names[TABLE]: {"Keys": [item(pk="k1"), item(pk="absent"), item(pk="k2")], "ConsistentRead": True},
        names[SORTED]: {"Keys": [item(pk="a", sk=3)], "ConsistentRead": True},
    }
    response = client.batch_get_item(RequestItems=requests)
    found = response["Responses"]
    assert sorted(found[names[TABLE]], key=lambda row: unwrap(row, "pk")) == [
        item(pk=f"k{n}", n=n, v="x") for n in (1, 2)
    ]
    assert found[names[SORTED]] == [item(pk="a", sk=3, v="v3")]
    assert response["UnprocessedKeys"] == {}


def test_batch_get_returns_an_empty_list_when_no_key_exists(client: Any, names: dict[str, str]) -> None:
    response = client.batch_get_item(RequestItems={names[TABLE]: {"Keys": [item(pk="absent")]}})
    assert response["Responses"] == {names[TABLE]: []}


def test_batch_get_accepts_100_keys(client: Any, names: dict[str, str]) -> None:
    keys = [item(pk=f"k{n}") for n in range(100)]
    response = client.batch_get_item(RequestItems={names[TABLE]: {"Keys": keys, "ConsistentRead": True}})
    assert len(response["Responses"][names[TABLE]]) == 100


def test_batch_get_applies_the_projection(client: Any, names: dict[str, str]) -> None:
    projected = {"ProjectionExpression": "#n, absent", "ExpressionAttributeNames": {"#n": "n"}}
    response = client.batch_get_item(
        RequestItems={names[TABLE]: {"Keys": [item(pk="k1")], "ConsistentRead": True, **projected}}
    )
    assert response["Responses"][names[TABLE]] == [item(n=1)]


def test_batch_get_returns_an_empty_item_when_the_projection_matches_nothing(
    client: Any, names: dict[str, str]
) -> None:
    response = client.batch_get_item(
        RequestItems={names[TABLE]: {"Keys": [item(pk="k1")], "ProjectionExpression": "absent"}}
    )
    assert response["Responses"][names[TABLE]] == [{}]


def test_batch_get_over_16_mb_returns_the_rest_as_unprocessed_keys(tables: Tables) -> None:
    count, client = 45, tables.client
    table = tables.create("pk", *(item(pk=f"k{n}", v="x" * 390_000) for n in range(count)))
    pending: dict[str, Any] = {table: {"Keys": [item(pk=f"k{n}") for n in range(count)], "ConsistentRead": True}}
    batches = []
    while pending:
        response = client.batch_get_item(RequestItems=pending)
        batches.append({unwrap(row, "pk") for row in response["Responses"][table]})
        pending = response["UnprocessedKeys"]
        assert pending.keys() <= {table}
        assert len(batches) < count
    assert 0 < len(batches[0]) < count
    assert sorted(key for batch in batches for key in batch) == sorted(f"k{n}" for n in range(count))


GET_REFUSALS = [
    pytest.param(
        {},
        "1 validation error detected: Value at 'RequestItems' failed to satisfy constraint: "
        "Member must have length greater than or equal to 1",
        id="no table",
    ),
    pytest.param({TABLE: {"Keys": [item(pk="a"), item(pk="a")]}}, DUPLICATES, id="duplicate key"),
    pytest.param(
        {SORTED: {"Keys": [item(pk="a", sk=1), {"pk": {"S": "a"}, "sk": {"N": "1.0"}}]}},
        DUPLICATES,
        id="duplicate number key in two notations",
    ),
    pytest.param({TABLE: {"Keys": [item(pk=1)]}}, MISMATCH, id="key of the wrong type"),
    pytest.param({TABLE: {"Keys": [item(pk="a", sk=1)]}}, MISMATCH, id="key with an extra attribute"),
    pytest.param({SORTED: {"Keys": [item(pk="a")]}}, MISMATCH, id="missing sort key"),
    pytest.param({TABLE: {"Keys": [item(pk="")]}}, EMPTY + "string value. Key: pk", id="empty key"),
    pytest.param(
        {TABLE: {"Keys": [item(pk="a")], "ProjectionExpression": "a, a"}},
        "Invalid ProjectionExpression: Two document paths overlap with each other; must remove or rewrite one of these "
        "paths; path one: [a], path two: [a]",
        id="overlapping projection paths",
    ),
    pytest.param(
        {TABLE: {"Keys": [item(pk="a")], "ProjectionExpression": "a", "AttributesToGet": ["a"]}},
        "Can not use both expression and non-expression parameters in the same request: Non-expression parameters: "
        "{AttributesToGet} Expression parameters: {ProjectionExpression}",
        id="ProjectionExpression and AttributesToGet",
    ),
]


@pytest.mark.parametrize(("members", "message"), GET_REFUSALS)
def test_invalid_batch_get_is_refused(
    client: Any, names: dict[str, str], members: dict[str, Any], message: str
) -> None:
    assert refusal(client.batch_get_item, RequestItems=named(names, members)) == (VALIDATION, message)


def test_batch_get_of_more_than_100_keys_is_refused(client: Any, names: dict[str, str]) -> None:
    keys = [item(pk=f"k{n}") for n in range(101)]
    assert refusal(client.batch_get_item, RequestItems={names[TABLE]: {"Keys": keys}}) == (
        VALIDATION,
        f"1 validation error detected: Value at 'RequestItems.{names[TABLE]}.member.Keys' failed to satisfy "
        "constraint: Member must have length less than or equal to 100",
    )


def test_batch_get_of_more_than_100_keys_across_tables_is_refused(client: Any, names: dict[str, str]) -> None:
    members = {
        TABLE: {"Keys": [item(pk=f"k{n}") for n in range(60)]},
        SORTED: {"Keys": [item(pk="a", sk=n) for n in range(60)]},
    }
    assert refusal(client.batch_get_item, RequestItems=named(names, members)) == (
        VALIDATION,
        "Too many items requested for the BatchGetItem call",
    )


def test_batch_get_fails_when_one_table_is_missing(client: Any, names: dict[str, str]) -> None:
    members = {TABLE: {"Keys": [item(pk="k1")]}, "conformance-absent": {"Keys": [item(pk="a")]}}
    assert refusal(client.batch_get_item, RequestItems=named(names, members)) == NOT_FOUND


# --- BatchWriteItem ---------------------------------------------------------------------------------------------------


def test_batch_write_applies_puts_and_deletes_to_several_tables(tables: Tables) -> None:
    client, first = tables.client, tables.create("pk", item(pk="old"), item(pk="kept"))
    second = tables.create("pk, sk N", item(pk="a", sk=1))
    response = client.batch_write_item(
        RequestItems={
            first: [put(pk="new", v={"a": [1]}), delete(pk="old"), delete(pk="never there")],
            second: [delete(pk="a", sk=1), put(pk="a", sk=2)],
        },
        ReturnConsumedCapacity="TOTAL",
    )
    assert response["UnprocessedItems"] == {}
    assert {cost["TableName"]: cost["CapacityUnits"] for cost in response["ConsumedCapacity"]} == {first: 3, second: 2}
    found = client.scan(TableName=first, ConsistentRead=True)["Items"]
    assert sorted(found, key=lambda row: unwrap(row, "pk")) == [item(pk="kept"), item(pk="new", v={"a": [1]})]
    assert client.scan(TableName=second, ConsistentRead=True)["Items"] == [item(pk="a", sk=2)]


def test_batch_write_accepts_25_puts_and_replaces_existing_items(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk", item(pk="k0", old=1))
    response = client.batch_write_item(RequestItems={table: [put(pk=f"k{n}", new=2) for n in range(25)]})
    assert response["UnprocessedItems"] == {}
    assert client.scan(TableName=table, ConsistentRead=True)["Count"] == 25
    assert client.get_item(TableName=table, Key=item(pk="k0"), ConsistentRead=True)["Item"] == item(pk="k0", new=2)


WRITE_REFUSALS = [
    pytest.param({}, "The requestItems parameter is required for BatchWriteItem", id="no table"),
    pytest.param({TABLE: [put(pk="a"), delete(pk="a")]}, DUPLICATES, id="put and delete of one key"),
    pytest.param({TABLE: [put(pk="a", v=1), put(pk="a", v=2)]}, DUPLICATES, id="two puts of one key"),
    pytest.param({TABLE: [put(pk=5)]}, MISMATCH, id="put with a key of the wrong type"),
    pytest.param({TABLE: [put(pk=["x"])]}, MISMATCH, id="put with a list as key"),
    pytest.param({TABLE: [put(other="x")]}, MISMATCH, id="put without key"),
    pytest.param({TABLE: [delete(pk="a", sk=1)]}, MISMATCH, id="delete with an extra key attribute"),
    pytest.param({TABLE: [put(pk="")]}, EMPTY + "string value. Key: pk", id="put with an empty key"),
    pytest.param(
        {INDEXED: [put(pk="a", sk=1, team=5)]},
        INVALID + "Type mismatch for Index Key team Expected: S Actual: N IndexName: by_team",
        id="global index key of the wrong type",
    ),
    pytest.param(
        {INDEXED: [put(pk="a", sk=1, team=["x"])]},
        INVALID + "Type mismatch for Index Key team Expected: S Actual: L IndexName: by_team",
        id="global index key that is a list",
    ),
    pytest.param(
        {INDEXED: [put(pk="a", sk=1, age="old")]},
        INVALID + "Type mismatch for Index Key age Expected: N Actual: S IndexName: by_age",
        id="local index key of the wrong type",
    ),
    pytest.param(
        {INDEXED: [put(pk="a", sk=1, team="")]},
        INDEX_EMPTY + "string value. IndexName: by_team, IndexKey: team",
        id="empty index key",
    ),
    pytest.param(
        {INDEXED: [put(pk="a", sk=1, blob=b"")]},
        INDEX_EMPTY + "binary value. IndexName: by_blob, IndexKey: blob",
        id="empty binary index key",
    ),
]


@pytest.mark.parametrize(("members", "message"), WRITE_REFUSALS)
def test_invalid_batch_write_is_refused(
    client: Any, names: dict[str, str], members: dict[str, Any], message: str
) -> None:
    assert refusal(client.batch_write_item, RequestItems=named(names, members)) == (VALIDATION, message)


@pytest.mark.parametrize("tables_used", [1, 2], ids=["of one table", "of two tables"])
def test_more_than_25_writes_are_refused(client: Any, names: dict[str, str], tables_used: int) -> None:
    members = {TABLE: [put(pk=f"k{n}") for n in range(26 if tables_used == 1 else 13)]}
    if tables_used == 2:
        members[SORTED] = [put(pk="a", sk=n) for n in range(13)]
    message = refusal(client.batch_write_item, RequestItems=named(names, members)).validation_message
    if tables_used == 1:
        # The braces contain the request in the service's own notation.
        assert re.fullmatch(
            r"1 validation error detected: Value '\{.+\}' at 'requestItems' failed to satisfy constraint: "
            r"Map value must satisfy constraint: \[Member must have length less than or equal to 25, "
            r"Member must have length greater than or equal to 1\]",
            message,
            re.DOTALL,
        )
    else:
        assert message == "Too many items requested for the BatchWriteItem call"


def test_a_refused_batch_writes_nothing(client: Any, names: dict[str, str]) -> None:
    table = names[INDEXED]
    requests = {table: [put(pk="good", sk=1), put(pk=1, sk=1)]}
    assert refusal(client.batch_write_item, RequestItems=requests).code == VALIDATION
    assert client.scan(TableName=table, ConsistentRead=True)["Count"] == 0


def test_batch_write_writes_nothing_when_one_table_is_missing(client: Any, names: dict[str, str]) -> None:
    members = {TABLE: [put(pk="from the failed batch")], "conformance-absent": [put(pk="a")]}
    assert refusal(client.batch_write_item, RequestItems=named(names, members)) == NOT_FOUND
    key = item(pk="from the failed batch")
    assert "Item" not in client.get_item(TableName=names[TABLE], Key=key, ConsistentRead=True)


def test_a_write_request_that_is_neither_put_nor_delete_is_refused(client: Any, names: dict[str, str]) -> None:
    assert refusal(client.batch_write_item, RequestItems={names[TABLE]: [{}]}) == (
        VALIDATION,
        "Supplied AttributeValue has more than one datatypes set, must contain exactly one of the supported datatypes",
    )


def test_a_write_request_that_is_both_put_and_delete_is_refused(client: Any, names: dict[str, str]) -> None:
    both = put(pk="a") | delete(pk="b")
    assert refusal(client.batch_write_item, RequestItems={names[TABLE]: [both]}).code == VALIDATION
