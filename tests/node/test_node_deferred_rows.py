"""A recording with deferred rows gives readers the same rows as a recording that stores them immediately."""

import random
from typing import Any
from unittest.mock import Mock

import pytest
from node_support import end_turn, stage_snapshot
from property_tests import examples

from node.evaluation.stream_pages import read_page
from node.machine.deferred_rows import DEFERRED_BYTES_MAX, DEFERRED_ROWS_MAX
from node.machine.entries import LOG_ENTRY_VERSION, STREAM_ENTRY_VERSION, TRANSACTION_ENTRY_VERSION
from node.machine.state import PartitionState
from node.storage.in_memory import MemoryStore
from replication.log.journal import GroupJournal
from replication.log.records import REGULAR
from replication.ports import Family
from runtime.clock import ManualClock
from runtime.hybrid_clock import HybridClock
from wire import data_pb2, log_pb2

pytestmark = pytest.mark.unit

GROUP, TABLE, OTHER_TABLE, DEFERRING, IMMEDIATE = range(1, 6)


class Replica:
    """A log and its state. The table has one recording of each kind, unless the replica waits for a snapshot."""

    def __init__(self, *, is_empty: bool = False) -> None:
        self.store = MemoryStore()
        self.restart()
        for stream_id in () if is_empty else (DEFERRING, IMMEDIATE):
            view = {"for_archive": True, "defers_rows": stream_id == DEFERRING}
            self.command(stream_id, open={"table_id": TABLE, "view": view})

    def restart(self) -> None:
        self.state = PartitionState(self.store, GROUP, HybridClock(ManualClock()))
        self.journal = GroupJournal(self.store, Mock(), GROUP, ["n1"], self.state.release_entries)

    def apply(self, version: int = LOG_ENTRY_VERSION, **members: Any) -> None:
        index = self.journal.last_index + 1
        payload = log_pb2.LogEntry(version=version, hybrid_time=index << 16, **members).SerializeToString()
        self.journal.add(REGULAR + payload, index, 1)
        self.state.apply(index, payload)

    def command(self, stream_id: int, **members: Any) -> None:
        self.apply(STREAM_ENTRY_VERSION, stream_commands=[{"stream_id": stream_id, **members}])

    def put(self, item: bytes = bytes(50)) -> None:
        self.apply(mutations=[{"table_id": TABLE, "key": b"k", "item": item}])

    def truncate_log(self, position: int) -> None:
        self.journal.deleteEntriesTo(position)

    def end_turn(self) -> None:
        end_turn(self.state, self.store)

    def copied(self) -> Replica:
        other = Replica(is_empty=True)
        stage_snapshot(self.state, other.state).commit(self.state.applied_index)
        other.journal.reset(self.state.applied_index, 1, self.journal.membership)
        return other

    def agreed_rows(self) -> list[tuple[int, int, bytes]]:
        self.end_turn()
        deferring, immediate = (self.state.history.streams[stream_id] for stream_id in (DEFERRING, IMMEDIATE))
        rows = list(immediate.rows_from(0))
        assert list(deferring.rows_from(0)) == rows
        assert (deferring.oldest, deferring.newest) == (immediate.oldest, immediate.newest)
        assert deferring.stored.trimmed_changes == immediate.stored.trimmed_changes
        return rows

    @property
    def deferred_count(self) -> int:
        return len(list(self.state.history.deferred_pairs()))


def mutation(rng: random.Random) -> dict[str, Any]:
    item, rows = rng.randbytes(rng.choice([1, 80, 80, 80, 40_000])), {"keys": [b"a", b"b"], "items": [bytes(90), b""]}
    write = rng.choice([{"item": item}, {"item": item}, {"deleted": True}, {"rows": rows}, {"merge": {"rows": rows}}])
    # Use few request ids, so that some writes are duplicates and have no effect.
    common = {"key": rng.randbytes(2), "request_id": b"%016d" % rng.randrange(600)}
    return {"table_id": rng.choice([TABLE, TABLE, TABLE, OTHER_TABLE]), **common, **write}


def transaction(rng: random.Random) -> list[dict[str, Any]]:
    txn_id, writes = rng.randbytes(16), [{"table_id": TABLE, "key": b"t", "item": bytes(200)}]
    vote = {"id": txn_id, "partitions": [1, 2], "writes": writes, "answer": {"vote": "VOTE_YES", "time": 1}}
    return [{"vote": vote}, {"end": {"id": txn_id, "time": 7}}]


@pytest.mark.parametrize("seed", range(examples(10)))
def test_deferring_stream_record_writes_does_not_change_what_readers_see(seed: int) -> None:
    rng, replica, deferred_count = random.Random(seed), Replica(), 0
    for _ in range(150):
        replica.apply(mutations=[mutation(rng) for _ in range(rng.choice([1, 1, 2, 5, 20]))])
        chance = rng.random()
        if chance < 0.1:
            replica.truncate_log(rng.randrange(len(replica.journal)))
        elif chance < 0.15:
            position = rng.randrange(replica.journal.last_index) << 16
            for stream_id in (DEFERRING, IMMEDIATE):
                replica.command(stream_id, trim=position)
        elif chance < 0.2:
            replica.apply(TRANSACTION_ENTRY_VERSION, mutations=[mutation(rng), *transaction(rng)])
        elif chance < 0.3:
            replica.end_turn()
            size_bytes = replica.state.history.size_bytes
            replica.restart()
            assert replica.state.history.size_bytes == size_bytes
        elif chance < 0.33:
            replica.end_turn()
            replica = replica.copied()
        if chance < 0.6:
            replica.agreed_rows()
            deferred_count += replica.deferred_count
    assert deferred_count


@pytest.mark.parametrize(("item_bytes", "kept"), [(50, DEFERRED_ROWS_MAX), (60_000, DEFERRED_BYTES_MAX // 60_000 + 1)])
def test_change_records_go_to_disk_once_the_memory_buffer_is_full(item_bytes: int, kept: int) -> None:
    replica = Replica()
    for _ in range(kept + 5):
        replica.put(bytes(item_bytes))
    assert (len(replica.agreed_rows()), replica.deferred_count) == (kept + 5, kept)


def test_installing_a_snapshot_discards_buffered_change_records() -> None:
    replica = Replica()
    replica.put()
    replica.end_turn()
    replica.state.begin_install().commit(replica.state.applied_index)
    replica.state.release_entries(replica.state.applied_index)
    replica.end_turn()
    assert list(replica.store.scan(Family.HISTORY, b"", b"\xff")) == []


def test_stream_reader_advances_past_an_empty_change_record() -> None:
    replica = Replica()
    replica.apply(mutations=[{"table_id": TABLE, "merge": {"clock": 1}}])
    replica.end_turn()
    stream = replica.state.history.streams[DEFERRING]
    page = read_page(stream, data_pb2.StreamRead(shard_ms=stream.stored.shards[0].start >> 16, position=1, limit=9))
    assert (page.positions, page.rows) == ([stream.newest], [b""])


def test_restart_adds_no_stream_records_for_writes_that_were_skipped() -> None:
    replica, write = Replica(), {"table_id": TABLE, "key": b"k", "item": b"once", "request_id": bytes(16)}
    for stream_id in (DEFERRING, IMMEDIATE):
        replica.command(stream_id, pause=True)
    replica.put()
    for stream_id in (DEFERRING, IMMEDIATE):
        replica.command(stream_id, resume=True)
    for row_count in (0, 1, 1):
        replica.end_turn()
        replica.restart()
        assert len(replica.agreed_rows()) == row_count
        replica.apply(mutations=[write])
