"""Creates the cluster's internal tables when they are first needed."""

import asyncio
from collections.abc import Callable, Mapping
from typing import Final

from dynamo.errors import DynamoError, service_unavailable
from router.routing.catalog_copy import CatalogCopy
from services.jobs.client import LocalClient
from topology.catalog.tables import SYSTEM_REGION

ACTIVATION_S_MAX: Final = 10.0


async def create_hidden_table(
    client: LocalClient, copy: CatalogCopy, now_s: Callable[[], float], name: str, keys: Mapping[str, str]
) -> None:
    """Create a table if necessary, and wait until it is active. Raises DynamoError.

    `keys` maps the names of the partition key and the sort key to their types.
    """
    place = SYSTEM_REGION, name
    if place in copy.tables.active:
        return
    try:
        await client.call(
            "CreateTable",
            TableName=name,
            KeySchema=[
                {"AttributeName": key, "KeyType": role} for key, role in zip(keys, ("HASH", "RANGE"), strict=True)
            ],
            AttributeDefinitions=[{"AttributeName": key, "AttributeType": kind} for key, kind in keys.items()],
            BillingMode="PAY_PER_REQUEST",
        )
    except DynamoError as error:
        if error.code != "ResourceInUseException":
            raise
    ended = asyncio.Event()
    copy.watch(lambda tables: place in tables.active, lambda _: ended.set(), now_s() + ACTIVATION_S_MAX)
    await ended.wait()
    if place not in copy.tables.active:
        raise service_unavailable()
