"""The checkers for sets, bank totals, counter bounds and the staleness of eventually consistent reads."""

import math
import random

import pytest

from testbed.histories.check import check_history
from testbed.histories.records import Action, Call, list_text, totals_text
from testbed.histories.results import Verdict
from testbed.histories.sessions import report_sessions
from testbed.histories.sets import check_set
from testbed.histories.single_copy import REGISTER, Shape, mutations, single_copy
from testbed.histories.staleness import BUCKETS_MS, to_text
from testbed.histories.totals import check_bounds, check_total

pytestmark = pytest.mark.unit

OPEN = math.inf


def insert(start: float, end: float, element: str) -> Call:
    return Call(key="s", action=Action.INSERT, invoked_at=start, returned_at=end, value=element)


def read(start: float, end: float, *elements: str, strong: bool = True, key: str = "s") -> Call:
    observed = list_text(elements) or None
    return Call(key=key, action=Action.READ, invoked_at=start, returned_at=end, observed=observed, is_strong=strong)


def put(start: float, end: float, value: str, client: str = "") -> Call:
    return Call(key="k", action=Action.PUT, invoked_at=start, returned_at=end, value=value, client=client)


def add(start: float, end: float, total: str | None = None) -> Call:
    return Call(key="n", action=Action.ADD, invoked_at=start, returned_at=end, observed=total)


SETS = {
    "element is present": ([insert(0, 1, "a"), read(2, 3, "a")], ""),
    "acknowledged element is lost": ([insert(0, 1, "a"), read(2, 3)], "lost"),
    "read during the insert": ([insert(0, 5, "a"), read(2, 3), read(6, 7, "a")], ""),
    "open insert never takes effect": ([insert(0, OPEN, "a"), read(2, 3)], ""),
    "open insert takes effect late": ([insert(0, OPEN, "a"), read(2, 3), read(4, 5, "a")], ""),
    "open insert is seen and then disappears": ([insert(0, OPEN, "a"), read(2, 3, "a"), read(4, 5)], "lost"),
    "element is missing and then reappears": ([insert(0, 1, "a"), read(2, 3), read(4, 5, "a")], "resurrected"),
    "element was never inserted": ([read(2, 3, "a")], "phantoms"),
    "element is read before its insert": ([read(0, 1, "a"), insert(2, 3, "a"), read(4, 5, "a")], "phantoms"),
    "stale eventual read": ([insert(0, 1, "a"), read(2, 3, strong=False), read(4, 5, "a")], ""),
}


@pytest.mark.parametrize(("calls", "anomaly"), SETS.values(), ids=SETS)
def test_set_checker_reports_lost_resurrected_and_phantom_elements(calls: list[Call], anomaly: str) -> None:
    report = check_set(calls)
    for kind in ("lost", "resurrected", "phantoms"):
        assert list(getattr(report, kind)) == (["a"] if kind == anomaly else [])
    assert (report.verdict is Verdict.LINEARIZABLE) == (not anomaly)


def test_check_for_lost_inserts_is_inconclusive_without_a_final_read() -> None:
    report = check_set([insert(0, 1, "a"), read(2, 3, "a"), insert(4, 5, "b")])
    assert report.verdict is Verdict.UNDECIDED
    assert report.unread == 1


def test_bank_checker_reports_wrong_totals_overdrafts_and_invalid_snapshots() -> None:
    def snapshot(**balances: int) -> Call:
        return Call(key="b", action=Action.READ, invoked_at=0, returned_at=1, observed=totals_text(balances))

    assert check_total([snapshot(x=70, y=30)], 100) == []
    assert "total is 90" in check_total([snapshot(x=70, y=30), snapshot(x=70, y=20)], 100)[0]
    assert "overdrawn" in check_total([snapshot(x=110, y=-10)], 100)[0]
    assert "not a valid snapshot" in check_total([read(0, 1, "nonsense")], 100)[0]


BOUNDS = [
    pytest.param([add(0, 1), add(2, OPEN), read(3, 4, "1", key="n")], "", id="open addition did not happen"),
    pytest.param([add(0, 1), add(2, OPEN), read(3, 4, "2", key="n")], "", id="open addition happened"),
    pytest.param([add(0, 1), add(2, 3), read(4, 5, "1", key="n")], "acknowledged before", id="lost addition"),
    pytest.param([add(0, 1), read(4, 5, "2", key="n")], "had been attempted", id="extra addition"),
    pytest.param([add(0, 1), read(4, 5, key="n", strong=False)], "", id="an eventual read may be stale"),
]


@pytest.mark.parametrize(("calls", "problem"), BOUNDS)
def test_counter_value_must_lie_between_acknowledged_and_attempted_increments(calls: list[Call], problem: str) -> None:
    problems = check_bounds(calls)
    assert problem in problems[0] if problem else not problems


def eventual(at: float, observed: str | None, client: str = "r", key: str = "k") -> Call:
    return Call(
        key=key,
        action=Action.READ,
        invoked_at=at,
        returned_at=at + 0.001,
        observed=observed,
        is_strong=False,
        client=client,
        router_az="az-a",
        served_az="az-b",
    )


