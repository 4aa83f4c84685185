"""Operations against a recording port: what each request sends to the nodes, and how results become responses."""

import random
from typing import Any

import orjson
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from property_tests import examples
from recorded_call import REGION, RecordedCall
from table_builder import table_definition

from dynamo.errors import DynamoError
from dynamo.records import encode_record, record_json
from router.capacity.gate import Gate
from router.capacity.meter import Meter
from router.operations.admission import Admission
from router.operations.call import Services, WriteIds
from router.operations.registry import Operations
from router.operations.table_counts import TableCounts
from router.routing.catalog_copy import CatalogCopy
from router.routing.catalog_reader import CatalogReader
from router.routing.pending import Failure, Pending
from router.transactions.reading import TransactionReader
from router.transactions.writing import TransactionWriter
from runtime.clock import ManualClock
from runtime.memory import MemoryBudget
from server.features import OPERATIONS
from topology.base.ring import initial_boundaries
from topology.settings.capacity import CapacitySettings
from wire import catalog_pb2, data_pb2
from wire.levels import LEVEL

pytestmark = pytest.mark.unit

KEY = {"pk": {"S": "a"}, "sk": {"N": "1"}}


class Bench:
    """A router's operations with a fixed catalog and a port that records the submitted operations."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.copy = CatalogCopy()
        self.submitted: list[Pending] = []
        self.timers: list = []
        self.operations = self.new_operations()
        self.catalog = catalog_pb2.Catalog(version=1, level=LEVEL)
        self.catalog.partitions.add(id=0, first_hash=bytes(16), replicas=["n1"])
        for number, boundary in enumerate(initial_boundaries(4), start=1):
            self.catalog.partitions.add(id=number, first_hash=boundary, replicas=["n1"])
        self.add_table("things", table_id=7)
        self.copy.replace(self.catalog)

    def new_operations(self) -> Operations:
        """Build the operations over the current `copy`."""
        admission = Admission(MemoryBudget(1 << 30), lambda: 0.0, self.call_later)
        return Operations(OPERATIONS, CatalogReader(self, self.copy), self._services_of, admission)

    def _services_of(self, operations: Operations) -> Services:
        return Services(
            port=self,
            capacity=Gate(self, self.copy, Meter(self.copy, CapacitySettings(), random.Random(1).random)),
            copy=self.copy,
            clock=self.clock,
            # With an empty catalog copy, no items are counted.
            table_counts=TableCounts(self, CatalogCopy(), self.clock),
            write_ids=WriteIds(b"process!"),
            new_uuid=lambda: "new-uuid",
            table_activation_ms=2000,
            tables_max=2500,
            retry=operations.retry,
            run_guarded=operations.run_guarded,
            run_native=operations.run_native,
            write_together=TransactionWriter(self, random.Random(1).randbytes, self.locate).write,
            read_together=TransactionReader(self, random.Random(1).randbytes, self.locate).read,
        )

    def add_table(
        self, name: str, table_id: int, state: int = catalog_pb2.TABLE_ACTIVE, **table_settings: object
    ) -> None:
        self.catalog.tables.add(
            table_id=table_id,
            name=name,
            region=REGION,
            state=state,
            partition_key=catalog_pb2.KeyAttribute(name="pk", type=catalog_pb2.KEY_S),
            sort_key=catalog_pb2.KeyAttribute(name="sk", type=catalog_pb2.KEY_N),
            created_at_ms=1_700_000_000_500,
            uuid=f"uuid-{table_id}",
            settings_json=orjson.dumps(table_settings),
        )

    def bump_version(self) -> catalog_pb2.Catalog:
        self.catalog.version += 1
        return self.catalog

    def submit(self, pending: Pending) -> None:
        self.submitted.append(pending)

    cluster_time = 1 << 16

    def locate(self, ring_hash: bytes) -> int:
        assert self.copy.partition_map is not None
        return self.copy.partition_map.locate(ring_hash)

    def new_deadline_s(self) -> float:
        return self.clock.monotonic() + 3

    def call_later(self, delay_ms: int, callback: object) -> None:
        self.timers.append(callback)

    def catalog_received(self, catalog: catalog_pb2.Catalog) -> bool:
        self.copy.replace(catalog)
        return True

    def call(self, target: str, body: object, region: str = REGION) -> RecordedCall:
        call = RecordedCall(target, body, region)
        self.operations.dispatch(call.target, call)
        return call

    @property
    def operation(self) -> data_pb2.Operation:
        (pending,) = self.submitted
        frame = data_pb2.RouterFrame()
        pending.write_to(frame.operations.add)
        return frame.operations[0]

    def complete(self, status: int = data_pb2.OK, **fields: Any) -> None:
        self.submitted.pop().complete(data_pb2.Result(status=status, **fields))

    def complete_catalog_read(self) -> None:
        assert self.submitted[-1].kind == data_pb2.CATALOG_READ
        self.complete(item=self.catalog.SerializeToString())


@pytest.fixture
def bench() -> Bench:
    return Bench()


def request(operation: str, **members: object) -> dict[str, object]:
    item = {**KEY, "v": {"N": "1.50"}}
    base: dict[str, object] = {"TableName": "things"}
    base |= {"Item": item} if operation == "PutItem" else {"Key": KEY}
    return base | members


VALUES = {":v": {"N": "01"}}
ITEM_OPERATIONS = ("PutItem", "GetItem", "UpdateItem", "DeleteItem")
WRITES = ("PutItem", "UpdateItem", "DeleteItem")
KINDS = {
    "PutItem": data_pb2.PUT,
    "GetItem": data_pb2.GET_EVENTUAL,
    "UpdateItem": data_pb2.UPDATE,
    "DeleteItem": data_pb2.DELETE,
}


@pytest.mark.parametrize("name", ITEM_OPERATIONS)
def test_item_request_is_sent_with_its_table_id_partition_and_key(bench: Bench, name: str) -> None:
    bench.call(name, request(name))
    operation = bench.operation
    table = bench.copy.tables.find(REGION, "things")
    assert operation.kind == KINDS[name]
    assert operation.table_id == 7
    assert operation.key == table.key_schema.item_key_of_key(dict(KEY))
    assert operation.partition == bench.copy.partition_map.locate(operation.key[:16])
    assert operation.flags == (data_pb2.MEASURE if name == "DeleteItem" else 0)
    assert operation.expressions == b""
    assert len(operation.request_id) == (0 if name == "GetItem" else 16)


def test_put_stores_the_canonical_item(bench: Bench) -> None:
    bench.call("PutItem", request("PutItem"))
    assert orjson.loads(record_json(bench.operation.item)) == {**KEY, "v": {"N": "1.5"}}


def test_update_item_sends_the_normalized_key_attributes_to_the_node(bench: Bench) -> None:
    bench.call("UpdateItem", request("UpdateItem", Key={"pk": {"S": "a"}, "sk": {"N": "1.0"}}))
    assert orjson.loads(bench.operation.item) == KEY


def test_writes_have_distinct_request_ids(bench: Bench) -> None:
    for _ in range(3):
        bench.call("PutItem", request("PutItem"))
    assert len({pending.request_id for pending in bench.submitted}) == 3


def test_consistent_get_is_sent_as_a_strong_read(bench: Bench) -> None:
    bench.call("GetItem", request("GetItem", ConsistentRead=True))
    assert bench.operation.kind == data_pb2.GET_STRONG


@pytest.mark.parametrize(
    ("name", "members", "expected"),
    [
        ("PutItem", {"ConditionExpression": "attribute_not_exists(pk)"}, {"condition": "attribute_not_exists(pk)"}),
        (
            "DeleteItem",
            {"ConditionExpression": "#a = :v", "ExpressionAttributeNames": {"#a": "b"}},
            {"condition": "#a = :v", "names": {"#a": "b"}, "values": {":v": {"N": "1"}}},
        ),
        (
            "UpdateItem",
            {"UpdateExpression": "SET a = :v", "ConditionExpression": "attribute_exists(pk)"},
            {"condition": "attribute_exists(pk)", "update": "SET a = :v", "values": {":v": {"N": "1"}}},
        ),
        ("UpdateItem", {"UpdateExpression": "REMOVE a"}, {"update": "REMOVE a"}),
    ],
)
def test_expressions_are_sent_to_the_leader_with_normalized_attribute_values(
    bench: Bench, name: str, members: dict[str, object], expected: dict[str, object]
) -> None:
    if "values" in expected:
        members = {**members, "ExpressionAttributeValues": VALUES}
    bench.call(name, request(name, **members))
    assert orjson.loads(bench.operation.expressions) == expected


@pytest.mark.parametrize(
    ("name", "members", "flags"),
    [
        ("PutItem", {"ReturnValues": "ALL_OLD"}, data_pb2.RETURN_OLD),
        ("PutItem", {"ReturnValues": "NONE"}, 0),
        ("DeleteItem", {"ReturnValues": "ALL_OLD"}, data_pb2.RETURN_OLD | data_pb2.MEASURE),
        ("UpdateItem", {"ReturnValues": "ALL_OLD"}, data_pb2.RETURN_OLD),
        ("UpdateItem", {"ReturnValues": "ALL_NEW"}, data_pb2.RETURN_ALL_NEW),
        ("UpdateItem", {"ReturnValues": "UPDATED_OLD"}, data_pb2.RETURN_UPDATED_OLD),
        ("UpdateItem", {"ReturnValues": "UPDATED_NEW"}, data_pb2.RETURN_UPDATED_NEW),
        ("PutItem", {"ReturnConsumedCapacity": "TOTAL"}, data_pb2.RETURN_SIZES),
        ("PutItem", {"ReturnConsumedCapacity": "NONE"}, 0),
        ("PutItem", {"ReturnItemCollectionMetrics": "SIZE"}, 0),
        (
            "PutItem",
            {"ConditionExpression": "attribute_exists(pk)", "ReturnValuesOnConditionCheckFailure": "ALL_OLD"},
            data_pb2.RETURN_OLD_ON_CONDITION_FAILURE,
        ),
        ("PutItem", {"ReturnValuesOnConditionCheckFailure": "ALL_OLD"}, 0),
    ],
)
def test_return_value_options_are_passed_to_the_storage_node_as_flags(
    bench: Bench, name: str, members: dict[str, object], flags: int
) -> None:
    bench.call(name, request(name, **members))
    assert bench.operation.flags == flags


VALIDATION = "ValidationException"
ONE_ERROR = "1 validation error detected: "
MIXED = "Can not use both expression and non-expression parameters in the same request: "


@pytest.mark.parametrize(
    ("name", "members", "code", "text"),
    [
        ("PutItem", {"ReturnValues": "ALL_NEW"}, VALIDATION, ONE_ERROR + "ReturnValues can only be ALL_OLD or NONE"),
        (
            "DeleteItem",
            {"ReturnValues": "UPDATED_OLD"},
            VALIDATION,
            ONE_ERROR + "ReturnValues can only be ALL_OLD or NONE",
        ),
        (
            "PutItem",
            {"Expected": {"a": {"Exists": False}}, "ConditionExpression": "attribute_exists(a)"},
            VALIDATION,
            ONE_ERROR + MIXED + "Non-expression parameters: {Expected} Expression parameters: {ConditionExpression}",
        ),
        (
            "UpdateItem",
            {"AttributeUpdates": {}, "ConditionalOperator": "AND", "UpdateExpression": "REMOVE a"},
            VALIDATION,
            ONE_ERROR
            + MIXED
            + "Non-expression parameters: {AttributeUpdates, ConditionalOperator} "
            + "Expression parameters: {UpdateExpression}",
        ),
        (
            "GetItem",
            {"AttributesToGet": ["a"], "ProjectionExpression": "a"},
            VALIDATION,
            MIXED + "Non-expression parameters: {AttributesToGet} Expression parameters: {ProjectionExpression}",
        ),
        (
            "PutItem",
            {"ExpressionAttributeValues": VALUES},
            VALIDATION,
            ONE_ERROR + "ExpressionAttributeValues can only be specified when using expressions",
        ),
        (
            "UpdateItem",
            {"ExpressionAttributeValues": VALUES},
            VALIDATION,
            ONE_ERROR + "ExpressionAttributeValues can only be specified when using expressions",
        ),
        (
            "GetItem",
            {"ExpressionAttributeNames": {"#a": "a"}},
            VALIDATION,
            "ExpressionAttributeNames can only be specified when using expressions",
        ),
        (
            "PutItem",
            {"ConditionExpression": "attribute_exists(a)", "ExpressionAttributeNames": {}},
            VALIDATION,
            ONE_ERROR + "ExpressionAttributeNames must not be empty",
        ),
        (
            "PutItem",
            {"ConditionExpression": "a = :v", "ExpressionAttributeValues": {":v": {}}},
            VALIDATION,
            "ExpressionAttributeValues contains invalid value: Supplied AttributeValue is empty, must contain exactly "
            "one of the supported datatypes for key :v",
        ),
        (
            "PutItem",
            {"ConditionExpression": "attribute_exists(a)", "ExpressionAttributeNames": {"#unused": "b"}},
            VALIDATION,
            ONE_ERROR + "Value provided in ExpressionAttributeNames unused in expressions: keys: {#unused}",
        ),
        (
            "UpdateItem",
            {"UpdateExpression": "INVALID SYNTAX"},
            VALIDATION,
            ONE_ERROR + 'Invalid UpdateExpression: Syntax error; token: "INVALID", near: "INVALID SYNTAX"',
        ),
        (
            "UpdateItem",
            {"UpdateExpression": "SET pk = :v", "ExpressionAttributeValues": {":v": {"S": "b"}}},
            VALIDATION,
            "One or more parameter values were invalid: Cannot update attribute pk. This attribute is part of the key",
        ),
        (
            "PutItem",
            {"Item": {**KEY, "big": {"S": "x" * 410_000}}},
            VALIDATION,
            "Item size has exceeded the maximum allowed size",
        ),
        (
            "PutItem",
            {"Item": {"pk": {"S": "a"}}},
            VALIDATION,
            "One or more parameter values were invalid: Missing the key sk in the item",
        ),
        ("GetItem", {"Key": {"pk": {"S": "a"}}}, VALIDATION, "The provided key element does not match the schema"),
        ("GetItem", {"TableName": ""}, VALIDATION, "1 validation error detected: Value '' at 'tableName' failed"),
        ("GetItem", {"TableName": None}, VALIDATION, "1 validation error detected: Value null at 'tableName' failed"),
        ("GetItem", {"TableName": "arn:aws:s3:::bucket"}, VALIDATION, ""),
        ("GetItem", {"Key": "no map"}, "SerializationException", ""),
        ("GetItem", {"ConsistentRead": "yes please"}, "SerializationException", ""),
    ],
)
def test_invalid_item_request_is_refused_before_anything_is_sent(
    bench: Bench, name: str, members: dict[str, object], code: str, text: str
) -> None:
    call = bench.call(name, request(name, **members))
    assert call.error.code == code
    assert call.error.message.startswith(text)
    assert bench.submitted == []


ONE_MIB = "x" * (1024 * 1024)


LONG_NAMES = {f"#{number}": "n" * 65_000 for number in range(40)}


@pytest.mark.parametrize(
    ("name", "names", "values", "text"),
    [
        *((name, LONG_NAMES, {}, "ExpressionAttributeNames exceeds max size") for name in ITEM_OPERATIONS),
        *((name, {}, {":v": ONE_MIB, ":w": ONE_MIB}, "ExpressionAttributeValues exceeds max size") for name in WRITES),
    ],
)
def test_placeholders_of_more_than_2_mb_are_refused(
    bench: Bench, name: str, names: dict[str, str], values: dict[str, str], text: str
) -> None:
    clause = " AND ".join([*(f"{alias} = {alias}" for alias in names), *(f"a = {alias}" for alias in values)])
    members: dict[str, object] = {"ConditionExpression": clause}
    if name == "GetItem":
        members = {"ProjectionExpression": ", ".join(names)}
    if names:
        members["ExpressionAttributeNames"] = names
    if values:
        members["ExpressionAttributeValues"] = {alias: {"S": value} for alias, value in values.items()}
    prefix = ONE_ERROR if name in WRITES else ""
    assert bench.call(name, request(name, **members)).error == ("ValidationException", prefix + text)


@pytest.mark.parametrize("name", sorted(OPERATIONS.runs))
def test_body_other_than_a_json_object_is_a_serialization_exception(bench: Bench, name: str) -> None:
    for body in (b"", b"{", b"[]", b"1", b"null", b'"x"', b"\xff", b'{"TableName":"\\ud800"}', b"[" * 5000):
        assert bench.call(name, body).error.code == "SerializationException", body[:30]


@pytest.mark.parametrize(
    "target",
    [
        b"DynamoDBStreams_20120810.GetItem",
        b"DynamoDB_20120810.ListStreams",
        b"DynamoDB_20120810.Nonsense",
        b"DynamoDB_20111205.GetItem",
        b"GetItem",
        b"",
        b"\xff.\xfe",
    ],
)
def test_unknown_target_is_an_unknown_operation_exception(bench: Bench, target: bytes) -> None:
    call = RecordedCall("x", {})
    bench.operations.dispatch(target, call)
    assert call.error == ("UnknownOperationException", "")


# --- responses --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("members", "stored", "expected"),
    [
        ({}, {**KEY, "v": {"N": "1"}}, {"Item": {**KEY, "v": {"N": "1"}}}),
        ({}, None, {}),
        ({"ProjectionExpression": "v, nope"}, {**KEY, "v": {"N": "1"}}, {"Item": {"v": {"N": "1"}}}),
        ({"ProjectionExpression": "nope"}, KEY, {"Item": {}}),
        (
            {"ProjectionExpression": "#v", "ExpressionAttributeNames": {"#v": "v"}},
            {**KEY, "v": {"N": "1"}},
            {"Item": {"v": {"N": "1"}}},
        ),
        (
            {"ReturnConsumedCapacity": "TOTAL"},
            None,
            {"ConsumedCapacity": {"TableName": "things", "CapacityUnits": 0.5}},
        ),
        (
            {"ReturnConsumedCapacity": "INDEXES", "ConsistentRead": True},
            {**KEY, "v": {"S": "x" * 5000}},
            {
                "Item": {**KEY, "v": {"S": "x" * 5000}},
                "ConsumedCapacity": {"TableName": "things", "CapacityUnits": 2.0, "Table": {"CapacityUnits": 2.0}},
            },
        ),
    ],
    ids=[
        "full item",
        "missing",
        "projected",
        "projection matches nothing",
        "projected by placeholder",
        "capacity of a missing item",
        "capacity strong",
    ],
)
def test_get_item_returns_the_projected_attributes_and_consumed_capacity(
    bench: Bench, members: dict[str, object], stored: object, expected: object
) -> None:
    call = bench.call("GetItem", request("GetItem", **members))
    bench.complete(item=encode_record(stored) if stored is not None else b"")
    assert call.response == expected


@pytest.mark.parametrize(
    ("members", "result", "expected"),
    [
        ({}, {}, {}),
        ({"ReturnValues": "ALL_OLD"}, {"item": b'{"a":{"S":"x"}}'}, {"Attributes": {"a": {"S": "x"}}}),
        ({"ReturnValues": "ALL_OLD"}, {"item": b"{}"}, {}),
        (
            {"ReturnConsumedCapacity": "TOTAL"},
            {"old_size": 3000, "new_size": 10},
            {"ConsumedCapacity": {"TableName": "things", "CapacityUnits": 3.0}},
        ),
    ],
    ids=["nothing", "attributes", "no attribute", "capacity of the larger version"],
)
@pytest.mark.parametrize("name", WRITES)
def test_write_response_has_the_requested_attributes_and_capacity(
    bench: Bench, name: str, members: dict[str, object], result: dict[str, Any], expected: object
) -> None:
    call = bench.call(name, request(name, **members))
    bench.complete(**result)
    assert call.response == expected


@pytest.mark.parametrize(
    ("status", "fields", "expected"),
    [
        (data_pb2.CONDITION_FAILED, {}, ("ConditionalCheckFailedException", "The conditional request failed")),
        (data_pb2.VALIDATION_FAILED, {"message": "why"}, ("ValidationException", "why")),
        (
            data_pb2.TRANSACTION_CONFLICT,
            {},
            ("TransactionConflictException", "Transaction is ongoing for the item"),
        ),
    ],
)
@pytest.mark.parametrize("name", WRITES)
def test_write_rejected_by_a_node_returns_the_matching_dynamodb_error(
    bench: Bench, name: str, status: int, fields: dict, expected: tuple
) -> None:
    call = bench.call(name, request(name))
    bench.complete(status, **fields)
    assert call.error == expected
    assert call.responses[0].status == 400


def test_failed_condition_returns_the_existing_item(bench: Bench) -> None:
    call = bench.call("PutItem", request("PutItem"))
    bench.complete(data_pb2.CONDITION_FAILED, item=b'{"a":{"S":"x"}}')
    assert call.exception.members == {"Item": b'{"a":{"S":"x"}}'}


@pytest.mark.parametrize(
    ("failure", "code", "status"),
    [
        (Failure.UNKNOWN, "InternalServerError", 500),
        (Failure.NOT_DONE, "ServiceUnavailable", 503),
        (Failure.OVERLOADED, "ServiceUnavailable", 503),
    ],
)
@pytest.mark.parametrize("name", ITEM_OPERATIONS)
def test_unknown_outcome_gets_500_and_unexecuted_operation_gets_503(
    bench: Bench, name: str, failure: Failure, code: str, status: int
) -> None:
    call = bench.call(name, request(name))
    bench.submitted.pop().give_up(failure)
    assert (call.error.code, call.exception.status) == (code, status)


def test_result_that_cannot_be_rendered_is_a_500(bench: Bench) -> None:
    call = bench.call("GetItem", request("GetItem", ProjectionExpression="v"))
    bench.complete(item=b"0000no json")
    assert call.error.code == "InternalServerError"


# --- tables that are missing from the catalog copy --------------------------------------------------------------------


@pytest.mark.parametrize("name", ITEM_OPERATIONS)
@pytest.mark.parametrize("state", [None, catalog_pb2.TABLE_CREATING, catalog_pb2.TABLE_DELETING])
def test_router_refreshes_its_catalog_before_reporting_a_table_as_not_found(
    bench: Bench, name: str, state: int | None
) -> None:
    if state is not None:
        bench.add_table("other", table_id=8, state=state)
        bench.copy.replace(bench.bump_version())
    call = bench.call(name, request(name, TableName="other"))
    assert call.responses == []
    bench.complete_catalog_read()
    assert call.error == ("ResourceNotFoundException", "Requested resource not found")


@pytest.mark.parametrize("name", ITEM_OPERATIONS)
def test_table_missing_from_the_cached_catalog_is_found_after_a_refresh(bench: Bench, name: str) -> None:
    call = bench.call(name, request(name, TableName="fresh"))
    bench.add_table("fresh", table_id=9)
    bench.bump_version()
    bench.complete_catalog_read()
    assert call.responses == []
    assert bench.operation.table_id == 9


def test_write_is_retried_once_if_the_table_was_deleted_and_recreated(bench: Bench) -> None:
    call = bench.call("PutItem", request("PutItem"))
    bench.complete(data_pb2.TABLE_GONE)
    del bench.catalog.tables[:]
    bench.add_table("things", table_id=11)
    bench.bump_version()
    bench.complete_catalog_read()
    assert bench.operation.table_id == 11
    bench.complete(data_pb2.TABLE_GONE)
    assert call.error == ("ResourceNotFoundException", "Requested resource not found")


def test_expressions_are_validated_before_the_table_is_looked_up(bench: Bench) -> None:
    call = bench.call("PutItem", request("PutItem", TableName="nope", ConditionExpression="a ="))
    assert call.error.code == "ValidationException"


@pytest.mark.parametrize("failure", [Failure.NOT_DONE, Failure.OVERLOADED])
def test_table_is_not_reported_missing_when_the_catalog_read_fails(bench: Bench, failure: Failure) -> None:
    call = bench.call("GetItem", request("GetItem", TableName="other"))
    bench.submitted.pop().give_up(failure)
    assert call.error.code == "ServiceUnavailable"


def test_concurrent_requests_for_an_unknown_table_share_a_metadata_refresh(bench: Bench) -> None:
    first = bench.call("GetItem", request("GetItem", TableName="other"))
    late = [bench.call("GetItem", request("GetItem", TableName="other")) for _ in range(3)]
    assert len(bench.submitted) == 1
    bench.complete_catalog_read()
    assert first.error.code == "ResourceNotFoundException"
    assert [call.responses for call in late] == [[], [], []]
    assert bench.submitted == [], "catalog reads are spaced out"
    bench.timers.pop()()
    bench.complete_catalog_read()
    assert {call.error.code for call in late} == {"ResourceNotFoundException"}


@pytest.mark.parametrize(("padding_bytes", "pauses"), [(0, 0), (1 << 20, 1)], ids=["small", "large"])
def test_catalog_refreshes_are_rate_limited_only_when_the_catalog_is_large(
    bench: Bench, padding_bytes: int, pauses: int
) -> None:
    bench.add_table("padded", table_id=8, padding="x" * padding_bytes)
    bench.bump_version()
    bench.call("GetItem", request("GetItem", TableName="other"))
    bench.complete_catalog_read()
    bench.timers.pop()()
    bench.call("GetItem", request("GetItem", TableName="other"))
    assert len(bench.timers) == pauses


def test_table_of_another_region_is_found_by_arn_but_not_by_name(bench: Bench) -> None:
    arn = f"arn:aws:dynamodb:{REGION}:000000000000:table/things"
    call = bench.call("GetItem", request("GetItem", TableName=arn, ReturnConsumedCapacity="TOTAL"), region="eu-west-1")
    assert bench.operation.table_id == 7
    bench.complete()
    assert call.response["ConsumedCapacity"]["TableName"] == arn
    elsewhere = bench.call("GetItem", request("GetItem"), region="eu-west-1")
    bench.complete_catalog_read()
    assert elsewhere.error.code == "ResourceNotFoundException"


# --- tables -----------------------------------------------------------------------------------------------------------

CREATE = table_definition("fresh", "pk, sk N")


def catalog_result(bench: Bench, outcome: int = catalog_pb2.CATALOG_OK) -> bytes:
    table = bench.catalog.tables[-1] if bench.catalog.tables else None
    return catalog_pb2.CatalogResult(outcome=outcome, table=table, version=bench.catalog.version).SerializeToString()


def accept_create(bench: Bench) -> None:
    """Create the requested table, as the catalog's leader would."""
    command = catalog_pb2.CatalogCommand.FromString(bench.operation.item).create_table
    bench.catalog.tables.add(
        table_id=20,
        name=command.name,
        region=command.region,
        state=catalog_pb2.TABLE_CREATING,
        partition_key=command.partition_key,
        sort_key=command.sort_key,
        created_at_ms=command.created_at_ms,
        uuid=command.uuid,
        settings_json=command.settings_json,
    )
    bench.bump_version()
    bench.complete(item=catalog_result(bench))


