"""Positions in shards whose EndingSequenceNumber is that of their last record."""

import pytest
from trizone.positions import Shard, locate

pytestmark = pytest.mark.unit

LINEAGE = [Shard("parent", None, 100, 150), Shard("empty", "parent", 200, 200), Shard("open", "empty", 300, None)]


@pytest.mark.parametrize(
    ("number", "found"),
    [(150, {"parent": 150}), (151, {"empty": 200}), (201, {"open": 300}), (350, {"open": 350})],
)
def test_stream_position_moves_to_the_child_shard_only_after_the_last_record(number, found):
    assert locate(LINEAGE, {"parent": number}) == found
