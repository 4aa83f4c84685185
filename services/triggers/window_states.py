"""The states of tumbling windows, stored as extra items in the table of jobs.

A state can be larger than an item, so it is split into parts. The job's progress holds only the state's name, which
starts with the job's id and a slash. Invariant: a name is never reused, so a deposed worker cannot overwrite a state
that is in use.
"""

from base64 import b64decode, b64encode
from collections.abc import AsyncIterator, Iterable
from functools import partial
from typing import Final

from runtime.json_type import Json
from runtime.pages import Pages
from services.jobs.client import LocalClient
from services.jobs.table import TABLE

PART_BYTES_MAX: Final = 256 * 1024
_KIND: Final = {"S": "window state"}


class WindowStates:
    """Reads and writes window states. Every method raises DynamoError if the cluster does not respond."""

    def __init__(self, client: LocalClient) -> None:
        self._client = client

    async def write(self, name: str, state: bytes) -> None:
        for part, at in enumerate(range(0, len(state), PART_BYTES_MAX)):
            data = b64encode(state[at : at + PART_BYTES_MAX]).decode()
            item = {"kind": _KIND, "id": {"S": f"{name}/{part:03}"}, "data": {"B": data}}
            await self._client.call("PutItem", TableName=TABLE, Item=item)

    async def read(self, name: str) -> bytes:
        """Return the state with this name, or b"" if there is none."""
        return b"".join([b64decode(item["data"]["B"]) async for item in self._items(f"{name}/")])

    async def names(self, prefix: str = "") -> set[str]:
        """Return the names of all states that start with `prefix`, including partly written ones."""
        return {item["id"]["S"].rpartition("/")[0] async for item in self._items(prefix, ProjectionExpression="id")}

    async def remove(self, names: Iterable[str]) -> None:
        for name in names:
            async for item in self._items(f"{name}/", ProjectionExpression="id"):
                await self._client.call("DeleteItem", TableName=TABLE, Key={"kind": _KIND, **item})

    async def _items(self, prefix: str, **query: object) -> AsyncIterator[Json]:
        query["KeyConditionExpression"] = "kind = :kind" + (" AND begins_with(id, :prefix)" if prefix else "")
        query["ExpressionAttributeValues"] = {":kind": _KIND} | ({":prefix": {"S": prefix}} if prefix else {})
        async for page in Pages(partial(self._client.call, "Query", TableName=TABLE, ConsistentRead=True, **query)):
            for item in page["Items"]:
                yield item
