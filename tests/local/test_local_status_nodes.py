"""What the status and the console show while nodes join, drain and are lost."""

import json
import os
import socket
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import grpc
import pytest
from in_process_cli import run_trizone

from console.cluster_view import DOWN, UP, NodeSnapshot, is_degraded, node_of
from console.faults import fault_targets_of, rules_for
from console.history import History, Observation
from local.base.invocation import TRIZONE
from local.base.processes import ProcessTable, identify
from local.clients.status_probe import NodeProbe, NodeResponse, RouterResponse
from local.data_dir.folder import ClusterFolder
from local.status.cluster_status import ClusterStatus, collect
from local.status.member_discovery import Surveyor
from local.status.text import advice_lines, move_lines, next_lines, process_table, summary
from local.supervision.waits import HAND_OVER_TIMEOUT_S, await_preferred_leaders
from router.routing.partition_map import PartitionMap
from runtime.clock import ManualClock
from topology.catalog.founding import bootstrap_catalog
from topology.placement import nodes
from topology.settings.loader import load_settings
from topology.status.node_progress import moves_in_progress, routes
from wire import catalog_pb2 as pb
from wire import data_pb2
from wire.levels import LEVEL
from wire.services import ADMIN_STATUS

pytestmark = pytest.mark.unit

SETTINGS = load_settings(
    """\
nodes:
  - {id: n1, az: az-a, port: 7101, metrics_port: 7201}
  - {id: n2, az: az-b, port: 7102, metrics_port: 7202}
  - {id: n3, az: az-c, port: 7103, metrics_port: 7203}
routers:
  - {id: r1, az: az-a, http_port: 8000, metrics_port: 7211}
partitions: {count: 4}
""",
    "cluster.yaml",
)
MOVED = ("n4", "n2", "n3")


def layout(version: int, *, on: tuple[str, ...] = (), moving: bool = False, **states: str) -> pb.Catalog:
    """Nodes n1 to n3, and n4 in az-a if it has a state. All replicas are `on` these nodes; partition 1 may move."""
    catalog = nodes.layout_of(bootstrap_catalog(SETTINGS, "c-1"))
    catalog.version, catalog.level = version, LEVEL
    if "n4" in states:
        catalog.nodes.add(id="n4", az="az-a", address="127.0.0.1:7104")
    for node in list(catalog.nodes):
        state = states.get(node.id, "active")
        if state == "removed":
            catalog.nodes.remove(node)
            catalog.former_nodes.append(node.id)
        elif state == "lost":
            node.lost = True
        else:
            node.state = getattr(pb, f"NODE_{state.upper()}")
    for partition in catalog.partitions if on else ():
        partition.replicas[:] = on
    if moving:
        catalog.partitions[1].target_replicas[:] = MOVED
    return catalog


def status_of(catalog: pb.Catalog, *down: str) -> ClusterStatus:
    responses = [
        NodeResponse(node.id, None, "no connection")
        if node.id in down
        else NodeResponse(node.id, data_pb2.NodeStatus(node_id=node.id, layout=catalog))
        for node in catalog.nodes
    ]
    return collect(SETTINGS, "c-1", responses, (), {})


def advice(status: ClusterStatus) -> list[str]:
    return [line.replace(TRIZONE, "trizone") for line in advice_lines(status, 300_000, " --data d")]


def status_with(**roles: str) -> ClusterStatus:
    """All partitions prefer n1, and each node has the same role in all of them. A node without a role is down."""
    catalog = layout(1)
    for partition in catalog.partitions:
        partition.preferred_leader = "n1"
    responses = []
    for name, role in roles.items():
        replicas = [
            data_pb2.ReplicaStatus(partition=partition.id, role=role, voters=partition.replicas)
            for partition in catalog.partitions
        ]
        responses.append(NodeResponse(name, data_pb2.NodeStatus(node_id=name, layout=catalog, replicas=replicas)))
    return collect(SETTINGS, "c-1", responses, [RouterResponse("r1", ready=True, reason="")], {})


def test_status_expects_a_healthy_preferred_leader_to_take_over() -> None:
    assert status_with(n1="follower", n2="leader", n3="follower").expects_hand_over
    assert status_with(n1="candidate", n2="follower", n3="follower").expects_hand_over
    assert not status_with(n1="leader", n2="follower", n3="follower").expects_hand_over
    assert not status_with(n1="rebuilding", n2="leader", n3="follower").expects_hand_over
    assert not status_with(n2="leader", n3="follower").expects_hand_over


