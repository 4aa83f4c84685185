"""The table that all features share, with helpers for sending requests to it.

The simulation and chaos runs pass in the network, the clocks and randomness, so the same code runs in both.
"""

import random
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple, Protocol

from runtime.json_type import Json
from runtime.pages import Pages
from testbed.histories.records import Outcome
from testbed.histories.stream_consumer import Gather, StreamConsumer
from testbed.histories.stream_records import item_text
from testbed.histories.stream_writer import SendRequest

# A string attribute that only the items written by the features have.
TAG = "tag"

_RETRY_S = 0.25


class GaveUp(Exception):
    """The cluster did not reach an expected state within `SharedTable.patience_s`."""


class FunctionHost(Protocol):
    """Runs a function that records its events and sometimes fails."""

    async def attach(self, stream_arn: str) -> None:
        """Create a trigger that starts at the oldest record of the stream."""

    async def received(self) -> list[Json]:
        """The stream records of all successful calls so far, in the order of the calls."""


class Restored(NamedTuple):
    """The items of a table that was restored to the end of the millisecond `moment_ms`."""

    moment_ms: int
    items: Sequence[Json]


@dataclass(kw_only=True)
class SharedTable:
    """A global table that already has its replicas. Other workloads run transactions and restores on it."""

    name: str
    # The first region is the home region: it runs the function and the restores.
    regions: Mapping[str, SendRequest]
    # The key attributes of the item with a given name.
    key_of: Callable[[str], Json]
    function: FunctionHost
    # When the change with a given sequence number was logged, in milliseconds since the epoch.
    logged_ms: Callable[[int], int]
    now_s: Callable[[], float]
    wall_s: Callable[[], float]
    sleep: Callable[[float], Awaitable[None]]
    gather: Gather
    rng: random.Random
    patience_s: float
    # By region. Filled by the stream feature.
    consumers: dict[str, StreamConsumer] = field(default_factory=dict)
    # The transaction workloads fill `transaction_keys`, and the backup workload fills `restored`.
    transaction_keys: set[str] = field(default_factory=set)
    restored: list[Restored] = field(default_factory=list)

    @property
    def home(self) -> str:
        return next(iter(self.regions))

    def key_text(self, item: Json) -> str:
        return item_text({name: item[name] for name in self.key_of("any")})

    async def request(self, region: str, action: str, **members: object) -> Json:
        """Retry a request for this table until it succeeds, and return the response. Raises GaveUp."""
        deadline_s = self.now_s() + self.patience_s
        while True:
            reply = await self.regions[region](action, {"TableName": self.name, **members})
            if reply.outcome is Outcome.OK:
                return reply.body
            if self.now_s() >= deadline_s:
                raise GaveUp(f"{action} did not succeed in {region}: {reply.error or 'no response'}")
            await self.sleep(_RETRY_S)

    async def change(self, action: str, members: Json, is_done: Callable[[str], Awaitable[bool]]) -> None:
        """Change a setting in the home region, and wait until `is_done` is true for every region. Raises GaveUp."""
        deadline_s = self.now_s() + self.patience_s
        reply = None
        for region in self.regions:
            while not await is_done(region):
                if region == self.home and (reply is None or reply.outcome is not Outcome.OK):
                    # Ignore errors, which may only mean that an earlier attempt with an unknown outcome succeeded.
                    reply = await self.regions[region](action, {"TableName": self.name, **members})
                if self.now_s() >= deadline_s:
                    raise GaveUp(f"{action} {members} had no effect in {region}. {reply.error if reply else ''}")
                await self.sleep(_RETRY_S)

    async def scan(self, region: str, index: str = "") -> list[Json]:
        """Return all items of the table (with a consistent scan) or all entries of `index`. Raises GaveUp."""
        members: Json = {"IndexName": index} if index else {"ConsistentRead": True}
        pages = Pages(partial(self.request, region, "Scan", **members))
        return [item async for page in pages for item in page["Items"]]

    def texts(self, items: Sequence[Json]) -> dict[str, str]:
        """Map the canonical text of each item's key to the canonical text of the item."""
        return {self.key_text(item): item_text(item) for item in items}
