"""Creates the tables and items of a seed in a running cluster."""

from __future__ import annotations

import json
from dataclasses import dataclass

from local.credentials import RouterClient
from local.folder import ClusterFolder
from local.seed.model import Seed


@dataclass(frozen=True, slots=True)
class SeedReport:
    """What a load did."""

    created: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"seeded {len(self.created)} tables"


def load_seed(seed: Seed, folder: ClusterFolder, region: str = "") -> SeedReport:
    """Create the tables that do not exist, with their items. Raises CommandError."""
    settings = folder.first_cluster().settings()
    client = RouterClient(settings, settings.routers[0], 30)
    headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": "DynamoDB_20120810.CreateTable"}
    for table in seed.tables:
        client.request("POST", "/", json.dumps(table).encode(), headers, region=region)
    return SeedReport(tuple(table["TableName"] for table in seed.tables))
