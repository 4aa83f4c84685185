"""The index definitions, rows, outbox, feeds and backfills of one replica, across restarts, snapshots and drops."""

import pytest
from node_support import end_turn, stage_snapshot

from dynamo.indexes import IndexKind
from dynamo.records import encode_record
from node.machine.entries import LOG_ENTRY_VERSION
from node.machine.state import PartitionState
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from runtime.clock import ManualClock
from runtime.hybrid_clock import HybridClock
from wire import catalog_pb2, log_pb2

pytestmark = pytest.mark.unit

GROUP = 4
TABLE, LOCAL, GLOBAL = 7, 8, 9
STRING = catalog_pb2.KEY_S
PARTITION_KEY = catalog_pb2.KeyAttribute(name="p", type=STRING)
SORT_KEY = catalog_pb2.KeyAttribute(name="s", type=STRING)


def index(index_id: int, kind: catalog_pb2.IndexKind) -> catalog_pb2.Index:
    keys = [catalog_pb2.KeyAttribute(name="g", type=STRING)]
    return catalog_pb2.Index(
        index_id=index_id, name=f"i{index_id}", kind=kind, partition_keys=keys, projection=catalog_pb2.PROJECT_ALL
    )


def begin(index_id: int, kind: catalog_pb2.IndexKind, *, backfill: bool = False) -> log_pb2.LogEntry:
    message = log_pb2.BeginIndex(
        table_id=TABLE, index=index(index_id, kind), backfill=backfill, partition_key=PARTITION_KEY, sort_key=SORT_KEY
    )
    return log_pb2.LogEntry(begin_indexes=[message])


def write(key: bytes, *targets: int) -> log_pb2.LogEntry:
    """A write with a local row and one change of the global index for each target."""
    mutation = log_pb2.Mutation(table_id=TABLE, key=key, item=encode_record({"p": {"S": "a"}}))
    mutation.local_writes.add(index_id=LOCAL, key=b"local" + key, value=b"row")
    for target in targets:
        mutation.index_changes.add(index_id=GLOBAL, key=b"entry" + key, item=b"record", target=target)
    return log_pb2.LogEntry(mutations=[mutation])


def feed(source: int, *changes: tuple[int, bytes, bytes | None]) -> log_pb2.LogEntry:
    message = log_pb2.IndexFeed(source=source)
    for sequence, key, record in changes:
        message.index_changes.add(
            index_id=GLOBAL, key=key, item=record or b"", deleted=record is None, sequence=sequence
        )
    return log_pb2.LogEntry(feeds=[message])


def trim(target: int, *sequences: int) -> log_pb2.LogEntry:
    return log_pb2.LogEntry(outbox_trims=[log_pb2.OutboxTrim(target=target, sequences=sequences)])


def drop(dropped_id: int) -> log_pb2.LogEntry:
    return log_pb2.LogEntry(drop_tables=[log_pb2.DropTable(table_id=dropped_id)])


def step(cursor: bytes, *, done: bool, target: int = 1) -> log_pb2.LogEntry:
    message = log_pb2.BackfillStep(index_id=GLOBAL, cursor=cursor, done=done)
    message.index_changes.add(index_id=GLOBAL, key=b"entry" + cursor, item=b"record", target=target)
    return log_pb2.LogEntry(backfill_steps=[message])


BEGIN_BOTH = (begin(LOCAL, catalog_pb2.INDEX_LOCAL), begin(GLOBAL, catalog_pb2.INDEX_GLOBAL))


