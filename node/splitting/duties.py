"""Starts the splits that the catalog has planned, and reports the splits that have happened.

Driven by node.background.control_loop. Invariant: everything is derived from the catalog and from applied entries, so a
new leader continues where its predecessor stopped.
"""

from collections.abc import Iterable, Iterator

from node.hosting.host import NodeHost
from node.machine.lineage import Lineage
from topology.placement import splits
from topology.placement.moves import find
from wire import catalog_pb2, data_pb2, log_pb2


def next_split(
    catalog: catalog_pb2.Catalog, partition: catalog_pb2.Partition, lineage: Lineage
) -> log_pb2.Split | None:
    """Return the partition's next split: the first that the catalog lists and the partition has not applied yet."""
    # The catalog lists an unapplied child only if all replicas lost their log tails (replication.raft.quorum_loss).
    # Each split takes the upper end of the range, so the oldest child has the highest hash.
    wanted = sorted(((one.first_hash, one.id) for one in splits.children_of(catalog, partition.id)), reverse=True)
    for first_hash, child in [*wanted, (partition.split.first_hash, partition.split.child)]:
        if child and lineage.can_split_at(first_hash):
            end = lineage.end if lineage.first_hash else splits.founding_ring(catalog).range_of(partition.id)[1]
            return log_pb2.Split(child=child, first_hash=first_hash, end=end, parent_first_hash=partition.first_hash)
    return None


def unrecorded(catalog: catalog_pb2.Catalog | None, partition_id: int, lineage: Lineage) -> list[catalog_pb2.SetSplit]:
    return [
        catalog_pb2.SetSplit(
            parent=partition_id,
            child=split.child,
            first_hash=split.first_hash,
            replicas=split.voters,
            created_at_ms=split.hybrid_time >> 16,
        )
        for split in lineage.record.children
        if catalog is None or find(catalog, split.child) is None
    ]


def split_commands(
    catalog: catalog_pb2.Catalog, reports: Iterable[data_pb2.NodeReport]
) -> Iterator[catalog_pb2.CatalogCommand]:
    """Yield the catalog commands that record the splits that nodes have reported."""
    reported = {split.child: split for report in reports for split in report.splits}
    # The catalog rejects a split outside the parent's range, so parents come first, and siblings from the highest hash.
    starts = {child: split.first_hash for child, split in reported.items()}
    highest_first = sorted(reported.values(), key=lambda split: split.first_hash, reverse=True)
    for split in sorted(highest_first, key=lambda split: starts.get(split.parent, b"")):
        if find(catalog, split.child) is None:
            yield catalog_pb2.CatalogCommand(set_split=split)


def unconfirmed_child(host: NodeHost, parent_id: int) -> int:
    """Return the id of a partition split from `parent_id` that is not known to have committed an entry, or 0.

    The parent's members must not change while such a child exists. Otherwise a voter could be removed before it has
    applied the split, and would delete the child's rows together with its replica of the parent.
    """
    parent, catalog = host.replicas[parent_id], host.catalog or catalog_pb2.Catalog()
    leader = parent.leadership.split if parent.leadership is not None else None
    if leader is not None and leader.is_proposed and leader.wanted is not None:
        return leader.wanted.child
    for split in parent.state.lineage.record.children:
        group, record = host.replicas.groups.get(split.child), find(catalog, split.child)
        is_confirmed = (
            split.child_exists  # the child never shared the parent's rows
            or set(parent.group.membership.members) != set(split.voters)  # an earlier move confirmed the child
            or (group is not None and group.commit_index > split.index)
            or (record is not None and record.generation > 1)  # the child has committed a move
        )
        if not is_confirmed and (group is None or group.leader_id is None):
            # The link to the child's leader may be cut.
            peers = [
                node.id for node in catalog.nodes if not node.lost and node.id in parent.group.members.other_voters
            ]
            children = host.manager.surviving_children
            is_confirmed = children.has_committed(split.child, parent.group.term, split.index, peers)
        if not is_confirmed:
            return split.child
    return 0


def _child_exists(host: NodeHost, catalog: catalog_pb2.Catalog, parent_id: int, child_id: int) -> bool | None:
    """Return whether a replica of the child is left from a split that the parent has lost, or None if not yet known."""
    child = find(catalog, child_id)
    if child is None:
        return False
    parent = host.group(parent_id)
    lost = {node.id for node in catalog.nodes if node.lost}
    nodes = {*child.replicas, *child.target_replicas, *parent.membership.voters} - lost
    return host.manager.surviving_children.query(child_id, parent.term, nodes)


def start_splits(host: NodeHost, catalog: catalog_pb2.Catalog, now: float) -> None:
    """Start the planned splits of the partitions that this node leads."""
    parents = {partition.parent for partition in catalog.partitions}
    for partition in splits.data_partitions(catalog):
        replica = host.replicas.get(partition.id)
        if (
            replica is not None
            and replica.leadership is not None
            and (partition.split.child or partition.id in parents)
        ):
            split = next_split(catalog, partition, replica.state.lineage)
            # The child would inherit the voters of an unfinished move.
            if split is not None and set(replica.group.membership.voters) == set(partition.replicas):
                child_exists = _child_exists(host, catalog, partition.id, split.child)
                if child_exists is not None:
                    split.child_exists = child_exists
                    replica.leadership.split.start(split, now)
                host.wake(partition.id)