HISTORY = [put(0, 1, "a", "w"), put(2, 3, "b", "w"), put(4, 5, "c", "w")]
SESSIONS = [
    pytest.param(HISTORY, eventual(6, "c"), (0, 0), id="the newest value"),
    pytest.param(HISTORY, eventual(6, "b"), (1, 1000), id="one version behind, for a second"),
    pytest.param(HISTORY, eventual(6, "a"), (2, 3000), id="two versions behind, since the first was acknowledged"),
    pytest.param(HISTORY, eventual(6, None), (3, 5000), id="no item after three writes"),
    pytest.param(HISTORY, eventual(4.5, "b"), (0, 0), id="a write in flight is ignored"),
    pytest.param([*HISTORY, put(4, OPEN, "d")], eventual(6, "b"), (1, 1000), id="an open write is ignored"),
    pytest.param([put(0, 5, "a"), put(1, 5, "b")], eventual(6, "a"), (0, 0), id="concurrent writes have no order"),
    pytest.param(
        [*HISTORY, put(6, OPEN, "d"), read(7, 8, "d", key="k")],
        eventual(9, "c"),
        (1, 1000),
        id="an open write counts from when it was first read",
    ),
    pytest.param(
        [add(0, 1, "1"), add(2, 3, "2"), add(4, 5, "3")],
        eventual(6, "1", key="n"),
        (2, 3000),
        id="a counter behind by two",
    ),
]


@pytest.mark.parametrize(("calls", "seen", "expected"), SESSIONS)
def test_staleness_of_an_eventual_read_is_measured_in_versions_and_time(
    calls: list[Call], seen: Call, expected: tuple[int, float]
) -> None:
    versions_behind, stale_ms = expected
    report = report_sessions([*calls, seen])
    assert (report.total.stale, report.total.stale_ms_max) == (bool(versions_behind), pytest.approx(stale_ms))
    if versions_behind:
        assert report.total.versions_behind == ((versions_behind, 1),)
    assert report.is_sound


def test_report_counts_monotonic_read_and_read_your_writes_anomalies() -> None:
    calls = [*HISTORY, eventual(6, "c"), eventual(7, "b"), eventual(8, "b", "other"), eventual(9, "a", "w")]
    report = report_sessions(calls)
    assert (report.total.went_back, report.total.missed_own_write) == (1, 1)
    (row,) = report.by_az
    assert (row.router_az, row.served_az, row.reads, row.stale) == ("az-a", "az-b", 4, 3)
    assert sum(row.histogram) == 3
    assert len(row.histogram) == len(BUCKETS_MS) + 1
    assert "router in az-a, served from az-b: 4 reads, 3 stale" in to_text(report)


@pytest.mark.parametrize(
    "calls",
    [
        pytest.param([*HISTORY, eventual(6, "x")], id="a value that was never written"),
        pytest.param([*HISTORY, eventual(3.5, "c")], id="a value that is written later"),
        pytest.param([*HISTORY[:1], Call(key="k", action=Action.SWAP_IF, invoked_at=2, returned_at=3, expected="x",
                      value="y", failed=True, observed="a"), eventual(6, "y")], id="a value whose swap failed"),
        pytest.param([add(0, 1, "1"), eventual(6, "2", key="n")], id="a sum that was not reached"),
    ],
)  # fmt: skip
def test_eventual_read_of_an_unwritten_value_is_a_violation(calls: list[Call]) -> None:
    findings = check_history(calls)
    assert findings.verdict is Verdict.VIOLATED
    assert not findings.sessions.is_sound
    assert "PHANTOM" in to_text(findings.sessions)


@pytest.mark.parametrize("seed", range(5))
def test_staleness_checker_reports_no_anomalies_for_a_linearizable_history(seed: int) -> None:
    print(f"seed {seed}")
    calls = single_copy(random.Random(seed), Shape(actions=REGISTER, calls=400))
    for call in calls:
        call.is_strong = call.action is not Action.READ
    report = report_sessions(calls)
    assert report.total.reads > 50
    assert (report.total.stale, report.total.went_back, report.total.missed_own_write) == (0, 0, 0)
    assert report.is_sound


def test_history_with_mixed_workloads_is_verified_by_every_applicable_checker() -> None:
    rng = random.Random(3)
    register = single_copy(rng, Shape(), "k")
    bank = Call(key="b", action=Action.READ, invoked_at=0, returned_at=1, observed="x=70 y=30")
    calls = [*register, add(0, 1, "1"), read(2, 3, "1", key="n"), insert(0, 1, "a"), read(2, 3, "a"), bank]
    write = Call(key="e", action=Action.PUT, invoked_at=0, returned_at=1, value="e1")
    findings = check_history([*calls, write, eventual(6, "e1", key="e")], {"b": 100})
    assert findings.verdict is Verdict.LINEARIZABLE
    assert [finding.checker for finding in findings.findings] == [
        "linearizability",
        "counter bounds",
        "bank totals",
        "sets",
        "eventual reads show what somebody wrote",
    ]
    assert check_history([]).verdict is Verdict.UNDECIDED
    mutated = next(iter(mutations(rng, register).values()))
    assert check_history(mutated).findings[0].details.startswith("k: VIOLATED")
