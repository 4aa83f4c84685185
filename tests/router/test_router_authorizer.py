"""A denial applies on every path to an item, whatever the state of the router's caches and catalog copy."""

from collections.abc import Callable
from typing import Any

import pytest
from access_bench import (
    LABEL,
    STREAM,
    THINGS,
    Json,
    add_stream,
    allow,
    auth_error,
    change_table,
    deny,
    document,
    is_denied,
    resource_policy,
    send,
    stored_policy,
    user,
)
from recorded_call import RecordedCall
from refusals import refused

from access.callers import ROOT, UNRESTRICTED, Caller, Need, Principal
from access.policy import parse_policy
from router.access.authorizer import DECISIONS_PER_CALLER_MAX
from router.operations.actions import claim_token
from router.operations.call import ClientWrite
from router.operations.large import LargeCalls
from wire import catalog_pb2 as pb
from wire import data_pb2

pytestmark = pytest.mark.unit

OWN_KEYS = {"dynamodb:LeadingKeys": ["${aws:username}"]}
KMS_KEY = "arn:aws:kms:us-east-1:000000000000:key/mine"


def key(pk: str) -> Json:
    return {"pk": {"S": pk}}


def get(pk: str = "alice", **members: Any) -> Json:
    return {"TableName": "things", "Key": key(pk), **members}


def query(pk: str) -> Json:
    values = {":k": {"S": pk}}
    return {"TableName": "things", "KeyConditionExpression": "pk = :k", "ExpressionAttributeValues": values}


def select(pk: str) -> Json:
    return {"Statement": "SELECT * FROM things WHERE pk = ?", "Parameters": [{"S": pk}]}


PATHS: list[tuple[str, Callable[[str], Json]]] = [
    ("GetItem", get),
    ("GetItem", lambda pk: get(pk, TableName=THINGS, IndexName="ignored")),
    ("PutItem", lambda pk: {"TableName": "things", "Item": key(pk), "Key": key("alice")}),
    ("DeleteItem", get),
    ("Query", query),
    (
        "Query",
        lambda pk: {
            "TableName": "things",
            "KeyConditions": {"pk": {"ComparisonOperator": "EQ", "AttributeValueList": [{"S": pk}]}},
        },
    ),
    ("BatchGetItem", lambda pk: {"RequestItems": {"things": {"Keys": [key("alice2"), key(pk)]}}}),
    ("BatchWriteItem", lambda pk: {"RequestItems": {THINGS: [{"DeleteRequest": {"Key": key(pk)}}]}}),
    ("ExecuteStatement", select),
    ("ExecuteStatement", lambda pk: {"Statement": f"SELECT * FROM things WHERE pk = '{pk}' OR pk = 'zoe'"}),
    ("ExecuteStatement", lambda pk: {"Statement": f"DELETE FROM things WHERE pk = '{pk}'"}),
    ("BatchExecuteStatement", lambda pk: {"Statements": [select(pk)]}),
]
# The bench does not serve these.
TRANSACTIONS: list[tuple[str, Callable[[str], Json]]] = [
    ("UpdateItem", get),
    ("TransactGetItems", lambda pk: {"TransactItems": [{"Get": get("alice2")}, {"Get": get(pk)}]}),
    (
        "TransactWriteItems",
        lambda pk: {"TransactItems": [{"Delete": get("alice2")}, {"Update": get(pk, UpdateExpression="REMOVE a")}]},
    ),
    ("ExecuteTransaction", lambda pk: {"TransactStatements": [select("alice2"), select(pk)]}),
    (
        "ExecuteTransaction",
        lambda pk: {"TransactStatements": [{"Statement": f"EXISTS(SELECT * FROM things WHERE pk = '{pk}' AND a = 1)"}]},
    ),
]


@pytest.fixture
def bench(store_bench: Any) -> Any:
    store_bench.add_table("things", "pk S", store_bench.index("by_tag", pb.INDEX_GLOBAL, "tag S"))
    return store_bench


