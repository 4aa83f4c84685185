"""One partition of a global table: which writes win, which are replicated, and which versions are kept."""

import asyncio
from contextlib import closing
from itertools import permutations
from pathlib import Path

import pytest
from node_support import propose
from transaction_support import Transactions, item_key, key_in, put, transaction_id

from node.background.compaction import DROPPED_VERSIONS_MIN, compact_versions
from node.background.stream_lifecycle import trim_of_outboxes, trims_for_space
from node.base.disk_space import DiskSpace, Gauge
from node.machine.entries import STREAM_ENTRY_VERSION
from node.machine.history import History
from node.machine.lineage import Lineage
from node.machine.region_outbox import VERSIONS_PER_STEP
from node.storage import keyspace
from node.storage.compactor import Compactor
from node.storage.rocks import RocksStore
from replication.ports import Family
from simulation.base.table import TABLE_ID, from_item, simulated_catalog, to_item
from simulation.scripted.quiet import QuietCluster
from wire import data_pb2, log_pb2
from wire.changes import decode_changes
from wire.versions import encode_version, rows_of_outbox, time_of

pytestmark = pytest.mark.unit

PARTITION, OUTBOX, OWN_MEMBER, OTHER_MEMBER = 1, 99, 5, 7
KEY = key_in(PARTITION)
MINUTE = 60_000 << 16
# The key, the value (None for a delete) and the time.
Write = tuple[str, str | None, int]


def merge_of(*writes: Write, epoch: int = 0) -> data_pb2.Operation:
    rows = data_pb2.VersionedRows(
        keys=[item_key(key) for key, _, _ in writes],
        items=[b"" if value is None else to_item(key, value) for key, value, _ in writes],
        versions=[encode_version(time, 0, OTHER_MEMBER) for _, _, time in writes],
    )
    item = data_pb2.Merge(rows=rows, epoch=epoch).SerializeToString()
    return data_pb2.Operation(kind=data_pb2.MERGE, partition=PARTITION, table_id=OUTBOX, item=item)


def is_complete(result: data_pb2.Result) -> bool:
    assert result.status == data_pb2.OK
    return data_pb2.MergeAnswer.FromString(result.item).is_complete


class Region(Transactions):
    def open(self, *, is_strong: bool = False) -> None:
        self.command_outbox(open={"table_id": TABLE_ID, "view": {"member_id": OWN_MEMBER, "is_strong": is_strong}})

    def command_outbox(self, **members: object) -> None:
        command = {"stream_id": OUTBOX, **members}
        self.cluster.settle(PARTITION)
        propose(self.cluster, PARTITION, log_pb2.LogEntry(version=STREAM_ENTRY_VERSION, stream_commands=[command]))
        self.cluster.run(0.1)

    def request_outbox(self, kind: data_pb2.OperationKind, item: bytes = b"") -> bytes:
        result = self.submit(PARTITION, data_pb2.Operation(kind=kind, table_id=OUTBOX, item=item))
        assert result.status == data_pb2.OK
        return result.item

    def merge(self, *writes: Write) -> bool:
        return is_complete(self.submit(PARTITION, merge_of(*writes)))

    def in_one_turn(self, *operations: data_pb2.Operation) -> data_pb2.Result:
        fake_router = self.cluster.fake_router(self.cluster.settle(PARTITION))
        numbers = fake_router.submit(*operations)
        self.cluster.run(0.1)
        return fake_router.result(numbers[-1])

    @property
    def state(self) -> data_pb2.RecordingState:
        return data_pb2.RecordingState.FromString(self.request_outbox(data_pb2.RECORDING_STATE))

    def sent_rows(self) -> data_pb2.VersionedRows:
        read = data_pb2.StreamRead(shard_ms=self.state.opened_time >> 16, limit=1000).SerializeToString()
        page = data_pb2.StreamPage.FromString(self.request_outbox(data_pb2.STREAM_READ, read))
        return rows_of_outbox(page, OWN_MEMBER)

    def stored_rows(self) -> data_pb2.VersionedRows:
        return data_pb2.VersionedPage.FromString(self.request_outbox(data_pb2.VERSIONS_READ)).rows


@pytest.fixture
def region() -> Region:
    region = Region(QuietCluster())
    region.open()
    return region


@pytest.mark.parametrize("last", ["c", None])
def test_last_writer_wins_regardless_of_arrival_order(region: Region, last: str | None) -> None:
    for number, order in enumerate(permutations([("a", 1), ("b", 2), (last, 3)])):
        singly, together = key_in(PARTITION, 2 * number), key_in(PARTITION, 2 * number + 1)
        assert all(region.merge((singly, *write)) for write in order)
        assert region.merge(*[(together, *write) for write in order])
        assert (region.value(singly), region.value(together)) == (last, last)
    assert not region.sent_rows().keys


