"""Reads the history of consumption and hot keys.

Invariant: a read includes everything that this process has counted, exactly once. Other processes lag by at most
`capacity.save_interval_ms`.
"""

from collections.abc import Callable
from typing import Final

from dynamo.errors import validation
from dynamo.indexes import IndexDefinition
from router.operations.tables import check_key
from services.capacity.minutes import HOUR_MS, MINUTE_MS, KeyMinute, Minute
from services.capacity.recorder import Recorder
from services.capacity.records import Kind, Record, key_minutes_of, minutes_of, name_at
from services.capacity.table import find_table, pages_of
from services.jobs.cluster import Cluster
from topology.catalog.tables import TableInfo

READ_BYTES_MAX: Final = 64 << 20
# The first save also has to create the hidden table.
SAVE_NOW_S_MAX: Final = 4.0


async def read_minutes(
    cluster: Cluster, table: TableInfo, index: IndexDefinition | None, start_ms: int, end_ms: int
) -> list[Minute]:
    """Return the active minutes that overlap [start_ms, end_ms), oldest first. Raises DynamoError."""
    return await _read(cluster, table, index, "numbers", (start_ms, end_ms), minutes_of)


async def read_keys(
    cluster: Cluster, table: TableInfo, index: IndexDefinition | None, start_ms: int, end_ms: int
) -> list[KeyMinute]:
    """Return the hot keys of each minute in the interval. Raises DynamoError, e.g. if the KMS key is unusable."""
    check_key(table)
    return await _read(cluster, table, index, "keys", (start_ms, end_ms), key_minutes_of)


async def save_now(cluster: Cluster) -> bool:
    """Save what this process has counted, so that other processes see it. Returns whether that succeeded in time."""
    return await cluster.part(Recorder).save_now(SAVE_NOW_S_MAX)


async def _read[T](
    cluster: Cluster,
    table: TableInfo,
    index: IndexDefinition | None,
    kind: Kind,
    interval_ms: tuple[int, int],
    decode: Callable[[list[Record]], list[T]],
) -> list[T]:
    resource_id, recorder = table.table_id if index is None else index.index_id, cluster.part(Recorder)
    # Older items may still be stored, because an idle cluster does not prune.
    start_ms = max(interval_ms[0], cluster.clock.wall_ms() - cluster.settings.capacity.history_hours * HOUR_MS)
    if start_ms >= interval_ms[1]:
        return []
    starts = range(start_ms - start_ms % MINUTE_MS, interval_ms[1])
    async with recorder.reads:
        # Read memory before the table, or a tally that is saved and discarded in between would be missed.
        own = recorder.records(resource_id, kind, starts)
        stored = await _stored(cluster, resource_id, (name_at(kind, starts.start), name_at(kind, starts.stop)))
        records = list({record.name: record for record in stored + own}.values())
        return await cluster.offload(decode, records) if records else []


async def _stored(cluster: Cluster, resource_id: int, between: tuple[str, str]) -> list[Record]:
    records: list[Record] = []
    if find_table(cluster) is None:
        # Another process may have just created the table.
        await cluster.confirm()
    if find_table(cluster) is None:
        return records
    size_bytes = 0
    async for page in pages_of(cluster, resource_id, between, ("data",)):
        records += [Record(item["name"]["S"], item["data"]["S"]) for item in page["Items"]]
        size_bytes += sum(len(item["data"]["S"]) for item in page["Items"])
        if size_bytes > READ_BYTES_MAX:
            raise validation(f"The history of this interval exceeds {READ_BYTES_MAX >> 20} MiB; request a shorter one")
    return records
