"""Writes, checks and deletes archive objects.

Each call in a worker thread handles only one object, so that a job can be cancelled quickly.
"""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Final

from services.archive.runs import Damaged, read_object
from services.archive.stores import ObjectStore, StoreUnavailable
from services.jobs.cluster import Cluster

# A check sleeps between objects, so that it works for about 1/N of the time.
CHECK_TIME_DIVISOR: Final = 10
PUT_S_MAX: Final = 10.0


async def finish_write[T](cluster: Cluster, write: Callable[..., T], /, *arguments: Any) -> T:
    """Write an object in a thread. If the caller is cancelled, wait up to PUT_S_MAX for the write to finish."""
    is_cancelled = False

    def write_unless_cancelled() -> T:
        # A write whose thread starts late could outlast the wait below.
        if is_cancelled:
            raise StoreUnavailable("the write was cancelled")
        return write(*arguments)

    writing = asyncio.ensure_future(cluster.offload(write_unless_cancelled))
    try:
        # asyncio.shield would report a failure after the cancellation as an unhandled exception.
        await asyncio.wait([writing])
        return writing.result()
    except asyncio.CancelledError:
        is_cancelled = True
        # Wait for the write, or the object could appear after its folder was deleted and never be removed.
        with suppress(StoreUnavailable, TimeoutError):
            await asyncio.wait_for(writing, PUT_S_MAX)
        raise


async def find_damage(cluster: Cluster, store: ObjectStore, names: Iterable[str]) -> str:
    """Read the objects, and return the error message for the first damaged one, or "" if all are intact."""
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
    """Delete the objects in the given order."""
    for name in names:
        await cluster.offload(cluster.stores.archive.delete, name)
