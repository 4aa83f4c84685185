"""Operator requests to nodes that fail or have no leader. tests/cluster covers them with real nodes."""

import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import grpc
import pytest
from google.protobuf.message import Message
from refusals import refusal

from local.base.errors import EXIT_FAILED, CommandError
from local.base.invocation import Commands
from local.clients.node_admin import Operator
from topology.settings.cluster import NodeSettings
from wire import data_pb2
from wire.services import ADMIN_MOVE, ADMIN_SWEEP

pytestmark = pytest.mark.unit


@pytest.fixture
def operator() -> Iterator[Operator]:
    """An operator of two nodes that are not listening."""
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        ports = [server.getsockname()[1] for server in (first, second)]
    nodes = [
        NodeSettings(id=f"n{number}", az=f"az-{number}", port=port, metrics_port=port)
        for number, port in enumerate(ports, start=1)
    ]
    with Operator(nodes, Commands("trizone up --data there")) as operator:
        yield operator


def test_ttl_sweep_error_names_the_nodes_that_did_not_respond(operator: Operator) -> None:
    failure = refusal(operator.sweep)
    assert failure.message == "0 expired items deleted, but got no response from n1 (unavailable), n2 (unavailable)"
    assert failure.error.hint == "start the cluster: trizone up --data there"


def test_setting_the_index_propagation_delay_fails_when_no_node_responds(operator: Operator) -> None:
    failure = refusal(operator.set_index_delay, 5)
    assert failure.message == "cannot set the delay: n1: unavailable, n2: unavailable"
    assert failure.error.hint == "start the cluster: trizone up --data there"


@contextmanager
def operator_of(respond: Callable[..., Message], wait_s: float, path: str = ADMIN_MOVE) -> Iterator[Operator]:
    """An operator of two nodes that both respond to a method with `respond(request, context)`."""
    service, _, method = path[1:].partition("/")
    handler = grpc.unary_unary_rpc_method_handler(lambda *call: respond(*call).SerializeToString())
    with ThreadPoolExecutor(1) as threads:
        server = grpc.server(threads, [grpc.method_handlers_generic_handler(service, {method: handler})])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            nodes = [NodeSettings(id=name, az=name, port=port, metrics_port=port) for name in ("n1", "n2")]
            with Operator(nodes, leader_wait_s=wait_s) as operator:
                yield operator
        finally:
            server.stop(None).wait()


def test_ttl_sweep_retries_only_the_partitions_not_yet_swept() -> None:
    # Two replies make one round.
    unswept, requests = [[1, 2, 3], [2, 3, 4], [2, 3], [3], [3], []], []

    def respond(request: bytes, _: grpc.ServicerContext) -> data_pb2.SweepReply:
        requests.append(list(data_pb2.SweepRequest.FromString(request).partitions))
        return data_pb2.SweepReply(deleted=10, unswept=unswept.pop(0))

    with operator_of(respond, wait_s=60, path=ADMIN_SWEEP) as operator:
        assert operator.sweep() == 60
    assert requests == [[], [], [2, 3], [2, 3], [3], [3]]


def test_ttl_sweep_also_covers_partitions_created_by_a_concurrent_split() -> None:
    replies, requests = [{"swept": [1], "children": [2, 3]}, {"swept": [2], "unswept": [1]}, {"unswept": [3]}], []

    def respond(request: bytes, _: grpc.ServicerContext) -> data_pb2.SweepReply:
        requests.append(list(data_pb2.SweepRequest.FromString(request).partitions))
        return data_pb2.SweepReply(**replies.pop(0)) if replies else data_pb2.SweepReply(swept=[3])

    with operator_of(respond, wait_s=60, path=ADMIN_SWEEP) as operator:
        operator.sweep()
    assert requests == [[], [], [3], [3]]


def test_ttl_sweep_fails_if_a_partition_stays_leaderless() -> None:
    with operator_of(lambda *_: data_pb2.SweepReply(unswept=[4]), wait_s=0.1, path=ADMIN_SWEEP) as operator:
        cause = "has no stable leader, or no other replica tells its leader the time"
        assert refusal(operator.sweep) == (EXIT_FAILED, f"0 expired items deleted, but partition 4 {cause}")


def test_partition_move_is_retried_until_a_leader_accepts_it() -> None:
    leads = [False, False, True]
    with operator_of(lambda *_: data_pb2.MoveReply(accepted=leads.pop(0)), wait_s=60) as operator:
        operator.move(1, ["n1"])
    assert leads == []


def test_partition_move_fails_if_the_catalog_stays_leaderless() -> None:
    with operator_of(lambda *_: data_pb2.MoveReply(), wait_s=0.1) as operator, pytest.raises(CommandError) as caught:
        operator.move(1, ["n1"])
    assert str(caught.value) == "cannot move partition 1: n1 is not the catalog leader, n2 is not the catalog leader"
