"""Records the table's versions and the responses to clients, and checks one against the other.

Every write of an item stores a unique value. The empty string means that the item does not exist.
"""

from collections import defaultdict
from dataclasses import dataclass
from itertools import accumulate
from typing import NamedTuple

from dax.cache.links import LEASE_WAIT_S
from simulation.base.dax_plan import DRIFT_MAX
from simulation.base.world import World

ABSENT = ""


@dataclass(frozen=True, slots=True)
class Write:
    key: str
    value: str
    began_s: float
    # The table's version of the key when the write began.
    version: int


class Read(NamedTuple):
    key: str
    node_id: str
    began_s: float
    # The number of writes to the key that had been acknowledged when the read began.
    acknowledged: int


class History:
    """The history of one run. `doubt_s` is how long a cache node waits for a write with an unknown outcome."""

    def __init__(self, world: World, doubt_s: float) -> None:
        self._world = world
        self._doubt_s = doubt_s
        # A strong global table acknowledges a write once it is in the journal, perhaps before this region applies it.
        self.applies_late = False
        # By key: the values that the table has had, in order.
        self._versions: defaultdict[str, list[str]] = defaultdict(lambda: [ABSENT])
        self._acknowledged: defaultdict[str, list[Write]] = defaultdict(list)
        self._by_value: dict[str, Write] = {}
        self._failed: list[Write] = []
        # By key: the last version, acknowledged or not, that the caches must reflect.
        self._expected: dict[str, int] = {}
        # Each read with its value, and the number of versions of its key when it ended.
        self._reads: list[tuple[Read, str, int]] = []
        # For each takeover by a non-member: its time, and the time until which the new leader expects earlier writes.
        self._takeovers: list[tuple[float, float]] = []

    def begin_write(self, key: str, value: str) -> Write:
        write = Write(key, value, self._world.now, len(self._versions[key]) - 1)
        if value:
            self._by_value[value] = write
        return write

    def acknowledged(self, write: Write) -> None:
        self._acknowledged[write.key].append(write)

    def failed(self, write: Write) -> None:
        """Record a write that failed with a definite error, and so must have had no effect."""
        self._failed.append(write)

    def begin_read(self, key: str, node_id: str) -> Read:
        return Read(key, node_id, self._world.now, len(self._acknowledged[key]))

    def served(self, read: Read, value: str) -> None:
        self._world.add_to_digest(value.encode())
        self._reads.append((read, value, len(self._versions[read.key])))

    def outsider_took_over(self, wait_s: float) -> None:
        """Record that a node which was not a member has become the leader.

        Such a leader cannot see the writes in flight, so it starts caching only after `wait_s`.
        """
        self._takeovers.append((self._world.now, self._world.now + wait_s / (1 + DRIFT_MAX)))

    def applied(self, key: str, value: str) -> bool:
        """Record a new version in the table. Return whether the caches must reflect this version.

        An unacknowledged write that takes effect after the caches have stopped waiting for it counts as bypassing DAX.
        """
        self._world.trace_event("the table stores {} = {!r}", key, value, key=key)
        self._versions[key].append(value)
        if (write := self._by_value.get(value)) is None:
            return False
        # The previous leader may still permit writes for a while after a takeover.
        ends_s = [until_s for at_s, until_s in self._takeovers if write.began_s < at_s + LEASE_WAIT_S]
        is_expected = self._world.now < min([write.began_s + self._doubt_s / (1 + DRIFT_MAX), *ends_s])
        if is_expected:
            self._expected[key] = len(self._versions[key]) - 1
        return is_expected

    def check_settled(self, node_id: str, key: str, value: str) -> None:
        """Check that a cache entry is current. Call this while no write is in flight. Raises Violation."""
        versions = self._versions[key]
        if value not in versions[self._expected.get(key, 0) :]:
            raise self._world.violation(f"{node_id} keeps {key} = {value!r}, but the table has {versions[-1]!r}")

    def check(self) -> None:
        for write in self._failed:
            if write.value and write.value in self._versions[write.key]:
                raise self._world.violation(f"the write {write.key} = {write.value!r} failed, but took effect")
        # By key and by the number of acknowledged writes: the oldest version that a read may return.
        oldest = {
            key: list(accumulate(map(self._version_of, writes), max, initial=0))
            for key, writes in self._acknowledged.items()
        }
        for read, value, count in self._reads:
            versions, first = self._versions[read.key], oldest[read.key][read.acknowledged]
            # A transaction may be acknowledged, and its items cached, before its partitions have applied it.
            if value not in versions[first : None if value or self.applies_late else count]:
                why = f"after {versions[first]!r} was acknowledged" if value in versions else "which was never written"
                raise self._world.violation(
                    f"a read at {read.began_s:.6f} s on {read.node_id} returned {read.key} = {value!r}, {why}"
                )
        self._reads.clear()

    def _version_of(self, write: Write) -> int:
        """Return the version that `write` created. Deletes look alike, so use the earliest version that matches."""
        try:
            return self._versions[write.key].index(write.value, write.version)
        except ValueError:
            raise self._world.violation(f"the acknowledged write {write.key} = {write.value!r} is lost") from None
