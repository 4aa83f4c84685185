"""A dispatcher with real links and scripted nodes, on virtual time: nodes join, change their address and leave."""

import asyncio
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import grpc
import pytest

from router.counts import Counts
from router.routing.catalog_copy import CatalogCopy
from router.routing.discovery import NodeSources
from router.routing.dispatcher import Dispatcher
from router.routing.pending import Failure, Pending
from runtime.tasks import TaskOwner
from simulation.base.clock import DriftingClock
from simulation.base.incarnation import Incarnation
from simulation.base.world import World
from topology.settings.loader import load_settings
from wire import data_pb2 as pb
from wire.catalog_pb2 import Catalog
from wire.http2.client import rpc_error
from wire.levels import LEVEL

pytestmark = pytest.mark.unit

SETTINGS = load_settings(
    """
nodes:
- {id: n1, az: az-1, host: n1, port: 1, metrics_port: 2}
- {id: n2, az: az-2, host: n2, port: 1, metrics_port: 2}
- {id: n3, az: az-3, host: n3, port: 1, metrics_port: 2}
routers:
- {id: r1, az: az-1, http_port: 3, metrics_port: 4}
""",
    "cluster.yaml",
)
FOUNDERS = ("n1", "n2", "n3")
SUCCESSORS = ("n4", "n5", "n6")


def catalog(version: int, nodes: Sequence[str], replicas: Sequence[str] = (), **addresses: str) -> Catalog:
    """n4 is in the AZ of n1, and so on. By default the last three nodes hold the replicas."""
    result = Catalog(version=version)
    for node_id in nodes:
        result.nodes.add(id=node_id, az=f"az-{(int(node_id[1]) - 1) % 3 + 1}")
        result.nodes[-1].address = addresses.get(node_id, f"{node_id}:1")
    for partition in (0, 1):
        result.partitions.add(id=partition, first_hash=bytes(16), replicas=replicas or nodes[-3:])
    return result


@dataclass
class Node:
    node_id: str
    catalog: Catalog
    cluster_id: str = "ours"
    streams: list[Channel] = field(default_factory=list)
    hellos: list[pb.RouterHello] = field(default_factory=list)
    operations: list[pb.Operation] = field(default_factory=list)
    acknowledged: int = 0
    was_notified_of_encryption: bool = False


class Channel:
    """A channel and its only call."""

    def __init__(self, node: Node | None, on_status_request: Callable[[], None]) -> None:
        self._node = node
        self._on_status_request = on_status_request
        # None ends the stream.
        self.frames: asyncio.Queue[pb.NodeFrame | None] = asyncio.Queue()

    async def __aenter__(self) -> Channel:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        self.cancel()

    def cancel(self) -> None:
        if self._node is not None and self in self._node.streams:
            self._node.streams.remove(self)

    def _reach(self) -> Node:
        if self._node is None:
            raise rpc_error(grpc.StatusCode.UNAVAILABLE, "connection refused")
        return self._node

    def stream_stream(self, *_: object, **_codecs: object) -> Callable[[], Channel]:
        return lambda: self

    async def write(self, frame: pb.RouterFrame | pb.RelayFrame) -> None:
        node = self._reach()
        if isinstance(frame, pb.RelayFrame):
            raise rpc_error(grpc.StatusCode.UNAVAILABLE, "no detour")
        node.operations += frame.operations
        node.acknowledged = max(node.acknowledged, frame.catalog_version)
        node.was_notified_of_encryption |= frame.is_encrypting
        if frame.HasField("hello"):
            node.hellos.append(frame.hello)
            node.streams.append(self)
            hello = pb.NodeHello(node_id=node.node_id, cluster_id=node.cluster_id, level=LEVEL)
            self.frames.put_nowait(pb.NodeFrame(hello=hello, hybrid_time=1))
            self.frames.put_nowait(pb.NodeFrame(catalog=node.catalog))

    async def read(self) -> pb.NodeFrame:
        if (frame := await self.frames.get()) is None:
            raise rpc_error(grpc.StatusCode.UNAVAILABLE, "connection reset")
        return frame

    def unary_unary(self, *_: object, **_codecs: object) -> Callable[..., Any]:
        async def status(*_: object, **_options: object) -> pb.NodeStatus:
            self._on_status_request()
            node = self._reach()
            return pb.NodeStatus(cluster_id=node.cluster_id, layout=node.catalog)

        return status


class Operation(Pending):
    outcome: object = None

    def complete(self, result: pb.Result) -> None:
        self.outcome = result.status

    def give_up(self, failure: Failure) -> None:
        self.outcome = failure


