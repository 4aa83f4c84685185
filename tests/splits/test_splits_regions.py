"""Global tables at a split: the outbox and cursors of the child, and work that must reach every partition."""

import asyncio
from dataclasses import astuple
from types import SimpleNamespace

import orjson
import pytest

from dynamo.keys import KeyAttribute, KeySchema
from node.machine.stream import StreamRecords
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from router.routing.partition_map import PartitionMap
from services.global_tables.cursors import Cursor, Cursors, peer_key
from services.global_tables.merging import drop_versions, merge, seal_outbox
from services.global_tables.strong.calls import COPY
from services.global_tables.strong.methods import METHODS
from services.jobs.cluster import Cluster, PartitionMoved
from topology.catalog.global_tables import outbox_name
from wire import catalog_pb2, data_pb2, journal_pb2

pytestmark = pytest.mark.unit

PEER = catalog_pb2.Member(id=7)
# The first byte of each partition's range, and its parent. Partitions 1 and 2 are the founding ones.
FAMILY = {1: (0x00, 0), 2: (0x80, 0), 3: (0x40, 1), 4: (0x60, 3)}
KEYS = [bytes([first]) * 17 for first in (0x10, 0x50, 0x51, 0x90)]


def map_of(count: int) -> PartitionMap:
    partitions = [
        catalog_pb2.Partition(id=number, first_hash=bytes([first]).ljust(16, b"\0"), parent=parent)
        for number, (first, parent) in FAMILY.items()
    ]
    return PartitionMap(catalog_pb2.Catalog(partitions=partitions[:count]))


def loaded(saved: dict[str, object], partitions: int) -> Cursors:
    cursors = Cursors(orjson.loads(orjson.dumps({"peers": {peer_key(PEER): {"cursors": saved}}})), PEER)
    cursors.cover(map_of(partitions))
    return cursors


def after_two_splits(copied_hash: str | None = None) -> Cursors:
    return loaded({"1": [0, 10, copied_hash, 0], "2": [0, 20, None, 0]}, 4)


def test_child_partition_inherits_cross_region_replication_state() -> None:
    kept = {"epoch": 2, "horizon": 150, "forgotten_key": b"k", "is_sealed": True, "clock": 900}
    stored = data_pb2.StreamShards(view={"member_id": 5}, shards=[{"start": 100}], **kept)
    expected = data_pb2.StreamShards(parent_partition=1, parent_position=120)
    expected.MergeFrom(stored)
    stored.trimmed_position = 120
    assert StreamRecords(MemoryStore(), keyspace.prefix(1, 1), 9, stored).split(1, 200, 30) == expected


def test_replication_progress_is_saved_in_the_old_format_if_no_partition_has_split() -> None:
    saved = {"1": (0, 10, None, 0), "2": (1, 20, "ab", 5)}
    assert loaded(saved, 2).to_json() == saved


@pytest.mark.parametrize("copied_hash", [None, "5f"])
def test_initial_copy_to_a_new_region_keeps_its_progress_after_a_split(copied_hash: str | None) -> None:
    cursors = after_two_splits(copied_hash).by_partition
    assert [astuple(cursors[child]) for child in (3, 4)] == [(0, 0, copied_hash, 0, 1), (0, 0, copied_hash, 0, 3)]


def test_child_partition_is_copied_in_full_if_its_parent_was_never_replicated() -> None:
    assert loaded({}, 3).by_partition[3] == Cursor()


def test_new_partition_waits_for_its_ancestors_before_cross_region_replication() -> None:
    cursors = after_two_splits()
    assert not cursors.follows_parent(3, 11)
    assert not cursors.follows_parent(4, 0)
    cursors.by_partition[1].position = 11
    assert cursors.follows_parent(3, 11)
    assert cursors.follows_parent(4, 0)


def test_replication_recopies_split_partitions_if_unsent_writes_were_trimmed() -> None:
    cursors = loaded(after_two_splits().to_json(), 2)
    cursors.skip_to(1, 50)
    saved = loaded(cursors.to_json(), 4)
    assert [saved.by_partition[child] for child in (3, 4)] == [Cursor(), Cursor()]
    assert not saved.have_copied()


