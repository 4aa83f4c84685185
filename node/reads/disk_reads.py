"""Loads cache misses in threads, so that no request waits for the disk reads of another (docs/decisions/0044).

An operation that gets NotCached is set aside, and runs again from the start once its rows are loaded. Invariant: a
thread only fills caches. Every value is read on the event loop, so a slow load can never return a stale value.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from node.base.disk_watch import SLOW_FOR_S, DiskWatch
from node.base.interfaces import Compute
from node.machine.state import PartitionState
from node.sessions.router import RouterSession
from node.storage import keyspace
from node.storage.read_ahead import DISK_PROBE
from replication.ports import Miss, NotCached
from wire import data_pb2

THREADS_MAX: Final = 16
# Handing work to a thread costs more than a read from the page cache. So a thread takes several keys at once. Their
# number grows by one after a fast load, and falls to what fits into BATCH_S after a slow one. On a slow disk, each key
# therefore gets its own thread.
BATCH_S: Final = 0.01
BATCH_KEYS_MAX: Final = 32
# While this many gets wait for the disk, further gets that miss are rejected as OVERLOADED.
GETS_WAITING_MAX: Final = 2048
# While this many misses are queued, no request gets a load. A write that has expired leaves its misses in the queue.
MISSES_QUEUED_MAX: Final = 16_384
# The time between two probes of a disk that seems healthy.
PROBE_INTERVAL_S: Final = 1.0
# The same for a slow disk. Two probes fit into SLOW_FOR_S, so one fast read does not clear the disk.
SLOW_PROBE_INTERVAL_S: Final = SLOW_FOR_S / 3


class _Waiter:
    __slots__ = ("is_request", "loaded", "missing")

    def __init__(self, missing: int, loaded: Callable[[], None], is_request: bool) -> None:
        self.is_request = is_request
        self.missing = missing
        self.loaded = loaded


class DiskReads:
    """The queue for the disk reads of all replicas of a node."""

    def __init__(
        self,
        load: Callable[[list[Miss]], None],
        in_thread: Compute,
        call_soon: Callable[[Callable[[], None]], object],
        monotonic: Callable[[], float],
        timeout_s: float = 0.0,
    ) -> None:
        self.watch = DiskWatch("read", timeout_s)
        # Whether requests that miss the cache get no load.
        self.is_rejecting = False
        self._load = load
        self._in_thread = in_thread
        self._call_soon = call_soon
        self._monotonic = monotonic
        # The misses that are queued or being loaded. Operations that miss the same rows share one load.
        self._waiters: dict[Miss, list[_Waiter]] = {}
        self._queue: deque[Miss] = deque()
        self._batch_keys = 1
        self._gets_waiting = 0
        self._probed_at = monotonic()
        self.loads_total = 0

    def probe_if_due(self, now: float, led_groups: Callable[[], list[int]], *, is_idle: bool) -> None:
        """Test the disk periodically. A follower may read nothing, and would seem fit to lead although its reads hang.

        An idle node tests only a slow disk, and a leader only a healthy one.
        """
        is_slow = self.watch.is_slow(now)
        if now < self._probed_at + (SLOW_PROBE_INTERVAL_S if is_slow else PROBE_INTERVAL_S):
            return
        if not (self.watch.running or (led_groups() if is_slow else is_idle)):
            self._probed_at = now
            self.load([DISK_PROBE], lambda: None)

    def check_hung(self, now: float, led_groups: Callable[[], list[int]]) -> bool:
        """Return whether a read hangs. End the wait of all requests when they should be retried on another node."""
        was_rejecting, watch = self.is_rejecting, self.watch
        watch.poll(now)
        # Waiting for a slow disk makes sense only until other nodes have taken over.
        self.is_rejecting = watch.is_hung or (watch.is_overdue and not led_groups())
        if self.is_rejecting and not was_rejecting:
            for waiter in [waiter for waiters in self._waiters.values() for waiter in waiters]:
                if waiter.is_request and waiter.missing > 0:
                    waiter.missing = 0
                    waiter.loaded()
        return watch.is_hung

    def try_load(self, misses: list[Miss], read_again: Callable[[], None]) -> bool:
        """Like `load`, for a request that can be retried elsewhere. Returns False if reads hang or the queue is full.

        If reads begin to hang, `read_again` is called without the load.
        """
        if self.is_rejecting or len(self._queue) >= MISSES_QUEUED_MAX:
            return False
        self.load(misses, read_again, is_request=True)
        return True

    def load(self, misses: list[Miss], loaded: Callable[[], None], *, is_request: bool = False) -> None:
        """Load one or more misses, and then call `loaded` on the event loop, between two turns."""
        waiter = _Waiter(len(misses), loaded, is_request)
        if not self._queue:
            self._call_soon(self._start_threads)
        for miss in misses:
            waiters = self._waiters.setdefault(miss, [])
            if not waiters:
                self._queue.append(miss)
            waiters.append(waiter)

    def _start_threads(self) -> None:
        queue = self._queue
        while queue and len(self.watch.running) < THREADS_MAX:
            batch = [queue.popleft()]
            while queue and len(batch) < self._batch_keys and not (batch[0].end or queue[0].end):
                batch.append(queue.popleft())
            number = self.watch.started(self._monotonic())
            self._in_thread(partial(self._timed_load, batch), partial(self._ended, number, batch))

    def _timed_load(self, batch: list[Miss]) -> float:
        started_s = self._monotonic()
        self._load(batch)
        return self._monotonic() - started_s

    def _ended(self, number: int, batch: list[Miss], took_s: Any) -> None:
        if isinstance(took_s, Exception):
            raise took_s
        self.watch.ended(number, self._monotonic())
        self.loads_total += len(batch) - batch.count(DISK_PROBE)
        if took_s <= BATCH_S:
            self._batch_keys = min(BATCH_KEYS_MAX, self._batch_keys + 1)
        else:
            self._batch_keys = int(len(batch) * BATCH_S / took_s)
        for miss in batch:
            for waiter in self._waiters.pop(miss):
                waiter.missing -= 1
                if not waiter.missing:
                    waiter.loaded()
        self._start_threads()

    def get_item(self, state: PartitionState, session: RouterSession, operation: data_pb2.Operation) -> None:
        """Respond to a get now if its item is cached, and otherwise after a load. Hot path.

        A strong read needs no second confirmation of the leadership, because the stored state only gets newer.
        """
        try:
            item = state.get_cached(keyspace.item_key(operation.table_id, operation.key))
        except NotCached as error:
            get_again = partial(self._get_again, state, session, operation)
            if self._gets_waiting < GETS_WAITING_MAX and self.try_load(error.misses, get_again):
                self._gets_waiting += 1
                session.waiting_for_disk += 1
            else:
                session.refuse(operation.id, data_pb2.OVERLOADED)
            return
        session.respond_to_read(state, operation, item)

    def _get_again(self, state: PartitionState, session: RouterSession, operation: data_pb2.Operation) -> None:
        self._gets_waiting -= 1
        session.waiting_for_disk -= 1
        if state.is_deleted:
            session.refuse(operation.id, data_pb2.WRONG_PARTITION)
        elif not (session.closed or session.refuse_if_gone(state, operation.id, operation.table_id, operation.key)):
            self.get_item(state, session, operation)
