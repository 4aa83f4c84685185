"""Partitions that share their stored rows behave like separate ones, through splits, drops, snapshots and restarts."""

import random

import pytest
from node_support import stage_snapshot
from property_tests import examples

from dynamo.keys import KeyAttribute, KeySchema
from node.encryption.keys import StoreKeys
from node.encryption.store import EncryptedStore
from node.machine.entries import ENCRYPTION_ENTRY_VERSION, SPLIT_ENTRY_VERSION, TRANSACTION_ENTRY_VERSION
from node.machine.state import PartitionState
from node.machine.transactions import BUCKET_MS
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from node.storage.shared_prefixes import SharedPrefixes
from replication.log.marks import mark_rebuilding, read_mark
from replication.ports import Family
from runtime.clock import ManualClock
from runtime.hybrid_clock import HybridClock
from runtime.root_key import RootKey
from runtime.secret_files import MemorySecretFile
from wire import catalog_pb2, data_pb2, log_pb2

pytestmark = pytest.mark.unit

KEYS = sorted(KeySchema(KeyAttribute("p", "S")).item_key_of_key({"p": {"S": f"key{number}"}}) for number in range(24))
TABLES = (1, 2, 3, 4)


class Node:
    """All partitions of a ring on one encrypted store. Also the `births` hook that opens a split's child."""

    def __init__(self, *, shares_rows):
        self.shares_rows = shares_rows
        self.disk, self.keys_file = MemoryStore(), MemorySecretFile(name="keys")
        self.root_key = RootKey(MemorySecretFile(), random.Random(0).randbytes)
        self.root_key.create()
        self.states = {1: None}
        self.restart()

    def restart(self):
        self.store = EncryptedStore(self.disk, StoreKeys(self.keys_file, self.root_key))
        self.shared = SharedPrefixes(self.store)
        for partition in self.states:
            self.open(partition)
        self.end_turn()

    def open(self, partition):
        state = self.states[partition] = PartitionState(self.store, partition, HybridClock(ManualClock()), self.shared)
        state.births, state.sharing_batch = self, lambda: list(self.states.values())

    def begin(self, _parent, _split):
        return True

    def finish(self, _parent, split):
        self.open(split.child)

    def catch_up(self, _parent, _split, _snapshot_index):
        return False

    def end_turn(self):
        for state in self.states.values():
            state.flush()
        self.store.request_step(lambda: None)
        self.store.write_batch()
        for state in self.states.values():
            state.batch_written()

    def apply(self, partition, entry):
        state = self.states[partition]
        state.apply(state.applied_index + 1, entry.SerializeToString())
        self.end_turn()
        if entry.HasField("split") and not self.shares_rows:
            self.reinstall(partition)
            self.reinstall(entry.split.child)

    def reinstall(self, partition, *, deletes_first=False):
        state = self.states[partition]
        pairs, index = list(state.snapshot()), state.applied_index
        if deletes_first:
            self.states.pop(partition).delete()
            self.end_turn()
            self.open(partition)
        installer = self.states[partition].begin_install()
        for key, value in pairs:
            installer.put(key, value)
        installer.commit(index)
        self.end_turn()

    def snapshots(self):
        return {partition: list(state.snapshot()) for partition, state in self.states.items()}

    def stored_rows(self):
        pairs = [pair for family in (Family.DATA, Family.OUTBOX) for pair in self.disk.scan(family, b"", b"\xff")]
        return len(pairs)


def next_entry(rng, partition, keys, end, child):
    """An entry for a partition that owns `keys`."""
    entry, key, table_id = log_pb2.LogEntry(version=TRANSACTION_ENTRY_VERSION), rng.choice(keys), rng.choice(TABLES)
    action = rng.choices(["put", "delete", "token", "drop", "encrypt", "split"], [30, 5, 10, 1, 2, 4])[0]
    if action == "split" and key != keys[0]:
        entry.version = SPLIT_ENTRY_VERSION
        entry.split.CopyFrom(log_pb2.Split(child=child, first_hash=key[:16], end=end, parent_first_hash=keys[0][:16]))
    elif action == "token":
        vote = entry.mutations.add().vote
        vote.id, vote.token.key, vote.answer.vote = bytes(8) + rng.randbytes(8), key, data_pb2.VOTE_APPLIED
        vote.partitions.append(partition)
    elif action == "drop":
        entry.drop_tables.add(table_id=table_id)
    elif action == "encrypt":
        entry.version = ENCRYPTION_ENTRY_VERSION
        entry.encrypt_tables.add(table_id=table_id, partition_key_type=catalog_pb2.KEY_S)
    else:
        entry.mutations.add(table_id=table_id, key=key, item=b"secret%d" % rng.randrange(99), deleted=action != "put")
    return entry


