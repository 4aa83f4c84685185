"""Scenarios that change the nodes: their validation, their steps, and the moves that they record."""

import random
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from chaos import scenario_loader
from chaos.arena import RunArena
from chaos.clients.log import CallOutcome, Operation
from chaos.faults.base import FaultState, Steps
from chaos.faults.registry import FAULTS
from chaos.metrics import with_requests
from chaos.moves import MoveLog
from chaos.result import Move
from chaos.targets.base import TargetError
from chaos.targets.roster import Member, Roster
from testbed.harness.settings import settings_text
from topology.placement import nodes
from topology.settings.loader import load_settings
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

HEAD = "name: mine\nabout: Changes the nodes.\nseconds: 20\nworkload: {probes: {}}\nfaults:\n"
ADD = "  - {fault: add_node, at: 1}\n"


@pytest.mark.parametrize(
    ("steps", "line", "reason"),
    [
        ("  - {fault: add_node, az: az-d, at: 1}\n", 6, "az-a"),
        ("  - fault: add_node\n    at: 1\n    for: 3\n", 8, "add_node is never undone"),
        (ADD + "  - {fault: remove_node, victim: r1, at: 2}\n", 7, "r1 is a router"),
        (ADD + "  - {fault: remove_node, victim: any node, at: 2, times: 2, every: 5}\n", 7, "fewer than three nodes"),
        (ADD + "  - {fault: lose_node, victim: n1, at: 2}\n", 7, "would wait 300 s"),
        ("  - {fault: mix, at: 1, for: 1, of: [{fault: add_node}]}\n", 6, "cannot be part of a mix"),
    ],
)
def test_invalid_membership_step_is_refused_with_its_line_number(steps: str, line: int, reason: str) -> None:
    with pytest.raises(scenario_loader.ScenarioError) as caught:
        scenario_loader.load(HEAD + steps, "mine.yaml")
    (problem,) = caught.value.problems
    assert problem.line == line
    assert reason in problem.reason


class FakeTarget:
    """A target with a real roster, whose layout the test changes in place of a cluster."""

    def __init__(self) -> None:
        text = settings_text(nodes=3, routers=1, overrides={}, data_folders={})
        self.roster = Roster(load_settings(text, "cluster.yaml"))
        self.layout = self.roster.layout
        self.layout.nodes.extend(pb.Node(id=node.id, az=node.az) for node in self.roster.nodes)
        self.layout.partitions.add(id=1, replicas=["n1", "n2", "n3"])
        self.running = {member.name for member in self.members}
        self.removed: list[str] = []

    @property
    def members(self) -> list[Member]:
        return self.roster.members

    def status(self) -> Any:
        return SimpleNamespace(partitions=[SimpleNamespace(id=1, leader="n1", pair=())])

    def is_running(self, name: str) -> bool:
        return name in self.running

    def start_processes(self, names: Sequence[str]) -> None:
        self.running |= set(names)

    def add_node(self, az: str) -> str:
        node = nodes.next_id(["n1", "n2", "n3", *self.roster.added])
        self.roster.add(self.roster.nodes[0].model_copy(update={"id": node, "az": az}))
        self.layout.nodes.add(id=node, az=az, state=pb.NODE_JOINING)
        self.running.add(node)
        return node

    def remove_node(self, node: str) -> None:
        self.removed.append(node)

    def discard_node(self, node: str) -> None:
        self.running.discard(node)
        self.roster.drop(node)


@pytest.fixture
def target() -> FakeTarget:
    return FakeTarget()


@pytest.fixture
def arena(target: Any) -> RunArena:
    return RunArena(target, None)


def begin(arena: RunArena, fault_name: str, **values: Any) -> Steps:
    steps = FAULTS[fault_name].model_validate({"fault": fault_name, "at": 0, **values}).inject(arena, FaultState())
    assert steps is not None
    next(steps)
    return steps


def has_ended(steps: Steps) -> bool:
    return any(next(steps, "ended") for _ in range(5))


def test_scenario_adds_a_node_to_the_az_with_the_fewest_nodes_by_default(target: FakeTarget, arena: RunArena) -> None:
    first = begin(arena, "add_node", az="az-a")
    begin(arena, "add_node")
    assert [(node, target.roster.zones[node]) for node in target.roster.added] == [("n4", "az-a"), ("n5", "az-b")]
    assert arena.pick("node in az-a") == ["n1", "n4"]
    assert not has_ended(first)
    target.layout.nodes[3].state = pb.NODE_ACTIVE
    assert has_ended(first)