def replace_table(bench: Any, **settings: Any) -> None:
    """Delete the table and create another with the same name, without notifying the router."""
    table = bench.catalog.tables[0]
    table.table_id += 1000
    change_table(bench, is_pushed=False, **settings)


@pytest.mark.parametrize(("operation", "request_of"), PATHS + TRANSACTIONS)
def test_leading_keys_condition_limits_a_user_to_their_own_items(
    bench: Any, operation: str, request_of: Callable[[str], Json]
) -> None:
    caller = user(allow(ForAllValues_StringLike={"dynamodb:LeadingKeys": "${aws:username}*"}))
    if (operation, request_of) in PATHS:
        assert not is_denied(bench, caller, operation, request_of("alice"))
    else:
        assert not auth_error(bench, caller, operation, request_of("alice"))
    assert is_denied(bench, caller, operation, request_of("bob"))


@pytest.mark.parametrize(("operation", "request_of"), PATHS + TRANSACTIONS)
def test_resource_policy_deny_or_missing_kms_access_blocks_every_item_operation(
    bench: Any, operation: str, request_of: Callable[[str], Json]
) -> None:
    caller = user(allow("dynamodb:*"))
    assert not auth_error(bench, caller, operation, request_of("alice"))
    change_table(bench, ResourcePolicy=stored_policy(deny()))
    assert is_denied(bench, caller, operation, request_of("alice"))
    change_table(bench, key_arn=KMS_KEY)
    assert is_denied(bench, caller, operation, request_of("alice"))


def test_start_key_cannot_make_a_query_read_another_partition_key(bench: Any) -> None:
    bench.store("things", key("bob"))
    caller = user(allow(ForAllValues_StringEquals=OWN_KEYS))
    assert (
        send(bench, caller, "Query", query("alice") | {"ExclusiveStartKey": key("bob")}).error.code
        == "ValidationException"
    )


def test_malformed_key_is_refused_under_a_leading_keys_condition(bench: Any) -> None:
    request = get(Key={"other": {"S": "a"}})
    assert "does not match the schema" in auth_error(
        bench, user(allow(ForAllValues_StringEquals=OWN_KEYS)), "GetItem", request
    )
    assert "not authorized" in auth_error(
        bench, user(allow("dynamodb:Scan", Null=dict.fromkeys(OWN_KEYS, "true"))), "GetItem", request
    )


def test_return_values_policy_also_applies_when_a_condition_check_fails(bench: Any) -> None:
    caller = user(allow(StringEquals={"dynamodb:ReturnValues": ["NONE", "UPDATED_NEW"]}))
    leaking = {"ReturnValuesOnConditionCheckFailure": "ALL_OLD"}
    assert not auth_error(bench, caller, "UpdateItem", get(ReturnValues="UPDATED_NEW"))
    assert is_denied(bench, caller, "UpdateItem", get(ReturnValues="UPDATED_NEW", **leaking))
    assert is_denied(bench, caller, "TransactWriteItems", {"TransactItems": [{"Delete": get(**leaking)}]})
    statement = {"Statement": "DELETE FROM things WHERE pk = 'a'"}
    assert not is_denied(bench, caller, "ExecuteStatement", statement)
    assert is_denied(bench, caller, "BatchExecuteStatement", {"Statements": [statement | leaking]})
    assert is_denied(bench, caller, "ExecuteStatement", {"Statement": f"{statement['Statement']} RETURNING ALL OLD *"})


def test_batch_execute_statement_runs_allowed_statements_and_denies_the_rest(bench: Any) -> None:
    bench.store("things", key("alice"))
    request = {"Statements": [select("bob"), select("alice")]}
    call = send(bench, user(allow(ForAllValues_StringEquals=OWN_KEYS)), "BatchExecuteStatement", request)
    first, second = call.response["Responses"]
    assert (first["Error"]["Code"], second["Item"]) == ("AccessDenied", key("alice"))


