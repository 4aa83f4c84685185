"""A partition's streams without a cluster: what is recorded, what readers get, and what StreamUpkeep proposes."""

import weakref
from typing import Any

import pytest
from changing_catalog import records_of
from node_support import end_turn, stage_snapshot

from dynamo.records import encode_record
from node.background.stream_ages import GRACE_S
from node.background.streams import STREAMS_PER_TURN, TURN_INTERVAL_S, StreamUpkeep
from node.evaluation.raw_pages import read_base_page
from node.evaluation.stream_pages import read_page
from node.leader.recordings import recording_state
from node.machine.entries import LOG_ENTRY_VERSION, STREAM_ENTRY_VERSION
from node.machine.state import PartitionState
from node.storage.in_memory import MemoryStore
from replication.ports import Family
from runtime.clock import ManualClock
from runtime.hybrid_clock import HybridClock
from services.archive.chain import FOREVER
from simulation.scripted.quiet import QuietCluster
from topology.settings.cluster import DAY_MS, StreamSettings
from wire import catalog_pb2, data_pb2, log_pb2
from wire.changes import decode_changes

pytestmark = pytest.mark.unit

TABLE, STREAM = 1, 2
BOTH_IMAGES = catalog_pb2.StreamView(new_image=True, old_image=True)
OPEN = data_pb2.StreamShards(table_id=TABLE, view=BOTH_IMAGES)


def record(number: int) -> bytes:
    return encode_record({"n": {"N": str(number)}})


class Partition:
    """One replica, which also serves as its own clock. Nothing is written before `end_turn`."""

    def __init__(self, store: MemoryStore | None = None) -> None:
        self.store = store or MemoryStore()
        self.state = PartitionState(self.store, 1, HybridClock(ManualClock()))
        self.now_ms = 1_700_000_000_000
        # The offset of the leader's wall clock from the true time.
        self.ahead_ms = 0
        self.monotonic_rate = 1.0
        self.slept_ms = 0

    def sleep(self, duration_ms: int) -> None:
        self.now_ms += duration_ms
        self.slept_ms += duration_ms

    pass_interval_ms = int(1000 * TURN_INTERVAL_S) + 1

    def monotonic(self) -> float:
        return (self.now_ms - self.slept_ms) / 1000 * self.monotonic_rate

    def continuous(self) -> float:
        return self.now_ms / 1000 * self.monotonic_rate

    def wall_ms(self) -> int:
        return self.now_ms + self.ahead_ms

    def apply(self, entry: log_pb2.LogEntry) -> None:
        entry.hybrid_time = self.wall_ms() << 16
        self.state.apply(self.state.applied_index + 1, entry.SerializeToString())

    def command(self, **members: Any) -> None:
        self.apply(log_pb2.LogEntry(version=STREAM_ENTRY_VERSION, stream_commands=[{"stream_id": STREAM, **members}]))

    def put(self, *items: bytes, **members: Any) -> None:
        writes = [{"table_id": TABLE, "key": b"k", "item": item, "deleted": not item} | members for item in items]
        self.apply(log_pb2.LogEntry(version=LOG_ENTRY_VERSION, mutations=writes))

    def end_turn(self) -> None:
        end_turn(self.state, self.store)

    @property
    def shards(self) -> list[data_pb2.Shard]:
        return list(self.state.history.streams[STREAM].stored.shards)

    def page(self, **members: Any) -> data_pb2.StreamPage:
        self.end_turn()
        fields = {"shard_ms": self.shards[0].start >> 16, "limit": 1000, "skips_trimmed": True} | members
        return read_page(self.state.history.streams[STREAM], data_pb2.StreamRead(**fields))

    def changes(self) -> list[tuple[bytes, bytes]]:
        return [(old, new) for row in self.page().rows for _, _, new, old in decode_changes(row)]

    def run_upkeep(
        self, upkeep: StreamUpkeep, catalog: catalog_pb2.Catalog, bytes_max: int = 1 << 30
    ) -> list[str | None]:
        """Run one pass, apply the commands that it proposes, and return their kinds."""
        self.end_turn()
        self.now_ms += self.pass_interval_ms
        upkeep.begin_pass(records_of(catalog))
        entries = list(upkeep.entries_for(1, self.state.history, bytes_max))
        for entry in entries:
            self.apply(entry)
        self.end_turn()
        return [entry.stream_commands[0].WhichOneof("command") for entry in entries]

    def run_upkeep_twice(self, upkeep: StreamUpkeep, catalog: catalog_pb2.Catalog) -> list[str | None]:
        return self.run_upkeep(upkeep, catalog) + self.run_upkeep(upkeep, catalog)


