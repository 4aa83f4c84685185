"""An encrypted store behaves like a plain one, before, during and after a rewrite, and stores no plaintext."""

import base64
import random

import pytest
from property_tests import examples

from dynamo.keys import KeyAttribute, KeySchema
from dynamo.queries.ranges import prefix_end
from node.encryption.keys import StoreKeys
from node.encryption.rows import RowCipher, is_encrypted
from node.encryption.store import EncryptedStore
from node.machine.entries import ENCRYPTION_ENTRY_VERSION, LOG_ENTRY_VERSION
from node.storage import keyspace
from node.storage.errors import StoreDamaged
from node.storage.in_memory import MemoryStore
from replication.log.records import LOG_KEY, REGULAR, SEALED_TERM
from replication.ports import Family
from runtime.root_key import RootKey, RootKeyUnavailable
from runtime.secret_files import MemorySecretFile
from wire import log_pb2

pytestmark = pytest.mark.unit

DATA = Family.DATA
PREFIX = keyspace.prefix(1, 1)
PLAIN, TABLE = 1, 2
LAYOUTS = {"S": keyspace.BYTES_KEYED_ROWS, "B": keyspace.BYTES_KEYED_ROWS, "N": keyspace.NUMBER_KEYED_ROWS}
PARTITION_KEYS = {
    "S": ["secret-a", "secret-b", "secret\x00\x01", "\x00", "secret-é"],
    "B": [base64.b64encode(raw_pairs).decode() for raw_pairs in (b"\x00\x00", b"\xff", b"secret\x00\xff", b"\x00\x01")],
    "N": ["0", "-1", "-100.01", "1", "0." + "0" * 129 + "1", "-9" + "0" * 125, "123456789.5"],
}


class Node:
    """A disk with its key files, and the store that a process has opened on it."""

    def __init__(self, seed=0):
        self.disk, self.keys_file = MemoryStore(), MemorySecretFile(name="keys")
        self.root_key = RootKey(MemorySecretFile(), random.Random(seed).randbytes)
        self.root_key.create()
        self.open()

    def open(self):
        self.store = EncryptedStore(self.disk, StoreKeys(self.keys_file, self.root_key))

    def crash(self):
        self.disk = self.disk.crash(self.disk.unsynced_batches)
        self.open()

    def mark_encrypted(self, kind="S", prefix=PREFIX):
        self.store.put(DATA, prefix + keyspace.encryption_mark_key(0), bytes([keyspace.OPAQUE_ROWS, 0]))
        self.store.put(DATA, prefix + keyspace.encryption_mark_key(TABLE), bytes([LAYOUTS[kind], 0]))

    def rewrite_step(self):
        self.store.request_step(lambda: None)
        self.store.write_batch()

    def finish_rewrite(self):
        while self.store.to_rewrite:
            self.rewrite_step()

    def raw_pairs(self):
        return [pair for family in Family for pair in self.disk.scan(family, b"", b"\xff")]

    def disk_contains(self, text):
        return any(text in key or text in value for key, value in self.raw_pairs())


def collection(kind, value, table=TABLE, prefix=PREFIX):
    return prefix + keyspace.item_key(table, KeySchema(KeyAttribute("p", kind)).item_key_of_key({"p": {kind: value}}))


def log_record(version, text):
    entry = log_pb2.LogEntry(version=version, hybrid_time=1, mutations=[log_pb2.Mutation(item=text)])
    return SEALED_TERM.pack(2, 0, 1) + REGULAR + entry.SerializeToString()


