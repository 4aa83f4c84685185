"""A client that sends every kind of write to a few items, and records the writes for testbed.histories.streams.

Simulated and chaos runs pass in the connection, the clock and randomness. Invariant: apart from deliberate no-op
writes, no two writes produce the same item, so a stream record identifies its write.
"""

import random
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

from runtime.json_type import Json
from testbed.histories.records import Outcome
from testbed.histories.stream_records import item_text
from testbed.histories.streams import Write


class Reply(NamedTuple):
    """The result of a request.

    `error` is set only for a rejection that no fault, conflict or condition explains. It begins with the error code.
    """

    outcome: Outcome
    body: Json
    error: str = ""


# Sends a request, given the operation name and the request body.
SendRequest = Callable[[str, Json], Awaitable[Reply]]


class StreamWriter:
    """Shared by all writing clients of one table. Each item consists of its key and the string `attribute`."""

    def __init__(
        self,
        table: str,
        keys: Sequence[Json],
        now_s: Callable[[], float],
        *,
        repeats_tokens: bool,
        attribute: str = "v",
    ) -> None:
        self.table = table
        self.keys = keys
        self._attribute = attribute
        self.writes: list[Write] = []
        self.problems: list[str] = []
        self._now_s = now_s
        self._repeats_tokens = repeats_tokens
        self._last_item: Json | None = None

    async def step(self, send: SendRequest, rng: random.Random) -> None:
        """Send one random write. A transaction may be sent twice with the same token."""

        async def checked(action: str, request: Json) -> Reply:
            reply = await send(action, request)
            if reply.error:
                self.problems.append(f"{action} {request} failed with {reply.error}")
            return reply

        kinds = (self._put, self._update, self._delete, self._put_same, self._batch, self._transact)
        await rng.choices(kinds, (3, 2, 1, 2, 1, 1))[0](checked, rng)

    def _begin(self, key: Json, *, deletes: bool = False) -> tuple[Write, Json]:
        item = {**key, self._attribute: {"S": f"s{len(self.writes)}"}}
        write = Write(key=item_text(key), image=None if deletes else item_text(item), invoked_at=self._now_s())
        self.writes.append(write)
        return write, item

    def _value_of(self, item: Json) -> Json:
        return {"ExpressionAttributeValues": {":v": item[self._attribute]}}

    def _end(self, write: Write, outcome: Outcome) -> None:
        write.outcome = outcome
        if outcome is Outcome.OK:
            write.returned_at = self._now_s()

    async def _single(self, send: SendRequest, action: str, write: Write, request: Json) -> None:
        reply = await send(action, {"TableName": self.table, **request})
        self._end(write, reply.outcome)
        if "Attributes" in reply.body:
            write.replaced = item_text(reply.body["Attributes"])

    async def _put(self, send: SendRequest, rng: random.Random) -> None:
        write, item = self._begin(rng.choice(self.keys))
        condition = {"ConditionExpression": f"attribute_not_exists({self._attribute})"} if rng.random() < 0.2 else {}
        await self._single(send, "PutItem", write, {"Item": item, **condition})
        if write.outcome is Outcome.OK:
            self._last_item = item

    async def _update(self, send: SendRequest, rng: random.Random) -> None:
        key = rng.choice(self.keys)
        write, item = self._begin(key)
        update = {"UpdateExpression": f"SET {self._attribute} = :v", **self._value_of(item)}
        await self._single(send, "UpdateItem", write, {"Key": key, "ReturnValues": "ALL_OLD", **update})

    async def _delete(self, send: SendRequest, rng: random.Random) -> None:
        key = rng.choice(self.keys)
        write, _ = self._begin(key, deletes=True)
        await self._single(send, "DeleteItem", write, {"Key": key, "ReturnValues": "ALL_OLD"})

    async def _put_same(self, send: SendRequest, _rng: random.Random) -> None:
        """Rewrite an item with only its attribute order changed. Whatever the outcome, this must create no record."""
        if (item := self._last_item) is not None:
            condition = {"ConditionExpression": f"{self._attribute} = :v", **self._value_of(item)}
            await send("PutItem", {"TableName": self.table, "Item": dict(reversed(item.items())), **condition})

    def _begin_several(self, rng: random.Random) -> list[tuple[Write, str, Json]]:
        parts = []
        for key in rng.sample(self.keys, 3):
            write, item = self._begin(key, deletes=rng.random() < 0.25)
            parts.append((write, "Put", {"Item": item}) if write.image else (write, "Delete", {"Key": key}))
        return parts

    async def _batch(self, send: SendRequest, rng: random.Random) -> None:
        parts = [(write, {f"{kind}Request": members}) for write, kind, members in self._begin_several(rng)]
        reply = await send("BatchWriteItem", {"RequestItems": {self.table: [request for _, request in parts]}})
        left = reply.body.get("UnprocessedItems", {}).get(self.table, [])
        for write, request in parts:
            # A router also returns writes with an unknown outcome as unprocessed.
            self._end(write, Outcome.UNKNOWN if request in left else reply.outcome)

    async def _transact(self, send: SendRequest, rng: random.Random) -> None:
        parts = self._begin_several(rng)
        request = {
            "ClientRequestToken": f"{self.table}-{len(self.writes)}",
            "TransactItems": [{kind: {"TableName": self.table, **members}} for _, kind, members in parts],
        }
        outcomes = [(await send("TransactWriteItems", request)).outcome]
        if self._repeats_tokens and (Outcome.UNKNOWN in outcomes or rng.random() < 0.3):
            outcomes.append((await send("TransactWriteItems", request)).outcome)
        for write, _, _ in parts:
            self._end(write, min(outcomes, key=(Outcome.OK, Outcome.UNKNOWN, Outcome.FAILED).index))
