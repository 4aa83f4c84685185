"""Replicas that move while real hosts serve requests: a leader opens them, and a newer catalog deletes them."""

import random
from dataclasses import replace

import pytest
from moving_support import GROUP, SHORT_LOG, MovingCluster, RecordingSession
from property_tests import examples

from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from replication.log.group_records import retired_groups, stored_groups
from replication.log.marks import mark_rebuilding, read_mark
from replication.messages import Kind, Message
from replication.ports import Family
from wire import catalog_pb2, data_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.fast]

OK, UNAVAILABLE, WRONG_PARTITION = data_pb2.OK, data_pb2.UNAVAILABLE, data_pb2.WRONG_PARTITION


@pytest.fixture
def cluster() -> MovingCluster:
    cluster = MovingCluster()
    cluster.wait_leader()
    return cluster


def fill(cluster: MovingCluster, count: int = 60) -> None:
    for number in range(count):
        assert cluster.write(f"k{number}", f"v{number}")


def wait_until_placed_on(cluster: MovingCluster, *nodes: str) -> None:
    cluster.until(lambda: cluster.is_on(*nodes), f"the partition is on {nodes}")


def replica_keys_in(store: MemoryStore) -> list[bytes]:
    """Return the keys of the group's state and log that are in the store."""
    start, end = keyspace.group_range(GROUP)
    return [key for family in (Family.DATA, Family.OUTBOX, Family.LOG) for key, _ in store.scan(family, start, end)]


def send(cluster: MovingCluster, node_id: str, kind: data_pb2.OperationKind, key: str = "k1") -> data_pb2.Result:
    fake_router = RecordingSession(cluster.host(node_id))
    number = fake_router.submit(kind, key)
    cluster.run(0.05)
    return fake_router.responses()[number]


def test_a_move_copies_the_data_and_deletes_the_old_replica(cluster: MovingCluster) -> None:
    cluster.transfer_leadership("n1")
    fill(cluster)
    assert replica_keys_in(cluster.machines["n3"].store)
    cluster.move("n1", "n2", "n4")
    wait_until_placed_on(cluster, "n1", "n2", "n4")
    store = cluster.machines["n3"].store
    assert replica_keys_in(store) == []
    assert store.get(Family.META, keyspace.applied_key(GROUP)) is None
    assert (GROUP in retired_groups(store), GROUP in stored_groups(store)) == (True, False)
    cluster.transfer_leadership("n4")
    assert [cluster.read(f"k{number}") for number in (0, 30, 59)] == ["v0", "v30", "v59"]


@pytest.mark.slow
def test_leader_hands_over_leadership_when_its_replica_is_moved_away(cluster: MovingCluster) -> None:
    cluster.transfer_leadership("n3")
    fill(cluster)
    cluster.move("n1", "n2", "n4")
    wait_until_placed_on(cluster, "n1", "n2", "n4")
    assert cluster.read("k59") == "v59"


@pytest.mark.slow
def test_departing_leader_hands_over_to_a_node_that_routers_can_reach(cluster: MovingCluster) -> None:
    cluster.transfer_leadership("n3")
    cluster.without_routers = {"n1", "n2", "n4"}
    cluster.move("n1", "n2", "n4")
    cluster.run(5.0)
    assert cluster.leader() is cluster.host("n3")
    cluster.without_routers.remove("n2")
    wait_until_placed_on(cluster, "n1", "n2", "n4")
    assert cluster.leader() is cluster.host("n2")


@pytest.mark.slow
def test_moved_replica_stays_on_the_new_node_after_nodes_restart(cluster: MovingCluster) -> None:
    fill(cluster)
    cluster.move("n1", "n2", "n4")
    wait_until_placed_on(cluster, "n1", "n2", "n4")
    for node_id in ("n3", "n4"):
        cluster.crash(node_id, power_loss=False)
        cluster.start(node_id)
    assert cluster.holders() == {"n1", "n2", "n4"}, "the disks determine which replicas are opened"
    wait_until_placed_on(cluster, "n1", "n2", "n4")
    cluster.transfer_leadership("n4")
    assert cluster.read("k59") == "v59"


