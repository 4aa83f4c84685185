"""Could every partition be written through this router now?

Asked by router.http for `trizone status`, health checks and consoles. Connections alone do not tell: a paused or cut
off node keeps its own for seconds, and a leader may have lost its followers. So each partition is read strongly, which
takes what a write takes but for the disk: a leader that this router reaches and a majority that follows it. Invariant:
one round of reads is under way at a time, whoever asks meanwhile shares it, and each ends within limits.WRITE_CHECK_MS.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Protocol

from router import limits
from router.routing.pending import Failure, Pending
from topology.condition import named
from topology.placement import CATALOG_PARTITION
from wire import data_pb2

ReasonCallback = Callable[[str], None]


class CheckPort(Protocol):
    """What the check needs of the dispatcher."""

    def submit(self, pending: Pending) -> None:
        """Route an operation."""
        ...

    def deadline_in_s(self, delay_ms: int) -> float:
        """The moment that is so far away, as deadlines are told."""
        ...


class _ProbeRead(Pending):
    """A strong read of a key that no table has."""

    __slots__ = ("_ended",)

    def __init__(self, partition: int, deadline_s: float, ended: Callable[[int, bool], None]) -> None:
        super().__init__(data_pb2.GET_STRONG, partition)
        self.deadline_s = deadline_s
        self._ended = ended

    def complete(self, result: data_pb2.Result) -> None:
        del result
        self._ended(self.partition, True)

    def give_up(self, failure: Failure) -> None:
        # A full queue is load: were it called ill, its check would have a busy router killed.
        self._ended(self.partition, failure is Failure.OVERLOADED)


class WriteCheck:
    """`run` calls back with why writes fail; with an empty text when every partition takes them."""

    def __init__(self, port: CheckPort, partitions: Callable[[], Collection[int]]) -> None:
        """`partitions`: those of the catalog that the router serves from; none: it has no catalog yet."""
        self._port = port
        self._partitions = partitions
        self._waiting: list[ReasonCallback] = []
        self._probed: Sequence[int] = ()
        self._remaining = 0
        self._unreachable: list[int] = []

    def run(self, callback: ReasonCallback) -> None:
        """Find out now."""
        partitions = self._partitions()
        if not partitions:
            callback("has no catalog yet")
            return
        self._waiting.append(callback)
        if len(self._waiting) == 1:
            self._begin(sorted({CATALOG_PARTITION, *partitions}))

    def _begin(self, partitions: Sequence[int]) -> None:
        self._probed, self._unreachable = partitions, []
        # All at once: an answer may come before the next question is asked.
        self._remaining = len(partitions)
        deadline_s = self._port.deadline_in_s(limits.WRITE_CHECK_MS)
        for partition in partitions:
            self._port.submit(_ProbeRead(partition, deadline_s, self._ended))

    def _ended(self, partition: int, is_reached: bool) -> None:
        if not is_reached:
            self._unreachable.append(partition)
        self._remaining -= 1
        if not self._remaining:
            waiting, self._waiting = self._waiting, []
            reason = reason_of(self._unreachable, self._probed)
            for callback in waiting:
                callback(reason)


def reason_of(unreachable: Collection[int], probed: Collection[int]) -> str:
    """In words, for people, which partitions have no majority within reach; empty for none."""
    if not unreachable:
        return ""
    if len(unreachable) == len(probed):
        return "cannot reach a majority"
    return f"cannot reach a majority for {named(unreachable)}"
