"""A store wrapper whose writes, syncs and reads fail, slow down or hang according to the fault rules.

Invariant: an injected failure raises an OSError like a real disk, so the node must stop. Unless they hang, reads go
directly to the wrapped store and have no overhead.
"""

import errno
import os
import threading

from node.faults.plan import NO_MACHINE_EFFECTS, MachineEffects
from replication.ports import Family, Miss, NotCached, Pairs, Store
from runtime.clock import Clock


class InjectedError(OSError):
    """A disk error caused by a fault rule."""


def _miss_key(family: Family, key: bytes) -> bytes | None:
    raise NotCached([Miss(family, key)])


def _miss_range(family: Family, start: bytes, end: bytes, backward: bool) -> Pairs:
    if start < end:
        raise NotCached([Miss(family, start, end, backward)])
    return iter(())


class FaultyStore:
    """Implements replication.ports.Store by wrapping another store."""

    def __init__(self, store: Store, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        # The sync thread reads this, so it is replaced as a whole and never mutated.
        self._effects = NO_MACHINE_EFFECTS
        self._changed = threading.Condition()
        self.get = store.get
        self.scan = store.scan
        self.scan_back = store.scan_back
        self.get_cached = store.get_cached
        self.scan_cached = store.scan_cached
        self.freeze = store.freeze
        self.put = store.put
        self.delete = store.delete
        self.delete_range = store.delete_range
        self.close = store.close

    def change(self, effects: MachineEffects) -> None:
        """Apply new effects. A sync that is being delayed recomputes its remaining delay."""
        # A small table is cached completely, so its requests would never notice that reads hang.
        self.get_cached = _miss_key if effects.reads_hang else self._store.get_cached
        self.scan_cached = _miss_range if effects.reads_hang else self._store.scan_cached
        with self._changed:
            self._effects = effects
            self._changed.notify_all()

    def load(self, misses: list[Miss]) -> None:
        """Load the misses, once no rule makes reads hang."""
        with self._changed:
            self._changed.wait_for(lambda: not self._effects.reads_hang)
        self._store.load(misses)

    @property
    def is_full(self) -> bool:
        return self._effects.disk_full

    def write_batch(self) -> bool:
        """Write the batch, or raise InjectedError (ENOSPC) if a rule simulates a full disk."""
        if self._effects.disk_full:
            raise InjectedError(errno.ENOSPC, f"{os.strerror(errno.ENOSPC)} (injected by a fault rule)")
        return self._store.write_batch()

    def sync(self) -> None:
        """Sync after any injected delay, or raise InjectedError (EIO) if a rule makes syncs fail."""
        started_at = self._clock.monotonic()
        with self._changed:
            while (left_s := started_at + self._effects.sync_delay_s - self._clock.monotonic()) > 0:
                self._changed.wait(left_s)
            if self._effects.sync_fails:
                raise InjectedError(errno.EIO, f"{os.strerror(errno.EIO)} during a sync (injected by a fault rule)")
        self._store.sync()
