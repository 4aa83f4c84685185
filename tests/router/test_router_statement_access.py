"""PartiQL statements are authorized read by read, and each operation reports a denial in its own way."""

from typing import Any

import pytest
from access_bench import Json, allow, auth_error, change_table, deny, is_denied, send, stored_policy, user
from recorded_call import RecordedCall

from access.callers import ROOT, Caller
from access.recording import Recording
from dynamo.partiql import Position, bind, encode_token, parse_statement
from router.operations.statements.preparation import CURRENT_READ
from wire import catalog_pb2 as pb
from wire import data_pb2

pytestmark = pytest.mark.unit

MINE = {"dynamodb:LeadingKeys": ["a", "c"]}
TENANTS = [
    [allow(ForAnyValue_StringEquals=MINE)],
    [allow(ForAllValues_StringEquals=MINE)],
    [allow(), deny(ForAllValues_StringNotEquals=MINE)],
    # No single statement allows both keys.
    [allow(ForAllValues_StringEquals={"dynamodb:LeadingKeys": key}) for key in "ac"],
]


def item(pk: str) -> Json:
    return {"pk": {"S": pk}, "sk": {"S": "x"}, "tag": {"S": pk}}


def select(pk: str) -> Json:
    return {"Statement": "SELECT * FROM things WHERE pk = ? AND sk = 'x'", "Parameters": [{"S": pk}]}


@pytest.fixture
def bench(store_bench: Any) -> Any:
    store_bench.add_table("things", "pk S sk S", store_bench.index("by_tag", pb.INDEX_GLOBAL, "tag S"))
    for pk in "abc":
        store_bench.store("things", item(pk))
    return store_bench


def pages(bench: Any, caller: Caller, request: Json) -> list[str]:
    """The partition keys of each page, and then the code of the error, if one ends the statement."""
    call = send(bench, caller, "ExecuteStatement", request)
    if not isinstance(call.responses[0], dict):
        return [call.error.code]
    page, token = "".join(row["pk"]["S"] for row in call.response["Items"]), call.response.get("NextToken")
    return [page, *(pages(bench, caller, request | {"NextToken": token}) if token else ())]


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("things WHERE pk IN ['a', 'c']", ["ac"]),
        ("things WHERE pk IN ['a', 'b', 'c']", ["a", "AccessDeniedException"]),
        ("things WHERE pk IN ['b', 'c']", ["AccessDeniedException"]),
        ("things WHERE pk = 'a' OR pk = 'b'", ["a", "AccessDeniedException"]),
        ("things WHERE pk IN ['a', 'b'] AND sk = 'x'", ["a", "AccessDeniedException"]),
        ("things WHERE pk IN ['a', 'b'] AND sk = 'absent'", ["", "AccessDeniedException"]),
        ("things WHERE pk IN ['a', 'b', 'c'] ORDER BY pk DESC", ["c", "AccessDeniedException"]),
        ("things.by_tag WHERE tag IN ['a', 'b']", ["a", "AccessDeniedException"]),
    ],
)
def test_select_returns_items_up_to_the_first_denied_key_and_then_access_denied(
    bench: Any, source: str, expected: list[str]
) -> None:
    for statements in TENANTS:
        assert pages(bench, user(*statements), {"Statement": f"SELECT * FROM {source}"}) == expected


def test_paginated_select_is_denied_only_when_it_reaches_a_forbidden_partition_key(bench: Any) -> None:
    request = {"Statement": "SELECT * FROM things WHERE pk IN ['a', 'c', 'd'] AND sk = 'x'", "Limit": 1}
    assert pages(bench, user(*TENANTS[0]), request) == ["a", "c", "AccessDeniedException"]


@pytest.mark.parametrize(
    ("source", "position", "expected"),
    [
        ("things WHERE pk IN ['a', 'b']", Position(1, None), "AccessDeniedException"),
        ("things WHERE pk IN ['b', 'c']", Position(1, None), "c"),
        ("things WHERE pk IN ['a', 'b']", Position(2, None), "AccessDeniedException"),
        ("things WHERE pk IN ['a', 'b']", Position(0, {"pk": {"S": "b"}, "sk": {"S": "a"}}), "ValidationException"),
        ("things.by_tag WHERE tag IN ['a', 'b']", Position(0, item("b") | {"sk": {"S": "a"}}), "ValidationException"),
    ],
)
def test_edited_next_token_does_not_bypass_a_denial(bench: Any, source: str, position: Position, expected: str) -> None:
    statement = parse_statement(f"SELECT * FROM {source}")
    request = {"Statement": statement.text, "NextToken": encode_token(statement, bind(statement, []), position)}
    assert pages(bench, user(*TENANTS[0]), request) == [expected]


