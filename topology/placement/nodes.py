"""The rules for adding, draining and removing nodes in the catalog.

Invariants: a node id is permanently bound to one data directory, because an empty directory under a known id could vote
twice in a term. A node is removed only when no partition refers to it, and it cannot start to drain if its replicas
would have nowhere to go.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from topology.base.addresses import is_loopback, split_address
from topology.base.tunables import HELD_MS
from topology.placement.assignment import REPLICAS
from wire import catalog_pb2 as pb

NODES_MAX: Final = 1024
# Beyond this the oldest ids are evicted. Generated ids still do not repeat, because they count upwards.
FORMER_NODES_MAX: Final = 4096
NAME: Final = re.compile(r"[a-z0-9-]{1,32}")
_NUMBERED: Final = re.compile(r"n([0-9]{1,9})")


class Refused(Exception):
    """The catalog does not allow a change. The message gives the reason."""


def layout_of(catalog: pb.Catalog) -> pb.Catalog:
    """Return the catalog's nodes and partitions only. Its replica delay is kept if it is HELD_MS (a stale-read
    fault).
    """
    return pb.Catalog(
        version=catalog.version,
        level=catalog.level,
        cleanups=catalog.cleanups,
        nodes=catalog.nodes,
        former_nodes=catalog.former_nodes,
        partitions=catalog.partitions,
        last_partition_id=catalog.last_partition_id,
        replica_delay_ms=HELD_MS if catalog.replica_delay_ms == HELD_MS else None,
    )


def find(catalog: pb.Catalog, node_id: str) -> pb.Node | None:
    return next((node for node in catalog.nodes if node.id == node_id), None)


def is_serving(node: pb.Node) -> bool:
    """Whether the node may hold replicas in the long run."""
    return not node.lost and node.state in (pb.NODE_ACTIVE, pb.NODE_JOINING)


def is_replaceable(catalog: pb.Catalog, node: pb.Node) -> bool:
    """Whether other nodes can take over this node's replicas."""
    zones = {other.az for other in catalog.nodes if other.id != node.id and is_serving(other)}
    return node.az in zones or len(zones) >= REPLICAS


def is_outage(silent: Sequence[pb.Node], total: int) -> bool:
    """Whether over a third of the nodes, in several AZs, are silent. If so, no node is marked lost automatically."""
    return 3 * len(silent) > total and len({node.az for node in silent}) > 1


def is_changing(catalog: pb.Catalog) -> bool:
    """Whether a node is joining or leaving, or has replicas that must move."""
    return any(
        (node.state in (pb.NODE_JOINING, pb.NODE_LEAVING) and not node.lost)
        or (not is_serving(node) and bool(held_by(catalog, node.id)))
        for node in catalog.nodes
    )


def held_by(catalog: pb.Catalog, node_id: str) -> list[int]:
    """The partitions that have a replica on the node or are moving one there."""
    return [one.id for one in catalog.partitions if node_id in one.replicas or node_id in one.target_replicas]


def state_name(catalog: pb.Catalog, node: pb.Node) -> str:
    """Return the node's state: `active`, `joining`, `draining`, `drained`, `leaving` or `lost`."""
    if node.lost:
        return "lost"
    if node.state == pb.NODE_DRAINING and not held_by(catalog, node.id):
        return "drained"
    return pb.NodeState.Name(node.state).removeprefix("NODE_").lower()


def next_id(used: Iterable[str]) -> str:
    """Return the next node id of the form `nN`, with a number above all those in `used`."""
    names = list(used)
    numbers = [int(found[1]) for name in names if (found := _NUMBERED.fullmatch(name))]
    return f"n{max([len(names), *numbers]) + 1}"


def apply(catalog: pb.Catalog, command: pb.CatalogCommand) -> bool:
    """Apply AddNode, ChangeNode or SetPreferredLeaders to `catalog`. Returns whether it changed. Raises Refused."""
    if command.HasField("add_node"):
        return _add(catalog, command.add_node.node)
    if command.HasField("change_node"):
        return _change(catalog, command.change_node)
    return _prefer_leaders(catalog, command.set_preferred_leaders)


