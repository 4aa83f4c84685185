"""Background jobs wait while a disk is short of space, report that, and finish once space is freed."""

from collections.abc import Callable, Coroutine, Iterator
from typing import Any

import pytest
from scripted_cluster import Json, ScriptedCluster, StartCluster
from table_builder import GlobalIndex, table_definition

from node.base.disk_space import MIB, WAIT_SHOWN_S, Gauge
from node.hosting.host import NodeHost
from runtime.files import UNLIMITED_BYTES
from server.features import job_kinds
from services.encryption.admin_api import rotate_root_key
from services.jobs.cluster import Cluster
from services.jobs.table import Job
from simulation.base.knobs import Encryption
from simulation.cluster.jobs import Workers
from topology.base.job_kinds import BULK_PUT, IMPORT, RESTORE, TAKE_BACKUP

pytestmark = pytest.mark.simulation

TABLE, TARGET = "Notes", "Loaded"
SHORTAGE = "the disk of node n3 has 5 MiB free and needs at least 33 MiB"
# Several times as long as any of these jobs takes.
WAIT_S = 3.0


class Disks(ScriptedCluster):
    """Every node has a disk of its own. Only that of n3, a follower, runs short."""

    def host(self, node_id: str) -> NodeHost:
        return self.machines[node_id].process.host

    def set_free(self, free_bytes: int) -> None:
        for node_id in self.machines:
            free = free_bytes if node_id == "n3" else UNLIMITED_BYTES
            self.host(node_id).space.gauge = Gauge(node_id, lambda free=free: free)
        # Wait until every node has received the new value.
        self.run_for(1.6)

    def waiting(self, node_id: str) -> dict[str, str]:
        return self.host(node_id).space.waiting_jobs()

    def table(self) -> Json:
        return self.request("DescribeTable", TableName=TABLE)["Table"]

    def in_router[T](self, work: Callable[[Cluster], Coroutine[Any, Any, T]]) -> T:
        process = self.routers["r1"].process
        task = process.loop.create_task(work(process.core.cluster))
        self.run_until(task.done)
        return task.result()


@pytest.fixture
def cluster() -> Iterator[Disks]:
    disks = Disks(partitions=1, encryption=Encryption.KEY_LATER)
    disks.start()
    disks.settle()
    assert disks.leaders()[1] != "n3"
    disks.create_table(TABLE)
    disks.request("PutItem", TableName=TABLE, Item={"k": {"S": "note"}, "v": {"S": "text"}})
    yield disks
    disks.end()


def add_index(cluster: Disks, attribute: str) -> None:
    cluster.request("UpdateTable", TableName=TABLE, **GlobalIndex(f"by-{attribute}", attribute).creation())


def index_states(cluster: Disks) -> list[str]:
    return [index["IndexStatus"] for index in cluster.table()["GlobalSecondaryIndexes"]]


@pytest.mark.fast
def test_index_backfill_pauses_while_a_follower_is_low_on_disk_space(cluster: Disks) -> None:
    cluster.set_free(5 * MIB)
    add_index(cluster, "absent")
    cluster.poll_until(lambda: index_states(cluster) == ["ACTIVE"])
    add_index(cluster, "v")
    cluster.run_for(WAIT_S)
    leader = cluster.leaders()[1]
    assert sorted(index_states(cluster)) == ["ACTIVE", "CREATING"]
    assert cluster.waiting(leader) == {"building an index": SHORTAGE}
    cluster.set_free(UNLIMITED_BYTES)
    cluster.poll_until(lambda: index_states(cluster) == ["ACTIVE", "ACTIVE"])
    assert cluster.request("Scan", TableName=TABLE, IndexName="by-v")["Count"] == 1
    assert not cluster.waiting(leader)


def test_an_index_can_be_deleted_while_its_backfill_waits(cluster: Disks) -> None:
    cluster.set_free(5 * MIB)
    add_index(cluster, "v")
    leader = cluster.leaders()[1]
    cluster.poll_until(lambda: cluster.waiting(leader))
    cluster.poll_until(lambda: cluster.table()["GlobalSecondaryIndexes"][0]["Backfilling"])
    cluster.request("UpdateTable", TableName=TABLE, GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "by-v"}}])
    cluster.poll_until(lambda: "GlobalSecondaryIndexes" not in cluster.table())
    cluster.run_for(WAIT_SHOWN_S)
    assert not cluster.waiting(leader)


def test_table_encryption_pauses_on_a_node_that_is_low_on_disk_space(cluster: Disks) -> None:
    for number in range(3):
        # More than the first step rewrites.
        cluster.request("PutItem", TableName=TABLE, Item={"k": {"S": f"large{number}"}, "v": {"S": "x" * 390_000}})
    cluster.start_workers()
    cluster.set_free(5 * MIB)
    cluster.request("UpdateTable", TableName=TABLE, SSESpecification={"Enabled": True})
    cluster.poll_until(lambda: cluster.waiting("n3"))
    cluster.run_for(WAIT_S)
    assert cluster.waiting("n3") == {"encryption": SHORTAGE}
    assert [node_id for node_id, machine in cluster.machines.items() if machine.process.store.to_rewrite] == ["n3"]
    assert cluster.table()["SSEDescription"]["Status"] == "UPDATING"
    cluster.set_free(UNLIMITED_BYTES)
    cluster.poll_until(lambda: cluster.table()["SSEDescription"]["Status"] == "ENABLED")
    assert not cluster.waiting("n3")


