"""Applies `security.encryption: all` when a router starts."""

import asyncio
from typing import Final

from dynamo.errors import DynamoError
from runtime.logs import get_logger
from services.jobs.cluster import Cluster
from services.kms.root import start_encryption

log = get_logger()

RETRY_S_MIN: Final = 0.25
RETRY_S_MAX: Final = 10.0


async def apply_settings(cluster: Cluster) -> None:
    """If the settings require it, retry until the catalog encrypts all tables. The nodes then convert existing ones."""
    pause_s = RETRY_S_MIN
    while cluster.services.must_start_encryption:
        try:
            await start_encryption(cluster)
        except DynamoError as error:
            log.warning("encryption_not_started", reason=error.message)
        await asyncio.sleep(pause_s)
        pause_s = min(2 * pause_s, RETRY_S_MAX)
