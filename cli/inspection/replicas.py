"""Reads a replica's term, vote, members, log and applied index from the store of a stopped node.

Invariant: this module decodes the same records as a node does (replication.log.records, node.storage.keyspace), but
reports damage and continues where a node would stop.
"""

import struct
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count

from google.protobuf.message import DecodeError

from cli.inspection.reading import Gap, SalvageReader
from node.machine.generation import ranges_around
from node.storage import keyspace
from node.storage.shared_prefixes import stored_prefixes
from replication.log.group_records import read_membership, retired_groups, stored_groups
from replication.log.journal import MEMBERSHIP
from replication.log.marks import UnreadableMark, read_mark
from replication.log.records import (
    FIRST_POSITION,
    LOG_KEY,
    JournalCorrupt,
    base_key,
    decode_base,
    decode_hard_state,
    decode_log_entry,
    hard_state_key,
    log_range,
)
from replication.membership import Membership, from_entry
from replication.ports import Family
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, log_pb2

# An upper bound for the keys of all groups.
_LAST = b"\xff" * 5


@dataclass(frozen=True, slots=True)
class Entry:
    """A log entry. `command` is the engine's type byte followed by the payload."""

    index: int
    term: int
    command: bytes


@dataclass(frozen=True, slots=True)
class Missing:
    """A range of log entries that should exist but cannot be read."""

    first: int
    # None if the end of the log is unknown.
    last: int | None
    reason: str

    def __str__(self) -> str:
        which = (
            f"entry {self.first}" if self.last == self.first else f"entries {self.first} to {self.last or 'the end'}"
        )
        return f"{which} cannot be read: {self.reason}"


@dataclass(slots=True)
class Replica:
    """The stored state of one Raft group. `damage` lists the parts that could not be read."""

    partition: int
    is_gone: bool = False
    is_rebuilding: bool = False
    term: int = 0
    vote: str | None = None
    members: Membership | None = None
    # The index just before the first retained entry, and the index of the last entry.
    base_index: int = 0
    last_index: int = 0
    last_term: int = 0
    # The first index of each term in the log, and that term.
    term_starts: dict[int, int] = field(default_factory=dict)
    entries: int = 0
    log_bytes: int = 0
    applied: keyspace.Applied = field(default_factory=lambda: keyspace.decode_applied(None))
    damage: list[str] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Location:
    """The key prefixes and the hash range under which a replica's state is stored."""

    prefix: bytes
    # The prefix of the rows that are keyed by ring hash. After a split, several partitions may share this prefix.
    rows_prefix: bytes
    # The replica's range of hashes under `rows_prefix`. An empty `end` is the end of the ring.
    first_hash: bytes = b""
    end: bytes = b""

    def has(self, key: bytes) -> bool:
        """Whether `key`, which starts with its ring hash, is in this replica's hash range."""
        return key >= self.first_hash and not (self.end and key >= self.end)


def partitions_in(store: SalvageReader) -> list[int]:
    """Return the current and retired groups in a store. Keys are scanned too, in case a group's record is lost."""
    known = retired_in(store)
    try:
        known |= stored_groups(store)
    except JournalCorrupt as error:
        store.report_damage(str(error))
    for family in (Family.LOG, Family.DATA):
        group = 0
        while (first := next(store.scan(family, group.to_bytes(4, "big"), _LAST), None)) is not None:
            # Keys in both column families start with the group's number.
            group = int.from_bytes(first[0][:4], "big")
            known.add(group)
            group += 1
    return sorted(known)


def retired_in(store: SalvageReader) -> set[int]:
    """Return the groups that have been removed from this node."""
    try:
        return retired_groups(store)
    except JournalCorrupt as error:
        store.report_damage(str(error))
        return set()


def read_replica(store: SalvageReader, partition: int) -> Replica:
    """Read a replica's metadata and log statistics, but not its items."""
    found = Replica(partition)
    found.is_gone = partition in retired_in(store)
    nothing: tuple[int, str | None] = (0, None)
    found.term, found.vote = _read_or_default(
        found, nothing, lambda: decode_hard_state(store.get(Family.META, hard_state_key(partition)), partition)
    )
    found.members = _read_or_default(found, None, lambda: read_membership(store, partition))
    found.is_rebuilding = _read_or_default(found, False, lambda: read_mark(store, partition) is not None)
    found.applied = read_applied(store, partition)
    found.base_index, found.last_term = _read_or_default(found, FIRST_POSITION, lambda: read_base(store, partition))
    found.last_index = found.base_index
    for one in read_log(store, partition):
        if isinstance(one, Missing):
            found.damage.append(str(one))
            continue
        if not found.entries or one.term != found.last_term:
            found.term_starts[one.index] = one.term
        found.entries += 1
        found.log_bytes += len(one.command)
        found.last_index, found.last_term = one.index, one.term
        if one.command[:1] == bytes((MEMBERSHIP,)):
            found.members = _read_or_default(found, found.members, partial(from_entry, one.command[1:], one.index))
    return found


