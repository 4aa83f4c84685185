"""The application's requests: what the balancer records, which are retries, and which may apply a write twice."""

import asyncio
import gzip
import json
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Any

import pytest

from chaos.result import ApplicationRequests, FaultSpan
from chaos.targets.compose import ComposeTarget
from chaos.traffic import attempts
from chaos.traffic.application import Application
from chaos.traffic.attempts import ABANDONED, CONNECTION_LOST, NO_ROUTER, Attempt, Message
from chaos.traffic.balancer import Balancer
from local.seed.reading import read_seed
from testbed.harness.settings import HOST
from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.integration

VALUES = {":one": {"N": "1"}, ":two": {"N": "2"}, ":set": {"SS": ["a"]}, ":list": {"L": []}}
KILL = FaultSpan(name="kill", victim="r1", began_s=10, ended_s=12)


def update(expression: str, condition: str = "") -> dict[str, Any]:
    placeholders = {"ExpressionAttributeValues": VALUES, "ExpressionAttributeNames": {"#n": "n"}}
    expressions = {"UpdateExpression": expression, "ConditionExpression": condition}
    return {"TableName": "counters", "Key": {"k": {"S": "a"}}, **expressions, **placeholders}


INCREMENT = update("ADD n :one")


def error(code: str, status: int = 400) -> Message:
    return Message(0, body=bytearray(json.dumps({"__type": f"com.amazonaws#{code}"}).encode()), status=status)


SUCCESS = Message(0, status=200)


def attempt(
    at_s: float,
    response: Message | str = SUCCESS,
    body: dict[str, Any] = INCREMENT,
    operation: str = "UpdateItem",
    sdk: tuple[str, int] | None = None,
) -> Attempt:
    headers = {b"x-amz-target": f"DynamoDB_20120810.{operation}".encode(), b"content-encoding": b"gzip"}
    if sdk:
        headers |= {b"amz-sdk-invocation-id": sdk[0].encode(), b"amz-sdk-request": b"attempt=%d; max=10" % sdk[1]}
    request = Message(at_s, headers, bytearray(gzip.compress(json.dumps(body).encode())))
    return attempts.attempt_of(request, response, at_s + 0.1, was_sent=response != NO_ROUTER)


def summary(*sent: Attempt) -> ApplicationRequests:
    return attempts.summarize(attempts.calls_of(sent), [KILL])


@pytest.mark.parametrize(
    ("expression", "condition", "is_cumulative"),
    [
        ("ADD n :one", "", True),
        ("ADD tags :set", "", False),
        ("SET #n = n + :one", "", True),
        ("SET n = if_not_exists(n, :one) + :one", "", True),
        ("SET n = if_not_exists(n, :one)", "", False),
        ("SET n = if_not_exists(#n, :one)", "", False),
        ("SET n = m + :one", "", False),
        ("SET l = list_append(l, :list)", "", True),
        ("REMOVE l[0]", "", True),
        ("REMOVE l", "", False),
        ("ADD n :one", "attribute_exists(k)", True),
        ("ADD n :one", "n < :two", True),
        ("ADD n :one", "m = :one", True),
        ("ADD n :one", "#n = :one", False),
        ("ADD n :one", "attribute_not_exists(k)", False),
        ("ADD n :one SET v = :two", "attribute_not_exists(v) OR v = :one", False),
        ("ADD n :one SET v = :two", "attribute_not_exists(v) OR n < :two", True),
        ("ADD n :one SET v = :two", "v = :two", True),
        ("ADD n :one SET v = :two", "n < :two AND v <> :two", False),
        ("ADD n :one, seen :set", "NOT contains(seen, :one)", False),
        ("ADD n :one REMOVE pending", "attribute_exists(pending)", False),
        ("ADD n :undefined", "", False),
        ("ADD ADD", "", False),
    ],
)
def test_update_is_cumulative_unless_it_falsifies_its_own_condition(
    expression: str, condition: str, is_cumulative: bool
) -> None:
    assert attempt(0, body=update(expression, condition)).is_cumulative is is_cumulative


