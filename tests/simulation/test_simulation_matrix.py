"""A sample of the single faults and the pairs of faults. `make matrix` and `make pairs` run all of them."""

import re
from collections import Counter
from itertools import product

import pytest

from simulation.batch.outcome import SeedOutcome
from simulation.matrix.__main__ import PAGE, main
from simulation.matrix.activities import ACTIVITIES
from simulation.matrix.cases import DAX, PAIR_ACTIVITIES, Case, cases, pair_cases
from simulation.matrix.faults import DELAYS_MS, FAULTS, Fault
from simulation.matrix.run import CANCELLED, WAITS, run_case
from simulation.matrix.tables import matrix_table, pairs_table, with_table

pytestmark = [pytest.mark.simulation, pytest.mark.fast]


def case(activity: str, fault: str, *victim: str, start: int = 0, delay_ms: int = 0) -> Case:
    return Case(activity, (Fault(fault, victim, delay_ms),), seed=1, start=start)


def pair(activity: str, first: Fault, second: Fault, apart_s: float = 0.0) -> Case:
    return Case(activity, (first, second), seed=1, start=30, apart_s=apart_s)


def name_of(case: Case) -> str:
    faults = ("-".join((one.name, *one.victim, str(one.delay_ms))) for one in case.faults)
    return f"{case.activity}-{'+'.join(faults)}"


@pytest.mark.parametrize(
    "sample",
    [
        pytest.param(case("backfill", "link-cut", "n1", "n3"), marks=pytest.mark.slow),
        pytest.param(case("backfill", "az-isolated", "n3", start=3), marks=pytest.mark.slow),
        case("transactions", "az-killed", "n1", "r1", start=50),
        pytest.param(case("transactions", "router-link-cut", "r1", "n2", start=50), marks=pytest.mark.slow),
    ],
    ids=name_of,
)
def test_backfills_and_transactions_complete_under_a_single_fault(sample: Case) -> None:
    outcome = run_case(sample)
    assert (outcome.violation, outcome.situations) == ("", [])


@pytest.mark.slow
@pytest.mark.parametrize(
    "sample",
    [
        case("items", "disk-slow", "n1", delay_ms=50),
        case("items", "az-slow", "n1", "r1", delay_ms=1200),
        case("transactions", "node-slow", "n1", delay_ms=450),
        case("items", "router-link-slow", "r1", "n2", delay_ms=50),
        case("items", "link-slow", "n1", "n2", delay_ms=50),
        case("items", "node-slow", "n2", delay_ms=5000),
        # Two clients enable recovery at once after the catalog's failover.
        case("backups", "az-slow", "n3", delay_ms=5000),
        case("vector-index", "az-slow", "n1", "r1", start=73, delay_ms=5000),
        case(DAX, "link-cut", "d1", "d2"),
    ],
    ids=name_of,
)
def test_requests_are_fast_again_and_status_names_the_slow_part(sample: Case) -> None:
    assert run_case(sample).violation == ""


SLOW_DISK = Fault("disk-slow", ("n1",), delay_ms=1200)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sample", "terms"),
    [
        (pair("items", Fault("link-cut", ("n2", "n3")), SLOW_DISK, apart_s=2.0), 0),
        (pair("items", SLOW_DISK, Fault("disk-slow", ("n2",), delay_ms=1200)), 0),
        (pair("items", Fault("node-killed", ("n3",)), SLOW_DISK), 1),
        (pair("items", Fault("node-slow", ("n3",), delay_ms=450), Fault("node-paused", ("n1",))), 2),
        (
            pair(
                "items", Fault("link-slow", ("n1", "n2"), delay_ms=1200), Fault("node-isolated", ("n3",)), apart_s=4.0
            ),
            2,
        ),
    ],
    ids=lambda value: name_of(value) if isinstance(value, Case) else "",
)
def test_majority_with_a_slow_part_serves_without_flapping(sample: Case, terms: int) -> None:
    outcome = run_case(sample)
    assert outcome.violation == ""
    assert outcome.counts["terms"] <= terms


@pytest.mark.slow
def test_encryption_ends_although_a_node_needs_seconds_to_report() -> None:
    outcome = run_case(case("encryption", "node-slow", "n2", delay_ms=1200))
    assert (outcome.violation, outcome.situations) == ("", [])


@pytest.mark.slow
def test_index_updates_take_a_detour_through_a_slow_node() -> None:
    faults = Fault("node-slow", ("n3",), delay_ms=450), Fault("link-cut-one-way", ("n2", "n1"))
    assert run_case(pair("backfill", *faults)._replace(start=0)).violation == ""


@pytest.mark.slow
def test_finished_election_does_not_delay_the_next_one_over_a_slow_link() -> None:
    faults = Fault("node-killed", ("n1",)), Fault("link-slow", ("n2", "n3"), delay_ms=1200)
    assert run_case(pair("backfill", *faults, apart_s=0.7)._replace(start=58)).violation == ""


@pytest.mark.slow
def test_node_that_has_restarted_with_a_hung_disk_does_not_count_as_fast() -> None:
    faults = Fault("syncs-hang", ("n3",)), Fault("disk-slow", ("n2",), delay_ms=1200)
    assert run_case(pair("items", *faults, apart_s=4.0)).violation == ""


@pytest.mark.slow
@pytest.mark.parametrize("sample", pair_cases(1)[7::220], ids=name_of)
def test_sample_of_the_pairs_stops_no_partition_and_no_job(sample: Case) -> None:
    assert run_case(sample).violation == ""


