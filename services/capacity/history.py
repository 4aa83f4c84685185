"""Reads the history of consumption and hot keys."""

from __future__ import annotations

from dynamo.indexes import IndexDefinition
from services.capacity.minutes import KeyMinute, Minute
from services.jobs.cluster import Cluster
from topology.tables import TableInfo


async def read_minutes(
    cluster: Cluster, table: TableInfo, index: IndexDefinition | None, start_ms: int, end_ms: int
) -> list[Minute]:
    """The minutes with activity that overlap the interval, oldest first. Raises DynamoError."""
    return []


async def read_keys(
    cluster: Cluster, table: TableInfo, index: IndexDefinition | None, start_ms: int, end_ms: int
) -> list[KeyMinute]:
    """The same for hot keys."""
    return []
