"""Which tables are throttled, as set by `trizone throttle` and recorded in the catalog.

Invariant: a table's `Switch.number` never decreases, and it increases only when its token buckets must be reset.
"""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from topology.catalog.tables import SYSTEM_REGION, TableInfo
from wire import catalog_pb2 as pb

# The `table_id` of the cluster's entry.
ALL_TABLES: Final = 0
LEFT_UNITS_MAX: Final = 1_000_000_000


class Switch(NamedTuple):
    """How a table is throttled."""

    # The token buckets are reset whenever this increases.
    number: int
    # When the buckets were last reset.
    since_ms: int
    # The units that the read bucket and the write bucket each started with. None: the usual initial level.
    left: float | None = None
    # If set, the buckets that start at `left` never refill, and no other limit applies to the table or its indexes.
    is_frozen: bool = False
    # The global index that `left` applies to; 0: the table.
    index_id: int = 0


class Switches:
    """The throttling switches in a catalog. A table's switch overrides the cluster's, which overrides cluster.yaml."""

    def __init__(self, catalog: pb.Catalog, *, setting: bool) -> None:
        entries = {entry.table_id: entry for entry in catalog.throttling}
        self.default = _resolved(entries.pop(ALL_TABLES, None), pb.Throttling(is_on=setting))
        self._entries = {table_id: _resolved(entry, self.default) for table_id, entry in entries.items()}
        self.is_any_on = self.default.is_on or any(entry.is_on for entry in self._entries.values())

    def of(self, table: TableInfo) -> Switch | None:
        """Return the table's switch, or None if it is not throttled."""
        entry = self.entry_of(table.table_id)
        if not entry.is_on or table.region == SYSTEM_REGION:
            return None
        left = entry.left if entry.HasField("left") else None
        return Switch(entry.number, max(entry.since_ms, table.created_at_ms), left, entry.is_frozen, entry.index_id)

    def entry_of(self, table_id: int) -> pb.Throttling:
        """The entry in effect for a table. Do not modify it."""
        return self._entries.get(table_id, self.default)

    def exceptions(self) -> dict[int, pb.Throttling]:
        """Return the entries whose effect differs from the cluster-wide default, by table id."""
        return {
            table_id: entry
            for table_id, entry in self._entries.items()
            if entry.is_on != self.default.is_on or entry.HasField("left")
        }


def is_for_existing(entry: pb.Throttling, tables: Mapping[int, pb.Table]) -> bool:
    """Whether the table and the index that an entry names exist."""
    if entry.table_id == ALL_TABLES:
        return True
    table = tables.get(entry.table_id)
    return table is not None and entry.index_id in (0, *(index.index_id for index in table.indexes))


def apply(catalog: pb.Catalog, command: pb.SetThrottling) -> bool:
    """Apply a command as part of the next catalog version. Returns whether that changed the catalog."""
    switches, wanted = Switches(catalog, setting=command.setting), command.entry
    entries = {entry.table_id: entry for entry in catalog.throttling}
    is_for_all = wanted.table_id == ALL_TABLES
    current, new = switches.entry_of(wanted.table_id), pb.Throttling()
    new.CopyFrom(wanted)
    new.number = catalog.version + 1
    after = _resolved(new, pb.Throttling(is_on=command.setting) if is_for_all else switches.default)
    replaced = entries.keys() - {ALL_TABLES} if is_for_all and not command.keeps_tables else set()
    if _is_same(current, after) and (after.is_on or not replaced):
        new.number, new.since_ms = current.number, current.since_ms
    for table_id in replaced:
        if new.is_on and _is_same(switches.entry_of(table_id), after):
            continue
        if new.number > catalog.version:
            del entries[table_id]
        else:
            # The cluster's switch keeps its number, so this table needs a new number to reset its buckets.
            entries[table_id] = _inheriting(table_id, catalog.version + 1, wanted.since_ms)
    return _store(catalog, (entries | {new.table_id: new}).values())


def remove_stale_switches(catalog: pb.Catalog, tables: Mapping[int, pb.Table]) -> None:
    """Remove the throttling entries of tables and indexes that no longer exist, in the next catalog version."""
    kept = [
        one if is_for_existing(one, tables) else _inheriting(one.table_id, catalog.version + 1, one.since_ms)
        for one in catalog.throttling
        if one.table_id == ALL_TABLES or one.table_id in tables
    ]
    _store(catalog, kept)


def _resolved(entry: pb.Throttling | None, parent: pb.Throttling) -> pb.Throttling:
    if entry is None:
        return parent
    if not entry.inherits:
        return entry
    number, since_ms = max(entry.number, parent.number), max(entry.since_ms, parent.since_ms)
    return pb.Throttling(is_on=parent.is_on, number=number, since_ms=since_ms)


def _inheriting(table_id: int, number: int, since_ms: int) -> pb.Throttling:
    return pb.Throttling(table_id=table_id, inherits=True, number=number, since_ms=since_ms)


def _is_same(current: pb.Throttling, new: pb.Throttling) -> bool:
    """Whether the entry `new` leaves the token buckets as they are.

    An entry with `left` (the units to put in the buckets) resets them, unless it is a retry of `current`.
    """
    if current.is_on != new.is_on or current.HasField("left") != new.HasField("left"):
        return False
    details = [(one.since_ms, one.left, one.is_frozen, one.index_id) for one in (current, new)]
    return not new.HasField("left") or details[0] == details[1]


def _store(catalog: pb.Catalog, entries: Iterable[pb.Throttling]) -> bool:
    ordered = sorted(entries, key=lambda entry: entry.table_id)
    if ordered == catalog.throttling[:]:
        return False
    catalog.ClearField("throttling")
    catalog.throttling.extend(ordered)
    return True