@pytest.mark.parametrize("kind", ["S", *(pytest.param(kind, marks=pytest.mark.slow) for kind in "BN")])
@pytest.mark.parametrize("seed", range(examples(3)))
def test_reads_match_an_unencrypted_store_while_rows_are_being_reencrypted(kind, seed):
    rng, node, model = random.Random(seed), Node(seed), MemoryStore()
    collections = [collection(kind, value, table) for value in PARTITION_KEYS[kind] for table in (PLAIN, TABLE)]

    def random_key():
        return rng.choice(collections) + bytes(rng.choices(b"\x00\x01\x02abc\xfe\xff", k=rng.randrange(4)))

    def random_bound():
        key = random_key()
        return rng.choice([key, key + b"\x00", prefix_end(key), key[:32], key[:16], prefix_end(key[:32]), key[:8]])

    def write(count):
        for _ in range(count):
            key, value = random_key(), b"\x00value" * rng.choice((0, 1, 3000))
            for store in (node.store, model):
                store.put(DATA, key, value) if key[-1] != ord("c") else store.delete(DATA, key[:-1] + b"a")

    def rows(pairs):
        return [pair for pair in pairs if not keyspace.is_encryption_mark(pair[0])]

    write(600)
    views, mixed_rounds = [], 0
    for round_number in range(40):
        node.store.write_batch()
        if round_number == 1:
            node.mark_encrypted(kind)
        if round_number == 25:
            node.finish_rewrite()
            node.store.keys.add(node.root_key.add_version())
            node.store.use_keys()
            node.store.rewrite_all()
        write(10)
        node.rewrite_step()
        model.write_batch()
        mixed_rounds += any(len(name) > 1 and position for name, position in node.store.to_rewrite.items())
        if rng.random() < 0.15:
            node.crash()
        views.append((node.store.freeze(DATA), model.freeze(DATA)))
        for _ in range(10):
            key, (start, end) = random_key(), sorted((random_bound(), random_bound()))
            view, expected = rng.choice(views)
            assert node.store.get(DATA, key) == model.get(DATA, key)
            assert rows(node.store.scan(DATA, start, end)) == list(model.scan(DATA, start, end))
            assert rows(node.store.scan_back(DATA, start, end)) == list(model.scan_back(DATA, start, end))
            assert rows(view(start, end)) == list(expected(start, end))
    assert mixed_rounds >= 3
    node.finish_rewrite()
    node.store.keys.retire_old()
    node.crash()
    assert rows(node.store.scan(DATA, b"", b"\xff")) == list(model.scan(DATA, b"", b"\xff"))
    start, end = keyspace.table_range(TABLE)
    stored = list(node.disk.scan(DATA, PREFIX + start, PREFIX + end))
    assert all(is_encrypted(value) and key[32:34] == b"\x00\x00" and len(key) <= 37 for key, value in stored)


def test_store_without_encrypted_tables_writes_plain_data_and_needs_no_root_key():
    node = Node()
    node.root_key.file.text = None
    pairs = [(LOG_KEY.pack(1, 2), log_record(LOG_ENTRY_VERSION, b"text")), (collection("S", "key"), b"\x00text")]
    for family, (key, value) in zip((Family.LOG, DATA), pairs, strict=True):
        node.store.put(family, key, value)
    node.store.write_batch()
    assert node.raw_pairs() == pairs
    assert node.keys_file.text is None


def test_new_log_entries_are_encrypted_at_once_and_older_ones_are_rewritten():
    node = Node()
    records = [(LOG_ENTRY_VERSION, b"before"), (ENCRYPTION_ENTRY_VERSION, b"secret"), (LOG_ENTRY_VERSION, b"secret")]
    pairs = [(LOG_KEY.pack(1, index), log_record(*record)) for index, record in enumerate(records)]
    for key, value in pairs:
        node.store.put(Family.LOG, key, value)
    node.store.write_batch()
    assert (node.disk_contains(b"before"), node.disk_contains(b"secret")) == (True, False)
    node.crash()
    node.finish_rewrite()
    assert not node.disk_contains(b"before")
    assert list(node.store.scan(Family.LOG, b"", b"\xff")) == pairs


def test_rows_from_a_snapshot_are_encrypted_even_if_they_replace_plaintext_rows():
    node = Node()
    node.store.put(DATA, collection("S", "left over"), b"\x00")
    node.store.write_batch()
    node.store.delete_range(DATA, *keyspace.generation_range(1, 1))
    node.mark_encrypted()
    node.store.put(DATA, collection("S", "secret"), b"\x00secret")
    node.store.write_batch()
    assert not node.disk_contains(b"secret")
    assert node.store.get(DATA, collection("S", "secret")) == b"\x00secret"


def test_encryption_setting_of_a_table_is_deleted_with_the_replica_data():
    node, key = Node(), collection("S", "key")
    node.mark_encrypted()
    node.store.put(DATA, key, b"\x00old")
    node.store.write_batch()
    node.store.delete_range(DATA, *keyspace.generation_range(1, 1))
    node.store.put(DATA, key, b"\x00new")
    assert node.store.get(DATA, key) == b"\x00old"
    node.store.write_batch()
    node.crash()
    assert node.store.get(DATA, key) == node.disk.get(DATA, key) == b"\x00new"