def test_local_write_wins_over_an_earlier_remote_write_with_a_future_timestamp(region: Region) -> None:
    ahead = region.state.clock + 5 * MINUTE
    region.merge((KEY, "theirs", ahead))
    region.cluster.run(1)
    for machine in region.cluster.machines.values():
        machine.crash(power_loss=False, restart_after_s=0.1)
    region.cluster.run(1)
    region.write(KEY, "ours")
    assert region.merge((KEY, "theirs", ahead))
    assert region.value(KEY) == "ours"
    assert region.state.applied_time < ahead, "other tables keep the time of this region"


def test_local_writes_keep_their_versions_when_replicated_to_other_regions(region: Region) -> None:
    keys = [key_in(PARTITION, number) for number in range(4)]
    ahead = merge_of((keys[3], "theirs", region.state.clock + MINUTE))
    region.in_one_turn(put(keys[0], "a"), put(keys[1], "b"), ahead, put(keys[2], "c"))
    assert len(set(region.sent_rows().versions) & set(region.stored_rows().versions)) == 3


def test_constant_local_writes_do_not_starve_a_write_from_another_region(region: Region) -> None:
    theirs = KEY, "theirs", region.state.clock + MINUTE
    assert not is_complete(region.in_one_turn(put(KEY, "first"), merge_of(theirs)))
    assert is_complete(region.in_one_turn(put(KEY, "second"), merge_of(theirs)))
    assert region.value(KEY) == "second"
    assert time_of(region.sent_rows().versions[-1]) > theirs[2]


def test_remote_write_waits_for_a_transaction_that_has_locked_its_item(region: Region) -> None:
    txn_id = transaction_id()
    region.vote(txn_id, PARTITION, [put(KEY, "voted")])
    assert not region.merge((KEY, "theirs", 1))
    region.cancel(txn_id, PARTITION)
    assert region.merge((KEY, "theirs", 1))
    assert region.value(KEY) == "theirs"


@pytest.mark.parametrize("in_transaction", [False, True])
def test_delete_of_a_nonexistent_item_wins_over_an_older_put_from_another_region(
    region: Region, in_transaction: bool
) -> None:
    delete = put(KEY, "", "attribute_not_exists(a)")
    delete.kind, delete.item = data_pb2.DELETE, b""
    if in_transaction:
        region.vote(transaction_id(), PARTITION, [delete], [PARTITION])
    else:
        region.submit(PARTITION, delete)
    assert region.sent_rows().items == [b""]
    assert region.merge((KEY, "theirs", 1))
    assert region.value(KEY) is None


def test_failed_conditional_write_does_not_override_a_remote_write(region: Region) -> None:
    failing = put(KEY, "ours", "attribute_exists(a)")
    failing.owner, failing.request_id = data_pb2.CLIENT_AGAIN, bytes(16)
    assert is_complete(region.in_one_turn(failing, merge_of((KEY, "theirs", 1))))
    assert region.value(KEY) == "theirs"
    assert not region.sent_rows().keys


def test_batched_remote_writes_to_one_item_each_get_a_stream_record(region: Region) -> None:
    stream_id, view = OUTBOX + 1, {"new_image": True, "old_image": True}
    region.command_outbox(stream_id=stream_id, open={"table_id": TABLE_ID, "view": view})
    assert region.merge((KEY, "a", 1), (KEY, "b", 2), (KEY, None, 3), (KEY, "c", 4))
    stream = region.cluster.settle(PARTITION).host.replicas[PARTITION].state.history.streams[stream_id]
    a, b, c = (to_item(KEY, value) for value in "abc")
    images = [(old, new) for _, _, row in stream.rows_from(0) for _, _, new, old in decode_changes(row)]
    assert images == [(b"", a), (a, b), (b, b""), (b"", c)]
    assert (region.value(KEY), region.stored_rows().versions) == ("c", [encode_version(4, 0, OTHER_MEMBER)])


def test_late_replicated_write_is_refused_after_a_region_is_removed(region: Region) -> None:
    assert region.in_one_turn(merge_of(epoch=1), merge_of((KEY, "late", 1))).status == data_pb2.UNAVAILABLE
    assert region.value(KEY) is None


def test_initial_copy_to_a_new_region_includes_existing_items_and_tombstones() -> None:
    region = Region(QuietCluster())
    region.write(KEY, "before")
    region.open()
    region.merge((key_in(PARTITION, 1), None, 9))
    rows = region.stored_rows()
    by_time = dict(zip(map(time_of, rows.versions), map(from_item, rows.items), strict=True))
    assert by_time == {region.state.opened_time: "before", 9: None}
    assert region.merge((KEY, "earlier", 9))
    assert region.value(KEY) == "before"