MARKER = {"TableName": "seen", "Item": {"k": {"S": "a"}}, "ConditionExpression": "attribute_not_exists(k)"}
STATEMENT = {"Statement": "UPDATE counters SET n = n + 1 WHERE k = 'a'"}
INSERT = {"Statement": "INSERT INTO seen VALUE {'k': 'a'}"}


@pytest.mark.parametrize(
    ("operation", "body", "is_cumulative"),
    [
        ("PutItem", {"TableName": "t", "Item": {}}, False),
        ("UpdateItem", {"AttributeUpdates": {"n": {"Action": "ADD", "Value": {"N": "1"}}}}, True),
        ("ExecuteStatement", STATEMENT, True),
        ("ExecuteStatement", {"Statement": f"{STATEMENT['Statement']} AND n = ?", "Parameters": [{"N": "4"}]}, False),
        ("BatchExecuteStatement", {"Statements": [STATEMENT, INSERT]}, True),
        ("ExecuteTransaction", {"TransactStatements": [STATEMENT, INSERT]}, False),
        ("TransactWriteItems", {"TransactItems": [{"Update": INCREMENT}]}, True),
        ("TransactWriteItems", {"TransactItems": [{"Update": INCREMENT}, {"Put": MARKER}]}, False),
    ],
)
def test_other_forms_of_a_cumulative_write_are_recognized(
    operation: str, body: dict[str, Any], is_cumulative: bool
) -> None:
    assert attempt(0, body=body, operation=operation).is_cumulative is is_cumulative


def test_sdk_retry_is_matched_by_its_id_and_not_with_another_threads_identical_request() -> None:
    found = summary(attempt(10, CONNECTION_LOST, sdk=("a", 1)), attempt(10.2, sdk=("b", 1)), attempt(11, sdk=("a", 2)))
    (retry,) = found.risky_retries
    assert (retry.at_s, retry.operation, retry.tables, retry.faults) == (10, "UpdateItem", "counters", (0,))
    assert (retry.retried_by, retry.retried_at_s, retry.risk) == ("sdk", 11, "applied twice")
    assert (found.count, found.failed, found.retried_by_sdk, found.retried_by_application) == (3, 1, 1, 0)


@pytest.mark.parametrize(
    ("responses", "risks"),
    [
        ([error("InternalServerError", 500), SUCCESS], ["applied twice"]),
        ([CONNECTION_LOST, NO_ROUTER, ABANDONED], ["applied twice"]),
        ([SUCCESS, SUCCESS], ["applied twice"]),
        ([CONNECTION_LOST, error("ConditionalCheckFailedException")], ["condition failed"]),
        ([error("ServiceUnavailable", 503), SUCCESS], []),
        ([NO_ROUTER, SUCCESS], []),
        ([CONNECTION_LOST, error("ThrottlingException")], []),
        ([error("ConditionalCheckFailedException")] * 2, []),
    ],
)
def test_retry_is_risky_only_after_an_unknown_outcome(responses: list[Message | str], risks: list[str]) -> None:
    found = summary(*(attempt(number, response, sdk=("a", number)) for number, response in enumerate(responses, 1)))
    assert [retry.risk for retry in found.risky_retries] == risks


def test_identical_requests_are_counted_apart_from_the_sdks_retries() -> None:
    by_sdk = attempt(11, CONNECTION_LOST, sdk=("a", 1)), attempt(12, sdk=("a", 2))
    found = summary(attempt(10, CONNECTION_LOST), attempt(10.5), *by_sdk)
    assert (found.risky, found.risky_by_sdk) == (2, 1)
    assert [retry.retried_by for retry in found.risky_retries] == ["sdk", "application"]


def batch_response(document: dict[str, Any]) -> Message:
    return Message(0, body=bytearray(json.dumps(document).encode()), status=200)


