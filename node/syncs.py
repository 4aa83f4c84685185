"""Writes what all groups of a node have collected, makes it durable, and holds back what must not be said before.

Owned by node.turns, which calls it once per turn. One sync runs at a time, in a thread; the next one covers all that
was written meanwhile. Invariant 2: a message that tells of a journalled fact leaves after the sync that covers it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from node.durability import Durability
from node.metrics import NodeMetrics
from node.ports import HostSettings, Links, Loop
from node.sync_watch import SyncWatch
from replication.batching.appends import without
from replication.messages import Kind, Message
from replication.ports import Store
from replication.raft.replica import RaftReplica

# Target, group and message.
Held = tuple[str, int, Message]
# Groups whose journals a sync covers, each with the index up to which it does.
Covered = list[tuple[RaftReplica, int]]


class Syncs:
    def __init__(
        self,
        settings: HostSettings,
        groups: Mapping[int, RaftReplica],
        store: Store,
        links: Links,
        loop: Loop,
        monotonic: Callable[[], float],
        metrics: NodeMetrics,
        ended: Callable[[Covered, BaseException | None], None],
    ) -> None:
        """`ended` is called on the loop when a sync has ended, with its error; it calls `release` if there is none."""
        self._settings = settings
        self._groups = groups
        self._store = store
        self._links = links
        self._loop = loop
        self._monotonic = monotonic
        self._metrics = metrics
        self._ended = ended
        self.durability: Durability[Held] = Durability()
        self.watch = SyncWatch()
        # Groups whose journals collected something since the last sync began.
        self._unsynced: set[int] = set()

    def send(self, group_id: int, target: str, message: Message, *, durable: bool) -> None:
        """Send now, or after the sync of everything journalled so far."""
        if durable and self.durability.must_hold:
            self.durability.hold((target, group_id, message))
        else:
            self._links.send(target, group_id, message)

    def journal_changed(self, group_id: int) -> None:
        """The group's journal collected writes that need a sync."""
        self._unsynced.add(group_id)
        self.durability.journal_changed()

    def forget(self, group_id: int) -> None:
        """A replica is deleted: what waits for a sync tells of a log that will be gone by then."""
        self._unsynced.discard(group_id)
        self.durability.revise(lambda held: without_group(held, group_id))
        self.durability.journal_changed()

    def write_and_sync(self) -> None:
        """Write the shared batch, and begin a sync if one is wanted and none runs."""
        self._store.write_batch()
        self.durability.batch_written()
        if not self.durability.start_sync():
            return
        unsynced = [self._groups[group_id] for group_id in sorted(self._unsynced)]
        covered = [(group, group.journal.sync_starts()) for group in unsynced]
        self._unsynced.clear()
        if not self._settings.durable:
            self._ended(covered, None)
            return
        self.watch.started(self._monotonic())
        self._loop.sync_in_thread(self._store.sync, lambda error: self._ended(covered, error))

    def release(self, covered: Covered) -> list[int]:
        """A sync has ended well: send what waited for it. Returns the groups that can commit or apply."""
        if self.watch.started_at is not None:
            self._metrics.sync_seconds.observe(self.watch.ended(self._monotonic()))
        committing: list[int] = []
        for group, index in covered:
            if self._groups.get(group.group_id) is not group:
                continue  # it left meanwhile, and is perhaps back with another log: what was synced is not of that one
            if group.synced(index):
                committing.append(group.group_id)
        for target, group_id, message in self.durability.sync_ended():
            self._links.send(target, group_id, message)
        return committing

    def is_late(self, now: float, led_groups: Callable[[], list[int]]) -> bool:
        """Whether a disk hangs for so long that leaderships must go: nothing can commit here."""
        return self.watch.is_late(now, 2 * self._settings.replication.election_timeout_max_s, led_groups)


def without_group(held: Held, group_id: int) -> Held | None:
    """What a held message still says when the replica of a group is gone; None: nothing."""
    target, group, message = held
    if group == group_id:
        return None
    return (target, group, without(message, group_id)) if message.kind is Kind.APPENDS_OK else held
