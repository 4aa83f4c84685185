"""Enables a stream with old and new images, sends every kind of write, and consumes the stream during the faults.

Every item's records must form a chain of images, including the items of other workloads. This workload's own records
are also compared with its clients' responses and with the table (testbed.histories.streams). Its requests do not appear
in the charts.
"""

import asyncio
import itertools
import random
from collections.abc import Coroutine
from typing import Any

from chaos.clients.session import Session
from chaos.result import Verdict
from chaos.workloads.base import final_item, key_of, randoms, until, verdict
from runtime.json_type import Json
from runtime.plurals import counted
from testbed.histories.records import Outcome
from testbed.histories.stream_consumer import StreamConsumer
from testbed.histories.stream_records import item_text
from testbed.histories.stream_writer import Reply, StreamWriter
from testbed.histories.streams import check_chains, check_ends, check_writes

KEYS_EACH = 3
POLL_S = 0.1
LIMITS = (5, 100, 1000)


class Streams:
    def __init__(self, session: Session, *, seed: int, clients: int, think_ms: float) -> None:
        self._session = session
        self._keys = session.choose_keys("streamed", KEYS_EACH)
        self._writer = StreamWriter(
            self._session.table, [key_of(key) for key in self._keys], session.now_s, repeats_tokens=True
        )
        self._draw, *self._randoms = randoms(seed, "streams", clients + 1)
        self._think_s = think_ms / 1000
        self._turns = itertools.count()
        # `setup` fills in the stream's ARN.
        self._consumer = StreamConsumer("", self._send, asyncio.gather, self._draw)

    async def _send(self, operation: str, request: Json) -> Reply:
        # Rotate through the routers, so that a shard is read from different replicas.
        return await self._session.send(operation, request, client=next(self._turns))

    async def setup(self) -> None:
        await until(self._enable, "cannot enable the stream during setup")
        self._session.log.stream_records = self._consumer.records

    async def _enable(self) -> bool:
        table = (await self._send("DescribeTable", {"TableName": self._session.table})).body.get("Table", {})
        if "LatestStreamArn" not in table:
            wanted = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
            await self._send("UpdateTable", {"TableName": self._session.table, "StreamSpecification": wanted})
            return False
        self._consumer.arn = table["LatestStreamArn"]
        await self._consumer.describe()
        return self._consumer.status == "ENABLED"

    def clients(self) -> list[Coroutine[Any, Any, None]]:
        return [*map(self._write, self._randoms), self._consume()]

    async def _write(self, rng: random.Random) -> None:
        while not self._session.stopping.is_set():
            await self._writer.step(self._send, rng)
            await self._session.pause(rng.uniform(0.5, 1.5) * self._think_s)

    async def _consume(self) -> None:
        while not self._session.stopping.is_set():
            await self._consumer.poll(self._draw.choice(LIMITS))
            await self._session.pause(POLL_S)

    async def check(self) -> list[Verdict]:
        """Disable the stream to close its shards, read it to the end, read it again from the start, and check it."""
        live, writes = self._consumer, self._writer.writes
        under_load = len(live.records)
        await until(self._disable, "cannot disable the stream after all faults were healed")
        late = StreamConsumer(live.arn, self._send, asyncio.gather, self._draw)
        for consumer in (live, late):
            await until(consumer.poll, "cannot read the stream to its end after all faults were healed")
        items = {}
        for key in self._keys:
            item = await final_item(self._session, key)
            items[item_text(key_of(key))] = item_text(item) if item else None
        broken = live.problems + late.problems + check_chains(live.changes)
        if live.changes != late.changes:
            broken.append(f"a second read returned different records ({len(late.records)}; first: {len(live.records)})")
        if not under_load:
            broken.append("no records were read while the workload was running")
        own = [change for change in live.changes if change.key in items]
        wrong = self._writer.problems + check_writes(own, writes) + check_ends(own, items)
        done, unknown = (sum(write.outcome is one for write in writes) for one in (Outcome.OK, Outcome.UNKNOWN))
        records, shards = counted(len(live.records), "record"), counted(live.finished_shards, "shard")
        written = f"{counted(done, 'write')} acknowledged, {unknown} unknown: {counted(len(own), 'record')}"
        return [
            verdict("chain of images", broken, f"{records} in {shards}, {under_load} read under load"),
            verdict("every change once", wrong, written),
        ]

    async def _disable(self) -> bool:
        await self._consumer.describe()
        if self._consumer.status == "ENABLED":
            await self._send(
                "UpdateTable", {"TableName": self._session.table, "StreamSpecification": {"StreamEnabled": False}}
            )
        return self._consumer.status == "DISABLED"
