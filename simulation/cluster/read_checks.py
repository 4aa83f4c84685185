"""Checks that a strong read is served from a state with every entry that was committed before the read arrived."""

from collections.abc import AsyncIterator, Iterable
from typing import TYPE_CHECKING, Any

from simulation.base.situations import READ_UNDER_LEASE
from simulation.network.pipes import StreamHandler
from wire import data_pb2

if TYPE_CHECKING:
    from simulation.cluster.process import Process

_STRONG_READS = frozenset((data_pb2.GET_STRONG, data_pb2.RANGE_STRONG, data_pb2.CATALOG_READ))


class ReadWatch:
    def __init__(self, process: Process) -> None:
        self._process = process
        self._checks = process.machine.checks
        # By operation id: the read's group, and the lowest applied index at which it may be served.
        self._waiting: dict[int, tuple[int, int]] = {}

    def arrived(self, operations: Iterable[data_pb2.Operation]) -> None:
        for operation in operations:
            if operation.kind in _STRONG_READS and (commit := self._checks.majorities.newest.get(operation.partition)):
                self._waiting[operation.id] = operation.partition, commit.position[1]

    def answered(self, results: Iterable[data_pb2.Result]) -> None:
        for result in results:
            if (read := self._waiting.pop(result.id, None)) is None or result.status != data_pb2.OK:
                continue
            group_id, index = read
            replica = self._process.host.replicas.get(group_id)
            if replica is not None and self._checks.leases.holds_lease(replica.group):
                self._checks.situations.add(READ_UNDER_LEASE)
            if replica is not None and replica.state.applied_index < index:
                raise self._process.machine.world.violation(
                    f"group {group_id}: {self._process.node_id} answers a strong read at index "
                    f"{replica.state.applied_index}, but entry {index} was committed before it arrived"
                )


class _WatchedFrames:
    def __init__(self, frames: AsyncIterator[data_pb2.RouterFrame], watch: ReadWatch) -> None:
        self._frames = frames
        self._watch = watch

    def __aiter__(self) -> _WatchedFrames:
        return self

    async def __anext__(self) -> data_pb2.RouterFrame:
        frame = await anext(self._frames)
        self._watch.arrived(frame.operations[:])
        return frame


def watched_pipe(process: Process, pipe: StreamHandler) -> StreamHandler:
    async def serve(frames: AsyncIterator[data_pb2.RouterFrame], context: Any) -> AsyncIterator[data_pb2.NodeFrame]:
        watch = ReadWatch(process)
        async for frame in pipe(_WatchedFrames(frames, watch), context):
            watch.answered(frame.results[:])
            yield frame

    return serve