@pytest.mark.slow
def test_raft_term_does_not_decrease_when_a_replica_moves_away_and_back(cluster: MovingCluster) -> None:
    fill(cluster)
    cluster.move("n1", "n2", "n4")
    wait_until_placed_on(cluster, "n1", "n2", "n4")
    vote = cluster.machines["n3"].store.get(Family.META, b"h" + GROUP.to_bytes(4, "big"))
    assert vote is not None
    cluster.move("n1", "n2", "n3")
    cluster.until(lambda: GROUP in cluster.host("n3").replicas, "n3 has the replica again")
    term = int.from_bytes(vote[5:13], "little")
    assert cluster.host("n3").group(GROUP).term >= term > 0
    wait_until_placed_on(cluster, "n1", "n2", "n3")
    cluster.transfer_leadership("n3")
    assert cluster.read("k59") == "v59"


@pytest.mark.slow
def test_a_new_replica_serves_no_eventual_read_until_it_has_caught_up(cluster: MovingCluster) -> None:
    fill(cluster)
    assert send(cluster, "n4", data_pb2.GET_EVENTUAL).status == WRONG_PARTITION
    cluster.move("n1", "n2", "n4")
    cluster.until(lambda: GROUP in cluster.host("n4").replicas, "n4 has opened the replica")
    seen = set()
    for kind in (data_pb2.GET_EVENTUAL, data_pb2.RANGE_EVENTUAL):
        fake_router = RecordingSession(cluster.host("n4"))
        number = fake_router.submit(kind, "k1")
        seen.add(fake_router.responses()[number].status)
    assert seen == {UNAVAILABLE}
    wait_until_placed_on(cluster, "n1", "n2", "n4")
    assert send(cluster, "n4", data_pb2.GET_EVENTUAL).item == b"v1"
    assert send(cluster, "n3", data_pb2.GET_EVENTUAL).status == WRONG_PARTITION


@pytest.mark.slow
def test_a_leaving_replica_rejects_its_pending_requests_and_notifies_routers(cluster: MovingCluster) -> None:
    fill(cluster)
    cluster.transfer_leadership("n1")
    host = cluster.host("n3")
    fake_router = RecordingSession(host)
    fake_router.responses()
    cluster.move("n1", "n2", "n4")
    pending, number = [], 0
    while GROUP in host.replicas:
        number = fake_router.submit(data_pb2.GET_STRONG, "k1")
        pending.append(number)
        cluster.step()
    cluster.run(0.05)
    responses = fake_router.responses()
    assert set(pending) <= responses.keys(), "every request gets a response"
    assert fake_router.in_flight == 0
    assert fake_router.leaders[-1].partition == GROUP
    assert fake_router.leaders[-1].leader == ""
    assert send(cluster, "n3", data_pb2.PUT).status == WRONG_PARTITION


def heartbeat(kind: Kind = Kind.HEARTBEAT, term: int = 1) -> Message:
    return Message(kind, term)


def test_raft_message_cannot_create_a_replica_on_the_wrong_node(cluster: MovingCluster) -> None:
    host = cluster.host("n4")
    for kind in Kind:
        host.message_arrived("n1", GROUP, heartbeat(kind, 99))
    host.message_arrived("n1", 77, heartbeat())
    assert GROUP not in host.replicas
    assert 77 not in host.replicas


def test_replica_recreated_by_a_delayed_raft_message_is_deleted_again(cluster: MovingCluster) -> None:
    """The node's catalog is as stale as the message, so it still places the replica here."""
    host, old = cluster.host("n4"), catalog_pb2.Catalog()
    cluster.move("n1", "n2", "n4")
    old.CopyFrom(cluster.catalog.catalog)
    cluster.move("n1", "n2", "n3")
    host.take_remote_catalog(old)
    host._turns._turn()
    host.message_arrived("n1", GROUP, heartbeat())
    assert GROUP in host.replicas
    wait_until_placed_on(cluster, "n1", "n2", "n3")
    assert GROUP in retired_groups(cluster.machines["n4"].store)


@pytest.mark.slow
def test_a_late_message_does_not_reopen_a_removed_replica(cluster: MovingCluster) -> None:
    fill(cluster)
    cluster.move("n1", "n2", "n4")
    wait_until_placed_on(cluster, "n1", "n2", "n4")
    for kind in (Kind.APPEND, Kind.HEARTBEAT, Kind.SNAPSHOT_CHUNK):
        cluster.host("n3").message_arrived("n1", GROUP, heartbeat(kind, 99))
    assert GROUP not in cluster.host("n3").replicas


