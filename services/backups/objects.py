"""Work on many objects of the archive, one at a time in a thread: it ends soon when its job is cancelled."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Final, TypeVar

from services.archive.runs import Damaged, read_object
from services.archive.stores import ObjectStore, StoreUnavailable
from services.jobs.cluster import Cluster

T = TypeVar("T")
# A check works for at most one part in so many of the time.
CHECK_TIME_DIVISOR: Final = 10
PUT_S_MAX: Final = 10.0


async def finish_write(cluster: Cluster, write: Callable[..., T], /, *arguments: Any) -> T:
    """Write an object in a thread. If the caller is cancelled, it still waits a while for the write to end."""
    is_cancelled = False

    def write_unless_cancelled() -> T:
        # A write that gets its thread late could outlast that wait.
        if is_cancelled:
            raise StoreUnavailable("the write was cancelled")
        return write(*arguments)

    writing = asyncio.ensure_future(cluster.offload(write_unless_cancelled))
    try:
        return await asyncio.shield(writing)
    except asyncio.CancelledError:
        is_cancelled = True
        # Or the object might arrive behind the deletion of its folder, and stay for ever.
        with suppress(StoreUnavailable, TimeoutError):
            await asyncio.wait_for(writing, PUT_S_MAX)
        raise


async def find_damage(cluster: Cluster, store: ObjectStore, names: Iterable[str]) -> str:
    """Read objects; what is wrong with the first bad one, else empty."""
    for name in names:
        began_s = cluster.clock.monotonic()
        try:
            await cluster.offload(read_object, store, name)
        except Damaged as damage:
            return str(damage)
        await asyncio.sleep(min(1.0, (CHECK_TIME_DIVISOR - 1) * (cluster.clock.monotonic() - began_s)))
    return ""


async def names_below(cluster: Cluster, root: str) -> list[str]:
    return await cluster.offload(lambda: [one.name for one in cluster.stores.archive.list(root)])


async def delete_objects(cluster: Cluster, names: Iterable[str]) -> None:
    """In this order."""
    for name in names:
        await cluster.offload(cluster.stores.archive.delete, name)
