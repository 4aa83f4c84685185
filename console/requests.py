"""The endpoint of `trizone requests` and of the console's Requests view.

Invariant: an entry is shown only to a caller who could scan each of its tables now. The policies of a deleted or
unknown table cannot be checked, so only the root user sees its entries. If a deleted table had a customer managed key,
its entries are hidden from everyone, because the router would not notice that key being disabled.
"""

import secrets
from http import HTTPStatus

import orjson

from access.callers import Caller
from console.loop_bridge import LoopBridge
from console.replies import Refusal
from dynamo.errors import DynamoError
from runtime.json_type import Json
from services.capacity.key_access import require_items
from services.interception.entries import entry_of, has_known_tables
from services.interception.log import RequestLog
from services.jobs.cluster import Cluster
from services.kms.names import is_managed_key
from topology.catalog.tables import TableInfo


class RequestsBridge(LoopBridge):
    def __init__(self, cluster: Cluster, wait_s: float, log: RequestLog | None, router_id: str) -> None:
        super().__init__(cluster, wait_s)
        self._log = log
        self._router_id = router_id
        self._process = secrets.token_hex(8)

    def position(self) -> str | None:
        """The end of the log, in the form of local.clients.request_log. None if there is no log."""
        return None if self._log is None else f"{self._process}:{self._log.page(last=0).cursor}"

    def read(self, caller: Caller, request: Json) -> bytes:
        """Return a page of the request log. Raises Refusal."""
        if self._log is None:
            text = "this router keeps no request log, because fault injection is off"
            raise Refusal(HTTPStatus.BAD_REQUEST, text)
        for name, value in request.items():
            if name not in ("after", "last"):
                raise Refusal(HTTPStatus.BAD_REQUEST, f"unknown member {name!r}; expected after or last")
            if value is not None and (type(value) is not int or value < 0):
                raise Refusal(HTTPStatus.BAD_REQUEST, f"{name} must be a whole number, 0 or more")
        records, cursor, has_more, dropped = self._log.page(request.get("after") or 0, request.get("last"))
        tables = {str(table.table_id): table for record in records for table in record.tables}
        is_root, current = caller.principal.is_root, self._cluster.copy.tables.by_id
        has_keys = any(table.key or current.get(table.table_id, table).key for table in tables.values())
        # With no policy or KMS key to check, the log can be read even while the cluster has no majority.
        readable = self._run(self._readable(caller, tables)) if has_keys or (tables and not is_root) else tables
        entries = [
            entry_of(record, number, self._router_id)
            for number, record in enumerate(records, cursor - len(records) + 1)
            if all(str(table.table_id) in readable for table in record.tables) and (is_root or has_known_tables(record))
        ]
        page = {"requests": entries, "cursor": cursor, "has_more": has_more, "dropped": dropped}
        return orjson.dumps(page | {"hidden": len(records) - len(entries), "process": self._process})

    async def _readable(self, caller: Caller, tables: dict[str, TableInfo]) -> Json:
        await self._cluster.confirm()
        return {name: table for name, table in tables.items() if self._may_read(caller, table)}

    def _may_read(self, caller: Caller, logged: TableInfo) -> bool:
        cluster, is_root = self._cluster, caller.principal.is_root
        if (table := cluster.copy.tables.by_id.get(logged.table_id)) is None:
            return is_root and (logged.key is None or is_managed_key(cluster.cluster_id, logged.key.arn))
        try:
            if not is_root:
                require_items(cluster.authorizer, caller, table)
        except DynamoError:
            return False
        return table.key_problem is None
