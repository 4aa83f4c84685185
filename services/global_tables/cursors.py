"""How far each partition of a member has been sent to each peer, as its job keeps it. Pure.

Invariant: a partition's cursor also stands for those of its descendants that have no cursor yet. So the cursors of one
peer always cover the ring, and they are saved together.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import astuple, dataclass, replace

from router.routing.partition_map import PartitionMap
from runtime.json_type import Json
from wire import catalog_pb2, data_pb2


@dataclass(slots=True)
class Cursor:
    """Of one partition and one peer. Stored as the list of its fields."""

    # topology.catalog.global_tables.epoch_of when the last copy began; -1: none has.
    epoch: int = -1
    # The outbox up to here is sent, or part of the copy.
    position: int = 0
    # The copy goes on behind this hash, in hexadecimal; None: it is done.
    copied_hash: str | None = ""
    # Since when something waits, by the wall clock; 0: nothing does.
    behind_since_ms: int = 0
    # The partition whose outbox may hold unsent writes of this partition's items, from before the split; 0: none.
    awaited_parent: int = 0

    def has_sent(self, epoch: int, position: int) -> bool:
        """Whether the peer has a copy of this epoch, and the outbox up to a position."""
        has_copy = self.epoch == epoch and self.copied_hash is None
        return has_copy and self.position >= position and not self.awaited_parent


class Cursors:
    """The cursors of one peer. They may include partitions that only an earlier worker has heard of."""

    def __init__(self, progress: Json, peer: catalog_pb2.Member) -> None:
        """Read them from a job's progress."""
        saved = progress.get("peers", {}).get(peer_key(peer), {}).get("cursors", {})
        self.by_partition = {int(partition): Cursor(*fields) for partition, fields in saved.items()}

    def to_json(self) -> Json:
        """The form in a job's progress. Releases without splits can read only four fields."""
        return {
            str(partition): astuple(cursor) if cursor.awaited_parent else astuple(cursor)[:4]
            for partition, cursor in self.by_partition.items()
        }

    def cover(self, partition_map: PartitionMap) -> None:
        """Give every partition a cursor. This must happen before a parent's feed uses the map's smaller range."""
        for partition in partition_map.splits:
            if partition not in self.by_partition:
                self.by_partition[partition] = self._inherited(partition_map.parents.get(partition, 0))

    def _inherited(self, parent: int) -> Cursor:
        """A child continues its parent's copy, and starts at the beginning of its own outbox."""
        cursor = self.by_partition.get(parent)
        return Cursor() if cursor is None or cursor.epoch < 0 else replace(cursor, position=0, awaited_parent=parent)

    def skip_to(self, partition: int, position: int) -> None:
        """Skip a partition's outbox up to a position, because a copy replaces it.

        That copy lacks the ranges of the descendants, so those that were waiting for the skipped writes copy too.
        """
        cursor = self.by_partition[partition]
        cursor.position, cursor.awaited_parent = position, 0
        for child, waiting in self.by_partition.items():
            if waiting.awaited_parent == partition:
                waiting.epoch, waiting.copied_hash = -1, ""
                self.skip_to(child, 0)

    def follows_parent(self, partition: int, parent_position: int) -> bool:
        """Whether the writes from before the partition's split are all sent. If so, its cursor stops waiting."""
        cursor = self.by_partition[partition]
        if cursor.awaited_parent:
            parent = self.by_partition[cursor.awaited_parent]
            if not parent.awaited_parent and parent.position >= parent_position:
                cursor.awaited_parent = 0
        return not cursor.awaited_parent

    def have_copied(self) -> bool:
        """Whether no copy is in progress or due."""
        return all(cursor.copied_hash is None for cursor in self.by_partition.values())

    def have_sent(self, epoch: int, positions: Mapping[int, int]) -> bool:
        """Whether the peer has all writes up to these positions, also those whose items have moved to a child since."""
        return positions.keys() <= self.by_partition.keys() and all(
            cursor.has_sent(epoch, positions.get(partition, 0)) for partition, cursor in self.by_partition.items()
        )


def peer_key(member: catalog_pb2.Member) -> str:
    """What `progress["peers"]` calls a member."""
    return f"{member.id:016x}"


def last_written(state: data_pb2.RecordingState) -> int:
    """The position of the last write in an outbox, trimmed or not."""
    return max(state.newest_position, state.trimmed_position)
