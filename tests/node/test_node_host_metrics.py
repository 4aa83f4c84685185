"""A node's gauges are read at each scrape, and only on the event loop."""

import threading
from collections.abc import Callable

import pytest

from node.monitoring import host_metrics
from node.monitoring.host_metrics import HostCollector, read_host, read_layout
from replication.transport.grpc import PeerLinks
from simulation.base.table import GROUPS
from simulation.scripted.quiet import QuietCluster
from wire import catalog_pb2

pytestmark = pytest.mark.unit


def test_the_gauges_show_the_state_of_every_partition() -> None:
    cluster = QuietCluster()
    leader = cluster.leader(1)
    found = {family.name: family.samples for family in read_host(leader.host, PeerLinks())}
    assert {sample.labels["partition"] for sample in found["trizone_node_term"]} == {str(group) for group in GROUPS}
    leads = {sample.labels["partition"]: sample.value for sample in found["trizone_node_is_leader"]}
    assert leads["1"] == 1
    assert found["trizone_node_turns"][0].value > 0
    assert "trizone_cluster_moves" not in found, "the node does not lead the catalog"


def test_the_layout_gauges_show_node_states_splits_and_moves() -> None:
    catalog = catalog_pb2.Catalog(
        nodes=[catalog_pb2.Node(id="n1", lost=True), catalog_pb2.Node(id="n2")],
        partitions=[catalog_pb2.Partition(replicas=["n1"], target_replicas=["n2"]), catalog_pb2.Partition(id=1)],
    )
    catalog.partitions.add(id=2, parent=1, split=catalog_pb2.SplitPlan(child=4))
    catalog.partitions.add(id=3, parent=1)
    states, *counts = (family.samples for family in read_layout(catalog))
    assert [(sample.labels["node"], sample.labels["state"]) for sample in states] == [("n1", "lost"), ("n2", "active")]
    assert {sample.name.removeprefix("trizone_cluster_"): sample.value for (sample,) in counts} == {
        "partitions": 3,
        "splits_total": 2,
        "splits_planned": 1,
        "moves": 1,
    }


def test_fault_metric_counts_the_active_faults_of_each_kind() -> None:
    host = QuietCluster().leader(1).host
    found = {family.name: family.samples for family in read_host(host, PeerLinks(), ["slow", "cut", "slow"])}
    assert {sample.labels["fault"]: sample.value for sample in found["trizone_node_faults"]} == {"slow": 2, "cut": 1}


def test_metrics_scrape_reads_gauges_on_the_event_loop_thread() -> None:
    readers: list[int] = []

    def read() -> host_metrics.Families:
        readers.append(threading.get_ident())
        return []

    def call_soon_threadsafe(call: Callable[[], None]) -> None:
        loop = threading.Thread(target=call)
        loop.start()
        loop.join()

    assert list(HostCollector(read, call_soon_threadsafe).collect()) == []
    assert readers
    assert threading.get_ident() not in readers


def test_metrics_scrape_omits_gauges_if_the_event_loop_is_blocked(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host_metrics, "READ_TIMEOUT_S", 0.01)
    assert list(HostCollector(list, lambda _: None).collect()) == []
