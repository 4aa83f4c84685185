"""Opens and deletes the replicas of one node, as node.hosting.placement decides.

Invariant: a replica and all its data are deleted in one batch, so a crash leaves both or neither.
"""

import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

from node.base.disk_space import DiskSpace
from node.base.interfaces import Compute, HostSettings
from node.base.memory_budget import shared_by
from node.base.transaction_statistics import TransactionStatistics
from node.hosting.known_catalog import KnownCatalog
from node.hosting.node_directory import NodeDirectory
from node.hosting.placement import Children, Placement
from node.hosting.replica import Replica
from node.indexing.partition_map import ClusterView
from node.leader.admission import NodeWrites
from node.machine.catalog import CatalogPartitionState
from node.machine.state import PartitionState
from node.reads.disk_reads import DiskReads
from node.reads.range_slices import RangeSlices
from node.storage.shared_prefixes import SharedPrefixes
from replication.group import ReplicaParts
from replication.latencies import Latencies
from replication.log.group_records import (
    put_known_membership,
    read_known_membership,
    retire,
    retired_groups,
    stored_groups,
)
from replication.log.journal import GroupJournal
from replication.log.marks import read_mark
from replication.membership import Membership
from replication.messages import Kind
from replication.ports import Host, Store
from replication.raft.replica import RaftReplica
from runtime.clock import Clock, event_clock
from runtime.hybrid_clock import HybridClock
from runtime.logs import get_logger
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2

log = get_logger()


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeParts:
    """The dependencies that all replicas of a node share."""

    settings: HostSettings
    store: Store
    space: DiskSpace
    host: Host
    clock: Clock
    hybrid_clock: HybridClock
    randomness: random.Random
    latencies: Latencies = field(default_factory=Latencies)
    range_slices: RangeSlices
    disk_reads: DiskReads
    compute: Compute
    cluster: ClusterView
    writes: NodeWrites
    transactions: TransactionStatistics
    catalog: KnownCatalog
    directory: NodeDirectory


