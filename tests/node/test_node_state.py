"""The state of one replica: applying entries, fencing dropped tables, and installing snapshots atomically."""

import pytest
from node_support import end_turn, stage_snapshot

from node.machine.entries import LOG_ENTRY_VERSION, UnreadableEntry
from node.machine.generation import STATE_FAMILIES
from node.machine.state import PartitionState
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from replication.ports import Family
from runtime.clock import ManualClock
from runtime.hybrid_clock import HybridClock
from wire import log_pb2

pytestmark = pytest.mark.unit

GROUP = 4


def open_state(store: MemoryStore, group_id: int = GROUP) -> PartitionState:
    return PartitionState(store, group_id, HybridClock(ManualClock()))


def entry(hybrid_time: int, *mutations: tuple[int, bytes, bytes | None], drop: int = 0) -> bytes:
    message = log_pb2.LogEntry(version=LOG_ENTRY_VERSION, hybrid_time=hybrid_time)
    for table_id, key, item in mutations:
        message.mutations.add(table_id=table_id, key=key, item=item or b"", deleted=item is None)
    if drop:
        message.drop_tables.add(table_id=drop)
    return message.SerializeToString()


def applied(store: MemoryStore, *payloads: bytes) -> PartitionState:
    """A state that applied `payloads` from index 2 on."""
    state = open_state(store)
    for index, payload in enumerate(payloads, start=2):
        state.apply(index, payload)
    end_turn(state, store)
    return state


def item(state: PartitionState, table_id: int, key: bytes) -> bytes | None:
    return state.get(keyspace.item_key(table_id, key))


def contents(state: PartitionState) -> dict[bytes, bytes]:
    return dict(state.snapshot())


def test_new_replica_starts_empty_at_applied_index_one() -> None:
    state = open_state(MemoryStore())
    assert (state.applied_index, contents(state)) == (1, {b"": bytes(8)})


def test_applying_log_entries_creates_replaces_and_deletes_items() -> None:
    store = MemoryStore()
    state = applied(store, entry(10, (1, b"a", b"1"), (1, b"b", b"1")), entry(11, (1, b"a", b"2"), (1, b"b", None)))
    assert (item(state, 1, b"a"), item(state, 1, b"b"), state.applied_index) == (b"2", None, 3)


def test_deleting_an_absent_item_is_harmless() -> None:
    state = applied(MemoryStore(), entry(10, (1, b"a", None)))
    assert item(state, 1, b"a") is None


def test_same_item_key_is_stored_separately_for_each_table_and_partition() -> None:
    store = MemoryStore()
    state = applied(store, entry(10, (1, b"k", b"table 1"), (2, b"k", b"table 2")))
    other = open_state(store, GROUP + 1)
    other.apply(2, entry(10, (1, b"k", b"other group")))
    end_turn(other, store)
    assert [item(state, 1, b"k"), item(state, 2, b"k")] == [b"table 1", b"table 2"]
    assert item(other, 1, b"k") == b"other group"


@pytest.mark.parametrize("kept", [0, 1])
def test_applied_writes_and_applied_index_survive_a_crash_atomically(kept: int) -> None:
    store = MemoryStore()
    applied(store, entry(10, (1, b"a", b"1")))
    store.sync()
    state = open_state(store)
    state.apply(3, entry(11, (1, b"a", b"2")))
    end_turn(state, store)
    reopened = open_state(store.crash(kept))
    assert (reopened.applied_index, item(reopened, 1, b"a")) == ((3, b"2") if kept else (2, b"1"))


def test_no_op_log_entries_advance_the_applied_index() -> None:
    store = MemoryStore()
    state = open_state(store)
    state.note_applied(2)
    end_turn(state, store)
    assert open_state(store).applied_index == 2