def test_pairs_cover_every_two_kinds_of_fault_that_can_leave_a_majority() -> None:
    found = {(run.activity, frozenset(fault.name for fault in run.faults)) for run in pair_cases(1)}
    stop_a_node = {
        "node-killed",
        "node-paused",
        "node-isolated",
        "az-killed",
        "az-isolated",
        "syncs-hang",
        "reads-hang",
    }
    missing = {
        frozenset((one, other))
        for activity, one, other in product(PAIR_ACTIVITIES, FAULTS, FAULTS)
        if (activity, frozenset((one, other))) not in found
    }
    assert {names for names in missing if not names <= stop_a_node} == {frozenset(["router-killed"])}


def test_every_activity_meets_every_slow_fault_at_every_delay() -> None:
    found = {(run.activity, run.faults[0].name, run.faults[0].delay_ms) for run in cases(1)}
    slow = [name for name, kind in FAULTS.items() if kind.delays_per_write]
    assert found >= set(product(ACTIVITIES, slow, DELAYS_MS))


@pytest.mark.slow
def test_snapshot_transfer_is_reported_as_waiting_while_the_link_is_down() -> None:
    outcome = run_case(case("snapshot", "link-cut", "n1", "n3"))
    assert (outcome.violation, outcome.situations) == ("", [WAITS])


@pytest.mark.slow
def test_replica_move_is_cancelled_or_completed_when_its_az_fails() -> None:
    outcomes = [run_case(case("move", "az-killed", "n1", "n4", "r1", start=start)) for start in (0, 33)]
    assert [(outcome.violation, outcome.situations) for outcome in outcomes] == [("", [CANCELLED]), ("", [])]


def test_simulation_reports_a_violation_when_a_partition_loses_its_majority() -> None:
    outcome = run_case(case("transactions", "node-isolated", "n1", "n2"))
    assert "has succeeded for 2." in outcome.violation
    assert outcome.situations == []


def test_each_fault_is_injected_at_several_points_in_each_operation() -> None:
    runs = {(run.activity, run.faults[0].name, run.start) for run in cases(1) if run.activity != DAX}
    starts = Counter((activity, fault) for activity, fault, _ in runs)
    assert min(starts.values()) > 1 or {activity for activity, _ in starts if starts[activity, _] == 1} == {"repair"}
    assert len(starts) == len(ACTIVITIES) * len(FAULTS)


def test_every_known_limitation_cited_in_the_simulation_code_is_documented() -> None:
    sources = " ".join(path.read_text() for path in (PAGE.parents[2] / "simulation").rglob("*.py"))
    named = set(re.findall(r'known\s+limit\s+"([^"]+)"', sources, re.IGNORECASE))
    listed = set(re.findall(r"^\| ([^|]+) \|", PAGE.read_text().partition("## Known limits")[2], re.MULTILINE))
    assert "No majority" in named
    assert named <= listed


def outcome(gap_ms: int, terms: int, *situations: str, violation: str = "") -> SeedOutcome:
    counts = {"gap_ms": gap_ms, "terms": terms}
    return SeedOutcome(seed=1, violation=violation, counts=counts, situations=list(situations))


def test_table_of_pairs_replaces_only_its_own_table_on_the_page() -> None:
    killed, cut = Fault("node-killed", ("n3",)), Fault("link-cut", ("n2", "n3"))
    table = pairs_table(
        {pair("items", killed, cut): outcome(700, 1), pair("move", SLOW_DISK, killed): outcome(2400, 2)}
    )
    assert table.splitlines()[2:] == ["| Without a slow part | 0.7 / 1 |", "| With a slow part | 2.4 / 2 |"]
    page = "| Fault | x |\n\n| Two faults | old |\n| old |\n\ntext\n"
    assert with_table(page, table) == f"| Fault | x |\n\n{table}\ntext\n"


def test_results_table_shows_the_worst_result_for_each_fault() -> None:
    outcomes = {
        case("move", "node-killed", "n1"): outcome(700, 1),
        case("move", "node-killed", "n4"): outcome(200, 2, WAITS),
        case("split", "node-killed", "n1"): outcome(800, 1),
        case("dax", "node-killed", "d1"): outcome(2800, 1),
        case("move", "az-killed", "n1", "n4"): outcome(200, 0, CANCELLED),
        case("move", "az-killed", "n3"): outcome(300, 1),
        case("move", "link-cut", "n1", "n2"): outcome(200, 0, violation="the job has not ended"),
        case("move", "link-cut", "n1", "n3"): outcome(200, 0),
    }
    assert matrix_table(outcomes).splitlines()[2:] == [
        "| `node-killed` | 0.8 / 2 | 2.8 / 1 | `move` |",
        "| `az-killed` | 0.3 / 1 | – | `move` (cancelled) |",
        "| `link-cut` | **failed** | – | – |",
    ]


@pytest.mark.slow
@pytest.mark.parametrize("options", [[], ["--trace"]], ids=["pool", "trace"])
def test_filtered_matrix_run_does_not_rewrite_the_documentation_page(options, tmp_path, capsys) -> None:
    page = tmp_path / "page.md"
    page.write_text(before := PAGE.read_text())
    assert main(["--activity", "items", "--fault", "link-cut", "--victim", "n1,n2", *options], page) == 0
    output = capsys.readouterr().out
    assert "1 run: 0 failed" in output
    assert ("fault injected: link-cut" in output) == bool(options)
    assert page.read_text() == before