@pytest.mark.parametrize("seed", range(examples(8)))
def test_partitions_that_share_storage_after_a_split_behave_like_separate_ones(seed):
    rng, node, separate = random.Random(seed), Node(shares_rows=True), Node(shares_rows=False)
    owners, items = dict.fromkeys(KEYS, 1), {}
    for step in range(150):
        partition = owners[rng.choice(KEYS)]
        keys = [key for key in KEYS if owners[key] == partition]
        entry = next_entry(rng, partition, keys, node.states[partition].lineage.end, len(node.states) + 1)
        entry.hybrid_time = (step + 1) * BUCKET_MS // 20 << 16
        for replica in (node, separate):
            replica.apply(partition, entry)
        if entry.HasField("split"):
            owners.update({key: entry.split.child for key in keys if key >= entry.split.first_hash})
        for mutation in entry.mutations:
            items[mutation.table_id, mutation.key] = None if mutation.deleted else mutation.item
        if rng.random() < 0.06:
            node.reinstall(rng.choice(list(node.states)), deletes_first=rng.random() < 0.5)
        if rng.random() < 0.05:
            node.restart()
        if step % 10 == 9:
            snapshots = node.snapshots()
            assert snapshots == separate.snapshots()
            # The first pair of a snapshot is not stored.
            assert node.stored_rows() == sum(len(pairs) - 1 for pairs in snapshots.values())
    assert len(node.states) > 1
    for partition, state in node.states.items():
        for table_id in set(TABLES) - state.dropped_tables:
            own = [(key, items.get((table_id, key))) for key in KEYS if owners[key] == partition]
            assert list(state.rows_after(table_id, b"")) == [pair for pair in own if pair[1]]
    for partition in list(node.states):
        node.states.pop(partition).delete()
        node.end_turn()
    assert node.stored_rows() == 0


def test_encrypting_a_table_after_a_split_leaves_no_plaintext_on_disk():
    node = Node(shares_rows=True)
    split = log_pb2.Split(child=2, first_hash=KEYS[9][:16], parent_first_hash=bytes(16))
    node.apply(1, log_pb2.LogEntry(version=SPLIT_ENTRY_VERSION, split=split))
    entry = log_pb2.LogEntry(version=ENCRYPTION_ENTRY_VERSION)
    entry.encrypt_tables.add(table_id=1, partition_key_type=catalog_pb2.KEY_S)
    entry.mutations.add(table_id=1, key=KEYS[9], item=b"secret")
    node.apply(2, entry)
    assert node.states[2].get(keyspace.item_key(1, KEYS[9])) == b"secret"
    assert not any(b"secret" in value or b"key" in key for key, value in node.disk.scan(Family.DATA, b"", b"\xff"))
    rows = keyspace.prefix(1, 1) + keyspace.item_key(1, b"")
    for partition, is_left in ((2, True), (1, False)):
        node.apply(partition, log_pb2.LogEntry(version=TRANSACTION_ENTRY_VERSION, drop_tables=[{"table_id": 1}]))
        assert (rows in node.store.areas) is is_left


def test_installing_a_parent_snapshot_marks_the_child_partition_for_rebuild():
    source, behind = Node(shares_rows=True), Node(shares_rows=True)
    split = log_pb2.Split(child=2, first_hash=KEYS[12][:16], parent_first_hash=bytes(16))
    source.apply(1, log_pb2.LogEntry(version=SPLIT_ENTRY_VERSION, split=split))

    def inherit_mark(_parent, split, _snapshot_index):
        mark_rebuilding(behind.store, [split.child], 7)
        return False

    behind.catch_up = inherit_mark
    stage_snapshot(source.states[1], behind.states[1]).commit(source.states[1].applied_index)
    assert read_mark(behind.store, 2) == 7


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_a_crash_never_keeps_the_splits_that_a_snapshot_adds_without_the_snapshot(is_encrypted):
    """Those splits are not in the replica's log, so its old state would differ from the others' at the same index."""
    source, behind = Node(shares_rows=True), Node(shares_rows=True)
    rows = log_pb2.LogEntry(version=ENCRYPTION_ENTRY_VERSION if is_encrypted else TRANSACTION_ENTRY_VERSION)
    if is_encrypted:
        rows.encrypt_tables.add(table_id=1, partition_key_type=catalog_pb2.KEY_S)
    rows.mutations.extend(log_pb2.Mutation(table_id=1, key=key, item=b"note") for key in KEYS)
    for node in (source, behind):
        node.apply(1, rows)
    for child, first, end in ((2, KEYS[16][:16], b""), (3, KEYS[8][:16], KEYS[16][:16])):
        split = log_pb2.Split(child=child, first_hash=first, end=end, parent_first_hash=bytes(16))
        source.apply(1, log_pb2.LogEntry(version=SPLIT_ENTRY_VERSION, split=split))
    behind.disk.sync()
    behind.catch_up = lambda *_: True

    installer = stage_snapshot(source.states[1], behind.states[1])
    installer.commit(source.states[1].applied_index)
    installer.finish()

    assert behind.snapshots() == source.snapshots()
    disk, outcomes = behind.disk, set()
    for batches_kept in range(10):
        behind.disk = disk.crash(batches_kept)
        stored = [one for one in (1, 2, 3) if behind.disk.get(Family.META, keyspace.applied_key(one))]
        behind.states = dict.fromkeys(stored)
        behind.restart()
        counts = tuple(len(list(state.rows_after(1, b""))) for state in behind.states.values())
        outcomes.add((behind.states[1].applied_index, counts))
    assert outcomes == {(2, (24,)), (4, (8, 8, 8))}
