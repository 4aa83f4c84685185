"""Callers with policies, and the catalog changes that tests of authorization need."""

from typing import Any

import orjson
from recorded_call import REGION, RecordedCall

from access.callers import ROOT, Caller, Principal
from access.policy import parse_policy
from access.recording import Recording
from dynamo.errors import DynamoError
from dynamo.streams.names import stream_arn, stream_label
from wire import catalog_pb2 as pb

Json = dict[str, Any]
ALICE = "arn:aws:iam::000000000000:user/alice"
TABLES = f"arn:aws:dynamodb:{REGION}:000000000000:table"
THINGS = f"{TABLES}/things"
LABEL = stream_label(1000)
STREAM = stream_arn(REGION, "things", LABEL)


def allow(action: object = "*", resource: object = "*", **conditions: Json) -> Json:
    """Write `ForAllValues_StringEquals` for `ForAllValues:StringEquals`."""
    statement = {"Effect": "Allow", "Action": action, "Resource": resource}
    operators = {name.replace("_", ":"): values for name, values in conditions.items()}
    return statement | {"Condition": operators} if operators else statement


def deny(action: object = "*", resource: object = "*", **conditions: Json) -> Json:
    return allow(action, resource, **conditions) | {"Effect": "Deny"}


def document(*statements: Json) -> Json:
    return {"Version": "2012-10-17", "Statement": list(statements)}


def resource_policy(*statements: Json) -> str:
    return orjson.dumps(document(*({"Principal": {"AWS": ALICE}} | statement for statement in statements))).decode()


def user(*statements: Json, name: str = "alice", **members: Any) -> Caller:
    policies = (parse_policy(document(*statements), "identity", "own"),) if statements else ()
    return Caller(Principal(ALICE.replace("alice", name), name, name, policies=policies), **members)


def send(bench: Any, caller: Caller, operation: str, request: Json) -> RecordedCall:
    """Run a call to completion, advancing time because catalog reads wait for a timer."""
    call = RecordedCall(operation, request, caller=caller)
    bench.operations.dispatch(call.target, call)
    for _ in range(3):
        bench.run()
        bench.pass_ms(50)
    return call


def is_denied(bench: Any, caller: Caller, operation: str, request: Json) -> bool:
    """Whether the request is denied. Also checks that a denied request sends only catalog reads to the nodes."""
    bench.served.clear()
    (response,) = send(bench, caller, operation, request).responses
    if isinstance(response, DynamoError) and operation == "ExecuteTransaction":
        assert response.code == "TransactionCanceledException", response.message
        assert "AccessDenied" in response.message
    elif isinstance(response, DynamoError):
        assert response.code == "AccessDeniedException", response.message
    elif (
        operation != "BatchExecuteStatement" or response["Responses"][0].get("Error", {}).get("Code") != "AccessDenied"
    ):
        return False
    assert all(operation.partition == 0 for operation in bench.served)
    return True


def auth_error(bench: Any, caller: Caller, operation: str, request: Json) -> str:
    """Authorize the request without running it. Returns the error message, or an empty string if it is allowed."""
    call = RecordedCall(operation, request, caller=caller)
    call.catalog_confirmed = True
    try:
        bench.authorizer.authorize(operation, call, request)
    except DynamoError as error:
        return error.message
    return ""


def recorded_needs(bench: Any, operation: str, request: Json) -> list[Json]:
    recording = Recording()
    assert not auth_error(bench, Caller(ROOT, recording=recording, is_checked=False), operation, request)
    return recording.to_json()["Needs"]


def change_table(bench: Any, *, key_arn: str = "", is_pushed: bool = True, **settings: Any) -> None:
    """Change the first table. Unless the change `is_pushed`, the router's copy does not have it."""
    table = bench.catalog.tables[0]
    table.settings_json = orjson.dumps(settings)
    if key_arn:
        table.key.arn = key_arn
    table.revision += 1
    bench.catalog.version += 1
    if is_pushed:
        bench.copy.replace(bench.catalog)


def stored_policy(*statements: Json) -> Json:
    return {"Policy": resource_policy(*statements), "RevisionId": "1"}


def add_stream(bench: Any, consumer: str = "") -> None:
    table = bench.catalog.tables[0]
    bench.catalog.streams.add(
        stream_id=7,
        table_id=table.table_id,
        table_name=table.name,
        region=REGION,
        partition_key=table.partition_key,
        created_at_ms=1000,
        state=pb.STREAM_ENABLED,
        consumer=consumer,
    )
    bench.catalog.version += 1
    bench.copy.replace(bench.catalog)
