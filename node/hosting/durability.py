"""Tracks which write batches are synced, and holds back each message until its batch is durable. Pure.

Invariant 2: a message that depends on a journal write is sent only after the end of a sync that started after that
write. A sync covers only the batches that were written before it started.
"""

from collections import deque
from collections.abc import Callable


class Durability[Held]:
    """Numbers the write batches that contain journal writes, and holds back messages until their batch is synced."""

    def __init__(self) -> None:
        self._collecting = False
        self._written = 0
        self._syncing = 0
        self._synced = 0
        self._held: deque[tuple[int, Held]] = deque()

    def __len__(self) -> int:
        return len(self._held)

    @property
    def must_hold(self) -> bool:
        """Whether any journal write is not durable yet, including those in the batch that is still being built."""
        return self._collecting or self.wants_sync

    @property
    def wants_sync(self) -> bool:
        return self._written > self._synced

    def journal_changed(self) -> None:
        """Note that the current batch contains a journal write and must be synced."""
        self._collecting = True

    def hold(self, item: Held) -> None:
        """Hold `item` until all journal writes so far are durable."""
        self._held.append((self._written + (1 if self._collecting else 0), item))

    def revise(self, change: Callable[[Held], Held | None]) -> None:
        """Replace each held item with the result of `change`, and drop those for which it returns None."""
        revised = [(number, change(item)) for number, item in self._held]
        self._held = deque([(number, item) for number, item in revised if item is not None])

    def batch_written(self) -> None:
        if self._collecting:
            self._collecting = False
            self._written += 1

    def start_sync(self) -> bool:
        """Begin a sync of all written batches. Return False if a sync is already running or none is needed."""
        if self._syncing or not self.wants_sync:
            return False
        self._syncing = self._written
        return True

    def sync_ended(self) -> list[Held]:
        """Finish the running sync, and return the items that it releases, in the order in which they were held."""
        self._synced, self._syncing = self._syncing, 0
        released: list[Held] = []
        while self._held and self._held[0][0] <= self._synced:
            released.append(self._held.popleft()[1])
        return released
