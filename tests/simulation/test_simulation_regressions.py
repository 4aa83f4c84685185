"""Regression tests for failures that random seeds have found, in the product or in the simulation's own checks.

A seed stops reaching its situation as soon as the random choices shift. So each test here creates its situation on
purpose, and asserts that it occurred.
"""

from collections.abc import Iterator
from contextlib import nullcontext
from itertools import combinations, count, permutations
from types import SimpleNamespace
from typing import Any

import orjson
import pytest
from scripted_cluster import TIMEOUT_S, Json, ScriptedCluster, StartCluster, kill
from table_builder import GlobalIndex, attribute_definitions, table_definition

from dynamo.keys import KeyAttribute, KeySchema
from dynamo.records import record_json
from node.storage.in_memory import MemoryStore
from replication.group import ReplicationSettings
from replication.log.group_records import put_known_membership, put_membership, retire
from replication.log.journal import put_base
from replication.log.marks import mark_lost_tail, mark_rebuilding
from replication.membership import first_membership
from replication.messages import Kind, Message
from replication.raft.log_survey import LogCondition
from runtime.secret_files import MemorySecretFile
from services.backups.shipping import reachable_time
from services.backups.upkeep import TOMBSTONE_MS
from simulation.base.knobs import Encryption, Load, NodeChange
from simulation.base.loop import run_on
from simulation.base.table import ring_over
from simulation.base.world import Violation, World
from simulation.core.key_changes import encrypt_all
from simulation.faults.injector import Faults
from simulation.liveness.rows import rows
from simulation.safety.checks import Checks
from simulation.safety.disk_contents import DiskContents
from simulation.safety.recoverable import has_voter_before_split
from simulation.safety.transactions import OPEN_S_MAX, _can_commit
from simulation.workloads.backups import Backups
from simulation.workloads.transactions import Transactions
from topology.base.job_kinds import BACKUP, RECOVERY, TAKE_BACKUP, UPKEEP
from topology.base.ring import HASH_BYTES
from topology.catalog.tables import JOBS_TABLE
from topology.placement import nodes
from topology.settings.cluster import MembershipSettings
from wire import catalog_pb2 as pb

pytestmark = [pytest.mark.simulation, pytest.mark.fast]

TABLE = "Notes"
ITEM = {"k": {"S": "note"}}
HOUR_MS = 3_600_000
# Between the requests of a workload's clients, which these tests never start.
PAUSE_S = 1.0


# ------------------------------------------------------------------ backups
def set_wall_clocks(cluster: ScriptedCluster, wall_ms: int) -> None:
    for machine in (*cluster.machines.values(), *cluster.routers.values()):
        machine.clock.jump(wall_ms - machine.clock.wall_ms())


def test_clock_far_ahead_of_wall_time_is_rounded_up_to_a_whole_second() -> None:
    assert reachable_time(90_466 << 16, wall_ms=90_400) >> 16 == 90_466
    assert reachable_time(90_466 << 16, wall_ms=5000) >> 16 == 91_000


