"""While one part stays failed, each job continues or is reported as waiting. Otherwise the watcher fails the run."""

import math
from typing import Any

import pytest
from scripted_cluster import ScriptedCluster, StartCluster, kill
from table_builder import GlobalIndex

from node.background import lifecycle, streams
from node.membership.planner import Planner
from services.jobs import leases
from simulation.base.knobs import Encryption, Fault, Load
from simulation.base.world import Violation
from simulation.faults.injector import Faults
from simulation.liveness.view import ClusterSnapshot
from simulation.workloads.last_phase import LastPhase
from topology.base.job_kinds import RECOVERY
from topology.catalog import reset
from topology.placement import splits
from topology.placement.moves import find
from topology.settings.cluster import MembershipSettings, StreamSettings
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.simulation

TABLE = "Notes"
HOUR_MS = 3_600_000


@pytest.fixture
def start(start_cluster: StartCluster) -> StartCluster:
    def start(**knobs: Any) -> ScriptedCluster:
        cluster = start_cluster(partitions=1, **knobs)
        cluster.create_table(TABLE)
        cluster.request("PutItem", TableName=TABLE, Item={"k": {"S": "note"}, "v": {"S": "text"}})
        return cluster

    return start


def kill_follower(cluster: ScriptedCluster) -> str:
    # Until the catalog's leader has a report from every node.
    cluster.run_for(1.0)
    victim = min(cluster.machines.keys() - cluster.leaders().values())
    kill(cluster, victim)
    return victim


def waits(cluster: ScriptedCluster) -> set[tuple[str, str]]:
    return {(job.job, job.node) for job in ClusterSnapshot(cluster, None).waiting_jobs}


def add_index(cluster: ScriptedCluster) -> None:
    cluster.request("UpdateTable", TableName=TABLE, **GlobalIndex("by-value", "v").creation())


def test_partition_can_split_while_a_replica_move_waits_for_a_dead_node(start: StartCluster) -> None:
    cluster = start(machines=4)
    operator = Faults(cluster).operator

    def partition() -> pb.Partition:
        return find(cluster.newest_catalog(), 1)

    (destination,) = cluster.machines.keys() - set(partition().replicas)
    kill(cluster, destination)
    operator.move(1)
    cluster.poll_until(lambda: ("move", destination) in waits(cluster))
    cluster.run_for(2.0)
    operator.split(1, splits.middle_of(cluster.newest_catalog(), 1))
    cluster.poll_until(lambda: ("split", destination) in waits(cluster))
    cluster.poll_until(lambda: find(cluster.newest_catalog(), 2))
    assert destination in partition().target_replicas
    cluster.machines[destination].is_kept_down = False
    cluster.machines[destination].start()
    cluster.settle()
    assert destination in partition().replicas
    assert not waits(cluster)


def test_table_encryption_stalled_by_a_dead_node_does_not_block_other_operations(start: StartCluster) -> None:
    cluster = start(loads=(Load.BACKUPS,), encryption=Encryption.KEY_LATER)
    cluster.start_workers()
    victim = kill_follower(cluster)
    cluster.run_for(2.0)
    cluster.request("UpdateTable", TableName=TABLE, SSESpecification={"Enabled": True})

    def tables() -> dict[str, pb.Table]:
        return {table.name: table for table in cluster.newest_catalog().tables}

    cluster.poll_until(lambda: tables()[TABLE].encryption == pb.ENCRYPTION_PURGING)
    assert ("encryption", victim) in waits(cluster)
    add_index(cluster)
    cluster.poll_until(lambda: [index.state for index in tables()[TABLE].indexes] == [pb.INDEX_ACTIVE])
    arn = cluster.request("CreateBackup", TableName=TABLE, BackupName="daily")["BackupDetails"]["BackupArn"]
    cluster.poll_until(lambda: "AVAILABLE" in str(cluster.request("DescribeBackup", BackupArn=arn)))
    cluster.request("RestoreTableFromBackup", TargetTableName="Copy", BackupArn=arn)
    cluster.poll_until(lambda: tables()["Copy"].state == pb.TABLE_ACTIVE)
    assert (tables()["Copy"].encryption, tables()[TABLE].encryption) == (pb.ENCRYPTED, pb.ENCRYPTION_PURGING)
    cluster.request("DeleteTable", TableName=TABLE)
    cluster.poll_until(lambda: TABLE not in tables())


