"""Compares the stored replicas of a partition for `trizone inspect compare`.

Invariant: two replicas at the same applied index must have the same values under the same logical keys. If one is
behind, the comparison excludes the rows that its unapplied entries write.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress

from google.protobuf.message import DecodeError

from cli.inspection.reading import Gap, SalvageReader
from cli.inspection.replicas import Entry, Location, read_applied, read_location, read_log
from cli.inspection.transactions import read_transactions
from local.clients.replica_comparison import DIFFERENCES_MAX, Comparison, Difference, PartitionComparison
from node.storage import keyspace
from node.storage.shared_rows import tables_section, tokens_section
from replication.log.records import REGULAR
from replication.ports import Family
from wire import data_pb2, log_pb2


class _UnappliedWrites:
    """The rows and whole tables that are changed by the log entries that a replica has not applied yet."""

    def __init__(self, tables_of_streams: Mapping[bytes, bytes]) -> None:
        self._tables_of_streams = tables_of_streams
        self.keys: set[bytes] = set()
        self.dropped: set[bytes] = set()
        # If the entries include a split, the first hash that moves to the child. Otherwise empty.
        self._moved_from = b""
        # The keys that each transaction writes if it commits. Its end record does not repeat them.
        self._votes: dict[bytes, set[bytes]] = {}

    def vote(self, vote: log_pb2.TransactionVote) -> None:
        """Record the writes of a vote, because a later entry may commit its transaction."""
        self._votes[vote.id] = {keyspace.item_key(write.table_id, write.key) for write in vote.writes}

    def add(self, entry: log_pb2.LogEntry) -> None:
        for mutation in entry.mutations:
            keys = mutation.rows.keys or mutation.merge.rows.keys or (mutation.key,)
            self.keys.update(keyspace.item_key(mutation.table_id, key) for key in keys)
            self.keys.update(keyspace.item_key(write.index_id, write.key) for write in mutation.local_writes)
            if mutation.HasField("vote"):
                self._add_vote(mutation.vote)
            if mutation.HasField("end"):
                self.keys |= self._votes.get(mutation.end.id, set())
                for effects in mutation.end.effects:
                    self.keys.update(keyspace.item_key(write.index_id, write.key) for write in effects.local_writes)
        if entry.HasField("split"):
            self._moved_from = min(entry.split.first_hash, self._moved_from or entry.split.first_hash)
        for feed in entry.feeds:
            self.keys.update(keyspace.item_key(change.index_id, change.key) for change in feed.index_changes)
        self.dropped.update(keyspace.item_key(drop.table_id, b"") for drop in entry.drop_tables)
        commands = entry.stream_commands
        self.dropped.update(keyspace.item_key(one.stream_id, b"") for one in commands if one.drop or one.horizon)

    def _add_vote(self, vote: log_pb2.TransactionVote) -> None:
        self.vote(vote)
        if vote.answer.vote == data_pb2.VOTE_APPLIED:
            self.keys |= self._votes[vote.id]
            for write in vote.writes:
                self.keys.update(keyspace.item_key(row.index_id, row.key) for row in write.local_writes)

    def may_differ(self, key: bytes) -> bool:
        """Whether the entries may change this row. The state machine's own records can change with any entry."""
        table = key[: len(keyspace.OWN_RECORDS)]
        # Rows under a stream's id are item versions, which change whenever their item does.
        item_key = self._tables_of_streams.get(table, table) + key[len(table) :]
        has_moved = b"" < self._moved_from <= key[len(table) :]
        return table == keyspace.OWN_RECORDS or table in self.dropped or item_key in self.keys or has_moved


def compare_stores(stores: Mapping[str, SalvageReader], partition: int) -> PartitionComparison:
    """Compare the replicas with one that has the highest applied index, preferably one in the majority."""
    applied = {node: read_applied(store, partition).applied_index for node, store in stores.items()}
    newest, results = max(applied.values(), default=0), []
    for reference in (node for node in stores if applied[node] == newest):
        others = [node for node in stores if node != reference]
        replicas = {node: compare(stores[reference], stores[node], partition, reference) for node in others}
        results.append(PartitionComparison(partition, replicas, reference=reference, applied_index=newest))
        agreeing = [found for found in replicas.values() if found.agrees]
        if 2 * (1 + len(agreeing)) > len(stores):
            # A replica that is behind may have skipped the very rows that differ, so it cannot outvote another.
            has_majority = 2 * (1 + sum(found.applied_index == newest for found in agreeing)) > len(stores)
            for found in replicas.values():
                found.is_outvoted = has_majority and bool(found.differences or found.entries)
            return results[-1]
    return results[0] if results else PartitionComparison(partition, {})


def compare(reference: SalvageReader, other: SalvageReader, partition: int, reference_node: str = "") -> Comparison:
    """Compare `other` with `reference`, whose applied index must be at least as high."""
    newest = read_applied(reference, partition).applied_index
    applied = read_applied(other, partition).applied_index
    found = Comparison(applied)
    if reference.findings or other.findings:
        # In a damaged store, neither missing rows nor the applied index can be trusted.
        found.unknown.append("data lost to the store damage reported above")
    found.entries = _different_entries(reference, other, partition, applied)
    written: _UnappliedWrites | None = None
    if applied < newest:
        written = _written_between(reference, other, partition, applied, newest)
        if written is None:
            found.unknown.append(
                f"the replica is behind, and log entries {applied + 1} to {newest}, which it has not applied,"
                " are missing or damaged"
            )
            return found
    # HISTORY and OUTBOX can change with every entry, so compare them only at equal applied indexes.
    for family in (Family.DATA, Family.HISTORY, Family.OUTBOX) if written is None else (Family.DATA,):
        rows = _rows(reference, partition, family, found)
        _compare_rows(rows, _rows(other, partition, family, found), written, found, reference_node)
        if len(found.differences) >= DIFFERENCES_MAX:
            found.unknown.append(f"the comparison stopped after {DIFFERENCES_MAX} differences")
            break
    return found


