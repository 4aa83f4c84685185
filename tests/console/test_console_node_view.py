"""What a node's own report tells the console's map about its links and its disk."""

from typing import Any

import pytest

from console.cluster_view import UP, NodeSnapshot, node_of
from wire.data_pb2 import LatencyReport, LatencySpan, NodeStatus, RouterVersion

pytestmark = pytest.mark.unit

FAST, SLOW = LatencySpan(low_s=0.001, high_s=0.002), LatencySpan(low_s=0.1, high_s=0.2)


def view_of(**members: Any) -> dict[str, Any]:
    snapshot = NodeSnapshot(UP, status=NodeStatus(node_id="n1", **members))
    return node_of("n1", "az-a", snapshot, leads=0, membership="active", retired=False)


def test_router_on_a_detour_is_not_listed_as_connected() -> None:
    routers = [RouterVersion(router_id="r1"), RouterVersion(router_id="r2")]
    assert view_of(routers=routers, detours={"r2": "n2"})["routers"] == ["r1"]


def test_only_slow_links_are_listed() -> None:
    latencies = LatencyReport(round_trips={"n2": FAST, "n3": SLOW, "r1": SLOW})
    assert view_of(latencies=latencies)["slow_links"] == ["n3", "r1"]


@pytest.mark.parametrize(
    ("members", "disk"),
    [
        ({"latencies": LatencyReport(syncs={"n1": FAST, "n2": SLOW})}, "ok"),
        ({"latencies": LatencyReport(syncs={"n1": SLOW, "n2": FAST})}, "slow"),
        ({"has_slow_disk": True}, "slow"),
        ({"has_slow_disk": True, "hung_disk_operation": "read"}, "hung"),
        ({"disk_full": True}, "full"),
    ],
)
def test_disk_has_the_worst_state_that_its_node_reports(members: dict[str, Any], disk: str) -> None:
    assert view_of(**members)["disk"] == disk
