"""An in-process DynamoDB client for coroutines, in a router or a worker.

Invariant: its calls run the same operations as those of external clients. Only this client can use the system region.
"""

import asyncio
from functools import partial
from typing import Any

import orjson

from access.callers import UNRESTRICTED
from dynamo.errors import DynamoError
from dynamo.requests import validator_for
from dynamo.streams.iterators import decode_iterator
from dynamo.streams.names import sequence_number
from router.counts import Subject
from router.operations.call import ClientWrite
from router.operations.registry import Operations, target_of
from router.operations.tables import SYSTEM_REGION
from runtime.json_type import Json
from runtime.pages import Pages


class AwaitedCall:
    """An implementation of router.operations.call.Call whose response can be awaited."""

    caller = UNRESTRICTED
    client_write: ClientWrite | None = None
    host = ""
    metric = 0
    catalog_confirmed = False

    def __init__(self, target: bytes, body: bytes, region: str) -> None:
        self.target = target
        self.body = body
        self.region = region
        self.subject = Subject()
        self.response: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def succeed(self, body: bytes) -> None:
        """Set the response, unless the waiting coroutine was cancelled."""
        if not self.response.done():
            self.response.set_result(body)

    def fail(self, error: DynamoError) -> None:
        """Set an error as the response, unless the waiting coroutine was cancelled."""
        if not self.response.done():
            self.response.set_exception(error)


class LocalClient:
    def __init__(self, operations: Operations, region: str = SYSTEM_REGION) -> None:
        self._operations = operations
        self._region = region

    async def call(self, operation: str, **request: Any) -> Json:
        """Run an operation and return its response. Raises DynamoError, and does not retry."""
        call = AwaitedCall(target_of(operation), orjson.dumps(request), self._region)
        self._operations.dispatch(call.target, call)
        response: Json = orjson.loads(await call.response or b"{}")
        return response

    async def call_now(self, operation: str, write: ClientWrite | None = None, /, **request: Any) -> Json:
        """Like `call`, but bound to the table that the catalog copy has now.

        If that table is deleted and another is created with the same name, the request never reaches the new table.
        """
        call = AwaitedCall(target_of(operation), orjson.dumps(request), self._region)
        call.catalog_confirmed = True
        call.client_write = write
        self._operations.run_native(operation, call, validator_for(operation).validate(orjson.loads(call.body)))
        response: Json = orjson.loads(await call.response)
        return response

    async def next_sequence_number(self, stream_arn: str, shard_id: str, now_ms: int) -> int:
        """Return a sequence number above the shard's existing records and below all future ones. Raises DynamoError."""
        found = await self.call("GetShardIterator", StreamArn=stream_arn, ShardId=shard_id, ShardIteratorType="LATEST")
        iterator = decode_iterator(found["ShardIterator"], now_ms)
        return sequence_number(iterator.position, iterator.place)

    async def shards(self, stream_arn: str) -> list[Json]:
        """Return all shards of a stream, parents first. Raises DynamoError."""
        describe = partial(self.call, "DescribeStream", StreamArn=stream_arn)
        pages = Pages(describe, "LastEvaluatedShardId", "StreamDescription")
        return [shard async for page in pages for shard in page["Shards"]]
