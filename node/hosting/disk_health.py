"""Gives up a node's leaderships while a disk operation is overdue. Heartbeats continue, so no follower would notice."""

from collections.abc import Callable

from node.hosting.latency_watch import LatencyWatch
from node.hosting.replica_registry import NodeParts, Replicas
from node.hosting.turn_scheduler import Turns
from runtime.logs import get_logger

log = get_logger()


class DiskHealth:
    def __init__(self, parts: NodeParts, replicas: Replicas, turns: Turns, latency_watch: LatencyWatch) -> None:
        self._monotonic = parts.clock.monotonic
        self._reads = parts.disk_reads
        self._replicas = replicas
        self._turns = turns
        self._latency_watch = latency_watch
        # The kind of disk operation that hangs, "sync" or "read", or None.
        self.hung_operation: str | None = None

    @property
    def is_slow(self) -> bool:
        now = self._monotonic()
        return self._turns.syncs.watch.is_slow(now) or self._reads.watch.is_slow(now)

    @property
    def slow_s_left(self) -> float:
        return max(0.0, max(self._turns.syncs.watch.slow_until, self._reads.watch.slow_until) - self._monotonic())

    @property
    def declines_leadership(self) -> bool:
        """Whether this node ignores optional leadership transfers, because it would soon pass the leadership on."""
        return (self.is_slow or self._latency_watch.is_slow) and not self.hung_operation

    def check(self, now: float, led_groups: Callable[[], list[int]]) -> None:
        syncs, reads = self._turns.syncs, self._reads
        was_overdue = syncs.watch.is_overdue or reads.watch.is_overdue
        is_sync_hung, is_read_hung = syncs.check_hung(now), reads.check_hung(now, led_groups)
        if not (syncs.watch.is_overdue or reads.watch.is_overdue or was_overdue):
            return
        self.hung_operation = "sync" if is_sync_hung else "read" if is_read_hung else None
        is_hung = self.hung_operation is not None
        if syncs.watch.is_overdue:
            # This node's vote would wait for the disk too, so only a voter that can do without it may take over.
            self._latency_watch.hand_over(now, syncs.watch.poll(now))
        only_reads_wait = reads.watch.is_overdue and not syncs.watch.is_overdue
        for group_id, replica in self._replicas.items():
            replica.group.election.is_disk_hung = is_hung
            if only_reads_wait and replica.transfer.try_hand_over(now, is_optional=not is_hung):
                log.info("leadership_hand_over", partition=group_id, hung_operation="read")
                self._turns.wake(group_id)
