"""Power cuts in a cluster with routers. A node learns of a loss only from its disk, or from the other replicas."""

import math
import re

import pytest
from scripted_cluster import ScriptedCluster, kill
from table_builder import table_definition

from node.storage.errors import StoreError
from replication.group import ReplicationSettings
from replication.messages import Kind
from replication.raft.quorum_loss import TERMS_SKIPPED
from simulation.base.knobs import Encryption
from simulation.core.run import forgotten_children
from simulation.faults.injector import Faults
from topology.base.ring import HASH_BYTES
from topology.status.lost_writes import recovery_problems

pytestmark = pytest.mark.simulation

TABLE = "things"
NODES = ("n1", "n2", "n3")


def put(cluster: ScriptedCluster, *keys: str) -> None:
    for key in keys:
        cluster.request("PutItem", TableName=TABLE, Item={"k": {"S": key}})


def keys_in(cluster: ScriptedCluster) -> set[str]:
    return {item["k"]["S"] for item in cluster.request("Scan", TableName=TABLE, ConsistentRead=True)["Items"]}


def start_with_early_write(start_cluster, **knobs) -> tuple[ScriptedCluster, float]:
    """Return a cluster with the item `early`, and a moment at which every disk has it."""
    cluster = start_cluster(partitions=1, **knobs)
    cluster.create_table(TABLE)
    put(cluster, "early")
    cluster.run_for(2.0)
    moment = cluster.world.now
    cluster.run_for(2.0)
    return cluster, moment


def cut_power(cluster: ScriptedCluster, **moments: float) -> None:
    """Stop every process, and roll the named nodes' disks back. Only the routers restart."""
    cluster.checks.forget_since(min(moments.values()))
    for node_id, machine in cluster.machines.items():
        machine.is_kept_down = True
        machine.continue_with(machine.reboot(moments.get(node_id, cluster.world.now)), math.inf, is_replaced=False)
    for router in cluster.routers.values():
        router.crash()


def start(cluster: ScriptedCluster, *node_ids: str) -> None:
    for node_id in node_ids:
        cluster.machines[node_id].is_kept_down = False
        cluster.machines[node_id].start()
    cluster.run_for(5.0)


def silence_catalog(cluster: ScriptedCluster) -> None:
    """Drop the messages of the catalog's group, until `cluster.network.send` is deleted."""
    send = cluster.network.send
    cluster.network.send = lambda process, target, group, message: group and send(process, target, group, message)


def statuses(cluster: ScriptedCluster):
    return [machine.process.status() for machine in cluster.machines.values() if machine.process is not None]


def problems(cluster: ScriptedCluster) -> str:
    return "\n".join(problem.text for problem in recovery_problems(statuses(cluster)))


def missing_since_ms(cluster: ScriptedCluster) -> int:
    return max(one.missing_since_ms for status in statuses(cluster) for one in status.replicas if one.partition == 1)


def wall_ms(cluster: ScriptedCluster) -> int:
    return cluster.machines[cluster.leaders()[1]].clock.wall_ms()


# ---------------------------------------------------------------------------------------------- durability: os
@pytest.mark.fast
def test_new_boot_id_starts_a_recovery_that_keeps_what_any_disk_has(start_cluster):
    cluster, moment = start_with_early_write(start_cluster, is_durable=False)
    put(cluster, "on one disk")
    cluster.run_for(1.0)
    later = cluster.world.now
    put(cluster, "on no disk")
    cut_power(cluster, n1=moment, n2=moment, n3=later)
    start(cluster, *NODES)
    put(cluster, "new")
    cluster.settle()
    assert keys_in(cluster) == {"early", "on one disk", "new"}
    assert missing_since_ms(cluster) > 1
    assert problems(cluster) == ""


@pytest.mark.parametrize("ending", ["kill", "stop and reboot", "power cut with syncs"])
def test_restart_that_can_have_lost_nothing_starts_no_recovery(start_cluster, ending):
    cluster, _ = start_with_early_write(start_cluster, is_durable=ending == "power cut with syncs")
    for machine in cluster.machines.values():
        machine.is_kept_down = True
        if ending == "stop and reboot":
            machine.stop_cleanly()
        machine.crash(power_loss=False)
    if ending != "kill":
        cut_power(cluster, n1=cluster.world.now)
    start(cluster, "n1", "n2")
    assert keys_in(cluster) == {"early"}
    assert missing_since_ms(cluster) == 0


@pytest.mark.fast
def test_recovery_that_waits_for_a_node_is_reported_with_the_way_out(start_cluster):
    cluster, moment = start_with_early_write(start_cluster, is_durable=False)
    cut_power(cluster, n1=moment)
    start(cluster, "n1", "n2")
    assert "the catalog and partition 1 from lost writes is waiting: start n3, with --rebuild if" in problems(cluster)
    cluster.machines["n3"].lose_disk()
    start(cluster, "n3")
    cluster.settle()
    assert (keys_in(cluster), problems(cluster)) == ({"early"}, "")