@pytest.mark.slow
@pytest.mark.parametrize("promoted", [False, True], ids=["a learner", "a fourth voter"])
def test_new_replica_is_deleted_when_its_partition_move_is_cancelled(cluster: MovingCluster, promoted: bool) -> None:
    fill(cluster)
    cluster.transfer_leadership("n1")
    cluster.move("n1", "n2", "n4")
    group, role = cluster.host("n1").group(GROUP), "voters" if promoted else "learners"
    cluster.until(lambda: "n4" in getattr(group.membership, role), f"n4 is among the {role}")
    cluster.move("n1", "n2", "n3")
    cluster.run(0.5)
    wait_until_placed_on(cluster, "n1", "n2", "n3")
    assert cluster.catalog_record().generation > 1, "a fourth voter needs a new generation to learn of its removal"
    assert replica_keys_in(cluster.machines["n4"].store) == []


def test_a_node_that_missed_a_move_deletes_its_replica_when_it_reconnects(cluster: MovingCluster) -> None:
    fill(cluster)
    cluster.isolate("n3")
    cluster.wait_leader()
    cluster.move("n1", "n2", "n4")
    cluster.until(lambda: tuple(cluster.catalog_record().replicas) == ("n1", "n2", "n4"), "the partition has moved")
    assert GROUP in cluster.host("n3").replicas
    cluster.heal("n3")
    wait_until_placed_on(cluster, "n1", "n2", "n4")
    assert replica_keys_in(cluster.machines["n3"].store) == []


@pytest.mark.slow
@pytest.mark.parametrize("kept", [0, 1], ids=["lost", "written"])
def test_a_crash_during_deletion_leaves_either_the_intact_replica_or_its_tombstone(
    cluster: MovingCluster, kept: int
) -> None:
    fill(cluster)
    cluster.transfer_leadership("n1")
    cluster.run(1.0)
    cluster.move("n1", "n2", "n4")
    machine = cluster.machines["n3"]
    cluster.until(lambda: GROUP not in cluster.host("n3").replicas, "n3 has closed the replica")
    # The batch that deletes the replica is the last one written.
    batches = machine.store.unsynced_batches
    assert batches
    survived = machine.store.crash(batches - 1 + kept)
    has_data, is_gone = bool(replica_keys_in(survived)), GROUP in retired_groups(survived)
    assert (has_data, is_gone, GROUP in stored_groups(survived)) == (
        (False, True, False) if kept else (True, False, True)
    )


def test_reopened_raft_group_ignores_an_fsync_started_before_it_was_closed(cluster: MovingCluster) -> None:
    fill(cluster)
    host = cluster.host("n3")
    old = host.group(GROUP)
    covered = old.journal.last_index
    host.manager.close(GROUP)
    host.manager._store.write_batch()
    new = host.manager.open(GROUP, ())
    host._turns._sync_ended([(old, covered)], None)
    assert new.journal.durable_index == 1


def test_new_replica_reuses_existing_connections_to_peer_nodes(cluster: MovingCluster) -> None:
    cluster.move("n1", "n2", "n4")
    cluster.until(lambda: GROUP in cluster.host("n4").replicas, "n4 has opened the replica")
    wait_until_placed_on(cluster, "n1", "n2", "n4")
    cluster.transfer_leadership("n4")
    members = cluster.host("n4").group(GROUP).members
    assert members.connected.intersection(members.peers) == {"n1", "n2"}


