"""The parts of `trizone inspect` that need no cluster: its command line, log descriptions, and reading past damage."""

import base64
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from property_tests import examples

from cli.inspection.agreement import compare
from cli.inspection.entries import actions_of
from cli.inspection.group import move_folder_to_option
from cli.inspection.names import Names
from cli.inspection.reading import Gap, SalvageReader
from cli.inspection.transactions import read_transactions, transaction_document, transaction_line
from dynamo.keys import KeyAttribute, KeySchema
from node.encryption.keys import StoreKeys
from node.encryption.store import EncryptedStore
from node.storage import keyspace
from node.storage.errors import StoreDamaged
from node.storage.in_memory import MemoryStore
from replication.log.records import LOG_KEY, REGULAR, seal
from replication.ports import Family
from runtime.root_key import RootKey
from runtime.secret_files import MemorySecretFile
from wire import catalog_pb2, data_pb2, log_pb2

pytestmark = pytest.mark.unit

COMMANDS = {"nodes", "log"}
NO_NAMES = Names(catalog_pb2.Catalog())


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("nodes --json", "nodes --json"),
        ("log n1 3", "log n1 3"),
        ("log nodes 3", "log nodes 3"),
        ("DIR log n1 3", "log --data DIR n1 3"),
        ("--data DIR log n1 3", "log --data DIR n1 3"),
        ("DIR", "nodes --data DIR"),
        ("none", "none"),
        ("DIR fly", "DIR fly"),
        ("--help", "--help"),
        ("", ""),
    ],
)
def test_data_directory_may_precede_the_subcommand(typed: str, expected: str, tmp_path: Path) -> None:
    def split(line: str) -> list[str]:
        return [str(tmp_path) if argument == "DIR" else argument for argument in line.split()]

    assert move_folder_to_option(split(typed), COMMANDS) == split(expected)


