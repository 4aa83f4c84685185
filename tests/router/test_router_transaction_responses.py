"""Transactions as clients see them: what is passed to router.transactions, and the response for each outcome."""

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any

import boto3
import botocore.config
import orjson
import pytest
from refusals import refusal

from router.counts import Counts
from router.http.listener import HttpListener
from router.http.responses import ResponseWriter
from router.http.server import HealthSource, HttpServer
from router.operations.registry import CORE_OPERATIONS
from router.routing.pending import Failure, Pending
from router.transactions.outcome import Ending, TransactionOutcome
from wire import data_pb2

from .conftest import StoreBench

pytestmark = pytest.mark.unit

Ended = Callable[[TransactionOutcome], None]
KEYS = ({"pk": {"S": "a"}}, {"pk": {"S": "b"}})
DELETES = [{"Delete": {"TableName": "things", "Key": key}} for key in KEYS]
GETS = [{"Get": {"TableName": "things", "Key": key}} for key in KEYS]


def cancelled(status: int, **members: Any) -> TransactionOutcome:
    """The outcome of a transaction that its second action cancelled."""
    return TransactionOutcome(Ending.CANCELLED, {1: data_pb2.Result(id=1, status=status, **members)})


COMMITTED = TransactionOutcome(
    Ending.COMMITTED, {number: data_pb2.Result(id=number, old_size=3000) for number in (0, 1)}
)
IN_PROGRESS = TransactionOutcome(Ending.IN_PROGRESS, {})
CONFLICT = cancelled(data_pb2.TRANSACTION_CONFLICT)


class Locked:
    """A port that reports every item as locked by a transaction."""

    def __init__(self) -> None:
        self.submissions = 0

    def submit(self, pending: Pending) -> None:
        self.submissions += 1
        pending.complete(data_pb2.Result(status=data_pb2.TRANSACTION_CONFLICT))


class ScriptedTransactions:
    """Ends transactions with the scripted outcomes, in order, and records their actions and tokens."""

    def __init__(self, *script: TransactionOutcome, **replaced: Any) -> None:
        self.actions: list[list[data_pb2.Operation]] = []
        self.tokens: list[data_pb2.TokenClaim] = []
        self._script = list(script)
        self.bench = StoreBench(write_together=self._write, read_together=self._read, **replaced)
        self.bench.add_table("things", "pk S")

    def _write(self, actions: list[data_pb2.Operation], token: data_pb2.TokenClaim | None, ended: Ended) -> None:
        if token is not None:
            self.tokens.append(token)
        self._read(actions, ended)

    def _read(self, actions: list[data_pb2.Operation], ended: Ended) -> None:
        self.actions.append(actions)
        ended(self._script.pop(0) if self._script else COMMITTED)

    def write(self, **members: Any) -> Any:
        return self.bench.call("TransactWriteItems", {"TransactItems": DELETES, **members})


# --- outcomes ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("outcome", "code", "status"),
    [
        (IN_PROGRESS, "TransactionInProgressException", 400),
        (TransactionOutcome(Ending.MISMATCH, {}), "IdempotentParameterMismatchException", 400),
        (TransactionOutcome(Ending.FAILED, {}, Failure.UNKNOWN), "InternalServerError", 500),
        (TransactionOutcome(Ending.FAILED, {}, Failure.NOT_DONE), "ServiceUnavailable", 503),
        (TransactionOutcome(Ending.FAILED, {}, Failure.OVERLOADED), "ServiceUnavailable", 503),
        (CONFLICT, "TransactionCanceledException", 400),
    ],
)
def test_failed_transaction_returns_the_matching_error_code_and_http_status(
    outcome: TransactionOutcome, code: str, status: int
) -> None:
    error = ScriptedTransactions(outcome).write().exception
    assert (error.code, error.status) == (code, status)


@pytest.mark.parametrize(
    ("outcome", "reason"),
    [
        (CONFLICT, {"Code": "TransactionConflict", "Message": "Transaction is ongoing for the item"}),
        (
            cancelled(data_pb2.CONDITION_FAILED, item=b'{"pk":{"S":"b"}}'),
            {"Code": "ConditionalCheckFailed", "Message": "The conditional request failed", "Item": KEYS[1]},
        ),
        (
            cancelled(data_pb2.COLLECTION_TOO_LARGE),
            {"Code": "ItemCollectionSizeLimitExceeded", "Message": "Collection size exceeded"},
        ),
        (
            cancelled(data_pb2.VALIDATION_FAILED, message="An operand in the update expression has an incorrect type"),
            {"Code": "ValidationError", "Message": "An operand in the update expression has an incorrect type"},
        ),
    ],
)
def test_a_cancelled_transaction_has_a_reason_for_each_action(
    outcome: TransactionOutcome, reason: dict[str, Any]
) -> None:
    error = ScriptedTransactions(outcome).write(ReturnConsumedCapacity="TOTAL").exception
    assert error.message.endswith(f"[None, {reason['Code']}]")
    assert orjson.loads(error.members["CancellationReasons"]) == [{"Code": "None"}, reason]


def test_transaction_on_a_dropped_table_is_retried_once() -> None:
    transactions = ScriptedTransactions(*[cancelled(data_pb2.TABLE_GONE)] * 2)
    assert transactions.write().error == ("ResourceNotFoundException", "Requested resource not found")
    assert len(transactions.actions) == 2