def test_recopying_a_partition_skips_children_that_replicate_independently() -> None:
    cursors = after_two_splits()
    assert cursors.follows_parent(3, 10)
    cursors.skip_to(1, 50)
    assert cursors.have_copied()


def test_remote_region_is_not_caught_up_until_new_partitions_are_replicated() -> None:
    before = {1: 10, 2: 20}
    unsplit = loaded({"1": [0, 10, None, 0], "2": [0, 20, None, 0]}, 2)
    assert unsplit.have_sent(0, before)
    assert not unsplit.have_sent(0, before | {3: 0})
    unsplit.cover(map_of(3))
    unsplit.skip_to(1, 50)
    assert not unsplit.have_sent(0, before)


class SplittingCluster(Cluster):
    """Holds KEYS. Partition 1 splits after some operations, and only its refusal corrects the map."""

    def __init__(self, operations_before_split: int) -> None:
        group = catalog_pb2.GlobalTable(own_id=5, is_strong=True)
        schema = KeySchema(KeyAttribute("pk", "S"), None)
        self.table = SimpleNamespace(global_table=group, key_schema=schema, awaits_encryption=False)
        self.copy = SimpleNamespace(
            partition_map=map_of(2),
            recordings={outbox_name(group): catalog_pb2.Stream(stream_id=9)},
            tables=SimpleNamespace(find=lambda _region, _name: self.table),
        )
        self.clock, self.offload = SimpleNamespace(monotonic=float), None
        self.merged: set[bytes] = set()
        # For each key, the marks and merges that its partition has received.
        self.received = dict.fromkeys(KEYS, 0)
        self._left = operations_before_split

    async def submit(self, kind, partition, _table_id, item=b"", *, splits=0, **_options) -> bytes:
        self._left -= 1
        real = map_of(2 if self._left >= 0 else 3)
        if splits < real.splits[partition]:
            self.copy.partition_map = real
            raise PartitionMoved
        own = [key for key in KEYS if real.locate(key[:16]) == partition]
        if kind == data_pb2.VERSIONS_READ:
            keys = [key for key in own if key > data_pb2.BaseRead.FromString(item).after]
            return data_pb2.VersionedPage(rows={"keys": keys[:1]}).SerializeToString()
        if kind != data_pb2.RECORDING_STATE:
            self.received |= {key: self.received[key] + 1 for key in own}
        if kind == data_pb2.MERGE:
            self.merged |= set(data_pb2.Merge.FromString(item).rows.keys) & set(own)
            return data_pb2.MergeAnswer(is_complete=True).SerializeToString()
        return b""


@pytest.mark.parametrize("step", range(4))
def test_global_table_updates_reach_both_halves_of_a_splitting_partition(step: int) -> None:
    sealed, dropping, clocked, merging = (SplittingCluster(step) for _ in range(4))
    asyncio.run(seal_outbox(sealed, 9))
    asyncio.run(drop_versions(dropping, 9, 100))
    asyncio.run(merge(clocked, clocked.table, data_pb2.VersionedRows(), clock=100))
    asyncio.run(merge(merging, merging.table, data_pb2.VersionedRows(keys=KEYS, items=KEYS, versions=KEYS)))
    assert min(sealed.received.values()) >= 2
    assert all(dropping.received.values())
    assert all(clocked.received.values())
    assert merging.merged == set(KEYS)


@pytest.mark.parametrize("step", range(0, 12, 3))
@pytest.mark.parametrize("place", [0, 1], ids=["from_the_start", "begun_by_an_older_router"])
def test_table_copy_sends_each_row_once_despite_a_partition_split(step: int, place: int) -> None:
    cluster, copied = SplittingCluster(step), []
    request, partitions = journal_pb2.CopyRequest(receiver_id=5, partition_place=place), place + 1
    while request.partition_place < partitions:
        call = SimpleNamespace(target="west", body=request.SerializeToString())
        page = journal_pb2.CopyPage.FromString(asyncio.run(METHODS[COPY](cluster, call)))
        copied += page.rows.keys
        partitions = page.partitions
        request.partition_place += not page.rows.keys
        request.after = page.rows.keys[-1] if page.rows.keys else b""
    assert copied == KEYS