def test_applying_a_log_entry_in_a_newer_format_raises_an_error() -> None:
    state = open_state(MemoryStore())
    with pytest.raises(UnreadableEntry, match="partition 4 index 2: unsupported entry version 9"):
        state.apply(2, log_pb2.LogEntry(version=9).SerializeToString())


def test_the_hybrid_clock_never_falls_behind_an_applied_entry() -> None:
    store = MemoryStore()
    clock = HybridClock(ManualClock())
    future = clock.next() + (1 << 40)
    PartitionState(store, GROUP, clock).apply(2, entry(future))
    assert clock.next() > future
    end_turn(applied(store, entry(future)), store)
    restarted = HybridClock(ManualClock())
    PartitionState(store, GROUP, restarted)
    assert restarted.next() > future


# ---------------------------------------------------------------------------------------------- dropped tables
def test_dropping_a_table_deletes_its_rows_and_no_others() -> None:
    store = MemoryStore()
    rows = entry(10, *((table, b"k%d" % number, b"v") for table in (1, 2, 3) for number in range(3)))
    state = applied(store, rows, entry(11, drop=2))
    assert [item(state, table, b"k1") for table in (1, 2, 3)] == [b"v", None, b"v"]
    assert state.dropped_tables == {2}


def test_a_write_applied_after_the_drop_of_its_table_leaves_no_row() -> None:
    state = applied(MemoryStore(), entry(10, drop=2), entry(11, (2, b"k", b"v"), (1, b"k", b"v")))
    assert (item(state, 2, b"k"), item(state, 1, b"k")) == (None, b"v")


def test_a_table_stays_dropped_after_a_restart_and_a_snapshot() -> None:
    store = MemoryStore()
    state = applied(store, entry(10, drop=2))
    assert open_state(store).dropped_tables == {2}
    target_store = MemoryStore()
    target = installed(target_store, state, index=2)
    target.apply(3, entry(11, (2, b"k", b"v")))
    end_turn(target, target_store)
    assert item(target, 2, b"k") is None
    assert open_state(target_store).dropped_tables == {2}


# ---------------------------------------------------------------------------------------------- snapshots
def installed(store: MemoryStore, source: PartitionState, index: int) -> PartitionState:
    """Return a state that has installed and written a snapshot of `source` at `index`."""
    state = open_state(store)
    stage_snapshot(source, state).commit(index)
    end_turn(state, store)
    return state


def source_state() -> PartitionState:
    return applied(MemoryStore(), entry(77, (1, b"a", b"new"), (1, b"c", b"new")))


def test_state_installed_from_a_snapshot_equals_the_source_state() -> None:
    store = MemoryStore()
    applied(store, entry(10, (1, b"a", b"old"), (1, b"b", b"old")))
    source = source_state()
    state = installed(store, source, index=40)
    assert contents(state) == contents(source)
    assert (state.applied_index, item(state, 1, b"a"), item(state, 1, b"b")) == (40, b"new", None)
    reopened = open_state(store)
    assert (reopened.applied_index, contents(reopened), reopened.generation) == (40, contents(source), state.generation)


def test_installing_a_snapshot_deletes_the_replaced_state() -> None:
    store = MemoryStore()
    applied(store, entry(10, (1, b"a", b"old"), (1, b"b", b"old")))
    source = source_state()
    installed(store, source, index=40)
    start, end = keyspace.group_range(GROUP)
    assert len(list(store.scan(Family.DATA, start, end))) == len(contents(source)) - 1


def test_snapshots_can_be_installed_one_after_the_other() -> None:
    store = MemoryStore()
    for index, value in ((20, b"first"), (40, b"second"), (60, b"third")):
        state = installed(store, applied(MemoryStore(), entry(index, (1, value, value))), index)
        assert (state.applied_index, item(state, 1, value)) == (index, value)
    assert [key for key in contents(state) if key] == [keyspace.item_key(1, b"third")]


