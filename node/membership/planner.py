"""Decides, on the catalog's leader, which nodes are lost or can be dropped, and which replicas move. Pure.

The moves come from topology.placement.balance. Invariant: a node is declared lost only after it has sent this leader no
report for `replace_after_s`, or for LEAVING_TIMEOUT_S if the node is being removed. Only the time during which this
leader was running counts.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Set
from typing import Final

from node.membership.stalls import STALL_S, StallWatch
from topology.placement import balance, nodes
from topology.placement.spare_cpu import NodeLoad
from wire import catalog_pb2 as pb
from wire import data_pb2

# A longer gap between two calls means that this process was paused, which must not count against other nodes.
_STEP_MAX_S: Final = 2.0
# A silent node that is being removed anyway is declared lost after this time.
LEAVING_TIMEOUT_S: Final = 5.0
# An AZ counts as down when all of its nodes have been silent for this long.
ZONE_TIMEOUT_S: Final = 5.0
# Nodes report sizes and free space only once their catalog shows pending moves. Planning waits this long for them.
SIZES_TIMEOUT_S: Final = 2.0
# A copy is cancelled when the receiver has less free space than this, because a full disk would stop the node.
RESERVE_BYTES: Final = 256 << 20


class Planner:
    """Plans node changes and moves during one term of the catalog's leader."""

    def __init__(self, replace_after_s: float, leaders_az: str, stall_s: float = STALL_S) -> None:
        self._stalls = StallWatch(stall_s)
        self._replace_after_s = replace_after_s
        self._leaders_az = leaders_az
        self._planned_at: float | None = None
        self._silent_s: dict[str, float] = {}
        self._uninformed_s: dict[str, float] = {}
        # For each leaving node, the version since which the catalog has assigned no partition to it.
        self._unassigned_since: dict[str, int] = {}

    def commands(
        self, catalog: pb.Catalog, reports: Iterable[data_pb2.NodeReport], connected: Set[str], now: float
    ) -> list[pb.CatalogCommand]:
        """Return the commands to propose next. `connected` holds this node and the peers that it is connected to."""
        step_s = 0.0 if self._planned_at is None else min(_STEP_MAX_S, now - self._planned_at)
        self._planned_at = now
        latest = {report.node_id: report for report in reports}
        removals = self._removals(catalog, latest)
        silent = [node.id for node in catalog.nodes if node.id not in latest]
        self._silent_s = {node_id: self._silent_s.get(node_id, 0.0) + step_s for node_id in silent}
        is_changing = balance.has_work(catalog)
        uninformed = [
            node_id for node_id, report in latest.items() if is_changing and not report.HasField("free_bytes")
        ]
        self._uninformed_s = {node_id: self._uninformed_s.get(node_id, 0.0) + step_s for node_id in uninformed}
        sizes = {one: size for report in latest.values() for one, size in report.partition_bytes.items()}
        led = {one.partition: one for report in latest.values() for one in report.led}
        leaderless = {one.id for one in catalog.partitions if one.id not in led}
        if marks := self._stalls.marks(catalog, led, step_s):
            return marks
        zones = {node.az for node in catalog.nodes if self._silent_s.get(node.id, 0.0) < ZONE_TIMEOUT_S}
        if cancellations := balance.cancel_moves_into_outage(catalog, zones, leaderless):
            return cancellations
        changes = [*self._losses(catalog), *_reported_changes(catalog, latest), *removals]
        changes += _disk_changes(catalog, latest, sizes)
        commands = [pb.CatalogCommand(change_node=change) for change in changes]
        if commands := [command for command in commands if not refusal(catalog, command)]:
            return commands
        if any(seconds < SIZES_TIMEOUT_S for seconds in self._uninformed_s.values()):
            return []
        return balance.next_commands(
            catalog,
            {node_id for node_id, report in latest.items() if node_id in connected or report.is_relayed},
            sizes,
            self._leaders_az,
            loads_of(latest.values()),
            leaderless=leaderless,
            failed_receivers=self._stalls.failed_receivers(),
        )

    def _removals(self, catalog: pb.Catalog, latest: Mapping[str, data_pb2.NodeReport]) -> list[pb.ChangeNode]:
        """Return the changes that drop the leaving nodes which are lost or empty.

        After a cancelled move, a node can still be a voter of a partition that does not list it. It can also open the
        replica at any time until it learns of the cancellation, so its earlier reports prove nothing.
        """
        before, self._unassigned_since, removals = self._unassigned_since, {}, []
        for node in catalog.nodes:
            if node.state == pb.NODE_LEAVING and not nodes.held_by(catalog, node.id):
                since = self._unassigned_since[node.id] = before.get(node.id, catalog.version)
                report = latest.get(node.id)
                is_empty = node.lost if report is None else report.holds_nothing and report.catalog_version >= since
                if is_empty:
                    removals.append(pb.ChangeNode(node_id=node.id, change=pb.FORGET_NODE))
        return removals

    def _losses(self, catalog: pb.Catalog) -> list[pb.ChangeNode]:
        present = [node for node in catalog.nodes if not node.lost]
        # Many silent nodes suggest a network failure. Re-replicating their data would only add load to the rest.
        is_outage = nodes.is_outage([node for node in present if node.id in self._silent_s], len(present))
        timeout_s = math.inf if is_outage else self._replace_after_s
        return [
            pb.ChangeNode(node_id=node.id, change=pb.MARK_NODE_LOST)
            for node in present
            if self._silent_s.get(node.id, 0.0)
            >= (min(timeout_s, LEAVING_TIMEOUT_S) if node.state == pb.NODE_LEAVING else timeout_s)
        ]


