"""Transactions as clients see them: what is asked of router.transactions, and what its outcomes are told as."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import boto3
import botocore.config
import orjson
import pytest
from botocore.exceptions import ClientError

from router.counts import Counts
from router.http.listener import HttpListener
from router.http.responses import ResponseWriter
from router.http.server import HttpServer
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
    """By its second action."""
    return TransactionOutcome(Ending.CANCELLED, {1: data_pb2.Result(id=1, status=status, **members)})


COMMITTED = TransactionOutcome(
    Ending.COMMITTED, {number: data_pb2.Result(id=number, old_size=3000) for number in (0, 1)}
)
IN_PROGRESS = TransactionOutcome(Ending.IN_PROGRESS, {})
CONFLICT = cancelled(data_pb2.TRANSACTION_CONFLICT)


class Locked:
    """A port behind which every item is held by a transaction."""

    def __init__(self) -> None:
        self.asked = 0

    def submit(self, pending: Pending) -> None:
        self.asked += 1
        pending.complete(data_pb2.Result(status=data_pb2.TRANSACTION_CONFLICT))


class Together:
    """Ends each transaction as its script says, in order, and keeps what was asked for."""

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


# --- what became of it ------------------------------------------------------------------------------------------------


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
def test_what_did_not_succeed_has_its_error(outcome: TransactionOutcome, code: str, status: int) -> None:
    refusal = Together(outcome).write().refusal
    assert (refusal.code, refusal.status) == (code, status)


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
    refusal = Together(outcome).write(ReturnConsumedCapacity="TOTAL").refusal
    assert refusal.message.endswith(f"[None, {reason['Code']}]")
    assert orjson.loads(refusal.members["CancellationReasons"]) == [{"Code": "None"}, reason]


def test_a_table_that_went_meanwhile_is_looked_for_once_more() -> None:
    together = Together(*[cancelled(data_pb2.TABLE_GONE)] * 2)
    assert together.write().error == ("ResourceNotFoundException", "Requested resource not found")
    assert len(together.actions) == 2


def test_a_repeat_is_told_the_units_of_reading_what_the_request_says() -> None:
    together = Together(COMMITTED, TransactionOutcome(Ending.REPEATED, {}))
    first, again = (together.write(ReturnConsumedCapacity="TOTAL", ClientRequestToken="t").answer for _ in range(2))
    assert first["ConsumedCapacity"] == [{"TableName": "things", "CapacityUnits": 12.0, "WriteCapacityUnits": 12.0}]
    assert again["ConsumedCapacity"] == [{"TableName": "things", "CapacityUnits": 4.0, "ReadCapacityUnits": 4.0}]


# --- tokens -----------------------------------------------------------------------------------------------------------


def test_a_token_stands_for_the_same_request_in_any_order_of_members() -> None:
    together = Together()
    together.write(ClientRequestToken="t")
    reordered = [{"Delete": dict(reversed(one["Delete"].items()))} for one in DELETES]
    together.write(ClientRequestToken="t", TransactItems=reordered)
    first, same = together.tokens
    assert first == same


@pytest.mark.parametrize(
    "changed", [{"TransactItems": DELETES[::-1]}, {"TransactItems": DELETES[:1]}, {"ReturnConsumedCapacity": "TOTAL"}]
)
def test_other_parameters_under_a_token_are_seen(changed: dict[str, Any]) -> None:
    together = Together()
    together.write(ClientRequestToken="t")
    together.write(ClientRequestToken="t", **changed)
    first, other = together.tokens
    assert (first.key == other.key, first.digest == other.digest) == (True, False)


def test_each_operation_has_tokens_of_its_own() -> None:
    together = Together()
    together.write(ClientRequestToken="t")
    statement = {"Statement": "DELETE FROM things WHERE pk = 'a'"}
    together.bench.call("ExecuteTransaction", {"TransactStatements": [statement], "ClientRequestToken": "t"})
    first, other = together.tokens
    assert first.key != other.key


def test_without_a_token_nothing_is_claimed() -> None:
    together = Together()
    assert together.write().answer == {}
    assert (len(together.actions), together.tokens) == (1, [])


# --- what SDKs repeat -------------------------------------------------------------------------------------------------


@contextmanager
def served(together: Together) -> Iterator[str]:
    """The endpoint of a router's HTTP server over the operations."""
    ports: list[int] = []
    is_listening = threading.Event()
    loop = asyncio.new_event_loop()
    clock = together.bench.clock
    server = HttpServer(
        operations=together.bench.operations,
        counts=Counts(CORE_OPERATIONS.metric_names),
        clock=clock,
        responses=ResponseWriter(bytes(range(1, 33)), clock.wall_ms()),
        ready=lambda: True,
        reaches_majority=lambda: True,
        write_check=lambda told: told(""),
        identity=("r1", "c-1"),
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
def test_boto3_repeats_what_is_in_progress_with_its_token_and_nothing_that_was_cancelled(mode: str) -> None:
    together = Together(IN_PROGRESS, IN_PROGRESS, COMMITTED, CONFLICT)
    with served(together) as endpoint:
        dynamodb = client(endpoint, mode)
        answer = dynamodb.transact_write_items(TransactItems=DELETES)
        assert answer["ResponseMetadata"]["RetryAttempts"] == 2
        assert len(together.tokens) == 3
        assert len({token.key for token in together.tokens}) == 1
        with pytest.raises(ClientError) as refused:
            dynamodb.transact_write_items(TransactItems=DELETES)
        assert refused.value.response["Error"]["Code"] == "TransactionCanceledException"
        assert len(together.actions) == 4
        dynamodb.close()


@pytest.mark.parametrize("mode", ["legacy", "standard"])
def test_boto3_does_not_repeat_reads_in_conflict(mode: str) -> None:
    together = Together(CONFLICT)
    with served(together) as endpoint:
        dynamodb = client(endpoint, mode)
        with pytest.raises(dynamodb.exceptions.TransactionCanceledException):
            dynamodb.transact_get_items(TransactItems=GETS)
        assert len(together.actions) == 1
        dynamodb.close()


@pytest.mark.parametrize("mode", ["legacy", "standard"])
def test_boto3_does_not_repeat_a_write_of_a_locked_item(mode: str) -> None:
    locked = Locked()
    with served(Together(port=locked)) as endpoint:
        dynamodb = client(endpoint, mode)
        with pytest.raises(dynamodb.exceptions.TransactionConflictException):
            dynamodb.put_item(TableName="things", Item=KEYS[0])
        assert locked.asked == 1
        dynamodb.close()