def _add(catalog: pb.Catalog, wanted: pb.Node) -> bool:
    if not (wanted.disk_id and NAME.fullmatch(wanted.az) and (not wanted.id or NAME.fullmatch(wanted.id))):
        raise Refused("a node needs a disk id, and its id and AZ must be 1 to 32 characters of a-z, 0-9 and -")
    if any(node.disk_id == wanted.disk_id for node in catalog.nodes):
        return False
    if find(catalog, wanted.id) is not None:
        raise Refused(
            f"the cluster already has a node {wanted.id} with another data directory; if that node lost its data, "
            f"join under a new id and run `trizone node remove {wanted.id}`"
        )
    if wanted.id in catalog.former_nodes:
        raise Refused(f"node {wanted.id} was removed from the cluster, and its id cannot be used again")
    if len(catalog.nodes) >= NODES_MAX:
        raise Refused(f"a cluster can have at most {NODES_MAX} nodes")
    _check_address(catalog, wanted.address)
    node_id = wanted.id or next_id([*catalog.former_nodes, *(node.id for node in catalog.nodes)])
    catalog.nodes.add(id=node_id, az=wanted.az, address=wanted.address, disk_id=wanted.disk_id, state=pb.NODE_JOINING)
    return True


def _check_address(catalog: pb.Catalog, address: str) -> None:
    try:
        host = split_address(address)[0]
        remote = [node for node in catalog.nodes if not is_loopback(split_address(node.address)[0])]
    except ValueError as error:
        raise Refused(str(error)) from error
    if host in ("0.0.0.0", "::") or (remote and is_loopback(host)):
        raise Refused(f"the other nodes cannot connect to {address}; specify a reachable address with --host")
    if not remote and not is_loopback(host):
        raise Refused(
            f"a node at {address} cannot join, because the cluster's nodes have loopback addresses; a cluster that "
            "spans machines must be created with a reachable `host` for each node in cluster.yaml"
        )


def _change(catalog: pb.Catalog, command: pb.ChangeNode) -> bool:
    node = find(catalog, command.node_id)
    if node is None:
        if command.node_id in catalog.former_nodes and command.change in (pb.REMOVE_NODE, pb.FORGET_NODE):
            return False
        raise Refused(f"there is no node {command.node_id}")
    before = (node.state, node.lost, node.full, node.address)
    match command.change:
        case pb.DRAIN_NODE | pb.REMOVE_NODE:
            if node.state in (pb.NODE_ACTIVE, pb.NODE_JOINING):
                _check_replaceable(catalog, node)
            node.state = pb.NODE_DRAINING if command.change == pb.DRAIN_NODE else pb.NODE_LEAVING
        case pb.RESUME_NODE if node.state != pb.NODE_ACTIVE:
            node.state = pb.NODE_JOINING
        case pb.ACTIVATE_NODE if node.state == pb.NODE_JOINING:
            node.state = pb.NODE_ACTIVE
        case pb.MARK_NODE_LOST:
            node.lost = True
        case pb.MARK_NODE_FOUND if node.lost:
            node.lost = False
            if node.state == pb.NODE_ACTIVE:
                node.state = pb.NODE_JOINING
        case pb.MARK_NODE_FULL | pb.MARK_NODE_NOT_FULL:
            node.full = command.change == pb.MARK_NODE_FULL
        case pb.SET_NODE_ADDRESS:
            _check_address(catalog, command.address)
            node.address = command.address
        case pb.FORGET_NODE:
            _forget(catalog, node)
            return True
    return before != (node.state, node.lost, node.full, node.address)


def _check_replaceable(catalog: pb.Catalog, node: pb.Node) -> None:
    if not is_replaceable(catalog, node):
        raise Refused(
            f"no other node in {node.az} can take over the replicas of {node.id}, and every partition needs a replica "
            f"in each of {REPLICAS} AZs; add a node in {node.az} first"
        )


def _forget(catalog: pb.Catalog, node: pb.Node) -> None:
    if node.state != pb.NODE_LEAVING or held_by(catalog, node.id):
        raise Refused(f"node {node.id} has not been drained for removal")
    catalog.former_nodes.append(node.id)
    del catalog.former_nodes[:-FORMER_NODES_MAX]
    catalog.nodes.remove(node)


def _prefer_leaders(catalog: pb.Catalog, command: pb.SetPreferredLeaders) -> bool:
    has_changed = False
    for partition in catalog.partitions:
        leader = command.leaders.get(partition.id, partition.preferred_leader)
        if leader != partition.preferred_leader and leader in partition.replicas:
            partition.preferred_leader, has_changed = leader, True
    return has_changed
