"""Attribute lists: the ids that stand for the top-level attribute names of items in the DAX protocol.

Clients cache these ids forever. Invariants: a list is durable before its id is returned, and is never changed or
removed. An id is a hash of the names, so it keeps its meaning even if the data directory is deleted.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Iterable
from contextlib import suppress
from hashlib import blake2b
from typing import Final, Protocol

import orjson

from dax.protocol.items import EMPTY_LIST_ID
from dynamo.errors import DynamoError, internal_server_error, limit_exceeded, validation
from dynamo.limits import ITEM_BYTES_MAX
from runtime.json_type import Json
from runtime.logs import get_logger
from services.jobs.client import LocalClient
from services.jobs.table import TABLE, Job, JobTable, ignoring
from topology.base.job_kinds import DAX_ATTRIBUTE_LIST, DAX_ATTRIBUTE_LIST_COUNT

log = get_logger()

Names = tuple[str, ...]

# The largest integer that JavaScript represents exactly.
ID_MAX: Final = 2**53 - 1
# The limit on a list's size as JSON. Each list is stored in one item.
LIST_BYTES_MAX: Final = ITEM_BYTES_MAX - 1024
REMEMBERED_BYTES_MAX: Final = 16 * 1024 * 1024
# The response to an applied write must not fail, so it may add lists up to this multiple of `attribute_lists_max`.
RESERVE_FACTOR: Final = 2
_WARNING_SHARE: Final = 0.8
_CANDIDATE_IDS_MAX: Final = 8
_CONCURRENT_DEFINITIONS_MAX: Final = 16
_LIST_OVERHEAD_BYTES: Final = 300
_NAME_OVERHEAD_BYTES: Final = 80


class ListStore(Protocol):
    """The lists of the whole cluster. Every method raises DynamoError if the database does not respond."""

    async def get(self, list_id: int, *, is_strong: bool) -> Names | None:
        """Return the attribute list with this id, or None if it is not found. A list that is found is durable.

        None proves that the list does not exist only if `is_strong` is set.
        """
        ...

    async def add(self, list_id: int, names: Names) -> bool:
        """Store and count a list. Returns False if the id is taken."""
        ...

    async def count(self) -> int: ...


class MemoryListStore:
    """A ListStore in memory."""

    def __init__(self) -> None:
        self.lists: dict[int, Names] = {}

    async def get(self, list_id: int, *, is_strong: bool) -> Names | None:  # noqa: ARG002 - there is one copy
        return self.lists.get(list_id)

    async def add(self, list_id: int, names: Names) -> bool:
        is_new = list_id not in self.lists
        self.lists.setdefault(list_id, names)
        return is_new

    async def count(self) -> int:
        return len(self.lists)


class StoredLists:
    """A ListStore that keeps each list as an inactive job. The jobs table is encrypted whenever any table is."""

    def __init__(self, jobs: JobTable, client: LocalClient) -> None:
        self._jobs = jobs
        self._client = client

    async def get(self, list_id: int, *, is_strong: bool) -> Names | None:
        item = await self._read(DAX_ATTRIBUTE_LIST, str(list_id), is_strong=is_strong)
        return tuple(orjson.loads(item["spec"]["S"])["names"]) if item else None

    async def add(self, list_id: int, names: Names) -> bool:
        if not await self._jobs.put(Job(DAX_ATTRIBUTE_LIST, str(list_id), {"names": names}, is_active=False)):
            return False
        # The count only enforces a limit, so a lost increment is harmless.
        with suppress(DynamoError):
            await self._client.call(
                "UpdateItem",
                TableName=TABLE,
                Key=_key(DAX_ATTRIBUTE_LIST_COUNT, DAX_ATTRIBUTE_LIST_COUNT),
                UpdateExpression="ADD lists :one",
                ExpressionAttributeValues={":one": {"N": "1"}},
            )
        return True

    async def count(self) -> int:
        item = await self._read(DAX_ATTRIBUTE_LIST_COUNT, DAX_ATTRIBUTE_LIST_COUNT, is_strong=True)
        return int(item["lists"]["N"]) if item else 0

    async def _read(self, kind: str, record_id: str, *, is_strong: bool) -> Json | None:
        found: Json = {}
        with ignoring("ResourceNotFoundException"):
            key = _key(kind, record_id)
            found = await self._client.call("GetItem", TableName=TABLE, Key=key, ConsistentRead=is_strong)
        return found.get("Item")


def _key(kind: str, record_id: str) -> Json:
    return {"kind": {"S": kind}, "id": {"S": record_id}}


def candidate_id(names: Names, attempt: int) -> int:
    """Return the id to try for a list after `attempt` collisions with other lists. The formula must not change."""
    digest = blake2b(orjson.dumps([attempt, names]), digest_size=8).digest()
    return EMPTY_LIST_ID + 1 + int.from_bytes(digest, "big") % (ID_MAX - EMPTY_LIST_ID)


def _check(names: Names) -> None:
    if len("".join(names).encode()) > ITEM_BYTES_MAX:
        raise validation("Item size has exceeded the maximum allowed size")
    # The record holds this JSON inside a string attribute.
    if len(orjson.dumps(names)) > LIST_BYTES_MAX:
        raise limit_exceeded(
            f"DAX cannot handle an item whose top-level attribute names take more than {LIST_BYTES_MAX} bytes as a "
            "JSON array. Move the attributes into a map"
        )


def _memory_of(names: Names) -> int:
    # A character outside ASCII makes every character of its string take up to four bytes.
    texts = sum(len(name) if name.isascii() else 4 * len(name) for name in names)
    return _LIST_OVERHEAD_BYTES + _NAME_OVERHEAD_BYTES * len(names) + texts


class AttributeLists:
    """One node's access to the attribute lists, with an LRU cache. Coroutines raise DynamoError."""

    def __init__(self, store: ListStore, lists_max: int, remembered_bytes_max: int = REMEMBERED_BYTES_MAX) -> None:
        # The number of lists in the cluster, as last read by this node.
        self.count = 0
        self._store = store
        self._lists_max = lists_max
        self._remembered_bytes_max = remembered_bytes_max
        self._remembered_bytes = 0
        self._names: OrderedDict[int, Names] = OrderedDict()
        self._ids: dict[Names, int] = {}
        self._has_warned = False

    async def refresh_count(self) -> None:
        """Read `count` from the database."""
        self.count = max(self.count, await self._store.count())
        if self.count >= _WARNING_SHARE * self._lists_max and not self._has_warned:
            self._has_warned = True
            log.warning("attribute_lists_near_limit", count=self.count, attribute_lists_max=self._lists_max)

    def check_reserve(self) -> None:
        """Call before a write that returns an item, because encoding the item may need a new attribute list.

        Raises LimitExceededException if even the reserve of lists above the normal limit is used up.
        """
        if self.count >= RESERVE_FACTOR * self._lists_max:
            raise self._limit_error()

    async def names_of(self, list_id: int) -> Names:
        """Return the names of a list. Raises ValidationException for an unknown id."""
        if list_id == EMPTY_LIST_ID:
            return ()
        if (names := self._names.get(list_id)) is not None:
            self._names.move_to_end(list_id)
            return names
        if EMPTY_LIST_ID < list_id <= ID_MAX:
            # Try an eventually consistent read first, because it works without a quorum.
            names = await self._store.get(list_id, is_strong=False) or await self._store.get(list_id, is_strong=True)
        if names is None:
            raise validation(
                "The request uses an attribute list that this DAX cluster does not know. If the cluster's data has "
                "been deleted since the client was created, create a new client"
            )
        self._remember(list_id, names)
        return names

    async def id_of(self, names: Names, *, uses_reserve: bool = False) -> int:
        """Return the id for these names, which must be distinct and whose order matters. A new list is stored first."""
        if not names:
            return EMPTY_LIST_ID
        if (list_id := self._ids.get(names)) is not None:
            self._names.move_to_end(list_id)
            return list_id
        _check(names)
        for attempt in range(_CANDIDATE_IDS_MAX):
            list_id = candidate_id(names, attempt)
            stored = await self._store.get(list_id, is_strong=False)
            if (stored or await self._add(list_id, names, uses_reserve=uses_reserve)) == names:
                self._remember(list_id, names)
                return list_id
        raise internal_server_error()

    async def ids_of(self, lists: Iterable[Names], *, uses_reserve: bool = False) -> dict[Names, int]:
        """Return the id of each list, storing new lists concurrently."""
        ids, unknown = {}, []
        for names in lists:
            if not names or names in self._ids:
                ids[names] = await self.id_of(names)
            else:
                unknown.append(names)
        for start in range(0, len(unknown), _CONCURRENT_DEFINITIONS_MAX):
            group = unknown[start : start + _CONCURRENT_DEFINITIONS_MAX]
            definitions = [self.id_of(names, uses_reserve=uses_reserve) for names in group]
            for names, result in zip(group, await asyncio.gather(*definitions, return_exceptions=True), strict=True):
                if isinstance(result, BaseException):
                    raise result
                ids[names] = result
        return ids

    async def _add(self, list_id: int, names: Names, *, uses_reserve: bool) -> Names | None:
        """Try to store a list, and return the names now stored under its id. Races can slightly exceed the limit."""
        await self.refresh_count()
        count = self.count
        if count < self._lists_max or uses_reserve:
            if await self._store.add(list_id, names):
                self.count = max(self.count, count + 1)
                return names
            return await self._store.get(list_id, is_strong=True)
        if (stored := await self._store.get(list_id, is_strong=True)) is None:
            raise self._limit_error()
        return stored

    def _limit_error(self) -> DynamoError:
        return limit_exceeded(
            f"The DAX cluster has reached dax.attribute_lists_max ({self._lists_max}). Each distinct set of top-level "
            "attribute names takes one attribute list forever. Raise the setting, and keep data such as ids or dates "
            "out of top-level attribute names"
        )

    def _remember(self, list_id: int, names: Names) -> None:
        if list_id in self._names:
            return
        self._names[list_id], self._ids[names] = names, list_id
        self._remembered_bytes += _memory_of(names)
        while self._remembered_bytes > self._remembered_bytes_max:
            _, oldest = self._names.popitem(last=False)
            del self._ids[oldest]
            self._remembered_bytes -= _memory_of(oldest)
