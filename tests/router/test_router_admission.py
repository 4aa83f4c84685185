"""Which large requests begin, wait and are refused, counted by the budget of the router."""

from __future__ import annotations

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


class Asked:
    """A request as its front door sees it."""

    client_write = None
    region = host = "here"

    def __init__(self, body_bytes: int = 100) -> None:
        self.body = b"x" * body_bytes
        self.target = b""
        self.metric = 0
        self.subject = Subject()
        self.caller = UNRESTRICTED
        self.catalog_confirmed = False
        self.answers: list[bytes | str] = []

    def succeed(self, body: bytes) -> None:
        self.answers.append(body)

    def fail(self, error: DynamoError) -> None:
        self.answers.append(error.code)


class Door:
    """Admission with time that stands still until told."""

    def __init__(self, memory_bytes: int) -> None:
        self.now_s = 100.0
        self.timers: list[Callable[[], None]] = []
        self.begun: list[Call] = []
        self.memory = MemoryBudget(memory_bytes)
        self.admission = Admission(self.memory, lambda: self.now_s, lambda _delay_ms, call: self.timers.append(call))

    def ask(self, name: str, request: dict[str, Any], body_bytes: int = 100) -> Asked:
        asked = Asked(body_bytes)
        self.admission.admit(name, asked, request, self.begun.append)
        return asked

    def run_timers(self) -> None:
        timers, self.timers = self.timers, []
        for timer in timers:
            timer()


def test_a_large_write_without_room_is_refused_at_once() -> None:
    door = Door(2 * MIB)
    asked = [door.ask("PutItem", {}, 400_000) for _ in range(32)]
    assert len(door.begun) == 4
    assert [one.answers for one in asked] == [[]] * 4 + [["ServiceUnavailable"]] * 28
    assert (door.memory.peak_bytes, door.memory.pushed_back) == (1_600_000, 28)
    for call in door.begun:
        call.succeed(b"{}")
        call.fail(DynamoError("Twice", ""))
    assert door.memory.used_bytes == 0


def test_large_reads_wait_until_others_are_answered() -> None:
    door = Door(64 * MIB)
    asked = [door.ask("BatchGetItem", BATCH) for _ in range(32)]
    response = b"x" * (16 * MIB)
    while not all(one.answers for one in asked):
        assert 1 <= len(door.begun) <= 3
        door.begun.pop(0).succeed(response)
        door.run_timers()
    assert all(len(one.answers) == 1 for one in asked)
    assert door.memory.peak_bytes <= 64 * MIB
    assert door.memory.used_bytes == 0


@pytest.mark.parametrize(
    ("name", "request_"),
    [
        ("TransactGetItems", {"TransactItems": [{"Get": {"TableName": "things"}}] * 100}),
        ("ExecuteTransaction", {"TransactStatements": [{}] * 100}),
    ],
)
def test_reads_together_are_taken_for_4_mib_until_their_answers_are_known(name: str, request_: dict[str, Any]) -> None:
    door = Door(64 * MIB)
    for _ in range(100):
        door.ask(name, request_)
    assert 1 <= len(door.begun) <= 16
    small = Door(64 * MIB)
    for _ in range(100):
        small.ask(name, {member: actions[:1] for member, actions in request_.items()})
    assert len(small.begun) > 3 * len(door.begun), "one item is at most 400 KB"


def test_a_large_transaction_that_writes_takes_what_its_body_has() -> None:
    door = Door(20 * MIB)
    asked = [door.ask("TransactWriteItems", {"TransactItems": [{"Put": {}}]}, 4 * MIB) for _ in range(6)]
    assert [one.answers for one in asked] == [[]] * 4 + [["ServiceUnavailable"]] * 2


def test_small_answers_of_a_table_let_more_of_its_reads_begin() -> None:
    door = Door(64 * MIB)
    for _ in range(100):
        door.ask("Query", QUERY)
        door.begun.pop().succeed(b"x" * 1000)
    for _ in range(1000):
        door.ask("Query", QUERY)
    assert len(door.begun) == 1000


def test_a_small_read_does_not_wait_behind_large_ones() -> None:
    door = Door(16 * MIB)
    for _ in range(100):
        door.ask("Query", QUERY)
        door.begun.pop().succeed(b"x" * 1000)
    for _ in range(10):
        door.ask("BatchGetItem", BATCH)
    assert (len(door.begun), door.admission.waiting) == (1, 9)
    door.begun.pop().succeed(b"{}")
    door.run_timers()
    door.ask("Query", QUERY)
    assert door.begun[-1].target == b""
    assert len(door.begun) >= 2


def test_a_read_that_waited_too_long_is_refused() -> None:
    door = Door(4 * MIB)
    first, second = (door.ask("BatchGetItem", BATCH) for _ in range(2))
    door.now_s += limits.LARGE_READS_WAIT_MS_MAX / 1000 + 1
    door.run_timers()
    assert (first.answers, second.answers) == ([], ["ServiceUnavailable"])
    assert not door.timers


def test_no_more_reads_wait_than_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "LARGE_READS_WAITING_MAX", 2)
    door = Door(4 * MIB)
    asked = [door.ask("BatchGetItem", BATCH) for _ in range(5)]
    assert [one.answers for one in asked] == [[], [], [], ["ServiceUnavailable"], ["ServiceUnavailable"]]


def test_a_call_that_comes_again_is_counted_once() -> None:
    door = Door(64 * MIB)
    door.ask("Query", QUERY)
    used = door.memory.used_bytes
    door.admission.admit("Query", door.begun[0], QUERY, door.begun.append)
    assert (door.begun[0] is door.begun[1], door.memory.used_bytes) == (True, used)
