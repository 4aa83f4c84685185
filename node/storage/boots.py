"""Detects that the machine has gone down while the store had unsynced writes, as it can under `durability: os`.

Invariant: from before the first unsynced write until after the last sync, the store holds the id of the machine's
current boot. If only the process dies, the operating system keeps its writes, and the id stays the same.

    META `powered-by`    the boot id
"""

from typing import Final

from replication.ports import Family, Store, StoreReader

BOOT_KEY: Final = b"powered-by"


def has_lost_power(store: StoreReader, boot_id: str) -> bool:
    """Whether the store was in use without syncs when an earlier boot ended."""
    return store.get(Family.META, BOOT_KEY) not in (None, boot_id.encode())


def record_boot(store: Store, boot_id: str | None) -> None:
    """Durably record the boot in which writes will go unsynced, or with None that all writes are and will be synced.

    Any loss that `has_lost_power` reports must be recorded in the store first.
    """
    if store.get(Family.META, BOOT_KEY) == (None if boot_id is None else boot_id.encode()):
        return
    if boot_id is None:
        store.delete(Family.META, BOOT_KEY)
    else:
        store.put(Family.META, BOOT_KEY, boot_id.encode())
    store.write_batch()
    store.sync()
