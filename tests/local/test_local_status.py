"""The cluster status built from responses: leaders, lag and unknown values, as objects, tables and JSON."""

import io
import json
import re

import pytest
from rich.console import Console
from rich.table import Table

from console.cluster_view import UP, LagHistory, NodeSnapshot, partitions_of
from local.clients.status_probe import NodeResponse, RouterResponse, no_router_text
from local.status.cluster_status import ClusterStatus, PartitionRow, collect
from local.status.text import (
    index_lag_table,
    leader_lines,
    move_lines,
    next_lines,
    partition_table,
    process_table,
    summary,
    write_problem_lines,
)
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import load_settings
from wire import data_pb2 as pb
from wire.router_health import SLOW_RESPONSES

pytestmark = pytest.mark.unit

SETTINGS = load_settings(
    """\
nodes:
  - {id: n1, az: az-a, port: 7101, metrics_port: 7201}
  - {id: n2, az: az-b, port: 7102, metrics_port: 7202}
  - {id: n3, az: az-c, port: 7103, metrics_port: 7203}
routers:
  - {id: r1, az: az-a, http_port: 8000, metrics_port: 7211}
partitions: {count: 2}
""",
    "cluster.yaml",
)


FOUR_NODES = """
nodes:
  - {id: n1, az: az-a, port: 7101, metrics_port: 7201}
  - {id: n2, az: az-b, port: 7102, metrics_port: 7202}
  - {id: n3, az: az-c, port: 7103, metrics_port: 7203}
  - {id: n4, az: az-c, port: 7104, metrics_port: 7204}
routers:
  - {id: r1, az: az-a, http_port: 8000, metrics_port: 7211}
partitions: {count: 2}
"""


def replica(partition: int, role: str, *, term: int = 5, applied: int = 90, last: int = 100) -> pb.ReplicaStatus:
    status = pb.ReplicaStatus(
        partition=partition,
        role=role,
        term=term,
        commit_index=applied,
        applied_index=applied,
        last_index=last,
        voters=["n1", "n2", "n3"],
    )
    if role == "leader":
        for node in ("n1", "n2", "n3"):
            status.match_index[node] = last
    return status


def response(node: str, *replicas: pb.ReplicaStatus) -> NodeResponse:
    status = pb.NodeStatus(
        node_id=node, replicas=replicas, connected_peers=["n3", "n2"], pid=41, connected_routers=1, uptime_s=2.5
    )
    return NodeResponse(node, status)


def silent(node: str, reason: str = "no connection") -> NodeResponse:
    return NodeResponse(node, None, reason)


# Every partition has a leader.
ALL_LED = [
    response("n1", replica(0, "leader"), replica(1, "follower", applied=70), replica(2, "follower")),
    response("n2", replica(0, "follower"), replica(1, "leader", applied=100), replica(2, "follower")),
    response("n3", replica(0, "follower"), replica(1, "follower", applied=100), replica(2, "leader")),
]


def status_of(*responses: NodeResponse, settings: ClusterSettings = SETTINGS) -> ClusterStatus:
    return collect(settings, "c-1", responses, [], {})


def healthy_status() -> ClusterStatus:
    return collect(SETTINGS, "c-1", ALL_LED, [RouterResponse("r1", True)], {"n1": 41, "r1": 77})


def partition(status: ClusterStatus, number: int) -> PartitionRow:
    return next(row for row in status.partitions if row.id == number)


def rendered(table: Table) -> str:
    console = Console(file=io.StringIO(), width=160)
    console.print(table)
    return console.file.getvalue()


def test_cluster_with_all_nodes_and_leaders_is_healthy() -> None:
    status = healthy_status()
    assert status.healthy
    assert (status.catalog_leader, status.with_leader) == ("n1", 2)
    assert [(node.id, node.leads, node.up) for node in status.nodes] == [
        ("n1", 1, True),
        ("n2", 1, True),
        ("n3", 1, True),
    ]
    assert status.nodes[0].peers == ("n2", "n3")
    assert status.routers[0].ready
    assert summary(status) == (
        "3 of 3 nodes up, 1 of 1 routers serving, 2 of 2 partitions have a leader, catalog led by n1"
    )


