"""The endpoint behind a partition's page, against a scripted node."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

import grpc
import orjson
import pytest

from console.raft import EVENTS_MAX, HISTORIES_MAX, REPORT_CACHE_S, RaftReports
from console.replies import Refusal
from wire import data_pb2 as pb
from wire.catalog_pb2 import Catalog, Partition

pytestmark = pytest.mark.integration

LAYOUT = Catalog(partitions=[Partition(id=number, replicas=["n1"]) for number in range(HISTORIES_MAX + 1)])


class ScriptedNode:
    def __init__(self) -> None:
        self.now_s = 0.0
        self.events = [pb.RaftEvent(at_s=1, text="started")]
        self.addresses: dict[str, str] = {}
        self.reports = RaftReports("cluster", lambda: self.now_s)

    def respond(self, request: pb.RaftRequest, _context: object) -> bytes:
        replicas = [pb.RaftState(partition=number, events=self.events) for number in request.partitions]
        return pb.RaftReply(node_id="n1", cluster_id="cluster", replicas=replicas).SerializeToString()

    def event_texts(self, partition: int) -> list[str]:
        # A busy machine can make the node time out.
        for _ in range(20):
            view = orjson.loads(self.reports.take({"partition": partition}, LAYOUT, self.addresses))
            if view["replicas"][0].get("problem") != "timed out":
                break
            self.now_s += REPORT_CACHE_S
        return [line["text"] for incident in view["incidents"] for line in incident]


@pytest.fixture
def node() -> Iterator[ScriptedNode]:
    node = ScriptedNode()
    methods = {"Raft": grpc.unary_unary_rpc_method_handler(node.respond, pb.RaftRequest.FromString)}
    with ThreadPoolExecutor(1) as threads, closing(node.reports):
        server = grpc.server(threads, [grpc.method_handlers_generic_handler("trizone.v1.Admin", methods)])
        node.addresses["n1"] = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        yield node
        server.stop(0).wait()


@pytest.mark.parametrize(
    ("body", "layout", "status", "text"),
    [
        ({}, LAYOUT, 400, "an integer"),
        ({"partition": "1"}, LAYOUT, 400, "an integer"),
        ({"partition": True}, LAYOUT, 400, "an integer"),
        ({"partition": 1, "node": "n1"}, LAYOUT, 400, "specify only partition"),
        ({"partition": -1}, LAYOUT, 404, "partition -1 does not exist"),
        ({"partition": 2**40}, LAYOUT, 404, "does not exist"),
        ({"partition": 1}, Catalog(), 503, "no node has reported"),
    ],
)
def test_bad_request_is_refused_with_its_cause(body: dict[str, Any], layout: Catalog, status: int, text: str) -> None:
    with pytest.raises(Refusal, match=text) as raised:
        ScriptedNode().reports.take(body, layout, {})
    assert raised.value.status == status


def test_raft_status_page_keeps_events_from_before_a_node_restart(node: ScriptedNode) -> None:
    assert node.event_texts(1) == ["n1 started"]
    node.events = [pb.RaftEvent(at_s=2, text="restarted")]
    assert node.event_texts(1) == ["n1 started"]
    node.now_s += REPORT_CACHE_S
    assert node.event_texts(1) == ["n1 started", "n1 restarted"]


def test_console_keeps_a_bounded_number_of_raft_events(node: ScriptedNode) -> None:
    node.events = [pb.RaftEvent(at_s=number, text="voted") for number in range(EVENTS_MAX + 1)]
    assert len(node.event_texts(0)) == EVENTS_MAX
    node.events = []
    for partition in range(1, HISTORIES_MAX + 1):
        node.event_texts(partition)
    assert node.event_texts(0) == []