@pytest.mark.fast
def test_interrupted_rewrite_finishes_on_a_node_that_has_no_catalog(start_cluster: StartCluster) -> None:
    cluster = start_cluster(partitions=1, machines=4, encryption=Encryption.KEY_LATER)
    cluster.create_table(TABLE)
    machine = cluster.machines["n4"]
    for number in range(3):
        cluster.request("PutItem", TableName=TABLE, Item={"k": {"S": f"large{number}"}, "v": {"S": "x" * 390_000}})
    machine.free_bytes = 5 * MIB
    cluster.request("UpdateTable", TableName=TABLE, SSESpecification={"Enabled": True})
    cluster.poll_until(lambda: machine.process.host.space.waiting_jobs())
    for node_id in ("n1", "n2", "n3"):
        cluster.cut("n4", node_id)
    machine.crash(power_loss=False, restart_after_s=0.0)
    cluster.run_for(WAIT_S)
    assert "encryption" in machine.process.host.space.waiting_jobs()
    machine.free_bytes = machine.disk_bytes
    cluster.poll_until(lambda: not machine.process.store.to_rewrite)
    assert machine.process.host.catalog is None


def test_a_key_rotation_does_not_begin_on_a_disk_that_is_short_of_space(cluster: Disks) -> None:
    cluster.start_workers()
    cluster.request("UpdateTable", TableName=TABLE, SSESpecification={"Enabled": True})
    cluster.poll_until(lambda: cluster.table()["SSEDescription"]["Status"] == "ENABLED")
    keys = cluster.machines["n3"].process.store.keys
    first_version = keys.version
    cluster.set_free(5 * MIB)
    cluster.in_router(lambda inner: rotate_root_key(inner, {"Generate": True}))
    cluster.poll_until(lambda: cluster.waiting("n3"))
    assert (cluster.waiting("n3"), keys.version) == ({"encryption": SHORTAGE}, first_version)
    cluster.set_free(UNLIMITED_BYTES)
    cluster.poll_until(lambda: keys.version != first_version and len(keys.keys) == 1)


def restore(cluster: Disks) -> None:
    """The backup itself needs no space on the nodes."""
    arn = cluster.request("CreateBackup", TableName=TABLE, BackupName="before")["BackupDetails"]["BackupArn"]
    cluster.poll_until(lambda: "AVAILABLE" in str(cluster.request("DescribeBackup", BackupArn=arn)))
    cluster.request("RestoreTableFromBackup", TargetTableName=TARGET, BackupArn=arn)


def input_file(cluster: Disks) -> Json:
    cluster.objects.bucket = lambda *_, **__: cluster.objects
    cluster.objects.stored["input/items.json"] = b'{"Item": {"k": {"S": "loaded"}}}'
    return {"S3Bucket": "files", "S3KeyPrefix": "input/"}


def import_table(cluster: Disks) -> None:
    table = table_definition(TARGET, "k")
    source = input_file(cluster)
    cluster.request("ImportTable", S3BucketSource=source, InputFormat="DYNAMODB_JSON", TableCreationParameters=table)


def bulk_put(cluster: Disks) -> None:
    cluster.create_table(TARGET)
    cluster.request(
        "StartBulkPutItems",
        TableName=TARGET,
        InputS3Configuration=input_file(cluster) | {"InputFormat": "DYNAMODB_JSON"},
        OutputS3Configuration={"S3Bucket": "files", "S3KeyPrefix": "output/", "OutputType": ["ERROR"]},
    )


@pytest.mark.parametrize("is_cancelled", [False, True], ids=["space is freed", "table is deleted"])
@pytest.mark.parametrize(("kind", "start"), [(RESTORE, restore), (IMPORT, import_table), (BULK_PUT, bulk_put)])
def test_restores_and_imports_wait_while_a_disk_is_low_on_space(
    cluster: Disks, kind: str, start: Callable[[Disks], None], is_cancelled: bool
) -> None:
    def job() -> Job:
        return cluster.in_router(lambda inner: inner.jobs.all_of(kind))[0]

    cluster.workers = Workers(cluster, jobs={name: job_kinds()[name] for name in (TAKE_BACKUP, kind)})
    cluster.start_workers()
    cluster.set_free(5 * MIB)
    start(cluster)
    cluster.run_for(WAIT_S)
    assert (job().progress.get("problem"), job().progress.get("items", 0)) == (SHORTAGE, 0)
    if is_cancelled:
        cluster.request("DeleteTable", TableName=TARGET)
    else:
        cluster.set_free(UNLIMITED_BYTES)
    cluster.poll_until(lambda: not job().is_active)
    assert "problem" not in job().progress
    if not is_cancelled:
        assert cluster.request("Scan", TableName=TARGET, ConsistentRead=True)["Count"] == 1
