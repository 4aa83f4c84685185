"""The checks of a chaos run detect the violations that they are meant to."""

import math

import pytest

from chaos import staleness, verdicts
from chaos.clients.log import CallOutcome
from chaos.clients.session import classify_reply
from chaos.workloads.agreement import agreement
from local.clients.replica_comparison import Comparison, Difference, PartitionComparison
from testbed.harness.connection import Reply
from testbed.histories.records import Action, Call, list_text, totals_text
from testbed.workloads.bank import ACCOUNTS, OPENING_BALANCE, TOTAL, balances_in

pytestmark = pytest.mark.unit


def put(value: str, began: float, ended: float = math.inf) -> Call:
    return Call(key="k", action=Action.PUT, invoked_at=began, returned_at=ended, value=value)


def read(value: str | None, began: float, ended: float, *, strong: bool = True, client: str = "c") -> Call:
    return Call(
        key="k",
        action=Action.READ,
        invoked_at=began,
        returned_at=ended,
        observed=value,
        is_strong=strong,
        client=client,
        router_az="az-a",
    )


def test_stale_strong_read_is_a_violation() -> None:
    assert held([put("a", 0, 1), put("b", 2, 3), read("b", 4, 5)])
    found = verdicts.of_history([put("a", 0, 1), put("b", 2, 3), read("a", 4, 5)], {})
    assert [verdict.held for verdict in found] == [False]
    assert "k" in found[0].violations[0]


def test_eventual_read_may_be_stale_but_must_return_a_written_value() -> None:
    stale = [put("a", 0, 1), put("b", 2, 3), read("a", 4, 5, strong=False)]
    assert held(stale)
    assert not held([put("a", 0, 1), read("x", 4, 5, strong=False)])
    assert not held([put("a", 6, 7), read("a", 4, 5, strong=False)])


def held(calls: list[Call]) -> bool:
    return all(verdict.held for verdict in verdicts.of_history(calls, {}))


def test_read_staleness_is_measured_from_the_acknowledgement_of_a_newer_write() -> None:
    calls = [put("a", 0, 1), put("b", 2, 3), read("b", 3.5, 3.6, strong=False), read("a", 3.8, 3.9, strong=False)]
    row = staleness.by_zone(calls)[0]
    assert (row.az, row.reads, row.stale, row.went_back) == ("az-a", 2, 1, 1)
    assert row.max_ms == pytest.approx(800, abs=1)
    assert sum(count for _, count in row.histogram) == 1


def test_read_concurrent_with_a_write_is_not_stale() -> None:
    calls = [put("a", 0, 1), put("b", 2, 3), read("a", 2.5, 2.6, strong=False)]
    assert staleness.by_zone(calls)[0].stale == 0


def added(action: Action, count: int, *, unknown: int = 0) -> list[Call]:
    """`count` sequential additions that returned, followed by `unknown` additions that did not."""
    return [
        Call(
            key="k",
            action=action,
            invoked_at=number,
            returned_at=number + 0.5 if number < count else math.inf,
            value=f"{number}" if action is Action.INSERT else None,
            observed=str(number + 1) if action is Action.ADD and number < count else None,
        )
        for number in range(count + unknown)
    ]


@pytest.mark.parametrize(("value", "holds"), [("5", True), ("7", True), ("4", False), ("8", False)])
def test_counter_check_fails_only_if_increments_were_lost_or_applied_too_often(value: str, holds: bool) -> None:
    assert held([*added(Action.ADD, 5, unknown=2), read(value, 90, 90)]) is holds


@pytest.mark.parametrize(
    ("elements", "holds"), [(["0", "1", "2"], True), (["0", "1"], True), (["0"], False), (["0", "1", "9"], False)]
)
def test_set_checker_detects_lost_elements_and_elements_that_were_never_written(
    elements: list[str], holds: bool
) -> None:
    assert held([*added(Action.INSERT, 2, unknown=1), read(list_text(elements), 90, 90)]) is holds


@pytest.mark.parametrize(("debited", "credited", "holds"), [(5, 5, True), (5, 0, False), (105, 105, False)])
def test_bank_check_fails_on_a_wrong_total_or_a_negative_balance(debited: int, credited: int, holds: bool) -> None:
    state = bank([OPENING_BALANCE - debited, OPENING_BALANCE + credited, *[OPENING_BALANCE] * (len(ACCOUNTS) - 2)])
    assert bank_held(totals_text(balances_in({"pk": {"S": "k"}, **state}))) is holds


def test_missing_bank_accounts_are_a_violation() -> None:
    assert not bank_held(None)


def bank_held(text: str | None) -> bool:
    return all(verdict.held for verdict in verdicts.of_history([read(text, 1, 2)], {"k": TOTAL}))


SAME, DOWN = Comparison(5, rows=7), Comparison(0, unknown=["no connection"])
DIFFERENT = Comparison(5, rows=7, differences=[Difference(b"k", "n1", 1, 2)])


@pytest.mark.parametrize(
    ("replicas", "stale", "holds", "decided", "violation"),
    [
        pytest.param((SAME, SAME, SAME), [], True, True, "", id="equal"),
        pytest.param((SAME, SAME, SAME), ["k is stale"], False, True, "k is stale", id="stale read"),
        pytest.param((SAME, SAME, DIFFERENT), [], False, True, "n3 differs from n1", id="different"),
        pytest.param((SAME, DIFFERENT, DOWN), [], False, True, "n2 differs from n1", id="different and skipped"),
        pytest.param((SAME, SAME, DOWN), [], False, False, "n3 was not compared: no connection", id="skipped"),
        pytest.param((), [], False, False, "nothing to compare", id="no replicas"),
    ],
)
def test_replicas_agree_only_if_every_replica_was_compared(
    replicas: tuple[Comparison, ...], stale: list[str], holds: bool, decided: bool, violation: str
) -> None:
    found = agreement([PartitionComparison(1, dict(zip(("n1", "n2", "n3"), replicas, strict=False)))], stale)
    assert (found.held, found.decided) == (holds, decided)
    assert violation in "".join(found.violations)
    assert (found.detail == "7 rows in 1 partition compared on n1, n2, n3") is (bool(replicas) and DOWN not in replicas)


def bank(balances: list[int]) -> dict[str, dict[str, str]]:
    return {f"a{number}": {"N": str(balance)} for number, balance in enumerate(balances)}


@pytest.mark.parametrize(
    ("status", "code", "kind", "outcome"),
    [
        (500, "InternalServerError", "write", CallOutcome.UNKNOWN),
        (500, "InternalServerError", "read", CallOutcome.FAILED),
        (503, "ServiceUnavailable", "write", CallOutcome.FAILED),
        (400, "ThrottlingException", "write", CallOutcome.FAILED),
        (400, "ProvisionedThroughputExceededException", "write", CallOutcome.FAILED),
        (400, "RequestLimitExceeded", "write", CallOutcome.FAILED),
        (400, "ConditionalCheckFailedException", "write", CallOutcome.OK),
        (400, "ValidationException", "write", CallOutcome.UNKNOWN),
    ],
)
def test_error_response_is_classified_by_whether_it_may_have_taken_effect(
    status: int, code: str, kind: str, outcome: CallOutcome
) -> None:
    body = b'{"__type": "com.amazonaws.dynamodb.v20120810#%s"}' % code.encode()
    found, label, _, condition_failed = classify_reply(Reply(status, body, ""), kind)
    assert found is outcome
    assert label.startswith("unexpected") is (code == "ValidationException")
    assert condition_failed is (code == "ConditionalCheckFailedException")