class Replica:
    """A partition state that applies one entry per turn. The first entry has index 2 and a time of 1000 ms."""

    def __init__(self, *entries: log_pb2.LogEntry) -> None:
        self.store = MemoryStore()
        self.state = PartitionState(self.store, GROUP, HybridClock(ManualClock()))
        self.apply(*entries)

    def apply(self, *entries: log_pb2.LogEntry) -> None:
        for entry in entries:
            position = self.state.applied_index + 1
            stamped = log_pb2.LogEntry(version=LOG_ENTRY_VERSION, hybrid_time=(998 + position) << 16)
            stamped.MergeFrom(entry)
            self.state.apply(position, stamped.SerializeToString())
            end_turn(self.state, self.store)

    def restarted(self) -> Replica:
        replica = Replica()
        replica.store = self.store
        replica.state = PartitionState(self.store, GROUP, HybridClock(ManualClock()))
        return replica

    def copied(self) -> Replica:
        """Return another replica that has replaced its own state with a snapshot of this one."""
        replica = Replica(*BEGIN_BOTH, write(b"old", 5))
        stage_snapshot(self.state, replica.state).commit(self.state.applied_index)
        end_turn(replica.state, replica.store)
        return replica

    @property
    def outbox(self) -> dict[int, list[int]]:
        return {target: [record.sequence for record in waiting] for target, waiting in self.state.outbox.items()}

    def row(self, table_id: int, key: bytes) -> bytes | None:
        return self.state.get(keyspace.item_key(table_id, key))

    def summary(self) -> tuple[object, ...]:
        """Return all index state, for comparison."""
        state = self.state
        return (
            state.indexes,
            state.backfills,
            state.unfinished_backfills,
            state.outbox,
            state.outbox_count,
            [state.feed_position(source) for source in range(6)],
            dict(state.snapshot()),
        )


def sequence(index: int, offset: int) -> int:
    return (index << 24) + offset


# ---------------------------------------------------------------------------------------------- definitions
def test_repeated_create_index_command_does_not_restart_the_backfill() -> None:
    replica = Replica(begin(GLOBAL, catalog_pb2.INDEX_GLOBAL, backfill=True), step(b"k", done=False))
    replica.apply(begin(GLOBAL, catalog_pb2.INDEX_GLOBAL, backfill=True))
    (definition,) = replica.state.indexes[TABLE]
    assert (definition.index_id, definition.kind, definition.table_key.names) == (GLOBAL, IndexKind.GLOBAL, ("p", "s"))
    assert replica.state.backfills[GLOBAL].cursor == b"k"
    assert replica.state.has_index(GLOBAL)


def test_log_entry_with_an_invalid_index_definition_creates_no_index() -> None:
    broken = log_pb2.BeginIndex(table_id=TABLE, index=catalog_pb2.Index(index_id=GLOBAL), partition_key=PARTITION_KEY)
    replica = Replica(log_pb2.LogEntry(begin_indexes=[broken]))
    assert not replica.state.has_index(GLOBAL)
    assert replica.state.applied_index == 2


@pytest.mark.parametrize("dropped_id", [TABLE, GLOBAL], ids=["the table", "the index"])
def test_delayed_create_index_command_is_ignored_after_a_drop(dropped_id: int) -> None:
    replica = Replica(drop(dropped_id), begin(GLOBAL, catalog_pb2.INDEX_GLOBAL))
    assert not replica.state.has_index(GLOBAL)


# ---------------------------------------------------------------------------------------------- writes
def test_write_stores_its_lsi_row_and_queues_its_gsi_updates_in_order() -> None:
    replica = Replica(*BEGIN_BOTH, write(b"a", 1, 2), write(b"b", 1))
    assert replica.row(LOCAL, b"locala") == b"row"
    assert replica.outbox == {1: [sequence(4, 0), sequence(5, 0)], 2: [sequence(4, 1)]}
    assert replica.state.outbox_count == 3
    assert [record.written_ms for record in replica.state.outbox[1]] == [1002, 1003]
    change = log_pb2.IndexChange.FromString(replica.state.waiting_change(2, sequence(4, 1)))
    assert (change.key, change.item, change.sequence) == (b"entrya", b"record", sequence(4, 1))


def test_gsi_updates_in_one_log_entry_get_consecutive_sequence_numbers() -> None:
    entry = log_pb2.LogEntry()
    for part in (write(b"a", 1, 2), write(b"b", 1), step(b"c", done=False)):
        entry.MergeFrom(part)
    replica = Replica(begin(GLOBAL, catalog_pb2.INDEX_GLOBAL, backfill=True), entry)
    assert replica.outbox == {1: [sequence(3, 0), sequence(3, 2), sequence(3, 3)], 2: [sequence(3, 1)]}


