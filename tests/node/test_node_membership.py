"""When the catalog's leader declares a node lost or removes it, and what a node persists about its peers."""

import random
from contextlib import closing
from pathlib import Path

import pytest
from changing_catalog import ChangingCatalog

from node.hosting.node_directory import UNLISTED_MAX, NodeDirectory
from node.membership.planner import LEAVING_TIMEOUT_S, RESERVE_BYTES, Planner
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from node.storage.replica_sizes import Share, estimate
from node.storage.rocks import RocksStore
from replication.log.group_records import stored_groups
from replication.ports import Family
from topology.placement import balance
from topology.status import node_progress
from wire import catalog_pb2 as pb
from wire import data_pb2

REPLACE_AFTER_S = 60


class Leader:
    def __init__(self, cluster: ChangingCatalog) -> None:
        self.cluster = cluster
        self.planner = Planner(REPLACE_AFTER_S, leaders_az="")
        self.now = 0.0

    def run(self, seconds: float, silent: set[str] = frozenset(), **reported: dict) -> None:
        """Plan once a second. `reported` holds further fields of the reports, by node."""
        for _ in range(int(seconds)):
            self.now += 1.0
            alive = self.cluster.node_ids - silent
            reports = [data_pb2.NodeReport(node_id=node_id, **reported.get(node_id, {})) for node_id in sorted(alive)]
            reports[0].led.extend(
                data_pb2.LedPartition(partition=partition.id) for partition in self.cluster.catalog.partitions
            )
            for command in self.planner.commands(self.cluster.catalog, reports, alive, self.now):
                assert self.cluster.state.apply(command).outcome == pb.CATALOG_OK
            for partition in self.cluster.moving():
                self.cluster.complete(partition)


