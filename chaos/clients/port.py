"""Implements testbed.workloads.port.Client with a session, for one workload."""

import asyncio
import itertools
from collections.abc import Callable, Mapping

from chaos.clients.log import CallOutcome
from chaos.clients.session import Session
from runtime.json_type import Json
from testbed.histories.records import Call
from testbed.workloads.port import ClientResponse, RequestOutcome

# The pause after a refusal, an unknown outcome or a cancelled transfer. With immediate retries, the clients would
# measure their own load.
BACKOFF_S = 0.02
# Before and after the load, no fault is active. A workload gives up after this many consecutive failures.
QUIET_ATTEMPTS = 50
QUIET_PAUSE_S = 0.1
_KINDS = {"TransactWriteItems": "transfer", "TransactGetItems": "total"}
# The session reports unexpected errors itself, and treats their outcome as unknown.
_OUTCOMES = {
    CallOutcome.OK: RequestOutcome.OK,
    CallOutcome.FAILED: RequestOutcome.REFUSED,
    CallOutcome.UNKNOWN: RequestOutcome.UNKNOWN,
}


class WorkloadError(Exception):
    """A workload's setup or final check could not complete, although no fault was active."""


class Violation(Exception):
    """A response that a correct store cannot give."""


class SessionClient:
    def __init__(self, session: Session, name: str, zones: Mapping[str, str], *, may_conflict: bool = False) -> None:
        """`zones` maps node names to AZs. `may_conflict` means that transactions lock the workload's items."""
        self.session = session
        self.name = name
        self.routers = [pool.name for pool in session.pools]
        self._zones = zones
        self._may_conflict = may_conflict
        self._quiet_failures = 0

    def now(self) -> float:
        return self.session.now_s()

    async def send(self, worker: int, action: str, request: Json) -> ClientResponse:
        """Send one request. Raises WorkloadError if requests keep failing before or after the load."""
        kind, key = _KINDS.get(action, "write"), _first_key(request)
        if "ConsistentRead" in request:
            kind = "read" if request["ConsistentRead"] else "eventual"
        result = await self.session.call(
            action, key, request, kind=kind, client=worker, may_conflict=self._may_conflict
        )
        if result.ok:
            self._quiet_failures = 0
        elif not self.session.is_measuring:
            self._quiet_failures += 1
            if self._quiet_failures >= QUIET_ATTEMPTS:
                raise WorkloadError(f"{action} of {key} keeps failing although no fault is active")
            await asyncio.sleep(QUIET_PAUSE_S)
        elif result.outcome is not CallOutcome.OK or kind == "transfer":
            await asyncio.sleep(BACKOFF_S)
        outcome = RequestOutcome.FAILED if result.condition_failed else _OUTCOMES[result.outcome]
        return ClientResponse(outcome, dict(result.document), router_az=result.router_az, served_by=result.served_by)

    async def send_until(
        self, action: str, request: Json, is_accepted: Callable[[ClientResponse], bool]
    ) -> ClientResponse:
        workers = itertools.count()
        while not is_accepted(response := await self.send(next(workers), action, request)):
            pass
        return response

    async def send_until_ok(self, router_id: str, action: str, request: Json) -> None:
        while not (await self.send(self.routers.index(router_id), action, request)).is_ok:
            pass

    def record(self, worker: int, call: Call, response: ClientResponse) -> None:
        call.client = f"{self.name}-{worker}"
        if not call.is_open:
            call.router_az, call.served_by = response.router_az, response.served_by
            call.served_az = self._zones.get(response.served_by, "")
        self.session.log.calls.append(call)

    def violation(self, what: str) -> Violation:
        return Violation(f"at {self.now():.3f} s: {what}")


def _first_key(request: Json) -> str:
    """Return the first key in a request, whose partition the charts assign the request to."""
    match request:
        case {"Key": {"pk": {"S": str(key)}}} | {"Item": {"pk": {"S": str(key)}}}:
            return key
        case {"TransactItems": [action, *_]}:
            return _first_key(*action.values())
        case {"RequestItems": tables}:
            return _first_key(next(iter(tables.values()))[0]["PutRequest"])
    # A Query, whose only value is the partition key.
    (value,) = request["ExpressionAttributeValues"].values()
    return str(value["S"])
