"""What requests add to DynamoDB's request metrics."""

from typing import Any

import orjson
import pytest

from access.callers import UNRESTRICTED
from router.capacity.transactions import MeteredTransactions
from router.counts import Counts, Subject
from router.operations.registry import CORE_OPERATIONS
from router.routing.pending import Failure
from router.rpc.session import Session
from router.transactions.outcome import Ending, TransactionOutcome
from topology.catalog.tables import SYSTEM_REGION
from wire import api_pb2, data_pb2

from .conftest import StoreBench

pytestmark = pytest.mark.unit

LATENCY, ITEMS = "SuccessfulRequestLatency", "ReturnedItemCount"
ONE, TWO, ACCOUNT = 100, 200, -1
KEY = {"pk": {"S": "a"}}
PUT = {"TableName": "one", "Item": KEY}
SELECT = " Verb=PartiQLSelect"


@pytest.fixture
def store(store_bench: StoreBench) -> StoreBench:
    for name in ("one", "two"):
        store_bench.add_table(name, "pk S")
    for key in "ab":
        store_bench.store("one", {"pk": {"S": key}})
    return store_bench


def drained(store: StoreBench) -> dict[tuple[int, str, str], tuple[int, float]]:
    return {key: (samples.number, round(samples.total, 3)) for key, samples in store.meter.drain_requests().items()}


def counted(store: StoreBench, operation: str, request: Any, status: int | None = None) -> dict[Any, Any]:
    """The metrics of a request through a private link that takes 250 ms, optionally with this result status."""
    total = Counts(CORE_OPERATIONS.metric_names)
    total.on_request = store.meter.count_request
    counts, now_s = Counts(total.operations, total), store.clock.monotonic
    session = Session(store.operations, counts, now_s, region="us-east-1", host="here", cluster_time=int)
    session.caller = UNRESTRICTED
    session.handle_frame(
        api_pb2.CallFrame(calls=[api_pb2.Call(id=1, operation=operation, request=orjson.dumps(request))])
    )
    store.clock.advance(0.25)
    if status is not None:
        store.submitted.pop().complete(data_pb2.Result(status=status))
    store.run()
    return drained(store)


@pytest.mark.parametrize(
    ("operation", "members", "dimension", "items"),
    [
        ("PutItem", PUT, "", None),
        ("GetItem", {"TableName": "arn:aws:dynamodb:us-east-1:000000000000:table/one", "Key": KEY}, "", None),
        ("Scan", {"TableName": "one"}, "", 2),
        (
            "Query",
            {"TableName": "one", "KeyConditionExpression": "pk = :a", "ExpressionAttributeValues": {":a": {"S": "z"}}},
            "",
            0,
        ),
        ("ExecuteStatement", {"Statement": "SELECT * FROM one WHERE pk = 'a'"}, SELECT, 1),
        ("ExecuteStatement", {"Statement": "SELECT * FROM one WHERE pk IN ['a', 'b', 'c']"}, SELECT, 2),
        ("ExecuteStatement", {"Statement": "DELETE FROM one WHERE pk = 'a'"}, " Verb=PartiQLDelete", None),
        (
            "BatchExecuteStatement",
            {"Statements": [{"Statement": "SELECT * FROM one WHERE pk = 'a'"}] * 2},
            " OperationType=Read",
            None,
        ),
    ],
)
def test_successful_request_is_counted_once(
    store: StoreBench, operation: str, members: Any, dimension: str, items: Any
) -> None:
    returned = {} if items is None else {(ONE, ITEMS, operation + dimension): (1, items)}
    assert counted(store, operation, members) == {(ONE, LATENCY, operation + dimension): (1, 250)} | returned


def test_batch_request_latency_is_recorded_for_each_table_in_the_batch(store: StoreBench) -> None:
    request = {"RequestItems": {name: {"Keys": [KEY]} for name in ("one", "two")}}
    assert counted(store, "BatchGetItem", request) == {
        (table_id, LATENCY, "BatchGetItem"): (1, 250) for table_id in (ONE, TWO)
    }


def test_each_kind_of_failure_increments_the_matching_error_metric(store: StoreBench) -> None:
    user_error, once = {(ACCOUNT, "UserErrors", "us-east-1"): (1, 1)}, (1, 1)
    assert counted(store, "PutItem", PUT | {"TableName": "missing"}) == user_error
    assert counted(store, "PutItem", PUT | {"Item": {}}) == user_error
    assert counted(store, "PutItem", PUT, data_pb2.CONDITION_FAILED) == {
        (ONE, "ConditionalCheckFailedRequests", ""): once
    }
    conflict = {(ONE, "TransactionConflict", ""): once}
    assert counted(store, "PutItem", PUT, data_pb2.TRANSACTION_CONFLICT) == user_error | conflict
    store.meter.count_request("PutItem", Subject(), "ProvisionedThroughputExceededException", 1.0)
    assert drained(store) == {}
    for failure in (Failure.UNKNOWN, Failure.NOT_DONE):
        store.failures = dict.fromkeys(store.partitions, failure)
        assert counted(store, "PutItem", PUT) == {(ONE, "SystemErrors", "PutItem"): once}


def test_transaction_conflict_metric_gets_one_sample_for_each_table_in_a_transaction(store: StoreBench) -> None:
    actions = [
        data_pb2.Operation(id=position, table_id=table_id) for position, table_id in enumerate((ONE, ONE, ONE, TWO))
    ]
    results = {position: data_pb2.Result(id=position, status=data_pb2.TRANSACTION_CONFLICT) for position in (0, 2, 3)}

    def cancel(*arguments: Any) -> None:
        arguments[-1](TransactionOutcome(Ending.CANCELLED, results))

    transactions = MeteredTransactions(store.operations.services.capacity, store.copy, cancel, cancel)
    transactions.write(actions, None, bool)
    transactions.read(actions, bool)
    assert drained(store) == {(ONE, "TransactionConflict", ""): (2, 4), (TWO, "TransactionConflict", ""): (2, 2)}


def test_request_metrics_skip_internal_tables(store: StoreBench) -> None:
    store.catalog.tables[1].region, store.catalog.tables[1].revision = SYSTEM_REGION, 2
    store.add_table("three", "pk S")
    store.meter.sample(TWO, "ConditionalCheckFailedRequests", "", 1.0)
    assert store.meter.drain_requests() == {}
