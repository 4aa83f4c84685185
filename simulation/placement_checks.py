"""Whether every replica is where the catalog says, and nothing of one that went is left. Pure looking.

Used by simulation.cluster for each new catalog and at the end of a run. Invariant: the catalog has the last word: a
partition has three voters, those that it names, and no disk holds data of a partition of which its node has no replica.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping

from node.hosting.host import NodeHost
from node.hosting.node_directory import stored_nodes
from replication.log.group_records import stored_groups
from simulation.process import Machine, Process
from simulation.splits.ranges import pending_range_work, stray_record
from simulation.world import World
from topology.placement import nodes
from topology.placement.assignment import REPLICAS
from topology.placement.moves import holders
from wire import catalog_pb2


class CatalogChecks:
    """What must hold in every version of the catalog."""

    def __init__(self, world: World, machines: Mapping[str, Machine]) -> None:
        self._world = world
        self._machines = machines
        self._version = 0
        # The process that each leaving node had when it began to leave, or None if it was down or lost since then.
        self._leaving: dict[str, Process | None] = {}

    def check(self, catalog: catalog_pb2.Catalog) -> None:
        """Raises Violation."""
        if catalog.version <= self._version:
            return
        self._version = catalog.version
        zones = {node.id: node.az for node in catalog.nodes}
        for partition in catalog.partitions:
            if unknown := [node_id for node_id in holders(partition) if node_id not in zones]:
                raise self._world.violation(f"{unknown} was forgotten, but partition {partition.id} is placed on it")
            for placed in filter(None, (partition.replicas, partition.target_replicas)):
                if len({zones[node_id] for node_id in placed}) != REPLICAS:
                    raise self._world.violation(f"partition {partition.id} is not in three zones: {list(placed)}")
        self._check_forgotten(catalog)

    def _check_forgotten(self, catalog: catalog_pb2.Catalog) -> None:
        """A node that could be reached is forgotten only when its disk is empty. A crash may undo a deletion."""
        before, self._leaving = self._leaving, {}
        for node in catalog.nodes:
            if node.state == catalog_pb2.NODE_LEAVING and node.id in self._machines:
                self._leaving[node.id] = None if node.lost else before.get(node.id, self._machines[node.id].process)
        for node_id, process in before.items():
            if node_id in catalog.former_nodes and process is not None and process.is_alive:
                if held := sorted(process.host.replicas):
                    raise self._world.violation(f"{node_id} was forgotten, but still has replicas of {held}")
                if left := leftover_data(process.machine, process.host):
                    raise self._world.violation(left)


def pending_node_changes(catalog: catalog_pb2.Catalog, existing: Container[str]) -> str:
    """Which node has not reached its final state; empty if all have. `existing` are the nodes that have a machine."""
    for node in catalog.nodes:
        state, held = nodes.state_name(catalog, node), nodes.held_by(catalog, node.id)
        if node.state == catalog_pb2.NODE_LEAVING:
            return f"{node.id} is still leaving, with partitions {held}"
        if state not in (("active", "drained") if node.id in existing else ("lost",)) or (node.lost and held):
            return f"{node.id} is {state}, with partitions {held}"
    return next((f"{one} was removed, but has not stopped" for one in catalog.former_nodes if one in existing), "")


def stale_node_list(catalog: catalog_pb2.Catalog, machines: Iterable[Machine]) -> str:
    """Which machine would restart with other nodes than those in the catalog; empty if none would."""
    listed = [node.id for node in catalog.nodes]
    for machine in machines:
        stored = [node.id for node in stored_nodes(machine.store).nodes] or list(machine.founders)
        if stored != listed:
            return f"{machine.node_id} has stored the nodes {stored}, but the catalog has {listed}"
    return ""


def pending_replica_changes(catalog: catalog_pb2.Catalog, hosts: dict[str, NodeHost]) -> str:
    """What is not yet where the catalog wants it; empty: every partition has three voters, there and nowhere else."""
    for partition in catalog.partitions:
        if partition.target_replicas:
            return f"partition {partition.id} is on its way to {list(partition.target_replicas)}"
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
    """What a replica that has gone left on a disk; empty: nothing but its term, its vote and the word that it went."""
    if stray := stray_record(machine.store, host):
        return f"{machine.node_id} holds {stray}"
    for group_id in sorted(stored_groups(machine.store) - set(host.replicas)):
        return f"{machine.node_id} would open group {group_id} again, of which it has no replica"
    return ""
