"""Python client for Trizone.

Use `with trizone.Client("127.0.0.1:8100") as db`, or `async with trizone.AsyncClient(...) as db` in asyncio programs.
"""

from trizone import actions, errors
from trizone.aio import AsyncClient
from trizone.changes import Change, Changes, SyncChanges
from trizone.credentials import Credentials
from trizone.hooks import Hooks, OpenTelemetryHooks
from trizone.ranges import Items, Page
from trizone.sync import Client, SyncItems
from trizone.vectors import Match, VectorIndex, vector

__all__ = [
    "AsyncClient",
    "Change",
    "Changes",
    "Client",
    "Credentials",
    "Hooks",
    "Items",
    "Match",
    "OpenTelemetryHooks",
    "Page",
    "SyncChanges",
    "SyncItems",
    "VectorIndex",
    "actions",
    "errors",
    "vector",
]