class Bench:
    def __init__(self) -> None:
        self._world = World(1)
        self._clock = DriftingClock(self._world, random.Random(1), 0.0)
        self.incarnation = Incarnation("r1", self._world, random.Random(1), self._clock)
        # By address.
        self.nodes: dict[str, Node] = {}
        self.status_requests: list[str] = []
        self.saved: list[Catalog] = []
        self.counts = Counts(())

    def run_nodes(self, node_ids: Sequence[str], known: Catalog) -> None:
        self.nodes |= {f"{node_id}:1": Node(node_id, known) for node_id in node_ids}

    def start(self, saved: Catalog | None = None, seeds: Sequence[str] = ()) -> None:
        def open_channel(address: str) -> Any:
            return Channel(self.nodes.get(address), lambda: self.status_requests.append(address))

        async def save(nodes: Catalog) -> None:
            self.saved.append(nodes)

        def begin() -> None:
            self.dispatcher = Dispatcher(
                settings=SETTINGS,
                router_id="r1",
                cluster_id="ours",
                copy=CatalogCopy(),
                counts=self.counts,
                clock=self._clock,
                rng=random.Random(1),
                tasks=TaskOwner(lambda error: pytest.fail(repr(error))),
                open_channel=open_channel,
                node_sources=NodeSources(saved=saved or Catalog(), save=save, seeds=seeds, open_channel=open_channel),
            )
            self.dispatcher.start()

        self.incarnation.begin(begin)
        self.wait(0.01)

    def wait(self, seconds: float) -> None:
        self._world.run_until(self._world.now + seconds)

    def send(self, address: str, frame: pb.NodeFrame | None) -> None:
        self.incarnation.begin(lambda: self.nodes[address].streams[0].frames.put_nowait(frame))

    def stop_node(self, address: str) -> None:
        self.send(address, None)
        del self.nodes[address]

    def submit(self, kind: int, partition: int) -> Operation:
        operation = Operation(kind, partition)
        self.incarnation.begin(lambda: self.dispatcher.submit(operation))
        return operation

    def respond(self, address: str, status: pb.ResultStatus) -> None:
        self.send(address, pb.NodeFrame(results=[pb.Result(id=self.nodes[address].operations[-1].id, status=status)]))

    @property
    def live(self) -> tuple[str, ...]:
        return tuple(sorted(self.dispatcher.state.live_nodes))


@pytest.fixture
def bench() -> Iterator[Bench]:
    bench = Bench()
    yield bench
    bench.incarnation.die()
    bench.wait(0)


@pytest.fixture
def founded(bench: Bench) -> Bench:
    """The router is connected to the founders. n4 is running too, but no catalog lists it yet."""
    bench.run_nodes((*FOUNDERS, "n4"), catalog(1, FOUNDERS))
    bench.start()
    return bench


def leads(node_id: str, partition: int, term: int) -> pb.NodeFrame:
    frame = pb.NodeFrame()
    frame.leaders.add(partition=partition, leader=node_id, term=term)
    return frame


def addresses_in(record: Catalog) -> Mapping[str, str]:
    return {node.id: node.address for node in record.nodes}


def test_router_does_not_poll_for_nodes_while_membership_is_unchanged(founded: Bench) -> None:
    founded.send("n1:1", pb.NodeFrame(catalog=catalog(2, FOUNDERS, n2="the-settings-take-precedence:1")))
    founded.wait(10)
    assert (founded.live, founded.saved, founded.status_requests) == (FOUNDERS, [], [])


@pytest.mark.parametrize(("kind", "partition"), [(pb.GET_STRONG, 1), (pb.PUT, 1), (pb.CATALOG_COMMAND, 0)])
def test_request_waits_until_the_router_learns_the_address_of_a_new_leader(
    founded: Bench, kind: int, partition: int
) -> None:
    founded.send("n2:1", leads("n4", partition=partition, term=2))
    operation = founded.submit(kind, partition)
    founded.send("n2:1", pb.NodeFrame(catalog=catalog(2, (*FOUNDERS, "n4"), FOUNDERS)))
    founded.respond("n4:1", pb.OK)
    assert operation.outcome == pb.OK
    assert founded.nodes["n4:1"].acknowledged == 2
    assert founded.dispatcher.joined_addresses == ["n4:1"]


def test_an_eventual_read_follows_a_replica_that_has_just_moved(founded: Bench) -> None:
    read = founded.submit(pb.GET_EVENTUAL, partition=1)
    founded.send("n1:1", pb.NodeFrame(catalog=catalog(2, (*FOUNDERS, "n4"))))
    founded.respond("n1:1", pb.WRONG_PARTITION)
    founded.respond("n4:1", pb.OK)
    assert read.outcome == pb.OK


def test_read_is_routed_to_a_new_leader_that_is_not_yet_in_the_catalog(founded: Bench) -> None:
    founded.send("n2:1", pb.NodeFrame(catalog=catalog(2, (*FOUNDERS, "n4"), FOUNDERS)))
    founded.send("n4:1", leads("n4", partition=1, term=2))
    read = Operation(pb.RANGE_EVENTUAL, 1)
    read.prefers_leader = True
    founded.incarnation.begin(lambda: founded.dispatcher.submit(read))
    assert read.node == "n4"


def test_router_tells_the_leader_when_encryption_is_enabled(founded: Bench) -> None:
    founded.send("n1:1", leads("n1", partition=1, term=1))
    leader, encrypting = founded.nodes["n1:1"], catalog(2, FOUNDERS)
    founded.submit(pb.PUT, partition=1)
    founded.wait(0.01)
    assert (len(leader.operations), leader.was_notified_of_encryption) == (1, False)
    encrypting.encryption.root_key_id = "v1"
    founded.send("n2:1", pb.NodeFrame(catalog=encrypting))
    founded.submit(pb.PUT, partition=1)
    founded.wait(0.01)
    assert (len(leader.operations), leader.was_notified_of_encryption) == (2, True)


