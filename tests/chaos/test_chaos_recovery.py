"""When a replica counts as caught up, while writes continue."""

import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from chaos import scenario_loader
from chaos.runner import Run
from chaos.targets.health import LAG_ENTRIES_MAX, lagging_replicas
from local.status.cluster_status import ClusterStatus, PartitionRow, ReplicaRow
from wire.catalog_pb2 import Catalog

pytestmark = pytest.mark.unit


def status(*, committed: int, applied: int, leader: str = "n1") -> ClusterStatus:
    replicas = (
        ReplicaRow("n1", "leader", committed, committed, committed, lag=0),
        ReplicaRow("n2", "follower", applied, applied, applied, lag=committed - applied),
    )
    return ClusterStatus("test", "id", (), (), (PartitionRow(1, "", leader, 1, replicas),))


def test_replica_must_apply_the_writes_that_it_missed_however_few_they_are() -> None:
    goals: dict[int, int] = {}
    assert lagging_replicas(status(committed=12, applied=10), goals) == [("n2", 1)]
    assert lagging_replicas(status(committed=20, applied=12), goals) == []


def test_replica_that_has_the_missed_writes_must_also_keep_up() -> None:
    assert lagging_replicas(status(committed=13 + LAG_ENTRIES_MAX, applied=12), {1: 12}) == [("n2", 1)]


def test_partition_without_a_leader_gets_no_goal() -> None:
    goals: dict[int, int] = {}
    lagging_replicas(status(committed=12, applied=10, leader=""), goals)
    assert goals == {}


@pytest.mark.parametrize(("healed_s", "measured"), [(100, ["converged"]), (20, [])], ids=["just now", "long ago"])
def test_recovery_is_not_timed_if_the_schedule_ended_while_waiting_for_a_later_fault(
    tmp_path: Path, healed_s: float, measured: list[str]
) -> None:
    healthy, roster = status(committed=1, applied=1), SimpleNamespace(layout=Catalog())
    target: Any = SimpleNamespace(kind="fake", members=(), roster=roster, status=lambda: healthy)
    run = Run(
        scenario_loader.load_file(scenario_loader.FOLDER / "az-lost-and-back.yaml"),
        1,
        target,
        tmp_path,
        command="again",
    )
    run._executor.missed.append("the application exited early")
    run._arena.begin(time.monotonic() - 100)
    run._await_converged(healed_s)
    assert [expectation.name for expectation in run._result("").expectations] == measured
