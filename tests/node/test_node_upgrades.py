"""The level of a cluster may rise only when every process supports the new level."""

import pytest

from node.background.upgrades import FINISH_AFTER_S, UpgradeWatch, processes_behind
from wire import catalog_pb2 as pb
from wire import data_pb2
from wire.levels import LEVEL

pytestmark = pytest.mark.unit

CATALOG = pb.Catalog(version=1, nodes=[pb.Node(id=name) for name in ("n1", "n2", "n3")])


def report(node: str, level: int = LEVEL, **routers: int) -> data_pb2.NodeReport:
    versions = [data_pb2.RouterVersion(router_id=name, level=router) for name, router in routers.items()]
    return data_pb2.NodeReport(node_id=node, level=level, routers=versions)


ALL = [report("n1", r1=LEVEL), report("n2", r1=LEVEL), report("n3")]


@pytest.mark.parametrize(
    ("reports", "without", "behind"),
    [
        pytest.param(ALL, (), [], id="all support the level"),
        pytest.param(ALL[:2], (), ["node n3 is not reporting"], id="a node is silent"),
        pytest.param(ALL[:2], ("n3",), [], id="a silent node is excluded"),
        pytest.param([*ALL[:2], report("n3", 0)], ("n3",), ["node n3 runs an older version"], id="a node is older"),
        pytest.param([report("n1", r1=0, r2=0), *ALL[1:]], (), ["r1", "r2"], id="routers are older"),
    ],
)
def test_unresponsive_or_outdated_processes_block_a_cluster_upgrade(
    reports: list[data_pb2.NodeReport], without: tuple[str, ...], behind: list[str]
) -> None:
    reasons = list(processes_behind(CATALOG, reports, LEVEL, without))
    assert len(reasons) == len(behind)
    assert all(expected in reason for expected, reason in zip(behind, reasons, strict=True))


def test_upgrade_is_finalized_after_all_processes_have_run_the_new_version_for_a_day() -> None:
    watch = UpgradeWatch()
    assert not watch.is_due(CATALOG, ALL, 100.0)
    assert not watch.is_due(CATALOG, ALL[:2], 100.0 + FINISH_AFTER_S - 1), "a missing report restarts the wait"
    assert not watch.is_due(CATALOG, ALL, 100.0 + FINISH_AFTER_S)
    assert watch.is_due(CATALOG, ALL, 100.0 + 2 * FINISH_AFTER_S)
    upgraded = pb.Catalog(level=LEVEL, nodes=CATALOG.nodes)
    assert not watch.is_due(upgraded, ALL, 100.0 + 3 * FINISH_AFTER_S)
