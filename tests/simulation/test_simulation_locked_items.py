"""The responses that clients get for items that a transaction has locked, with routers and nodes in virtual time.

The router of that transaction dies when all partitions have voted, so the items stay locked until a leader ends it.
"""

import asyncio
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from table_builder import table_definition

from node.monitoring.transaction_report import open_votes
from replication.group import ReplicationSettings
from simulation.base.world import World
from simulation.cluster.assembly import Cluster
from simulation.scripted.quiet import quiet_knobs
from testbed.workloads.port import ClientResponse, RequestOutcome

pytestmark = [pytest.mark.simulation, pytest.mark.fast]

BOUND_S = 20.0
CONFLICT = "TransactionConflictException"
TRANSFER = {
    "ClientRequestToken": "transfer",
    "TransactItems": [
        {"Put": {"TableName": "Bills", "Item": {"k": {"S": name}, "paid": {"BOOL": True}}}} for name in "abcd"
    ],
}


class Bench:
    """A simulated cluster that receives one request at a time."""

    def __init__(self) -> None:
        self.world = World(1)
        self.cluster = Cluster(self.world, quiet_knobs(ReplicationSettings()))
        self._tasks: list[asyncio.Task[None]] = []
        self.cluster.start()
        self.run_until(lambda: not self.cluster.pending_work())
        assert self.call("CreateTable", **table_definition("Bills", "k")).is_ok
        self.run_until(lambda: not self.cluster.pending_work())

    def run_until(self, condition: Callable[[], bool]) -> None:
        self.world.run_until(self.world.now + BOUND_S, condition)
        assert condition()

    def begin(self, router_id: str, action: str, request: dict[str, Any]) -> list[ClientResponse]:
        """Send a request, and return the list that will receive its response."""
        responses: list[ClientResponse] = []

        async def send() -> None:
            responses.append(await self.cluster.clients.send(router_id, action, request, BOUND_S))

        self.cluster.clients.begin(lambda: self._tasks.append(asyncio.get_running_loop().create_task(send())))
        return responses

    def call(self, action: str, **request: Any) -> ClientResponse:
        responses = self.begin("r2", action, request)
        self.run_until(lambda: bool(responses))
        return responses[0]

    @property
    def locked(self) -> int:
        """The number of partitions in which a transaction has locked items."""
        hosts = [machine.process.host for machine in self.cluster.machines.values() if machine.process is not None]
        return sum(len(list(open_votes(host))) for host in hosts)


@pytest.fixture
def bench() -> Iterator[Bench]:
    made = Bench()
    made.begin("r1", "TransactWriteItems", TRANSFER)
    made.run_until(lambda: made.locked == made.cluster.knobs.partitions)
    made.cluster.routers["r1"].crash()
    yield made
    made.cluster.end()


def key(name: str) -> dict[str, Any]:
    return {"k": {"S": name}}


def test_every_kind_of_write_to_a_locked_item_reports_a_conflict(bench: Bench) -> None:
    update = {"TableName": "Bills", "Key": key("b"), "UpdateExpression": "SET n = :n"}
    assert bench.call("PutItem", TableName="Bills", Item=key("a")).code == CONFLICT
    assert bench.call("UpdateItem", **update, ExpressionAttributeValues={":n": {"N": "1"}}).code == CONFLICT
    assert bench.call("DeleteItem", TableName="Bills", Key=key("c")).code == CONFLICT
    assert bench.call("ExecuteStatement", Statement="DELETE FROM Bills WHERE k = 'd'").code == CONFLICT

    requests = [{"PutRequest": {"Item": key(name)}} for name in ("a", "free")]
    batch = bench.call("BatchWriteItem", RequestItems={"Bills": requests})
    assert batch.body["UnprocessedItems"] == {"Bills": requests[:1]}

    texts = [f"DELETE FROM Bills WHERE k = '{name}'" for name in ("a", "free")]
    batch = bench.call("BatchExecuteStatement", Statements=[{"Statement": text} for text in texts])
    assert [entry.get("Error", {}).get("Code") for entry in batch.body["Responses"]] == ["TransactionConflict", None]

    assert bench.call("GetItem", TableName="Bills", Key=key("a"), ConsistentRead=True).body == {}, "reads ignore locks"
    assert bench.locked == bench.cluster.knobs.partitions, "the items must still be locked"


def test_known_client_request_token_cannot_be_reused_for_other_items(bench: Bench) -> None:
    bench.run_until(lambda: not bench.locked)
    responses = []
    for name in "uvwxyz":
        delete = {"Delete": {"TableName": "Bills", "Key": key(name)}}
        responses.append(bench.call("TransactWriteItems", TransactItems=[delete], ClientRequestToken="transfer"))
    # One request goes to a partition that does not store the token, and succeeds. Its router then knows the token too.
    assert sum(response.is_ok for response in responses) == 1
    error_codes = [response.code for response in responses if not response.is_ok]
    assert all(code.startswith("IdempotentParameterMismatchException: ") for code in error_codes)


def test_transaction_on_items_locked_by_another_transaction_is_cancelled_as_a_conflict(bench: Bench) -> None:
    actions = [{"Delete": {"TableName": "Bills", "Key": key(name)}} for name in ("free", "a")]
    cancelled = bench.call("TransactWriteItems", TransactItems=actions)
    assert cancelled.code == "TransactionCanceledException"
    assert [reason["Code"] for reason in cancelled.body["CancellationReasons"]] == ["None", "TransactionConflict"]

    reads = [{"Get": {"TableName": "Bills", "Key": key(name)}} for name in ("free", "a")]
    cancelled = bench.call("TransactGetItems", TransactItems=reads)
    assert [reason["Code"] for reason in cancelled.body["CancellationReasons"]] == ["None", "TransactionConflict"]

    assert bench.call("TransactWriteItems", **TRANSFER).code == "TransactionInProgressException"
    assert bench.locked == bench.cluster.knobs.partitions, "the items must still be locked"

    # The leaders find that all partitions have voted yes.
    bench.run_until(lambda: not bench.locked)
    retry = bench.call("TransactWriteItems", **TRANSFER, ReturnConsumedCapacity="NONE")
    assert (retry.outcome, retry.body) == (RequestOutcome.OK, {})
    item = bench.call("GetItem", TableName="Bills", Key=key("a"), ConsistentRead=True).body["Item"]
    assert item["paid"] == {"BOOL": True}
    assert bench.call("PutItem", TableName="Bills", Item=key("a")).is_ok
