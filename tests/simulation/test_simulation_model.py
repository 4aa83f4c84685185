"""The model of replication: its properties hold for every pair of events, and each of them can fail."""

import ast
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from replication.raft.quorum_loss import TERMS_SKIPPED
from simulation.model import rules
from simulation.model.__main__ import main
from simulation.model.properties import violation_in
from simulation.model.rules import Rules
from simulation.model.search import PAIRS, search
from simulation.model.state import CHILD, INTACT, PARENT, Bounds, first_state

COVERED = (
    *("simulation/model", "simulation/safety/recoverable.py", "simulation/scripted/lone.py", "replication"),
    *("node/background/move_steps.py", "node/background/replica_mover.py", "node/hosting/placement.py"),
    *("node/splitting", "node/evaluation/split_ranges.py", "node/hosting/child_replicas.py", "node/leader/splits.py"),
    *("node/leader/leadership.py", "node/storage/in_memory.py", "topology/placement/moves.py"),
    *("simulation/safety/quorums.py", "topology/base/quorum.py"),
)
# The model passes stubs to the product's code, which compiled code would refuse.
pytestmark = [pytest.mark.simulation, pytest.mark.interpreted, pytest.mark.rotating(*COVERED, separate=True)]

ROOT = Path(__file__).parents[2]
STUCK = "decision 0012 promises a recovery, but no steps lead to a state in which all keys are served"
STUCK_WITHOUT_AZ = "with one AZ down, no steps lead to a state in which all keys are served"


@pytest.mark.parametrize("pair", PAIRS)
def test_replication_model_is_safe_for_every_pair_of_event_types(pair):
    # In a process of its own, which frees the states and the cached results.
    command = [sys.executable, "-m", "simulation.model", pair]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.split()[0] == pair


def votes_although_marked(node, replica, log, request):
    return rules.votes_for(node, replica._replace(mark=INTACT), log, request)


def counts_only_the_new_voters(membership, nodes):
    voters = tuple(voter for voter in membership.voters if voter not in membership.pair[:1])
    return replace(membership, voters=voters, pair=()).is_quorum(nodes)


def recovers_only_once(node, replica, known, knows_of_lost_tail):
    candidacy = rules.candidacy(node, replica, known, knows_of_lost_tail)
    return candidacy._replace(surveyed=()) if replica.term > TERMS_SKIPPED else candidacy


@pytest.mark.fast
@pytest.mark.parametrize(
    ("bounds", "broken", "violation"),
    [
        pytest.param(
            Bounds(losses=1, leader_changes=1),
            Rules(votes_for=votes_although_marked),
            "the parent has had two leaders in term 2",
            id="a lost disk votes",
        ),
        pytest.param(
            Bounds(leader_changes=2),
            Rules(votes_for=lambda *_: True),
            "the parent has lost a committed entry",
            id="voters do not compare logs",
        ),
        pytest.param(
            Bounds(splits=1),
            Rules(child_after_split=lambda _node, _parent, child, *_: child),
            "the child's rows are only on",
            id="a split starts no child",
        ),
        pytest.param(Bounds(cuts=1), Rules(successor=lambda *_: None), STUCK, id="a log survey never has a winner"),
        pytest.param(
            Bounds(moves=1, leader_changes=1),
            Rules(is_quorum=counts_only_the_new_voters),
            "the parent has lost a committed entry",
            id="a joint membership counts only the new voters",
        ),
        pytest.param(
            Bounds(moves=1, outages=1),
            Rules(is_quorum=lambda membership, nodes: replace(membership, pair=()).is_quorum(nodes)),
            STUCK_WITHOUT_AZ,
            id="the old and the new voter have a vote each",
        ),
    ],
)
def test_model_checker_detects_a_broken_protocol_rule(bounds, broken, violation):
    assert search(bounds, broken).failure.startswith(violation)


def test_model_checker_detects_a_group_stuck_in_recovery():
    failure = search(Bounds(cuts=1, leader_changes=1), Rules(candidacy=recovers_only_once)).failure
    assert failure.startswith(STUCK)
    assert "by all voters" in failure


@pytest.mark.fast
def test_model_checker_gives_the_shortest_counterexample_if_leases_never_expire():
    failure = search(Bounds(leases=1, leader_changes=1), Rules(has_lease=lambda *_: True)).failure
    assert [line.strip() for line in failure.splitlines()[:5]] == [
        "a holds a lease but lacks a commit",
        "0. a leads the parent in term 1, and b and c follow",
        "1. parent: b takes over from a in term 2, with the vote of c",
        "2. parent: b copies its log to c",
        "a's parent (intact) is in term 1; its log ends at 2 (term 1); voters: a, b, c",
    ]


@pytest.mark.fast
def test_model_checker_flags_parent_and_child_partitions_serving_the_same_keys():
    state = first_state(Bounds())
    both = state.with_group(CHILD, state.groups[PARENT])
    assert violation_in(both, Rules()) == "the parent and the child serve the same keys"


@pytest.mark.fast
def test_model_checker_fails_when_it_reaches_its_state_limit(capsys):
    assert main(["lost+lease", "--states-max", "10"]) == 1
    assert "FAILED: the search is incomplete: it stopped at the limit of 10 states" in capsys.readouterr().out


@pytest.mark.fast
def test_unknown_event_name_on_the_command_line_is_a_usage_error(capsys):
    with pytest.raises(SystemExit, match="2"):
        main(["move+cut", "move+typo"])
    assert "unknown pair 'move+typo'; choose from move+lost, " in capsys.readouterr().err


@pytest.mark.fast
def test_ci_runs_the_model_checker_when_any_module_imported_by_the_model_changes():
    covered = {ROOT / path for path in COVERED}
    imported = set()
    for source in (ROOT / "simulation/model").glob("*.py"):
        for node in ast.walk(ast.parse(source.read_text())):
            # The clock, the logger and the generated messages contain no rules.
            if isinstance(node, ast.ImportFrom) and node.module.partition(".")[0] not in ("runtime", "wire"):
                base = ROOT / node.module.replace(".", "/")
                imported |= {base.with_suffix(".py"), *(base / f"{alias.name}.py" for alias in node.names)}
    assert ROOT / "node/hosting/placement.py" in imported
    assert [path for path in sorted(imported) if path.exists() and covered.isdisjoint((path, *path.parents))] == []
