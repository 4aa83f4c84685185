"""Stores the token buckets that all routers share as items of the hidden `capacity` table.

Invariant: a withdrawal (draw) is computed from one revision of an item and stored only if that revision is still
current, so no unit is granted twice, even if a router or leader fails.
"""

from collections.abc import Callable
from dataclasses import fields
from typing import Final, NamedTuple

import orjson

from dynamo.errors import DynamoError, service_unavailable
from router.capacity.buckets import Buckets, Draw, Grant, Terms, draw
from runtime.json_type import Json
from runtime.logs import get_logger
from runtime.tasks import TaskOwner
from services.capacity.table import TABLE, ensure_table
from services.jobs.cluster import Cluster

log = get_logger()

# An attempt fails only if another router has withdrawn units in the meantime.
ATTEMPTS_MAX: Final = 50
CACHED_MAX: Final = 4096


class _Stored(NamedTuple):
    # 0 if the item does not exist.
    revision: int
    buckets: Buckets | None


def encode_buckets(buckets: Buckets) -> str:
    # orjson crashes the process if it is given a compiled dataclass.
    members = {one.name: getattr(buckets, one.name) for one in fields(buckets)}
    return orjson.dumps(members, option=orjson.OPT_NON_STR_KEYS).decode()


def decode_buckets(text: str) -> Buckets:
    buckets = Buckets(**orjson.loads(text))
    # JSON has neither integer keys nor tuples, and compiled code checks these types.
    buckets.ranges = {int(key): level for key, level in buckets.ranges.items()}
    buckets.recent_peaks = [(ended_ms, rate) for ended_ms, rate in buckets.recent_peaks]
    return buckets


def _parsed(item: Json | None) -> _Stored:
    if item is None:
        return _Stored(0, None)
    return _Stored(int(item["revision"]["N"]), decode_buckets(item["buckets"]["S"]))


class BucketStore:
    def __init__(self, cluster: Cluster, tasks: TaskOwner) -> None:
        self._cluster = cluster
        self._tasks = tasks
        # The last revision seen of each item, which saves a read unless another router has withdrawn units since.
        self._cached: dict[tuple[int, bool], _Stored] = {}

    def draw(self, resource_id: int, terms: Terms, request: Draw, on_grant: Callable[[Grant | None], None]) -> None:
        """Withdraw units in the background. `on_grant` gets the grant, or None on failure. Implements DrawShared."""
        self._tasks.start("draw-units", self._draw_and_notify(resource_id, terms, request, on_grant))

    async def _draw_and_notify(
        self, resource_id: int, terms: Terms, request: Draw, on_grant: Callable[[Grant | None], None]
    ) -> None:
        try:
            grant = await self._draw(resource_id, terms, request)
        except DynamoError:
            grant = None
        try:
            on_grant(grant)
        except Exception as error:
            # The callback runs the waiting requests, and a bug in one of them must not crash the router.
            log.error("operation_failed", target="throttling", exc_info=error)

    async def _draw(self, resource_id: int, terms: Terms, request: Draw) -> Grant:
        await ensure_table(self._cluster)
        cache_key = resource_id, terms.capacity.is_write
        key = {"id": {"N": str(resource_id)}, "name": {"S": "buckets-writes" if cache_key[1] else "buckets-reads"}}
        stored, is_current = self._cached.pop(cache_key, _parsed(None)), False
        for _ in range(ATTEMPTS_MAX):
            if stored.buckets is not None and stored.buckets.number > terms.catalog_version:
                raise service_unavailable("The table has a newer throttling switch than this router knows")
            grant = draw(stored.buckets, terms, request, self._cluster.clock.wall_ms())
            if grant.is_change:
                is_done, stored = await self._replace(key, stored, grant.buckets)
            elif not (is_done := is_current):
                found = await self._cluster.client.call("GetItem", TableName=TABLE, Key=key, ConsistentRead=True)
                stored = _parsed(found.get("Item"))
            if is_done:
                self._cache(cache_key, stored)
                return grant
            is_current = True
        raise service_unavailable()

    async def _replace(self, key: Json, stored: _Stored, buckets: Buckets) -> tuple[bool, _Stored]:
        """Write the buckets if `stored` is still current. Returns whether that succeeded, and the current item."""
        encoded = encode_buckets(buckets)
        condition: Json = {"ConditionExpression": "attribute_not_exists(revision)"}
        if stored.revision:
            seen = {":seen": {"N": str(stored.revision)}}
            condition = {"ConditionExpression": "revision = :seen", "ExpressionAttributeValues": seen}
        try:
            await self._cluster.client.call(
                "PutItem",
                TableName=TABLE,
                Item=key | {"revision": {"N": str(stored.revision + 1)}, "buckets": {"S": encoded}},
                ReturnValuesOnConditionCheckFailure="ALL_OLD",
                **condition,
            )
        except DynamoError as error:
            if error.code != "ConditionalCheckFailedException":
                raise
            return False, _parsed(orjson.loads(error.members.get("Item", b"null")))
        return True, _Stored(stored.revision + 1, buckets)

    def _cache(self, cache_key: tuple[int, bool], stored: _Stored) -> None:
        self._cached[cache_key] = stored
        if len(self._cached) > CACHED_MAX:
            del self._cached[next(iter(self._cached))]