def test_secondary_index_backlog_and_lag_are_taken_from_the_partition_leader() -> None:
    leader = replica(1, "leader")
    leader.index_backlog_records, leader.index_lag_ms = 17, 250
    status = status_of(response("n1", replica(1, "follower")), response("n2", leader), silent("n3"))
    row = partition(status, 1)
    assert (row.index_backlog_records, row.index_lag_ms) == (17, 250)
    unknown = partition(status, 2)
    assert (unknown.index_backlog_records, unknown.index_lag_ms) == (None, None)
    assert status.to_json()["partitions"][1]["index_lag_ms"] == 250
    text = rendered(index_lag_table(status))
    assert re.search(r"1 +│ n2 +│ +17 │ +250 │", text)
    assert re.search(r"2 +│ none +│ +- │ +- │", text)
    assert "catalog" not in text


def test_replica_lag_is_the_number_of_leader_log_entries_not_yet_applied() -> None:
    rows = {row.node: row for row in partition(healthy_status(), 1).replicas}
    assert {node: row.lag for node, row in rows.items()} == {"n1": 30, "n2": 0, "n3": 0}
    assert (rows["n1"].applied_index, rows["n1"].last_index) == (70, 100)


def test_lag_is_zero_when_a_follower_appears_ahead_of_the_leader() -> None:
    status = status_of(
        response("n1", replica(1, "leader", last=10)), response("n2", replica(1, "follower", applied=12, last=12))
    )
    assert [row.lag for row in partition(status, 1).replicas if row.node == "n2"] == [0]


def test_leader_with_the_higher_term_is_shown() -> None:
    status = status_of(
        response("n1", replica(1, "leader", term=5)), response("n2", replica(1, "leader", term=6)), silent("n3")
    )
    assert (partition(status, 1).leader, partition(status, 1).term) == ("n2", 6)


def test_unreachable_node_is_not_shown_as_leader_even_if_followers_still_name_it() -> None:
    follower = replica(1, "follower")
    follower.leader = "n3"
    status = status_of(response("n1", follower), response("n2", follower), silent("n3"))
    row = partition(status, 1)
    assert (row.leader, row.term, status.healthy) == ("", 5, False)
    assert [(replica.node, replica.role, replica.lag) for replica in row.replicas] == [
        ("n1", "follower", None),
        ("n2", "follower", None),
        ("n3", "down", None),
    ]


def test_move_shows_the_joining_and_the_leaving_replica() -> None:
    settings = load_settings(FOUR_NODES, "cluster.yaml")
    leader = replica(1, "leader", last=100)
    del leader.voters[:]
    leader.voters.extend(("n1", "n2"))
    leader.learners.append("n4")
    leader.target_replicas.extend(("n1", "n2", "n4"))
    status = status_of(
        response("n1", replica(1, "follower", applied=100)),
        response("n2", leader),
        response("n3", replica(1, "follower", applied=95)),
        response("n4", replica(1, "learner", applied=20, last=20)),
        settings=settings,
    )
    row = partition(status, 1)
    assert [(member.node, member.role, member.lag) for member in row.replicas] == [
        ("n1", "follower", 0),
        ("n2", "leader", 10),
        ("n3", "leaving", None),
        ("n4", "learner", 80),
    ]
    assert row.target_replicas == ("n1", "n2", "n4")
    assert move_lines(healthy_status()) == []


def test_leaderless_partition_shows_the_membership_from_the_latest_term() -> None:
    settings = load_settings(FOUR_NODES, "cluster.yaml")
    old, new = replica(1, "follower"), replica(1, "follower", term=6)
    del new.voters[:]
    new.voters.extend(("n1", "n2", "n4"))
    status = status_of(silent("n1"), silent("n2"), response("n3", old), response("n4", new), settings=settings)
    assert [(member.node, member.role) for member in partition(status, 1).replicas] == [
        ("n1", "down"),
        ("n2", "down"),
        ("n3", "leaving"),
        ("n4", "follower"),
    ]


