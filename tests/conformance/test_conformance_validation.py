"""Request validation: constraint violations and their order, wrong JSON types and unknown operations.

Source: responses of the service recorded by public suites. Requests that an SDK cannot send use raw HTTP.
"""

import json
from typing import Any

import pytest
from conformance_support import NOT_FOUND, ONE_ERROR, VALIDATION, Tables, item, post, table_request, values
from refusals import refusal, refused

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

PATTERN = "Member must satisfy regular expression pattern: [a-zA-Z0-9_.-]+"
CAPACITY = "Member must satisfy enum value set: [INDEXES, TOTAL, NONE]"
SELECT = "Member must satisfy enum value set: [SPECIFIC_ATTRIBUTES, COUNT, ALL_ATTRIBUTES, ALL_PROJECTED_ATTRIBUTES]"


@pytest.fixture(scope="module")
def table(tables: Tables) -> str:
    return tables.create("pk")


def violations(*triples: tuple[str, str, str]) -> set[str]:
    """The part of the error message for each (value, member, constraint)."""
    return {f"Value '{given}' at '{member}' failed to satisfy constraint: {rule}" for given, member, rule in triples}


MULTIPLE_VIOLATIONS = [
    pytest.param(
        "query",
        {"TableName": "a!b", "ReturnConsumedCapacity": "SOME", "Select": "ANY"},
        violations(
            ("a!b", "tableName", PATTERN), ("SOME", "returnConsumedCapacity", CAPACITY), ("ANY", "select", SELECT)
        ),
        id="query",
    ),
    pytest.param(
        "scan",
        {"TableName": "good-name", "Limit": 0, "ReturnConsumedCapacity": "SOME"},
        violations(
            ("0", "limit", "Member must have value greater than or equal to 1"),
            ("SOME", "returnConsumedCapacity", CAPACITY),
        ),
        id="scan",
    ),
    pytest.param(
        "batch_write_item",
        {"RequestItems": {"abc": [{"DeleteRequest": {"Key": {"pk": {"S": "a"}}}}]}, "ReturnConsumedCapacity": "x",
         "ReturnItemCollectionMetrics": "y"},
        violations(
            ("x", "returnConsumedCapacity", CAPACITY),
            ("y", "returnItemCollectionMetrics", "Member must satisfy enum value set: [SIZE, NONE]"),
        ),
        id="batch write",
    ),
]  # fmt: skip


@pytest.mark.parametrize(("operation", "members", "expected"), MULTIPLE_VIOLATIONS)
def test_all_constraint_violations_are_reported_in_one_message(
    client: Any, operation: str, members: dict[str, Any], expected: set[str]
) -> None:
    message = refusal(getattr(client, operation), **members).validation_message
    head, _, rest = message.partition(" detected: ")
    assert head == f"{len(expected)} validation errors"
    assert set(rest.split("; ")) == expected


@pytest.mark.parametrize(
    ("operation", "members"),
    [
        ("query", {"KeyConditionExpression": "pk = :p", "ExpressionAttributeValues": values(p="a")}),
        ("scan", {}),
        ("put_item", {"Item": item(pk="a")}),
        ("get_item", {"Key": item(pk="a")}),
        ("update_item", {"Key": item(pk="a")}),
        ("delete_item", {"Key": item(pk="a")}),
    ],
)
def test_constraints_are_checked_before_the_table_is_looked_up(
    client: Any, operation: str, members: dict[str, Any]
) -> None:
    call = getattr(client, operation)
    assert refusal(call, TableName="conformance-absent", **members) == NOT_FOUND
    with refused(VALIDATION, CAPACITY):
        call(TableName="conformance-absent", ReturnConsumedCapacity="SOME", **members)


NAME_VIOLATION = "at 'tableName' failed to satisfy constraint: "
GET = {"Key": item(pk="a")}
CREATE = table_request("pk")
INVALID_TABLE_NAMES = [
    pytest.param(
        "GetItem",
        GET | {"TableName": ""},
        f"{ONE_ERROR}Value '' {NAME_VIOLATION}Member must have length greater than or equal to 1",
        id="empty",
    ),
    pytest.param("GetItem", GET, f"{ONE_ERROR}Value null {NAME_VIOLATION}Member must not be null", id="missing"),
    pytest.param(
        "GetItem", GET | {"TableName": "a b"}, f"{ONE_ERROR}Value 'a b' {NAME_VIOLATION}{PATTERN}", id="space"
    ),
    pytest.param(
        "GetItem",
        GET | {"TableName": "a b", "ReturnConsumedCapacity": "SOME"},
        f"2 validation errors detected: Value 'SOME' at 'returnConsumedCapacity' failed to satisfy constraint: "
        f"{CAPACITY}; Value 'a b' {NAME_VIOLATION}{PATTERN}",
        id="listed after another violation",
    ),
    pytest.param(
        "CreateTable",
        CREATE | {"TableName": "x" * 256},
        f"{ONE_ERROR}Value '{'x' * 256}' {NAME_VIOLATION}Member must have length less than or equal to 255",
        id="256 characters",
    ),
]


