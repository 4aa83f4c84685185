"""The store of a simulated node, which can also be rolled back to a time before its latest syncs."""

from collections import deque

from node.storage.in_memory import MemoryStore, _UnsyncedBatch
from simulation.base.world import World
from simulation.safety.split_sums import RangeSums

# Enough for several seconds of writes on a busy node.
_FORGETTABLE_BATCHES_MAX = 1000


class SimulatedStore(MemoryStore):
    def __init__(self, world: World) -> None:
        super().__init__(RangeSums())
        self._world = world
        # The batches that a disk which ignores syncs could still lose, each with the time of its sync.
        self._synced: deque[tuple[float, _UnsyncedBatch]] = deque(maxlen=_FORGETTABLE_BATCHES_MAX)

    @property
    def has_open_batch(self) -> bool:
        return bool(self._batch)

    def sync_first(self, batches: int) -> None:
        self._synced.extend([(self._world.now, written) for written in self._unsynced[:batches]])
        super().sync_first(batches)

    def flush(self) -> None:
        """Sync, and prevent any later rollback to before this moment."""
        self.sync()
        self._synced.clear()

    def crash(self, batches_kept: int = 0) -> SimulatedStore:
        survivor = SimulatedStore(self._world)
        vars(survivor).update(vars(super().crash(batches_kept)))
        survivor._synced = self._synced.copy()
        survivor._synced.extend([(self._world.now, written) for written in self._unsynced[:batches_kept]])
        return survivor

    def as_of(self, moment: float) -> SimulatedStore:
        """Return a copy without the batches that were synced after `moment`."""
        copy = self.crash()
        while copy._synced and copy._synced[-1][0] > moment:
            for family, key, value in reversed(copy._synced.pop()[1].before):
                copy._set(family, key, value)
        return copy