def test_fault_aimed_at_a_follower_picks_one_from_the_current_raft_membership(
    target: FakeTarget, arena: RunArena
) -> None:
    target.add_node("az-b")
    target.layout.partitions[0].replicas[1] = "n4"
    arena.rng = random.Random(1)
    assert {arena.pick("follower of partition 1")[0] for _ in range(30)} == {"n3", "n4"}


def test_remove_node_step_finishes_only_after_the_node_process_exits(target: FakeTarget, arena: RunArena) -> None:
    steps = begin(arena, "remove_node", victim="n2")
    assert (target.removed, arena.expected_exits) == (["n2"], {"n2": 0})
    target.layout.former_nodes.append("n2")
    assert not has_ended(steps)
    assert "n2" in arena.view().nodes
    target.running.remove("n2")
    assert has_ended(steps)
    assert target.roster.former == [Member("n2", "az-b", is_router=False)]
    with pytest.raises(TargetError, match="no longer in the cluster: n2"):
        begin(arena, "remove_node", victim="n2")


def test_lost_node_is_removed_only_after_its_replicas_are_rebuilt_elsewhere(
    target: FakeTarget, arena: RunArena
) -> None:
    steps = begin(arena, "lose_node", victim="n2")
    begin(arena, "add_node")
    assert target.roster.zones["n4"] == "az-b"
    target.layout.nodes[1].lost = True
    assert not has_ended(steps)
    assert target.removed == []
    target.layout.partitions[0].replicas[1] = "n4"
    assert not has_ended(steps)
    assert target.removed == ["n2"]
    target.layout.former_nodes.append("n2")
    assert has_ended(steps)


def test_permanently_lost_node_is_not_restarted_when_another_fault_ends(target: FakeTarget, arena: RunArena) -> None:
    begin(arena, "lose_node", victim="n2")
    arena.victims_by_label["lost"] = ["n2"]
    target.running.remove("n3")
    arena.ensure_running(["n2", "n3"])
    assert target.running == {"n1", "n3", "r1"}
    assert {arena.pick("other than lost")[0] for _ in range(30)} == {"n1", "n3"}


@pytest.mark.parametrize(
    ("layouts", "expected"),
    [
        (["abc", "abc>abd", "abc>abd", "abd", "abd"], [("c", "d", 1, 3, "completed")]),
        (["abc", "abc>abd", "abc"], [("c", "d", 1, 2, "cancelled")]),
        (["abc", "abc>abd", "abc>abd"], [("c", "d", 1, 2, "unfinished")]),
        (["abc", "abd"], [("c", "d", 1, 1, "completed")]),
        (["abc>abd", "abd>aed", "aed"], [("c", "d", 0, 1, "completed"), ("b", "e", 1, 2, "completed")]),
        (["abc>abd", "aed"], [("c", "d", 0, 1, "completed"), ("b", "e", 1, 1, "completed")]),
        (["abc>abd", "abc>abe"], [("c", "d", 0, 1, "cancelled"), ("c", "e", 1, 1, "unfinished")]),
    ],
)
def test_replica_moves_are_derived_from_successive_partition_layouts(
    layouts: list[str], expected: list[tuple[str, str, int, int, str]]
) -> None:
    """A layout is written as the replicas, one letter each, and optionally `>` and the target replicas."""
    messages: list[str] = []
    log = MoveLog(messages.append)
    for second, text in enumerate(layouts):
        replicas, _, wanted = text.partition(">")
        partition = pb.Partition(id=2, replicas=list(replicas), target_replicas=list(wanted))
        log.note(pb.Catalog(partitions=[partition]), second)
    assert [(move.source, move.destination, move.began_s, move.ended_s, move.outcome) for move in log.moves] == expected
    assert messages[0].startswith("move of partition 2 from c to d ")


def test_replica_move_statistics_count_the_requests_that_overlap_the_move() -> None:
    def request(began_s: float, ended_s: float, outcome: CallOutcome = CallOutcome.OK) -> Operation:
        return Operation("write", 1, began_s, ended_s, outcome, "r1", is_probe=False)

    requests = [
        request(0, 0.9),
        request(0.9, 1.1),
        request(1.5, 4, CallOutcome.UNKNOWN),
        request(2.1, 9, CallOutcome.FAILED),
    ]
    move = with_requests(Move(partition=2, source="n1", destination="n4", began_s=1, ended_s=2), requests)
    assert (move.requests, move.failed_requests, move.p99_ms) == (2, 1, 200)
