"""The job that deletes the built-in KMS's keys after their waiting period. It runs only while a deletion is pending.

Invariant: a key's secret is erased by a conditional write, so a cancellation either succeeds or finds no key. The
record is kept until the copy in the archive has been deleted too.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Final

from dynamo.errors import DynamoError
from services.jobs.agreed_time import agreed_time_ms
from services.jobs.cluster import Cluster
from services.jobs.context import Context
from services.jobs.leases import Lease
from services.jobs.waiting import wait_for_event
from services.kms.escrow import delete_from_archive
from services.kms.keys import DELETED, PENDING_DELETION, Key
from services.kms.port import KmsRefused
from services.kms.store import KeyStore
from services.kms.table_keys import check_tables
from topology.base.job_kinds import KMS_DELETION

# Poll at least this often, because the wall clock may jump and a deletion may be cancelled.
_POLL_MS_MAX: Final = 60_000
_POLL_MS_MIN: Final = 100
# The job's minimum run time, in units of `timeouts.operation_ms`, so that the router that woke it can update the key.
_LINGER_OPERATIONS: Final = 4


@asynccontextmanager
async def waking_deletion(cluster: Cluster) -> AsyncIterator[None]:
    """Wake the deletion job after the block, and also before it in case the process dies in between."""
    await cluster.jobs.wake(KMS_DELETION)
    yield
    with suppress(DynamoError):
        await cluster.jobs.wake(KMS_DELETION)


async def run(context: Context, lease: Lease) -> None:
    cluster, clock = context.cluster, context.clock
    linger_until_s = clock.monotonic() + _LINGER_OPERATIONS * context.settings.timeouts.operation_ms / 1000
    while not lease.stopping.is_set():
        linger_ms = (linger_until_s - clock.monotonic()) * 1000
        waits_ms = [due_ms - cluster.steady_clock.wall_ms() for due_ms in await delete_due_keys(cluster)]
        if not waits_ms and linger_ms <= 0:
            return
        pause_ms = min(_POLL_MS_MAX, min(waits_ms, default=linger_ms))
        await wait_for_event(lease.stopping, max(_POLL_MS_MIN, pause_ms) / 1000)


async def delete_due_keys(cluster: Cluster) -> list[int]:
    """Delete the keys that are due, and return the due times of the rest. Raises DynamoError or StoreUnavailable."""
    store, pending, deleted = KeyStore(cluster), [], []
    for stored in await store.stored_keys():
        key = stored
        if key.is_due_for_deletion(cluster.steady_clock.wall_ms()):
            # KmsRefused means that a previous holder of the lease has just erased the key.
            with suppress(KmsRefused):
                key = await store.change(key, partial(Key.erased_if_due, now_ms=await agreed_time_ms(cluster)))
        if key.state == PENDING_DELETION:
            pending.append(key.deletion_ms)
            # The request that scheduled the deletion may have failed to update the tables.
            await check_tables(cluster, key.arn)
        elif key.state == DELETED:
            deleted.append(key)
    # Access the archive last, so that an outage there delays nothing else.
    for key in deleted:
        await store.delete_aliases_of(key)
        await check_tables(cluster, key.arn)
    for key in deleted:
        await delete_from_archive(cluster, key)
        await store.purge(key)
    return pending
