"""The endpoints of `trizone reset` and of the resets between tests.

Invariants: nothing is deleted unless the caller may delete every table; only the root may delete backups and KMS keys.
A reset is acknowledged before it has ended only if this router holds all requests until then.
"""

import asyncio
from collections.abc import Callable
from concurrent import futures
from functools import partial
from http import HTTPStatus
from typing import Final

import orjson

from access.callers import Caller
from console import routes
from console.loop_bridge import LoopBridge
from console.replies import Refusal
from console.rights import Rights
from dax.control.nodes import CacheNodes, FlushFailed
from dax.control.parameters import forget_configuration
from dynamo.errors import DynamoError, service_unavailable
from runtime.json_type import Json
from runtime.logs import get_logger
from services.archive.stores import StoreUnavailable
from services.jobs.cluster import Cluster
from services.reset import DELETE_MS_MAX, STOP_S_MAX, ResetRequest, is_predictable, reset, user_tables
from topology.catalog.tables import TableInfo

log = get_logger()

_MEMBERS: Final = frozenset({"keep_backups", "regions", "kept", "has_one_router", "may_overlap"})


class ResetBridge(LoopBridge):
    def __init__(self, cluster: Cluster, rights: Rights, wait_s: float, log_position: Callable[[], str | None]) -> None:
        super().__init__(cluster, wait_s + 2 * STOP_S_MAX + DELETE_MS_MAX / 1000)
        self._rights = rights
        self._log_position = log_position
        # The last reset that was acknowledged before it ended.
        self._overlapped: futures.Future[Json] | None = None
        self._cache_nodes = CacheNodes(cluster.settings.dax, cluster.cluster_id, cluster.certificates)

    def reset(self, caller: Caller, body: Json) -> bytes:
        """Empty the cluster. Raises Refusal.

        The JSON response has `tables` (all that existed before), `emptied` (those that still exist) and a `warning`.
        With `may_overlap`, it may have only the `position` of the request log instead. The reset then continues.
        """
        request = _request_of(body)
        if not request.keeps_backups and not caller.principal.is_root:
            raise Refusal(HTTPStatus.FORBIDDEN, "only the root user may delete all backups and KMS keys")
        authorize = partial(self._rights.require_route, caller, routes.RESET)
        try:
            result = self._run(self._begin(request, authorize, may_overlap=body.get("may_overlap") is True))
        except StoreUnavailable as error:
            raise Refusal(HTTPStatus.SERVICE_UNAVAILABLE, str(error)) from error
        return orjson.dumps(result) if "position" in result else self._response(caller, result)

    def wait(self) -> None:
        """Wait until no acknowledged reset is in progress."""
        if self._overlapped is not None and not self._overlapped.done():
            futures.wait([self._overlapped], self._wait_s)

    def result(self, caller: Caller) -> bytes:
        """Return the full response of the last reset that overlapped. Raises Refusal."""
        if self._overlapped is None:
            raise Refusal(HTTPStatus.BAD_REQUEST, "no reset has overlapped since this router started")
        return self._response(caller, self._result_of(self._overlapped))

    def _response(self, caller: Caller, result: Json) -> bytes:
        if result["tables"]:
            log.info("cluster_reset", tables=len(result["tables"]), principal=caller.principal.arn)
        return orjson.dumps(result | {"warning": self._reset_dax(result) if self._cluster.settings.dax.nodes else ""})

    async def _begin(self, request: ResetRequest, authorize: Callable[[], None], *, may_overlap: bool) -> Json:
        if may_overlap and is_predictable(self._cluster, request) and (position := self._log_position()):
            authorize()
            self._cluster.barrier.close()
            self._overlapped = asyncio.run_coroutine_threadsafe(self._overlap(request, authorize), self._loop)
            return {"position": position}
        result = await self._reset(request, authorize)
        self._cluster.barrier.open()
        return result

    async def _overlap(self, request: ResetRequest, authorize: Callable[[], None]) -> Json:
        try:
            result = await self._reset(request, authorize)
            if len(result["emptied"]) != len(request.kept):
                raise service_unavailable("a table of the seed was deleted instead of emptied")
        except BaseException as error:
            text = (
                f"the reset of the cluster failed: {error.message if isinstance(error, DynamoError) else repr(error)}"
            )
            # SDKs would retry a server error for a long time.
            self._cluster.barrier.open(DynamoError("ResetFailedException", text))
            raise
        self._cluster.barrier.open()
        return result

    async def _reset(self, request: ResetRequest, authorize: Callable[[], None]) -> Json:
        tables = await reset(self._cluster, request, authorize)
        uuids = {table.uuid for table in tables}
        return {
            "tables": [{"region": table.region, "name": table.name} for table in tables],
            "emptied": [_revision_of(table) for table in user_tables(self._cluster) if table.uuid in uuids],
        }

    def revisions(self) -> bytes:
        """Return the revision of each user table, in the form that a reset request takes as `kept`. Raises Refusal."""
        return orjson.dumps(self._run(self._revisions()))

    async def _revisions(self) -> Json:
        await self._cluster.confirm()
        return {"tables": [_revision_of(table) for table in user_tables(self._cluster)]}

    def _reset_dax(self, result: Json) -> str:
        if self._run(self._forget_dax_configuration())["was_changed"]:
            self._cache_nodes.reload()
        try:
            if result["tables"]:
                self._cache_nodes.flush()
        except FlushFailed as error:
            return f"DAX was not flushed: {error}"
        return ""

    async def _forget_dax_configuration(self) -> Json:
        return {"was_changed": await forget_configuration(self._cluster.jobs)}


def _revision_of(table: TableInfo) -> Json:
    return {"region": table.region, "name": table.name, "id": table.table_id, "revision": table.revision}


def _is_revision(table: object) -> bool:
    numbers = [table.get("id"), table.get("revision")] if isinstance(table, dict) else [None]
    return all(type(number) is int and number > 0 for number in numbers)


def _request_of(body: Json) -> ResetRequest:
    keeps_backups, regions = body.get("keep_backups"), body.get("regions", [])
    kept, has_one_router = body.get("kept", []), body.get("has_one_router", False)
    has_names = isinstance(regions, list) and all(isinstance(region, str) for region in regions)
    if not isinstance(keeps_backups, bool) or not has_names or body.keys() - _MEMBERS:
        raise Refusal(HTTPStatus.BAD_REQUEST, "expected keep_backups (true or false), and optionally a list of regions")
    if not isinstance(has_one_router, bool) or not isinstance(kept, list) or not all(map(_is_revision, kept)):
        text = "expected kept to list tables with their id and revision, and has_one_router to be true or false"
        raise Refusal(HTTPStatus.BAD_REQUEST, text)
    revisions = {table["id"]: table["revision"] for table in kept}
    return ResetRequest(keeps_backups=keeps_backups, regions=regions, kept=revisions, has_one_router=has_one_router)
