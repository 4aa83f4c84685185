"""Detection of shards without a consumer, from the replicas' status reports."""

import pytest

from topology.status.stream_readers import READ_STREAMS_MAX, partial_read_warning, unread_partitions
from wire import data_pb2 as pb

pytestmark = pytest.mark.unit


def node(reads: dict[int, dict[str, int]]) -> pb.NodeStatus:
    return pb.NodeStatus(replicas=[pb.ReplicaStatus(partition=n, stream_read_ago_ms=reads.get(n)) for n in range(4)])


@pytest.mark.parametrize(
    ("nodes", "unread"),
    [
        pytest.param([node({})], [1, 2, 3], id="no consumer"),
        pytest.param([node({1: {"arn": 0}, 2: {"other": 0}})], [2, 3], id="the first shard only"),
        pytest.param([node({1: {"arn": 5}}), node({2: {"arn": 9}, 3: {"arn": 900}})], [], id="at different nodes"),
        pytest.param([node({1: {"arn": 5}, 2: {"arn": 90_000}, 3: {"arn": 70}})], [2], id="one was abandoned"),
        pytest.param([node({n: {"arn": 600_000} for n in (1, 2, 3)})], [], id="a consumer that has finished"),
        pytest.param([node({1: dict.fromkeys(map(str, range(READ_STREAMS_MAX)), 0)})], [2, 3], id="a full report"),
    ],
)
def test_stream_shards_without_an_active_consumer_are_reported(nodes: list[pb.NodeStatus], unread: list[int]) -> None:
    assert unread_partitions("arn", nodes) == unread


def test_warning_is_shown_when_consumers_read_only_some_partitions_of_a_stream() -> None:
    assert [bool(partial_read_warning("Orders", unread, 6)) for unread in (0, 5, 6)] == [False, True, False]