def test_denial_does_not_reveal_whether_the_table_exists(bench: Any) -> None:
    existing, missing = (send(bench, user(), "GetItem", get(TableName=name)).error for name in ("things", "absent"))
    assert existing == (
        "AccessDeniedException",
        "User: arn:aws:iam::000000000000:user/alice is not authorized to perform: dynamodb:GetItem on resource: "
        f"{THINGS} because no identity-based policy allows the dynamodb:GetItem action",
    )
    assert missing == (existing.code, existing.message.replace("things", "absent"))


def test_index_is_authorized_by_index_arn_with_the_table_policy_and_tags(bench: Any) -> None:
    scan = {"TableName": "things", "IndexName": "by_tag"}
    on_table = user(allow(resource=THINGS))
    assert not is_denied(bench, on_table, "Scan", {"TableName": "things"})
    assert is_denied(bench, on_table, "Scan", scan)
    change_table(bench, ResourcePolicy=stored_policy(allow("dynamodb:Scan", f"{THINGS}/index/*")))
    assert not is_denied(bench, user(), "Scan", scan)
    by_tag = user(allow(StringEquals={"aws:ResourceTag/team": "red"}))
    for team in ("red", "blue"):
        change_table(bench, Tags=[{"Key": "Team", "Value": team}])
        assert is_denied(bench, by_tag, "Scan", scan) == (team == "blue")


def test_stream_uses_its_own_resource_policy_instead_of_the_table_policy(bench: Any) -> None:
    add_stream(bench)
    read = {"ShardIterator": f"{STREAM}|1|forged"}
    change_table(bench, ResourcePolicy=stored_policy(allow()))
    assert is_denied(bench, user(), "GetRecords", read)
    change_table(bench, StreamSettings={LABEL: {"ResourcePolicy": stored_policy(deny("dynamodb:GetRecords"))}})
    assert is_denied(bench, user(allow()), "GetRecords", read)
    with refused(message_part="explicit deny in a resource-based policy"):
        bench.authorizer.require(user(allow()), [Need("dynamodb:GetRecords", STREAM)])


def test_describe_stream_hides_the_internal_stream_that_feeds_kinesis(bench: Any) -> None:
    add_stream(bench, consumer="kinesis arn")
    assert send(bench, user(allow()), "DescribeStream", {"StreamArn": STREAM}).error.code == "ResourceNotFoundException"


def test_unparsable_policy_denies_all_access_but_root_can_delete_it(bench: Any) -> None:
    change_table(bench, ResourcePolicy=stored_policy(allow(NoSuchOperator={"a": "b"})))
    assert is_denied(bench, Caller(ROOT), "GetItem", get())
    assert auth_error(bench, user(allow()), "DeleteResourcePolicy", {"ResourceArn": THINGS})
    assert not auth_error(bench, Caller(ROOT), "DeleteResourcePolicy", {"ResourceArn": THINGS})


def test_resource_policy_is_refused_if_invalid_or_if_it_would_lock_out_the_caller(bench: Any) -> None:
    def put(*statements: Json, **members: Any) -> str:
        request = {"ResourceArn": THINGS, "Policy": resource_policy(*statements), **members}
        return auth_error(bench, user(allow()), "PutResourcePolicy", request)

    invalid = allow(NoSuchOperator={"a": "b"})
    assert "Invalid policy document" in put(invalid)
    creation = {"TableName": "new", "ResourcePolicy": resource_policy(invalid)}
    assert "Invalid policy document" in auth_error(bench, user(allow()), "CreateTable", creation)
    assert not put(deny("dynamodb:GetItem"))
    assert "will not allow you to update the resource policy" in put(deny())
    assert not put(deny(), ConfirmRemoveSelfResourceAccess=True)


def test_tags_of_a_request_are_condition_keys(bench: Any) -> None:
    caller = user(
        allow(StringEqualsIfExists={"aws:RequestTag/team": "red"}, ForAllValues_StringEquals={"aws:TagKeys": "team"})
    )

    def tag(name: str, value: str) -> str:
        return auth_error(
            bench, caller, "TagResource", {"ResourceArn": THINGS, "Tags": [{"Key": name, "Value": value}]}
        )

    assert [bool(tag("team", "red")), bool(tag("team", "blue")), bool(tag("cost", "red"))] == [False, True, True]
    assert auth_error(bench, caller, "UntagResource", {"ResourceArn": THINGS, "TagKeys": ["cost"]})


