"""How a run classifies cancelled transactions, and detects locks that are held too long."""

import json
from typing import Any

import pytest

from chaos import expect
from chaos.clients.log import CallOutcome
from chaos.clients.session import classify_reply
from chaos.expect import Measurements
from chaos.locks import LockWatch
from chaos.result import FaultSpan, Locks
from chaos.scenario import Expectations
from testbed.harness.connection import Reply
from wire import data_pb2 as pb

pytestmark = pytest.mark.unit


def reply(code: str, **members: Any) -> Reply:
    return Reply(400, json.dumps({"__type": f"com.amazonaws.dynamodb.v20120810#{code}"} | members).encode(), "")


@pytest.mark.parametrize(
    ("reasons", "outcome", "label"),
    [
        (["None", "TransactionConflict"], CallOutcome.OK, "cancelled: TransactionConflict"),
        (["ConditionalCheckFailed", "None"], CallOutcome.OK, ""),
        (["ProvisionedThroughputExceeded"], CallOutcome.FAILED, "cancelled: ProvisionedThroughputExceeded"),
        (["None", "ThrottlingError"], CallOutcome.FAILED, "cancelled: ThrottlingError"),
        (["ValidationError"], CallOutcome.UNKNOWN, "unexpected cancelled: ValidationError"),
        ([], CallOutcome.UNKNOWN, "unexpected cancelled: "),
    ],
)
def test_cancelled_transaction_has_an_unknown_outcome_if_the_reason_is_unexpected(
    reasons: list[str], outcome: CallOutcome, label: str
) -> None:
    cancelled = reply("TransactionCanceledException", CancellationReasons=[{"Code": reason} for reason in reasons])
    found = classify_reply(cancelled, "transfer")
    assert (found[0], found[1], found[3]) == (outcome, label, outcome is CallOutcome.OK)


def test_transaction_in_progress_exception_counts_as_an_unknown_outcome() -> None:
    assert classify_reply(reply("TransactionInProgressException"), "transfer")[0] is CallOutcome.UNKNOWN


def node_report(node: str, *, recovered: int = 0, **members: Any) -> pb.TransactionsReply:
    return pb.TransactionsReply(node_id=node, recovered=recovered, **members)


def ended(number: int, locked_ms: int, ended_at_ms: int) -> pb.EndedTransaction:
    return pb.EndedTransaction(id=bytes([number]), partition=1, locked_ms=locked_ms, ended_at_ms=ended_at_ms)


class EmptyTarget:
    members = ()

    def status(self) -> Any:
        return type("Status", (), {"cluster_id": "c"})()


def test_transaction_lock_statistics_are_deduplicated_and_grouped_by_fault() -> None:
    watch = LockWatch(EmptyTarget())  # type: ignore[arg-type]
    held = pb.OpenTransaction(id=b"\x09", partition=2, locked_ms=700)
    # The first transaction ended ten seconds before the fault.
    transactions = [ended(1, locked_ms=5, ended_at_ms=990_000), ended(2, locked_ms=800, ended_at_ms=1_000_000)]
    first = node_report("n1", ended=transactions, recovered=2)
    watch.note([first], wall_ms=1_000_000)
    # n1 repeats its report. n2 restarts between its two reports, which resets its counter.
    watch.note([first, node_report("n2", recovered=3)], wall_ms=1_000_000)
    watch.note([first, node_report("n2", recovered=1, open=[held])], wall_ms=1_000_000)
    fault = FaultSpan(name="kill", victim="r1", began_s=-0.5, ended_s=1.0)
    found = watch.result([fault])
    assert (found.seen, found.max_ms, found.recovered, found.open_at_end) == (3, 800.0, 6, 1)
    assert (found.after_faults[0].seen, found.after_faults[0].max_ms) == (2, 800.0)


def test_lock_statistics_keep_long_locks_through_a_failover_and_exclude_earlier_ones() -> None:
    watch = LockWatch(EmptyTarget())  # type: ignore[arg-type]
    earlier = ended(1, locked_ms=9000, ended_at_ms=0)
    watch.note([node_report("n1", ended=[earlier], recovered=5)], wall_ms=1000)
    watch.discard_earlier()
    held = pb.OpenTransaction(id=b"\x03", partition=1, locked_ms=700)
    # n1 proposes the end of transaction 2, and is killed before that commits.
    last = node_report("n1", ended=[earlier, ended(2, 5, 1000)], open=[held], recovered=5, led_partitions=[1])
    watch.note([last], wall_ms=1000)
    watch.note([], wall_ms=1100)
    assert watch.result([]).open_at_end == 1, "no leader has reported its release"
    watch.note([node_report("n2", ended=[ended(2, 900, 1900)], recovered=1, led_partitions=[1])], wall_ms=1900)
    found = watch.result([])
    assert (found.seen, found.p50_ms, found.max_ms, found.recovered, found.open_at_end) == (2, 700, 900, 1, 0)


LOCKS = Locks(seen=9, p50_ms=5.0, p99_ms=900.0, max_ms=950.0, recovered=2, open_at_end=0, after_faults=())


@pytest.mark.parametrize(
    ("given", "locks", "missed"),
    [
        ({"locked_ms": {"max": 1000}, "recovered_transactions": 2}, LOCKS, set()),
        ({"locked_ms": {"max": 900}, "recovered_transactions": 3}, LOCKS, {"locked_ms", "recovered_transactions"}),
        ({}, Locks(seen=1, p50_ms=1, p99_ms=1, max_ms=1, recovered=0, open_at_end=1, after_faults=()), {"locks"}),
        ({"locked_ms": {"max": 1000}}, None, {"locks"}),
        ({}, None, set()),
    ],
    ids=["met", "too long and too few recovered", "stays locked", "not measured", "no transactions"],
)
def test_scenario_fails_if_transaction_lock_expectations_are_not_met(
    given: dict[str, Any], locks: Locks | None, missed: set[str]
) -> None:
    evaluated = expect.evaluate(Expectations.model_validate(given), Measurements(converged_s=1.0, locks=locks))
    assert {line.name for line in evaluated if not line.held} == missed