@pytest.fixture
def partition() -> Partition:
    partition = Partition()
    partition.command(open=OPEN)
    return partition


def catalog_of(count: int = 1) -> catalog_pb2.Catalog:
    streams = [{"stream_id": STREAM + n, "table_id": TABLE, "state": catalog_pb2.STREAM_ENABLED} for n in range(count)]
    return catalog_pb2.Catalog(version=1, next_table_id=STREAM + count, streams=streams)


def test_stream_record_has_the_correct_old_image_after_writes_in_the_same_batch() -> None:
    partition = Partition()
    partition.put(record(1))
    partition.command(open=OPEN)
    partition.put(record(2), b"")
    partition.put(record(3))
    partition.command(close=True)
    partition.put(record(4))
    assert partition.changes() == [(record(1), record(2)), (record(2), b""), (b"", record(3))]
    assert partition.page().ends_shard


def test_closed_shard_reports_the_position_of_its_last_record(partition: Partition) -> None:
    def last_records() -> list[tuple[int, int]]:
        partition.end_turn()
        shards = data_pb2.StreamShards.FromString(partition.state.history.describe(STREAM)).shards
        return [(shard.last_position, shard.last_place) for shard in shards]

    def roll_over() -> None:
        partition.end_turn()
        partition.command(roll_over=1, shard_start=partition.shards[-1].start)

    partition.put(record(1))
    partition.put(record(2), record(3), record(4))
    roll_over()
    roll_over()
    partition.put(record(5))
    assert last_records() == [(partition.page().positions[-1], 2), (partition.shards[1].start, 0), (0, 0)]
    newest = partition.state.history.streams[STREAM].newest
    partition.command(close=True)
    partition.command(trim=newest)
    assert last_records() == [(partition.shards[0].start, 0)]
    assert partition.shards[0].last_position == 0, "the last position is computed, not stored"


def test_reordering_a_list_creates_a_stream_record_but_reordering_a_set_or_map_does_not(partition: Partition) -> None:
    a, b = {"S": "a"}, {"S": "b"}
    first = encode_record({"s": {"SS": ["x", "y"]}, "l": {"L": [a, b]}})
    same = encode_record({"l": {"L": [a, b]}, "s": {"SS": ["y", "x"]}})
    other = encode_record({"l": {"L": [b, a]}, "s": {"SS": ["y", "x"]}})
    partition.put(b"", first, same, other)
    assert [new for _, new in partition.changes()] == [first, other]


def test_duplicate_writes_and_writes_to_other_tables_create_no_stream_record(partition: Partition) -> None:
    partition.put(record(1), request_id=bytes(16))
    partition.put(record(2))
    partition.put(record(1), request_id=bytes(16))
    partition.put(record(3), table_id=9)
    assert partition.changes() == [(b"", record(1)), (record(1), record(2))]


def test_a_stream_continues_identically_after_a_restart_or_a_snapshot(partition: Partition) -> None:
    restarted, installed = Partition(), Partition()
    restarted.command(open=OPEN)
    for replica in (partition, restarted):
        replica.put(*map(record, range(250)))
        replica.command(trim=replica.page().positions[0])
        replica.end_turn()
    restarted = Partition(restarted.store)
    stage_snapshot(partition.state, installed.state).commit(partition.state.applied_index)
    for replica in (partition, restarted, installed):
        replica.now_ms -= 5000
        replica.put(record(250))
        assert replica.changes() == [(record(n - 1), record(n)) for n in range(100, 251)]
        assert dict(replica.state.snapshot()) == dict(partition.state.snapshot())


def test_reader_gets_a_trimmed_data_error_only_if_unread_records_were_trimmed(partition: Partition) -> None:
    partition.put(record(1), record(2))
    (position,) = partition.page().positions
    partition.command(trim=position + (1 << 40))
    assert partition.page(position=position, place=1, skips_trimmed=False).is_trimmed
    assert partition.page(position=position, place=2, skips_trimmed=False) == data_pb2.StreamPage()
    assert partition.state.history.size_bytes == 0


def test_lagging_replica_returns_an_empty_page_for_an_unknown_shard(partition: Partition) -> None:
    assert partition.page(shard_ms=partition.now_ms + 1) == data_pb2.StreamPage()


def test_duplicate_or_late_stream_commands_are_ignored(partition: Partition) -> None:
    for _ in range(2):
        partition.command(roll_over=1, shard_start=partition.shards[0].start)
    assert [shard.start >> 16 for shard in partition.shards] == [partition.now_ms, partition.now_ms + 1]
    late = Partition()
    late.command(close=True)
    late.command(open=OPEN)
    assert not late.state.history.recording