# ------------------------------------------------------------------ seeded defects
def test_simulation_detects_an_index_creation_stalled_by_a_dead_node(
    start: StartCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = start()
    monkeypatch.setattr(lifecycle, "REPORT_TIMEOUT_S", math.inf)
    kill_follower(cluster)
    add_index(cluster)
    with pytest.raises(Violation, match="the change of table"):
        cluster.run_for(30.0)


def test_simulation_fails_if_a_dead_node_is_never_declared_lost(
    start: StartCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    membership = MembershipSettings().model_copy(update={"replace_after_ms": 2000})
    cluster = start(machines=4, membership=membership)
    monkeypatch.setattr(Planner, "_losses", lambda *_: [])
    # These two share an AZ.
    cluster.machines["n4"].retire()
    kill(cluster, "n1")
    with pytest.raises(Violation, match="the detection of the loss of n4"):
        cluster.run_for(30.0)


@pytest.mark.parametrize("has_defect", [False, True])
def test_simulation_detects_a_job_left_orphaned_by_a_dead_router(
    start: StartCluster, monkeypatch: pytest.MonkeyPatch, has_defect: bool
) -> None:
    cluster = start(loads=(Load.BACKUPS,))
    cluster.start_workers()
    enable = {"PointInTimeRecoveryEnabled": True}
    cluster.request("UpdateContinuousBackups", TableName=TABLE, PointInTimeRecoverySpecification=enable)

    def owner() -> str:
        return next((job.owner for job in ClusterSnapshot(cluster, None).jobs if job.kind == RECOVERY), "")

    cluster.poll_until(owner)
    router = cluster.routers[owner()]
    router.is_kept_down = True
    router.crash()
    if has_defect:
        monkeypatch.setattr(leases.LeaseWatch, "free", lambda *_: [])
        with pytest.raises(Violation, match="the lease of"):
            cluster.run_for(45.0)
    else:
        cluster.poll_until(lambda: owner() not in ("", router.router_id))


def test_simulation_detects_an_untrimmed_stream_despite_a_clock_jump(
    start: StartCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    short = StreamSettings().model_copy(update={"retention_ms": 1000})
    cluster = start(faults=(Fault.CLOCK_JUMP,), streams=short)
    stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    cluster.request("UpdateTable", TableName=TABLE, StreamSpecification=stream)
    cluster.run_for(2.0)
    monkeypatch.setattr(streams.StreamAges, "aged_position", lambda *_, **__: 0)
    cluster.request("PutItem", TableName=TABLE, Item={"k": {"S": "second"}})
    cluster.machines[cluster.leaders()[1]].clock.jump(HOUR_MS)
    with pytest.raises(Violation, match="the trim of"):
        cluster.run_for(30.0)


@pytest.mark.parametrize("has_defect", [False, True])
def test_simulation_detects_a_cluster_reset_that_never_finishes(
    start: StartCluster, monkeypatch: pytest.MonkeyPatch, has_defect: bool
) -> None:
    cluster = start(faults=(Fault.CLOCK_JUMP,), ttl_sweep_interval_ms=1000)
    cluster.machines["n2"].clock.jump(HOUR_MS)
    phase = LastPhase(cluster, cluster.context, pause_s=0.1)
    if has_defect:
        monkeypatch.setattr(reset, "forget_retired", lambda *_: False)
        with pytest.raises(Violation, match="the reset of id"):
            cluster.complete(phase.run())
    else:
        cluster.complete(phase.run())
        assert TABLE not in [table.name for table in cluster.newest_catalog().tables]
