"""Admission starts, queues or rejects large requests according to the router's memory budget."""

from collections.abc import Callable
from typing import Any

import pytest

from access.callers import UNRESTRICTED
from dynamo.errors import DynamoError
from router import limits
from router.counts import Subject
from router.operations.admission import Admission
from router.operations.call import Call
from runtime.memory import MemoryBudget

pytestmark = pytest.mark.unit

MIB = 1 << 20
QUERY = {"TableName": "things"}
BATCH = {"RequestItems": {"things": {"Keys": [{}] * 100}}}


class FakeCall:
    """A call that records its response bodies and error codes."""

    client_write = None
    region = host = "here"

    def __init__(self, body_bytes: int = 100) -> None:
        self.body = b"x" * body_bytes
        self.target = b""
        self.metric = 0
        self.subject = Subject()
        self.caller = UNRESTRICTED
        self.catalog_confirmed = False
        self.responses: list[bytes | str] = []

    def succeed(self, body: bytes) -> None:
        self.responses.append(body)

    def fail(self, error: DynamoError) -> None:
        self.responses.append(error.code)


class Bench:
    """Admission with a manual clock and timers."""

    def __init__(self, memory_bytes: int) -> None:
        self.now_s = 100.0
        self.timers: list[Callable[[], None]] = []
        self.started: list[Call] = []
        self.memory = MemoryBudget(memory_bytes)
        self.admission = Admission(self.memory, lambda: self.now_s, lambda _delay_ms, call: self.timers.append(call))

    def admit(self, name: str, request: dict[str, Any], body_bytes: int = 100) -> FakeCall:
        call = FakeCall(body_bytes)
        self.admission.admit(name, call, request, self.started.append)
        return call

    def run_timers(self) -> None:
        timers, self.timers = self.timers, []
        for timer in timers:
            timer()


def test_large_write_is_rejected_immediately_when_memory_is_full() -> None:
    bench = Bench(memory_bytes=2 * MIB)
    calls = [bench.admit("PutItem", {}, body_bytes=400_000) for _ in range(32)]
    assert len(bench.started) == 4
    assert [call.responses for call in calls] == [[]] * 4 + [["ServiceUnavailable"]] * 28
    assert (bench.memory.peak_bytes, bench.memory.pushed_back) == (1_600_000, 28)
    for call in bench.started:
        call.succeed(b"{}")
        call.fail(DynamoError("Twice", ""))
    assert bench.memory.used_bytes == 0


def test_large_reads_wait_until_earlier_ones_complete() -> None:
    bench = Bench(memory_bytes=64 * MIB)
    calls = [bench.admit("BatchGetItem", BATCH) for _ in range(32)]
    response = b"x" * (16 * MIB)
    while not all(call.responses for call in calls):
        assert 1 <= len(bench.started) <= 3
        bench.started.pop(0).succeed(response)
        bench.run_timers()
    assert all(len(call.responses) == 1 for call in calls)
    assert bench.memory.peak_bytes <= 64 * MIB
    assert bench.memory.used_bytes == 0


@pytest.mark.parametrize(
    ("name", "request_"),
    [
        ("TransactGetItems", {"TransactItems": [{"Get": {"TableName": "things"}}] * 100}),
        ("ExecuteTransaction", {"TransactStatements": [{}] * 100}),
    ],
)
def test_memory_budget_limits_concurrent_large_read_transactions(name: str, request_: dict[str, Any]) -> None:
    bench = Bench(memory_bytes=64 * MIB)
    for _ in range(100):
        bench.admit(name, request_)
    assert 1 <= len(bench.started) <= 16
    small = Bench(memory_bytes=64 * MIB)
    for _ in range(100):
        small.admit(name, {member: actions[:1] for member, actions in request_.items()})
    assert len(small.started) > 3 * len(bench.started), "one item is at most 400 KB"


def test_large_write_transactions_are_rejected_once_they_exceed_the_memory_budget() -> None:
    bench = Bench(memory_bytes=20 * MIB)
    calls = [bench.admit("TransactWriteItems", {"TransactItems": [{"Put": {}}]}, body_bytes=4 * MIB) for _ in range(6)]
    assert [call.responses for call in calls] == [[]] * 4 + [["ServiceUnavailable"]] * 2


def test_many_concurrent_queries_are_admitted_when_responses_have_been_small() -> None:
    bench = Bench(memory_bytes=64 * MIB)
    for _ in range(100):
        bench.admit("Query", QUERY)
        bench.started.pop().succeed(b"x" * 1000)
    for _ in range(1000):
        bench.admit("Query", QUERY)
    assert len(bench.started) == 1000


@pytest.mark.parametrize(
    ("name", "small", "large"),
    [
        ("BatchGetItem", {"RequestItems": {"things": {"Keys": [{}]}}}, BATCH),
        ("Query", QUERY | {"Limit": 1}, QUERY),
        ("ExecuteTransaction", {"TransactStatements": [{}]}, {"TransactStatements": [{}] * 100}),
        ("BatchExecuteStatement", {"Statements": [{}]}, {"Statements": [{}] * 25}),
    ],
)
def test_a_request_for_one_item_says_nothing_about_one_for_many(name, small, large):
    bench = Bench(memory_bytes=2 * MIB)
    bench.admit(name, small)
    bench.started.pop().succeed(b"x" * 1000)
    for _ in range(10):
        bench.admit(name, large)
    assert len(bench.started) == 1


def test_a_failed_read_says_nothing_about_the_size_of_responses():
    bench = Bench(memory_bytes=32 * MIB)
    bench.admit("BatchGetItem", BATCH)
    bench.started.pop().fail(DynamoError("ResourceNotFoundException", ""))
    for _ in range(10):
        bench.admit("BatchGetItem", BATCH)
    assert len(bench.started) == 1


def test_a_small_read_does_not_wait_behind_large_ones() -> None:
    # One batch reserves 16 MiB, and must leave some of the budget free.
    bench = Bench(memory_bytes=32 * MIB)
    for _ in range(100):
        bench.admit("Query", QUERY)
        bench.started.pop().succeed(b"x" * 1000)
    for _ in range(10):
        bench.admit("BatchGetItem", BATCH)
    assert (len(bench.started), bench.admission.waiting) == (1, 9)
    small = bench.admit("Query", QUERY)
    assert (len(bench.started), bench.admission.waiting) == (2, 9)
    bench.started[-1].succeed(b"{}")
    assert small.responses == [b"{}"]


def test_a_read_that_waited_too_long_is_refused() -> None:
    bench = Bench(memory_bytes=4 * MIB)
    first, second = (bench.admit("BatchGetItem", BATCH) for _ in range(2))
    bench.now_s += limits.LARGE_READS_WAIT_MS_MAX / 1000 + 1
    bench.run_timers()
    assert (first.responses, second.responses) == ([], ["ServiceUnavailable"])
    assert not bench.timers


def test_reads_are_rejected_when_the_queue_is_full(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "LARGE_READS_WAITING_MAX", 2)
    bench = Bench(memory_bytes=4 * MIB)
    calls = [bench.admit("BatchGetItem", BATCH) for _ in range(5)]
    assert [call.responses for call in calls] == [[], [], [], ["ServiceUnavailable"], ["ServiceUnavailable"]]


def test_retried_request_reserves_memory_only_once() -> None:
    bench = Bench(memory_bytes=64 * MIB)
    bench.admit("Query", QUERY)
    used = bench.memory.used_bytes
    bench.admission.admit("Query", bench.started[0], QUERY, bench.started.append)
    assert (bench.started[0] is bench.started[1], bench.memory.used_bytes) == (True, used)
