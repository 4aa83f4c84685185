"""The time as both this machine and the nodes see it, so that no irreversible deletion relies on a single clock."""

from typing import Final

from services.jobs.cluster import Cluster
from wire import data_pb2

# With this stream id, the partitions report only their time.
_NO_RECORDING: Final = 0


async def _time_of_nodes_ms(cluster: Cluster) -> int:
    states = await cluster.recording_states(_NO_RECORDING)
    return max(state.applied_time for state in states.values()) >> 16


async def closed_time_ms(cluster: Cluster, partition: int) -> int:
    """Return the partition's current time. It will commit nothing more with an earlier time. Raises DynamoError."""
    splits = cluster.partition_map.splits[partition]
    # The time of an idle partition advances only with a log entry.
    await cluster.submit(data_pb2.RECORDING_MARK, partition, _NO_RECORDING, splits=splits)
    state = await cluster.submit(data_pb2.RECORDING_STATE, partition, _NO_RECORDING, splits=splits)
    return data_pb2.RecordingState.FromString(state).applied_time >> 16


async def agreed_time_ms(cluster: Cluster) -> int:
    """Return a time that both this machine and the nodes have reached."""
    return min(await _time_of_nodes_ms(cluster), cluster.steady_clock.wall_ms())


async def latest_time_ms(cluster: Cluster) -> int:
    """Return the later of the nodes' and this machine's time, so that a slow clock cannot shorten a waiting period."""
    return max(await _time_of_nodes_ms(cluster), cluster.clock.wall_ms())
