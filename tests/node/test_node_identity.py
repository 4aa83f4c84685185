"""The identity of a data directory: its cluster, its node and its storage format."""

import orjson
import pytest

from node.storage import identity
from node.storage.identity import (
    STORAGE_FORMAT,
    DataMismatch,
    claim,
    has_old_format,
    identity_in,
    raise_format,
    stored_level,
)
from node.storage.in_memory import MemoryStore
from replication.log.group_records import put_membership
from replication.log.marks import clear_mark, has_lost_tail_mark, read_mark
from replication.membership import Membership
from replication.ports import Family
from wire.levels import FLOOR, LEVEL, STORAGE_FORMATS

pytestmark = pytest.mark.unit

IDENTITY = {"node_id": "n1", "cluster_id": "c", "partitions": {0: ("n1", "n2", "n3"), 1: ("n2", "n3", "n4")}}


@pytest.fixture
def store() -> MemoryStore:
    claimed = MemoryStore()
    claim(claimed, **IDENTITY)
    return claimed


def test_node_can_reopen_its_own_data_directory(store: MemoryStore) -> None:
    claim(store, **IDENTITY)


@pytest.mark.parametrize(
    ("other", "reason"),
    [
        pytest.param({"cluster_id": "d"}, "belongs to cluster c", id="another cluster"),
        pytest.param({"node_id": "n2"}, "belongs to node n1", id="another node"),
        pytest.param({"partitions": {0: ("n1", "n2", "n4")}}, "restore the original cluster.yaml", id="other members"),
    ],
)
def test_data_directory_of_another_node_or_cluster_is_rejected(
    store: MemoryStore, other: dict[str, object], reason: str
) -> None:
    with pytest.raises(DataMismatch, match=reason):
        claim(store, **{**IDENTITY, **other})


def test_unsupported_storage_format_error_names_the_found_and_supported_versions(store: MemoryStore) -> None:
    stored = orjson.loads(store.get(Family.META, b"identity") or b"")
    del stored["format"]
    store.put(Family.META, b"identity", orjson.dumps(stored))
    store.write_batch()
    with pytest.raises(DataMismatch, match=f"storage format 1, but this version supports up to {STORAGE_FORMAT}"):
        claim(store, **IDENTITY)


# ---------------------------------------------------------------------------------------------- after a lost disk
def test_node_rebuild_durably_marks_every_replica_as_rebuilding() -> None:
    store = MemoryStore()
    claim(store, **IDENTITY, rebuild_nonce=5)
    assert [read_mark(store, group_id) for group_id in (0, 1)] == [5, 5], "partition 1 may have moved to this node"
    assert store.crash().get(Family.META, b"identity") is not None
    assert read_mark(store.crash(), 0) == 5


def test_node_refuses_to_rebuild_from_peers_if_its_data_is_intact(store: MemoryStore) -> None:
    with pytest.raises(DataMismatch, match="its data is intact"):
        claim(store, **IDENTITY, rebuild_nonce=5)
    assert read_mark(store, 0) is None


@pytest.mark.parametrize("nonce", [None, 6])
def test_interrupted_node_rebuild_resumes_after_a_restart(nonce: int | None) -> None:
    store = MemoryStore()
    claim(store, **IDENTITY, rebuild_nonce=5)
    claim(store, **IDENTITY, rebuild_nonce=nonce)
    assert read_mark(store, 0) == 5


def test_node_with_intact_data_cannot_be_rebuilt_a_second_time() -> None:
    store = MemoryStore()
    claim(store, **IDENTITY, rebuild_nonce=5)
    clear_mark(store, 0)
    store.write_batch()
    assert read_mark(store, 1) == 5
    with pytest.raises(DataMismatch, match="its data is intact"):
        claim(store, **IDENTITY, rebuild_nonce=6)


def test_unfinished_replica_rebuild_survives_a_second_node_rebuild() -> None:
    store = MemoryStore()
    claim(store, **IDENTITY, rebuild_nonce=5)
    clear_mark(store, 0)
    put_membership(store, 1, Membership(("n1", "n2", "n3"), (), 40))
    store.write_batch()
    claim(store, **IDENTITY, rebuild_nonce=6)
    assert read_mark(store, 1) == 5


@pytest.mark.parametrize("older_format", [2, 4, 5, 17])
def test_older_storage_format_is_upgraded_when_the_store_is_opened(store: MemoryStore, older_format: int) -> None:
    stored = orjson.loads(store.get(Family.META, b"identity") or b"")
    stored["format"] = older_format
    store.put(Family.META, b"identity", orjson.dumps(stored))
    store.write_batch()
    assert has_old_format(store)
    claim(store, **IDENTITY)
    assert format_of(store.crash()) == STORAGE_FORMATS[FLOOR]


def format_of(store: MemoryStore) -> int:
    identity = identity_in(store)
    assert identity is not None
    return int(identity["format"])


def test_storage_format_rises_with_the_level_and_is_never_lowered(store: MemoryStore, monkeypatch) -> None:
    assert (format_of(store), stored_level(store), has_old_format(store)) == (STORAGE_FORMATS[FLOOR], FLOOR, False)
    monkeypatch.setattr(identity, "STORAGE_FORMATS", {**STORAGE_FORMATS, LEVEL + 1: STORAGE_FORMAT + 1})
    for level in (LEVEL + 1, FLOOR, 0):
        raise_format(store, level)
        store.write_batch()
        assert (format_of(store), stored_level(store)) == (STORAGE_FORMAT + 1, LEVEL + 1)


# ---------------------------------------------------------------------------------------------- after a lost tail
def test_replicas_are_marked_for_rebuild_whenever_the_disk_loses_recent_writes(store: MemoryStore) -> None:
    put_membership(store, 0, Membership(("n1", "n2", "n3")))
    store.write_batch()
    claim(store, **IDENTITY, cut_nonce=7)
    durable = store.crash()
    assert (read_mark(durable, 0), has_lost_tail_mark(durable, 0)) == (7, True)
    assert (read_mark(durable, 1), has_lost_tail_mark(durable, 1)) == (7, True), "the lost tail may have had it"
    claim(store, **IDENTITY, cut_nonce=8)
    assert (read_mark(store, 0), has_lost_tail_mark(store, 0)) == (8, True), "more votes may have been lost"


def test_wiped_replica_still_needs_a_full_rebuild_after_losing_its_log_tail() -> None:
    store = MemoryStore()
    claim(store, **IDENTITY, rebuild_nonce=5)
    put_membership(store, 0, Membership(("n1", "n2", "n3")))
    store.write_batch()
    claim(store, **IDENTITY, cut_nonce=7)
    assert (read_mark(store, 0), has_lost_tail_mark(store, 0)) == (7, False)


def test_node_that_lost_its_whole_log_does_not_start_as_a_new_node() -> None:
    store = MemoryStore()
    claim(store, **IDENTITY, cut_nonce=7)
    assert (read_mark(store, 0), has_lost_tail_mark(store, 0)) == (7, True)