@pytest.mark.parametrize("family", [DATA, Family.LOG, Family.OUTBOX, Family.HISTORY])
def test_tampering_with_an_encrypted_value_is_reported_as_corruption(family):
    node, key, other = Node(), collection("S", "key"), collection("S", "other")
    node.mark_encrypted()
    node.store.put(family, key, b"\x00value")
    node.store.put(family, other, b"\x00value")
    node.rewrite_step()
    node.finish_rewrite()
    pairs = dict(node.disk.scan(family, key[:16], b"\xff"))
    stored_key = next(raw_key for raw_key in pairs if raw_key[:32] == key[:32])
    stored = pairs.pop(stored_key)
    flipped = [stored[:at] + bytes([stored[at] ^ 1]) + stored[at + 1 :] for at in range(len(stored))]
    reported = []
    node.store.on_damage = reported.append
    altered = [*flipped, stored[:-1], b"", b"\x00plaintext", *pairs.values()]
    for value in altered:
        node.disk.put(family, stored_key, value)
        node.disk.write_batch()
        with pytest.raises(StoreDamaged):
            node.store.get(family, key)
        with pytest.raises(StoreDamaged):
            list(node.store.scan(family, b"", b"\xff"))
    assert len(reported) == 2 * len(altered)


def test_cache_of_decrypted_values_stays_bounded_and_does_not_hide_tampering():
    node, start = Node(), collection("S", "key")
    node.store = EncryptedStore(node.disk, node.store.keys, cache_bytes=5000)
    node.mark_encrypted()
    for number in range(55):
        node.store.put(DATA, start + bytes([number]), b"\x00value")
    node.store.write_batch()
    assert len(list(node.store.scan(DATA, start, prefix_end(start)))) == 55
    assert 0 < node.store.cache.size_bytes <= 5000
    *_, (other_key, _), (_, cached) = node.disk.scan(DATA, start[:32], prefix_end(start[:32]))
    node.disk.put(DATA, other_key, cached)
    node.disk.write_batch()
    with pytest.raises(StoreDamaged):
        list(node.store.scan(DATA, start + bytes([53]), prefix_end(start)))


def test_nonces_do_not_repeat_after_a_crash_that_loses_writes():
    node, nonces = Node(), []
    node.mark_encrypted()
    node.store.write_batch()
    node.disk.sync()
    for _ in range(3):
        for number in range(20):
            node.store.put(Family.OUTBOX, PREFIX + bytes([number]), b"")
        node.store.write_batch()
        nonces += [value[2:14] for _, value in node.disk.scan(Family.OUTBOX, b"", b"\xff")]
        node.disk = node.disk.crash()
        node.open()
    assert len(set(nonces)) == 60


def test_nonce_counter_does_not_wrap_around_when_its_low_bytes_overflow():
    cipher = RowCipher(lambda count: bytes(count - 3) + b"\xff\xff\xfe")
    cipher.use_keys({1: bytes(32)})
    assert [int.from_bytes(cipher.encrypt(b"", b"")[2:14]) for _ in range(3)] == [0xFFFFFF, 0x1000000, 0x1000001]


@pytest.mark.parametrize(
    ("text", "message"),
    [(None, "does not exist"), (base64.b64encode(bytes(32)).decode(), "is not the one"), ("short", "line 1")],
)
def test_missing_or_wrong_root_key_is_not_reported_as_data_corruption(text, message):
    node = Node()
    node.mark_encrypted()
    node.root_key = RootKey(MemorySecretFile(text, "other.key"))
    with pytest.raises(RootKeyUnavailable, match=f"{message}.*it was memory"):
        node.open()


def test_key_file_from_before_a_rotation_is_reported_as_outdated_rather_than_corrupt():
    node = Node()
    node.mark_encrypted()
    outdated = node.keys_file.text
    node.store.keys.add(node.root_key.add_version())
    node.store.use_keys()
    node.store.rewrite_all()
    node.finish_rewrite()
    node.keys_file.text = outdated
    with pytest.raises(RootKeyUnavailable, match="missing or outdated"):
        node.open()


def test_node_refuses_to_enable_encryption_without_the_cluster_root_key():
    node = Node()
    node.store.keys.confirmed_version = "0123456789abcdef"
    with pytest.raises(RootKeyUnavailable, match="lacks version 0123456789abcdef"):
        node.mark_encrypted()
    assert node.keys_file.text is None


def test_store_fails_to_open_if_its_encryption_key_file_is_missing_or_altered():
    node = Node()
    node.mark_encrypted()
    node.store.write_batch()
    text, node.keys_file.text = node.keys_file.text, None
    with pytest.raises(RootKeyUnavailable, match="its key file keys is missing"):
        node.open()
    node.keys_file.text = text[:-20] + ("B" if text[-20] == "A" else "A") + text[-19:]
    with pytest.raises(StoreDamaged, match="was altered"):
        node.open()