@pytest.mark.slow
def test_point_in_time_restore_finishes_even_after_the_clocks_are_set_back(start_cluster: StartCluster) -> None:
    """The earliest time is rounded up to a whole second, which the hybrid clocks would reach only in an hour."""
    cluster = start_cluster(loads=(Load.BACKUPS,))
    cluster.create_table(TABLE)
    now_ms = cluster.routers["r2"].clock.wall_ms()
    set_wall_clocks(cluster, now_ms // 1000 * 1000 + HOUR_MS + 100)
    cluster.request("PutItem", TableName=TABLE, Item=ITEM)
    set_wall_clocks(cluster, now_ms)

    recovery = {"PointInTimeRecoveryEnabled": True}
    cluster.request("UpdateContinuousBackups", TableName=TABLE, PointInTimeRecoverySpecification=recovery)
    backups = cluster.request("DescribeContinuousBackups", TableName=TABLE)["ContinuousBackupsDescription"]
    earliest_s = backups["PointInTimeRecoveryDescription"]["EarliestRestorableDateTime"]
    states = [state for process in cluster.context.processes() for state in process.data_states().values()]
    assert now_ms + HOUR_MS / 2 < max(state.applied_time >> 16 for state in states) < earliest_s * 1000

    cluster.start_workers()
    cluster.request(
        "RestoreTableToPointInTime", SourceTableName=TABLE, TargetTableName="Restored", RestoreDateTime=earliest_s
    )
    cluster.poll_until(
        lambda: cluster.request("DescribeTable", TableName="Restored")["Table"]["TableStatus"] == "ACTIVE"
    )
    assert cluster.request("Scan", TableName="Restored", ConsistentRead=True)["Items"] == [ITEM]


@pytest.mark.slow
def test_backup_completes_if_the_router_crashes_partway_through_create_backup(start_cluster: StartCluster) -> None:
    """The router dies after it has changed the catalog, and before it has written to the table of jobs."""
    cluster = start_cluster(loads=(Load.BACKUPS,))
    cluster.create_table(TABLE)
    survivor = cluster.routers["r2"].process
    cluster.spawn(cluster.clients.send("r1", "CreateBackup", {"TableName": TABLE, "BackupName": "nightly"}))
    cluster.run_until(lambda: any(table.recordings for table in cluster.newest_catalog().tables))
    cluster.routers["r1"].crash()
    cluster.settle()
    assert cluster.complete(run_on(survivor.loop, survivor.core.cluster.jobs.all_of(TAKE_BACKUP))) == []

    (summary,) = cluster.request("ListBackups")["BackupSummaries"]

    def status() -> str:
        description = cluster.request("DescribeBackup", BackupArn=summary["BackupArn"])["BackupDescription"]
        return description["BackupDetails"]["BackupStatus"]

    assert status() == "CREATING"
    cluster.start_workers()
    cluster.poll_until(lambda: status() == "AVAILABLE")


@pytest.mark.slow
def test_a_retried_backup_job_does_not_overwrite_its_manifest(start_cluster: StartCluster) -> None:
    """The manifest may have been encrypted since, and the job knows only the version in plaintext."""
    cluster = start_cluster(loads=(Load.BACKUPS,))
    cluster.create_table(TABLE)
    written = []
    cluster.objects.on_put = lambda name, _data: written.append(name)
    cluster.request("CreateBackup", TableName=TABLE, BackupName="nightly")
    cluster.start_workers()
    cluster.run_until(lambda: any(name.startswith("manifests/") for name in written))
    cluster.run_until(lambda: BACKUP in kinds_of_stored_jobs(cluster))
    restart_workers(cluster, cluster.workers.job_kinds)
    cluster.run_for(0.01)
    assert is_recording(cluster)

    cluster.poll_until(lambda: not is_recording(cluster))
    assert len([name for name in written if name.startswith("manifests/")]) == 1


def delete_recorded_table(cluster: ScriptedCluster) -> None:
    """The workers then make the table's last backup."""
    cluster.create_table(TABLE)
    cluster.request("PutItem", TableName=TABLE, Item=ITEM)
    recovery = {"PointInTimeRecoveryEnabled": True}
    cluster.request("UpdateContinuousBackups", TableName=TABLE, PointInTimeRecoverySpecification=recovery)
    cluster.request("DeleteTable", TableName=TABLE)
    cluster.start_workers()


def listed_backups(cluster: ScriptedCluster) -> list[Json]:
    return cluster.request("ListBackups", BackupType="ALL")["BackupSummaries"]


def manifests_in_archive(cluster: ScriptedCluster) -> dict[str, bytes]:
    return {name: data for name, data in cluster.objects.stored.items() if name.startswith("manifests/")}


def is_recording(cluster: ScriptedCluster) -> bool:
    return any(table.recordings for table in cluster.newest_catalog().tables)


def delete_backup_long_ago(cluster: ScriptedCluster) -> None:
    """Delete the only backup, and advance the clocks until its record is due to be deleted too."""
    (summary,) = listed_backups(cluster)
    cluster.request("DeleteBackup", BackupArn=summary["BackupArn"])
    cluster.poll_until(lambda: not manifests_in_archive(cluster))
    cluster.run_for(1.0)
    set_wall_clocks(cluster, cluster.routers["r2"].clock.wall_ms() + 2 * TOMBSTONE_MS)


def restart_workers(cluster: ScriptedCluster, kinds: dict[str, Any]) -> None:
    cluster.workers.job_kinds = kinds
    for router_id in cluster.routers:
        cluster.workers._kill(router_id)


@pytest.mark.slow
def test_retried_backup_job_does_not_resurrect_a_deleted_backup(
    start_cluster: StartCluster,
) -> None:
    """The job must not bring the manifest back, because the backup's other objects are gone."""
    cluster = start_cluster(loads=(Load.BACKUPS,))
    delete_recorded_table(cluster)
    cluster.run_until(lambda: BACKUP in kinds_of_stored_jobs(cluster))
    kinds, manifests = cluster.workers.job_kinds, manifests_in_archive(cluster)
    restart_workers(cluster, {UPKEEP: kinds[UPKEEP]})
    delete_backup_long_ago(cluster)
    restart_workers(cluster, {UPKEEP: kinds[UPKEEP]})
    cluster.run_for(3.0)
    assert is_recording(cluster)

    # An attempt that had checked for the record before it existed would write the manifest like this.
    cluster.objects.stored |= manifests
    restart_workers(cluster, kinds)
    cluster.poll_until(lambda: not is_recording(cluster))
    assert listed_backups(cluster) == []
    # The recovery job must finish first, or the upkeep would keep the record until its next round.
    cluster.run_for(3.0)
    restart_workers(cluster, kinds)
    cluster.poll_until(lambda: BACKUP not in kinds_of_stored_jobs(cluster))
    assert listed_backups(cluster) == []


@pytest.mark.slow
def test_deleted_backup_does_not_reappear_when_a_paused_worker_resumes(start_cluster: StartCluster) -> None:
    cluster = start_cluster(loads=(Load.BACKUPS,))
    delete_recorded_table(cluster)
    cluster.run_until(lambda: manifests_in_archive(cluster))
    (owner,) = {item["owner"]["S"] for item in stored_jobs(cluster) if item["kind"]["S"] == RECOVERY}
    paused = cluster.workers._running[owner]
    paused.pause(10 * TIMEOUT_S)
    cluster.poll_until(lambda: not is_recording(cluster))
    delete_backup_long_ago(cluster)
    for router_id in cluster.routers.keys() - {owner}:
        cluster.workers._kill(router_id)
    cluster.poll_until(lambda: BACKUP not in kinds_of_stored_jobs(cluster))

    paused.end_pause()
    cluster.run_for(3.0)
    assert listed_backups(cluster) == []


def kinds_of_stored_jobs(cluster: ScriptedCluster) -> Iterator[str]:
    return (item["kind"]["S"] for item in stored_jobs(cluster))


def stored_jobs(cluster: ScriptedCluster) -> Iterator[Json]:
    (table,) = (table for table in cluster.newest_catalog().tables if table.name == JOBS_TABLE)
    states = [state for process in cluster.context.processes() for state in process.data_states().values()]
    return (orjson.loads(record_json(row)) for state in states for _, row in state.rows_after(table.table_id, b""))


# ------------------------------------------------------------------ encryption
def test_kms_fault_injection_survives_a_router_crash(start_cluster: StartCluster) -> None:
    cluster = start_cluster()
    calls = []

    async def handler(router: object) -> Json:
        calls.append(router)
        return {"Started": True}

    for router in cluster.routers.values():
        router.process.pause(TIMEOUT_S)
    call = cluster.spawn(Faults(cluster).key_changes._call(handler))
    cluster.run_for(0.1)
    assert not call.done()
    for router in cluster.routers.values():
        router.crash()
    cluster.run_for(0.1)
    assert not calls
    assert not call.cancelled(), "the router's death has cancelled the caller"
    assert call.result() == {}


@pytest.mark.slow
def test_encryption_delayed_by_a_slow_replica_move_is_not_reported_as_stuck(start_cluster: StartCluster) -> None:
    """The progress watcher would end the run if it considered the purge stuck."""
    replication = ReplicationSettings(snapshot_chunk_bytes=64, learner_bytes_per_s=50)
    cluster = start_cluster(
        machines=4, partitions=1, replication=replication, loads=(Load.BACKUPS,), encryption=Encryption.KEY_LATER
    )
    cluster.create_table(TABLE)
    for number in range(20):
        cluster.request("PutItem", TableName=TABLE, Item={"k": {"S": str(number)}, "v": {"S": "x" * 64}})
    for process in cluster.context.processes():
        for group in process.host.replicas.groups.values():
            group.drop_entries(group.applied_index)
    Faults(cluster).operator.move(1)
    cluster.run_for(1.0)
    cluster.start_workers()
    cluster.request("UpdateTable", TableName=TABLE, SSESpecification={"Enabled": True, "SSEType": "KMS"})

    def encryption() -> int:
        return next(table.encryption for table in cluster.newest_catalog().tables if table.name == TABLE)

    cluster.poll_until(lambda: encryption() == pb.ENCRYPTION_PURGING)
    (row,) = (row for row in rows(cluster.knobs, cluster.settings) if row.job == "change")
    cluster.run_for(row.bound_s + 5.0)
    assert encryption() == pb.ENCRYPTION_PURGING


class BackupsWithGlobalIndex(Backups):
    """The table always has a global index. The workload itself leaves that to the seed."""

    async def make_tables(self) -> None:
        index, attributes = GlobalIndex("by-value", "v").definition, attribute_definitions("g, k", "v")
        await self.make_table(self.table, ("g", "k"), GlobalSecondaryIndexes=[index], AttributeDefinitions=attributes)


@pytest.mark.slow
def test_restore_checker_ignores_temporary_indexes_and_missing_leaders(
    start_cluster: StartCluster,
) -> None:
    """The workload notes the source's indexes while encryption is replacing one of them with a hidden copy."""
    cluster = start_cluster(loads=(Load.BACKUPS,), encryption=Encryption.KEY_LATER)
    workload = BackupsWithGlobalIndex(cluster.context, PAUSE_S)
    cluster.complete(workload.setup())

    def source() -> pb.Table:
        return next(table for table in cluster.newest_catalog().tables if table.name == workload.table)

    cluster.start_workers()
    encrypt = {"TableName": workload.table, "SSESpecification": {"Enabled": True, "SSEType": "KMS"}}
    cluster.spawn(cluster.clients.send("r2", "UpdateTable", encrypt, TIMEOUT_S))
    cluster.run_until(lambda: [index.name for index in source().indexes] == ["by-value", ""])
    workload.note_table()
    cluster.poll_until(lambda: len(source().indexes) == 1)

    cluster.complete(workload.finish())
    assert workload.restored
    workload.check()
    # A hand-over can begin during the final reads, so the check must not need a leader.
    cluster.machines[cluster.leaders()[1]].process.host.start_transfer(1, None)
    cluster.run_until(lambda: 1 not in cluster.leaders())
    workload.check()


# ------------------------------------------------------------------ transactions
@pytest.mark.slow
def test_gsi_consistency_check_waits_for_lagging_replicas(start_cluster: StartCluster) -> None:
    """A follower that is behind has no index changes to send, but its items are older than the index."""
    cluster = start_cluster()
    workload = Transactions(cluster.context, PAUSE_S)
    cluster.complete(workload.setup())
    cluster.settle()
    data_leaders = {cluster.leaders()[partition] for partition in cluster.knobs.groups}
    follower = next(process for process in cluster.context.processes() if process.node_id not in data_leaders)
    # A run also waits for the replicas once before the final writes.
    cluster.poll_until(lambda: not workload.pending_work())
    follower.pause(TIMEOUT_S)

    finish = cluster.spawn(workload.finish())
    cluster.run_for(5.0)
    replicas = [replica for process in cluster.context.processes() for replica in process.host.replicas.values()]
    assert not any(replica.index_backlog for replica in replicas)
    assert not finish.done()
    assert "has not applied the last changes" in workload.pending_work()

    follower.end_pause()
    cluster.run_until(finish.done)
    finish.result()
    workload.check()


def item_in(cluster: ScriptedCluster, partition: int) -> Json:
    ring, schema = ring_over(cluster.knobs.groups), KeySchema(KeyAttribute("k", "S"), None)
    items = ({"k": {"S": str(number)}} for number in count())
    return next(item for item in items if ring.locate(schema.item_key_of_key(item)[:HASH_BYTES]) == partition)


@pytest.mark.parametrize("same_leader", [False, True], ids=["between its leaders", "between leader and followers"])
@pytest.mark.slow
def test_transaction_slowed_by_network_delay_is_not_reported_as_stuck(
    start_cluster: StartCluster, same_leader: bool
) -> None:
    """Its router dies after the votes. The leaders then have to query each other, and to commit the outcome."""
    # One of three nodes leads two of four partitions. The election timeout is longer than the delay.
    delay_s = 2 * OPEN_S_MAX
    replication = ReplicationSettings(election_timeout_min_s=3 * delay_s, election_timeout_max_s=4 * delay_s)
    cluster = start_cluster(partitions=4, replication=replication)
    cluster.create_table(TABLE)
    leaders = cluster.leaders()
    pairs = combinations(cluster.knobs.groups, 2)
    pair = next((first, second) for first, second in pairs if (leaders[first] == leaders[second]) == same_leader)
    puts = [{"Put": {"TableName": TABLE, "Item": item_in(cluster, partition)}} for partition in pair]
    cluster.spawn(cluster.clients.send("r1", "TransactWriteItems", {"TransactItems": puts}))
    open_transactions = cluster.checks.transactions.open
    cluster.run_until(lambda: any(len(record.votes) == len(pair) for record in open_transactions.values()))
    cluster.routers["r1"].crash()

    # A single slow link would get a detour.
    for source, target in permutations(cluster.machines, 2):
        cluster.network.slow(source, target, seconds=delay_s, extra_s=delay_s)
    cluster.run_for(1.5 * OPEN_S_MAX)
    assert open_transactions
    assert cluster.leaders() == leaders
    cluster.run_until(lambda: not open_transactions)


def test_commit_is_not_expected_while_the_only_live_follower_awaits_a_snapshot(start_cluster: StartCluster) -> None:
    """If the snapshot's acknowledgement is lost, the leader waits several seconds before it starts again."""
    cluster = start_cluster(partitions=1)
    cluster.create_table(TABLE)
    leader = cluster.machines[cluster.leaders()[1]].process
    behind, other = (machine for machine in cluster.machines.values() if machine.process is not leader)
    group = leader.host.group(1)
    behind.crash(power_loss=False)
    for _ in range(2):
        cluster.request("PutItem", TableName=TABLE, Item=ITEM)
    group.drop_entries(group.applied_index)
    behind.start()
    cluster.run_until(lambda: behind.node_id in group.snapshot_progress())
    cluster.run_until(lambda: cluster.network.is_connected(behind.node_id, leader.node_id))
    assert behind.node_id in group.snapshot_progress()
    assert _can_commit(leader, 1, cluster.machines, cluster.network)
    other.crash(power_loss=False)
    assert not _can_commit(leader, 1, cluster.machines, cluster.network)


# ------------------------------------------------------------------ node changes
def test_simulation_detects_a_replica_rebuild_despite_gaps_in_partition_ids(
    start_cluster: StartCluster,
) -> None:
    """Otherwise the operator could lose a machine that the child's recovery needs."""
    cluster = start_cluster()
    machine, child = cluster.machines["n1"], 9
    cluster.checks.ranges.children[child] = 1
    mark_rebuilding(machine.store, [child], nonce=7)
    machine.store.write_batch()
    machine.store.sync()
    assert machine.rebuilding == [child]


@pytest.mark.slow
def test_simulated_operator_removes_a_dead_node_when_automatic_replacement_cannot(
    start_cluster: StartCluster,
) -> None:
    """Two of five machines, in two zones, are gone before the cluster has marked either as lost."""
    membership = MembershipSettings(replace_after_ms=2000)
    cluster = start_cluster(machines=5, partitions=1, membership=membership, node_changes=(NodeChange.LOSE,))
    catalog = cluster.newest_catalog()
    gone = next(
        pair
        for pair in combinations(catalog.nodes, 2)
        if nodes.is_outage(pair, len(catalog.nodes))
        and set(nodes.held_by(catalog, pair[0].id)).isdisjoint(nodes.held_by(catalog, pair[1].id))
    )
    for node in gone:
        cluster.machines[node.id].retire()

    # Once it is stopped, the operator loses no further machine, and only waits for the nodes to settle.
    operator = Faults(cluster).node_changes
    operator.stop()
    operator.begin()
    operator.finish(cluster.world)
    assert (operator.losses, operator.drains) == (0, 1)
    assert list(cluster.newest_catalog().former_nodes) == [gone[0].id]


@pytest.mark.slow
def test_planned_restart_of_all_nodes_waits_until_fault_injection_ends(start_cluster):
    cluster = start_cluster(partitions=1, node_changes=(NodeChange.REPLACE_FOUNDERS,), faults_end_s=1.0)
    faults = Faults(cluster)
    faults.heal_majority()
    cluster.network.heal_all()
    faults.node_changes.begin()
    cluster.poll_until(lambda: cluster.machines.keys() == {"n4", "n5", "n6"})
    cluster.run_for(1.0)
    assert [machine.crashes for machine in cluster.machines.values()] == [0, 0, 0]
    faults.stop()
    cluster.poll_until(lambda: all(machine.crashes for machine in cluster.machines.values()))


@pytest.mark.slow
def test_partition_elects_a_leader_after_disks_lose_a_membership_change(start_cluster):
    """The most recent logs still count n4, which has left. The catalog has lost the end of the move too."""
    cluster = start_cluster(machines=4, partitions=2)
    machines, began_s = cluster.machines, cluster.world.now
    partition = next(record.id for record in cluster.newest_catalog().partitions if "n4" in record.replicas)
    Faults(cluster).operator.move(partition)
    cluster.run_until(lambda: len(machines["n2"].process.host.group(partition).membership.voters) == 4)
    cluster.run_for(0.02)
    stores = {node_id: machines[node_id].cut_store(cluster.world.now) for node_id in ("n1", "n2")}
    stores["n3"] = machines["n3"].cut_store(began_s)
    cluster.settle()
    known = machines["n3"].process.host.group(partition).recovery.known_membership
    assert known.voters == ("n1", "n2", "n3")
    put_known_membership(stores["n3"], partition, known)
    stores["n3"].write_batch()
    cluster.checks.forget_since(began_s)
    machines["n4"].crash(power_loss=False)
    for node_id, store in stores.items():
        machines[node_id].continue_with(store, 0.1, is_replaced=False)
    cluster.poll_until(lambda: partition in cluster.leaders())


@pytest.mark.slow
@pytest.mark.parametrize("is_damaged", [False, True], ids=["intact", "damaged"])
@pytest.mark.parametrize(
    ("partition", "source", "target"), [(0, "n1", "n4"), (1, "n4", "n1")], ids=["catalog", "data partition"]
)
def test_partition_recovers_if_only_its_former_voter_remembers_a_move(
    start_cluster, partition, source, target, is_damaged
):
    """The other voters' logs still count the former voter, which has deleted its replica."""
    cluster = start_cluster(machines=4, partitions=1, may_lose=True)
    machines, began_s = cluster.machines, cluster.world.now
    assert source in cluster.placement[partition]
    Faults(cluster).operator.move(partition)
    cluster.run_until(lambda: partition not in machines[source].process.host.replicas)
    cluster.settle()

    cluster.checks.forget_since(began_s)
    for node_id in ("n2", "n3"):
        machines[node_id].continue_with(machines[node_id].cut_store(began_s), 0.1, is_replaced=False)
    machines[target].continue_with(machines[target].replaced_store(), 0.1, is_replaced=True)
    if is_damaged:
        machines[source].continue_with(machines[source].cut_store(cluster.world.now), 0.1, is_replaced=False)
    else:
        machines[source].crash(power_loss=False, restart_after_s=0.1)
    cluster.poll_until(lambda: partition in cluster.leaders())
    assert cluster.machines[cluster.leaders()[partition]].process.host.group(partition).journal.missing_since_ms
    cluster.settle()


@pytest.mark.slow
def test_partition_recovers_without_a_move_to_a_node_whose_join_was_lost(start_cluster):
    """The new node still reports the move, but the other nodes have no link to it."""
    cluster = start_cluster(partitions=1, may_lose=True)
    machines, began_s, faults = cluster.machines, cluster.world.now, Faults(cluster)
    founders = list(machines.values())
    cluster.complete(faults.node_changes._join("az-a"))
    cluster.poll_until(lambda: machines["n4"].process)
    cluster.settle()
    faults.operator.move(1)
    cluster.run_until(lambda: "n4" in machines["n4"].process.host.replicas.known_membership(1).voters)
    cluster.settle()

    cluster.checks.forget_since(began_s)
    for machine in founders:
        machine.continue_with(machine.cut_store(began_s), 0.1, is_replaced=False)
    machines["n4"].crash(power_loss=False, restart_after_s=0.1)
    cluster.poll_until(lambda: 1 in cluster.leaders())
    assert "n4" in machines["n4"].process.host.replicas.known_membership(1).voters


@pytest.mark.parametrize(("groups_on_n3", "waits"), [((1,), True), ((1, 2), True), ((1, 3), False), ((4,), False)])
def test_simulation_recognizes_a_replica_that_missed_a_partition_split(groups_on_n3, waits) -> None:
    log = SimpleNamespace(membership=first_membership(("n1", "n2", "n3")))
    groups = {"n1": (1, 2, 3), "n3": groups_on_n3, "n4": (1,)}
    disks = {name: SimpleNamespace(logs=dict.fromkeys(held, log), store=MemoryStore()) for name, held in groups.items()}
    assert has_voter_before_split(disks, 3, parents={2: 1, 3: 2}) == waits


@pytest.mark.parametrize(
    ("end", "condition"), [(None, LogCondition.DISK_LOST), (25, LogCondition.DISK_LOST), (26, LogCondition.TAIL_LOST)]
)
def test_disk_rolled_back_past_a_replica_removal_is_treated_as_lost(end, condition) -> None:
    store = MemoryStore()
    retire(store, 1, floor=(1, 26))
    if end is not None:
        put_membership(store, 1, first_membership(("n1", "n2", "n3")))
        put_base(store, 1, end, 1)
    mark_lost_tail(store, [1], [1], nonce=7)
    store.write_batch()
    machine = SimpleNamespace(keys_file=MemorySecretFile(), root_key_file=MemorySecretFile())
    assert DiskContents(machine, store).condition(1) is condition


@pytest.mark.parametrize("has_committed", [False, True])
def test_checker_reports_a_recovery_that_reuses_committed_log_indexes(has_committed: bool) -> None:
    checks = Checks(World(1))

    def recover(index: int, commit_index: int) -> None:
        checks._note_recovery(1, index)
        membership = first_membership(("n1", "n2", "n3")).at(index)
        replica = SimpleNamespace(membership=membership, commit_index=commit_index, is_leader=False)
        checks._check_members("the winner", 1, replica)

    recover(1006, commit_index=1006)
    if has_committed:
        checks._committed[1, 1500] = (1026, 0)
    with pytest.raises(Violation, match="rather than") if has_committed else nullcontext():
        recover(1005, commit_index=1006)


def test_cluster_is_not_idle_while_a_snapshot_is_partly_received(start_cluster: StartCluster) -> None:
    """Delayed appends can catch the follower up before its leader has given up the snapshot."""
    cluster = start_cluster()
    follower = next(machine for node, machine in cluster.machines.items() if node != cluster.leaders()[1]).process
    group = follower.host.group(1)
    group.follower.snapshot.stage(
        group.leader_id, Message(Kind.SNAPSHOT_CHUNK, group.term, index=group.commit_index + 1)
    )
    assert "has a partial snapshot" in cluster.pending_work()


def test_cluster_is_not_idle_while_a_conflict_is_unresolved(start_cluster: StartCluster) -> None:
    """Two different logs can have the same length, and a slow sync can delay the follower's report of the conflict."""
    cluster = start_cluster()
    follower = next(machine for node, machine in cluster.machines.items() if node != cluster.leaders()[1]).process
    group = follower.host.group(1)
    group.follower._report_conflict(group.leader_id, group.commit_index)
    assert "contradicts its leader" in cluster.pending_work()


def test_new_leader_discards_its_partly_received_snapshot(start_cluster: StartCluster) -> None:
    cluster = start_cluster(partitions=1)
    sender = cluster.leaders()[1]
    kill(cluster, sender)
    groups = [machine.process.host.group(1) for machine in cluster.machines.values() if machine.process]
    for group in groups:
        group.follower.snapshot.stage(sender, Message(Kind.SNAPSHOT_CHUNK, group.term, index=group.commit_index + 1))
    cluster.run_until(lambda: any(group.is_ready_leader for group in groups))
    assert [group.follower.snapshot.is_active for group in groups] == [False, False]


def test_store_finishes_its_rewrite_after_the_catalog_loses_encryption(start_cluster: StartCluster) -> None:
    """The key files survive the rollback, so every store starts to encrypt its files again."""
    cluster = start_cluster(partitions=1, may_lose=True, encryption=Encryption.ALL_LATER)
    machines, began_s = cluster.machines.values(), cluster.world.now
    encrypt_all(cluster, until_s=began_s + 0.1)  # too soon for a retry
    cluster.run_until(lambda: all(machine.process.store.keys.keys for machine in machines))
    cluster.checks.forget_since(began_s)
    for machine in machines:
        machine.continue_with(machine.cut_store(began_s), 0.1, is_replaced=False)
    cluster.run_until(lambda: all(machine.process and machine.process.store.to_rewrite for machine in machines))
    cluster.poll_until(lambda: not any(machine.process.store.to_rewrite for machine in machines))
    assert not cluster.newest_catalog().encryption.root_key_id


@pytest.mark.slow
def test_catalog_accepts_changes_after_its_disks_are_rolled_back_twice(start_cluster):
    cluster = start_cluster(machines=4, partitions=1, may_lose=True)
    moment, voters = cluster.world.now, [cluster.machines[node] for node in cluster.placement[0]]
    losses, table_ids = [{voter: voter.cut_store(moment) for voter in voters} for _ in range(2)], set()
    for number, stores in enumerate(losses):
        # The routers and the fourth node keep running with their copies of the catalog.
        cluster.checks.forget_since(moment)
        for voter, store in stores.items():
            voter.continue_with(store, 0.1, is_replaced=False)
        cluster.settle()
        cluster.request("CreateTable", **table_definition(f"Table{number}", "k"))
        (table,) = cluster.newest_catalog().tables
        assert table.name == f"Table{number}"
        table_ids.add(table.table_id)
    assert len(table_ids) == 2


def test_leftover_data_check_waits_for_replica_moves_to_finish(start_cluster):
    replication = ReplicationSettings(log_entries_kept=2, snapshot_chunk_bytes=100, snapshot_window_chunks=1)
    cluster = start_cluster(machines=4, partitions=1, replication=replication)
    cluster.create_table(TABLE)
    for number in range(10):
        cluster.request("PutItem", TableName=TABLE, Item={"k": {"S": str(number)}})
    Faults(cluster).operator.move(1)
    cluster.run_until(cluster.leftover_data)
    assert "still moving" in cluster.pending_work()
    cluster.check_for_leftover_data(TIMEOUT_S)
    assert not cluster.pending_work()


def test_invariants_are_not_checked_on_half_applied_state(
    start_cluster: StartCluster,
) -> None:
    """A range read can run between a snapshot's last chunk and the turn that writes the switch to it."""
    cluster = start_cluster()
    cluster.settle()
    process, checked = cluster.machines["n1"].process, []
    # This makes the next check inspect every replica.
    cluster.checks._seen.clear()
    cluster.checks.on_state = checked.append
    process.run(lambda: process._turn(process.host._read_ranges))
    assert checked == []
    process.run(lambda: process._turn(process.host._turns._turn))
    assert len(checked) == len(process.host.replicas)


@pytest.mark.slow
@pytest.mark.parametrize(("failed", "is_void"), [(("n3",), False), (("n1",), False), (("n1", "n3"), True)])
def test_voting_twice_is_a_violation_unless_voter_and_candidate_both_lost_data(start_cluster, failed, is_void):
    cluster = start_cluster()
    checks, voter, vote = cluster.checks, cluster.machines["n3"].process, Message(Kind.VOTE_GRANTED, 1026)
    checks.message_sent(voter, "n1", 1, vote)
    for node in failed:
        checks.disk_failed(node)
    with nullcontext() if is_void else pytest.raises(Violation, match="n3 voted for n1 and for n2"):
        checks.message_sent(voter, "n2", 1, vote)
