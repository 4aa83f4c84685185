"""The event loop of a node process, with the threads that run syncs, disk reads and expensive computations.

Invariant: syncs never overlap, and no sync or disk read is running when the store is closed.
"""

import asyncio
import queue
import sys
import threading
from collections.abc import Callable

from runtime.offload import Offload
from runtime.pacing import Pacer

# How long the event loop waits for the interpreter lock while a thread computes. Python's default is ten times that.
_SWITCH_INTERVAL_S = 0.0005

_Sync = tuple[Callable[[], None], Callable[[BaseException | None], None]]


class UvLoop:
    """Implements node.base.interfaces.Loop on the running asyncio event loop."""

    def __init__(self, pacer: Pacer) -> None:
        self._loop = asyncio.get_running_loop()
        self.call_spaced = pacer.call_later
        self.call_soon = self._loop.call_soon

        # A single thread runs all syncs in order. A plain queue is cheaper than an executor's futures.
        self._syncs: queue.SimpleQueue[_Sync | None] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._run_syncs, name="sync", daemon=True)
        self._thread.start()
        self._offloads: dict[str, Offload] = {}
        self._readers: list[Offload] = []
        self._idle_readers: list[Offload] = []
        self._computing = 0
        self._is_closed = False
        self._usual_switch_interval_s = sys.getswitchinterval()

    def close(self) -> None:
        """Wait for the running sync and reads, so that the store can be closed safely. Computations are abandoned."""
        self._is_closed = True
        self._syncs.put(None)
        self._thread.join()
        for reader in self._readers:
            reader.close()

    def _run_syncs(self) -> None:
        while (request := self._syncs.get()) is not None:
            sync, ended = request
            error: BaseException | None = None
            try:
                sync()
            except Exception as failure:
                error = failure
            self._loop.call_soon_threadsafe(ended, error)

    def sync_in_thread(self, sync: Callable[[], None], ended: Callable[[BaseException | None], None]) -> None:
        self._syncs.put((sync, ended))

    def compute_in_thread(self, thread: str, work: Callable[[], object], ended: Callable[[object], None]) -> None:
        def finish(result: object) -> None:
            self._computing -= 1
            if not self._computing:
                sys.setswitchinterval(self._usual_switch_interval_s)
            if not self._is_closed:
                ended(result)

        if thread not in self._offloads:
            # The callers bound the queue: one write for each partition, and the range reads that are open.
            self._offloads[thread] = Offload(self._loop, thread, waiting_max=sys.maxsize)
        self._computing += 1
        sys.setswitchinterval(_SWITCH_INTERVAL_S)
        self._offloads[thread].run(work, finish)

    def read_in_thread(self, work: Callable[[], object], ended: Callable[[object], None]) -> None:
        def finish(result: object) -> None:
            self._idle_readers.append(reader)
            if not self._is_closed:
                ended(result)

        if self._is_closed:
            return
        if self._idle_readers:
            reader = self._idle_readers.pop()
        else:
            # node.reads.disk_reads limits the number of reads, and thus of threads.
            reader = Offload(self._loop, "disk", waiting_max=1)
            self._readers.append(reader)
        reader.run(work, finish)