def test_stream_shards_roll_over_expire_and_are_deleted_with_the_stream(partition: Partition) -> None:
    upkeep, catalog = StreamUpkeep(StreamSettings(), partition), catalog_of()
    partition.put(record(1))
    for _ in range(6):
        assert partition.run_upkeep(upkeep, catalog) == []
        partition.now_ms += DAY_MS // 6
        assert partition.run_upkeep(upkeep, catalog) == ["roll_over"]
    assert partition.changes() == [(b"", record(1))]
    partition.now_ms += DAY_MS // 5
    assert partition.run_upkeep_twice(upkeep, catalog) == ["roll_over", "trim"]
    assert (len(partition.shards), partition.state.history.size_bytes) == (7, 0)
    assert partition.run_upkeep(StreamUpkeep(StreamSettings(), partition), catalog_of(0)) == [], "that catalog is older"
    assert partition.run_upkeep(upkeep, catalog_pb2.Catalog(version=2, next_table_id=9)) == ["drop"]
    assert list(partition.store.scan(Family.HISTORY, b"", b"\xff")) == []


@pytest.mark.parametrize(
    ("at_write_ms", "later_ms"), [(0, 2 * DAY_MS), (-2 * DAY_MS, 0)], ids=["jumps ahead", "was late and is corrected"]
)
@pytest.mark.parametrize("rate", [1.0, 1.5])
def test_a_record_is_kept_for_its_retention_period_despite_clock_jumps(at_write_ms, later_ms, rate):
    partition = Partition()
    partition.ahead_ms, partition.monotonic_rate = at_write_ms, rate
    partition.command(open=OPEN)
    upkeep, catalog = StreamUpkeep(StreamSettings(), partition), catalog_of()
    partition.put(record(1))
    partition.run_upkeep(upkeep, catalog)
    partition.ahead_ms = later_ms
    for _ in range(23):
        partition.now_ms += DAY_MS // 24
        assert "trim" not in partition.run_upkeep_twice(upkeep, catalog)
    partition.now_ms += DAY_MS // 12
    assert "trim" in partition.run_upkeep_twice(upkeep, catalog)


