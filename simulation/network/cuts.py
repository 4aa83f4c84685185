"""Counts the overlapping cuts of each link, for the Raft network and the gRPC channels alike."""

from collections import Counter
from collections.abc import Callable

from simulation.base.world import World

# The source and the target.
Link = tuple[str, str]


class Cuts:
    def __init__(self, world: World, on_healed: Callable[[Link], None]) -> None:
        self._world = world
        self._on_healed = on_healed
        self._counts = Counter[Link]()
        # The number of calls to `heal_all`. It keeps the timer of an earlier cut from ending a later cut.
        self._healings = 0

    def __contains__(self, link: Link) -> bool:
        return self._counts.get(link, 0) > 0

    def add(self, link: Link, seconds: float | None) -> None:
        """Cut a link for `seconds`, or until it is healed."""
        self._counts[link] += 1
        healings = self._healings
        if seconds is not None:
            self._world.at(seconds, lambda: self._end_one(link) if healings == self._healings else None)

    def _end_one(self, link: Link) -> None:
        if self._counts[link] > 1:
            self._counts[link] -= 1
        else:
            self.heal(link)

    def heal(self, link: Link) -> None:
        if link in self:
            self._counts[link] = 0
            self._on_healed(link)

    def heal_all(self) -> None:
        self._healings += 1
        for link in list(self._counts):
            self.heal(link)