def test_cluster_startup_waits_until_the_preferred_leader_is_elected() -> None:
    before = status_with(n1="follower", n2="leader", n3="follower")
    during = status_with(n1="candidate", n2="follower", n3="follower")
    after = status_with(n1="leader", n2="follower", n3="follower")
    pauses = []
    await_preferred_leaders(iter([before, during, after]).__next__, pauses.append, ManualClock())
    assert len(pauses) == 2


def test_cluster_startup_does_not_wait_forever_for_preferred_leaders() -> None:
    clock, stuck = ManualClock(), status_with(n1="follower", n2="leader", n3="follower")
    start = clock.monotonic()
    await_preferred_leaders(lambda: stuck, lambda _missing: clock.advance(1.0), clock)
    assert clock.monotonic() - start == HAND_OVER_TIMEOUT_S


def test_missing_leader_is_treated_as_temporary_when_all_nodes_are_up() -> None:
    assert status_with(n1="candidate", n2="follower", n3="follower").may_be_handing_over
    assert not status_with(n1="leader", n2="follower", n3="follower").may_be_handing_over
    assert not status_with(n1="candidate", n2="follower").may_be_handing_over


def test_status_lists_nodes_from_the_newest_reported_cluster_layout() -> None:
    responses = [
        NodeResponse("n2", data_pb2.NodeStatus(node_id="n2", layout=layout(1))),
        NodeResponse("n3", data_pb2.NodeStatus(node_id="n3", layout=layout(9, on=MOVED, n1="removed", n4="active"))),
        NodeResponse("n4", None, "timed out"),
    ]
    status = collect(SETTINGS, "c-1", responses, (), {})
    assert [(node.id, node.reason) for node in status.nodes] == [("n2", ""), ("n3", ""), ("n4", "timed out")]
    assert [replica.node for replica in status.partitions[1].replicas] == ["n2", "n3", "n4"]


def test_status_shows_current_and_planned_replica_moves_while_a_node_joins() -> None:
    status = status_of(layout(2, moving=True, n4="joining"))
    assert move_lines(status) == ["partition 1 is being moved to n4 from n1: waiting", "moves still planned: 1"]
    assert advice(status) == []
    document = json.loads(json.dumps(status.to_json()))
    assert [node["state"] for node in document["nodes"]] == ["active", "active", "active", "joining"]
    assert (document["moves"][0]["destination"], document["planned_moves"]) == ("n4", 1)


@pytest.mark.parametrize(
    ("leader", "applied", "expected"),
    [
        (data_pb2.ReplicaStatus(), 0, "waiting"),
        (data_pb2.ReplicaStatus(learners=["n4"]), 0, "waiting"),
        (
            data_pb2.ReplicaStatus(copies=[data_pb2.CopyProgress(node_id="n4", sent_bytes=3 << 19, percent=40)]),
            0,
            "copying, 1.5 MiB (about 40 %)",
        ),
        (data_pb2.ReplicaStatus(learners=["n4"]), 7, "catching up"),
        (data_pb2.ReplicaStatus(voters=["n4"]), 7, "switching over"),
    ],
)
def test_replica_move_phase_is_derived_from_leader_and_learner_status(
    leader: data_pb2.ReplicaStatus, applied: int, expected: str
) -> None:
    leader.partition, leader.role = 1, "leader"
    statuses = [
        data_pb2.NodeStatus(node_id="n2", replicas=[leader]),
        data_pb2.NodeStatus(node_id="n4", replicas=[data_pb2.ReplicaStatus(partition=1, applied_index=applied)]),
    ]
    moves = moves_in_progress(layout(2, moving=True, n4="joining"), statuses)
    assert [(move.route, move.progress) for move in moves] == [("partition 1 from n1 to n4", expected)]


def test_concurrent_replica_moves_pair_source_and_destination_nodes_by_az() -> None:
    zones = {"a1": "a", "b1": "b", "c1": "c", "b2": "b", "a0": "d"}
    assert sorted(routes(["a1", "b1", "c1"], ["a0", "b2", "c1"], zones)) == [("a1", "a0"), ("b1", "b2")]


@pytest.mark.parametrize(
    ("catalog", "down", "expected"),
    [
        (
            layout(2, n2="lost"),
            ["n2"],
            "az-b needs a node: the replicas of n2 have nowhere to go; "
            "add one with: trizone node add --az az-b --data d",
        ),
        (
            layout(2, n4="active"),
            ["n1"],
            "the replicas of n1 will be rebuilt on other nodes once it has been down for 5 min",
        ),
        (
            layout(2),
            ["n1"],
            "n1 will be marked as lost once it has been down for 5 min; "
            "its replicas can be rebuilt only if az-a gets another node",
        ),
        (
            layout(2, n4="active"),
            ["n1", "n2"],
            "more than a third of the nodes are down (n1, n2); none is replaced automatically; "
            "give up on one with: trizone node replace NAME --data d",
        ),
    ],
    ids=["no target node", "will be rebuilt", "only node of its AZ", "outage"],
)
def test_status_explains_whether_and_when_down_nodes_will_be_replaced(
    catalog: pb.Catalog, down: list[str], expected: str
) -> None:
    assert advice(status_of(catalog, *down)) == [expected]


