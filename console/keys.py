"""The endpoint of `trizone keys` and of the console's Capacity view."""

import threading
from http import HTTPStatus
from typing import Final

import orjson

from access.callers import Caller
from console.loop_bridge import LoopBridge
from console.replies import Refusal
from dynamo.errors import DynamoError
from router.http.authorization import scope_of
from runtime.json_type import Json
from services.capacity.history import save_now
from services.capacity.keys_api import describe_keys
from services.jobs.cluster import Cluster

# The limit on concurrent reports. Each report holds a table's consumption history in memory.
REPORTS_MAX: Final = 4
# The extra time for reading and replaying a long history.
REPORT_MARGIN_S: Final = 30.0


class KeysBridge(LoopBridge):
    def __init__(self, cluster: Cluster, own_region: str, wait_s: float) -> None:
        super().__init__(cluster, wait_s + REPORT_MARGIN_S)
        self._own_region = own_region
        self._free = threading.Semaphore(REPORTS_MAX)

    def report(self, caller: Caller, body: Json, region: str) -> bytes:
        """Return a table's capacity report, or with `save_only` just save this router's counts. Raises Refusal."""
        if body == {"save_only": True}:
            return orjson.dumps(self._run(self._save()))
        if not self._free.acquire(blocking=False):
            text = f"too many capacity reports are in progress on this router (limit {REPORTS_MAX}); try again"
            raise Refusal(HTTPStatus.SERVICE_UNAVAILABLE, text)
        try:
            return orjson.dumps(self._run(self._report(caller, body, region or self._own_region)))
        finally:
            self._free.release()

    async def _save(self) -> Json:
        return {"saved": await save_now(self._cluster)}

    async def _report(self, caller: Caller, body: Json, region: str) -> Json:
        # Validate the region as for a client's request, so that it cannot be the region of the system tables.
        region = scope_of(f"console/0/{region}/dynamodb/aws4_request".encode()).region
        try:
            return await describe_keys(self._cluster, caller, region, body)
        except DynamoError as error:
            if error.code == "AccessDeniedException":
                raise Refusal(HTTPStatus.FORBIDDEN, error.message) from error
            raise