class BadBlocks(MemoryStore):
    """A store with unreadable key ranges, like damaged RocksDB blocks. A scan that reaches one fails."""

    bad: tuple[tuple[bytes, bytes], ...] = ()

    def scan(self, family: Family, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        for key, value in super().scan(family, start, end):
            if any(first <= key <= last for first, last in self.bad):
                raise StoreDamaged("bad block")
            yield key, value


keys = st.lists(st.binary(min_size=1, max_size=6), min_size=1, max_size=30, unique=True)


def read(present: list[bytes], bad: list[tuple[bytes, bytes]]) -> tuple[list[bytes], list[Gap], list[bytes]]:
    """Return the keys that were read, the reported gaps, and the keys outside the bad ranges."""
    store = BadBlocks()
    for key in present:
        store.put(Family.DATA, key, b"")
    store.write_batch()
    store.bad = tuple((min(pair), max(pair)) for pair in bad)
    found = list(SalvageReader(store, (), lambda _: None).scan_with_gaps(Family.DATA, b"", b"\xff" * 8))
    gaps = [row for row in found if isinstance(row, Gap)]
    readable = [key for key in sorted(present) if not any(first <= key <= last for first, last in store.bad)]
    return [row[0] for row in found if not isinstance(row, Gap)], gaps, readable


@pytest.mark.parametrize("altered", range(4))
def test_corrupt_rows_are_skipped_when_reading_an_encrypted_store(altered: int) -> None:
    disk, root_key = MemoryStore(), RootKey(MemorySecretFile())
    root_key.create()
    store, prefix = EncryptedStore(disk, StoreKeys(MemorySecretFile(), root_key)), keyspace.prefix(1, 1)
    store.put(Family.DATA, prefix + keyspace.encryption_mark_key(2), bytes([keyspace.BYTES_KEYED_ROWS, 0]))
    start, end = (prefix + table_id.to_bytes(8, "big") for table_id in (2, 3))
    schema = KeySchema(KeyAttribute("pk", "S"), KeyAttribute("sk", "S"))
    present = sorted(start + schema.item_key_of_key({"pk": {"S": pk}, "sk": {"S": sk}}) for pk in "ab" for sk in "12")
    for key in present:
        store.put(Family.DATA, key, b"item")
    store.write_batch()
    key, value = list(disk.scan(Family.DATA, start, end))[altered]
    disk.put(Family.DATA, key, value[:-1])
    disk.write_batch()
    found = list(islice(SalvageReader(store, (), lambda _: None).scan_with_gaps(Family.DATA, start, end), 10))
    # Without a readable row before it, the search cannot find the rest of the item collection.
    gap_end = altered + 1 if altered % 2 else altered + 2
    assert [None if isinstance(row, Gap) else row[0] for row in found] == [*present[:altered], None, *present[gap_end:]]


ends = st.binary(max_size=3)


@settings(max_examples=examples(50))
@given(keys, st.tuples(ends, ends))
def test_salvage_reads_all_rows_before_and_after_a_bad_block(present: list[bytes], bad: tuple[bytes, bytes]) -> None:
    found, gaps, readable = read(present, [bad])
    assert found == readable
    assert len(gaps) == (len(readable) < len(present))


@settings(max_examples=examples(50))
@given(keys, st.lists(st.tuples(ends, ends), max_size=3), st.sampled_from([b"", b"p" * 100]))
def test_salvage_reports_every_skipped_row_as_part_of_an_unreadable_range(
    present: list[bytes], bad: list[tuple[bytes, bytes]], head: bytes
) -> None:
    present = [head + key for key in present]
    found, gaps, readable = read(present, [(head + first, head + last) for first, last in bad])
    assert sorted(set(found)) == found
    assert set(found) <= set(readable)
    for key in set(present) - set(found):
        assert any(gap.after <= key and (gap.before is None or key < gap.before) for gap in gaps)


def test_inspect_log_shows_each_row_of_a_multi_row_write() -> None:
    entry = log_pb2.LogEntry(hybrid_time=1)
    entry.mutations.add(table_id=7, rows=data_pb2.Rows(keys=[b"a", b"b"], items=[b"item", b""]))
    entry.mutations.add(table_id=7, key=b"c", item=b"item")
    _, actions = actions_of(b"\x00" + entry.SerializeToString(), 1, Names(catalog_pb2.Catalog()))
    assert [action.text for action in actions] == [
        "put table 7 61 (4 bytes)",
        "delete table 7 62",
        "put table 7 63 (4 bytes)",
    ]


TRANSACTION = bytes(range(16))


def texts_of(*mutations: log_pb2.Mutation) -> list[str]:
    entry = log_pb2.LogEntry(hybrid_time=1, mutations=mutations)
    return [action.text for action in actions_of(b"\x00" + entry.SerializeToString(), 1, NO_NAMES)[1]]


def vote_record(vote: data_pb2.Vote = data_pb2.VOTE_YES) -> log_pb2.TransactionVote:
    return log_pb2.TransactionVote(
        id=TRANSACTION,
        partitions=[1, 3],
        writes=[log_pb2.Mutation(table_id=7, key=b"a", item=b"item")],
        checks=[log_pb2.ItemKey(table_id=7, key=b"b")],
        answer=data_pb2.TransactionAnswer(vote=vote, time=1 << 16),
    )


def test_inspect_log_shows_transaction_votes_commits_and_cancellations() -> None:
    name = TRANSACTION.hex()
    assert texts_of(log_pb2.Mutation(vote=vote_record())) == [
        f"transaction {name} on partitions 1, 3: votes yes",
        "lock to put table 7 61 (4 bytes)",
        "lock table 7 62",
    ]
    assert texts_of(log_pb2.Mutation(vote=vote_record(data_pb2.VOTE_APPLIED)))[:2] == [
        f"transaction {name}: committed (single partition)",
        "put table 7 61 (4 bytes)",
    ]
    ends = [log_pb2.TransactionEnd(id=TRANSACTION, time=time) for time in (1000 << 16, 0)]
    assert texts_of(*(log_pb2.Mutation(end=end) for end in ends)) == [
        f"transaction {name}: committed at 1970-01-01T00:00:01.000Z, write and unlock",
        f"transaction {name}: cancelled, unlock",
    ]
    assert texts_of(log_pb2.Mutation(applied_everywhere=[TRANSACTION])) == [
        "forget 1 transaction that all partitions have applied"
    ]


def partition_store(applied_index: int, rows: dict[bytes, bytes]) -> MemoryStore:
    """A store with these rows in partition 1."""
    store, prefix = MemoryStore(), keyspace.prefix(1, 1)
    store.put(Family.META, keyspace.applied_key(1), keyspace.encode_applied(keyspace.Applied(applied_index, 1, 1)))
    for key, value in rows.items():
        store.put(Family.OUTBOX if key >= keyspace.OUTBOX_FAMILY_START else Family.DATA, prefix + key, value)
    return store


def salvaged(store: MemoryStore) -> SalvageReader:
    store.write_batch()
    return SalvageReader(store, (), lambda _: None)


def test_stored_transactions_are_listed_including_damaged_ones() -> None:
    rows = {
        keyspace.transaction_key(TRANSACTION): log_pb2.TransactionRow(vote=vote_record()).SerializeToString(),
        keyspace.transaction_key(b"\xff" * 16): b"\xff",
        keyspace.FORGOTTEN_TRANSACTIONS: bytes(8),
        keyspace.token_key(1, b"token"): b"not a transaction",
    }
    row, damaged = read_transactions(salvaged(partition_store(2, rows)), 1)
    assert isinstance(row, log_pb2.TransactionRow)
    assert transaction_line(row, NO_NAMES) == (
        f"{TRANSACTION.hex()}  1970-01-01T00:00:00.001Z  open       partitions 1, 3  locks table 7 61; table 7 62"
    )
    assert transaction_document(row, NO_NAMES)["locks"] == [{"table": "table 7", "key": key} for key in ("61", "62")]
    assert isinstance(damaged, str)
    assert damaged.startswith(f"transaction {'ff' * 16} cannot be read")


def test_replica_lagging_by_one_transaction_is_not_reported_as_diverged() -> None:
    """The writes are not in the end record but in the vote, which the lagging replica has."""
    vote = log_pb2.TransactionRow(vote=vote_record()).SerializeToString()
    end = log_pb2.LogEntry(mutations=[log_pb2.Mutation(end=log_pb2.TransactionEnd(id=TRANSACTION, time=5))])
    behind = partition_store(2, {keyspace.item_key(7, b"a"): b"old", keyspace.transaction_key(TRANSACTION): vote})
    ahead = partition_store(3, {keyspace.item_key(7, b"a"): b"item"})
    log_key = LOG_KEY.pack(1, 3)
    ahead.put(Family.LOG, log_key, seal(log_key, (1).to_bytes(8, "little") + b"\x00" + end.SerializeToString()))
    found = compare(salvaged(ahead), salvaged(behind), 1)
    assert (found.agrees, found.ahead, found.unknown) == (True, 1, [])


@pytest.mark.parametrize(
    ("version", "agrees"), [(keyspace.INDEXED_ROW_VERSION, True), (keyspace.STREAM_ROW_VERSION, False)]
)
def test_stream_record_not_yet_written_is_not_reported_as_replica_divergence(version: int, agrees: bool) -> None:
    stored = partition_store(2, {})
    stored.put(Family.HISTORY, keyspace.prefix(1, 1) + keyspace.stream_row_key(8, 5), bytes([version]) + b"changes")
    assert compare(salvaged(stored), salvaged(partition_store(2, {})), 1).agrees is agrees


def test_replica_that_lags_by_a_cross_region_write_is_not_reported_as_diverged() -> None:
    rows = {"keys": [b"a"], "items": [b"item"], "versions": [b"version"]}
    command = b"\x00" + log_pb2.LogEntry(mutations=[{"table_id": 7, "merge": {"rows": rows}}]).SerializeToString()
    ahead = partition_store(3, {keyspace.item_key(7, b"a"): b"item", keyspace.item_key(8, b"a"): b"version"})
    outbox = keyspace.prefix(1, 1) + keyspace.stream_shards_key(8)
    ahead.put(Family.HISTORY, outbox, data_pb2.StreamShards(table_id=7).SerializeToString())
    log_key = LOG_KEY.pack(1, 3)
    ahead.put(Family.LOG, log_key, seal(log_key, (1).to_bytes(8, "little") + command))
    found = compare(salvaged(ahead), salvaged(partition_store(2, {})), 1)
    assert (found.agrees, found.ahead) == (True, 2)
    assert [action.do for action in actions_of(command, 3, NO_NAMES)[1]] == ["merge", "put"]


def test_encryption_log_entries_are_described_without_secrets() -> None:
    hidden = catalog_pb2.Index(index_id=8, kind=catalog_pb2.INDEX_GLOBAL, hash_key=b"secret")
    key = catalog_pb2.KeyAttribute(name="pk", type=catalog_pb2.KEY_S)
    table = catalog_pb2.Table(table_id=7, name="Music", partition_key=key, indexes=[hidden])
    entry = log_pb2.LogEntry()
    entry.encrypt_tables.add(table_id=7, is_final=True)
    entry.catalog_commands.add().confirm_encryption.MergeFrom(
        catalog_pb2.ConfirmEncryption(root_key_id="ab", secret=b"secret")
    )
    entry.catalog_commands.add().change_table.MergeFrom(
        catalog_pb2.ChangeTable(table_id=7, add_indexes=[hidden], key=catalog_pb2.TableKey(data_key=b"secret"))
    )
    entry.begin_indexes.add(table_id=7, index=hidden)
    entry.backfill_steps.add(index_id=8)
    _, actions = actions_of(REGULAR + entry.SerializeToString(), 1, Names(catalog_pb2.Catalog(tables=[table])))
    assert [action.text for action in actions] == [
        "encrypt rows of Music (final)",
        "confirm encryption root_key_id=ab",
        "change table Music",
        "maintain index Music/(hidden index 8)",
        "backfill index Music/(hidden index 8): 0 rows",
    ]
    assert base64.b64encode(b"secret").decode() not in str(actions)