def test_removed_node_is_disconnected_after_its_in_flight_operations_complete(founded: Bench) -> None:
    founded.send("n1:1", leads("n1", partition=0, term=1))
    # This kind of write fails if its stream closes before the response.
    command = founded.submit(pb.CATALOG_COMMAND, partition=0)
    founded.send("n2:1", pb.NodeFrame(catalog=catalog(2, ("n2", "n3", "n4"))))
    assert founded.dispatcher.state.leader_of(0)[0] == ""
    founded.wait(0.3)
    founded.send("n4:1", leads("n4", partition=0, term=2))
    founded.respond("n1:1", pb.WRONG_PARTITION)
    founded.respond("n4:1", pb.OK)
    assert command.outcome == pb.OK
    founded.wait(5)
    removed, dispatcher = founded.nodes["n1:1"], founded.dispatcher
    assert (removed.streams, len(removed.hellos)) == ([], 1)
    for by_node in (founded.counts.streams, dispatcher.state.outstanding(), dispatcher.state.node_times):
        assert sorted(by_node) == ["n2", "n3", "n4"]
    assert len(dispatcher._queues) == len(dispatcher._batch_sender._wake_writers) == 3


def test_router_connects_immediately_to_a_node_whose_address_changed(founded: Bench) -> None:
    nodes = (*FOUNDERS, "n4")
    founded.send("n1:1", pb.NodeFrame(catalog=catalog(2, nodes)))
    before = founded.nodes["n4:1"].hellos[-1]
    founded.stop_node("n4:1")
    founded.nodes["n4:1"] = Node("n9", Catalog())
    founded.wait(1)
    moved = founded.nodes["moved:1"] = Node("n4", Catalog())
    founded.send("n1:1", pb.NodeFrame(catalog=catalog(3, nodes, n4="moved:1")))
    assert founded.live == nodes
    # The node can still determine which of this router's streams is the newest.
    assert moved.hellos[0].process_id == before.process_id
    assert moved.hellos[0].stream > before.stream
    assert addresses_in(founded.saved[-1])["n4"] == "moved:1"


def test_health_check_passes_only_if_replicas_in_most_azs_are_reachable(founded: Bench) -> None:
    nodes = (*FOUNDERS, "n4")
    founded.send("n3:1", pb.NodeFrame(catalog=catalog(2, nodes, FOUNDERS)))
    founded.stop_node("n1:1")
    founded.stop_node("n2:1")
    assert (founded.live, founded.dispatcher.reaches_majority) == (("n3", "n4"), False)
    founded.send("n3:1", pb.NodeFrame(catalog=catalog(3, nodes)))
    assert founded.dispatcher.reaches_majority


def test_router_starts_from_the_saved_node_list_without_rewriting_it(bench: Bench) -> None:
    bench.run_nodes(SUCCESSORS, catalog(9, SUCCESSORS))
    bench.start(saved=catalog(7, SUCCESSORS))
    assert bench.dispatcher.reaches_majority
    bench.wait(5)
    assert (sorted(bench.counts.streams), bench.saved, bench.status_requests) == (list(SUCCESSORS), [], [])


def test_router_retries_its_seed_address_until_the_current_nodes_are_found(bench: Bench) -> None:
    bench.run_nodes(["n1"], catalog(1, FOUNDERS))
    bench.start(seeds=["n5:1"])
    bench.wait(2.5)
    assert (bench.live, bench.status_requests.count("n5:1")) == (("n1",), 3)
    bench.run_nodes(SUCCESSORS, catalog(9, SUCCESSORS))
    bench.wait(2)
    assert bench.live == SUCCESSORS
    assert [(record.version, tuple(addresses_in(record))) for record in bench.saved] == [(9, SUCCESSORS)]


def test_router_connects_to_replacement_nodes_that_reuse_the_old_addresses(bench: Bench) -> None:
    replaced = catalog(9, SUCCESSORS, n4="n1:1", n5="n2:1", n6="n3:1")
    bench.nodes = {node.address: Node(node.id, replaced) for node in replaced.nodes}
    bench.start()
    bench.wait(1.1)
    assert bench.live == SUCCESSORS
    # Otherwise the link to n1 could end the stream of the link to n4 (node.sessions.router.outdate).
    for_n1, for_n4 = bench.nodes["n1:1"].hellos
    assert for_n1.process_id != for_n4.process_id


def test_router_ignores_the_topology_reported_by_a_node_of_another_cluster(bench: Bench) -> None:
    bench.nodes["seed:1"] = Node("n4", catalog(9, SUCCESSORS), cluster_id="theirs")
    bench.start(seeds=["seed:1"])
    bench.wait(3)
    assert "seed:1" in bench.status_requests
    assert (sorted(bench.counts.streams), bench.saved) == (list(FOUNDERS), [])