class Replicas(dict[int, Replica]):
    """A node's replicas by group id. Only `open` and `delete` may modify it."""

    def __init__(self, parts: NodeParts) -> None:
        super().__init__()
        self._parts = parts
        self._shared_prefixes = SharedPrefixes(parts.store)
        self._placement = Placement(parts.settings.node_id, parts.settings.partitions)
        # The RaftReplica of each replica. The replication package sees only these.
        self.groups: dict[int, RaftReplica] = {}
        # Groups that are hosted here although the catalog does not list this node for them. Usually empty.
        self.unplaced: list[int] = []
        self._known_memberships: dict[int, Membership] = {}
        placed = [nodes for group_id, nodes in parts.settings.partitions.items() if group_id != CATALOG_PARTITION]
        counts = Counter(node_id for nodes in placed for node_id in nodes)
        # The number of data replicas initially placed on this node. A node that joined later uses the highest count.
        self._planned_count = counts[parts.settings.node_id] or max(counts.values(), default=1)
        self.on_opened: Callable[[Replica], None] = lambda _: None

    def at_start(self) -> dict[int, tuple[str, ...]]:
        store = self._parts.store
        return self._placement.at_start(stored_groups(store), retired_groups(store))

    @property
    def history_bytes_max(self) -> int:
        """The size limit for each replica's stream records.

        The limit normally ignores how many replicas the node has now, because shrinking it when a replica arrives would
        reject writes. It shrinks only if the node has more replicas than planned and has reached its overall limit.
        """
        node_bytes_max, held = self._parts.settings.streams.node_bytes_max, len(self) - (CATALOG_PARTITION in self)
        is_full = held > self._planned_count and self.history_bytes() >= node_bytes_max
        return node_bytes_max // (held if is_full else self._planned_count)

    def history_bytes(self) -> int:
        return sum(replica.state.history.size_bytes for replica in self.values())

    def _children(self) -> Children:
        return {
            one: {split.child: split.voters[:] for split in replica.state.lineage.record.children}
            for one, replica in self.items()
        }

    def may_open(self, group_id: int, kind: Kind) -> bool:
        is_marked = read_mark(self._parts.store, group_id) is not None
        return self._placement.may_open(group_id, kind, self._children(), is_marked=is_marked)

    def awaited_ancestor(self, group_id: int) -> Replica | None:
        """Return the replica whose unapplied split keeps this node from opening a replica of the group, if any."""
        ancestor = None if group_id in self else self._placement.awaited_ancestor(group_id, self._children())
        return None if ancestor is None else self[ancestor]

    def open(self, group_id: int, first_voters: tuple[str, ...]) -> Replica:
        """Open a group's replica from the store, or create an empty one."""
        parts, state = self._parts, self._state_of(group_id)
        settings = parts.settings
        state.sharing_batch = lambda: [replica.state for replica in self.values()]
        group = RaftReplica(
            ReplicaParts(
                group_id=group_id,
                self_id=settings.node_id,
                journal=GroupJournal(parts.store, parts.host, group_id, first_voters, state.release_entries),
                machine=state,
                host=parts.host,
                monotonic=parts.clock.monotonic,
                randomness=parts.randomness,
                settings=settings.replication,
                event_time=event_clock(parts.clock),
                latencies=parts.latencies,
                has_disk_space=lambda: not parts.space.shortage(),
            )
        )
        group.recovery.set_known_membership(self.known_membership(group_id))
        self.groups[group_id] = group
        replica = self[group_id] = Replica(
            group,
            state,
            parts.hybrid_clock,
            parts.range_slices,
            parts.disk_reads,
            parts.cluster,
            parts.clock.wall_ms,
            parts.writes,
            parts.transactions,
            parts.compute,
            partial(parts.host.wake, group_id),
        )
        self._share_memory()
        # A node that applies a split late can start a child that the catalog has already moved elsewhere.
        self.unplaced = self._placement.unplaced(self)
        self.on_opened(replica)
        return replica

    def _share_memory(self) -> None:
        settings = self._parts.settings
        shared = shared_by(max(1, len(self)), settings.replication, settings.logs_bytes, settings.windows_bytes)
        for group in self.groups.values():
            group.parts.use_settings(shared)

    def _state_of(self, group_id: int) -> PartitionState:
        parts = self._parts
        if group_id != CATALOG_PARTITION:
            return PartitionState(parts.store, group_id, parts.hybrid_clock, self._shared_prefixes)
        parts.catalog.replicated = state = CatalogPartitionState(
            parts.store, group_id, parts.hybrid_clock, parts.catalog.note_change, parts.catalog.whole
        )
        return state

    def take_catalog(self, catalog: catalog_pb2.Catalog) -> bool:
        """Adopt the catalog's newer memberships, and note which replicas it no longer places on this node.

        Returns whether anything was added to the write batch.
        """
        self._placement.take(catalog)
        self.unplaced = self._placement.unplaced(self)
        has_stored = False
        for group_id, membership in self._placement.memberships.items():
            has_stored = self.learn_membership(group_id, membership) or has_stored
        return has_stored

    def learn_membership(self, group_id: int, membership: Membership) -> bool:
        """Adopt a committed membership if it is newer. Returns whether anything was added to the write batch."""
        if membership.index <= self.known_membership(group_id).index:
            return False
        self._known_memberships[group_id] = membership
        if group_id in self.groups:
            self.groups[group_id].recovery.set_known_membership(membership)
        if membership.index <= 1:
            return False
        put_known_membership(self._parts.store, group_id, membership)
        return True

    def known_membership(self, group_id: int) -> Membership:
        """Return the newest membership from any catalog or report. It is stored, as a catalog can lose changes."""
        if group_id not in self._known_memberships:
            self._known_memberships[group_id] = read_known_membership(self._parts.store, group_id)
        return self._known_memberships[group_id]

    def deletable(self) -> list[int]:
        return [
            group_id
            for group_id in self.unplaced
            if not (group := self.groups[group_id]).is_leader
            and self._placement.may_delete(
                group_id,
                group.membership,
                is_dismissed=group.members.is_dismissed,
                is_marked=group.journal.is_rebuilding,
                applied=group.applied_index,
            )
        ]

    def delete(self, group_id: int) -> Replica:
        """Close a replica, reject its operations, and add the deletion of its log and data to the write batch."""
        group, replica = self.groups.pop(group_id), self.pop(group_id)
        self.unplaced = [other for other in self.unplaced if other != group_id]
        replica.refuse_held()
        replica.eventual_reads.refuse_waiting()
        self._parts.range_slices.drop(replica.state)
        if group_id == CATALOG_PARTITION:
            self._parts.catalog.drop_replica()
        replica.state.delete()
        self._share_memory()
        # The end of a diverged log means nothing in the group's history. Its rebuild mark protects the group instead.
        retire(self._parts.store, group_id, (0, 0) if group.follower.has_diverged else group.journal.highest_position)
        log.info("replica_closed", partition=group_id, membership_index=group.membership.index)
        return replica
