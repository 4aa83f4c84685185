"""A cache node's access to the database, through the router core in its own process.

Invariants: requests are checked by the router's own operations, so errors and their order are the same as over HTTP.
Authorization always sees the client's original request, never a rewritten one.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

import orjson

from access.callers import UNRESTRICTED
from dax.operations.admission import Claim, decoded_bytes
from dax.operations.sized_work import JSON_EXPANSION, run_inline, run_sized
from dax.operations.tables import ItemKey, TableCall, is_replaced, item_key
from dax.protocol.limits import INLINE_BYTES_MAX
from dynamo.arns import table_arn
from dynamo.errors import DynamoError, resource_not_found, serialization, service_unavailable, validation
from dynamo.json_pieces import loads as loads_in_pieces
from dynamo.requests import validator_for
from dynamo.values import Item
from router.http.server import Dispatching
from router.operations.batch import BatchPart
from router.operations.call import NeedsCatalog, Services, operation_of
from router.operations.registry import CORE_OPERATIONS, target_of
from router.operations.tables import denied, find_active, locate_table
from router.routing.pending import Pending
from runtime.json_type import Json
from runtime.threads import RunBlocking
from services.jobs.client import AwaitedCall
from topology.catalog.tables import SYSTEM_REGION, TableInfo
from topology.settings.regions import RegionSettings

_CHECKS_MAX: Final = 4
_INLINE_JSON_BYTES_MAX: Final = INLINE_BYTES_MAX * JSON_EXPANSION


class _DiscardingPort:
    """A SubmitPort that sends nothing."""

    def submit(self, pending: Pending) -> None:
        if isinstance(pending, BatchPart):
            # Break the reference cycle between a batch and its parts, which would last because they never finish.
            pending.batch.parts = []

    def new_deadline_s(self) -> float:
        return 0.0

    def call_later(self, delay_ms: int, callback: Callable[[], None]) -> None:
        """Never call back, because a dry run needs no timers."""


class _DryCall(AwaitedCall):
    """A call for a dry run. It ignores its response, so it is safe to run in a thread."""

    def succeed(self, body: bytes) -> None:
        """Discard the response."""


def _router_call(call: TableCall, kind: type[AwaitedCall] = AwaitedCall) -> AwaitedCall:
    try:
        made = kind(target_of(call.operation), orjson.dumps(call.request), call.region)
    except orjson.JSONEncodeError as error:
        raise serialization() from error
    made.caller = call.caller
    return made


def _table_names(request: Json) -> Iterator[str]:
    if "TableName" in request:
        yield request["TableName"]
    yield from request.get("RequestItems", ())
    for members in request.get("TransactItems", ()):
        yield from (action["TableName"] for action in members.values())


class RouterTables:
    """Implements dax.operations.tables.Tables."""

    def __init__(
        self,
        services: Services,
        operations: Dispatching,
        confirm: Callable[[], Awaitable[None]],
        reaches_majority: Callable[[], bool],
        regions: RegionSettings,
        offload: RunBlocking = run_inline,
    ) -> None:
        """`operations` must reject other clusters' regions. `confirm` refreshes the catalog with a strong read."""
        self._services = services
        port = _DiscardingPort()
        self._dry_services = replace(
            services,
            port=port,
            capacity=services.capacity.unthrottled(port),
            write_together=lambda _actions, _token, _ended: None,
            read_together=lambda _actions, _ended: None,
        )
        self._operations = operations
        self._confirm = confirm
        self._reaches_majority = reaches_majority
        self._other_regions = frozenset(other.name for other in regions.others)
        self._offload = offload

    def current(self, table: TableInfo) -> TableInfo | None:
        return self._services.copy.tables.find(table.region, table.name)

    def authorized_table(self, call: TableCall) -> TableInfo | None:
        """Return the table of a single-table call, if the caller may run the operation with any parameters.

        Returns None until a call has been authorized with the current catalog. The result holds until the catalog
        changes.
        """
        tables, caller, name = self._services.copy.tables, call.caller, call.request["TableName"]
        if call.region == SYSTEM_REGION or call.region in self._other_regions or caller.recording is not None:
            return None
        # The authorizer caches a decision under this key only if no condition on the request or the time took part.
        if caller is UNRESTRICTED or caller.decisions.get((call.operation, call.region, name, None)) == tables.version:
            return tables.active.get((call.region, name))
        return None

    async def refresh(self) -> None:
        """Bring the copy of the catalog up to date, if the database is available."""
        if self._reaches_majority():
            with suppress(DynamoError):
                await self._confirm()

    async def find(self, operation: str, name: str, region: str) -> TableInfo:
        """The active table that a request names, even if its KMS key is unusable. Raises DynamoError."""
        await self._check_region(region)
        if (table := self._services.copy.tables.active.get((region, name))) is not None:
            return table
        validator_for("GetItem").validate({"TableName": name, "Key": {}})
        place = locate_table(AwaitedCall(target_of(operation), b"", region), name)
        if place not in self._services.copy.tables.active:
            await self._confirm()
        if (table := self._services.copy.tables.find(*place)) is None or not table.is_active:
            raise resource_not_found()
        return table

    async def _check_region(self, region: str) -> None:
        if region == SYSTEM_REGION or region in self._other_regions:
            # Run an arbitrary operation, to raise the usual error for this region.
            await self.run(TableCall("DescribeLimits", {}, UNRESTRICTED, region))

    async def check(self, call: TableCall) -> Mapping[str, TableInfo]:
        await self._check_region(call.region)
        dry = _router_call(call, _DryCall)
        for _ in range(_CHECKS_MAX):
            before = self._services.copy.tables
            try:
                tables = await run_sized(self._offload, len(dry.body) // JSON_EXPANSION, self._dry_run, call, dry)
            except NeedsCatalog:
                await self._confirm()
                dry.catalog_confirmed = True
                continue
            # During a check in a thread, a table can be replaced between its authorization and its lookup.
            if all(before.by_id.get(table.table_id) is table for table in tables.values()):
                return tables
        raise service_unavailable()

    def _dry_run(self, call: TableCall, dry: AwaitedCall) -> dict[str, TableInfo]:
        """Run the router's operation up to the point where it sends something to a node."""
        request = call.request
        if (validated := validator_for(call.operation).validate(request)) is not request:
            request.clear()
            request.update(validated)
        if call.caller is not UNRESTRICTED:
            self._services.authorize(call.operation, dry, request)
        # A copy, because operations remove members that they no longer need.
        CORE_OPERATIONS.runs[call.operation](self._dry_services, dry, dict(request))
        tables = {}
        for name in _table_names(request):
            if (table := find_active(self._services, dry, name)) is None:
                raise denied(dry)
            tables[name] = table
        return tables

    async def run(self, call: TableCall) -> Json:
        if call.region == SYSTEM_REGION:
            raise validation(f"{SYSTEM_REGION} is not a region")
        made, began_s = _router_call(call), self._services.clock.monotonic()
        self._operations.dispatch(made.target, made)
        return await self._response(made, began_s, call.claim)

    def _count(self, made: AwaitedCall, error_code: str, began_s: float) -> None:
        services, made.subject.region = self._services, made.region
        elapsed_s = services.clock.monotonic() - began_s
        services.capacity.count_request(operation_of(made), made.subject, error_code, elapsed_s)

    async def _response(self, made: AwaitedCall, began_s: float, claim: Claim | None = None) -> Json:
        try:
            body = await made.response
        except DynamoError as error:
            self._count(made, error.code, began_s)
            raise
        self._count(made, "", began_s)
        is_large = len(body) > _INLINE_JSON_BYTES_MAX
        if is_large and claim is not None:
            await claim.add(decoded_bytes(body.count(b"{"), len(body)))
        response: Json = await self._offload(loads_in_pieces, body) if is_large else orjson.loads(body)
        return response

    async def update_returning_item(self, call: TableCall) -> Json:
        rewritten = replace(call, request=call.request | {"ReturnValues": "ALL_NEW"})
        if call.caller is UNRESTRICTED:
            return await self.run(rewritten)
        made, began_s = _router_call(call), self._services.clock.monotonic()
        if len(made.body) > _INLINE_JSON_BYTES_MAX:
            return await self.run(call)
        try:
            self._services.authorize(call.operation, made, call.request)
            # Authorization and lookup happen in one turn of the event loop. Do not retry with a newer catalog.
            made.catalog_confirmed = True
            self._services.run_native(call.operation, made, rewritten.request)
            return await self._response(made, began_s)
        except NeedsCatalog:
            return await self.run(call)
        except DynamoError as error:
            if error.code != "ResourceNotFoundException":
                raise
            return await self.run(call)

    async def load(self, keys: Sequence[ItemKey], *, is_strong: bool) -> dict[bytes, Item | None]:
        """Read whole items. Without a majority, a strong read fails at once instead of waiting for its timeout."""
        if is_strong and not self._reaches_majority():
            raise service_unavailable()
        first = keys[0]
        if len(keys) == 1:
            request = {"TableName": first.table.name, "Key": first.attributes, "ConsistentRead": is_strong}
            response = await self.run(TableCall("GetItem", request, UNRESTRICTED, first.table.region))
            return {first.cache_key: response.get("Item")}
        tables: dict[str, TableInfo] = {}
        requested: Json = {}
        for key in keys:
            tables[arn := table_arn(key.table.region, key.table.name)] = key.table
            requested.setdefault(arn, {"Keys": [], "ConsistentRead": is_strong})["Keys"].append(key.attributes)
        response = await self.run(
            TableCall("BatchGetItem", {"RequestItems": requested}, UNRESTRICTED, first.table.region)
        )
        if any(is_replaced(self, table) for table in tables.values()):
            return {}
        loaded: dict[bytes, Item | None] = dict.fromkeys(key.cache_key for key in keys)
        for arn, items in response["Responses"].items():
            loaded |= {item_key(tables[arn], item).cache_key: item for item in items}
        for arn, unprocessed in response["UnprocessedKeys"].items():
            for attributes in unprocessed["Keys"]:
                del loaded[item_key(tables[arn], attributes).cache_key]
        return loaded
