"""After a clock was ahead, a restore or an export has every write acknowledged before its time, or is refused."""

from collections.abc import Iterator
from typing import Any

import pytest
from scripted_cluster import TIMEOUT_S, Json, ScriptedCluster

from console.backups import backup_report
from server.features import job_kinds
from services.archive.chain import Chain
from services.backups.clock_lead import UNSEEN_MS, with_current_span
from simulation.base.loop import run_on
from simulation.cluster.jobs import Workers
from topology.base.job_kinds import RECOVERY, RESTORE, TAKE_BACKUP
from topology.status.problems import backup_problems

pytestmark = pytest.mark.simulation

TABLE = "Notes"
AHEAD_MS = 20_000
# Long enough for the worker to see that the cluster's time stands still.
STILL_S = 6.0


class Recorded(ScriptedCluster):
    """A table with point-in-time recovery, whose only item has the value "before" at `before_ms`."""

    def __init__(self) -> None:
        super().__init__(partitions=2)
        self.start()
        self.settle()
        self.create_table(TABLE)
        self.workers = Workers(self, jobs={name: job_kinds()[name] for name in (RECOVERY, RESTORE, TAKE_BACKUP)})
        self.start_workers()
        self.write("before")
        enabled = {"PointInTimeRecoveryEnabled": True}
        self.request("UpdateContinuousBackups", TableName=TABLE, PointInTimeRecoverySpecification=enabled)
        self.run_for(3)
        self.before_ms = self.now_ms()
        self.run_for(4)
        self._restores = 0

    def now_ms(self) -> int:
        return self.routers["r2"].clock.wall_ms()

    def write(self, value: str) -> None:
        self.request("PutItem", TableName=TABLE, Item=self.key_in(1) | {"v": {"S": value}})

    def skew(self, members: list[Any], offset_ms: int, for_s: float = 2.0) -> None:
        """Change the clocks for a while, and write both then and afterwards."""
        for value, jump_ms in (("during", offset_ms), ("after", -offset_ms)):
            for member in members:
                member.clock.jump(jump_ms)
            self.write(value)
            self.run_for(for_s)

    def refusal(self, action: str, **request: Any) -> str:
        return self.complete(self.clients.send("r2", action, request, TIMEOUT_S)).code

    def restored(self, action: str = "RestoreTableToPointInTime", **source: Any) -> str:
        """Return the item's value in a restored table, or the error."""
        self._restores += 1
        name = f"Restored{self._restores}"
        if error := self.refusal(action, TargetTableName=name, **source):
            return error
        self.poll_until(lambda: self.request("DescribeTable", TableName=name)["Table"]["TableStatus"] == "ACTIVE")
        return self.request("Scan", TableName=name, ConsistentRead=True)["Items"][0]["v"]["S"]

    def at(self, time_ms: int) -> str:
        return self.restored(SourceTableName=TABLE, RestoreDateTime=time_ms / 1000)

    def problems(self) -> list[str]:
        process: Any = self.routers["r2"].process
        report: Json = self.complete(run_on(process.loop, backup_report(process.core.cluster)))
        return [problem.kind for problem in backup_problems(report, str)]


@pytest.fixture
def cluster() -> Iterator[Recorded]:
    recorded = Recorded()
    yield recorded
    recorded.end()


@pytest.mark.parametrize("clocks", ["one node", "all nodes", "nodes and routers"])
def test_times_at_which_the_cluster_was_ahead_are_refused_then_and_later(cluster: Recorded, clocks: str) -> None:
    nodes, leader = list(cluster.machines.values()), cluster.machines[cluster.leaders()[1]]
    members = {"one node": [leader], "all nodes": nodes, "nodes and routers": [*nodes, *cluster.routers.values()]}
    during_ms = cluster.now_ms() + 1500
    cluster.skew(members[clocks], AHEAD_MS)
    after_ms = cluster.now_ms()
    assert "was ahead" in cluster.at(after_ms)
    assert cluster.problems() == ["time ahead", "missing"]
    cluster.run_for(AHEAD_MS / 1000 + 3)
    assert "was ahead" in cluster.at(during_ms)
    assert "was ahead" in cluster.at(after_ms)
    assert (cluster.at(cluster.now_ms()), cluster.at(cluster.before_ms)) == ("after", "before")
    assert cluster.problems() == ["missing"]


