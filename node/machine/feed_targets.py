"""Routes this partition's index changes to their targets, the partitions that hold the index entries. Pure.

This partition learns of a target's splits from its own log. A stored change is always addressed to the partition that
owned its key before any split, and `owner` finds the current target. Invariant: the waiting changes for one key are
always in the same queue, regardless of the leader's catalog.
"""

from wire import log_pb2


class FeedTargets:
    def __init__(self) -> None:
        # The children of each target as (first hash, id), from the highest hash down.
        self._children: dict[int, list[tuple[bytes, int]]] = {}
        self._parents: dict[int, int] = {}
        self.splits = 0

    def has_new_children(self, split: log_pb2.TargetSplit) -> bool:
        return len(split.children) > len(self._children.get(split.target, []))

    def learn(self, split: log_pb2.TargetSplit) -> bool:
        """Record a target's children. Returns whether any of them is new."""
        if not self.has_new_children(split):
            return False
        self._children[split.target] = [(child.first_hash, child.partition) for child in split.children]
        self._parents.update({child.partition: split.target for child in split.children})
        self.splits = len(self._parents)
        return True

    def owner(self, target: int, ring_hash: bytes) -> int:
        """Return the partition that owns `ring_hash`: `target` or one of its descendants."""
        for first_hash, child in self._children.get(target, []):
            if ring_hash >= first_hash:
                return self.owner(child, ring_hash)
        return target

    def founder_of(self, target: int) -> int:
        while target in self._parents:
            target = self._parents[target]
        return target
