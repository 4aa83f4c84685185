"""When a store writes its memtables to table files: in slots of time, one for each availability zone. Pure.

Asked by node.storage.rocks after each batch. Replicas of a partition get the same writes, so left to itself RocksDB
fills, flushes and compacts on all three nodes in the same second: no majority is quick then, and writes take seconds.
Invariant: while a store is in its own slot no replica of its partitions is, for they are in the other zones; one that
fills faster than slots come flushes all the same, at a size that is no other zone's.

The slots follow the wall clock: nothing is said between nodes, and one that restarts is in step at once. A clock that
is wrong by seconds costs speed, nothing else.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

SLOT_MS = 4_000
# A flush takes a second or two: one that begins late would reach into the next slot.
BEGIN_WITHIN_MS = 2_000
# In bytes of the write-ahead log, as multiples of `storage.memtable_bytes`: about half of them are items.
IN_SLOT_FROM = 0.75
OUT_OF_SLOT_FROM = 1.5
OUT_OF_SLOT_APART = 0.25
SMALLEST_MEMTABLE_BYTES = 4 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class FlushSlots:
    """The slots of one store: `slot` of `slots`, counted from 0."""

    memtable_bytes: int
    slot: int = 0
    slots: int = 1

    def sized_for(self, stored_bytes: int) -> FlushSlots:
        """Those of a store with so much in its table files: a small one flushes as if its memtables were small.

        From the second flush on a log file is used again, and a sync that overwrites takes half as long as one that
        appends. Compactions rewrite what is stored, so flushes grow with it.
        """
        return replace(self, memtable_bytes=min(self.memtable_bytes, max(SMALLEST_MEMTABLE_BYTES, stored_bytes)))

    def is_due(self, unflushed_bytes: int, wall_ms: int) -> bool:
        """Whether a store that wrote so much since its last flush shall flush now."""
        if unflushed_bytes < IN_SLOT_FROM * self.memtable_bytes:
            return False
        if unflushed_bytes >= (OUT_OF_SLOT_FROM + OUT_OF_SLOT_APART * self.slot) * self.memtable_bytes:
            return True
        slot, since_ms = divmod(wall_ms, SLOT_MS)
        return slot % self.slots == self.slot and since_ms < BEGIN_WITHIN_MS


def slots_of_zone(zone: str, zones: set[str], memtable_bytes: int) -> FlushSlots:
    """Those of a node in `zone`, one of all the cluster's `zones`."""
    return FlushSlots(memtable_bytes, sorted(zones).index(zone), len(zones))
