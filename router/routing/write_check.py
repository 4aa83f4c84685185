"""Checks whether every partition accepts writes through this router, for `GET /writes`.

Open connections do not prove that: a paused or isolated node keeps its connection for seconds, and a leader may have
lost its followers. So the check sends a strong read to each partition. Apart from the disk, that needs the same as a
write: a reachable leader with a majority. Invariants: at most one round of reads is in flight, concurrent callers share
it, and it ends within limits.WRITE_CHECK_MS.
"""

from collections.abc import Callable, Collection, Sequence
from typing import Protocol

from router import limits
from router.routing.pending import Failure, Pending
from topology.placement.assignment import CATALOG_PARTITION
from topology.status.health import describe_partitions
from wire import data_pb2
from wire.router_health import SLOW_RESPONSES

ReasonCallback = Callable[[str], None]


class CheckPort(Protocol):
    def submit(self, pending: Pending) -> None: ...

    def deadline_in_s(self, delay_ms: int) -> float: ...

    def has_responded(self, node_id: str, within_ms: int) -> bool: ...


class _ProbeRead(Pending):
    """A strong read of a key that no table has."""

    __slots__ = ("_ended",)

    def __init__(self, partition: int, deadline_s: float, ended: Callable[[Pending, bool], None]) -> None:
        super().__init__(data_pb2.GET_STRONG, partition)
        self.deadline_s = deadline_s
        self._ended = ended

    def complete(self, result: data_pb2.Result) -> None:
        del result
        self._ended(self, True)

    def give_up(self, failure: Failure) -> None:
        # A full queue only indicates load. Reporting it as a failure would let health checks kill a busy router.
        self._ended(self, failure is Failure.OVERLOADED)


class WriteCheck:
    def __init__(self, port: CheckPort, partitions: Callable[[], Collection[int]]) -> None:
        """`partitions` returns the partitions in the router's catalog, and is empty until the first catalog."""
        self._port = port
        self._partitions = partitions
        self._waiting: list[ReasonCallback] = []
        self._probed: Sequence[int] = ()
        self._remaining = 0
        self._unreachable: list[int] = []
        self._is_slow = False

    def run(self, callback: ReasonCallback) -> None:
        """Call back with the reason why writes would fail, or with "" if every partition accepts them."""
        partitions = self._partitions()
        if not partitions:
            callback("has no catalog yet")
            return
        self._waiting.append(callback)
        if len(self._waiting) == 1:
            self._begin(sorted({CATALOG_PARTITION, *partitions}))

    def _begin(self, partitions: Sequence[int]) -> None:
        self._probed, self._unreachable, self._is_slow = partitions, [], False
        # Set the count up front, because a probe may end before the next one is submitted.
        self._remaining = len(partitions)
        deadline_s = self._port.deadline_in_s(limits.WRITE_CHECK_MS)
        for partition in partitions:
            self._port.submit(_ProbeRead(partition, deadline_s, self._ended))

    def _ended(self, probe: Pending, is_reached: bool) -> None:
        # A leader without a majority would have refused the probe by now, unless the probe is still in a queue.
        if not is_reached and probe.attempts == 1 and self._port.has_responded(probe.node, limits.WRITE_CHECK_MS // 2):
            self._is_slow = True
        elif not is_reached:
            self._unreachable.append(probe.partition)
        self._remaining -= 1
        if not self._remaining:
            waiting, self._waiting = self._waiting, []
            reason = reason_of(self._unreachable, self._probed) or (SLOW_RESPONSES if self._is_slow else "")
            for callback in waiting:
                callback(reason)


def reason_of(unreachable: Collection[int], probed: Collection[int]) -> str:
    """Describe for an operator which partitions have no reachable majority. Returns "" if there are none."""
    if not unreachable:
        return ""
    if len(unreachable) == len(probed):
        return "cannot reach a majority"
    return f"cannot reach a majority for {describe_partitions(unreachable)}"
