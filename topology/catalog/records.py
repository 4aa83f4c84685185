"""The catalog in memory, as one record for each table and stream, so that a change costs the same in any catalog.

A copy is kept current with updates that hold only the changed records (docs/decisions/0006). Invariants: a table or
stream is replaced, never modified. An update is applied only if the result has the sender's digest, so a copy that has
missed changes, or has changes that the catalog later lost, is never taken to be current.
"""

from collections import deque
from collections.abc import Callable, Iterable, Mapping
from copy import deepcopy
from hashlib import blake2b
from typing import Final, NamedTuple

from wire import catalog_pb2 as pb

# A copy that is more updates behind than this gets the whole catalog.
LOGGED_UPDATES_MAX: Final = 1024
_DIGEST_BYTES: Final = 8
_DIGEST_MODULUS: Final = 1 << 8 * _DIGEST_BYTES


class ChangesDoNotFit(Exception):
    """The changes were made to another state than this copy has, so the copy needs the whole catalog."""


def _digest(record: pb.Table | pb.Stream | None) -> int:
    if record is None:
        return 0
    return int.from_bytes(blake2b(record.SerializeToString(deterministic=True), digest_size=_DIGEST_BYTES).digest())


class Records[R: (pb.Table, pb.Stream)]:
    """The tables or the streams of a catalog. Callers must not modify the dicts that it returns."""

    def __init__(self) -> None:
        self.by_id: dict[int, R] = {}
        # The sum of the records' digests.
        self.digest = 0
        self._replaced: dict[int, R | None] = {}
        self._selections: dict[Callable[[R], bool], dict[int, R]] = {}

    def where(self, condition: Callable[[R], bool]) -> dict[int, R]:
        """Return the records that meet `condition`, by id. The dict stays current, so pass a module-level function."""
        if condition not in self._selections:
            self._selections[condition] = {key: record for key, record in self.by_id.items() if condition(record)}
        return self._selections[condition]

    def sorted_where(self, condition: Callable[[R], bool]) -> list[R]:
        """Return the records that meet `condition`, in id order."""
        selected = self.where(condition)
        return [selected[key] for key in sorted(selected)]

    def set(self, record_id: int, record: R | None) -> None:
        """Add or replace a record, or remove it if `record` is None."""
        old = self.by_id.get(record_id)
        self._replaced.setdefault(record_id, old)
        self.digest += _digest(record) - _digest(old)
        if record is None:
            self.by_id.pop(record_id, None)
        else:
            self.by_id[record_id] = record
        for condition, selected in self._selections.items():
            if record is not None and condition(record):
                selected[record_id] = record
            else:
                selected.pop(record_id, None)

    def digest_after(self, changes: Mapping[int, R | None]) -> int:
        return self.digest + sum([_digest(new) - _digest(self.by_id.get(key)) for key, new in changes.items()])

    def take(self, records: Mapping[int, R], removed_ids: Iterable[int]) -> None:
        for record_id in removed_ids:
            self.set(record_id, None)
        for record_id, record in records.items():
            if record != self.by_id.get(record_id):
                # A reference to the original would keep the whole message in memory.
                self.set(record_id, deepcopy(record))

    def pop_replaced(self) -> dict[int, R | None]:
        replaced, self._replaced = self._replaced, {}
        return replaced


class Replaced(NamedTuple):
    """The previous tables and streams of the ids that an update has changed. None: there was no such record."""

    tables: dict[int, pb.Table | None]
    streams: dict[int, pb.Stream | None]


class CatalogRecords:
    """One copy of the catalog, with a log of the ids that its recent updates have changed."""

    def __init__(self) -> None:
        # The catalog without its tables and streams.
        self.head = pb.Catalog()
        self.tables: Records[pb.Table] = Records()
        self.streams: Records[pb.Stream] = Records()
        # The version before each update, and the ids that the update changed.
        self._log: deque[tuple[int, list[int]]] = deque(maxlen=LOGGED_UPDATES_MAX)
        self._logged_version = 0
        self._whole: pb.Catalog | None = None

    @property
    def version(self) -> int:
        return self.head.version

    def whole(self) -> pb.Catalog:
        """Return the whole catalog, with its tables and streams in id order. Slow, and the result is read-only."""
        if self._whole is None or self._whole.version != self.version or not self.version:
            self._whole = self.with_records(self.head, self.ids())
        return self._whole

    def with_records(self, head: pb.Catalog, ids: Iterable[int]) -> pb.Catalog:
        """Return a copy of `head` with those of the tables and streams that exist."""
        catalog, ordered = deepcopy(head), sorted(set(ids))
        catalog.tables.extend([self.tables.by_id[one] for one in ordered if one in self.tables.by_id])
        catalog.streams.extend([self.streams.by_id[one] for one in ordered if one in self.streams.by_id])
        return catalog

    def update_for(self, version: int) -> pb.Catalog:
        """Return the changes that bring a copy up to date from `version`, or the whole catalog if they are unknown."""
        if not version or (ids := self._changed_since(version)) is None:
            return self.whole()
        update = self.with_records(self.head, ids)
        kept = {*[table.table_id for table in update.tables], *[stream.stream_id for stream in update.streams]}
        update.changes.removed_ids.extend(sorted(ids - kept))
        update.changes.digest = (self.tables.digest + self.streams.digest) % _DIGEST_MODULUS
        update.changes.SetInParent()
        return update

    def _changed_since(self, version: int) -> set[int] | None:
        """Return the ids of the tables and streams that have changed since `version`, or None if that was long ago."""
        ids: set[int] = set()
        reached = self._logged_version
        for before, changed in reversed(self._log):
            if reached <= version:
                break
            ids.update(changed)
            reached = before
        return ids if reached <= version else None

    def ids(self) -> list[int]:
        return [*self.tables.by_id, *self.streams.by_id]

    def load(self, update: pb.Catalog) -> None:
        """Adopt a whole catalog, or the result of `update_for`. Raises ChangesDoNotFit, and then changes nothing."""
        tables = {table.table_id: table for table in update.tables}
        streams = {stream.stream_id: stream for stream in update.streams}
        if update.HasField("changes"):
            removed = dict.fromkeys(update.changes.removed_ids)
            digest = self.tables.digest_after(removed | tables) + self.streams.digest_after(removed | streams)
            if digest % _DIGEST_MODULUS != update.changes.digest:
                raise ChangesDoNotFit
            self.tables.take(tables, removed)
            self.streams.take(streams, removed)
        else:
            self.tables.take(tables, sorted(self.tables.by_id.keys() - tables.keys()))
            self.streams.take(streams, sorted(self.streams.by_id.keys() - streams.keys()))
        self.head, self._whole = _head_of(update), None

    def end_update(self) -> Replaced:
        """Log the changes since the last call as one update, and return them."""
        replaced = Replaced(self.tables.pop_replaced(), self.streams.pop_replaced())
        if self.version > self._logged_version > 0:
            self._log.append((self._logged_version, [*replaced.tables, *replaced.streams]))
        self._logged_version = self.version
        return replaced


def _head_of(catalog: pb.Catalog) -> pb.Catalog:
    head = deepcopy(catalog)
    for name in ("tables", "streams", "changes"):
        head.ClearField(name)
    # Clearing a field does not release its memory.
    return deepcopy(head)