@pytest.mark.parametrize(("state", "shown"), [("lost", "lost"), ("draining", "drained")])
def test_stopped_node_without_replicas_is_not_counted_as_down(state: str, shown: str) -> None:
    status = status_of(layout(5, on=MOVED, n1=state, n4="active"), "n1")
    assert summary(status).startswith("3 of 3 nodes up")
    assert advice(status) == [f"n1 is {shown} and holds no replicas; remove it with: trizone node remove n1 --data d"]
    assert next_lines(status, ["n1"], "", "") == []
    assert f"[yellow]{shown}[/], down" in process_table(status).columns[4].cells
    still_holding = status_of(layout(5, n1=state, n4="active"), "n1")
    assert summary(still_holding).startswith("3 of 4 nodes up")
    assert next_lines(still_holding, ["n1"], "", "") == [f"next: {TRIZONE} start n1"]


@pytest.mark.parametrize("retired", [True, False])
def test_console_does_not_show_the_cluster_as_degraded_when_a_retired_node_is_down(retired: bool) -> None:
    up = node_of(
        "n2", "az-b", NodeSnapshot(UP, status=data_pb2.NodeStatus()), leads=1, membership="active", retired=False
    )
    down = node_of("n1", "az-a", NodeSnapshot(DOWN), leads=0, membership="lost", retired=retired)
    assert is_degraded([up, down]) is not retired


def test_fault_injection_targets_include_added_nodes_and_exclude_removed_ones() -> None:
    older, newer = layout(1), layout(9, on=MOVED, n1="removed", n4="active")
    for routing, reported in ((older, newer), (newer, older)):
        targets = fault_targets_of(SETTINGS, PartitionMap(routing), reported)
        assert targets.addresses == {"n2": "127.0.0.1:7102", "n3": "127.0.0.1:7103", "n4": "127.0.0.1:7104"}
        assert sorted(rules_for({"fault": "isolate", "victim": "az-a"}, targets)) == ["n2", "n3", "n4"]
    assert list(fault_targets_of(SETTINGS, None, pb.Catalog()).addresses) == ["n1", "n2", "n3"]


def events(*layouts: pb.Catalog) -> list[str]:
    history = History("r1")
    traffic = dict.fromkeys(("per_s", "errors_per_s", "throttled_per_s", "p50_ms", "p99_ms"), 0.0)
    for catalog in layouts:
        history.add(Observation(catalog.version, [], [], traffic, layout=catalog))
    return [event["text"] for event in history.to_json()["events"][1:]]


def test_console_event_log_records_each_step_of_a_node_replacement() -> None:
    found = events(
        layout(1),
        layout(2, moving=True, n4="joining"),
        layout(3, moving=True, n1="draining", n4="active"),
        layout(4, on=MOVED, n1="draining", n4="active"),
        layout(5, on=MOVED, n1="removed", n4="active"),
    )
    assert found == [
        "n4 joined in az-a",
        "partition 1 started moving from n1 to n4",
        "n1 is draining",
        "n4 is active and has its share of the replicas",
        "n1 is drained",
        "the catalog moved from n1 to n4",
        *(f"partition {number} moved from n1 to n4" for number in range(1, 5)),
        "n1 was removed from the cluster",
    ]


def test_console_event_log_records_a_lost_node_and_its_cancelled_partition_move() -> None:
    found = events(layout(2, moving=True, n4="active"), layout(3, n4="lost"))
    assert found == ["n4 is lost", "partition 1 stopped moving from n1 to n4"]
    assert events(layout(3, n4="lost")) == ["n4 is lost"]


@contextmanager
def serving(node_id: str, layouts: Mapping[str, pb.Catalog]) -> Iterator[int]:
    """A server that responds to Admin.Status with the node's entry of `layouts`. Yields its port."""

    def respond(_request: bytes, _context: object) -> bytes:
        return data_pb2.NodeStatus(node_id=node_id, cluster_id="c-1", layout=layouts[node_id]).SerializeToString()

    _, service, method = ADMIN_STATUS.split("/")
    handler = grpc.method_handlers_generic_handler(service, {method: grpc.unary_unary_rpc_method_handler(respond)})
    with ThreadPoolExecutor(1) as pool:
        server = grpc.server(pool, [handler])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            yield port
        finally:
            server.stop(None).wait()


