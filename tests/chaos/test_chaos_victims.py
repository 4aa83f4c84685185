"""Victim expressions: their grammar, the processes that they select, and selection by seed."""

import random
from dataclasses import replace

import pytest

from chaos import victims
from chaos.targets.roster import Member
from chaos.victims import ClusterView, NoVictim, NoVictimYet

pytestmark = pytest.mark.unit

MEMBERS = [Member(f"n{n}", f"az-{az}", is_router=False) for n, az in enumerate("abc", 1)]
MEMBERS += [Member(f"r{n}", f"az-{az}", is_router=True) for n, az in enumerate("abc", 1)]
VIEW = ClusterView(MEMBERS, {0: "n1", 1: "n1", 2: "n1", 3: "n2", 4: ""}, {"first": ["n2", "r2"]})


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("n2", ["n2"]),
        ("r1", ["r1"]),
        ("az-c", ["n3", "r3"]),
        ("leader of partition 3", ["n2"]),
        ("leader of the catalog", ["n1"]),
        ("az of leader of partition 3", ["n2", "r2"]),
        ("node in az of leader of partition 3", ["n2"]),
        ("same as first", ["n2", "r2"]),
    ],
)
def test_fault_target_expression_resolves_to_the_matching_nodes_and_routers(text: str, expected: list[str]) -> None:
    assert victims.is_valid(text)
    assert victims.choose(text, VIEW, random.Random(1)) == expected


def test_fault_targeting_a_new_raft_voter_waits_until_a_voter_is_added():
    with pytest.raises(NoVictimYet):
        victims.choose("az of any new voter", VIEW, random.Random(1))
    assert victims.choose("az of any new voter", replace(VIEW, new_voters=["n2"]), random.Random(1)) == ["n2", "r2"]


@pytest.mark.parametrize(
    ("text", "possible"),
    [
        ("follower of partition 3", {"n1", "n3"}),
        ("any node", {"n1", "n2", "n3"}),
        ("any router", {"r1", "r2", "r3"}),
        ("any leader", {"n1", "n2"}),
        ("other than first", {"n1", "n3"}),
        ("node in any az", {"n1", "n2", "n3"}),
    ],
)
def test_random_victim_depends_on_the_seed_and_covers_all_candidates(text: str, possible: set[str]) -> None:
    chosen = [victims.choose(text, VIEW, random.Random(seed))[0] for seed in range(40)]
    assert set(chosen) == possible
    assert chosen == [victims.choose(text, VIEW, random.Random(seed))[0] for seed in range(40)]


def test_any_az_selector_picks_all_processes_in_a_single_az() -> None:
    assert victims.choose("any az", VIEW, random.Random(3)) in (["n1", "r1"], ["n2", "r2"], ["n3", "r3"])


@pytest.mark.parametrize("text", ["leader of partition 4", "leader of partition 9", "n7", "same as second"])
def test_fault_target_that_matches_no_process_raises_an_error(text: str) -> None:
    with pytest.raises(NoVictim):
        victims.choose(text, VIEW, random.Random(1))


@pytest.mark.parametrize("text", ["the leader", "leader of partition", "az of", "n1, n2", "node in the sun"])
def test_malformed_selector_of_fault_targets_is_rejected(text: str) -> None:
    assert not victims.is_valid(text)
