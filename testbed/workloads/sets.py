"""Grow-only sets. Every element is added once, and must be present at the end if it was acknowledged.

This detects any lost write, even if no read observed it. testbed.histories.sets checks the history.
"""

import random
from collections.abc import Sequence

from testbed.histories.records import Action, Call, list_text
from testbed.workloads.port import Client, RequestOutcome, Table

# Start a new item after this many elements, because items are limited to 400 KB and each addition rewrites the item.
ELEMENTS_PER_ITEM = 300


class Sets:
    def __init__(self, client: Client, table: Table, prefixes: Sequence[str], workers: int) -> None:
        """Each worker adds to its own sets, whose keys begin with its share of `prefixes`."""
        self._client = client
        self._table = table
        self._prefixes = [prefixes[worker::workers] for worker in range(workers)]
        self._counts = [0] * workers
        # The keys to which an element was, or may have been, added.
        self._used: set[str] = set()

    async def request(self, worker: int, _rng: random.Random) -> None:
        prefixes, count = self._prefixes[worker], self._counts[worker]
        self._counts[worker] += 1
        key = f"{prefixes[count % len(prefixes)]}-{count // (ELEMENTS_PER_ITEM * len(prefixes))}"
        call = Call(key=key, action=Action.INSERT, invoked_at=self._client.now(), value=f"{worker}.{count}")
        update = {"UpdateExpression": "ADD elements :e", "ExpressionAttributeValues": {":e": {"SS": [call.value]}}}
        response = await self._client.send(worker, "UpdateItem", self._table.address(key) | update)
        if response.is_ok:
            call.returned_at = self._client.now()
        if response.outcome is not RequestOutcome.REFUSED:
            self._used.add(key)
            self._client.record(worker, call, response)

    async def finish(self) -> None:
        """Add a strong read of every set to the history."""
        for key in sorted(self._used):
            call = Call(key=key, action=Action.READ, invoked_at=self._client.now())
            request = self._table.address(key) | {"ConsistentRead": True}
            response = await self._client.send_until("GetItem", request, lambda one: one.is_ok)
            found = response.body.get("Item", {}).get("elements", {}).get("SS", ())
            call.returned_at, call.observed = self._client.now(), list_text(sorted(found)) or None
            self._client.record(0, call, response)
