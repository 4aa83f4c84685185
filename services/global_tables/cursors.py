"""Tracks how much of each partition has been sent to each peer. Stored in the job's progress. Pure.

Invariant: until a partition that was split off has a cursor of its own, its ancestor's cursor covers it. The cursors of
one peer therefore always cover the whole hash ring, and they are saved together.
"""

from collections.abc import Mapping
from dataclasses import astuple, dataclass, replace

from router.routing.partition_map import PartitionMap
from runtime.json_type import Json
from wire import catalog_pb2, data_pb2


@dataclass(slots=True)
class Cursor:
    """The replication progress of one partition to one peer. Stored as a list of its fields."""

    # The membership epoch (`epoch_of`) in which the last copy began, or -1 if there has been no copy.
    epoch: int = -1
    # The outbox up to this position has been sent, or is covered by the copy.
    position: int = 0
    # The copy resumes after this hexadecimal hash. None once the copy is complete.
    copied_hash: str | None = ""
    # The wall-clock time since which data has been waiting to be sent, or 0 if the peer is up to date.
    behind_since_ms: int = 0
    # The parent whose outbox may still hold unsent writes to this partition's items from before the split, or 0.
    awaited_parent: int = 0

    def has_sent(self, epoch: int, position: int) -> bool:
        """Whether the peer has been sent a full copy that began in `epoch`, and the outbox up to `position`."""
        has_copy = self.epoch == epoch and self.copied_hash is None
        return has_copy and self.position >= position and not self.awaited_parent


class Cursors:
    """How far each partition's writes have been sent to one peer.

    The cursors are loaded from the job's progress, so they may include partitions that this worker's map lacks so far.
    """

    def __init__(self, progress: Json, peer: catalog_pb2.Member) -> None:
        saved = progress.get("peers", {}).get(peer_key(peer), {}).get("cursors", {})
        self.by_partition = {int(partition): Cursor(*fields) for partition, fields in saved.items()}

    def to_json(self) -> Json:
        """Serialize the cursors for the job's progress.

        `awaited_parent` is omitted unless it is set, because releases that predate splits can read only four fields.
        """
        return {
            str(partition): astuple(cursor) if cursor.awaited_parent else astuple(cursor)[:4]
            for partition, cursor in self.by_partition.items()
        }

    def cover(self, partition_map: PartitionMap) -> None:
        """Give every partition a cursor. Call this before a parent's feed switches to its smaller, post-split range."""
        for partition in partition_map.splits:
            if partition not in self.by_partition:
                self.by_partition[partition] = self._inherited(partition_map.parents.get(partition, 0))

    def _inherited(self, parent: int) -> Cursor:
        """Return the first cursor of a partition that was split from `parent`.

        The child continues copying items where the parent's cursor stands, and sends its own outbox from position 0.
        """
        cursor = self.by_partition.get(parent)
        return Cursor() if cursor is None or cursor.epoch < 0 else replace(cursor, position=0, awaited_parent=parent)

    def skip_to(self, partition: int, position: int) -> None:
        """Skip a partition's outbox up to `position`, because a full copy of the partition replaces those writes.

        Some skipped writes may be to items that splits have since moved to descendants. The copy does not include those
        items, so each descendant that was waiting for this outbox starts a full copy too.
        """
        cursor = self.by_partition[partition]
        cursor.position, cursor.awaited_parent = position, 0
        for child, waiting in self.by_partition.items():
            if waiting.awaited_parent == partition:
                waiting.epoch, waiting.copied_hash = -1, ""
                self.skip_to(child, 0)

    def follows_parent(self, partition: int, parent_position: int) -> bool:
        """Whether all writes from before the partition's split have been sent. If so, clears `awaited_parent`."""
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
        """Whether the peer has all writes up to `positions`, even those whose items have moved to a child."""
        return positions.keys() <= self.by_partition.keys() and all(
            cursor.has_sent(epoch, positions.get(partition, 0)) for partition, cursor in self.by_partition.items()
        )


def peer_key(member: catalog_pb2.Member) -> str:
    return f"{member.id:016x}"


def last_written(state: data_pb2.RecordingState) -> int:
    """Return the position of the last write in an outbox, even if it has been trimmed."""
    return max(state.newest_position, state.trimmed_position)