def test_create_table_responds_only_after_the_router_sees_the_table_as_active(bench: Bench) -> None:
    call = bench.call("CreateTable", CREATE)
    operation = bench.operation
    assert (operation.kind, operation.partition) == (data_pb2.CATALOG_COMMAND, 0)
    accept_create(bench)
    bench.copy.replace(bench.catalog)
    assert call.responses == []
    bench.catalog.tables[-1].state = catalog_pb2.TABLE_ACTIVE
    bench.copy.replace(bench.bump_version())
    description = call.response["TableDescription"]
    assert description["TableStatus"] == "CREATING"
    assert description["TableArn"] == f"arn:aws:dynamodb:{REGION}:000000000000:table/fresh"
    assert description["TableId"] == "new-uuid"
    assert description["KeySchema"] == CREATE["KeySchema"]
    assert description["AttributeDefinitions"] == CREATE["AttributeDefinitions"]
    assert description["BillingModeSummary"]["BillingMode"] == "PAY_PER_REQUEST"
    assert description["CreationDateTime"] == bench.clock.wall_ms() / 1000
    again = bench.call("DescribeTable", {"TableName": "fresh"})
    warm = {"ReadUnitsPerSecond": 12000, "WriteUnitsPerSecond": 4000, "Status": "ACTIVE"}
    assert again.response["Table"] == {**description, "TableStatus": "ACTIVE", "WarmThroughput": warm}


