"""Checks that replicas are where the catalog places them, for each new catalog and at the end of a run.

In the end, each partition must have exactly the three voters that the catalog names, and no disk may hold data of a
partition that has no replica on its node.
"""

from collections.abc import Container, Iterable, Mapping

from node.hosting.host import NodeHost
from node.hosting.node_directory import stored_nodes
from replication.log.group_records import stored_groups
from simulation.base.world import World
from simulation.cluster.machine import Machine
from simulation.cluster.process import Process
from simulation.safety.split_ranges import pending_range_work, stray_record
from topology.placement import nodes
from topology.placement.assignment import REPLICAS
from topology.placement.moves import holders
from wire import catalog_pb2


class CatalogChecks:
    """Checks the invariants that every version of the catalog must satisfy."""

    def __init__(self, world: World, machines: Mapping[str, Machine]) -> None:
        self._world = world
        self._machines = machines
        self._version = 0
        # Leaving node -> its process when it started to leave, or None if it was down then or has been marked lost.
        self._leaving: dict[str, Process | None] = {}

    def check(self, catalog: catalog_pb2.Catalog) -> None:
        """Check a catalog unless its version has already been checked. Raises Violation."""
        if catalog.version <= self._version:
            return
        self._version = catalog.version
        zones = {node.id: node.az for node in catalog.nodes}
        for partition in catalog.partitions:
            if unknown := [node_id for node_id in holders(partition) if node_id not in zones]:
                raise self._world.violation(f"{unknown} left the catalog, but still holds partition {partition.id}")
            for placed in filter(None, (partition.replicas, partition.target_replicas)):
                if len({zones[node_id] for node_id in placed}) != REPLICAS:
                    raise self._world.violation(f"partition {partition.id} is not in three zones: {list(placed)}")
        self._check_forgotten(catalog)

    def _check_forgotten(self, catalog: catalog_pb2.Catalog) -> None:
        """Check that a reachable node leaves the catalog only once its disk is empty.

        Nodes that crashed while leaving are exempt, because a crash may undo a deletion.
        """
        before, self._leaving = self._leaving, {}
        for node in catalog.nodes:
            if node.state == catalog_pb2.NODE_LEAVING and node.id in self._machines:
                self._leaving[node.id] = None if node.lost else before.get(node.id, self._machines[node.id].process)
        for node_id, process in before.items():
            if node_id in catalog.former_nodes and process is not None and process.is_alive:
                if held := sorted(process.host.replicas):
                    raise self._world.violation(f"{node_id} left the catalog, but still has replicas of {held}")
                if left := leftover_data(process.machine, process.host):
                    raise self._world.violation(left)


def pending_node_changes(catalog: catalog_pb2.Catalog, existing: Container[str]) -> str:
    """Describe a node that is not in its final state, or return "". `existing` lists the nodes whose machines exist."""
    for node in catalog.nodes:
        state, held = nodes.state_name(catalog, node), nodes.held_by(catalog, node.id)
        if node.state == catalog_pb2.NODE_LEAVING:
            return f"{node.id} is still leaving, with partitions {held}"
        if state not in (("active", "drained") if node.id in existing else ("lost",)) or (node.lost and held):
            return f"{node.id} is {state}, with partitions {held}"
    return next((f"{one} was removed, but has not stopped" for one in catalog.former_nodes if one in existing), "")


def stale_node_list(catalog: catalog_pb2.Catalog, machines: Iterable[Machine]) -> str:
    """Describe a machine whose stored list of nodes differs from the catalog's, or return "" if there is none."""
    listed = [node.id for node in catalog.nodes]
    for machine in machines:
        stored = [node.id for node in stored_nodes(machine.store).nodes] or list(machine.founders)
        if stored != listed:
            return f"{machine.node_id} has stored the nodes {stored}, but the catalog has {listed}"
    return ""


def pending_replica_changes(catalog: catalog_pb2.Catalog, hosts: dict[str, NodeHost]) -> str:
    """Describe a partition whose replicas, voters or key range do not match the catalog yet, or return ""."""
    for partition in catalog.partitions:
        if partition.target_replicas:
            return f"partition {partition.id} is still moving to {list(partition.target_replicas)}"
        placed = sorted(partition.replicas)
        holding = sorted(node_id for node_id, host in hosts.items() if partition.id in host.replicas)
        if holding != placed or len(placed) != REPLICAS:
            return f"group {partition.id} is on {holding}, and the catalog says {placed}"
        for node_id in holding:
            replica = hosts[node_id].group(partition.id)
            membership = replica.membership
            if sorted(membership.voters) != placed or membership.learners or not replica.members.is_committed:
                return f"group {partition.id} on {node_id} has the members {membership}, and the catalog says {placed}"
    return pending_range_work(catalog, hosts)


def leftover_data(machine: Machine, host: NodeHost) -> str:
    """Describe what a deleted replica has left on a disk besides its term, vote and deletion marker, or return ""."""
    if stray := stray_record(machine.store, host):
        return f"{machine.node_id} holds {stray}"
    for group_id in sorted(stored_groups(machine.store) - set(host.replicas)):
        return f"{machine.node_id} would open group {group_id} again, of which it has no replica"
    return ""