def test_idempotent_replay_of_a_transaction_reports_read_instead_of_write_capacity() -> None:
    transactions = ScriptedTransactions(COMMITTED, TransactionOutcome(Ending.REPEATED, {}))
    first, again = (
        transactions.write(ReturnConsumedCapacity="TOTAL", ClientRequestToken="t").response for _ in range(2)
    )
    assert first["ConsumedCapacity"] == [{"TableName": "things", "CapacityUnits": 12.0, "WriteCapacityUnits": 12.0}]
    assert again["ConsumedCapacity"] == [{"TableName": "things", "CapacityUnits": 4.0, "ReadCapacityUnits": 4.0}]


# --- tokens -----------------------------------------------------------------------------------------------------------


def test_idempotency_digest_ignores_the_order_of_json_fields() -> None:
    transactions = ScriptedTransactions()
    transactions.write(ClientRequestToken="t")
    reordered = [{"Delete": dict(reversed(action["Delete"].items()))} for action in DELETES]
    transactions.write(ClientRequestToken="t", TransactItems=reordered)
    first, same = transactions.tokens
    assert first == same


@pytest.mark.parametrize(
    "changed", [{"TransactItems": DELETES[::-1]}, {"TransactItems": DELETES[:1]}, {"ReturnConsumedCapacity": "TOTAL"}]
)
def test_client_request_token_reuse_with_different_parameters_is_detectable(changed: dict[str, Any]) -> None:
    transactions = ScriptedTransactions()
    transactions.write(ClientRequestToken="t")
    transactions.write(ClientRequestToken="t", **changed)
    first, other = transactions.tokens
    assert (first.key == other.key, first.digest == other.digest) == (True, False)


def test_client_request_tokens_are_scoped_per_api_operation() -> None:
    transactions = ScriptedTransactions()
    transactions.write(ClientRequestToken="t")
    statement = {"Statement": "DELETE FROM things WHERE pk = 'a'"}
    transactions.bench.call("ExecuteTransaction", {"TransactStatements": [statement], "ClientRequestToken": "t"})
    first, other = transactions.tokens
    assert first.key != other.key


def test_transaction_without_a_client_request_token_stores_no_token() -> None:
    transactions = ScriptedTransactions()
    assert transactions.write().response == {}
    assert (len(transactions.actions), transactions.tokens) == (1, [])


# --- SDK retries ------------------------------------------------------------------------------------------------------


@contextmanager
def served(transactions: ScriptedTransactions) -> Iterator[str]:
    """The endpoint of a router's HTTP server over the operations."""
    ports: list[int] = []
    is_listening = threading.Event()
    loop = asyncio.new_event_loop()
    clock = transactions.bench.clock
    server = HttpServer(
        operations=transactions.bench.operations,
        counts=Counts(CORE_OPERATIONS.metric_names),
        clock=clock,
        responses=ResponseWriter(bytes(range(1, 33)), clock.wall_ms()),
        health=HealthSource(
            ready=lambda: True,
            reaches_majority=lambda: True,
            write_check=lambda report: report(""),
            identity=("r1", "c-1"),
        ),
        body_bytes_max=1 << 20,
        connections_max=10,
    )

    async def serve() -> HttpListener:
        listener = HttpListener(server)
        ports.append(await listener.start("127.0.0.1", 0))
        is_listening.set()
        return listener

    def run() -> None:
        listener = loop.run_until_complete(serve())
        loop.run_forever()
        loop.run_until_complete(listener.stop(0))
        loop.close()

    thread = threading.Thread(target=run)
    thread.start()
    try:
        assert is_listening.wait(10)
        yield f"http://127.0.0.1:{ports[0]}"
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()


def client(endpoint: str, mode: str) -> Any:
    return boto3.client(
        "dynamodb",
        endpoint_url=endpoint,
        region_name="us-east-1",
        aws_access_key_id="local",
        aws_secret_access_key="local",
        config=botocore.config.Config(retries={"mode": mode}),
    )


@pytest.mark.parametrize("mode", ["legacy", "standard"])
def test_boto3_retries_an_in_progress_transaction_but_not_a_cancelled_one(
    mode: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Skip botocore's backoff, which takes up to three seconds.
    monkeypatch.setattr("botocore.endpoint.time", SimpleNamespace(sleep=lambda _seconds: None))
    transactions = ScriptedTransactions(IN_PROGRESS, IN_PROGRESS, COMMITTED, CONFLICT)
    with served(transactions) as endpoint:
        dynamodb = client(endpoint, mode)
        response = dynamodb.transact_write_items(TransactItems=DELETES)
        assert response["ResponseMetadata"]["RetryAttempts"] == 2
        assert len(transactions.tokens) == 3
        assert len({token.key for token in transactions.tokens}) == 1
        assert refusal(dynamodb.transact_write_items, TransactItems=DELETES).code == "TransactionCanceledException"
        assert len(transactions.actions) == 4
        dynamodb.close()


@pytest.mark.parametrize("mode", ["legacy", "standard"])
def test_boto3_does_not_retry_a_conflicting_transactional_read(mode: str) -> None:
    transactions = ScriptedTransactions(CONFLICT)
    with served(transactions) as endpoint:
        dynamodb = client(endpoint, mode)
        assert refusal(dynamodb.transact_get_items, TransactItems=GETS).code == "TransactionCanceledException"
        assert len(transactions.actions) == 1
        dynamodb.close()


@pytest.mark.parametrize("mode", ["legacy", "standard"])
def test_boto3_does_not_retry_a_put_that_conflicts_with_a_transaction(mode: str) -> None:
    locked = Locked()
    with served(ScriptedTransactions(port=locked)) as endpoint:
        dynamodb = client(endpoint, mode)
        assert refusal(dynamodb.put_item, TableName="things", Item=KEYS[0]).code == "TransactionConflictException"
        assert locked.submissions == 1
        dynamodb.close()
