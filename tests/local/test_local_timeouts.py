"""A process that is paused or busy is not taken for one that has stopped."""

import socket
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest
from refusals import refusal

from console.nodes import StateReader
from local.base.errors import CommandError
from local.clients.node_admin import Operator
from local.clients.status_probe import NodeProbe
from local.data_dir.folder import ClusterFolder
from local.status.member_discovery import Surveyor
from node.membership.home import NodeDataDirectory, NodeRecord
from runtime.clock import SystemClock
from topology.settings.cluster import NodeSettings
from wire.channels import failure_reason
from wire.http2.client import rpc_error

pytestmark = [
    pytest.mark.integration,
    pytest.mark.slow,
    pytest.mark.rotating("local", "services/reset.py", "testbed/harness"),
]


@pytest.fixture
def paused() -> Iterator[socket.socket]:
    """The kernel accepts connections to this socket and nothing replies, as with a process that got SIGSTOP."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server


def node_at(server: socket.socket) -> NodeSettings:
    return NodeSettings(id="n4", az="az-a", port=server.getsockname()[1], metrics_port=1)


def test_status_query_to_a_paused_node_reports_a_timeout(paused: socket.socket) -> None:
    with NodeProbe([node_at(paused)], "c") as probe:
        assert [response.reason for response in probe.query(60)] == ["timed out"]


@pytest.mark.parametrize(
    ("details", "reason"),
    [
        ("TimeoutError", "timed out"),
        ("SSL handshake is taking longer than 5.0 seconds: aborting the connection", "timed out"),
        ("[Errno 111] Connect call failed ('127.0.0.1', 1)", "no connection"),
        ("TLS error: cannot read /timeout/node.pem", "TLS error: cannot read /timeout/node.pem"),
    ],
)
def test_tls_connection_errors_are_mapped_to_short_reasons(details: str, reason: str) -> None:
    assert failure_reason(rpc_error(grpc.StatusCode.UNAVAILABLE, details)) == reason


def test_error_suggests_starting_a_stopped_node_but_not_a_paused_node(paused: socket.socket, tmp_path: Path) -> None:
    place = {"az": "az-a", "host": "127.0.0.1", "port": node_at(paused).port, "metrics_port": 1, "listen_host": ""}
    NodeDataDirectory(tmp_path).write(NodeRecord(stage="member", cluster_id="c", disk_id="d", id="n4", **place))
    surveyor = Surveyor(ClusterFolder(tmp_path))
    with pytest.raises(CommandError, match=r"^no node responded within 0\.2 s \(n4: timed out\)$") as caught:
        surveyor.poll_running(0.2)
    assert "busy" in caught.value.hint
    paused.close()
    with pytest.raises(CommandError, match=r"^no node is responding$") as caught:
        surveyor.poll_running()
    assert caught.value.hint == "start the node first"


def test_operator_request_to_a_paused_node_reports_a_timeout(paused: socket.socket) -> None:
    with Operator([node_at(paused)], leader_wait_s=0) as operator:
        failure = refusal(operator.set_index_delay, 5)
    assert failure.message == "cannot set the delay: n4: timed out"
    assert "busy" in failure.error.hint


def test_console_distinguishes_a_paused_node_from_a_stopped_node(paused: socket.socket) -> None:
    reader, addresses = StateReader("c", SystemClock()), {"n4": node_at(paused).address}
    try:
        reader.poll(addresses, 60)
        assert reader.read()["n4"].state == "silent"
        paused.close()
        # The first call may still get the error of the previous attempt to connect.
        for _ in range(2):
            reader.poll(addresses, 60)
            state = reader.read()["n4"].state
        assert state == "down"
    finally:
        reader.close()
