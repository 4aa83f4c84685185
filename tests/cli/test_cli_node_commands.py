"""`trizone node`, run from a joined node's own directory against scripted nodes."""

import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import grpc
import pytest
from in_process_cli import run_trizone
from layouts import layout_of, survey_of
from refusals import refusal

from local.settings.config_file import SHIPPED_CONFIG
from node.membership.home import NodeDataDirectory, NodeRecord
from topology.base.addresses import split_address
from topology.placement import balance, nodes
from wire import catalog_pb2 as pb
from wire import data_pb2
from wire.levels import LEVEL

pytestmark = pytest.mark.integration


class ScriptedNodes:
    """Four nodes that apply the catalog's rules. One replica moves with each status request to n1."""

    def __init__(self) -> None:
        self.layout = layout_of(4)
        # If set, the next status request times out.
        self.is_busy = False

    def status(self, node_id: str, _request: bytes, context: grpc.ServicerContext) -> data_pb2.NodeStatus:
        if self.is_busy:
            self.is_busy, call_ended = False, threading.Event()
            if context.add_callback(call_ended.set):
                call_ended.wait()
        layout = self.layout
        if node_id == "n1":
            layout.version += 1
            for partition, source, destination in balance.planned_moves(layout)[:1]:
                replicas = layout.partitions[partition].replicas
                replicas[list(replicas).index(source)] = destination
            for node in [member for member in layout.nodes if member.state == pb.NODE_LEAVING]:
                if not nodes.held_by(layout, node.id):
                    self.set_node(pb.ChangeNode(node_id=node.id, change=pb.FORGET_NODE), None)
        status = survey_of(layout).statuses.get(node_id, data_pb2.NodeStatus(node_id=node_id))
        status.MergeFrom(
            data_pb2.NodeStatus(
                cluster_id="c", catalog_version=1, cluster_level=LEVEL, program_level=LEVEL, layout=layout
            )
        )
        return status

    def set_node(self, request: pb.ChangeNode, _context: object) -> data_pb2.NodeReply:
        try:
            nodes.apply(self.layout, pb.CatalogCommand(change_node=request))
        except nodes.Refused as error:
            return data_pb2.NodeReply(reason=str(error))
        return data_pb2.NodeReply(accepted=True)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ScriptedNodes]:
    """`tmp_path` is the directory of n4."""
    scripted, servers = ScriptedNodes(), []
    handler = grpc.unary_unary_rpc_method_handler
    with ThreadPoolExecutor(1) as pool:
        for node in scripted.layout.nodes:
            methods = {
                "Status": handler(partial(scripted.status, node.id), None, data_pb2.NodeStatus.SerializeToString),
                "SetNode": handler(scripted.set_node, pb.ChangeNode.FromString, data_pb2.NodeReply.SerializeToString),
            }
            servers.append(grpc.server(pool, [grpc.method_handlers_generic_handler("trizone.v1.Admin", methods)]))
            node.address = f"127.0.0.1:{servers[-1].add_insecure_port('127.0.0.1:0')}"
            servers[-1].start()
        host, port = split_address(scripted.layout.nodes[3].address)
        place = {"az": "az-a", "host": host, "port": port, "metrics_port": 1, "listen_host": ""}
        NodeDataDirectory(tmp_path).write(NodeRecord(stage="member", cluster_id="c", disk_id="d", id="n4", **place))
        yield scripted
        for server in servers:
            server.stop(None).wait()


@pytest.mark.usefixtures("cluster")
def test_a_drain_reports_its_progress_in_plain_lines(tmp_path: Path) -> None:
    result = run_trizone("node", "drain", "n1", "--data", tmp_path)
    assert (result.code, result.out) == (0, "node n1 is drained and holds no replicas\n")
    assert result.err.splitlines() == [f"draining n1: {done} of 4 moves done" for done in (1, 2, 3, 4)]
    assert "│ n1   │ az-a │ drained │ up" in run_trizone("node", "list", "--data", tmp_path).out


@pytest.mark.usefixtures("cluster")
def test_node_remove_works_from_the_data_directory_of_the_removed_node(tmp_path: Path) -> None:
    assert run_trizone("node", "remove", "--data", tmp_path).out == "node n4 was removed from the cluster\n"
    listed = json.loads(run_trizone("node", "list", "--json", "--data", tmp_path).out)
    assert ([node["id"] for node in listed["nodes"]], listed["removed"]) == (["n1", "n2", "n3"], ["n4"])
    assert [path.name for path in tmp_path.iterdir()] == ["node.json"]


@pytest.mark.rotating("cli")
@pytest.mark.slow
def test_node_list_retries_when_a_status_request_times_out(cluster: ScriptedNodes, tmp_path: Path) -> None:
    cluster.is_busy = True
    result = run_trizone("node", "list", "--json", "--data", tmp_path)
    assert (result.code, result.err) == (0, "")
    assert all(node["up"] for node in json.loads(result.out)["nodes"])


def test_refused_node_removal_prints_the_reason_and_the_next_step(cluster: ScriptedNodes, tmp_path: Path) -> None:
    result = run_trizone("node", "remove", "n2", "--data", tmp_path)
    assert result.code == 1
    assert "cannot remove node n2: no other node in az-b" in result.err
    assert "next: trizone node add --az az-b" in result.err


@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize("command", ["status", "down"])
def test_cluster_commands_refuse_to_run_in_the_data_directory_of_a_node(tmp_path: Path, command: str) -> None:
    (tmp_path / "cluster.yaml").write_bytes(SHIPPED_CONFIG.read_bytes())
    assert "is the directory of node n4" in refusal(run_trizone, command, "--data", tmp_path).usage_message
