"""The router's copy of the catalog: tables by name, the partition map, and the callbacks that wait for a change.

The dispatcher updates it when a node sends a catalog, and operations read it on the hot path. Pure (time is an
argument). Invariant: the copy only moves to a higher version, and all its parts change together.
"""

from collections.abc import Callable
from dataclasses import dataclass

from router import limits
from router.routing.partition_map import PartitionMap
from topology.base.tunables import effective_value
from topology.catalog.records import CatalogRecords
from topology.catalog.streams import StreamIndex
from topology.catalog.tables import NO_TABLES, TableInfo, TablesByName, with_changes
from wire import catalog_pb2 as pb
from wire import data_pb2


@dataclass(slots=True)
class _Watch:
    is_met: Callable[[TablesByName], bool]
    callback: Callable[[bool], None]
    deadline_s: float


class CatalogCopy:
    """The latest known catalog. `tables` and `partition_map` get replaced, so reread them for each request."""

    def __init__(self, stream_delay_ms: int = 0) -> None:
        """`stream_delay_ms` is the value in cluster.yaml, which the catalog can override."""
        self._stream_delay_setting_ms = self.stream_delay_ms = stream_delay_ms
        # Read-only for callers.
        self.records = CatalogRecords()
        # The catalog without its tables and streams.
        self.catalog = self.records.head
        # These change in place, so copy them to iterate across an await or in a thread.
        self.stream_index = StreamIndex()
        self.streams, self.recordings = self.stream_index.readable, self.stream_index.recordings
        self.region_links: list[pb.RegionLink] = []
        self.tables: TablesByName = NO_TABLES
        # The replicas of strongly consistent global tables, keyed by table id.
        self.strong_tables: dict[int, TableInfo] = {}
        self.partition_map: PartitionMap | None = None
        # The cluster's protocol level, which determines the messages that may be sent (wire.levels).
        self.level = 0
        # Called after every change.
        self.listeners: list[Callable[[], None]] = []
        self._watches: list[_Watch] = []
        # Child partitions that nodes have reported but the catalog does not list yet, in order of discovery.
        self._unrecorded_children: list[pb.Partition] = []

    @property
    def version(self) -> int:
        """The catalog version, or 0 until the first catalog arrives."""
        return self.tables.version

    @property
    def is_watched(self) -> bool:
        return bool(self._watches)

    def replace(self, catalog: pb.Catalog) -> bool:
        """Adopt a catalog or its changes if newer, and return whether so. Watches and listeners run after the change.

        Raises ChangesDoNotFit, or ValueError if the ring has a gap, which no leader commits. Both change nothing.
        """
        if catalog.version <= self.version:
            return False
        partition_map, records = PartitionMap(catalog), self.records
        records.load(catalog)
        replaced = records.end_update()
        self.catalog = catalog = records.head
        changed = {table_id: records.tables.by_id.get(table_id) for table_id in replaced.tables}
        self.tables = with_changes(self.tables, catalog, changed)
        self.strong_tables = {
            table_id: table
            for table_id, table in self.tables.with_background_work.items()
            if table.global_table is not None and table.global_table.is_strong
        }
        self.partition_map = self._extended_map() if self._unrecorded_children else partition_map
        self.level = catalog.level
        self.region_links = list(catalog.region_links)
        self.stream_index.update(replaced.streams, records.streams.by_id)
        self.stream_delay_ms = effective_value(catalog, "stream_delay_ms", self._stream_delay_setting_ms)
        self._settle([watch for watch in self._watches if watch.is_met(self.tables)], met=True)
        for listener in self.listeners:
            listener()
        return True

    def learn_split(self, parent: int, moved: data_pb2.Moved) -> bool:
        """Add the children that a MOVED result names to the partition map, even if the catalog does not have them yet.

        Returns whether the map changed.
        """
        known = self.partition_map
        if known is None or known.splits.get(parent, len(moved.children)) >= len(moved.children):
            return False
        self._unrecorded_children += [
            pb.Partition(id=one.partition, first_hash=one.first_hash, parent=parent, replicas=known.replicas[parent])
            for one in moved.children[known.splits[parent] :]
        ]
        self.partition_map = self._extended_map()
        for listener in self.listeners:
            listener()
        return True

    def _extended_map(self) -> PartitionMap:
        recorded = {one.id for one in self.catalog.partitions}
        self._unrecorded_children = [one for one in self._unrecorded_children if one.id not in recorded]
        extended = pb.Catalog()
        extended.CopyFrom(self.catalog)
        extended.partitions.extend(self._unrecorded_children)
        return PartitionMap(extended)

    def watch(
        self, is_met: Callable[[TablesByName], bool], callback: Callable[[bool], None], deadline_s: float
    ) -> None:
        """Call `callback(True)` once `is_met` holds, or `callback(False)` at the deadline or if too many watches
        exist.
        """
        if is_met(self.tables):
            callback(True)
        elif len(self._watches) >= limits.TABLE_WATCHES_MAX:
            callback(False)
        else:
            self._watches.append(_Watch(is_met, callback, deadline_s))

    def tick(self, now_s: float) -> None:
        if self._watches:
            self._settle([watch for watch in self._watches if watch.deadline_s <= now_s], met=False)

    def _settle(self, ended: list[_Watch], *, met: bool) -> None:
        if not ended:
            return
        self._watches = [watch for watch in self._watches if all(watch is not other for other in ended)]
        for watch in ended:
            watch.callback(met)
