"""The consumption and the hot keys of a table or global index, minute by minute, summed over all processes."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, Literal, NamedTuple, TypeVar

from dynamo.throttling import Limit
from dynamo.values import Item
from topology.catalog.capacity import Capacity

MINUTE_S: Final = 60
MINUTE_MS: Final = 60_000
HOUR_MS: Final = 3_600_000

_K = TypeVar("_K")

# By partition key, or by partition and sort key. Reads and writes are weighted by units, the others by events.
# A table or index without a sort key has no `item_` rankings.
Ranking = Literal["reads", "writes", "item_reads", "item_writes", "throttled", "item_throttled"]


class Samples(NamedTuple):
    """The values of a metric in one minute or period. There is at least one."""

    number: int
    total: float
    minimum: float
    maximum: float


def add_samples(sums: dict[_K, Samples], key: _K, new: Samples) -> None:
    """Combine samples with those under the same key."""
    if (old := sums.get(key)) is not None:
        minimum, maximum = min(old.minimum, new.minimum), max(old.maximum, new.maximum)
        new = Samples(old.number + new.number, old.total + new.total, minimum, maximum)
    sums[key] = new


@dataclass(slots=True)
class Flow:
    """Either the reads or the writes of one minute. The fields are those of router.capacity.usage.Usage."""

    # As it was configured at the last activity in this minute.
    capacity: Capacity
    # Bit N is set if second N of the minute had requests while throttling was on.
    enforced_seconds: int = 0
    # By the second of the minute. Seconds without consumption are missing.
    units: dict[int, float] = field(default_factory=dict)
    # By key range, and then by second.
    range_units: dict[int, dict[int, float]] = field(default_factory=dict)
    events: int = 0
    smallest: float = 0.0
    largest: float = 0.0
    throttled_events: int = 0
    throttled: dict[Limit, int] = field(default_factory=dict)
    # By second.
    throttled_units: dict[int, float] = field(default_factory=dict)
    throttled_requests: dict[str, int] = field(default_factory=dict)


@dataclass(slots=True)
class Minute:
    start_ms: int
    reads: Flow
    writes: Flow
    # The request metrics, by their name and operation as in router.capacity.meter. An index has none.
    requests: dict[tuple[str, str], Samples] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class HotKey:
    """It is user data."""

    # The hash of its partition key, which places it in a partition and a key range.
    ring_hash: bytes
    attributes: Item
    # An estimate.
    weight: float


@dataclass(slots=True)
class KeyMinute:
    start_ms: int
    # The heaviest keys come first. A ranking without keys is missing.
    keys: dict[Ranking, list[HotKey]] = field(default_factory=dict)
    # The weight of all keys, including those that are not listed. Scans have no key and are not included.
    totals: dict[Ranking, float] = field(default_factory=dict)
