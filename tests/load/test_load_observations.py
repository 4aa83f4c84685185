"""Faults and elections are derived from polls, without knowing what caused them."""

import pytest

from local.status.cluster_status import NodeRow, PartitionRow
from node.faults.plan import describe
from testbed.harness.observations import FaultLog, LeaderLog
from testbed.reports.timeline import Timeline
from wire import faults_pb2 as pb
from wire.channels import TIMED_OUT

pytestmark = pytest.mark.unit

CUT = describe(pb.FaultRule(link=pb.LinkFault(peer="n3", cut=True)))
PAUSE = describe(pb.FaultRule(machine=pb.MachineFault(pause_ms=2000)))


def node(name: str = "n1", *, rule: str | None = None, reason: str = "") -> NodeRow:
    unused = {"az": "", "address": "", "pid": None, "leads": 0, "peers": (), "routers": 0, "uptime_s": 0}
    return NodeRow(id=name, up=not reason, reason=reason, faults=(f"id: {rule}",) if rule else (), **unused)


DOWN, SILENT = node(reason="no connection"), node(reason=TIMED_OUT)


@pytest.mark.parametrize(
    ("polls", "faults"),
    [
        pytest.param([[DOWN], [node()], [DOWN], [DOWN]], [("down", "n1", 0, 1), ("down", "n1", 2, 3)], id="two kills"),
        pytest.param([[node(rule=CUT), node("n2", rule=CUT)], []], [("link fault", "n1, n2", 0, 1)], id="one cut"),
        pytest.param([[node(rule=PAUSE)], [SILENT], [node()]], [("unresponsive", "n1", 0, 2)], id="one pause"),
        pytest.param(
            [[node(rule=CUT)], [SILENT], [node(rule=CUT)], [node()]],
            [("link fault", "n1", 0, 3), ("unresponsive", "n1", 1, 2)],
            id="a rule outlasts a timeout",
        ),
    ],
)
def test_fault_seen_in_several_polls_or_on_several_nodes_is_reported_once(
    polls: list[list[NodeRow]], faults: list[tuple[str, str, int, int]]
) -> None:
    log = FaultLog()
    for second, nodes in enumerate(polls):
        log.note_nodes(nodes, second)
    assert [(span.name, span.victim, span.began_s, span.ended_s) for span in log.spans()] == faults


def test_leader_history_records_elections_and_ignores_leaders_of_older_terms() -> None:
    log = LeaderLog()
    for second, (leader, term) in enumerate([("n1", 1), ("n1", 2), ("n2", 1), ("", 0), ("", 3), ("n3", 3)]):
        log.note_leaders([PartitionRow(id=1, first_hash="", leader=leader, term=term, replicas=())], second)
    assert [(change.at_s, change.leader) for change in log.changes] == [(0, "n1"), (1, "n1"), (3, ""), (5, "n3")]
    assert [change.at_s for change in Timeline((0, 6), (), log.changes, {}).elections] == [1, 5]