def test_writes_are_rejected_once_the_cross_region_replication_queue_is_closed(region: Region) -> None:
    region.request_outbox(data_pb2.RECORDING_MARK, data_pb2.RecordingMark(seals=True).SerializeToString())
    assert region.write(KEY, "late") == data_pb2.UNAVAILABLE
    assert not region.sent_rows().keys


def test_late_remote_write_is_ignored_even_after_tombstones_are_garbage_collected(region: Region) -> None:
    region.merge(*[(f"gone{number}r0", None, 10) for number in range(VERSIONS_PER_STEP)], (KEY, None, 10))
    region.merge((key_in(PARTITION, 1), None, 11))
    for is_forgetting in (True, False):
        region.request_outbox(data_pb2.RECORDING_MARK, data_pb2.RecordingMark(horizon=10).SerializeToString())
        assert region.state.is_forgetting == is_forgetting
    assert region.merge((KEY, "late", 9))
    assert list(map(time_of, region.stored_rows().versions)) == [11]


def test_compaction_leaves_no_tombstones_of_expired_version_metadata(tmp_path: Path) -> None:
    with closing(RocksStore(tmp_path)) as store:
        history = History(store, keyspace.prefix(PARTITION, 0), Lineage(store, keyspace.prefix(PARTITION, 0)))
        history.apply(log_pb2.StreamCommand(stream_id=OUTBOX, open={"view": {"member_id": OWN_MEMBER}}), 1)
        (outbox,) = history.outboxes.values()
        for number in range(DROPPED_VERSIONS_MIN + 1):
            outbox.put_version(b"%d" % number, encode_version(10 if number else 11, 0, OWN_MEMBER))
        while store.write_batch():
            outbox.forget(10)
        asyncio.run(compact_versions(Compactor(store, DiskSpace("n1", lambda: 0.0), lambda: 0.0), [history]))
        assert store.property_text(Family.DATA, "num-deletes-active-mem-table") == "0"
        assert "# entries=1; # deletions=0;" in store.property_text(Family.DATA, "aggregated-table-properties")


def test_full_disk_pauses_global_table_backfill_but_not_replication(region: Region) -> None:
    space = region.cluster.settle(PARTITION).host.space
    space.gauge = Gauge(free_bytes=lambda: 0)
    assert region.merge((KEY, "a", 1))
    catalog = simulated_catalog(version=2)
    catalog.tables.add(table_id=TABLE_ID, load_job_json=b"{}")
    region.cluster.publish(catalog)
    assert region.submit(PARTITION, merge_of((KEY, "b", 2))).status == data_pb2.OVERLOADED
    assert list(space.waiting_jobs()) == ["copying a global table"]
    space.gauge = Gauge()
    assert region.merge((KEY, "b", 2))


def test_full_cross_region_replication_queue_drops_the_oldest_half(region: Region) -> None:
    for value in "abcd":
        region.write(KEY, value)
    history = region.cluster.leader(PARTITION).data_states()[PARTITION].history
    assert trim_of_outboxes(history, 4 * history.size_bytes) is None
    assert not list(trims_for_space(history, 1))
    history.is_full = True
    assert not history.refuses(TABLE_ID)
    trim = trim_of_outboxes(history, history.size_bytes)
    assert trim is not None
    assert trim.trim == time_of(region.sent_rows().versions[1])


def test_strongly_consistent_global_table_rejects_requests_that_bypass_its_log() -> None:
    region, txn_id = Region(QuietCluster()), transaction_id()
    votes = region.votes(txn_id, [put(KEY, "slipped in"), put(key_in(2), "too")])
    region.open(is_strong=True)
    region.commit(txn_id, votes)
    assert list(map(time_of, region.stored_rows().versions)) == [0], "any slot of the journal has a later version"
    assert region.write(KEY, "direct") == data_pb2.UNAVAILABLE
    read = data_pb2.Operation(kind=data_pb2.GET_STRONG, table_id=TABLE_ID, key=item_key(KEY))
    assert region.submit(PARTITION, read).status == data_pb2.UNAVAILABLE
    read.flags = data_pb2.BEHIND_JOURNAL
    assert from_item(region.submit(PARTITION, read).item) == "slipped in"


def test_write_retry_is_rejected_once_the_table_stops_being_strongly_consistent() -> None:
    region, retry = Region(QuietCluster()), put(KEY, "twice")
    region.open(is_strong=True)
    retry.request_id, retry.owner, retry.issued_at = bytes(16), data_pb2.CLIENT_AGAIN, region.state.applied_time
    region.command_outbox(drop=True)
    assert region.submit(PARTITION, retry).status == data_pb2.FORGOTTEN
    assert region.write(KEY, "new") == data_pb2.OK
