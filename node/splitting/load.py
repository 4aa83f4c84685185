"""Estimates the load of each partition from a sample of the operations that a node receives. Pure.

Invariant: the number of samples per second is bounded, whatever the rate of operations.
"""

import random
from collections import defaultdict, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from google.protobuf.message import DecodeError

from topology.base.ring import HASH_BYTES
from topology.placement.split_policy import Sample
from wire import data_pb2
from wire.operation_kinds import KEYED

# The minimum stride, which is the average number of operations per sample.
STRIDE_MIN: Final = 4
# The stride is chosen to give this many samples per period. Within a period, it doubles each time this many are taken.
SAMPLES_PER_PERIOD: Final = 256
# The number of samples kept per partition.
SAMPLES_MAX: Final = 1024
# Larger batches are not decoded, and count as one operation without a key.
DECODED_BYTES_MAX: Final = 256 * 1024
# Limits the CPU time that is attributed to a partition with few operations on a node that is busy for other reasons.
OPERATION_CPU_S_MAX: Final = 0.002


@dataclass(slots=True)
class PartitionLoad:
    operations_per_s: float = 0.0
    # As a percentage of one core.
    cpu_percent: float = 0.0
    # The partition's number of splits when this was measured.
    splits: int = 0
    # How long `cpu_percent` has been above the threshold, and the latest samples since then.
    hot_s: float = 0.0
    samples: deque[Sample] = field(default_factory=lambda: deque(maxlen=SAMPLES_MAX))


class LoadMeter:
    def __init__(self, hot_cpu_percent: float) -> None:
        self._hot_cpu_percent = hot_cpu_percent
        # The caller subtracts each frame's number of operations, and calls `sample` when the result is negative.
        self.countdown = 0
        self._stride = STRIDE_MIN
        self._random = random.Random(0)
        self._samples: dict[int, list[Sample]] = defaultdict(list)
        self._sample_count = 0
        self._operations = 0
        # As of the last period, for the partitions that this node led and that had operations.
        self.loads: dict[int, PartitionLoad] = {}

    @property
    def is_idle(self) -> bool:
        return not self._samples and not self.loads

    def sample(self, operations: Sequence[data_pb2.Operation]) -> None:
        while self.countdown < 0:
            partition, key, items = self._describe(operations[self.countdown])
            ring_hash = key[:HASH_BYTES] if len(key) >= HASH_BYTES else b""
            self._samples[partition].append((ring_hash, float(items * self._stride)))
            self._operations += self._stride
            self._sample_count += 1
            if not self._sample_count % SAMPLES_PER_PERIOD:
                self._stride *= 2
            # A fixed stride would miss, or always hit, a key that comes at regular intervals.
            self.countdown += self._random.randrange(1, 2 * self._stride)

    def _describe(self, operation: data_pb2.Operation) -> tuple[int, bytes, int]:
        """Pick a random item of an operation. Return its partition, its key, and the operation's number of items."""
        kind, partition = operation.kind, operation.partition
        if kind in KEYED:
            return partition, operation.key, 1
        if kind in (data_pb2.RANGE_STRONG, data_pb2.RANGE_EVENTUAL):
            start, end = operation.range.start, operation.range.end
            return partition, start if start[:HASH_BYTES] == end[:HASH_BYTES] else b"", 1
        body = operation.item
        if len(body) > DECODED_BYTES_MAX:
            return partition, b"", 1
        try:
            if kind == data_pb2.WRITE_ROWS and (keys := data_pb2.Rows.FromString(body).keys):
                return partition, self._random.choice(keys), len(keys)
            is_transaction = kind in (data_pb2.TRANSACT, data_pb2.READ_TOGETHER, data_pb2.READ_COLOCATED)
            if is_transaction and (actions := data_pb2.Transaction.FromString(body).actions):
                action = self._random.choice(actions)
                # The extra 1 accounts for the second round, whose operations have no key.
                return action.partition or partition, action.key, len(actions) + 1
        except DecodeError:
            pass  # the host rejects a malformed operation
        return partition, b"", 1

    def end_period(self, period_s: float, cpu_s: float, led: Mapping[int, int], followed_entries: int) -> None:
        """Attribute the node's CPU time to partitions, in proportion to their operations.

        An entry applied as a follower counts as one operation. `led` maps each led partition to its number of splits.
        """
        samples = self._samples
        counts = {partition: sum(weight for _, weight in own) for partition, own in samples.items()}
        operation_s = min(OPERATION_CPU_S_MAX, cpu_s / max(1.0, sum(counts.values()) + followed_entries))
        kept = {one: load for one, load in self.loads.items() if load.splits == led.get(one)}
        self.loads = {one: kept.get(one) or PartitionLoad(splits=led[one]) for one in counts if one in led}
        for partition, load in self.loads.items():
            load.operations_per_s = counts[partition] / period_s
            load.cpu_percent = 100 * operation_s * load.operations_per_s
            if load.cpu_percent > self._hot_cpu_percent:
                load.hot_s += period_s
                load.samples.extend(samples[partition])
            else:
                load.hot_s = 0.0
                load.samples.clear()
        self._stride = max(STRIDE_MIN, self._operations // SAMPLES_PER_PERIOD)
        self.countdown = min(self.countdown, 2 * self._stride)
        self._samples, self._sample_count, self._operations = defaultdict(list), 0, 0