def test_a_jump_that_lasted_long_enough_to_be_trusted_is_refused_from_its_beginning(cluster: Recorded) -> None:
    for worker in cluster.workers._running.values():
        worker.core.cluster.steady_clock._confirm_jump_s = 2.0
    during_ms = cluster.now_ms() + 3000
    cluster.skew([*cluster.machines.values(), *cluster.routers.values()], 3_600_000, for_s=UNSEEN_MS / 1000 + 10)
    assert "was ahead" in cluster.at(during_ms)
    assert cluster.at(cluster.before_ms) == "before"


def test_latest_time_and_backups_have_every_write_while_the_cluster_is_ahead(cluster: Recorded) -> None:
    cluster.skew([cluster.machines[cluster.leaders()[1]]], 3_600_000)
    assert cluster.restored(SourceTableName=TABLE, UseLatestRestorableTime=True) == "after"
    window = cluster.request("DescribeContinuousBackups", TableName=TABLE)["ContinuousBackupsDescription"]
    whole_second = int(window["PointInTimeRecoveryDescription"]["LatestRestorableDateTime"])
    assert (cluster.at(whole_second * 1000), cluster.at(cluster.before_ms)) == ("after", "before")
    cluster.write("last")
    arn = cluster.request("CreateBackup", TableName=TABLE, BackupName="ahead")["BackupDetails"]["BackupArn"]
    cluster.poll_until(lambda: "AVAILABLE" in str(cluster.request("DescribeBackup", BackupArn=arn)))
    assert cluster.restored("RestoreTableFromBackup", BackupArn=arn) == "last"


def test_exports_to_the_present_are_refused_unless_they_use_the_default_time(cluster: Recorded) -> None:
    def export(**times: Any) -> str:
        return cluster.refusal("ExportTableToPointInTime", TableArn=arn, S3Bucket="files", **times)

    def incremental(**end: float) -> str:
        period = {"ExportFromTime": cluster.before_ms / 1000, **end}
        return export(ExportType="INCREMENTAL_EXPORT", IncrementalExportSpecification=period)

    arn = cluster.request("DescribeTable", TableName=TABLE)["Table"]["TableArn"]
    cluster.skew(list(cluster.machines.values()), 3_600_000)
    assert "was ahead" in export(ExportTime=cluster.now_ms() / 1000)
    assert "was ahead" in incremental(ExportToTime=cluster.now_ms() / 1000 + 1800)
    assert (export(), incremental()) == ("", "")


def test_ordinary_skew_causes_no_refusal(cluster: Recorded) -> None:
    cluster.skew([cluster.machines["n1"]], 2000)
    assert cluster.problems() == []
    # The restore is exact only to within the skew.
    assert cluster.at(cluster.now_ms()) in ("during", "after")


def test_routers_whose_clocks_were_behind_leave_no_gap(cluster: Recorded) -> None:
    during_ms = cluster.now_ms() + 3000
    cluster.skew(list(cluster.routers.values()), -3_600_000, for_s=STILL_S)
    assert (cluster.problems(), cluster.at(during_ms)) == ([], "during")


@pytest.mark.fast
def test_current_span_absorbs_the_spans_that_it_overlaps() -> None:
    chain, wall_ms = Chain("", ahead=[[10, 20], [100_000, 900_000]]), 800_000
    assert with_current_span(chain, {"agreed_ms": 700_000}, 950_000, wall_ms) == [[10, 20], [100_000, 949_999]]
    assert with_current_span(Chain(""), {}, 950_000, wall_ms) == [[wall_ms - UNSEEN_MS, 949_999]]
