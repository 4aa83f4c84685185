"""Creates a table with a global index, fills it, reads the index and deletes the table, over and over.

These steps need the nodes' background work, which plain reads and writes do not. Each must end in time, even while a
fault lasts. The requests do not appear in the charts.
"""

import itertools
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from typing import Any

from chaos.clients.session import Session
from chaos.result import Verdict
from chaos.workloads.base import key_of, verdict
from runtime.json_type import Json
from runtime.plurals import counted
from testbed.histories.records import Outcome
from testbed.histories.stream_writer import Reply

ITEMS = 30
POLL_S = 0.1
_INDEX = {
    "IndexName": "by-value",
    "KeySchema": [{"AttributeName": "value", "KeyType": "HASH"}],
    "Projection": {"ProjectionType": "KEYS_ONLY"},
}
_DEFINITION = {
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "value")],
    "GlobalSecondaryIndexes": [_INDEX],
    "BillingMode": "PAY_PER_REQUEST",
}


class Tables:
    def __init__(self, session: Session, *, step_ms: float) -> None:
        self._session = session
        self._step_s = step_ms / 1000
        self._turns = itertools.count()
        self._durations_s: list[float] = []
        self._late: list[str] = []

    async def setup(self) -> None:
        """Do nothing, because the client creates its own tables."""

    def clients(self) -> list[Coroutine[Any, Any, None]]:
        return [self._run()]

    async def _run(self) -> None:
        steps = {"creating": self._create, "indexing": self._index, "deleting": self._delete}
        for number in itertools.count():
            for what, step in steps.items():
                await self._finish(f"{what} table {number}", partial(step, f"{self._session.table}-changing-{number}"))
                if self._session.stopping.is_set():
                    return

    async def _finish(self, what: str, step: Callable[[], Awaitable[bool]]) -> None:
        """Repeat a step until it reports that it is done, or until the load stops."""
        session, began_s = self._session, self._session.now_s()
        while not await step() and not session.stopping.is_set():
            await session.pause(POLL_S)
        self._durations_s.append(duration_s := session.now_s() - began_s)
        if duration_s > self._step_s:
            self._late.append(f"{what} took {duration_s:.1f} s, from {began_s:.1f} s on")

    async def _send(self, operation: str, table: str, **members: Any) -> Reply:
        return await self._session.send(operation, {"TableName": table, **members}, client=next(self._turns))

    async def _describe(self, table: str) -> Json:
        return (await self._send("DescribeTable", table)).body

    async def _create(self, table: str) -> bool:
        await self._send("CreateTable", table, **_DEFINITION)
        return bool((await self._describe(table)).get("Table", {}).get("TableStatus") == "ACTIVE")

    async def _index(self, table: str) -> bool:
        if (await self._send("Scan", table, ConsistentRead=True)).body.get("Count") != ITEMS:
            for number in range(ITEMS):
                item = {**key_of(f"item-{number}"), "value": {"S": str(number)}}
                if (await self._send("PutItem", table, Item=item)).outcome is not Outcome.OK:
                    return False
        return (await self._send("Scan", table, IndexName="by-value")).body.get("Count") == ITEMS

    async def _delete(self, table: str) -> bool:
        await self._send("DeleteTable", table)
        return str((await self._describe(table)).get("__type")).endswith("ResourceNotFoundException")

    async def check(self) -> list[Verdict]:
        longest_s = max(self._durations_s, default=0.0)
        detail = f"{counted(len(self._durations_s), 'step')}, the longest of {longest_s:.1f} s"
        return [verdict("tables and indexes keep up", self._late, detail)]
