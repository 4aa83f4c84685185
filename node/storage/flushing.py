"""Schedules a store's memtable flushes in time slots, one slot for each availability zone. Pure.

The replicas of a partition get the same writes, so by default RocksDB would flush and compact on all three nodes in the
same second. Every quorum would then be slow, and writes would take seconds. Invariant: the replicas of a partition are
in different zones, so their slots never overlap. A store that fills up before its slot comes flushes anyway, at a size
that differs for each zone.

The slots follow the wall clock, so nodes need no coordination, even after a restart. Clock skew only costs speed.
"""

from dataclasses import dataclass, replace

SLOT_MS = 4_000
# A flush must start this early in its slot. It takes a second or two, and would otherwise overlap the next slot.
BEGIN_WITHIN_MS = 2_000
# Flush thresholds in write-ahead log bytes, about half of which are items, as multiples of `storage.memtable_bytes`.
IN_SLOT_FROM = 0.75
OUT_OF_SLOT_FROM = 1.5
OUT_OF_SLOT_APART = 0.25
SMALLEST_MEMTABLE_BYTES = 4 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class FlushSlots:
    """The flush schedule of one store, which owns slot number `slot` (from 0) of `slots`."""

    memtable_bytes: int
    slot: int = 0
    slots: int = 1

    def sized_for(self, stored_bytes: int) -> FlushSlots:
        """Return the schedule for a store with `stored_bytes` in its table files. A small store flushes earlier.

        Early flushes help because log files are recycled from the second flush on, which halves the time of a sync. The
        flush size grows with the stored data, because compactions have to rewrite that data.
        """
        return replace(self, memtable_bytes=min(self.memtable_bytes, max(SMALLEST_MEMTABLE_BYTES, stored_bytes)))

    def is_due(self, unflushed_bytes: int, wall_ms: int) -> bool:
        """Whether a store that has written `unflushed_bytes` since its last flush should flush now."""
        if unflushed_bytes < IN_SLOT_FROM * self.memtable_bytes:
            return False
        if unflushed_bytes >= (OUT_OF_SLOT_FROM + OUT_OF_SLOT_APART * self.slot) * self.memtable_bytes:
            return True
        slot, since_ms = divmod(wall_ms, SLOT_MS)
        return slot % self.slots == self.slot and since_ms < BEGIN_WITHIN_MS


def slots_of_zone(zone: str, zones: set[str], memtable_bytes: int) -> FlushSlots:
    return FlushSlots(memtable_bytes, sorted(zones).index(zone), len(zones))