@pytest.mark.parametrize(
    ("operation", "body", "response", "outcomes"),
    [
        ("GetItem", {}, CONNECTION_LOST, ["refused"]),
        ("DescribeTable", {}, ABANDONED, ["refused"]),
        ("ExecuteStatement", {"Statement": "SELECT * FROM counters"}, error("InternalServerError", 500), ["refused"]),
        ("ExecuteStatement", STATEMENT, CONNECTION_LOST, ["unknown"]),
        ("CreateTable", {}, CONNECTION_LOST, ["unknown"]),
        ("BatchWriteItem", {}, batch_response({"UnprocessedItems": {}}), []),
        ("BatchWriteItem", {}, batch_response({"UnprocessedItems": {"t": [{}]}}), ["unknown"]),
        ("BatchGetItem", {}, batch_response({"UnprocessedKeys": {"t": {"Keys": [{}]}}}), ["refused"]),
        ("BatchExecuteStatement", {}, batch_response({"Responses": [{"Error": {"Code": "DuplicateItem"}}, {}]}), []),
        (
            "BatchExecuteStatement",
            {"Statements": [STATEMENT, STATEMENT]},
            batch_response({"Responses": [{}, {"Error": {"Code": "ThrottlingError"}}]}),
            ["unknown"],
        ),
    ],
)
def test_lost_request_or_partial_batch_has_an_unknown_outcome_only_if_it_writes(
    operation: str, body: dict[str, Any], response: Message | str, outcomes: list[str]
) -> None:
    found = summary(attempt(11, response, body, operation))
    assert [failure.outcome for failure in found.other_failures] == outcomes
    assert found.failed_by_faults == len(outcomes)


@pytest.mark.parametrize(("second_token", "risky"), [("first", 0), ("second", 1)])
def test_application_that_retries_a_transaction_is_safe_only_with_the_same_token(second_token: str, risky: int) -> None:
    body = {"TransactItems": [{"Update": INCREMENT}]}
    found = summary(
        attempt(10, ABANDONED, body | {"ClientRequestToken": "first"}, "TransactWriteItems"),
        attempt(11, SUCCESS, {"ClientRequestToken": second_token} | body, "TransactWriteItems"),
    )
    assert (found.retried_by_application, found.risky) == (1, risky)


@pytest.mark.parametrize("at_s", [10.05, 11 + attempts.RETRY_WINDOW_S], ids=["concurrent", "much later"])
def test_identical_request_is_no_retry_unless_it_soon_follows_the_failure(at_s: float) -> None:
    assert summary(attempt(10, CONNECTION_LOST), attempt(at_s)).retried_by_application == 0


@pytest.mark.parametrize(
    ("at_s", "response", "faults", "caused"),
    [
        (5, CONNECTION_LOST, (), 0),
        (11, CONNECTION_LOST, (0,), 1),
        (13, CONNECTION_LOST, (0,), 1),
        (20, CONNECTION_LOST, (), 0),
        (11, error("ValidationException"), (0,), 0),
    ],
)
def test_failure_is_attributed_to_the_active_or_just_healed_fault(
    at_s: float, response: Message | str, faults: tuple[int, ...], caused: int
) -> None:
    found = summary(attempt(at_s, response))
    assert (found.other_failures[0].faults, found.failed_by_faults) == (faults, caused)


def test_list_of_failures_is_bounded_but_their_count_is_not() -> None:
    found = summary(*(attempt(number, NO_ROUTER) for number in range(attempts.LISTED_MAX + 5)))
    assert (len(found.other_failures), found.failed) == (attempts.LISTED_MAX, attempts.LISTED_MAX + 5)


class Routers:
    """Two fake routers behind a balancer. A request's operation tells them what to do."""

    def __init__(self) -> None:
        self.servers: list[asyncio.Server] = []
        self.balancer = Balancer(())
        self.port = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            request = await reader.read(1000)
            if b"Hang" in request:
                await reader.read()
            elif b"Die" not in request:
                writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n%05d" % writer.get_extra_info("sockname")[1])

    @asynccontextmanager
    async def request(self, operation: str) -> AsyncIterator[asyncio.StreamReader]:
        reader, writer = await asyncio.open_connection(HOST, self.port)
        with closing(writer):
            writer.write(request_bytes(operation))
            yield reader


def request_bytes(operation: str) -> bytes:
    return b'POST / HTTP/1.1\r\nX-Amz-Target: D.%b\r\nContent-Length: 17\r\n\r\n{"TableName":"t"}' % operation.encode()


async def port_in_response(reader: asyncio.StreamReader) -> int:
    await reader.readuntil(b"\r\n\r\n")
    return int(await reader.readexactly(5))