def test_stopped_cluster_shows_the_configured_replica_placement() -> None:
    status = collect(
        SETTINGS,
        "c-1",
        [silent("n1"), silent("n2", "timed out"), silent("n3")],
        [RouterResponse("r1", False, "no connection")],
        {"n2": 9},
    )
    assert [row.id for row in status.partitions] == [0, 1, 2]
    assert all([replica.node for replica in row.replicas] == ["n1", "n2", "n3"] for row in status.partitions)
    assert [node.reason for node in status.nodes] == [
        "not running (no connection)",
        "timed out",
        "not running (no connection)",
    ]
    assert "catalog without a leader" in summary(status)
    assert "0 of 3 nodes up, 0 of 1 routers serving" in summary(status)


def test_process_that_times_out_is_shown_as_not_responding_instead_of_down() -> None:
    nodes = [silent("n1"), silent("n2", "timed out"), silent("n3")]
    status = collect(SETTINGS, "c-1", nodes, [RouterResponse("r1", False, "timed out")], {})
    assert status.nodes[1].reason == "timed out"
    assert next_lines(status, ["n1", "n2", "n3", "r1"], "", "") == ["next: trizone start n1", "next: trizone start n3"]
    assert list(process_table(status).columns[4].cells)[:4] == [
        "[red]down[/]: not running (no connection)",
        "[red]not responding[/]: timed out",
        "[red]down[/]: not running (no connection)",
        "[red]is not responding: timed out[/]",
    ]


def test_status_shows_where_the_hash_range_of_each_data_partition_starts() -> None:
    assert [row.first_hash for row in healthy_status().partitions] == ["", "0" * 32, "8" + "0" * 31]


def test_status_names_the_preferred_leader_az_when_one_is_configured() -> None:
    assert leader_lines(healthy_status()) == []
    partitions = SETTINGS.partitions.model_copy(update={"leaders": "one_az"})
    status = collect(SETTINGS.model_copy(update={"partitions": partitions}), "c-1", [], [], {})
    assert leader_lines(status) == ["leaders are preferred in az-a (partitions.leaders: one_az)"]
    assert status.to_json()["leaders_az"] == "az-a"


def test_json_status_includes_node_replica_and_router_details() -> None:
    document = json.loads(json.dumps(healthy_status().to_json()))
    assert document["healthy"] is True
    assert document["cluster_id"] == "c-1"
    assert document["nodes"][0] == {
        "id": "n1",
        "az": "az-a",
        "address": "127.0.0.1:7101",
        "up": True,
        "reason": "",
        "pid": 41,
        "leads": 1,
        "peers": ["n2", "n3"],
        "routers": 1,
        "uptime_s": 2.5,
        "fault_injection": False,
        "faults": [],
        "damage": "",
        "compiled": False,
        "state": "",
        "retired": False,
    }
    assert document["partitions"][1]["replicas"][0] == {
        "history_bytes": 0,
        "history_bytes_max": 0,
        "node": "n1",
        "role": "follower",
        "commit_index": 70,
        "applied_index": 70,
        "last_index": 100,
        "lag": 30,
    }
    assert document["routers"][0]["endpoint"] == "http://127.0.0.1:8000"


def test_status_labels_a_router_without_an_az_as_regional() -> None:
    status = collect(load_settings("", "defaults"), "c-1", ALL_LED, [RouterResponse("r1", True)], {})
    assert list(process_table(status).columns[1].cells)[:4] == ["az-a", "az-b", "az-c", "regional"]
    assert status.routers[0].az == ""