def loads_of(reports: Iterable[data_pb2.NodeReport]) -> dict[str, NodeLoad]:
    return {one.node_id: NodeLoad(one.machine_id, one.cpu_percent) for one in reports if one.machine_id}


def _reported_changes(catalog: pb.Catalog, latest: Mapping[str, data_pb2.NodeReport]) -> Iterator[pb.ChangeNode]:
    for node in catalog.nodes:
        report = latest.get(node.id)
        if report is not None:
            if node.lost:
                yield pb.ChangeNode(node_id=node.id, change=pb.MARK_NODE_FOUND)
            if report.address not in ("", node.address):
                yield pb.ChangeNode(node_id=node.id, change=pb.SET_NODE_ADDRESS, address=report.address)
            if report.wants_to_leave and node.state != pb.NODE_LEAVING:
                yield pb.ChangeNode(node_id=node.id, change=pb.REMOVE_NODE)


def _disk_changes(
    catalog: pb.Catalog, latest: Mapping[str, data_pb2.NodeReport], sizes: Mapping[int, int]
) -> Iterator[pb.ChangeNode]:
    """Yield the changes that mark nodes as full or not full.

    A copy needs more free space to start than to continue, so that a cancelled copy does not restart immediately.
    """
    receivers = balance.receivers(catalog)
    to_start = 2 * RESERVE_BYTES + max(sizes.values(), default=0)
    for node in catalog.nodes:
        if node.id in latest and latest[node.id].HasField("free_bytes"):
            is_full = latest[node.id].free_bytes < (RESERVE_BYTES if node.id in receivers else to_start)
            if is_full != node.full:
                yield pb.ChangeNode(node_id=node.id, change=pb.MARK_NODE_FULL if is_full else pb.MARK_NODE_NOT_FULL)
        elif node.full and not balance.has_work(catalog):
            # Nodes report their disks only while moves are pending, so the mark would become outdated.
            yield pb.ChangeNode(node_id=node.id, change=pb.MARK_NODE_NOT_FULL)


def refusal(catalog: pb.Catalog, command: pb.CatalogCommand) -> str:
    """Return why the catalog would reject a node command, or an empty string if it would accept it."""
    try:
        nodes.apply(nodes.layout_of(catalog), command)
    except nodes.Refused as error:
        return str(error)
    return ""