def test_no_stream_can_be_created_at_the_limit_of_streams(bench: Bench) -> None:
    request = CREATE | {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}}
    bench.copy.streams.update(dict.fromkeys(map(str, range(49_999))))
    assert bench.call("CreateTable", request).responses == []
    bench.copy.streams["last"] = None
    code, message = bench.call("CreateTable", request).error
    assert (code, "limit of 50000 streams" in message) == ("LimitExceededException", True)


def test_create_table_response_shows_warm_throughput_status_as_updating(bench: Bench) -> None:
    call = bench.call("CreateTable", CREATE | {"WarmThroughput": {"ReadUnitsPerSecond": 13000}})
    accept_create(bench)
    bench.catalog.tables[-1].state = catalog_pb2.TABLE_ACTIVE
    bench.copy.replace(bench.bump_version())
    warm = {"ReadUnitsPerSecond": 13000, "WriteUnitsPerSecond": 4000}
    assert call.response["TableDescription"]["WarmThroughput"] == warm | {"Status": "UPDATING"}
    described = bench.call("DescribeTable", {"TableName": "fresh"}).response["Table"]
    assert described["WarmThroughput"] == warm | {"Status": "ACTIVE"}


def test_create_table_returns_status_creating_when_activation_takes_too_long(bench: Bench) -> None:
    call = bench.call("CreateTable", CREATE)
    accept_create(bench)
    bench.copy.replace(bench.catalog)
    bench.copy.tick(bench.clock.monotonic() + 1.9)
    assert call.responses == []
    bench.copy.tick(bench.clock.monotonic() + 2.1)
    assert call.response["TableDescription"]["TableStatus"] == "CREATING"