def test_recovered_partition_serves_only_after_its_catalog_is_confirmed(start_cluster):
    """The catalog may list a child that the recovery has lost, and whose range the partition must not serve."""
    cluster, moment = start_with_early_write(start_cluster, is_durable=False)
    cut_power(cluster, n1=moment)
    silence_catalog(cluster)
    start(cluster, *NODES)
    assert cluster.machines[cluster.leaders()[1]].process.host.group(1).term > TERMS_SKIPPED
    item = {"TableName": TABLE, "Item": {"k": {"S": "new"}}}
    assert not cluster.complete(cluster.clients.send("r2", "PutItem", item, 10.0)).is_ok
    assert "partition 1 from lost writes is waiting: it serves once its leader reaches the catalog" in problems(cluster)
    gets = [{"Get": {"TableName": TABLE, "Key": {"k": {"S": key}}}} for key in ("early", "new")]
    assert not cluster.complete(cluster.clients.send("r2", "TransactGetItems", {"TransactItems": gets}, 10.0)).is_ok
    del cluster.network.send
    cluster.settle()
    put(cluster, "new")


def test_recovered_leader_that_cannot_reach_the_catalog_serves_if_a_follower_has(start_cluster):
    cluster, moment = start_with_early_write(start_cluster, is_durable=False, machines=4)
    cut_power(cluster, n1=moment)
    start(cluster, *cluster.machines)
    cluster.settle()
    assert cluster.leaders() == {0: "n1", 1: "n2"}
    cluster.machines["n2"].process.host.start_transfer(1, "n4")
    cluster.run_until(lambda: cluster.leaders().get(1) == "n4")
    # No node can relay between n2 and n1, and the restart makes n2 forget its confirmation.
    for link in (("n2", "n1"), ("n2", "n3"), ("n4", "n1")):
        cluster.cut(*link)
    cluster.machines["n2"].crash(power_loss=False, restart_after_s=0.0)
    cluster.poll_until(lambda: cluster.leaders().get(1) == "n2")
    assert cluster.machines["n2"].process.host.group(1).term > TERMS_SKIPPED
    put(cluster, "new")
    assert keys_in(cluster) == {"early", "new"}
    assert cluster.leaders() == {0: "n1", 1: "n2"}


def test_replica_that_applies_a_split_late_still_notices_the_next_recovery_of_the_child(start_cluster):
    """It has confirmed the catalog in a term of the parent that the child has never reached."""
    cluster, moment = start_with_early_write(start_cluster, is_durable=False, machines=4)
    cut_power(cluster, n1=moment)
    start(cluster, *cluster.machines)
    cluster.settle()
    kill(cluster, "n4")
    Faults(cluster).operator.split(1, bytes(HASH_BYTES - 1) + b"\x01")
    cluster.poll_until(lambda: len(cluster.leaders()) == 3)
    for target in ("n3", "n2") * 2:
        cluster.machines[cluster.leaders()[1]].process.host.start_transfer(1, target)
        cluster.poll_until(lambda target=target: cluster.leaders().get(1) == target)
    late = cluster.machines["n4"]
    send = cluster.network.send

    def send_no_entries_to_n4(process, target, group, message):
        if target != "n4" or (group == 1 and message.kind is not Kind.APPEND):
            send(process, target, group, message)

    cluster.network.send = send_no_entries_to_n4
    late.is_kept_down = False
    late.start()
    cluster.run_for(1.5)
    late.crash(power_loss=False, restart_after_s=0.0)
    cluster.run_for(1.5)
    del cluster.network.send
    cluster.poll_until(lambda: len(late.process.host.replicas) == 2)
    parent, child = late.process.host.replicas.values()
    assert child.confirmed_term <= child.group.term < parent.confirmed_term


# ---------------------------------------------------------------------------------------------- disks that ignore syncs
def lose_silently(cluster: ScriptedCluster, moment: float, elections: int = 1) -> None:
    """Leave only n3 with the item `late`, and then have the other nodes acknowledge the item `new`."""
    for _ in range(elections):
        term = cluster.machines["n3"].process.host.group(1).term
        cluster.machines[cluster.leaders()[1]].process.host.start_transfer(1, None)
        cluster.poll_until(lambda term=term: cluster.machines["n3"].process.host.group(1).term > term)
        cluster.run_for(0.5)
    put(cluster, *(f"late{number}" for number in range(30)))
    cluster.run_for(0.5)
    cluster.checks.allow_divergence()
    cut_power(cluster, n1=moment, n2=moment)
    start(cluster, "n1", "n2")
    put(cluster, "new")