def test_client_cannot_bypass_a_denial_by_sending_an_internal_request_field(bench: Any) -> None:
    read = {"operation": "GetItem", "request": {"Key": item("a")}}
    assert pages(bench, user(*TENANTS[0]), select("b") | {CURRENT_READ: read}) == ["AccessDeniedException"]


def test_select_is_authorized_again_if_the_table_is_recreated_mid_request(bench: Any) -> None:
    call = RecordedCall("ExecuteStatement", {"Statement": "SELECT * FROM things WHERE tag = 'a'"}, caller=user(allow()))
    bench.operations.dispatch(call.target, call)
    table = bench.catalog.tables[0]
    table.table_id, table.partition_key.name = 1000, "tag"
    no_scans = stored_policy(deny(Bool={"dynamodb:FullTableScan": "true"}))
    change_table(bench, is_pushed=False, ResourcePolicy=no_scans)
    while bench.submitted and bench.submitted[0].kind != data_pb2.CATALOG_READ:
        bench.submitted.pop(0).complete(data_pb2.Result(status=data_pb2.TABLE_GONE))
    bench.run()
    assert call.error.code == "AccessDeniedException"


def test_select_needs_a_separate_permission_for_each_partition_key(bench: Any) -> None:
    recording = Recording()
    caller = Caller(ROOT, recording=recording, is_checked=False)
    assert pages(bench, caller, {"Statement": "SELECT * FROM things WHERE pk IN ['a', 'b']"}) == ["ab"]
    assert [need["Context"]["dynamodb:leadingkeys"] for need in recording.to_json()["Needs"]] == [("a",), ("b",)]


@pytest.mark.parametrize(
    ("statements", "is_mixed_batch_denied"), [(TENANTS[0], False), (TENANTS[1], True), (TENANTS[2], False)]
)
def test_leading_keys_condition_is_evaluated_once_over_all_keys_of_a_batch(
    bench: Any, statements: Any, is_mixed_batch_denied: bool
) -> None:
    caller = user(*statements)
    keys = [{"pk": {"S": pk}, "sk": {"S": "x"}} for pk in "abc"]
    for operation, request in (
        ("BatchGetItem", {"RequestItems": {"things": {"Keys": keys}}}),
        ("BatchWriteItem", {"RequestItems": {"things": [{"DeleteRequest": {"Key": key}} for key in keys]}}),
    ):
        assert bool(auth_error(bench, caller, operation, request)) == is_mixed_batch_denied
    gets = [{"Get": {"TableName": "things", "Key": key}} for key in keys]
    assert is_denied(bench, caller, "TransactGetItems", {"TransactItems": gets})
    assert not is_denied(bench, caller, "BatchGetItem", {"RequestItems": {"things": {"Keys": keys[::2]}}})
    both = {"Statement": "SELECT * FROM things WHERE pk IN ['a', 'b'] AND sk = 'x'"}
    (response,) = send(bench, caller, "BatchExecuteStatement", {"Statements": [both]}).response["Responses"]
    assert response["Error"]["Code"] == "ValidationError"
    assert send(bench, caller, "ExecuteTransaction", {"TransactStatements": [both]}).error.code == "ValidationException"


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ({"StringEquals": {"dynamodb:EnclosingOperation": "BatchExecuteStatement"}}, [False, True, False]),
        ({"StringEquals": {"dynamodb:EnclosingOperation": "ExecuteTransaction"}}, [False, False, True]),
        ({"Null": {"dynamodb:EnclosingOperation": "true"}}, [True, False, False]),
        ({"Null": {"dynamodb:FullTableScan": "true"}}, [False, True, True]),
    ],
)
def test_iam_conditions_can_distinguish_single_batch_and_transactional_statements(
    bench: Any, condition: Json, expected: list[bool]
) -> None:
    caller = user(allow(), deny(**condition))
    requests = {
        "ExecuteStatement": select("a"),
        "BatchExecuteStatement": {"Statements": [select("a")]},
        "ExecuteTransaction": {"TransactStatements": [select("a")]},
    }
    calls = [RecordedCall(operation, request, caller=caller) for operation, request in requests.items()]
    for call in calls:
        call.catalog_confirmed = True
        bench.operations.dispatch(call.target, call)
    # An allowed statement is still waiting for its partition.
    assert [bool(call.responses) for call in calls] == expected
    assert all("AccessDenied" in repr(response) for call in calls for response in call.responses)


def test_partiql_transaction_is_cancelled_if_any_statement_is_denied(bench: Any) -> None:
    statements = [{"Statement": f"DELETE FROM things WHERE pk = '{pk}' AND sk = 'x'"} for pk in "abcd"]
    error = send(bench, user(*TENANTS[0]), "ExecuteTransaction", {"TransactStatements": statements}).exception
    assert error.code == "TransactionCanceledException"
    assert error.message.endswith("[None, AccessDenied, None, AccessDenied]")
    assert error.members["CancellationReasons"].count(b"not authorized to perform: dynamodb:PartiQLDelete") == 2
    assert all(served.partition == 0 for served in bench.served)


