"""Simulated clients, which send DynamoDB requests to routers either once or through the SDK's retry code.

Responses are classified as any SDK user must classify them. After a 500, a broken connection or a timeout, a write may
have been applied. After throttling or a 503, it has not.
"""

import asyncio
import random
from typing import Any

import orjson

from dynamo.errors import DynamoError
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.throttling import THROTTLING_CODES
from simulation.base.incarnation import Incarnation
from simulation.base.knobs import Encryption, Knobs
from simulation.base.table import ring_over
from simulation.base.world import World
from simulation.cluster.router import Reply, RouterMachine
from simulation.cluster.sdk import NAMED_WRITES, SdkWriter
from testbed.workloads.port import ClientResponse, RequestOutcome
from topology.base.ring import HASH_BYTES, PartitionRing

_LATENCY_S = (0.0002, 0.002)
# Errors that have no effect and are worth retrying. They include an item that is locked by a transaction, and a
# transaction with the same token that is still in flight.
_REFUSALS = frozenset(
    (
        "ServiceUnavailable",
        *THROTTLING_CODES,
        "ReplicatedWriteConflictException",
        "TransactionConflictException",
        "TransactionInProgressException",
    )
)


_TIMED_OUT = ClientResponse(RequestOutcome.UNKNOWN, {}, "no answer")
_CONNECTION_BROKEN = ClientResponse(RequestOutcome.UNKNOWN, {}, "connection broke")
_CONNECTION_REFUSED = ClientResponse(RequestOutcome.REFUSED, {}, "nobody listens")


def _response_of(reply: Reply) -> ClientResponse:
    if reply is None:
        return _CONNECTION_BROKEN
    if isinstance(reply, bytes):
        return ClientResponse(RequestOutcome.OK, orjson.loads(reply))
    return _response_of_error(reply)


def _response_of_error(error: DynamoError) -> ClientResponse:
    members = {name: orjson.loads(encoded) for name, encoded in error.members.items()}
    if error.code in ("ConditionalCheckFailedException", "TransactionCanceledException"):
        return ClientResponse(RequestOutcome.FAILED, members, error.code)
    if error.code in _REFUSALS:
        return ClientResponse(RequestOutcome.REFUSED, members, error.code)
    if error.status >= 500:
        return ClientResponse(RequestOutcome.UNKNOWN, members, error.code)
    return ClientResponse(RequestOutcome.ERROR, members, f"{error.code}: {error.message}")


class _WorldClock:
    """The clients' clock, which shows true simulation time."""

    def __init__(self, world: World) -> None:
        self._world = world

    def monotonic(self) -> float:
        return self._world.now

    continuous = monotonic

    def wall_ms(self) -> int:
        """Return 0, because clients create no timestamps."""
        return 0


class Clients(Incarnation):
    """The process in which all clients run. No fault affects it."""

    def __init__(self, world: World, knobs: Knobs, routers: dict[str, RouterMachine]) -> None:
        super().__init__("clients", world, world.random_stream("clients"), _WorldClock(world))
        self.answered = 0
        self.refused = 0
        self.unknown = 0
        self.asked = 0
        # The most recent request that failed or left items unprocessed because the cluster was unavailable.
        self.last_failure = ""
        self.routers = routers
        self._timeout_s = knobs.client_timeout_s
        # Tables that are created encrypted have a secret hash, so clients do not know the partition of a key.
        self._ring = ring_over(knobs.groups) if knobs.encryption is Encryption.NONE else None
        # Members that are added to every CreateTable.
        self.table_options: dict[str, Any] = {}
        self._sdk: SdkWriter | None = None
        if knobs.uses_sdk:
            self.begin(lambda: self._use_sdk(knobs.client_timeout_s))

    def _use_sdk(self, try_s: float) -> None:
        draw = self._world.random_stream("sdk")
        self._sdk = SdkWriter(self.routers, self.later, self._latency, draw, try_s)

    @property
    def now(self) -> float:
        return self._world.now

    def choose_router(self, draw: random.Random, home: str) -> str:
        """Return the client's `home` router most of the time, and otherwise a random router."""
        return home if draw.random() < 0.7 else draw.choice(list(self.routers))

    async def send(
        self,
        router_id: str,
        action: str,
        request: dict[str, Any],
        timeout_s: float | None = None,
        *,
        may_use_sdk: bool = True,
    ) -> ClientResponse:
        """Send one request and wait for its response or its timeout."""
        self.asked += 1
        if self.routers[router_id].is_faulty:
            router_id = next(name for name, router in self.routers.items() if not router.is_faulty)
        if action == "CreateTable":
            request = request | self.table_options
        if self._sdk is not None and may_use_sdk and action in NAMED_WRITES:
            response = _response_of(await self._sdk.write(action, orjson.dumps(request)))
        else:
            response = await self._send_once(router_id, action, request, timeout_s or self._timeout_s)
        self.answered += response.outcome not in (RequestOutcome.REFUSED, RequestOutcome.UNKNOWN)
        self.refused += response.outcome is RequestOutcome.REFUSED
        self.unknown += response.outcome is RequestOutcome.UNKNOWN
        text = response.code or response.outcome.value
        if not self.routers[router_id].is_faulty and (
            response.outcome is RequestOutcome.UNKNOWN
            or text == "ServiceUnavailable"
            or response.body.get("UnprocessedItems")
        ):
            self.last_failure = f"{action} at {self.now:.6f} s: {text} {response.body}"
        self._world.add_to_digest(text.encode() + orjson.dumps(response.body))
        if self._world.trace is not None:
            key, group = _key_and_partition(request, self._ring)
            self._world.trace_event(
                "{} {} {} -> {} {}", router_id, action, request, text, response.body, key=key, group=group
            )
        return response

    async def _send_once(
        self, router_id: str, action: str, request: dict[str, Any], timeout_s: float
    ) -> ClientResponse:
        ended: asyncio.Future[ClientResponse] = asyncio.get_running_loop().create_future()
        body = orjson.dumps(request)

        def end(response: ClientResponse) -> None:
            if not ended.done():
                ended.set_result(response)

        def on_response(reply: Reply) -> None:
            response = _response_of(reply)
            self.later(self._latency(), lambda: end(response))

        def arrive() -> None:
            router = self.routers[router_id].process
            if router is None:
                self.later(self._latency(), lambda: end(_CONNECTION_REFUSED))
            else:
                router.post(lambda: router.handle_request(action, body, on_response))

        self._world.at(self._latency(), arrive)
        self.later(timeout_s, lambda: end(_TIMED_OUT))
        return await ended

    def _latency(self) -> float:
        return self._randomness.uniform(*_LATENCY_S)


def _key_and_partition(request: dict[str, Any], ring: PartitionRing | None) -> tuple[str | None, int | None]:
    """Return the key and partition of a single-item request, for filtering the trace. Either is None if unknown."""
    attributes = request.get("Key") or request.get("Item") or {}
    if "k" not in attributes:
        return None, None
    schema = KeySchema(KeyAttribute("g" if "g" in attributes else "k", "S"), None)
    hashed = schema.item_key_of_key({schema.partition.name: attributes[schema.partition.name]})
    return attributes["k"]["S"], ring.locate(hashed[:HASH_BYTES]) if ring else None