def test_status_polling_discovers_added_nodes_and_drops_removed_ones() -> None:
    layouts: dict[str, pb.Catalog] = {}
    with serving("n1", layouts) as first, serving("n4", layouts) as second, serving("n5", layouts) as third:
        n4 = pb.Node(id="n4", address=f"127.0.0.1:{second}")
        n5 = pb.Node(id="n5", address=f"127.0.0.1:{third}", disk_id="d5")
        layouts["n1"] = pb.Catalog(version=2, nodes=[pb.Node(id="n1", address=n5.address), n4])
        layouts["n4"] = layouts["n5"] = pb.Catalog(version=3, nodes=[n4, n5], former_nodes=["n1"])
        with NodeProbe([SETTINGS.node("n1").model_copy(update={"port": first})], "c-1") as probe:
            assert [response.node_id for response in probe.query(10)] == ["n1"]
            for _ in range(2):
                assert [(node.node_id, node.reason) for node in probe.query_members(10)] == [("n4", ""), ("n5", "")]
        stale = [SETTINGS.node("n1").model_copy(update={"id": name, "port": second}) for name in ("n4", "n5")]
        with NodeProbe(stale, "c-1") as probe:
            assert [node.reason for node in probe.query_members(10)] == ["", ""], "n5 is found at its new address"
        with NodeProbe([SETTINGS.node("n1").model_copy(update={"port": second})], "c-1") as probe:
            assert [node.node_id for node in probe.query_members(10)] == ["n4", "n5"], "n4 has the address of n1 now"


def write_cluster(directory: Path, *ports: int) -> None:
    """The data directory of a cluster whose founding nodes have these ports."""
    text = SETTINGS.model_dump_json()
    for node, port in zip(SETTINGS.nodes, ports, strict=True):
        text = text.replace(f'"port":{node.port}', f'"port":{port}')
    (directory / "cluster.yaml").write_text(text)
    (directory / "cluster-id").write_text("c-1\n")


def test_status_omits_a_removed_node_before_its_peers_learn_of_the_removal(tmp_path: Path) -> None:
    layouts: dict[str, pb.Catalog] = {}
    with serving("n1", layouts) as n1, serving("n2", layouts) as n2, serving("n3", layouts) as n3:
        write_cluster(tmp_path, n1, n2, n3)
        founders = [pb.Node(id=node.id) for node in SETTINGS.nodes]
        layouts["n2"] = layouts["n3"] = pb.Catalog(version=2, nodes=founders)
        layouts["n1"] = pb.Catalog(version=3, nodes=founders[1:], former_nodes=["n1"])
        survey = Surveyor(ClusterFolder(tmp_path)).poll()
    assert survey.layout.version == 3
    assert [node.id for node in survey.nodes] == [response.node_id for response in survey.responses] == ["n2", "n3"]


def test_health_command_works_for_added_lost_and_removed_nodes(tmp_path: Path) -> None:
    layouts: dict[str, pb.Catalog] = {}
    with (
        socket.socket() as stopped,
        serving("n2", layouts) as n2,
        serving("n3", layouts) as n3,
        serving("n4", layouts) as n4,
    ):
        stopped.bind(("127.0.0.1", 0))
        write_cluster(tmp_path, stopped.getsockname()[1], n2, n3)
        # This process holds the nodes' ports.
        (tmp_path / "run").mkdir(exist_ok=True)
        for name in ("n1", "n2", "n3"):
            ProcessTable(tmp_path / "run").add(identify(name, os.getpid()))

        def health(name: str, n1: str) -> tuple[int, str]:
            catalog = layout(5, on=MOVED, n1=n1, n4="active")
            catalog.nodes[-1].address = f"127.0.0.1:{n4}"
            layouts.update(dict.fromkeys(MOVED, catalog))
            result = run_trizone("health", name, "--data", tmp_path)
            return result.code, " ".join((result.out + result.err).split())

        assert health("n4", n1="lost") == (0, "n4 is healthy")
        for name, n1, expected_code, expected in (
            ("n1", "lost", 1, f"it is lost and holds no replicas next: {TRIZONE} node remove n1"),
            ("n1", "removed", 1, "n1 was removed from the cluster"),
            ("n9", "lost", 2, "n4"),
        ):
            code, output = health(name, n1)
            assert (code, expected in output) == (expected_code, True), output
