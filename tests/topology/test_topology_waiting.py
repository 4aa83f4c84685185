"""`trizone status` names each job that needs a failed part, and no other job."""

from collections.abc import Collection

import pytest
from layouts import layout_of

from topology.status.waiting import COPYING_A_REPLICA, WaitingJob, waiting_jobs, waiting_lines
from wire import catalog_pb2 as pb
from wire.data_pb2 import NodeStatus

pytestmark = pytest.mark.unit

SHORTAGE = "the disk of node n4 has 1 MiB free and needs at least 33 MiB"


def statuses_of(layout: pb.Catalog, *, down: Collection[str] = (), cut: Collection[str] = ()) -> dict[str, NodeStatus]:
    """n1 leads every partition. `cut` holds links such as "n1-n4"."""
    running = [node.id for node in layout.nodes if node.id not in down]
    statuses = {}
    for node_id in running:
        peers = [peer for peer in running if peer != node_id and "-".join(sorted((node_id, peer))) not in cut]
        status = statuses[node_id] = NodeStatus(node_id=node_id, connected_peers=peers)
        for partition in layout.partitions:
            if node_id in partition.replicas:
                role = "leader" if node_id == "n1" else "follower"
                status.replicas.add(partition=partition.id, role=role, voters=partition.replicas)
    return statuses


def lines(layout: pb.Catalog, statuses: dict[str, NodeStatus], *encrypting: str) -> list[str]:
    return waiting_lines(waiting_jobs(layout, statuses.values(), encrypting))


def moving_to_n4() -> pb.Catalog:
    layout = layout_of(nodes=4)
    layout.partitions[1].target_replicas.extend(["n4", "n2", "n3"])
    return layout


def test_replica_move_is_not_reported_as_blocked_by_an_unrelated_failure() -> None:
    layout = moving_to_n4()
    assert lines(layout, statuses_of(layout, down=["n3"])) == []
    assert lines(layout, statuses_of(layout, cut=["n2-n4"])) == []


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ({"down": ["n4"]}, "is not responding"),
        ({"cut": ["n1-n4"]}, "is cut off from n1"),
        ({"cut": ["n1-n4", "n2-n4", "n3-n4"]}, "is cut off from the cluster"),
    ],
)
def test_status_names_the_failed_node_that_blocks_a_move_or_split(fault: dict[str, list[str]], reason: str) -> None:
    layout = moving_to_n4()
    layout.partitions[1].split.child = 5
    assert waiting_jobs(layout, statuses_of(layout, **fault).values()) == [
        WaitingJob(job, node="n4", reason=reason, partition=1, subject="partition 1") for job in ("move", "split")
    ]


def test_rebuild_waits_for_a_voter_that_has_missed_the_split_and_is_cut_off_from_the_parent() -> None:
    layout = layout_of(nodes=3)
    layout.partitions[2].parent = 1
    statuses = statuses_of(layout, cut=["n2-n3"])
    statuses["n1"].replicas[1].role, statuses["n2"].replicas[1].role = "follower", "leader"
    layout.partitions[1].preferred_leader, layout.partitions[2].preferred_leader = "n2", "n1"
    statuses["n2"].replicas[2].role = "rebuilding"
    waits = "the rebuild of partition 2 cannot finish while node n3 is cut off from n2"
    assert waits not in lines(layout, statuses)
    del statuses["n3"].replicas[2]
    assert waits in lines(layout, statuses)


def joint_move_lines(*, cut: Collection[str], without_replica: str = "") -> list[str]:
    """n1 leads partition 1, shares its vote with n4, and must hand over before it can leave."""
    layout = moving_to_n4()
    statuses = statuses_of(layout, cut=cut)
    statuses["n4"].replicas.add(partition=1, role="follower")
    (leader,) = (replica for replica in statuses["n1"].replicas if replica.partition == 1)
    leader.voters.append("n4")
    leader.pair.extend(["n1", "n4"])
    if without_replica:
        del statuses[without_replica].replicas[1]
    return lines(layout, statuses)


def test_status_names_the_cut_links_that_keep_a_leaving_leader_from_handing_over() -> None:
    assert joint_move_lines(cut=["n1-n2", "n2-n4", "n3-n4"], without_replica="n2") == [
        "the move of partition 1 cannot finish while node n2 is cut off from n1",
        "the move of partition 1 cannot finish while node n4 is cut off from n3",
        "the move of partition 1 cannot finish while node n3 is cut off from n4",
    ]


@pytest.mark.parametrize("cut", [[], ["n1-n2"], ["n1-n2", "n2-n4", "n3-n4"]])
def test_move_is_not_reported_while_a_successor_of_its_leader_can_be_elected(cut: list[str]) -> None:
    assert joint_move_lines(cut=cut) == []


def test_status_reports_that_encryption_waits_for_a_move_that_has_left_a_replica_behind() -> None:
    layout = moving_to_n4()
    statuses = statuses_of(layout, cut=["n1-n4"])
    waits = "the encryption of Music cannot finish while node n4 is cut off from n1"
    assert waits not in lines(layout, statuses, "Music")
    next(replica for replica in statuses["n1"].replicas if replica.partition == 1).voters.remove("n3")
    assert waits in lines(layout, statuses, "Music")


def test_status_reports_a_move_to_a_node_that_is_too_slow_to_report() -> None:
    layout = moving_to_n4()
    statuses = statuses_of(layout)
    for peer in statuses:
        statuses["n4"].latencies.round_trips[peer].low_s = 10.0
    assert lines(layout, statuses) == ["the move of partition 1 cannot finish while node n4 is slow"]


