"""A partition stores applied request ids for a time window. They depend only on the log, and survive restarts."""

import pytest
from node_support import end_turn, stage_snapshot

from node.machine import requests
from node.machine.entries import LOG_ENTRY_VERSION, UNREMEMBERED_VERSION, SkippedMutations
from node.machine.requests import RequestMemory, RequestRecord
from node.machine.state import PartitionState
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from replication.ports import Family
from runtime.clock import ManualClock
from runtime.hybrid_clock import HybridClock
from topology.base.request_ids import REQUEST_MEMORY_MS
from wire import data_pb2, log_pb2

pytestmark = pytest.mark.unit

GROUP = 4
START_MS = 1_000_000


def request_id(number: int) -> bytes:
    return number.to_bytes(16, "big")


def entry(at_ms: int, *numbers: int, version: int = LOG_ENTRY_VERSION, response: bytes = b"", table: int = 1) -> bytes:
    """An entry in which request N writes N under a key of its own."""
    message = log_pb2.LogEntry(version=version, hybrid_time=(START_MS + at_ms) << 16)
    for number in numbers:
        mutation = message.mutations.add(table_id=table, key=b"k%d" % number, item=b"%d" % number)
        mutation.request_id = request_id(number)
        if response:
            result = data_pb2.Result(status=data_pb2.OK, item=response + b"%d" % number)
            message.answers.add(place=len(message.mutations) - 1, answer=result)
    return message.SerializeToString()


def test_log_entry_that_mixes_writes_with_and_without_request_ids_is_applied() -> None:
    mixed = log_pb2.LogEntry.FromString(entry(0, 1, response=b"a"))
    mixed.mutations.add(table_id=1, key=b"without", item=b"an id")
    for place in (1, 7):
        mixed.answers.add(place=place, answer=data_pb2.Result(status=data_pb2.OK))
    replica = Replica()
    replica.apply(mixed.SerializeToString(), entry(1, 2))
    assert replica.state.stored_response(request_id(1)).item == b"a1"
    assert replica.state.stored_response(request_id(2)) is not None


class Replica:
    """A partition state that applies each entry in its own batch."""

    def __init__(self, store: MemoryStore | None = None) -> None:
        self.store = store if store is not None else MemoryStore()
        self.open()

    def open(self) -> None:
        self.state = PartitionState(self.store, GROUP, HybridClock(ManualClock()))

    def apply(self, *payloads: bytes) -> object:
        result = None
        for payload in payloads:
            result = self.state.apply(self.state.applied_index + 1, payload)
            end_turn(self.state, self.store)
        return result

    def install(self, source: Replica) -> None:
        stage_snapshot(source.state, self.state).commit(source.state.applied_index)
        end_turn(self.state, self.store)

    def has_ids(self, *numbers: int) -> list[bool]:
        return [self.state.stored_response(request_id(number)) is not None for number in numbers]

    def record_count(self) -> int:
        start, end = keyspace.generation_range(GROUP, self.state.generation)
        return len(list(self.store.scan(Family.OUTBOX, start, end)))

    def contents(self) -> dict[bytes, bytes]:
        return dict(self.state.snapshot())


def test_request_ids_are_stored_when_their_writes_are_applied() -> None:
    replica = Replica()
    replica.apply(entry(0, 1, 2), entry(1, 3))
    assert replica.has_ids(1, 2, 3, 4) == [True, True, True, False]
    assert replica.record_count() == 2, "one record per entry"


def test_duplicate_request_is_skipped_in_the_same_or_a_later_raft_log_entry() -> None:
    replica = Replica()
    replica.apply(entry(0, 1))
    later = log_pb2.LogEntry.FromString(entry(1, 1, 2, 2))
    later.mutations[0].item = later.mutations[2].item = b"again"
    assert replica.apply(later.SerializeToString()) == SkippedMutations(frozenset(), frozenset({0, 2}))
    assert [replica.state.get(keyspace.item_key(1, b"k%d" % number)) for number in (1, 2)] == [b"1", b"2"]


def test_write_without_a_request_id_stores_no_deduplication_record() -> None:
    replica = Replica()
    message = log_pb2.LogEntry(version=LOG_ENTRY_VERSION, hybrid_time=5)
    for _ in range(2):
        message.mutations.add(table_id=1, key=b"k", item=b"v")
    assert replica.apply(message.SerializeToString()) is None
    assert replica.record_count() == 0


def test_write_to_a_deleted_table_is_not_recorded_for_deduplication() -> None:
    replica = Replica()
    drop = log_pb2.LogEntry(version=LOG_ENTRY_VERSION, hybrid_time=5)
    drop.drop_tables.add(table_id=2)
    assert replica.apply(drop.SerializeToString(), entry(0, 1, table=2)) == SkippedMutations(
        frozenset({0}), frozenset()
    )
    assert replica.has_ids(1) == [False]


@pytest.mark.parametrize("how", ["applied", "restarted", "installed", "installed and restarted"])
def test_responses_saved_for_retries_survive_a_restart_and_a_snapshot_install(how: str) -> None:
    source = Replica()
    source.apply(entry(0, 1, 2, response=b"old "), entry(1, 3))
    replica = source
    if "installed" in how:
        replica = Replica()
        replica.apply(entry(0, 8))
        replica.install(source)
        assert replica.has_ids(8) == [False], "the snapshot replaces the old request ids"
    if "restarted" in how:
        replica.open()
    second, third = (replica.state.stored_response(request_id(number)) for number in (2, 3))
    assert second == data_pb2.Result(status=data_pb2.OK, item=b"old 2")
    assert third == data_pb2.Result(status=data_pb2.OK)
    assert replica.contents() == source.contents()