@pytest.mark.parametrize(("operation", "members", "message"), INVALID_TABLE_NAMES)
def test_an_invalid_table_name_is_refused(endpoint: str, operation: str, members: dict[str, Any], message: str) -> None:
    status, response = post(endpoint, operation, json.dumps(members).encode())
    assert (status, response["__type"].rpartition("#")[2], response["message"]) == (400, VALIDATION, message)


# --- raw requests -----------------------------------------------------------------------------------------------------


WRONG_TYPES = [
    ("Query", {"TableName": 1}),
    ("Query", {"TableName": "abc", "Limit": "1"}),
    ("Query", {"TableName": "abc", "ExpressionAttributeValues": []}),
    ("Query", {"TableName": "abc", "ExpressionAttributeValues": {":v": "a"}}),
    ("Query", {"TableName": "abc", "ExpressionAttributeValues": {":v": {"S": 1}}}),
    ("Query", {"TableName": "abc", "ScanIndexForward": "yes"}),
    ("Scan", {"TableName": "abc", "Segment": "0"}),
    ("Scan", {"TableName": "abc", "ScanFilter": {"a": []}}),
    ("Scan", {"TableName": "abc", "AttributesToGet": "a"}),
    ("BatchGetItem", {"RequestItems": []}),
    ("BatchGetItem", {"RequestItems": {"abc": []}}),
    ("BatchGetItem", {"RequestItems": {"abc": {"Keys": {}}}}),
    ("BatchWriteItem", {"RequestItems": {"abc": {}}}),
    ("BatchWriteItem", {"RequestItems": {"abc": ["a"]}}),
    ("BatchWriteItem", {"RequestItems": {"abc": [{"PutRequest": []}]}}),
    ("PutItem", {"TableName": "abc", "Item": {"pk": {"B": 1}}}),
    ("PutItem", {"TableName": "abc", "Item": {"pk": {"SS": "a"}}}),
    ("UpdateTable", {"TableName": "abc", "GlobalSecondaryIndexUpdates": {}}),
    ("TagResource", {"ResourceArn": "a", "Tags": {}}),
    ("UpdateTimeToLive", {"TableName": "abc", "TimeToLiveSpecification": "on"}),
    ("ExecuteStatement", {"Statement": 1}),
    ("ExecuteStatement", {"Statement": "a", "Parameters": {}}),
    ("BatchExecuteStatement", {"Statements": "a"}),
]


@pytest.mark.parametrize(("operation", "request_"), WRONG_TYPES, ids=[f"{o} {json.dumps(r)}" for o, r in WRONG_TYPES])
def test_a_wrong_json_type_is_a_serialization_exception(endpoint: str, operation: str, request_: Any) -> None:
    status, response = post(endpoint, operation, json.dumps(request_).encode())
    assert (status, response["__type"].rpartition("#")[2]) == (400, "SerializationException")


@pytest.mark.parametrize("body", [b"", b"{", b"[]", b'"text"', b"null", b"1", b'{"a":}', b"\xff\xfe"])
def test_body_that_is_not_a_json_object_is_a_serialization_exception(endpoint: str, body: bytes) -> None:
    status, response = post(endpoint, "Query", body)
    assert (status, response["__type"].rpartition("#")[2]) == (400, "SerializationException")


def test_unknown_operation_is_refused(endpoint: str) -> None:
    status, response = post(endpoint, "NoSuchOperation", b"{}")
    assert (status, response["__type"].rpartition("#")[2]) == (400, "UnknownOperationException")


def test_unknown_request_members_are_ignored(endpoint: str, table: str) -> None:
    status, response = post(endpoint, "Scan", json.dumps({"TableName": table, "NoSuchMember": {"a": [1]}}).encode())
    assert (status, response["Count"]) == (200, 0)


def test_null_request_members_are_treated_as_absent(endpoint: str, table: str) -> None:
    request = {"TableName": table, "FilterExpression": None, "Limit": None, "ExclusiveStartKey": None}
    status, response = post(endpoint, "Scan", json.dumps(request).encode())
    assert (status, response) == (200, {"Items": [], "Count": 0, "ScannedCount": 0})