def test_move_waiting_for_a_lagging_target_is_logged_only_once(
    cluster: MovingCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster.transfer_leadership("n1")
    cluster.crash("n4")
    capsys.readouterr()
    cluster.move("n1", "n2", "n4")
    cluster.run(5.0)
    log_lines = [line for line in capsys.readouterr().out.splitlines() if "move_waits" in line]
    assert len(log_lines) == 1
    assert "n4 has not caught up" in log_lines[0]
    cluster.start("n4")
    wait_until_placed_on(cluster, "n1", "n2", "n4")


def test_leader_with_possibly_stale_metadata_does_not_move_replicas(cluster: MovingCluster) -> None:
    host = cluster.wait_leader()
    daemon = cluster.machines[host.settings.node_id].daemon
    assert daemon is not None
    daemon._confirmed_at = lambda: cluster.clock.monotonic() - 1e9
    leadership = host.replicas[GROUP].leadership
    assert leadership is not None
    leadership.move.since = None
    cluster.move("n1", "n2", "n4")
    cluster.run(3.0)
    assert cluster.leader() is host
    assert "n4" not in host.group(GROUP).membership.members
    daemon._confirmed_at = cluster.clock.monotonic
    wait_until_placed_on(cluster, "n1", "n2", "n4")


def test_replica_is_rebuilt_when_it_moves_back_to_a_node_that_lost_its_disk(cluster: MovingCluster) -> None:
    """The lost state never returns, so a replica that moves back must be rebuilt before it counts."""
    fill(cluster)
    cluster.move("n1", "n2", "n4")
    wait_until_placed_on(cluster, "n1", "n2", "n4")
    cluster.crash("n3")
    store = cluster.machines["n3"].store = MemoryStore()
    mark_rebuilding(store, [1, 2], 5)
    store.write_batch()
    store.sync()
    cluster.start("n3")
    assert GROUP in cluster.host("n3").replicas, "the tombstone was lost with the disk"
    wait_until_placed_on(cluster, "n1", "n2", "n4")
    assert read_mark(store, GROUP) == 5
    cluster.move("n1", "n2", "n3")
    wait_until_placed_on(cluster, "n1", "n2", "n3")
    assert read_mark(store, GROUP) is None
    cluster.transfer_leadership("n3")
    assert cluster.read("k59") == "v59"


TARGETS = (("n1", "n2", "n3"), ("n1", "n2", "n4"))


@pytest.mark.parametrize("seed", range(examples(12)))
def test_no_acknowledged_write_is_lost_when_nodes_crash_during_moves(seed: int) -> None:
    print(f"seed {seed}")
    cluster, rng = MovingCluster(seed), random.Random(seed)
    acknowledged: dict[str, str] = {}
    for number in range(1, 121):
        key = f"k{number % 17}"
        if cluster.write(key, str(number)):
            acknowledged[key] = str(number)
        else:
            acknowledged.pop(key, None)
        if rng.random() < 0.06:
            record = cluster.catalog_record()
            target = rng.choice(TARGETS)
            if not record.target_replicas or set(target) == set(record.replicas):
                cluster.move(*target)
        down = [machine.node_id for machine in cluster.machines.values() if machine.host is None]
        if down and rng.random() < 0.2:
            cluster.start(down[0])
        elif not down and rng.random() < 0.1:
            cluster.crash(rng.choice(sorted(cluster.machines)))
        cluster.run(rng.choice((0.0, 0.05, 0.3)))
    for machine in cluster.machines.values():
        if machine.host is None:
            cluster.start(machine.node_id)
    record = cluster.catalog_record()
    wait_until_placed_on(cluster, *(record.target_replicas or record.replicas))
    for key, value in acknowledged.items():
        # A later write with an unknown outcome may have replaced the value.
        assert int(cluster.read(key)) >= int(value), key


@pytest.mark.slow
@pytest.mark.parametrize(("is_repair", "bytes_per_s"), [(False, 2000), (True, 8000)])
def test_new_replica_is_copied_faster_while_a_voter_is_down(is_repair: bool, bytes_per_s: int) -> None:
    cluster = MovingCluster(replication=replace(SHORT_LOG, learner_bytes_per_s=2000, repair_bytes_per_s=8000))
    cluster.transfer_leadership("n1")
    for number in range(60):
        assert cluster.write(f"k{number}", "v" * 400)
    if is_repair:
        cluster.crash("n3")
    cluster.move("n1", "n2", "n4")
    progress = cluster.host("n1").group(GROUP).snapshot_progress
    cluster.until(lambda: "n4" in progress(), "the copy has started")
    cluster.run(2.0)
    assert progress()["n4"][0] == pytest.approx(2 * bytes_per_s, abs=1000)


def test_the_stream_storage_limit_does_not_change_when_replicas_move(cluster: MovingCluster) -> None:
    """If it shrank, a move would make the node reject writes to its other partitions."""
    bytes_max = cluster.host("n1").replicas.history_bytes_max
    cluster.move("n1", "n2", "n4")
    wait_until_placed_on(cluster, "n1", "n2", "n4")
    assert len(cluster.host("n4").replicas) < len(cluster.host("n1").replicas)
    assert [cluster.host(node).replicas.history_bytes_max for node in ("n3", "n4")] == [bytes_max, bytes_max]