def test_reads_see_the_old_state_until_snapshot_installation_is_committed() -> None:
    store = MemoryStore()
    state = applied(store, entry(10, (1, b"a", b"old")))
    installer = stage_snapshot(source_state(), state)
    store.write_batch()
    assert item(state, 1, b"a") == b"old"
    installer.commit(40)
    assert item(state, 1, b"a") == b"old"
    end_turn(state, store)
    assert item(state, 1, b"a") == b"new"


@pytest.mark.parametrize("batches_kept", [0, 1, 2])
def test_a_crash_during_a_snapshot_install_keeps_the_old_state(batches_kept: int) -> None:
    store = MemoryStore()
    state = applied(store, entry(10, (1, b"a", b"old")))
    store.sync()
    installer = state.begin_install()
    for key, value in source_state().snapshot():
        installer.put(key, value)
        store.write_batch()
    assert store.unsynced_batches >= 2
    survivor = store.crash(batches_kept)
    reopened = open_state(survivor)
    end_turn(reopened, survivor)
    assert (reopened.applied_index, item(reopened, 1, b"a")) == (2, b"old")
    start, end = keyspace.group_range(GROUP)
    assert len(list(survivor.scan(Family.DATA, start, end))) == 1, "the staged rows are deleted"


def test_a_crash_at_the_snapshot_commit_leaves_either_the_old_or_the_new_state() -> None:
    for kept, expected in ((0, (2, b"old")), (1, (40, b"new"))):
        store = MemoryStore()
        state = applied(store, entry(10, (1, b"a", b"old")))
        installer = stage_snapshot(source_state(), state)
        store.write_batch()
        store.sync()
        installer.commit(40)
        end_turn(state, store)
        survivor = store.crash(kept)
        reopened = open_state(survivor)
        assert (reopened.applied_index, item(reopened, 1, b"a")) == expected
        end_turn(reopened, survivor)
        start, end = keyspace.group_range(GROUP)
        left = {key[:8] for key, _ in survivor.scan(Family.DATA, start, end)}
        assert left == {keyspace.prefix(GROUP, reopened.generation)}


def test_rows_from_an_aborted_snapshot_install_do_not_survive_the_next_install() -> None:
    store = MemoryStore()
    state = applied(store, entry(10, (1, b"a", b"old")))
    installer = state.begin_install()
    installer.put(keyspace.item_key(1, b"junk"), b"junk")
    store.write_batch()
    installer.abort()
    end_turn(state, store)
    stage_snapshot(source_state(), state).commit(40)
    end_turn(state, store)
    assert contents(state) == contents(source_state())


def test_applied_index_record_with_an_unknown_format_version_is_rejected() -> None:
    store = MemoryStore()
    applied(store, entry(10, (1, b"a", b"1")))
    record = store.get(Family.META, keyspace.applied_key(GROUP))
    assert record is not None
    store.put(Family.META, keyspace.applied_key(GROUP), b"\x09" + record[1:])
    store.write_batch()
    with pytest.raises(ValueError, match="applied record version 9"):
        open_state(store)


def test_deleting_a_replica_removes_all_its_data_and_no_other() -> None:
    store = MemoryStore()
    other = open_state(store, GROUP + 1)
    other.apply(2, entry(5, (7, b"k", b"other")))
    end_turn(other, store)
    state = applied(store, entry(5, (7, b"k", b"1")))
    # A snapshot is being staged, and part of it is in the same batch as the deletion.
    installer = state.begin_install()
    installer.put(keyspace.item_key(7, b"staged"), b"2")
    store.write_batch()
    installer.put(keyspace.item_key(7, b"more"), b"3")
    state.delete()
    store.write_batch()
    for family in STATE_FAMILIES:
        assert list(store.scan(family, *keyspace.group_range(GROUP))) == []
    reopened = open_state(store)
    assert (reopened.applied_index, item(reopened, 7, b"k")) == (1, None)
    assert item(open_state(store, GROUP + 1), 7, b"k") == b"other"