@asynccontextmanager
async def routers() -> AsyncIterator[Routers]:
    fake = Routers()
    fake.servers = [await asyncio.start_server(fake.serve, HOST, 0) for _ in range(2)]
    fake.balancer = Balancer([server.sockets[0].getsockname() for server in fake.servers])
    with closing(await fake.balancer.listen(HOST)) as endpoint, closing(fake.servers[0]), closing(fake.servers[1]):
        fake.port = endpoint.sockets[0].getsockname()[1]
        yield fake
    await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)


def test_balancer_spreads_connections_and_skips_a_dead_router() -> None:
    async def run() -> None:
        async def reached_port() -> int:
            async with fake.request("GetItem") as reader:
                return await port_in_response(reader)

        async with routers() as fake:
            ports = [server.sockets[0].getsockname()[1] for server in fake.servers]
            assert {await reached_port(), await reached_port()} == set(ports)
            fake.servers[0].close()
            assert {await reached_port(), await reached_port()} == {ports[1]}
            assert [recorded.error for recorded in fake.balancer.attempts] == [""] * 4

    asyncio.run(run())


def test_idle_connection_outlives_its_router() -> None:
    async def run() -> None:
        async with routers() as fake:
            reader, writer = await asyncio.open_connection(HOST, fake.port)
            with closing(writer):
                for _ in range(2):
                    writer.write(request_bytes("GetItem"))
                    assert await port_in_response(reader)
                    # The router closes after its response. By the end of another request, the balancer has noticed.
                    async with fake.request("GetItem") as other:
                        await port_in_response(other)

    asyncio.run(run())


def test_balancer_records_requests_that_were_lost_abandoned_or_never_sent() -> None:
    async def run() -> None:
        async with routers() as fake:
            async with fake.request("Die") as reader:
                assert await reader.read() == b""
            async with fake.request("Hang"):
                pass
            await asyncio.to_thread(wait_until, lambda: fake.balancer.attempts[1:], timeout_s=10, what="it is recorded")
            for server in fake.servers:
                server.close()
            async with fake.request("GetItem") as reader:
                assert await reader.read() == b""
        recorded = [(attempt.operation, attempt.tables, attempt.error) for attempt in fake.balancer.attempts]
        assert recorded == [("Die", "t", CONNECTION_LOST), ("Hang", "t", ABANDONED), ("GetItem", "t", NO_ROUTER)]

    asyncio.run(run())


def test_early_response_reaches_an_application_that_is_still_sending() -> None:
    async def run() -> None:
        async with routers() as fake:
            reader, writer = await asyncio.open_connection(HOST, fake.port)
            with closing(writer):
                writer.write(b"POST / HTTP/1.1\r\nContent-Length: 4\r\n\r\n")
                await port_in_response(reader)
                async with fake.request("GetItem") as other:
                    await port_in_response(other)
                # Had the balancer closed the connection with the router's, the rest would cause a reset.
                assert not reader.at_eof()
                writer.write(b"rest")
                assert await reader.read(1) == b""

    asyncio.run(run())


def test_balancer_passes_on_and_counts_a_connection_that_it_cannot_parse() -> None:
    async def run() -> None:
        async with routers() as fake, fake.request("\0") as reader:
            assert (await reader.read()).startswith(b"HTTP/1.1 200")
        assert (fake.balancer.attempts, fake.balancer.unreadable_connections) == ([], 1)

    asyncio.run(run())


def test_application_reaches_containers_through_the_balancer(tmp_path: Path) -> None:
    code = "import os, urllib.request as web; web.urlopen(os.environ['AWS_ENDPOINT_URL'], b'{}')"
    # The containers are not started, so no router accepts the connection.
    application = Application(ComposeTarget(tmp_path), tmp_path, [sys.executable, "-c", code], read_seed([]))
    application.start("chaos")
    wait_until(application.has_ended, timeout_s=60, what="the application has exited")
    assert [failure.error for failure in application.requests(0, []).other_failures] == [NO_ROUTER]
    assert (application.has_begun, application.verdict().detail) == (True, "exit status 1")