def test_status_output_lists_every_process_partition_and_replica() -> None:
    processes = rendered(process_table(healthy_status()))
    for text in ("node n1", "node n3", "router r1", "az-b", "127.0.0.1:7102", "http://127.0.0.1:8000", "serving", "77"):
        assert text in processes
    lines = rendered(partition_table(healthy_status())).splitlines()
    rows = [[cell.strip() for cell in line.split("│")[1:-1]] for line in lines if line.startswith("│")]
    assert len(rows) == 9
    assert rows[3] == ["1", "00000000", "n2", "5", "n1", "follower", "70", "70", "100", "30"]
    assert rows[4] == ["", "", "", "", "n2", "leader", "100", "100", "100", "0"]
    assert rows[0][0] == "0 catalog"


def test_brackets_in_error_text_are_not_interpreted_as_rich_markup() -> None:
    status = collect(SETTINGS, "c-1", [silent("n1", "[bold]x[/] [/]")], [RouterResponse("r1", False, "[/red]")], {})
    processes = rendered(process_table(status))
    assert "[bold]x[/] [/]" in processes
    assert "[/red]" in processes


def test_router_that_has_not_loaded_the_catalog_is_not_shown_as_down() -> None:
    routers = [RouterResponse("r1", False, "has no catalog yet, or cannot reach any node")]
    status = collect(SETTINGS, "c-1", ALL_LED, routers, {})
    assert write_problem_lines(status) == ["clients cannot write: r1 has no catalog yet, or cannot reach any node"]
    assert next_lines(status, ["r1"], "", "") == []
    assert no_router_text(routers).startswith("no router is serving (r1: has no catalog")


@pytest.mark.parametrize(
    ("router", "problems"),
    [
        (RouterResponse("r1", True), []),
        (RouterResponse("r1", True, "cannot reach a majority"), ["clients cannot write: r1 cannot reach a majority"]),
        (RouterResponse("r1", False, "no connection"), ["clients cannot write: r1 is down: no connection"]),
        (RouterResponse("r1", True, SLOW_RESPONSES), [f"writes are slow, and may time out: r1 {SLOW_RESPONSES}"]),
        (RouterResponse("r1", False, "is stopping"), ["clients cannot write: r1 is stopping"]),
    ],
)
def test_cluster_is_healthy_only_if_a_router_accepts_writes(router: RouterResponse, problems: list[str]) -> None:
    status = collect(SETTINGS, "c-1", ALL_LED, [router], {})
    assert status.is_led
    assert status.healthy is status.to_json()["healthy"] is not bool(problems)
    assert write_problem_lines(status) == problems
    assert f"{0 if problems else 1} of 1 routers serving" in summary(status)


def test_partitions_without_a_leader_are_listed() -> None:
    lost = collect(SETTINGS, "c-1", [ALL_LED[0], silent("n2"), silent("n3")], [RouterResponse("r1", True, "x")], {})
    assert write_problem_lines(lost) == ["clients cannot write to some partitions: no leader for partitions 1, 2"]
    dead = status_of(silent("n1"), silent("n2"), silent("n3"))
    assert write_problem_lines(dead) == ["clients cannot write: no partition has a leader"]


def test_leader_of_an_older_term_is_shown_as_deposed() -> None:
    old, new = replica(1, "leader", term=5), replica(1, "leader", term=6)
    row = partition(status_of(response("n1", old), response("n2", new), silent("n3")), 1)
    assert [(member.node, member.role) for member in row.replicas] == [
        ("n1", "deposed"),
        ("n2", "leader"),
        ("n3", "down"),
    ]


def test_console_and_status_agree_on_leaders_and_roles() -> None:
    status = collect(SETTINGS, "c-1", ALL_LED, [RouterResponse("r1", True)], {})
    snapshots = {node.node_id: NodeSnapshot(UP, status=node.status) for node in ALL_LED}
    views = partitions_of(snapshots, {}, LagHistory(), 0.0)
    assert {view["id"]: (view["leader"], view["term"]) for view in views} == {
        row.id: (row.leader, row.term) for row in status.partitions
    }
    roles = {(view["id"], member["node"]): member["role"] for view in views for member in view["replicas"]}
    assert roles == {(row.id, member.node): member.role for row in status.partitions for member in row.replicas}