@pytest.mark.unit
class TestPlanner:
    def test_node_is_declared_lost_only_after_being_silent_for_the_whole_timeout(self) -> None:
        leader = Leader(cluster := ChangingCatalog("abca"))
        leader.run(REPLACE_AFTER_S - 1, silent={"n4"})
        leader.run(1)
        leader.run(REPLACE_AFTER_S - 1, silent={"n4"})
        assert cluster.state_of("n4") == "active"
        leader.run(10, silent={"n4"})
        assert (cluster.state_of("n4"), cluster.loads()["n4"]) == ("lost", 0)
        leader.run(10)
        assert (cluster.state_of("n4"), cluster.loads()["n4"]) == ("active", 3)

    def test_a_paused_leader_does_not_declare_other_nodes_lost(self) -> None:
        leader = Leader(cluster := ChangingCatalog("abca"))
        leader.run(1)
        leader.now += 10 * REPLACE_AFTER_S
        leader.run(1, silent={"n4"})
        assert cluster.state_of("n4") == "active"

    def test_mass_outage_does_not_cause_active_nodes_to_be_declared_lost(self) -> None:
        leader = Leader(cluster := ChangingCatalog("abcab"))
        leader.run(2 * REPLACE_AFTER_S, silent={"n4", "n5"})
        assert (cluster.state_of("n4"), cluster.state_of("n5")) == ("active", "active")
        cluster.change("n4", pb.REMOVE_NODE)
        leader.run(LEAVING_TIMEOUT_S + 10, silent={"n4", "n5"})
        assert cluster.state_of("n4") == "lost"

    def test_replicas_of_a_lost_az_are_rebuilt_even_if_it_held_over_a_third_of_the_nodes(self) -> None:
        leader = Leader(cluster := ChangingCatalog("abca"))
        cluster.add("a")
        leader.run(REPLACE_AFTER_S + 20, silent={"n1", "n4"})
        assert cluster.loads() == {"n2": 6, "n3": 6, "n5": 6}

    def test_rebalancing_onto_a_new_node_waits_for_partition_sizes(self) -> None:
        leader = Leader(cluster := ChangingCatalog())
        cluster.add("a")
        leader.run(1)
        reports = {node_id: {"free_bytes": 1 << 40} for node_id in cluster.node_ids}
        reports["n1"]["partition_bytes"] = {1: 10 << 30}
        leader.run(10, **reports)
        assert cluster.loads()["n4"] == 3
        assert "n4" not in cluster.catalog.partitions[1].replicas

    def test_node_with_a_full_disk_receives_no_replicas_until_it_has_space(self) -> None:
        leader = Leader(cluster := ChangingCatalog("abca"))
        cluster.change("n1", pb.DRAIN_NODE)
        sizes = {"partition_bytes": {1: 1 << 30}}
        leader.run(10, n2=sizes, n4={"free_bytes": 1 << 30})
        assert (cluster.moved, balance.zones_in_need(cluster.catalog)) == ([], ["az-a"])
        advice = node_progress.advice(cluster.catalog, cluster.node_ids, 1000, str)
        assert "n4 cannot receive replicas, because its disk is too full" in advice
        leader.run(10, n2=sizes, n4={"free_bytes": 2 << 30})
        assert cluster.state_of("n1") == "drained"

    def test_joining_node_gets_no_replicas_until_it_has_enough_free_disk_space(self) -> None:
        leader = Leader(cluster := ChangingCatalog())
        cluster.add("a")
        leader.run(10, silent={"n4"})
        leader.run(1)
        leader.run(10, n4={"free_bytes": RESERVE_BYTES})
        assert (cluster.moved, cluster.state_of("n4")) == ([], "joining")
        leader.run(10, n4={"free_bytes": 1 << 30})
        assert (cluster.loads()["n4"], cluster.state_of("n4")) == (3, "active")

    def test_node_is_no_longer_marked_full_once_no_replica_moves_are_pending(self) -> None:
        leader = Leader(cluster := ChangingCatalog())
        cluster.change("n2", pb.MARK_NODE_FULL)
        leader.run(1)
        assert not any(node.full for node in cluster.catalog.nodes)

    @pytest.mark.parametrize(("free_bytes", "moves"), [(RESERVE_BYTES, 1), (RESERVE_BYTES - 1, 0)])
    def test_replica_move_is_cancelled_before_it_fills_the_target_disk(self, free_bytes: int, moves: int) -> None:
        cluster, planner = ChangingCatalog("abca"), Planner(REPLACE_AFTER_S, leaders_az="")
        cluster.change("n1", pb.DRAIN_NODE)
        cluster.plan()
        reports = [data_pb2.NodeReport(node_id=node_id, free_bytes=free_bytes) for node_id in cluster.node_ids]
        for now in range(5):
            for command in planner.commands(cluster.catalog, reports, cluster.node_ids, now):
                cluster.state.apply(command)
        assert len(cluster.moving()) == moves

    def test_a_leaving_node_is_removed_only_after_it_has_deleted_its_replicas(self) -> None:
        leader = Leader(cluster := ChangingCatalog("abca"))
        leader.run(20, n1={"wants_to_leave": True})
        assert (cluster.state_of("n1"), cluster.loads()["n1"]) == ("leaving", 0)
        leader.run(1, n1={"holds_nothing": True, "catalog_version": cluster.state.version})
        assert cluster.node_ids == {"n2", "n3", "n4"}

    def test_report_from_before_a_cancelled_move_does_not_remove_the_destination(self) -> None:
        """The node may have opened the replica since it reported that it was empty."""
        leader = Leader(cluster := ChangingCatalog())
        cluster.add("a")
        assert cluster.move(1, "n4", "n2", "n3").outcome == pb.CATALOG_OK
        cluster.change("n4", pb.REMOVE_NODE)
        report = {"holds_nothing": True, "catalog_version": cluster.state.version}
        leader.run(20, n4=report)
        assert "n4" in cluster.node_ids
        assert (cluster.state_of("n4"), cluster.loads()["n4"]) == ("leaving", 0)
        leader.run(1, n4=report | {"catalog_version": cluster.state.version})
        assert "n4" not in cluster.node_ids

    def test_refused_node_removal_does_not_block_updates_to_other_nodes(self) -> None:
        leader = Leader(cluster := ChangingCatalog())
        cluster.add("a")
        leader.run(10, n2={"wants_to_leave": True}, n4={"address": "127.0.0.2:1"})
        assert (cluster.state_of("n2"), cluster.state_of("n4")) == ("active", "active")
        assert cluster.catalog.nodes[3].address == "127.0.0.2:1"