@pytest.mark.parametrize(
    ("statement", "attributes"),
    [
        ("SELECT pk FROM things WHERE pk = 'a'", ["pk", "sk"]),
        ("SELECT v FROM things", ["pk", "sk", "v"]),
        ("SELECT * FROM things", ["pk", "sk"]),
        ("SELECT v FROM things.by_tag", ["pk", "sk", "tag", "v"]),
    ],
)
def test_select_also_needs_permission_to_read_the_key_attributes(
    bench: Any, statement: str, attributes: list[str]
) -> None:
    def is_denied_with(names: list[str]) -> bool:
        caller = user(allow(ForAllValues_StringEquals={"dynamodb:Attributes": names}))
        return is_denied(bench, caller, "ExecuteStatement", {"Statement": statement})

    assert not is_denied_with(attributes)
    assert all(is_denied_with([name for name in attributes if name != missing]) for missing in attributes)


@pytest.mark.parametrize("is_parameter", [False, True], ids=["literal", "parameter"])
@pytest.mark.parametrize(
    "text",
    [
        "SELECT * FROM numbered WHERE pk = ?",
        "SELECT * FROM numbered WHERE score = 10 AND (? = pk OR pk = 11)",
        "SELECT * FROM numbered.by_score WHERE pk = 10 AND score IN [?]",
        "INSERT INTO numbered VALUE {'score': 10, 'pk': ?}",
        "UPDATE numbered SET score = 10 WHERE pk = ?",
        "DELETE FROM numbered WHERE pk = ? AND (pk = 10 OR score = 10)",
    ],
)
def test_leading_keys_condition_compares_numeric_keys_as_text(bench: Any, text: str, is_parameter: bool) -> None:
    bench.add_table("numbered", "pk N", bench.index("by_score", pb.INDEX_GLOBAL, "score N"))
    request = {"Statement": text, "Parameters": [{"N": "10.0"}]}
    if not is_parameter:
        request = {"Statement": text.replace("?", "10.0")}
    for allowed, expected in (("10.0", False), ("10", True)):
        caller = user(allow(ForAnyValue_StringEquals={"dynamodb:LeadingKeys": [allowed, "11"]}))
        assert bool(auth_error(bench, caller, "ExecuteStatement", request)) is expected
        assert bool(auth_error(bench, caller, "ExecuteTransaction", {"TransactStatements": [request]})) is expected


def test_leading_keys_condition_matches_numbers_in_a_select_as_written(bench: Any) -> None:
    bench.add_table("numbered", "pk N")
    caller = user(allow(ForAnyValue_StringEquals={"dynamodb:LeadingKeys": ["9", "10.0"]}))
    request = {"Statement": "SELECT * FROM numbered WHERE pk IN [9, ?]", "Parameters": [{"N": "10.0"}]}
    assert pages(bench, caller, request) == [""]
    single = request | {"Statement": "SELECT * FROM numbered WHERE pk = ?"}
    assert not is_denied(bench, caller, "BatchExecuteStatement", {"Statements": [single]})
    assert is_denied(bench, caller, "GetItem", {"TableName": "numbered", "Key": {"pk": {"N": "10.0"}}})


@pytest.mark.parametrize("written", ["10", "10.0", "1e1", "+010.", ".1E+2", "1e00001"])
def test_numeric_deny_on_leading_keys_matches_every_notation_of_the_number(bench: Any, written: str) -> None:
    bench.add_table("numbered", "pk N")
    caller = user(allow(), deny(ForAnyValue_NumericEquals={"dynamodb:LeadingKeys": "10"}))
    request = {"Statement": "SELECT * FROM numbered WHERE pk IN [9, ?]", "Parameters": [{"N": written}]}
    assert pages(bench, caller, request) == ["", "AccessDeniedException"]


@pytest.mark.parametrize(("pattern", "written"), [("*2", "777700e-2"), ("420*", "420E-1")])
def test_number_in_exponent_notation_cannot_bypass_a_leading_keys_condition(
    bench: Any, pattern: str, written: str
) -> None:
    bench.add_table("numbered", "pk N")
    caller = user(allow(ForAllValues_StringLike={"dynamodb:LeadingKeys": pattern}))
    for number, expected in (("4202", False), (written, True)):
        request = {"Statement": "DELETE FROM numbered WHERE pk = ?", "Parameters": [{"N": number}]}
        assert bool(auth_error(bench, caller, "ExecuteStatement", request)) is expected