def test_write_deduplication_state_survives_snapshot_installation() -> None:
    source, replica = Replica(), Replica()
    source.apply(entry(0, 1, response=b"x"))
    replica.install(source)
    assert replica.state.stored_response(request_id(1)).item == b"x1"


def test_expired_request_ids_are_evicted_and_the_eviction_time_is_persisted() -> None:
    replica = Replica()
    slack_ms = REQUEST_MEMORY_MS // requests.SLACK_DIVISOR
    replica.apply(entry(0, 1), entry(10, 2), entry(REQUEST_MEMORY_MS, 3), entry(REQUEST_MEMORY_MS + slack_ms, 4))
    assert replica.has_ids(1, 2, 3, 4) == [True] * 4
    assert replica.state.forgotten_time == 0
    replica.apply(entry(REQUEST_MEMORY_MS + slack_ms + 1, 5))
    assert replica.has_ids(1, 2, 3, 4, 5) == [False, False, True, True, True]
    assert replica.record_count() == 3 + 1
    assert replica.state.forgotten_time == (START_MS + 10) << 16
    replica.open()
    assert replica.has_ids(1, 2, 3, 4, 5) == [False, False, True, True, True]
    assert replica.state.forgotten_time == (START_MS + 10) << 16
    other = Replica()
    other.install(replica)
    assert other.state.forgotten_time == (START_MS + 10) << 16


@pytest.mark.parametrize("limit", ["REQUESTS_MAX", "RECORD_BYTES_MAX"])
def test_oldest_request_ids_are_evicted_at_the_count_or_size_limit(monkeypatch: pytest.MonkeyPatch, limit: str) -> None:
    monkeypatch.setattr(requests, limit, 16 if limit == "REQUESTS_MAX" else 16 * 28)
    replica = Replica()
    held = []
    for number in range(100):
        replica.apply(entry(number, number))
        held.append(replica.record_count())
        assert replica.has_ids(number) == [True]
    assert max(held) <= 17
    assert replica.state.forgotten_time > 0
    newest = [number for number in range(100) if replica.has_ids(number) == [True]]
    assert newest == list(range(100 - len(newest), 100))


def test_deduplication_cache_evicts_a_batch_larger_than_its_capacity(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(requests, "REQUESTS_MAX", 8)
    replica = Replica()
    replica.apply(entry(0, *range(20)))
    assert (replica.has_ids(0, 19), replica.record_count()) == ([False, False], 1)
    replica.apply(entry(1, 30))
    assert replica.has_ids(30) == [True]


def test_replicas_remember_the_same_request_ids_after_restarts_and_snapshots(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(requests, "REQUESTS_MAX", 16)
    steady, restarted, late = Replica(), Replica(), Replica()
    for number in range(120):
        payload = entry(number * 1500, number, 1000 + number, response=b"a" if number % 3 else b"")
        steady.apply(payload)
        restarted.apply(payload)
        if number % 7 == 0:
            restarted.open()
        if number == 60:
            late.install(steady)
        elif number > 60:
            late.apply(payload)
        assert restarted.contents() == steady.contents()
    assert late.contents() == steady.contents()


def test_log_entries_in_the_old_format_are_applied_without_storing_request_ids() -> None:
    replica = Replica()
    replica.apply(entry(0, 1, version=UNREMEMBERED_VERSION))
    assert replica.state.get(keyspace.item_key(1, b"k1")) == b"1"
    assert (replica.has_ids(1), replica.record_count()) == ([False], 0)


def test_response_cannot_be_replayed_to_a_retry_before_it_is_stored() -> None:
    store = MemoryStore()
    memory = RequestMemory(store)
    prefix = keyspace.prefix(GROUP, 1)
    response = data_pb2.Result(status=data_pb2.OK, item=b"x")
    entry = RequestRecord(7, 5, [request_id(1)])
    memory.applied[request_id(1)] = entry
    memory.remember(prefix, entry, {request_id(1): response})
    with pytest.raises(KeyError):
        memory.response(prefix, request_id(1))
    store.write_batch()
    assert memory.response(prefix, request_id(1)) == response


def test_a_multi_row_write_is_deduplicated_as_one_request() -> None:
    both = log_pb2.LogEntry(version=LOG_ENTRY_VERSION, hybrid_time=START_MS << 16)
    rows = data_pb2.Rows(keys=[b"a", b"b"], items=[b"1", b"2"])
    both.mutations.add(table_id=1, request_id=request_id(1), rows=rows)
    replica = Replica()
    replica.apply(both.SerializeToString())
    both.mutations[0].rows.items[:] = [b"", b"again"]
    assert replica.apply(both.SerializeToString()) == SkippedMutations(frozenset(), frozenset({0}))
    assert [replica.state.get(keyspace.item_key(1, key)) for key in (b"a", b"b")] == [b"1", b"2"]
    both.mutations[0].request_id = request_id(2)
    replica.apply(both.SerializeToString())
    assert [replica.state.get(keyspace.item_key(1, key)) for key in (b"a", b"b")] == [None, b"again"]