@pytest.mark.parametrize(
    ("dropped_id", "row", "outbox"),
    [
        pytest.param(LOCAL, None, {1: [sequence(5, 0)]}, id="the local index"),
        pytest.param(GLOBAL, b"row", {}, id="the global index"),
        pytest.param(TABLE, None, {}, id="the table"),
    ],
)
def test_a_write_after_a_drop_leaves_no_rows_in_the_dropped_index(
    dropped_id: int, row: bytes | None, outbox: dict[int, list[int]]
) -> None:
    replica = Replica(*BEGIN_BOTH, drop(dropped_id), write(b"a", 1))
    assert (replica.row(LOCAL, b"locala"), replica.outbox) == (row, outbox)


def test_dropping_an_index_deletes_its_data_and_leaves_other_indexes_intact() -> None:
    replica = Replica(BEGIN_BOTH[0], begin(GLOBAL, catalog_pb2.INDEX_GLOBAL, backfill=True))
    replica.apply(write(b"a", 1), feed(1, (5, b"x", b"1")), drop(GLOBAL))
    assert [definition.index_id for definition in replica.state.indexes[TABLE]] == [LOCAL]
    assert (replica.row(GLOBAL, b"x"), replica.row(LOCAL, b"locala")) == (None, b"row")
    assert (replica.state.backfills, replica.state.unfinished_backfills) == ({}, set())
    assert not replica.state.is_backfilled(GLOBAL)
    assert replica.restarted().summary() == replica.summary()


def test_dropping_a_table_deletes_the_definitions_of_its_indexes() -> None:
    replica = Replica(*BEGIN_BOTH, drop(TABLE))
    assert replica.state.indexes == {}
    assert not replica.state.has_index(LOCAL)
    assert replica.restarted().summary() == replica.summary()


# ---------------------------------------------------------------------------------------------- outbox
def test_trimming_the_gsi_update_queue_deletes_only_the_specified_updates() -> None:
    replica = Replica(*BEGIN_BOTH, write(b"a", 1, 2), write(b"b", 1), write(b"c", 1))
    replica.apply(trim(1, sequence(4, 0), sequence(5, 0)))
    assert replica.outbox == {1: [sequence(6, 0)], 2: [sequence(4, 1)]}
    with pytest.raises(KeyError):
        replica.state.waiting_change(1, sequence(4, 0))
    assert replica.restarted().summary() == replica.summary()


@pytest.mark.parametrize(
    "useless_trim",
    [trim(1, sequence(4, 0)), trim(3, 1), trim(1), trim(2, sequence(4, 0))],
    ids=["already trimmed", "unknown target", "no records", "another target's record"],
)
def test_removing_gsi_updates_that_are_not_in_the_queue_is_a_no_op(useless_trim: log_pb2.LogEntry) -> None:
    replica = Replica(*BEGIN_BOTH, write(b"a", 1, 2), trim(1, sequence(4, 0)))
    before = (replica.outbox, replica.state.outbox_count)
    replica.apply(useless_trim)
    assert (replica.outbox, replica.state.outbox_count) == before == ({2: [sequence(4, 1)]}, 1)


def test_gsi_update_queued_and_dequeued_in_one_disk_write_is_not_left_behind() -> None:
    replica = Replica(*BEGIN_BOTH)
    for position, entry in ((4, write(b"a", 1)), (5, trim(1, sequence(4, 0)))):
        entry.version = LOG_ENTRY_VERSION
        replica.state.apply(position, entry.SerializeToString())
    end_turn(replica.state, replica.store)
    assert replica.outbox == {}
    assert replica.restarted().outbox == {}


# ---------------------------------------------------------------------------------------------- feeds
def test_duplicate_batch_of_gsi_updates_is_applied_only_once() -> None:
    first = feed(1, (10, b"x", b"1"), (11, b"y", b"1"))
    replica = Replica(*BEGIN_BOTH, first, feed(1, (12, b"x", b"2"), (13, b"y", None)), first)
    assert (replica.row(GLOBAL, b"x"), replica.row(GLOBAL, b"y")) == (b"2", None)
    assert replica.state.feed_position(1) == 13