def test_internal_retry_of_create_table_succeeds_if_the_first_attempt_created_the_table(bench: Bench) -> None:
    call = bench.call("CreateTable", CREATE)
    first = bench.submitted.pop()
    first.give_up(Failure.UNKNOWN)
    assert bench.operation.item == first.item
    bench.add_table("fresh", table_id=21)
    bench.catalog.tables[-1].uuid = "new-uuid"
    bench.copy.replace(bench.bump_version())
    bench.complete(item=catalog_result(bench, catalog_pb2.CATALOG_TABLE_EXISTS))
    assert call.response["TableDescription"]["TableId"] == "new-uuid"


def test_create_table_returns_500_when_its_outcome_is_unknown(bench: Bench) -> None:
    call = bench.call("CreateTable", CREATE)
    bench.clock.advance(3)
    bench.submitted.pop().give_up(Failure.UNKNOWN)
    assert call.error.code == "InternalServerError"
    assert bench.submitted == []


def test_create_table_returns_500_if_the_outcome_stays_unknown_after_a_retry(bench: Bench) -> None:
    call = bench.call("CreateTable", CREATE)
    bench.submitted.pop().give_up(Failure.UNKNOWN)
    bench.clock.advance(3)
    bench.submitted.pop().give_up(Failure.NOT_DONE)
    assert call.error.code == "InternalServerError"


