"""Which shards and parents DescribeStream lists when the two halves of a split are trimmed at different times."""

import pytest
from trizone.positions import Shard, leaves, locate, without_latecomers

from dynamo.streams.names import shard_id
from router.operations.streams.shards import listed_shards
from services.triggers.lineage import ENDED, advance_checkpoints, missed_shards
from wire import data_pb2

pytestmark = pytest.mark.unit

# Partition 1 splits at 3, and its child at 4. A shard is named by its partition and its start.
STARTS = {1: (1, 2, 3, 6), 2: (3, 4, 6), 3: (4, 6)}
PARENTS = {1: (0, 0), 2: (1, 2), 3: (2, 3)}
NAMES = {shard_id(start << 16, partition): f"{partition}{start}" for partition in STARTS for start in STARTS[partition]}


def stored(partition: int, trimmed: int) -> data_pb2.StreamShards:
    parent, parent_start = PARENTS[partition]
    return data_pb2.StreamShards(
        shards=[data_pb2.Shard(start=start << 16) for start in STARTS[partition] if start > trimmed],
        trimmed_shard_start=trimmed << 16,
        parent_partition=parent,
        parent_shard_start=parent_start << 16,
    )


@pytest.mark.parametrize(
    ("trimmed", "listed"),
    [
        pytest.param({}, "11 11>12 12>13 13>16 12>23 23>24 24>26 23>34 34>36", id="nothing is trimmed"),
        pytest.param({1: 2}, "12>13 13>16 12>23 23>24 24>26 23>34 34>36", id="both children name a trimmed parent"),
        pytest.param({1: 3}, "13>16 23 23>24 24>26 23>34 34>36", id="the moved half has lost its sibling"),
        pytest.param({2: 3}, "13 13>16 23>24 24>26 23>34 34>36", id="a trimmed child hides its ancestors"),
        pytest.param({3: 4}, "13 13>16 24 24>26 34>36", id="a trimmed grandchild hides its ancestors"),
    ],
)
def test_parent_shard_is_hidden_once_a_child_shard_is_trimmed_away(trimmed: dict[int, int], listed: str) -> None:
    shards = listed_shards({partition: stored(partition, trimmed.get(partition, 0)) for partition in STARTS})
    links = [">".join(NAMES[shard[key]] for key in ("ParentShardId", "ShardId") if key in shard) for shard in shards]
    assert " ".join(links) == listed


def test_trimmed_grandchild_hides_its_ancestors_when_it_has_a_lower_id_than_its_parent() -> None:
    child, grandchild = stored(2, trimmed=0), stored(3, trimmed=4)
    grandchild.parent_partition = 9
    shards = listed_shards({1: stored(1, trimmed=0), 9: child, 3: grandchild})
    assert min(shard["ShardId"] for shard in shards) == shard_id(3 << 16, 1)


@pytest.mark.parametrize(
    ("trimmed", "ended", "missed"),
    [
        pytest.param({2: 3}, "11", "23", id="the hidden parent was not read"),
        pytest.param({3: 4}, "11", "34", id="the hidden grandparent was not read"),
        pytest.param({1: 2}, "11", "12", id="two children name the same gap"),
        pytest.param({1: 2}, "12", "", id="the trimmed parent was read"),
        pytest.param({}, "11", "", id="nothing is trimmed"),
        pytest.param({2: 3}, "", "", id="a new function starts at the oldest record"),
    ],
)
def test_trigger_detects_shards_that_expired_unread(trimmed: dict[int, int], ended: str, missed: str) -> None:
    shards = listed_shards({partition: stored(partition, trimmed.get(partition, 0)) for partition in STARTS})
    before = {shard: ENDED for shard, name in NAMES.items() if name == ended}
    skipped = missed_shards(before, advance_checkpoints(before, shards), shards)
    assert [NAMES[shard] for shard in skipped] == missed.split()


def test_stream_reader_resumes_in_all_child_shards_after_the_parent_ends() -> None:
    shards = [Shard("parent", None, 100, 150), Shard("low", "parent", 200, 250), Shard("high", "parent", 200, None)]
    shards.append(Shard("next", "low", 300, None))
    assert locate(shards, {"parent": 260}) == {"high": 260, "next": 300}


def test_sdk_ignores_shards_created_while_it_is_listing_shards() -> None:
    parent = Shard("parent", None, 100, None)
    shards = [parent, Shard("high", "parent", 200, 250), Shard("next", "high", 300, None)]
    assert leaves(without_latecomers(shards)) == [parent]