def test_already_applied_gsi_updates_in_a_resent_batch_are_skipped() -> None:
    replica = Replica(*BEGIN_BOTH, feed(1, (10, b"x", b"1"), (11, b"x", b"2")))
    replica.apply(feed(1, (10, b"x", b"1"), (11, b"x", b"2"), (12, b"x", b"3")))
    assert (replica.row(GLOBAL, b"x"), replica.state.feed_position(1)) == (b"3", 12)


def test_gsi_replica_tracks_its_progress_separately_for_each_source_partition() -> None:
    replica = Replica(*BEGIN_BOTH, feed(1, (10, b"x", b"1")), feed(2, (3, b"y", b"1")))
    assert (replica.row(GLOBAL, b"y"), replica.state.feed_position(1), replica.state.feed_position(2)) == (b"1", 10, 3)
    assert replica.restarted().summary() == replica.summary()


def test_updates_for_a_deleted_index_are_consumed_without_writing_rows() -> None:
    replica = Replica(*BEGIN_BOTH, drop(GLOBAL), feed(1, (10, b"x", b"1")))
    assert (replica.row(GLOBAL, b"x"), replica.state.feed_position(1)) == (None, 10)


# ---------------------------------------------------------------------------------------------- backfill
def test_backfill_completes_when_all_scanned_items_have_reached_the_index() -> None:
    replica = Replica(begin(GLOBAL, catalog_pb2.INDEX_GLOBAL, backfill=True))
    seen = [replica.state.is_backfilled(GLOBAL)]
    for entry in (step(b"a", done=False), step(b"b", done=True), write(b"z", 1), trim(1, sequence(3, 0))):
        replica.apply(entry)
        seen.append(replica.state.is_backfilled(GLOBAL))
    assert replica.state.unfinished_backfills == set()
    replica.apply(trim(1, sequence(4, 0)))
    assert [*seen, replica.state.is_backfilled(GLOBAL)] == [False] * 5 + [True]
    assert replica.outbox == {1: [sequence(5, 0)]}, "later writes are not waited for"


@pytest.mark.parametrize(
    ("kind", "backfill"),
    [(catalog_pb2.INDEX_GLOBAL, False), (catalog_pb2.INDEX_LOCAL, True)],
    ids=["index of a new table", "local index"],
)
def test_index_that_needs_no_backfill_is_ready_immediately(kind: catalog_pb2.IndexKind, backfill: bool) -> None:
    assert Replica(begin(GLOBAL, kind, backfill=backfill)).state.is_backfilled(GLOBAL)


def test_unknown_index_is_not_reported_as_backfilled() -> None:
    assert not Replica().state.is_backfilled(GLOBAL)


def test_a_late_backfill_step_does_not_move_the_cursor_back() -> None:
    replica = Replica(begin(GLOBAL, catalog_pb2.INDEX_GLOBAL, backfill=True), step(b"b", done=True))
    replica.apply(step(b"a", done=False))
    backfill = replica.state.backfills[GLOBAL]
    assert (backfill.done, backfill.cursor) == (True, b"b")


# ---------------------------------------------------------------------------------------------- restart and snapshot
@pytest.mark.parametrize("restore", [Replica.restarted, Replica.copied], ids=["restart", "snapshot"])
def test_index_state_survives_a_restart_and_a_snapshot(restore) -> None:
    replica = Replica(BEGIN_BOTH[0], begin(GLOBAL, catalog_pb2.INDEX_GLOBAL, backfill=True))
    replica.apply(write(b"a", 1, 2), step(b"a", done=False), feed(3, (7, b"x", b"1")), write(b"b", 2))
    replica.apply(trim(1, sequence(4, 0)))
    restored = restore(replica)
    assert restored.summary() == replica.summary()
    restored.apply(write(b"c", 1))
    replica.apply(write(b"c", 1))
    assert restored.summary() == replica.summary()