def test_authorization_is_not_cached_if_the_policy_has_a_time_condition(bench: Any) -> None:
    before_s = str(bench.clock.wall_ms() // 1000 + 10)
    for condition in (
        {"NumericLessThan": {"aws:EpochTime": before_s}},
        {"DateLessThan": {"aws:CurrentTime": before_s}},
    ):
        caller = user(allow(**condition))
        bench.clock.now_s = 1000
        assert not is_denied(bench, caller, "GetItem", get())
        bench.clock.now_s = 1011
        assert is_denied(bench, caller, "GetItem", get())


def test_cached_authorization_is_not_reused_for_another_region(bench: Any) -> None:
    caller = user(allow(StringEquals={"aws:RequestedRegion": "us-east-1"}))
    assert not is_denied(bench, caller, "GetItem", get(TableName=THINGS))
    call = RecordedCall("GetItem", get(TableName=THINGS), region="eu-west-1", caller=caller)
    bench.operations.dispatch(call.target, call)
    bench.run()
    assert call.error.code == "AccessDeniedException"


def test_authorization_cache_size_is_bounded_per_caller(bench: Any) -> None:
    caller = user(allow())
    for number in range(DECISIONS_PER_CALLER_MAX):
        assert not auth_error(bench, caller, "Scan", {"TableName": "things", "IndexName": f"index{number}"})
    assert 0 < len(caller.decisions) <= DECISIONS_PER_CALLER_MAX


def test_vpc_endpoint_policy_does_not_block_kms_calls_made_by_dynamodb(bench: Any) -> None:
    change_table(bench, key_arn=KMS_KEY)
    assert "KMS key access denied error" in auth_error(bench, user(allow("dynamodb:*")), "GetItem", get())
    endpoint = parse_policy(document(allow("dynamodb:*") | {"Principal": "*"}), "endpoint", "link")
    via = allow("kms:Decrypt", KMS_KEY, StringEquals={"kms:ViaService": "dynamodb.us-east-1.amazonaws.com"})
    assert not is_denied(bench, user(allow("dynamodb:*"), via, endpoint_policy=endpoint), "GetItem", get())


@pytest.mark.parametrize(("operation", "request_of"), PATHS + TRANSACTIONS)
def test_authorization_applies_to_a_table_not_yet_in_the_cached_catalog(
    store_bench: Any, operation: str, request_of: Callable[[str], Json]
) -> None:
    table = store_bench.catalog.tables.add(table_id=100, name="things", region="us-east-1", state=pb.TABLE_ACTIVE)
    table.partition_key.CopyFrom(pb.KeyAttribute(name="pk", type=pb.KEY_S))
    change_table(store_bench, is_pushed=False)
    assert is_denied(store_bench, user(allow(ForAllValues_StringEquals=OWN_KEYS)), operation, request_of("bob"))


def test_catalog_is_refreshed_before_denying_a_request_or_changing_a_policy(bench: Any) -> None:
    change_table(bench, is_pushed=False, ResourcePolicy=stored_policy(allow("dynamodb:GetItem")))
    assert not is_denied(bench, user(), "GetItem", get())
    change_table(bench, is_pushed=False, ResourcePolicy=stored_policy(deny()))
    assert is_denied(bench, user(allow()), "DeleteResourcePolicy", {"ResourceArn": THINGS})


@pytest.mark.parametrize(
    ("operation", "given"),
    [("GetItem", get()), ("ExecuteStatement", select("a")), ("BatchExecuteStatement", {"Statements": [select("a")]})],
)
def test_retry_is_authorized_again_if_the_table_was_recreated(bench: Any, operation: str, given: Json) -> None:
    call = RecordedCall(operation, given, caller=user(allow()))
    bench.operations.dispatch(call.target, call)
    replace_table(bench, ResourcePolicy=stored_policy(deny()))
    bench.submitted.pop().complete(data_pb2.Result(status=data_pb2.TABLE_GONE))
    bench.run()
    assert [served.kind for served in bench.served] == [data_pb2.CATALOG_READ]
    assert "explicit deny" in str(call.responses)


class InlineThread:
    """An Offload that runs its work at once."""

    is_current_thread = False

    def run(self, work: Callable[[], object], ended: Callable[[object], None], may_refuse: bool = True) -> bool:
        self.is_current_thread = True
        result = work()
        self.is_current_thread = False
        ended(result)
        return True


class RacingCall(RecordedCall):
    """Calls `race` when the operation, which has been authorized, is about to submit its write."""

    race: Callable[[], None]

    @property
    def client_write(self) -> None:
        self.race()

    @client_write.setter
    def client_write(self, _value: None) -> None:
        pass


def test_policy_change_during_parsing_of_a_large_request_is_enforced(bench: Any) -> None:
    thread: Any = InlineThread()
    bench.operations.read_in_threads(LargeCalls(InlineThread(), thread))  # type: ignore[arg-type]
    request = {"TableName": "things", "Item": key("bob") | {"list": {"L": [{"N": "1"}] * 20_000}}}
    assert is_denied(bench, user(allow(ForAllValues_StringEquals=OWN_KEYS)), "PutItem", request)

    def race() -> None:
        assert thread.is_current_thread
        change_table(bench, ResourcePolicy=stored_policy(deny()))

    call = RacingCall("PutItem", request, caller=user(allow()))
    call.race = race
    bench.operations.dispatch(call.target, call)
    bench.run()
    assert call.error.code == "AccessDeniedException"
    assert all(served.partition == 0 for served in bench.served)


def session(name: str) -> Caller:
    policies, role = user(allow()).principal.policies, "arn:aws:iam::000000000000:role/app"
    return Caller(Principal(f"{role}/{name}", name, role_arn=role, policies=policies))


def test_request_ids_and_idempotency_tokens_are_scoped_to_the_user_or_role(bench: Any) -> None:
    def ids(caller: Caller, pk: str = "a") -> tuple[bytes, bytes]:
        call: Any = RecordedCall("DeleteItem", get(pk), caller=caller)
        call.client_write = ClientWrite(bytes(16), 1, is_repeat=False)
        bench.operations.dispatch(call.target, call)
        token = claim_token(call, {"ClientRequestToken": "token"}, [])
        assert token is not None
        return bench.submitted.pop().request_id, token.key

    assert ids(UNRESTRICTED)[0] == bytes(16)
    assert ids(session("one")) == ids(session("two"))
    assert ids(session("one"))[0] != ids(session("one"), "b")[0]
    found = [name for caller in (user(allow()), user(allow(), name="bob"), session("one")) for name in ids(caller)]
    assert len(set(found)) == 6
    assert {len(name) for name in found} == {16}


def test_malformed_statement_stops_a_transaction_before_anything_runs(bench: Any) -> None:
    request = {"TransactStatements": [{"Statement": "nonsense"}, select("a")]}
    assert "TransactStatements[0]" in send(bench, user(), "ExecuteTransaction", request).error.message
    assert not bench.served
    request["TransactStatements"].reverse()
    assert is_denied(bench, user(), "ExecuteTransaction", request)


def test_cached_authorization_does_not_bypass_policy_conditions_on_attributes(bench: Any) -> None:
    def put(key: str, **more: Json) -> Json:
        return {"TableName": "things", "Item": {"pk": {"S": key}, **more}}

    caller = user(allow(ForAllValues_StringEquals=OWN_KEYS))
    assert not auth_error(bench, caller, "PutItem", put("alice"))
    assert any(isinstance(key, tuple) and key[-1] == "alice" for key in caller.decisions)
    assert auth_error(bench, caller, "PutItem", put("bob"))
    change_table(bench, ResourcePolicy=stored_policy(deny(ForAnyValue_StringEquals={"dynamodb:Attributes": "admin"})))
    assert not auth_error(bench, caller, "PutItem", put("alice"))
    assert auth_error(bench, caller, "PutItem", put("alice", admin={"BOOL": True}))
