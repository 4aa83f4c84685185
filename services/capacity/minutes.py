"""The consumption and the hot keys of a table or global index, minute by minute, summed over all processes."""

from dataclasses import dataclass, field
from typing import Final, Literal, NamedTuple

from dynamo.throttling import Limit
from dynamo.values import Item
from topology.catalog.capacity import Capacity

MINUTE_S: Final = 60
MINUTE_MS: Final = 60_000
HOUR_MS: Final = 3_600_000


# Rankings are by partition key, or by full key (`item_`, if there is a sort key). They count units or throttled events.
Ranking = Literal["reads", "writes", "item_reads", "item_writes", "throttled", "item_throttled"]


class Samples(NamedTuple):
    """Summary statistics of a metric over one minute or period. `number` is at least 1."""

    number: int
    total: float
    minimum: float
    maximum: float


def add_samples[K](sums: dict[K, Samples], key: K, new: Samples) -> None:
    if (old := sums.get(key)) is not None:
        minimum, maximum = min(old.minimum, new.minimum), max(old.maximum, new.maximum)
        new = Samples(old.number + new.number, old.total + new.total, minimum, maximum)
    sums[key] = new


@dataclass(slots=True)
class Flow:
    """Either the reads or the writes of one minute. The fields are those of router.capacity.usage.Usage."""

    # The configuration at the time of the minute's last activity.
    capacity: Capacity
    # Bit N is set if second N of the minute had requests while throttling was on.
    enforced_seconds: int = 0
    # Keyed by the second of the minute. Seconds without consumption are omitted.
    units: dict[int, float] = field(default_factory=dict)
    # Keyed by key range, and then by second.
    range_units: dict[int, dict[int, float]] = field(default_factory=dict)
    events: int = 0
    smallest: float = 0.0
    largest: float = 0.0
    throttled_events: int = 0
    throttled: dict[Limit, int] = field(default_factory=dict)
    # Keyed by the second of the minute.
    throttled_units: dict[int, float] = field(default_factory=dict)
    throttled_requests: dict[str, int] = field(default_factory=dict)


@dataclass(slots=True)
class Minute:
    start_ms: int
    reads: Flow
    writes: Flow
    # Request metrics, keyed by name and operation as in router.capacity.meter. Empty for an index.
    requests: dict[tuple[str, str], Samples] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class HotKey:
    """A heavily used key. Contains user data."""

    # The hash of the partition key, which determines the partition and key range.
    ring_hash: bytes
    attributes: Item
    # An estimate of the key's units or throttled events.
    weight: float


@dataclass(slots=True)
class KeyMinute:
    start_ms: int
    # The heaviest keys come first. A ranking without keys is missing.
    keys: dict[Ranking, list[HotKey]] = field(default_factory=dict)
    # The weight of all keys, including those that are not listed. Scans have no key and are not included.
    totals: dict[Ranking, float] = field(default_factory=dict)