@pytest.mark.parametrize(
    ("outcome", "expected"),
    [
        (catalog_pb2.CATALOG_TABLE_EXISTS, ("ResourceInUseException", "Table already exists: fresh")),
        (
            catalog_pb2.CATALOG_LIMIT_EXCEEDED,
            (
                "LimitExceededException",
                "Subscriber limit exceeded: There is a limit of 2500 tables per subscriber",
            ),
        ),
    ],
)
def test_create_table_refuses_an_existing_name_and_too_many_tables(
    bench: Bench, outcome: int, expected: tuple[str, str]
) -> None:
    call = bench.call("CreateTable", CREATE)
    bench.complete(item=catalog_result(bench, outcome))
    assert call.error == expected


def test_describe_table_shows_the_settings_of_a_provisioned_table(bench: Bench) -> None:
    throughput = {"ReadCapacityUnits": 3, "WriteCapacityUnits": 4}
    bench.add_table(
        "paid", table_id=30, ProvisionedThroughput=throughput, TableClass="STANDARD", DeletionProtectionEnabled=True
    )
    bench.copy.replace(bench.bump_version())
    table = bench.call("DescribeTable", {"TableName": "paid"}).response["Table"]
    assert table["ProvisionedThroughput"] == {**throughput, "NumberOfDecreasesToday": 0}
    assert table["TableClassSummary"] == {"TableClass": "STANDARD"}
    assert table["DeletionProtectionEnabled"] is True
    assert table["CreationDateTime"] == 1_700_000_000.5
    assert (table["ItemCount"], table["TableSizeBytes"]) == (0, 0)
    assert "BillingModeSummary" not in table