FOUNDERS = {"n1": "a:1", "n2": "a:2", "n3": "a:3"}


def catalog_with(version: int, *former: str, **addresses: str) -> pb.Catalog:
    nodes = [pb.Node(id=node_id, address=address) for node_id, address in addresses.items()]
    return pb.Catalog(version=version, nodes=nodes, former_nodes=former)


@pytest.mark.unit
class TestDirectory:
    def test_configured_peer_addresses_are_used_until_cluster_membership_changes(self) -> None:
        directory = NodeDirectory("n1", "a:1", FOUNDERS, MemoryStore())
        assert not directory.take(catalog_with(9, **FOUNDERS | {"n2": "old:2"}))
        assert directory.peers == {"n2": "a:2", "n3": "a:3"}

    def test_peer_list_survives_a_restart_and_is_not_overwritten_by_an_older_catalog(self) -> None:
        store = MemoryStore()
        assert NodeDirectory("n1", "a:1", FOUNDERS, store).take(
            catalog_with(9, "n2", "n3", n1="a:1", n4="a:4", n5="b:1")
        )
        store.write_batch()
        restarted = NodeDirectory("n1", "a:1", FOUNDERS, store)
        assert not restarted.take(catalog_with(8, **FOUNDERS))
        assert (restarted.peers, restarted.other_clocks) == ({"n4": "a:4", "n5": "b:1"}, {"n5"})
        assert not restarted.is_removed
        assert NodeDirectory("n2", "a:2", FOUNDERS, store).is_removed

    def test_new_peer_address_is_not_overwritten_by_a_stale_catalog_address(self) -> None:
        directory = NodeDirectory("n1", "a:1", FOUNDERS, MemoryStore())
        directory.take(catalog_with(2, **FOUNDERS, n4="a:4"))
        directory.note_address("n4", "b:4")
        directory.take(catalog_with(3, **FOUNDERS, n4="a:4", n5="a:5"))
        assert (directory.peers["n4"], directory.other_clocks) == ("b:4", {"n4"})
        directory.take(catalog_with(4, **FOUNDERS, n4="c:4", n5="a:5"))
        assert directory.peers["n4"] == "c:4"

    def test_node_remembers_across_restarts_which_founding_nodes_have_connected(self) -> None:
        store = MemoryStore()
        directory = NodeDirectory("n1", "a:1", FOUNDERS, store)
        directory.note_address("n2", "a:2")
        directory.note_address("n4", "a:4")
        store.write_batch()
        assert NodeDirectory("n1", "a:1", FOUNDERS, store).founders_met == {"n2"}
        assert stored_groups(store) == set()

    def test_address_cache_for_unknown_nodes_is_bounded(self) -> None:
        directory = NodeDirectory("n1", "a:1", FOUNDERS, MemoryStore())
        for number in range(100):
            directory.note_address(f"x{number}", "b:1")
        assert list(directory.unlisted) == [f"x{number}" for number in range(100 - UNLISTED_MAX, 100)]
        assert directory.peers.keys() == {"n2", "n3"}


@pytest.mark.integration
def test_partition_size_estimate_excludes_the_raft_log_and_pending_gsi_updates(tmp_path: Path) -> None:
    rng = random.Random(1)
    for group_id, count in ((1, 100), (2, 900)):
        with closing(RocksStore(tmp_path)) as store:
            for _ in range(count):
                for family in (Family.DATA, Family.LOG, Family.OUTBOX):
                    store.put(family, keyspace.prefix(group_id, 1) + rng.randbytes(8), rng.randbytes(1000))
            store.write_batch()
    with closing(RocksStore(tmp_path)) as store:
        sizes = estimate(
            store, {group_id: Share(keyspace.prefix(group_id, 1), group_id, group_id + 1) for group_id in (1, 2, 3)}
        )
    assert [size.keys for size in sizes.values()] == [100, 900, 0]
    assert sizes[2].stored_bytes == pytest.approx(900_000, rel=0.1)
