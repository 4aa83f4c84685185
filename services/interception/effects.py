"""Runs one request with one injected fault.

Invariant: the stored data is consistent with the response, and a request that would fail anyway keeps its own error.
"""

from collections.abc import Callable
from typing import Any, Final

import orjson

from dynamo.errors import DynamoError, internal_server_error
from dynamo.json_pieces import loads_any_size as loads
from dynamo.throttling import cancellation_reason, throttling_error
from router.limits import LIGHT_TEXTS_BYTES_MAX
from router.operations.call import Call
from router.operations.registry import Operations
from router.regions.region_check import reject_remote_regions
from services.interception.calls import LoggedCall
from services.interception.detours import Conflicting, Detour, Refusing, Skipping, Throttling, ToFollowers
from services.interception.errors import ERRORS, throttling_reasons
from services.interception.facts import RequestFacts
from services.interception.rules import Rule
from services.jobs.client import AwaitedCall
from services.jobs.cluster import Cluster

Response = bytes | DynamoError
# Whether the fault was injected, and the response.
Result = tuple[bool, Response]

_LIMIT_MAX: Final = 2**31 - 1


class Effects:
    def __init__(self, cluster: Cluster, operations: Operations) -> None:
        self._cluster = cluster
        self._operations = operations

    async def compute[T](self, size: int, work: Callable[..., T], *arguments: Any) -> T:
        """Call `work`, in a thread if its input of `size` bytes would hold up the event loop."""
        return await self._cluster.offload(work, *arguments) if size > LIGHT_TEXTS_BYTES_MAX else work(*arguments)

    async def run(self, call: Call, detour: Detour | None = None, body: bytes = b"") -> Response:
        """Run a request, optionally with a detour or another body, and return its response without sending it."""
        relay = AwaitedCall(call.target, body or call.body, call.region)
        relay.subject, relay.caller, relay.host = call.subject, call.caller, call.host
        relay.client_write = call.client_write
        operations = self._operations if detour is None else self._operations.variant(detour.change)
        reject_remote_regions(operations, self._cluster.settings.regions).dispatch(call.target, relay)
        try:
            return await relay.response
        except DynamoError as error:
            return error
        finally:
            call.metric = relay.metric

    async def inject(self, rule: Rule, call: LoggedCall, request: dict[str, Any], facts: RequestFacts) -> Result:
        """Run a request with the rule's fault. The injector has already applied any delay or follower hold."""
        services = self._cluster.services
        detour: Detour
        match rule.kind:
            case "delay":
                return True, await self.run(call)
            case "lost-response":
                response = await self.run(call)
                return (True, internal_server_error()) if isinstance(response, bytes) else (False, response)
            case "short-page":
                return await self._shorten(call, request.get("Limit"))
            case "reorder":
                response = await self.run(call)
                if isinstance(response, DynamoError):
                    return False, response
                return await self.compute(len(response), _reordered, response)
            case "error":
                return await self._refuse(call, ERRORS[rule.error](call, facts))
            case "throttle":
                return await self._throttle(call, facts)
            case "conflict":
                detour = Conflicting(services)
            case "unprocessed":
                detour = Skipping(services, rule.entries)
            case _:
                detour = ToFollowers(services)
        response = await self.run(call, detour)
        return detour.was_taken, response

    async def _shorten(self, call: LoggedCall, limit: object) -> Result:
        if limit is not None and not (type(limit) is int and 1 < limit <= _LIMIT_MAX):
            return False, await self.run(call)
        # Append the limit to the JSON body. If a field occurs twice, the last value wins.
        members = call.body.rstrip()[:-1].rstrip()
        response = await self.run(call, body=b'%b%b"Limit":1}' % (members, b"" if members.endswith(b"{") else b","))
        page = await self.compute(len(response), loads, response) if isinstance(response, bytes) else {}
        return "LastEvaluatedKey" in page or "NextToken" in page, response

    async def _refuse(self, call: LoggedCall, error: DynamoError) -> Result:
        response = await self.run(call, detour := Refusing(self._cluster.services))
        return (True, error) if detour.was_taken or isinstance(response, bytes) else (False, response)

    async def _throttle(self, call: LoggedCall, facts: RequestFacts) -> Result:
        if not facts.is_write and facts.consistent is None and call.operation != "ExecuteTransaction":
            # Operations that consume no capacity get the control plane's throttling error.
            error = DynamoError("ThrottlingException", "Rate of requests exceeds the allowed throughput.")
            return await self._refuse(call, error)
        response = await self.run(call, detour := Throttling(self._cluster.services, facts))
        by_id = self._cluster.copy.tables.by_id
        tables = [by_id[table_id] for table_id in call.subject.table_ids if table_id in by_id]
        if not detour.was_taken or not tables or "Transact" in call.operation:
            return detour.was_taken, response
        reasons = throttling_reasons(tables, facts)
        if call.operation != "BatchExecuteStatement" or not isinstance(response, bytes):
            return True, throttling_error(reasons)
        # BatchExecuteStatement reports a separate error for each statement.
        by_name = {table.name: cancellation_reason(reason) for table, reason in zip(tables, reasons, strict=True)}
        members = orjson.loads(response)
        for one in members["Responses"]:
            if one.get("Error", {}).get("Code") == "ThrottlingError":
                one["Error"] = by_name.get(one["TableName"].rpartition("/")[2], one["Error"])
        return True, orjson.dumps(members)


def _reordered(response: bytes) -> Result:
    members = loads(response)
    for items in members["Responses"].values():
        items.reverse()
    return any(len(items) > 1 for items in members["Responses"].values()), orjson.dumps(members)
