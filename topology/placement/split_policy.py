"""The rules that all automatic splits share: which partitions may split, and where the cut goes. Pure.

Leaders watch size and CPU time (node.splitting.watch), and routers watch key ranges (services.capacity).
Invariant: a plan takes effect only if the partition has not split since the catalog that the plan was made from.
"""

import math
from collections import defaultdict
from collections.abc import Iterable
from itertools import accumulate
from typing import Final

from topology.placement.splits import children_of, data_partitions, last_splits_ms, planned_count, ring_of
from topology.settings.partitions import SplitSettings
from wire import catalog_pb2 as pb

# A split cannot divide a partition key, so it is useless if a single key has more than this share of the weight.
ONE_KEY_SHARE_MAX: Final = 0.6
SAMPLES_MIN: Final = 16

# A ring hash and its weight in load or bytes. The hash is empty if the load has no key, as for a Scan.
Sample = tuple[bytes, float]


def may_split(catalog: pb.Catalog, partition_id: int, settings: SplitSettings, count_max: int, now_ms: int) -> bool:
    """Whether a partition may split automatically now."""
    return now_ms >= splittable_from_ms(catalog, settings, count_max).get(partition_id, math.inf)


def splittable_from_ms(catalog: pb.Catalog, settings: SplitSettings, count_max: int) -> dict[int, int]:
    """Map each partition that may split automatically to the Unix time at which its rest ends, or to 0."""
    if not settings.automatic or planned_count(catalog) >= count_max:
        return {}
    split_at_ms, from_ms = last_splits_ms(catalog), {}
    for partition in data_partitions(catalog):
        is_moving = bool(partition.target_replicas) and not partition.is_move_stalled
        if not (partition.split.child or is_moving or partition.awaits_placement):
            from_ms[partition.id] = split_at_ms[partition.id] + settings.rest_ms if split_at_ms[partition.id] else 0
    return from_ms


def median_cut(samples: Iterable[Sample]) -> bytes:
    """Return the hash at the samples' weighted median, or b"" with too few samples or if no cut would help."""
    weights: dict[bytes, float] = defaultdict(float)
    count = 0
    for ring_hash, weight in samples:
        weights[ring_hash] += weight
        count += 1
    if count < SAMPLES_MIN or max(weights.values()) >= ONE_KEY_SHARE_MAX * sum(weights.values()):
        return b""
    hashes = sorted(weights.keys() - {b""})
    below = list(accumulate(weights[one] for one in hashes))
    if len(hashes) < 2:
        return b""
    return hashes[1 + min(range(len(hashes) - 1), key=lambda place: abs(2 * below[place] - below[-1]))]


def plan_split(
    catalog: pb.Catalog, partition_id: int, samples: Iterable[Sample], reason: pb.SplitReason, count_max: int
) -> pb.SplitPartition | None:
    """Plan a split at the median of the samples in the partition's range, or return None if it would not help."""
    locate = ring_of(catalog).locate
    first_hash = median_cut(one for one in samples if not one[0] or locate(one[0]) == partition_id)
    if not first_hash:
        return None
    children = len(children_of(catalog, partition_id))
    return pb.SplitPartition(
        partition=partition_id, first_hash=first_hash, reason=reason, count_max=count_max, if_children=children
    )
