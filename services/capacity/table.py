"""The hidden table that holds the history of consumption and the shared token buckets.

Its partition key `id` is the id of a table or global index. Its sort key `name` says what the item is.
"""

from __future__ import annotations

from typing import Final

from services.jobs.cluster import Cluster
from services.jobs.hidden_tables import create_hidden_table

TABLE: Final = "capacity"


async def ensure_table(cluster: Cluster) -> None:
    """Create the table unless it exists. Raises DynamoError."""
    await create_hidden_table(cluster.client, cluster.copy, cluster.clock.monotonic, TABLE, {"id": "N", "name": "S"})