def _read_or_default[Read](found: Replica, default: Read, read: Callable[[], Read]) -> Read:
    """Return `read()`. If the record is damaged, add the error to `found.damage` and return `default`."""
    try:
        return read()
    except (JournalCorrupt, UnreadableMark, DecodeError, ValueError) as error:
        found.damage.append(str(error))
        return default


def read_base(store: SalvageReader, partition: int) -> tuple[int, int]:
    """Return the index and term of the entry before the first retained one. Raises JournalCorrupt."""
    return decode_base(store.get(Family.META, base_key(partition)), partition)


def read_applied(store: SalvageReader, partition: int) -> keyspace.Applied:
    """Read the applied record. If it is missing, return index 0 and the generation of the rows that exist."""
    record = store.get(Family.META, keyspace.applied_key(partition))
    try:
        if record is not None:
            return keyspace.decode_applied(record)
    except (ValueError, struct.error) as error:
        store.report_damage(f"partition {partition}: {error}")
    # Skip the rows of child partitions, which can remain under a parent's prefix after the parent leaves the node.
    shared = stored_prefixes(store)
    start, end = keyspace.group_range(partition)
    foreign = [] if partition in shared else [prefix for prefix in shared.values() if start <= prefix < end]
    row = next((row for one in ranges_around(partition, foreign) for row in store.scan(Family.DATA, *one)), None)
    if row is None:
        unused = next(one for one in count(keyspace.FIRST_GENERATION) if keyspace.prefix(partition, one) not in foreign)
        return keyspace.decode_applied(None)._replace(generation=unused)
    store.report_damage(f"partition {partition}: the applied index record is missing")
    return keyspace.Applied(0, 0, int.from_bytes(row[0][4 : keyspace.PREFIX_BYTES], "big"))


def read_location(store: SalvageReader, partition: int) -> Location:
    prefix = keyspace.prefix(partition, read_applied(store, partition).generation)
    shared = stored_prefixes(store).get(partition)
    if shared is None:
        return Location(prefix, prefix)
    lineage = log_pb2.LineageRecord()
    with suppress(DecodeError):
        lineage = log_pb2.LineageRecord.FromString(store.get(Family.DATA, prefix + keyspace.LINEAGE) or b"")
    if not lineage.first_hash:
        store.report_damage(
            f"partition {partition}: its range cannot be read, so rows of other partitions may be included"
        )
    return Location(prefix, shared, lineage.first_hash, lineage.end)


def read_log(
    store: SalvageReader, partition: int, first: int = 0, last: int | None = None
) -> Iterator[Entry | Missing]:
    """Yield the entries from `first` to `last`, and a Missing for each range that is absent or unreadable."""
    try:
        first = max(first, read_base(store, partition)[0] + 1)
        expected = first
    except JournalCorrupt:
        # The start of the log is unknown, so treat the first entry that is found as the start.
        expected = 0
    end = log_range(partition)[1] if last is None else LOG_KEY.pack(partition, last + 1)
    reason = "not found in the store"
    for one in store.scan_with_gaps(Family.LOG, LOG_KEY.pack(partition, first), end):
        if isinstance(one, Gap):
            reason = one.reason
            if one.before is None:
                yield Missing(expected or first, None, reason)
            continue
        key, record = one
        index = LOG_KEY.unpack(key)[1]
        if 0 < expected < index:
            yield Missing(expected, index - 1, reason)
        expected = index + 1
        try:
            command, _, term = decode_log_entry(key, record)
            yield Entry(index, term, command)
        except JournalCorrupt as error:
            yield Missing(index, index, str(error))


def read_catalog(store: SalvageReader) -> catalog_pb2.Catalog | None:
    """Read this node's copy of the catalog. Returns None if the node has none or it is unreadable."""
    prefix = keyspace.prefix(CATALOG_PARTITION, read_applied(store, CATALOG_PARTITION).generation)
    start = prefix + keyspace.CATALOG
    records = dict(store.scan(Family.DATA, start, keyspace.after(start)))
    try:
        return catalog_pb2.Catalog.FromString(b"".join(records.values())) if start in records else None
    except DecodeError as error:
        store.report_damage(f"the catalog cannot be read: {error}")
        return None