@pytest.mark.parametrize("name", ["DescribeTable", "DeleteTable"])
def test_not_found_error_names_the_table(bench: Bench, name: str) -> None:
    call = bench.call(name, {"TableName": "nope"})
    bench.complete_catalog_read()
    assert call.error == ("ResourceNotFoundException", "Requested resource not found: Table: nope not found")


def test_delete_table_responds_once_the_table_is_gone(bench: Bench) -> None:
    call = bench.call("DeleteTable", {"TableName": "things"})
    bench.complete_catalog_read()
    command = catalog_pb2.CatalogCommand.FromString(bench.operation.item).delete_table
    assert (command.name, command.region) == ("things", REGION)
    bench.catalog.tables[0].state = catalog_pb2.TABLE_DELETING
    bench.bump_version()
    bench.complete(item=catalog_result(bench))
    bench.copy.replace(bench.catalog)
    assert call.responses == []
    del bench.catalog.tables[:]
    bench.copy.replace(bench.bump_version())
    assert call.response["TableDescription"] == {
        "TableName": "things",
        "TableStatus": "DELETING",
        "ProvisionedThroughput": {"NumberOfDecreasesToday": 0, "ReadCapacityUnits": 0, "WriteCapacityUnits": 0},
        "TableSizeBytes": 0,
        "ItemCount": 0,
        "TableArn": f"arn:aws:dynamodb:{REGION}:000000000000:table/things",
        "TableId": "uuid-7",
        "DeletionProtectionEnabled": False,
    }