def _different_entries(reference: SalvageReader, other: SalvageReader, partition: int, applied: int) -> list[int]:
    """Return the indexes of applied entries that differ. Applied entries are committed, so they must be equal."""
    known = {one.index: (one.term, hash(one.command)) for one in _entries(reference, partition, applied)}
    return [
        one.index
        for one in _entries(other, partition, applied)
        if one.index in known and known[one.index] != (one.term, hash(one.command))
    ]


def _entries(store: SalvageReader, partition: int, last: int) -> Iterable[Entry]:
    return (one for one in read_log(store, partition, 0, last) if isinstance(one, Entry))


def _written_between(
    store: SalvageReader, other: SalvageReader, partition: int, applied: int, newest: int
) -> _UnappliedWrites | None:
    """Collect the writes of the entries that `store` has applied and `other` has not. None if any is unreadable."""
    written = _UnappliedWrites(dict(_tables_of_streams(store, partition)))
    for row in read_transactions(other, partition):
        if not isinstance(row, str):
            written.vote(row.vote)
    expected = applied + 1
    for one in read_log(store, partition, expected, newest):
        if not isinstance(one, Entry) or one.index != expected:
            return None
        expected += 1
        if one.command[:1] == REGULAR:
            try:
                written.add(log_pb2.LogEntry.FromString(one.command[1:]))
            except DecodeError:
                return None
    return written if expected == newest + 1 else None


def _tables_of_streams(store: SalvageReader, partition: int) -> Iterator[tuple[bytes, bytes]]:
    """Yield the key prefix of each stream together with the key prefix of its table."""
    prefix = keyspace.prefix(partition, read_applied(store, partition).generation)
    start, end = prefix + keyspace.stream_row_key(0, 0), prefix + keyspace.stream_row_key(1, 0)
    for one in store.scan_with_gaps(Family.HISTORY, start, end):
        if not isinstance(one, Gap):
            with suppress(DecodeError):
                table_id = data_pb2.StreamShards.FromString(one[1]).table_id
                yield keyspace.item_key(keyspace.last_number(one[0]), b""), keyspace.item_key(table_id, b"")


def _rows(store: SalvageReader, partition: int, family: Family, found: Comparison) -> Iterator[tuple[bytes, bytes]]:
    """Yield a replica's rows under their logical keys, and record unreadable ranges in `found`."""
    for one in _stored_rows(store, read_location(store, partition), family):
        if isinstance(one, Gap):
            before = None if one.before is None else one.before[keyspace.PREFIX_BYTES :]
            found.damaged.append((one.after[keyspace.PREFIX_BYTES :], before))
            found.unknown.append(f"some rows are damaged: {one.reason}")
        elif family is Family.DATA and keyspace.is_encryption_mark(one[0]):
            yield one[0][keyspace.PREFIX_BYTES :], one[1][: keyspace.MARK_BYTES]
        elif not (family is Family.HISTORY and keyspace.may_be_deferred(one[1])):
            yield one[0][keyspace.PREFIX_BYTES :], one[1]


def _stored_rows(store: SalvageReader, location: Location, family: Family) -> Iterator[tuple[bytes, bytes] | Gap]:
    """Yield a replica's key-value pairs in one column family, in the order of their logical keys."""
    prefix, end = location.prefix, keyspace.after(location.prefix)
    if family is Family.HISTORY or (location.rows_prefix == prefix and not location.first_hash):
        yield from store.scan_with_gaps(family, prefix, end)
        return
    section_of = tables_section if family is Family.DATA else tokens_section
    own, shared = section_of(prefix), section_of(location.rows_prefix)
    if family is Family.DATA:
        yield from store.scan_with_gaps(family, prefix, own.start)
    for one in store.scan_with_gaps(family, shared.start, shared.end):
        if isinstance(one, Gap) or location.has(one[0][shared.head_bytes :]):
            yield one
    if family is Family.OUTBOX:
        yield from store.scan_with_gaps(family, own.end, end)


def _compare_rows(
    rows: Iterator[tuple[bytes, bytes]],
    other_rows: Iterator[tuple[bytes, bytes]],
    written: _UnappliedWrites | None,
    found: Comparison,
    reference_node: str,
) -> None:
    for key, value, other_value in _merged(rows, other_rows):
        if written is not None and written.may_differ(key):
            found.ahead += 1
            continue
        if any(after < key and (before is None or key < before) for after, before in found.damaged):
            continue
        found.rows += 1
        if value != other_value:
            sizes = [None if stored is None else len(stored) for stored in (value, other_value)]
            found.differences.append(Difference(key, reference_node, *sizes))
            if len(found.differences) >= DIFFERENCES_MAX:
                return


def _merged(
    left: Iterator[tuple[bytes, bytes]], right: Iterator[tuple[bytes, bytes]]
) -> Iterator[tuple[bytes, bytes | None, bytes | None]]:
    """Join two sorted sequences of rows by key. A value is None if that side lacks the key."""
    one, other = next(left, None), next(right, None)
    while one is not None or other is not None:
        if other is None or (one is not None and one[0] < other[0]):
            assert one is not None
            yield one[0], one[1], None
            one = next(left, None)
        elif one is None or other[0] < one[0]:
            yield other[0], None, other[1]
            other = next(right, None)
        else:
            yield one[0], one[1], other[1]
            one, other = next(left, None), next(right, None)