@pytest.mark.parametrize("encryption", [Encryption.NONE, Encryption.ALL])
@pytest.mark.parametrize("elections", [0, 1, 3], ids=["lower term", "reused term", "higher term"])
def test_replica_that_kept_writes_which_the_majority_lost_is_rebuilt(start_cluster, elections, encryption):
    cluster, moment = start_with_early_write(start_cluster, encryption=encryption)
    before_ms = wall_ms(cluster)
    lose_silently(cluster, moment, elections)
    start(cluster, "n3")
    cluster.settle()
    cluster.checks.check_final_states(machine.process for machine in cluster.machines.values())
    assert re.search("node n3 disagreed with the majority about .*partition 1: it has taken", problems(cluster))
    assert before_ms - 5000 < missing_since_ms(cluster) < before_ms
    kill(cluster, "n1")
    assert keys_in(cluster) == {"early", "new"}


@pytest.mark.parametrize("log_entries_kept", [4, 1000], ids=["truncated log", "whole log"])
def test_replica_with_the_longer_old_log_is_not_elected_while_the_third_is_down(start_cluster, log_entries_kept):
    replication = ReplicationSettings(log_entries_kept=log_entries_kept)
    cluster, moment = start_with_early_write(start_cluster, replication=replication)
    lose_silently(cluster, moment, elections=3)
    cluster.run_for(0.5)
    kill(cluster, "n1")
    start(cluster, "n3")
    assert 1 not in cluster.leaders()
    assert "partition 1 from lost writes is waiting: start n1" in problems(cluster)
    start(cluster, "n1")
    cluster.settle()
    assert keys_in(cluster) == {"early", "new"}


@pytest.mark.parametrize("source", ["replica", "copy in memory"])
def test_catalog_supersedes_a_higher_version_that_it_has_lost(start_cluster, source):
    cluster, moment = start_with_early_write(start_cluster)
    for name in ("lost1", "lost2"):
        cluster.create_table(name)
    lost = cluster.newest_catalog()
    lose_silently(cluster, moment)
    cluster.request("CreateTable", **table_definition("later", "k"))
    if source == "replica":
        start(cluster, "n3")
    else:
        cluster.machines["n2"].process.host.take_remote_catalog(lost)
        cluster.run_for(2.0)
    assert cluster.request("ListTables")["TableNames"] == ["later", TABLE]
    assert cluster.newest_catalog().next_table_id > lost.next_table_id


def test_lost_deletion_of_a_table_does_not_drop_the_writes_acknowledged_since(start_cluster):
    cluster, moment = start_with_early_write(start_cluster)
    for _ in range(3):
        cluster.machines[cluster.leaders()[0]].process.host.start_transfer(0, None)
        cluster.run_for(0.4)
    host = cluster.machines["n3"].process.host
    version = host.catalog_version
    cluster.spawn(cluster.clients.send("r2", "DeleteTable", {"TableName": TABLE}, 0.05))
    cluster.run_until(lambda: host.catalog_version > version)
    cluster.run_for(0.003)
    cluster.checks.allow_divergence()
    cut_power(cluster, n1=moment, n2=moment)
    start(cluster, "n1", "n2")
    put(cluster, "new")
    # While the catalog has no leader, nodes ask each other for a newer one.
    silence_catalog(cluster)
    cluster.machines[cluster.leaders()[0]].crash(power_loss=False, restart_after_s=0.0)
    cluster.run_for(1.0)
    cluster.world.at(2.5, lambda: delattr(cluster.network, "send"))
    start(cluster, "n3")
    cluster.settle()
    assert keys_in(cluster) == {"early", "new"}


def test_lost_split_is_not_restored_over_writes_that_the_parent_has_acknowledged_since(start_cluster):
    cluster, moment = start_with_early_write(start_cluster)
    Faults(cluster).operator.split(1, bytes(HASH_BYTES - 1) + b"\x01")
    cluster.poll_until(lambda: len(cluster.leaders()) == 3)
    cluster.settle()
    lose_silently(cluster, moment, elections=0)
    start(cluster, "n3")
    assert keys_in(cluster) == {"early", "new"}
    assert "its split may have been lost; if this lasts for a minute, run `trizone stop n3` and" in problems(cluster)
    assert forgotten_children(cluster) == {2}
    cluster.machines["n3"].lose_disk()
    cluster.settle()
    assert (keys_in(cluster), problems(cluster), forgotten_children(cluster)) == ({"early", "new"}, "", set())


def fail_to_copy() -> str:
    raise StoreError("the disk is full")


@pytest.mark.parametrize(("keep_copy", "cause"), [(None, "storage.on_damage is"), (fail_to_copy, "the disk is full")])
def test_diverged_replica_that_cannot_be_set_aside_keeps_its_data_and_serves_nothing(start_cluster, keep_copy, cause):
    cluster, moment = start_with_early_write(start_cluster)
    lose_silently(cluster, moment)
    cluster.machines["n3"].keep_copy = keep_copy
    start(cluster, "n3")
    host = cluster.machines["n3"].process.host
    assert f"it cannot replace that data, because {cause}" in problems(cluster)
    assert (host.group(1).status().role, host.group(1).applied_index > 30) == ("rebuilding", True)
    assert keys_in(cluster) == {"early", "new"}