@pytest.mark.parametrize(
    ("outcome", "state", "expected"),
    [
        (
            catalog_pb2.CATALOG_TABLE_NOT_ACTIVE,
            catalog_pb2.TABLE_CREATING,
            (
                "ResourceInUseException",
                "Attempt to change a resource which is still in use: Table is being created: things",
            ),
        ),
        (
            catalog_pb2.CATALOG_TABLE_NOT_ACTIVE,
            catalog_pb2.TABLE_DELETING,
            (
                "ResourceInUseException",
                "Attempt to change a resource which is still in use: Table is being deleted: things",
            ),
        ),
        (
            catalog_pb2.CATALOG_TABLE_NOT_FOUND,
            catalog_pb2.TABLE_ACTIVE,
            ("ResourceNotFoundException", "Requested resource not found: Table: things not found"),
        ),
    ],
)
def test_delete_table_refuses_an_inactive_or_missing_table(
    bench: Bench, outcome: int, state: int, expected: tuple[str, str]
) -> None:
    call = bench.call("DeleteTable", {"TableName": "things"})
    bench.complete_catalog_read()
    bench.catalog.tables[0].state = state
    bench.complete(item=catalog_result(bench, outcome))
    assert call.error == expected


def test_a_protected_table_is_not_deleted(bench: Bench) -> None:
    bench.add_table("kept", table_id=40, DeletionProtectionEnabled=True)
    bench.copy.replace(bench.bump_version())
    call = bench.call("DeleteTable", {"TableName": "kept"})
    bench.complete_catalog_read()
    assert call.error.code == "ValidationException"
    assert "protected against deletion" in call.error.message
    assert bench.submitted == []


def test_delete_table_returns_500_if_its_outcome_is_still_unknown_after_a_retry(bench: Bench) -> None:
    call = bench.call("DeleteTable", {"TableName": "things"})
    bench.complete_catalog_read()
    bench.submitted.pop().give_up(Failure.UNKNOWN)
    bench.submitted.pop().give_up(Failure.NOT_DONE)
    assert call.error.code == "InternalServerError"
    assert bench.submitted == []


