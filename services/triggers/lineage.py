"""Decides which shards may be read, so that parents are finished before their children. Pure.

A shard's checkpoint is its first unfinished sequence number, or ENDED. Invariant: a shard has a checkpoint only if all
its ancestors are finished. The ancestors' checkpoints are dropped, so checkpoints do not pile up as the stream ages.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from dynamo.streams.names import PLACES

ENDED: Final = "ended"


def advance_checkpoints(checkpoints: Mapping[str, str], shards: Sequence[Mapping[str, Any]]) -> dict[str, str]:
    """Return `checkpoints`, extended with a checkpoint for each shard whose delivery can now begin.

    `shards` is the list from DescribeStream, with parents before their children.
    """
    parents = {shard["ShardId"]: shard.get("ParentShardId") for shard in shards}
    finished = _finished(checkpoints, parents)
    # A trimmed shard that is still being delivered may be the ancestor of any shard whose parent is no longer listed.
    orphans_wait = any(shard not in parents and shard not in finished for shard in checkpoints)
    childless = parents.keys() - parents.values()
    kept = {shard: at for shard, at in checkpoints.items() if at != ENDED or shard in childless}
    for one in shards:
        shard, parent = one["ShardId"], one.get("ParentShardId")
        if shard not in finished and (parent in finished or (parent not in parents and not orphans_wait)):
            first = int(one["SequenceNumberRange"]["StartingSequenceNumber"])
            # `first` skips trimmed records. A later shard starts at place 0 instead, so GetRecords reports the gap.
            kept.setdefault(shard, str(first - first % PLACES if checkpoints else first))
    return kept


def missed_shards(before: Mapping[str, str], after: Mapping[str, str], shards: Sequence[Mapping[str, Any]]) -> set[str]:
    """Return the shards that were trimmed before they were read, given the checkpoints `before` and `after` a step.

    Such a shard is the unfinished parent of a shard that got its first checkpoint in this step. Reading the child shard
    does not always reveal the gap, because the missed records can be in the parent partition.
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
