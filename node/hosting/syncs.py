"""Writes and syncs the batch that all groups of a node share, and holds back the messages that depend on the sync.

One sync runs at a time, in a thread, and the next one covers everything written in the meantime. Invariant 2: a message
that depends on a journal write is sent only after the sync that covers that write.
"""

import math
from collections.abc import Callable, Mapping
from typing import Final

from node.base.counters import NodeMetrics
from node.base.disk_watch import DiskWatch
from node.base.interfaces import HostSettings, Links, Loop
from node.hosting.durability import Durability
from replication.batching.appends import drop_group
from replication.messages import Kind, Message
from replication.ports import Family, Store
from replication.raft.replica import RaftReplica
from runtime.latency import Latency

# The process stops if a sync takes longer than this.
SYNC_STUCK_S: Final = 30.0
_PROBE_PAUSE_S_MAX: Final = 5.0
_UNUSED_KEY: Final = b"disk-probe"

# A message that waits for a sync: (target node, group id, message).
Held = tuple[str, int, Message]
# The groups that a sync covers, each with the last log index that it makes durable.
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
        """`ended` is called on the event loop after each sync, with any error. On success it must call `release`."""
        self._settings = settings
        self._groups = groups
        self._store = store
        self._links = links
        self._loop = loop
        self._monotonic = monotonic
        self._metrics = metrics
        self._ended = ended
        self.durability: Durability[Held] = Durability()
        self.watch = DiskWatch("sync", settings.replication.election_timeout_max_s)
        self.latency = Latency()
        self._sync_number = 0
        self._ended_at = -math.inf
        # The groups with journal writes since the last sync started.
        self._unsynced: set[int] = set()

    def send(self, group_id: int, target: str, message: Message, *, durable: bool) -> None:
        """Send a message. If `durable` is set, hold it until all journal writes so far are synced."""
        if durable and self.durability.must_hold:
            self.durability.hold((target, group_id, message))
        else:
            self._links.send(target, group_id, message)

    def journal_changed(self, group_id: int) -> None:
        """Note that the group's journal has added writes to the batch that must be synced."""
        self._unsynced.add(group_id)
        self.durability.journal_changed()

    def forget(self, group_id: int) -> None:
        """Drop the held messages of a deleted replica, because they describe a log that will no longer exist."""
        self._unsynced.discard(group_id)
        self.durability.revise(lambda held: without_group(held, group_id))
        self.durability.journal_changed()

    def write_and_sync(self) -> None:
        """Write the shared batch, and start a sync if one is needed and none is running."""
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
        now = self._monotonic()
        self._sync_number = self.watch.started(now)
        self.latency.started(now)
        self._loop.sync_in_thread(self._store.sync, lambda error: self._ended(covered, error))

    def release(self, covered: Covered) -> list[int]:
        """After a successful sync, send the messages that it releases. Return the groups that can commit or apply."""
        if self.watch.running:
            self._ended_at = self._monotonic()
            seconds = self.watch.ended(self._sync_number, self._ended_at)
            self._metrics.sync_seconds.observe(seconds)
            self.latency.completed(seconds)
        committing: list[int] = []
        for group, index in covered:
            if self._groups.get(group.group_id) is not group:
                continue  # the replica was deleted; if it has been reopened, this sync does not cover its new log
            if group.synced(index):
                committing.append(group.group_id)
        for target, group_id, message in self.durability.sync_ended():
            self._links.send(target, group_id, message)
        return committing

    def try_probe(self, now: float) -> bool:
        """Request a sync that only measures the disk, if it has been idle for long enough. The caller starts a turn."""
        if self.durability.must_hold or now - self._ended_at < min(2 * self.latency.completed_s, _PROBE_PAUSE_S_MAX):
            return False
        # Without a write, a sync would have nothing to do.
        self._store.delete(Family.META, _UNUSED_KEY)
        self.durability.journal_changed()
        return True

    def check_hung(self, now: float) -> bool:
        """Return whether the running sync hangs. Raises TimeoutError after SYNC_STUCK_S."""
        if (waited_s := self.watch.poll(now)) > SYNC_STUCK_S:
            raise TimeoutError(f"a disk sync has not completed after {waited_s:.0f} s")
        return self.watch.is_hung


def without_group(held: Held, group_id: int) -> Held | None:
    """Return a held message without its part about `group_id`, or None if it concerns only that group."""
    target, group, message = held
    if group == group_id:
        return None
    return (target, group, drop_group(message, group_id)) if message.kind is Kind.APPENDS_OK else held