@pytest.mark.parametrize(
    ("body", "names", "last"),
    [
        ({}, ["a.1", "b-2", "c_3", "things"], None),
        ({"Limit": 2}, ["a.1", "b-2"], "b-2"),
        ({"Limit": 4}, ["a.1", "b-2", "c_3", "things"], None),
        ({"ExclusiveStartTableName": "b-2", "Limit": 1}, ["c_3"], "c_3"),
        ({"ExclusiveStartTableName": "bzz"}, ["c_3", "things"], None),
        ({"ExclusiveStartTableName": "zzz"}, [], None),
    ],
    ids=["all", "a page", "limit equal to the count", "the next page", "start need not exist", "start after the last"],
)
def test_list_tables_pages_through_the_names_in_order(
    bench: Bench, body: dict[str, object], names: list[str], last: str | None
) -> None:
    for number, name in enumerate(["c_3", "a.1", "b-2"], start=50):
        bench.add_table(name, number)
    bench.copy.replace(bench.bump_version())
    response = bench.call("ListTables", body).response
    assert response == {"TableNames": names} | ({"LastEvaluatedTableName": last} if last else {})


def test_request_gets_503_while_the_cluster_has_no_catalog(bench: Bench) -> None:
    call = bench.call("GetItem", request("GetItem", TableName="other"))
    bench.complete(item=b"")
    assert call.exception.status == 503


@pytest.mark.parametrize(("name", "action"), [("TransactWriteItems", "Delete"), ("TransactGetItems", "Get")])
def test_transaction_waits_until_the_router_has_loaded_the_catalog(bench: Bench, name: str, action: str) -> None:
    bench.copy = CatalogCopy()
    bench.operations = bench.new_operations()
    call = bench.call(name, {"TransactItems": [{action: {"TableName": "other", "Key": KEY}}]})
    assert call.responses == []
    bench.complete_catalog_read()
    assert call.error.code == "ResourceNotFoundException"


def test_list_tables_waits_until_the_router_has_loaded_the_catalog(bench: Bench) -> None:
    bench.copy = CatalogCopy()
    bench.operations = bench.new_operations()
    call = bench.call("ListTables", {})
    assert call.responses == []
    bench.complete_catalog_read()
    assert call.response == {"TableNames": ["things"]}


# --- fuzz -------------------------------------------------------------------------------------------------------------

JSON = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**53), 2**53) | st.floats(allow_nan=False) | st.text(max_size=8),
    lambda children: st.lists(children, max_size=3) | st.dictionaries(st.text(max_size=4), children, max_size=3),
    max_leaves=8,
)
VALUE = st.dictionaries(st.sampled_from(["S", "N", "B", "BOOL", "NULL", "SS", "NS", "BS", "L", "M"]), JSON, max_size=2)
ATTRIBUTES = st.dictionaries(st.sampled_from(["pk", "sk", "a", ":v", ""]), VALUE | JSON, max_size=3)
TEXT = st.sampled_from(["a = :v", "SET a = :v", "a, b", "", "(", "attribute_exists(#a)"]) | st.text(max_size=12)
REQUESTS = st.fixed_dictionaries(
    {"TableName": st.just("things")},
    optional={
        "Key": st.just(KEY) | ATTRIBUTES | JSON,
        "Item": st.just(KEY) | ATTRIBUTES | JSON,
        "ConditionExpression": TEXT | JSON,
        "UpdateExpression": TEXT,
        "ProjectionExpression": TEXT,
        "ExpressionAttributeNames": st.dictionaries(st.sampled_from(["#a", "#b", "x"]), st.text(max_size=3)) | JSON,
        "ExpressionAttributeValues": ATTRIBUTES | JSON,
        "ReturnValues": st.sampled_from(["NONE", "ALL_OLD", "ALL_NEW"]) | JSON,
        "ReturnConsumedCapacity": st.sampled_from(["TOTAL", "INDEXES", "X"]),
        "KeySchema": JSON,
        "AttributeDefinitions": JSON,
        "Limit": JSON,
    },
)


@given(st.sampled_from(sorted(OPERATIONS.runs)), REQUESTS | JSON)
@settings(max_examples=examples(400))
def test_arbitrary_json_request_is_answered_or_forwarded_without_a_server_error(name: str, body: object) -> None:
    bench = Bench()
    try:
        encoded = orjson.dumps(body)
    except TypeError, ValueError:
        return
    call = bench.call(name, encoded)
    assert len(call.responses) + len(bench.submitted) == 1
    if call.responses and isinstance(call.responses[0], DynamoError):
        assert call.responses[0].status == 400


@given(st.sampled_from(sorted(OPERATIONS.runs)), st.binary(max_size=80))
def test_arbitrary_bytes_never_cause_a_server_error(name: str, body: bytes) -> None:
    call = Bench().call(name, body)
    if isinstance(call.responses[0], DynamoError):
        assert call.responses[0].status == 400


def test_create_table_says_that_a_table_of_the_same_name_is_still_being_created(bench):
    call = bench.call("CreateTable", CREATE)
    bench.catalog.tables.add(table_id=20, name="fresh", state=catalog_pb2.TABLE_CREATING)
    bench.complete(item=catalog_result(bench, catalog_pb2.CATALOG_TABLE_EXISTS))
    assert call.error.message == "Attempt to change a resource which is still in use: Table is being created: fresh"