def test_time_while_the_machine_is_suspended_counts_toward_stream_retention(partition: Partition) -> None:
    upkeep, catalog = StreamUpkeep(StreamSettings(), partition), catalog_of()
    partition.put(record(1))
    partition.run_upkeep(upkeep, catalog)
    for is_trimmed in (False, True):
        partition.sleep(DAY_MS * 2 // 3)
        assert ("trim" in partition.run_upkeep_twice(upkeep, catalog)) is is_trimmed


def test_a_new_leader_trims_old_records_after_a_grace_period(partition: Partition) -> None:
    partition.put(record(1))
    partition.now_ms += 2 * DAY_MS
    upkeep, catalog = StreamUpkeep(StreamSettings(), partition), catalog_of()
    assert partition.run_upkeep_twice(upkeep, catalog) == ["roll_over"]
    partition.sleep(int(GRACE_S * 1000) + 1)
    assert partition.run_upkeep(upkeep, catalog) == [], "a wrong clock cannot be corrected while the machine sleeps"
    partition.now_ms += int(GRACE_S * 1000) + 1
    assert partition.run_upkeep(upkeep, catalog) == ["trim"]


def test_a_disabled_stream_is_kept_for_its_retention_period_despite_a_clock_jump(partition: Partition) -> None:
    upkeep, catalog = StreamUpkeep(StreamSettings(), partition), catalog_of()
    catalog.streams[0].state, catalog.streams[0].disabled_at_ms = catalog_pb2.STREAM_DISABLED, partition.now_ms
    partition.ahead_ms, removals = 2 * DAY_MS, []
    for _ in range(3):
        upkeep.begin_pass(records_of(catalog))
        removals.append(len(list(upkeep.commands([]))))
        partition.now_ms += DAY_MS * 2 // 3
    assert removals == [0, 0, 1]


@pytest.mark.parametrize("when_full", ["throttle", "trim"])
def test_a_full_stream_store_refuses_writes_or_trims_as_configured(partition: Partition, when_full: Any) -> None:
    for number in range(100):
        partition.now_ms += number * number
        partition.put(record(1000 + number))
    history = partition.state.history
    upkeep = StreamUpkeep(StreamSettings(when_full=when_full), partition)
    partition.run_upkeep(upkeep, catalog_of(), bytes_max=history.size_bytes // 2)
    assert (history.refuses(TABLE), history.refuses(9)) == (when_full == "throttle", False)
    assert len(partition.changes()) == (100 if when_full == "throttle" else 44)


def test_settled_streams_take_turns_however_many_passes_run() -> None:
    partition = Partition()
    partition.pass_interval_ms = 0
    upkeep, catalog = StreamUpkeep(StreamSettings(), partition), catalog_of(STREAMS_PER_TURN + 1)
    assert [len(partition.run_upkeep(upkeep, catalog)) for _ in range(2)] == [STREAMS_PER_TURN, 0]
    partition.now_ms += int(1000 * TURN_INTERVAL_S)
    assert partition.run_upkeep(upkeep, catalog) == ["open"]


def test_disabled_streams_do_not_delay_the_turn_of_an_enabled_one(partition: Partition) -> None:
    upkeep, catalog = StreamUpkeep(StreamSettings(), partition), catalog_of(3 * STREAMS_PER_TURN)
    for stream in catalog.streams[:-1]:
        stream.state = catalog_pb2.STREAM_DISABLED
    assert partition.run_upkeep(upkeep, catalog).count("open") == 1


def test_a_removed_stream_is_dropped_even_if_the_partition_lacks_another_one(partition: Partition) -> None:
    partition.put(record(1))
    upkeep, catalog = StreamUpkeep(StreamSettings(), partition), catalog_of(2)
    del catalog.streams[0]
    assert partition.state.history.size_bytes > 0
    assert partition.run_upkeep_twice(upkeep, catalog) == ["open", "drop"]
    assert (list(partition.state.history.streams), partition.state.history.size_bytes) == ([STREAM + 1], 0)


def test_the_largest_streams_follow_writes_trims_and_drops() -> None:
    partition, other = Partition(), STREAM + 1
    partition.command(open=OPEN)
    partition.command(stream_id=other, open={"table_id": TABLE + 7, "view": {"new_image": True}})

    def largest():
        partition.end_turn()
        return [stream.stream_id for stream in partition.state.history.largest(1)]

    partition.put(record(1))
    assert largest() == [STREAM]
    partition.put(record(1), record(2), record(3), table_id=TABLE + 7)
    assert largest() == [other]
    partition.command(stream_id=other, close=True)
    partition.command(stream_id=other, trim=1 << 62)
    assert largest() == [STREAM]
    partition.command(drop=True)
    assert (largest(), partition.state.history.size_bytes) == ([other], 0)


def test_enabling_a_stream_persists_the_raft_progress_of_other_partitions() -> None:
    cluster = QuietCluster()
    replicas = cluster.settle(1).host.replicas
    opening, other = replicas[1].state, replicas[2].state
    write = log_pb2.LogEntry(version=LOG_ENTRY_VERSION, mutations=[{"table_id": TABLE, "key": b"k", "item": record(1)}])
    other.apply(other.applied_index + 1, write.SerializeToString())
    command = log_pb2.LogEntry(version=STREAM_ENTRY_VERSION, stream_commands=[{"stream_id": STREAM, "open": OPEN}])
    opening.apply(opening.applied_index + 1, command.SerializeToString())
    assert PartitionState(other._store, 2, HybridClock(ManualClock())).applied_index == other.applied_index


def test_enabling_a_stream_does_not_scan_the_store_backward() -> None:
    class StoreWithoutScanBack(MemoryStore):
        def scan_back(self, *_: object) -> Any:
            raise AssertionError("a backward scan would cross every trimmed row of the previous stream")

    partition = Partition(StoreWithoutScanBack())
    partition.command(open=OPEN)
    assert TABLE in partition.state.history.recording


def test_deletes_of_large_items_with_a_stream_enabled_span_several_raft_entries() -> None:
    cluster = QuietCluster()
    leader = cluster.settle(1)
    replica, fake_router, keys = leader.host.replicas[1], cluster.fake_router(leader), [b"%020d" % n for n in range(9)]
    large = encode_record({"text": {"S": "x" * 399_000}})
    writes = [{"table_id": TABLE, "key": key, "item": large} for key in keys]
    commands = [{"stream_id": STREAM, "open": OPEN}]
    replica.propose_own(log_pb2.LogEntry(version=STREAM_ENTRY_VERSION, stream_commands=commands, mutations=writes))
    leader.host.wake(1)
    cluster.run(0.5)
    before = replica.proposals_total
    fake_router.submit(
        *[data_pb2.Operation(kind=data_pb2.DELETE, partition=1, table_id=TABLE, key=key) for key in keys]
    )
    cluster.run(0.5)
    assert replica.proposals_total - before == 3
    replica.state.history.is_full = True
    leader.host.start_transfer(1, None)
    cluster.run(1.0)
    assert not replica.state.history.refuses(TABLE)


@pytest.fixture
def recorded() -> Partition:
    """A partition with one item, and an archive stream that was opened after the item was written."""
    partition = Partition()
    partition.put(record(1))
    partition.command(open={"table_id": TABLE, "view": {"for_archive": True}})
    partition.now_ms += 1
    return partition


def test_stream_watermark_does_not_advance_past_an_uncommitted_transaction(recorded: Partition) -> None:
    voted, writes = recorded.now_ms << 16, [{"table_id": TABLE, "key": b"k", "item": record(2)}]
    answer = {"vote": data_pb2.VOTE_YES, "time": voted}
    recorded.put(b"", table_id=0, vote={"id": b"t" * 16, "partitions": [1, 2], "writes": writes, "answer": answer})
    recorded.now_ms += 5
    recorded.command(trim=0)
    assert recording_state(recorded.state, STREAM).closed_time == voted
    recorded.put(b"", table_id=0, end={"id": b"t" * 16, "time": voted + 7})
    assert recording_state(recorded.state, STREAM).closed_time == recorded.now_ms << 16
    assert recorded.changes() == [((voted + 7).to_bytes(8, "big"), record(2))]


def test_each_page_of_a_base_backup_reports_its_snapshot_time(recorded: Partition) -> None:
    def page(partition: Partition, **fields: Any) -> tuple[list[bytes], int] | None:
        found = read_base_page(partition.state, STREAM, data_pb2.BaseRead(**fields))
        return found and (list(found.rows.items), found.time)

    recorded.put(record(2))
    recorded.end_turn()
    opened, now, restarted = recorded.shards[0].start, recorded.now_ms << 16, Partition(recorded.store)
    assert page(recorded) == ([record(1)], opened)
    assert page(recorded, after=b"k") == ([], opened)
    assert page(recorded, time_min=now) == page(restarted) == ([record(2)], now)
    assert page(recorded, time_min=now + 1) is page(restarted, needs_snapshot=True) is None
    recorded.command(has_base=True)
    assert page(recorded, needs_snapshot=True) is None


# Compiled functions do not support weak references.
@pytest.mark.interpreted
@pytest.mark.parametrize("end", ["has_base", "close", "drop", "install", "delete"])
def test_stream_releases_its_storage_snapshot_as_soon_as_it_is_no_longer_needed(recorded: Partition, end: str) -> None:
    recorded.end_turn()
    state = recorded.state
    stream = state.history.streams[STREAM]
    snapshot = weakref.ref(stream.snapshot)
    if end == "install":
        stage_snapshot(state, state).commit(state.applied_index)
        recorded.end_turn()
    elif end == "delete":
        state.delete()
    else:
        recorded.command(**{end: True})
    assert snapshot() is None


def test_paused_change_capture_stays_paused_after_a_restart(recorded: Partition) -> None:
    recorded.command(pause=True)
    recorded.put(record(2))
    recorded.end_turn()
    page = read_base_page(recorded.state, STREAM, data_pb2.BaseRead(needs_snapshot=True))
    assert list(page.rows.items) == [record(1)]
    restarted = Partition(recorded.store)
    restarted.put(record(3))
    assert restarted.changes() == []
    assert recording_state(restarted.state, STREAM).gap_end == FOREVER


@pytest.mark.parametrize("before", [["pause"], []], ids=["paused", "pause arrives after resume"])
def test_late_pause_command_does_not_stop_a_resumed_stream(recorded: Partition, before: list[str]) -> None:
    for command in (*before, "resume"):
        recorded.command(**{command: True})
    resumed = recorded.state.applied_time
    for command in ("resume", "pause"):
        recorded.now_ms += 1
        recorded.command(**{command: True})
    recorded.put(record(2))
    assert [item for _, item in recorded.changes()] == [record(2)]
    assert recording_state(recorded.state, STREAM).gap_end == resumed


def test_stream_records_are_never_trimmed_before_they_are_archived(recorded: Partition) -> None:
    recorded.put(record(2))
    recorded.now_ms += 9 * DAY_MS
    upkeep = StreamUpkeep(StreamSettings(when_full="trim"), recorded)
    assert recorded.run_upkeep(upkeep, catalog_of(), bytes_max=10) == []
    assert recorded.state.history.refuses(TABLE)
    recorded.command(trim=recorded.now_ms << 16)
    recorded.run_upkeep(upkeep, catalog_of(), bytes_max=10)
    assert not recorded.state.history.refuses(TABLE)
