"""The level of a cluster may rise only when every process supports the new level, and never stays below the floor."""

import pytest

from node.background import upgrades
from node.background.upgrades import FINISH_AFTER_S, UpgradeWatch, processes_behind
from wire import catalog_pb2 as pb
from wire import data_pb2
from wire.levels import FLOOR, LEVEL, join_refusal, rolling_refusal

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


def test_upgrade_is_finished_after_all_processes_have_run_the_new_version_for_a_day(monkeypatch) -> None:
    monkeypatch.setattr(upgrades, "LEVEL", FLOOR + 1)
    watch, catalog = UpgradeWatch(), pb.Catalog(level=FLOOR, nodes=CATALOG.nodes)
    new = [report(node.id, FLOOR + 1) for node in catalog.nodes]
    assert not watch.due_level(catalog, new, 100.0)
    assert not watch.due_level(catalog, new[:2], 100.0 + FINISH_AFTER_S - 1), "a missing report restarts the wait"
    assert not watch.due_level(catalog, new, 100.0 + FINISH_AFTER_S)
    assert watch.due_level(catalog, new, 100.0 + 2 * FINISH_AFTER_S) == FLOOR + 1
    catalog.level = FLOOR + 1
    assert not watch.due_level(catalog, new, 100.0 + 3 * FINISH_AFTER_S)


def test_catalog_below_the_floor_is_raised_without_waiting_for_any_node() -> None:
    assert UpgradeWatch().due_level(pb.Catalog(level=FLOOR - 1, nodes=CATALOG.nodes), [], 0.0) == FLOOR


def test_program_below_the_floor_is_refused_by_a_process_that_has_no_catalog() -> None:
    assert f"the cluster is at level {FLOOR}" in join_refusal(FLOOR - 1, 0)
    assert join_refusal(FLOOR, 0) == ""


@pytest.mark.parametrize(
    ("program", "cluster", "layout", "version", "is_refused"),
    [
        pytest.param(FLOOR - 1, 0, 0, 0, True, id="an older program"),
        pytest.param(FLOOR, FLOOR - 1, FLOOR - 1, 7, True, id="the last release with an unfinished upgrade"),
        pytest.param(FLOOR, FLOOR, FLOOR, 7, False, id="the last release"),
        pytest.param(FLOOR, 0, 0, 0, False, id="the last release without a catalog"),
        pytest.param(FLOOR, 0, FLOOR, 7, False, id="the last release has just read its catalog"),
        pytest.param(LEVEL, FLOOR, 5, 7, False, id="this version with an older catalog"),
    ],
)
def test_rolling_upgrade_is_refused_only_beside_older_processes(program, cluster, layout, version, is_refused) -> None:
    status = data_pb2.NodeStatus(
        node_id="n2", program_level=program, cluster_level=cluster, layout={"level": layout}, catalog_version=version
    )
    assert ("n2" in rolling_refusal([status])) == is_refused
