"""Which shards may be read: parents before children. Pure.

A checkpoint is the first sequence number that is not finished, or ENDED. Invariant: a shard with a checkpoint says that
all its ancestors are finished, so theirs are dropped and checkpoints do not grow with the age of a stream.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from dynamo.streams.names import PLACES

ENDED: Final = "ended"


def advance_checkpoints(checkpoints: Mapping[str, str], shards: Sequence[Mapping[str, Any]]) -> dict[str, str]:
    """The checkpoints with those of shards whose turn has come. `shards`: of DescribeStream, parents first."""
    parents = {shard["ShardId"]: shard.get("ParentShardId") for shard in shards}
    finished = _finished(checkpoints, parents)
    # A trimmed shard whose last records are still being delivered may be the ancestor of any that has lost its parent.
    orphans_wait = any(shard not in parents and shard not in finished for shard in checkpoints)
    childless = parents.keys() - parents.values()
    kept = {shard: at for shard, at in checkpoints.items() if at != ENDED or shard in childless}
    for one in shards:
        shard, parent = one["ShardId"], one.get("ParentShardId")
        if shard not in finished and (parent in finished or (parent not in parents and not orphans_wait)):
            first = int(one["SequenceNumberRange"]["StartingSequenceNumber"])
            # That is behind what was trimmed. Who comes from a parent has missed it, and is told so at place 0.
            kept.setdefault(shard, str(first - first % PLACES if checkpoints else first))
    return kept


def missed_shards(before: Mapping[str, str], after: Mapping[str, str], shards: Sequence[Mapping[str, Any]]) -> set[str]:
    """The unread, trimmed parents of the shards that `advance_checkpoints` started when it turned `before` into
    `after`.

    Reading the child does not always reveal the gap: the missed records can be in a partition that it was split from.
    """
    if not before:
        return set()
    parents = {shard["ShardId"]: shard.get("ParentShardId") for shard in shards}
    skipped = {parent for shard, parent in parents.items() if parent and shard in after and shard not in before}
    return skipped - _finished(before, parents)


def _finished(checkpoints: Mapping[str, str], parents: dict[str, str | None]) -> set[str]:
    finished = {shard for shard, at in checkpoints.items() if at == ENDED}
    for shard, parent in reversed(parents.items()):
        if parent and (shard in checkpoints or shard in finished):
            finished.add(parent)
    return finished
