"""Checks that every hash belongs to exactly one partition: in the logs, among leaders, in the catalog and on disks.

simulation.safety.checks reports every entry and leader to this module. Invariant: the expected ranges are derived from
the Split entries alone.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping

from node.hosting.host import NodeHost
from node.hosting.replica import Replica
from node.machine.generation import STATE_FAMILIES
from node.storage import keyspace
from node.storage.shared_prefixes import stored_prefixes
from replication.ports import StoreReader
from simulation.base.world import World
from simulation.safety.split_sums import is_in_range, ring_hash_of
from topology.placement import splits
from wire import catalog_pb2, log_pb2

_ALL_KEYS = b"", b"\xff" * 64


class RangeChecks:
    """Tracks the hash range of each partition. Its methods raise Violation when a check fails."""

    def __init__(self, world: World) -> None:
        self._world = world
        # The parent of each partition that a committed entry has created, oldest first. The catalog may lack some.
        self.children: dict[int, int] = {}
        # The range of each partition that has split or is a child. An empty end is the end of the ring.
        self._ranges: dict[int, tuple[bytes, bytes]] = {}
        # The leader of the highest term of each group.
        self._leaders: dict[int, tuple[int, str, Replica]] = {}
        # By group and source: the sequence number of the last index change applied, now and when the child was created.
        self._fed: defaultdict[int, dict[int, int]] = defaultdict(dict)
        self._fed_at_birth: dict[int, dict[int, int]] = {}
        # By node: the children that it has ever held, and the children that it has not reopened since a disk loss.
        self._held: defaultdict[str, set[int]] = defaultdict(set)
        self._lost: defaultdict[str, set[int]] = defaultdict(set)

    def founder_of(self, group_id: int) -> int:
        """Return the initial partition from which a group descends, which may be the group itself."""
        return self.founder_of(self.children[group_id]) if group_id in self.children else group_id

    def applied(self, group_id: int, entry: log_pb2.LogEntry) -> None:
        """Record and check an entry when the first replica applies it."""
        for feed in entry.feeds:
            fed = self._fed[group_id]
            fed[feed.source] = max(fed.get(feed.source, 0), feed.index_changes[-1].sequence)
        if entry.split.child:
            self._split(group_id, entry.split)
        elif group_id in self._ranges:
            first, end = self._ranges[group_id]
            for key in (key for mutation in entry.mutations for key in _written_keys(mutation)):
                if key < first or (end and key >= end):
                    raise self._world.violation(f"group {group_id} writes a key outside its range: {key!r}")

    def _split(self, parent: int, split: log_pb2.Split) -> None:
        if self.children.get(split.child) == parent and self._ranges[split.child][0] == split.first_hash:
            return  # a duplicate entry, which has no effect
        first, end = self._ranges.get(parent, (split.parent_first_hash, split.end))
        if split.child in self._ranges or split.end != end or not first < split.first_hash < (end or _ALL_KEYS[1]):
            raise self._world.violation(f"group {parent} has the range {first!r} to {end!r}, and splits by {split}")
        self.children[split.child] = parent
        self._fed[split.child], self._fed_at_birth[split.child] = dict(self._fed[parent]), dict(self._fed[parent])
        self._ranges[parent], self._ranges[split.child] = (first, split.first_hash), (split.first_hash, end)
        self._world.trace_event(f"partition {parent} splits and creates partition {split.child}")

    def leads(self, node_id: str, replica: Replica) -> None:
        """Check that a child's leader shares no hashes with its parent's leader, and reapplies no index changes."""
        group_id, term = replica.group.group_id, replica.group.term
        if group_id not in self._leaders or self._leaders[group_id][0] < term:
            self._leaders[group_id] = term, node_id, replica
        if group_id in self.children and replica.group.is_ready_leader:
            parent_term, parent_node, parent = self._leaders[self.children[group_id]]
            is_serving = parent.group.is_ready_leader and parent.group.term == parent_term
            if is_serving and is_in_range(replica.state.lineage.first_hash, parent.state.lineage):
                raise self._world.violation(f"group {group_id} on {node_id} and its parent on {parent_node} overlap")
            for source, sequence in self._fed_at_birth[group_id].items():
                if replica.state.feed_position(source) < sequence:
                    raise self._world.violation(f"group {group_id} would apply index changes again: those of {source}")

    def disk_lost(self, node_id: str) -> None:
        self._lost[node_id] |= self._held[node_id]

    def opened(self, node_id: str, replica: Replica) -> None:
        """Check that a node rebuilds the replica of a child partition that it lost with its disk.

        This must hold even if the node creates the child again by reapplying the parent's Split entry.
        """
        group_id = replica.group.group_id
        if group_id in self._lost[node_id] and not replica.group.journal.is_rebuilding:
            raise self._world.violation(f"{node_id} has lost group {group_id}, and opens it without a rebuild")
        self._lost[node_id].discard(group_id)
        if group_id in self.children:
            self._held[node_id].add(group_id)

    def check_catalog(self, catalog: catalog_pb2.Catalog) -> None:
        """Check that the partitions cover the ring exactly once, and that a parent's log created each child."""
        try:
            splits.ring_of(catalog)
        except ValueError as error:
            raise self._world.violation(f"the partitions of the catalog do not cover the ring: {error}") from error
        for child in (partition for partition in catalog.partitions if partition.parent):
            if self.children.get(child.id) != child.parent or self._ranges[child.id][0] != child.first_hash:
                raise self._world.violation(f"the catalog has a partition that no log has created: {child}")


