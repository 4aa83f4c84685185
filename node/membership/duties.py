"""Adds membership data to a node's reports and, on the catalog's leader, proposes node changes and moves.

Invariant: the leader proposes one plan at a time, so every plan starts from a catalog that includes the previous plan.
"""

from collections.abc import Callable, Iterable

from node.hosting.host import NodeHost
from node.membership import stalls
from node.membership.planner import Planner
from node.storage.replica_sizes import Disk, Share, Size
from runtime.logs import get_logger
from topology.placement import balance, moves, nodes
from topology.placement.assignment import CATALOG_PARTITION
from topology.placement.splits import founding_ring
from wire import catalog_pb2, data_pb2, log_pb2

log = get_logger()


class MembershipDuties:
    def __init__(self, host: NodeHost, disk: Disk, changed: Callable[[], None]) -> None:
        """`changed` is called when a plan has been committed or has failed."""
        self._host = host
        self._disk = disk
        self._changed = changed
        # None unless this node leads the catalog.
        self._planner: Planner | None = None
        self._planner_term = 0
        self._is_proposing = False
        self.wants_to_leave = False

    @property
    def is_changing(self) -> bool:
        """Whether this node's report can change without any activity in its groups."""
        catalog = self._host.catalog
        if catalog is None:
            return False
        return balance.has_work(catalog) or any(one.target_replicas for one in catalog.partitions)

    def sizes(self) -> dict[int, Size]:
        """The estimated sizes of this node's data replicas."""
        catalog = self._host.catalog
        if catalog is None:
            return {}
        ring, shares = founding_ring(catalog), {}
        for group_id, replica in self._host.replicas.items():
            lineage = replica.state.lineage
            if lineage.first_hash:
                shares[group_id] = Share.of(lineage.rows_prefix, lineage.first_hash, lineage.end)
            elif group_id in ring.ids:
                first, end = ring.range_of(group_id)
                shares[group_id] = Share.of(lineage.rows_prefix, first, end or b"")
        return self._disk.sizes(shares)

    def add_to(self, report: data_pb2.NodeReport) -> None:
        """Add the planner's inputs to this node's report."""
        host, catalog = self._host, self._host.catalog
        own = nodes.find(catalog, host.settings.node_id) if catalog is not None else None
        if catalog is None or own is None:
            return
        if own.disk_id and own.address != host.settings.address:
            report.address = host.settings.address
        report.holds_nothing = own.state == catalog_pb2.NODE_LEAVING and not host.replicas
        report.wants_to_leave = self.wants_to_leave
        if self.is_changing:
            for partition in catalog.partitions:
                group = host.replicas.groups.get(partition.id)
                if group is not None and group.is_ready_leader:
                    report.led.append(stalls.describe(group, partition))
        if balance.has_work(catalog):
            report.free_bytes = self._disk.free_bytes()
            for group_id, size in self.sizes().items():
                if host.group(group_id).is_leader:
                    report.partition_bytes[group_id] = size.stored_bytes

    def plan(self, reports: Iterable[data_pb2.NodeReport], now: float) -> None:
        """Propose the next steps, if this node leads the catalog. `reports` are those of the nodes that are alive."""
        host, catalog = self._host, self._host.catalog
        replica = host.replicas.get(CATALOG_PARTITION)
        if catalog is None or replica is None or not replica.group.is_ready_leader:
            self._planner = None
            return
        if self._planner is None or self._planner_term != replica.group.term:
            settings = host.settings
            stall_s = stalls.stall_timeout_s(settings.replication)
            self._planner = Planner(settings.membership.replace_after_ms / 1000, settings.leaders_az, stall_s)
            self._planner_term, self._is_proposing = replica.group.term, False
        if self._is_proposing:
            return
        commands = self._planner.commands(catalog, reports, {host.settings.node_id, *host.manager.connected_peers}, now)
        if commands:
            for command in commands:
                _log_command(catalog, command)
            self._is_proposing = True
            replica.propose_own(log_pb2.LogEntry(catalog_commands=commands), self._proposal_ended)
            host.wake(CATALOG_PARTITION)

    def _proposal_ended(self, _is_committed: bool) -> None:
        self._is_proposing = False
        self._changed()


def _log_command(catalog: catalog_pb2.Catalog, command: catalog_pb2.CatalogCommand) -> None:
    move = command.move_partition
    if move.HasField("is_stalled"):
        if move.is_stalled:
            log.warning("move_stalled", partition=move.partition, replicas=list(move.target_replicas))
        else:
            log.info("move_resumed", partition=move.partition)
    elif command.HasField("move_partition"):
        partition = moves.find(catalog, move.partition)
        if partition is not None and partition.target_replicas and move.target_replicas == partition.replicas:
            log.warning("move_cancelled", partition=move.partition, replicas=list(partition.target_replicas))
        log.info("move_planned", partition=move.partition, replicas=list(move.target_replicas))
    elif command.HasField("change_node"):
        change = command.change_node
        log.info("node_change_planned", node=change.node_id, change=catalog_pb2.NodeChange.Name(change.change).lower())