def test_status_reports_a_slow_node_that_has_restarted_and_measures_no_links_yet() -> None:
    layout = layout_of(nodes=4)
    statuses = statuses_of(layout)
    statuses["n1"].latencies.round_trips["n4"].low_s = 10.0
    assert "the encryption of Music cannot finish while node n4 is slow" in lines(layout, statuses, "Music")


def test_status_reports_a_leadership_transfer_blocked_by_a_slow_disk_or_node() -> None:
    layout = moving_to_n4()
    statuses = statuses_of(layout)
    layout.partitions[1].preferred_leader = "n4"
    statuses["n4"].has_slow_disk = True
    assert lines(layout, statuses) == ["other nodes stand in as leader of partition 1 while node n4 has a slow disk"]
    statuses["n4"].slow_disk_s_left = 42
    assert lines(layout, statuses)[0].endswith("partition 1 for another 42 s, because the disk of node n4 was slow")
    statuses["n4"].has_slow_disk = False
    statuses["n4"].slow_nodes.append("n4")
    assert lines(layout, statuses) == ["other nodes stand in as leader of partition 1 while node n4 is slow"]


def test_status_reports_a_partition_move_blocked_by_the_destination_disk() -> None:
    layout = moving_to_n4()
    statuses = statuses_of(layout)
    statuses["n4"].waiting_for_space[COPYING_A_REPLICA] = SHORTAGE
    assert lines(layout, statuses)[0] == "the move of partition 1 cannot finish while node n4 is short of disk space"
    statuses["n4"].hung_disk_operation = "sync"
    assert lines(layout, statuses)[0] == "the move of partition 1 cannot finish while node n4 has a disk that hangs"
    statuses["n4"].disk_full = True
    assert lines(layout, statuses)[0] == "the move of partition 1 cannot finish while node n4 has a full disk"


def test_a_stalled_move_is_reported_even_if_its_destination_looks_healthy() -> None:
    layout = moving_to_n4()
    layout.partitions[1].is_move_stalled = True
    assert lines(layout, statuses_of(layout)) == [
        "the move of partition 1 cannot finish while node n4 is not catching up"
    ]


def test_status_names_the_node_whose_low_disk_space_blocks_an_index_backfill() -> None:
    layout = layout_of(nodes=4)
    statuses = statuses_of(layout)
    statuses["n1"].waiting_for_space["building an index"] = SHORTAGE
    assert lines(layout, statuses) == ["building an index cannot finish while node n4 is short of disk space"]


def test_replica_rebuild_is_reported_as_waiting_if_another_replica_is_down() -> None:
    layout = layout_of()
    statuses = statuses_of(layout, down=["n3"])
    statuses["n2"].replicas[2].role = "rebuilding"
    assert lines(layout, statuses) == ["the rebuild of partition 2 cannot finish while node n3 is not responding"]


def test_partitions_waiting_for_the_same_node_are_reported_on_one_line() -> None:
    layout = layout_of()
    layout.partitions[1].preferred_leader = layout.partitions[4].preferred_leader = "n3"
    assert lines(layout, statuses_of(layout)) == []
    assert lines(layout, statuses_of(layout, down=["n3"])) == [
        "other nodes stand in as leader of partitions 1, 4 while node n3 is not responding"
    ]


def test_node_drain_is_reported_as_blocked_when_its_replicas_have_nowhere_to_go() -> None:
    layout = layout_of(nodes=7)
    layout.nodes[0].state = pb.NODE_DRAINING
    del layout.partitions[1:]
    assert lines(layout, statuses_of(layout, down=["n4"])) == []
    layout.nodes[6].full = True
    assert lines(layout, statuses_of(layout, down=["n4"])) == [
        "the drain of the catalog cannot finish while node n4 is not responding",
        "the drain of the catalog cannot finish while node n7 is short of disk space",
    ]


def test_a_repair_waits_for_a_new_node_if_the_az_has_no_other() -> None:
    layout = layout_of()
    layout.nodes[2].lost = True
    assert lines(layout, statuses_of(layout, down=["n3"])) == [
        "the repair of the catalog and partitions 1, 2, 3, 4 cannot finish while node n3 has no replacement in az-c"
    ]


def test_status_shows_that_a_lost_node_blocks_encryption_but_not_upgrades() -> None:
    layout = layout_of(nodes=4)
    layout.nodes[3].state = pb.NODE_JOINING
    statuses = statuses_of(layout, down=["n4"])
    for status in statuses.values():
        status.program_level = layout.level + 1
    assert [job.job for job in waiting_jobs(layout, statuses.values(), ["Orders"])] == ["join", "upgrade", "encryption"]
    layout.nodes[3].lost = True
    assert lines(layout, statuses, "Orders") == [
        "the encryption of Orders cannot finish while node n4 is not responding"
    ]


def test_status_reports_that_encryption_is_blocked_by_a_disconnected_follower() -> None:
    layout = layout_of()
    assert lines(layout, statuses_of(layout, cut=["n2-n3"]), "Orders") == []
    assert lines(layout, statuses_of(layout, cut=["n1-n3"]), "Orders") == [
        "the encryption of Orders cannot finish while node n3 is cut off from n1"
    ]


def test_status_reports_a_snapshot_blocked_by_a_disconnected_follower() -> None:
    layout = layout_of()
    statuses = statuses_of(layout, cut=["n1-n3"])
    assert lines(layout, statuses) == []
    statuses["n1"].replicas[2].first_index = 100
    assert lines(layout, statuses) == ["the snapshot of partition 2 cannot finish while node n3 is cut off from n1"]