def _written_keys(mutation: log_pb2.Mutation) -> Iterator[bytes]:
    if mutation.table_id and not mutation.is_verdict:
        yield from filter(None, (mutation.key, *mutation.rows.keys, *mutation.merge.rows.keys))
    for write in mutation.vote.writes:
        yield from _written_keys(write)


def pending_range_work(catalog: catalog_pb2.Catalog, hosts: Mapping[str, NodeHost]) -> str:
    """Describe an unfinished split, or a replica whose range differs from the catalog's. Return "" if there is none."""
    if splits.has_plans(catalog):
        return "a planned split is not finished"
    ring, founding = splits.ring_of(catalog), splits.founding_ring(catalog)
    for node_id, host in hosts.items():
        for group_id, replica in host.replicas.items():
            lineage = replica.state.lineage
            if group_id and group_id not in ring.ids:
                return f"{node_id} has group {group_id}, which the catalog does not have"
            if lineage.first_hash or group_id in founding.ids:
                own = (lineage.first_hash, lineage.end or None) if lineage.first_hash else founding.range_of(group_id)
                if own != ring.range_of(group_id):
                    return f"group {group_id} on {node_id} has another range than the catalog says"
    return ""


def stray_record(store: StoreReader, host: NodeHost) -> str:
    """Describe data in a node's store that none of its replicas uses. Return "" if there is none."""
    states = [replica.state for replica in host.replicas.values()]
    shared = {state.group_id: state.lineage.rows_prefix for state in states if state.lineage.is_shared}
    if stored_prefixes(store) != shared:
        return f"the shared prefixes {stored_prefixes(store)}, but its replicas share {shared}"
    own = {keyspace.prefix(state.group_id, state.generation) for state in states}
    for family in STATE_FAMILIES:
        for key, _ in store.scan(family, *_ALL_KEYS):
            prefix, ring_hash = key[: keyspace.PREFIX_BYTES], ring_hash_of(family, key)
            users = [state.lineage for state in states if state.lineage.rows_prefix == prefix]
            if not (any(is_in_range(ring_hash, user) for user in users) if ring_hash else prefix in own):
                return f"data of group {int.from_bytes(key[:4], 'big')} that no replica uses: {family.name} {key!r}"
    return ""
