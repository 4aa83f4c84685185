"""The shared workloads, on a session whose router gives scripted responses."""

import asyncio
import json
import random
from collections.abc import Callable
from typing import Any

import pytest

from chaos.clients import port
from chaos.clients.log import CallOutcome, ClientLog
from chaos.clients.port import SessionClient, WorkloadError
from chaos.clients.session import Session
from chaos.scenario import BankSpec, TransfersSpec
from chaos.workloads.base import key_of
from chaos.workloads.closed_loops import ClosedLoops
from runtime.json_type import Json
from testbed.harness.connection import Pool, Reply
from testbed.workloads.port import Table
from testbed.workloads.registers import Registers

pytestmark = pytest.mark.unit

TABLE = Table("chaos", key_of)


def session_with(respond: Callable[[Json], Json], partitions: int = 1) -> Session:
    class Scripted(Pool):
        async def call(self, data: bytes, *_arguments: Any) -> Reply:
            body = respond(json.loads(data.partition(b"\r\n\r\n")[2]))
            return Reply(400 if "__type" in body else 200, json.dumps(body).encode(), "")

    return Session([Scripted("r1", "az-a", "127.0.0.1", 0)], ClientLog(), partitions)


def numbers(**values: int) -> Json:
    return {name: {"N": str(value)} for name, value in values.items()}


@pytest.mark.parametrize(
    ("cash", "paid", "acknowledged", "unknown", "problem"),
    [
        pytest.param((100, 100), 3, 3, 0, "", id="matches"),
        pytest.param((100, 100), 4, 3, 1, "", id="unknown transfer applied"),
        pytest.param((100, 100), 2, 3, 0, "3 transfers were acknowledged", id="lost"),
        pytest.param((100, 100), 4, 3, 0, "paid 4 times, not 3 to 3", id="applied twice"),
        pytest.param((90, 100), 3, 3, 0, "the total is 390 and not 400", id="partly applied"),
        pytest.param((90, 110), 3, 3, 0, "a balance of 90 instead of 100", id="wrong amount"),
        pytest.param((None, 200), 3, 3, 0, "an account is gone", id="account missing"),
    ],
)
def test_final_check_detects_lost_duplicated_and_partly_applied_transfers(
    cash: tuple[int | None, int], paid: int, acknowledged: int, unknown: int, problem: str
) -> None:
    def respond(request: Json) -> Json:
        if "Key" in request:
            return items[request["Key"]["pk"]["S"]]
        return {"Responses": [respond(one["Get"]) for one in request["TransactItems"] if "Get" in one]}

    loop, (bank,) = ClosedLoops(session_with(respond), {}, 1).transfers(TransfersSpec(banks=1))
    items = {
        key: {} if amount is None else {"Item": numbers(cash=amount, held=0, paid=paid)}
        for key, amount in zip(bank.accounts, (*cash, 100, 100), strict=True)
    }
    bank.acknowledged.update(dict.fromkeys(items, acknowledged))
    bank.possible.update(dict.fromkeys(items, acknowledged + unknown))
    (verdict,) = asyncio.run(loop.check())
    assert [problem in text for text in verdict.violations] == ([True] if problem else [])


@pytest.mark.parametrize("partitions", [1, 3, 6])
def test_every_bank_has_an_account_in_every_partition(partitions: int) -> None:
    session = session_with(dict, partitions)
    _, banks = ClosedLoops(session, {}, 1).transfers(TransfersSpec(banks=3))
    assert [len(set(map(session.partition, bank.accounts))) for bank in banks] == [partitions] * 3


def test_violation_under_load_fails_the_verdict_and_does_not_stop_the_client() -> None:
    def respond(request: Json) -> Json:
        if len(session.log.operations) == 5:
            session.stopping.set()
        item = numbers(a0=19 if session.is_measuring else 20, a1=20, a2=20, a3=20, transfers=sum(writes))
        writes.append("UpdateExpression" in request)
        return {"Item": item, "Attributes": item}

    session, writes = session_with(respond), list[bool]()
    loop = ClosedLoops(session, {}, 1).bank(BankSpec(clients=1, think_ms=0))
    session.begin(0.0)
    asyncio.run(*loop.clients())
    session.is_measuring = False
    (verdict,) = asyncio.run(loop.check())
    assert ["a wrong total" in text for text in verdict.violations] == [True] * 6


@pytest.mark.parametrize("may_conflict", [False, True])
def test_conflict_is_unexpected_unless_transactions_use_the_item(may_conflict: bool) -> None:
    session = session_with(lambda _request: {"__type": "#TransactionConflictException"})
    session.begin(0.0)
    asyncio.run(SessionClient(session, "c", {}, may_conflict=may_conflict).send(0, "UpdateItem", TABLE.address("a")))
    assert [one.is_cancelled for one in session.log.operations] == [may_conflict]
    assert bool(session.log.unexpected) is not may_conflict


def test_unprocessed_item_of_a_batch_has_an_unknown_outcome() -> None:
    session = session_with(lambda request: {"UnprocessedItems": {"chaos": request["RequestItems"]["chaos"][1:]}})
    session.begin(0.0)
    asyncio.run(Registers(SessionClient(session, "c", {}), TABLE, "ab").write_batch(0, "ab"))
    assert {call.key: call.is_open for call in session.log.calls} == {"a": False, "b": True}
    assert [one.outcome for one in session.log.operations] == [CallOutcome.UNKNOWN]


@pytest.mark.parametrize(("page", "reads"), [({}, 1), ({"LastEvaluatedKey": key_of("a")}, 0)])
def test_query_shows_that_a_register_is_empty_only_if_its_page_is_complete(page: Json, reads: int) -> None:
    session, rng = session_with(lambda _request: {"Items": [], **page}), random.Random()
    rng.random = lambda: 0.42  # type: ignore[method-assign]
    asyncio.run(Registers(SessionClient(session, "c", {}), TABLE, "a").request(0, rng))
    assert len(session.log.calls) == reads


def test_final_read_gives_up_if_it_keeps_failing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(port, "QUIET_PAUSE_S", 0)
    session = session_with(lambda _request: {"__type": "#ThrottlingException"})
    with pytest.raises(WorkloadError, match="GetItem of a keeps failing"):
        asyncio.run(Registers(SessionClient(session, "c", {}), TABLE, "a").finish())
