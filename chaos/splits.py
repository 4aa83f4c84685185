"""Derives a run's splits from successive layouts of the cluster, and measures the throttling around them. Pure.

The time of a split is the time at which its child was first seen in the catalog.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import NamedTuple

from chaos.clients.log import Operation
from chaos.clients.session import HOT
from chaos.result import Split
from topology.placement.partition_tree import REASONS
from wire import catalog_pb2 as pb

# The report counts the throttled requests within this time before and after each split.
AROUND_S = 5.0
# The time that routers get after a split to start using the token buckets of both halves.
SPLIT_GRACE_S = 1.0


class SplitLog:
    def __init__(self, emit: Callable[[str], None]) -> None:
        self._emit = emit
        self._parents: dict[int, int] = {}
        self.by_child: dict[int, Split] = {}

    def note(self, layout: pb.Catalog, at_s: float) -> None:
        """Record the splits since the previous layout. Those in the first layout happened before the run."""
        known, self._parents = self._parents, self._parents | {one.id: one.parent for one in layout.partitions}
        for one in layout.partitions:
            if known and one.parent and one.id not in known:
                reason = REASONS.get(one.reason, "unknown")
                self.by_child[one.id] = Split(parent=one.parent, child=one.id, reason=reason, at_s=at_s)
                self._emit(f"partition {one.parent} split, and its upper half is partition {one.id} ({reason})")

    def founder_of(self, partition: int) -> int:
        """Return the partition that covered this partition's range when the cluster was created."""
        while parent := self._parents.get(partition):
            partition = parent
        return partition


def with_throttling(split: Split, operations: Iterable[Operation]) -> Split:
    """Return a copy of `split` with the number of requests throttled within AROUND_S before and after the split."""
    offsets_s = [one.ended_s - split.at_s for one in operations if one.is_throttled]
    before = sum(-AROUND_S <= offset_s < 0 for offset_s in offsets_s)
    return replace(split, throttled_before=before, throttled_after=sum(0 <= one < AROUND_S for one in offsets_s))


class HotThrottling(NamedTuple):
    """Counts of the `hot` workload's writes before and after the first split of its partition."""

    before: int
    throttled_before: int
    after: int
    throttled_after: int


def hot_throttling(splits: Iterable[Split], operations: Sequence[Operation]) -> HotThrottling | None:
    """Count the hot writes sent around the split. Return None if there were none, or their partition did not split."""
    hot = [one for one in operations if one.kind == HOT and one.was_sent]
    at_s = min((split.at_s for split in splits if hot and split.parent == hot[0].partition), default=None)
    if at_s is None:
        return None
    before = [one.is_throttled for one in hot if one.began_s < at_s]
    after = [one.is_throttled for one in hot if one.began_s >= at_s + SPLIT_GRACE_S]
    return HotThrottling(len(before), sum(before), len(after), sum(after))
