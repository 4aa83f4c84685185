"""A partition moved to another node while clients write: nothing acknowledged is lost, and the old replica is gone."""

from collections.abc import Callable, Iterator
from urllib.request import urlopen

import pytest
from counting_writer import ITEMS, TABLE, Writer
from in_process_cli import run_on
from refusals import refusal
from table_builder import create_table

from chaos.targets.health import LAG_ENTRIES_MAX
from node.storage import keyspace
from node.storage.rocks import RocksStore
from replication.log.group_records import retired_groups, stored_groups
from replication.ports import Family
from testbed.harness.cluster import LocalCluster
from testbed.harness.settings import HOST
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(240)]

MOVE_TIMEOUT_S = 60.0


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    # n4 and n5 are in the zones of n1 and n2. The log is short, so that a new replica needs a snapshot.
    cluster = make_cluster(
        nodes=5,
        overrides={"partitions": {"count": 3}, "replication": {"append_window_entries": 16, "log_entries_kept": 16}},
    )
    create_table(cluster.dynamodb(), TABLE)
    cluster.wait_whole()
    return cluster


@pytest.fixture
def writer(cluster: LocalCluster) -> Iterator[Writer]:
    with Writer(cluster.dynamodb(retries=True)) as writer:
        wait_until(lambda: len(writer.acknowledged) >= ITEMS, timeout_s=60, what="every key was written")
        yield writer


def replicas_of(cluster: LocalCluster, partition: int) -> dict[str, str]:
    """The role of each node that has a replica."""
    row = next(row for row in cluster.status().partitions if row.id == partition)
    return {replica.node: replica.role for replica in row.replicas}


def spare_in_same_zone(cluster: LocalCluster, node: str, partition: int) -> str:
    """Another node of the same zone, which holds no replica of the partition."""
    zone = cluster.settings.node(node).az
    held = replicas_of(cluster, partition)
    return next(other.id for other in cluster.settings.nodes if other.az == zone and other.id not in held)


def movable(cluster: LocalCluster, *, leads: bool) -> tuple[int, str, str]:
    """A partition, a source node that is its leader or a follower, and a target node in the same zone."""
    for partition, leader in sorted(cluster.leaders().items()):
        for node in sorted(replicas_of(cluster, partition)):
            same_zone = [other for other in cluster.settings.nodes if other.az == cluster.settings.node(node).az]
            if partition and len(same_zone) == 2 and (node == leader) is leads:
                return partition, node, spare_in_same_zone(cluster, node, partition)
    pytest.skip("placement gave no such partition")


def start_move(cluster: LocalCluster, partition: int, source: str, target: str) -> set[str]:
    wanted = (set(replicas_of(cluster, partition)) - {source}) | {target}
    done = run_on(cluster, "partition", "move", str(partition), "--to", ",".join(sorted(wanted)))
    assert done.code == 0, done.err
    return wanted


def wait_moved(cluster: LocalCluster, partition: int, wanted: set[str]) -> None:
    def has_moved() -> bool:
        row = next(row for row in cluster.status().partitions if row.id == partition)
        roles = [replica.role for replica in row.replicas]
        return (
            {replica.node for replica in row.replicas} == wanted
            and sorted(roles) == ["follower", "follower", "leader"]
            and not row.target_replicas
        )

    wait_until(has_moved, timeout_s=MOVE_TIMEOUT_S, what=f"partition {partition} is on {sorted(wanted)}")


def snapshot_bytes_received(cluster: LocalCluster, node: str) -> float:
    with urlopen(f"http://{HOST}:{cluster.settings.node(node).metrics_port}/metrics") as page:
        return float(page.read().decode().partition("\ntrizone_node_snapshot_received_bytes_total ")[2].split()[0])


def check_gone(cluster: LocalCluster, node: str, partition: int) -> None:
    """Check that the node stores only a tombstone of the partition."""
    cluster.terminate(node)
    store = RocksStore(cluster.data / cluster.settings.node(node).data_folder)
    try:
        for family in (Family.DATA, Family.OUTBOX):
            assert next(store.scan(family, *keyspace.group_range(partition)), None) is None
        assert partition in retired_groups(store)
        assert partition not in stored_groups(store)
    finally:
        store.close()
    cluster.start_process(node)


def test_no_write_fails_or_is_lost_while_a_follower_moves_to_another_node(
    cluster: LocalCluster, writer: Writer
) -> None:
    partition, source, target = movable(cluster, leads=False)
    received = snapshot_bytes_received(cluster, target)
    wait_moved(cluster, partition, start_move(cluster, partition, source, target))
    assert snapshot_bytes_received(cluster, target) > received, "the new replica needed a snapshot"
    check_gone(cluster, source, partition)
    wait_moved(cluster, partition, set(replicas_of(cluster, partition)))
    assert source not in replicas_of(cluster, partition), "a restart must not bring the replica back"
    assert writer.failures == []
    writer.check(cluster.dynamodb(retries=True))


def test_no_write_fails_or_is_lost_while_a_leader_moves_to_another_node_and_back(
    cluster: LocalCluster, writer: Writer
) -> None:
    partition, source, target = movable(cluster, leads=True)
    wait_moved(cluster, partition, start_move(cluster, partition, source, target))
    wait_moved(cluster, partition, start_move(cluster, partition, target, source))
    check_gone(cluster, target, partition)
    assert writer.failures == []
    writer.check(cluster.dynamodb(retries=True))


@pytest.mark.parametrize("victim", ["source", "target"])
def test_replica_move_completes_after_its_source_or_target_node_is_killed_and_restarted(
    cluster: LocalCluster, writer: Writer, victim: str
) -> None:
    partition, source, target = movable(cluster, leads=victim == "source")
    killed = source if victim == "source" else target
    wanted = start_move(cluster, partition, source, target)
    cluster.kill(killed)
    cluster.start_process(killed)
    wait_moved(cluster, partition, wanted)
    check_gone(cluster, source, partition)
    writer.check(cluster.dynamodb(retries=True))


def test_move_to_a_dead_node_can_be_reverted(cluster: LocalCluster, writer: Writer) -> None:
    partition, source, target = movable(cluster, leads=False)
    cluster.kill(target)
    before = set(replicas_of(cluster, partition))
    start_move(cluster, partition, source, target)
    wait_until(
        lambda: replicas_of(cluster, partition).get(target) == "down",
        timeout_s=MOVE_TIMEOUT_S,
        what="the group knows its learner",
    )
    assert f"partition {partition} is being moved to" in run_on(cluster, "status").out
    back = run_on(cluster, "partition", "move", str(partition), "--to", ",".join(sorted(before)))
    assert back.code == 0, back.err
    wait_moved(cluster, partition, before)
    cluster.start_process(target)
    cluster.wait_whole(lag_entries_max=LAG_ENTRIES_MAX)
    assert writer.failures == []
    writer.check(cluster.dynamodb(retries=True))


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (("9", "--to", "n1,n2,n3"), "there is no partition 9"),
        (("1", "--to", "n1,n2"), "3 different nodes are needed"),
        (("1", "--to", "n1,n4,n3"), "two of the nodes are in the same AZ"),
        (("1", "--to", "n1", "--to", "n4,n3"), "two of the nodes are in the same AZ"),
        (("1", "--to", "n1,n2,n7"), "there is no node n7"),
    ],
)
def test_invalid_move_is_refused_with_the_reason(
    cluster: LocalCluster, arguments: tuple[str, ...], reason: str
) -> None:
    code, message = refusal(run_on, cluster, "partition", "move", *arguments)
    assert code == 1
    assert reason in message
