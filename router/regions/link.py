"""Calls from one region to another, in the same cluster or in a different one.

A method runs at most once per call, so the next router is tried only if the method has certainly not run. A method is
cancelled when it times out or its caller's connection ends.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection, Mapping

from dynamo.errors import DynamoError, internal_server_error, validation
from router.regions.calls import BODY_BYTES_MAX, InFlightCalls, RegionCall, RegionTransport, RegionUnreachable
from router.routing.catalog_copy import CatalogCopy
from runtime.logs import get_logger
from topology.catalog.region_links import link_between
from topology.settings.cluster import ClusterSettings
from topology.settings.regions import REGION_NAME, REGION_NAME_RULE
from wire import regions_pb2 as pb

__all__ = ["RegionCall", "RegionUnreachable", "Regions"]

log = get_logger()

# Methods with this prefix work on a paused link, because they are needed to inspect and resume it.
_STATUS_PREFIX = "status."
_TIMED_OUT = "it did not answer in time"


class Regions:
    """Sends and serves the cross-region calls of one router or worker."""

    def __init__(
        self,
        settings: ClusterSettings,
        *,
        address: str,
        copy: CatalogCopy,
        confirm: Callable[[], Awaitable[None]],
        reaches_nodes: Callable[[], bool],
        methods: Mapping[str, Callable[[RegionCall], Awaitable[bytes]]],
        transport: RegionTransport,
    ) -> None:
        """`address` is this process's gRPC address, if it has one. `confirm` brings `copy` up to date."""
        self._own = settings.regions.own
        self._own_routers = [router.grpc_address for router in settings.routers if router.grpc_address]
        self._others = {other.name: other.routers for other in settings.regions.others}
        self._address = address
        self._copy = copy
        self._confirm = confirm
        self._reaches_nodes = reaches_nodes
        self._methods = methods
        self._transport = transport
        self._sent, self._served = InFlightCalls(), InFlightCalls()

    def is_local(self, region: str) -> bool:
        """Whether this cluster serves `region`."""
        return region not in self._others

    def check_together(self, regions: Collection[str]) -> None:
        """Raise ValidationException unless `regions` can reach each other, according to this cluster's settings."""
        _check_names(*regions)
        unnamed = sorted(one for one in regions if self.is_local(one) and one != self._own)
        if unnamed and not all(map(self.is_local, regions)):
            # Every cluster treats an unlisted region as local, so they would disagree about where it is.
            known = ", ".join(sorted((self._own, *self._others)))
            raise validation(f"Region {unnamed[0]} is not one of the connected regions: {known}")

    async def call(
        self,
        source: str,
        target: str,
        method: str,
        body: bytes,
        *,
        timeout_s: float = 10.0,
        is_delayed: bool = True,
        at_first_router: bool = False,
    ) -> bytes:
        """Call `method` in the region `target` and return its response. Raises its DynamoError, or RegionUnreachable.

        Any delay configured on the link does not count toward `timeout_s`. A local target is served by this process,
        unless `at_first_router` sends the call to the cluster's first available router.
        """
        _check_names(source, target)
        if len(body) > BODY_BYTES_MAX:
            raise validation(f"A call to another region must not exceed {BODY_BYTES_MAX} bytes")
        request = pb.RegionRequest(
            source=source,
            target=target,
            method=method,
            body=body,
            timeout_ms=max(0, math.ceil(timeout_s * 1000)),
            is_from_elsewhere=not self.is_local(target),
        )
        delay_ms = link_between(self._copy.region_links, source, target).delay_ms if is_delayed else 0
        try:
            with self._sent.holding(target, len(body)):
                await self._require_link(request, source)
                if delay_ms:
                    await asyncio.sleep(delay_ms / 1000)
                    await self._require_link(request, source)
                response = await self._deliver(request, at_first_router)
                if delay_ms:
                    await asyncio.sleep(delay_ms / 1000)
            return _body_of(response)
        except RegionUnreachable as error:
            message = f"Region {target} cannot be reached from {source}: {error.message}"
            raise RegionUnreachable(message, may_have_happened=error.may_have_happened) from None

    async def serve(self, request: pb.RegionRequest) -> pb.RegionAnswer:
        """Serve a request from another process. Its token must already have been verified."""
        source, target = request.source, request.target
        if not (REGION_NAME.fullmatch(source) and REGION_NAME.fullmatch(target)):
            return pb.RegionAnswer(refused=f"invalid region name; expected {REGION_NAME_RULE}")
        if not self.is_local(target):
            return pb.RegionAnswer(passed=f"the router belongs to region {self._own}")
        if request.is_from_elsewhere and self.is_local(source):
            # This cluster treats the source region as local, so calls back to it would never leave the cluster.
            return pb.RegionAnswer(passed=f"the router's settings do not list {source} under regions.others")
        if not self._reaches_nodes():
            return pb.RegionAnswer(passed="it does not reach its nodes")
        return await self._serve_here(request)

    async def _require_link(self, request: pb.RegionRequest, here: str) -> None:
        if not self._copy.version:
            # A process that has just started has not loaded the state of the links yet.
            try:
                await self._confirm()
            except DynamoError as error:
                raise RegionUnreachable(f"the nodes of {here} are not responding") from error
        link = link_between(self._copy.region_links, request.source, request.target)
        if link.is_paused and not request.method.startswith(_STATUS_PREFIX):
            raise RegionUnreachable("the link is paused")

    async def _deliver(self, request: pb.RegionRequest, at_first_router: bool) -> pb.RegionAnswer:
        if not request.is_from_elsewhere and not at_first_router:
            return await self._serve_here(request)
        try:
            async with asyncio.timeout(request.timeout_ms / 1000):
                return await self._try_routers(request)
        except TimeoutError:
            return pb.RegionAnswer(lost=_TIMED_OUT)

    async def _try_routers(self, request: pb.RegionRequest) -> pb.RegionAnswer:
        reasons = []
        for address in self._others.get(request.target, self._own_routers):
            is_self = address == self._address and not request.is_from_elsewhere
            try:
                response = await (self.serve(request) if is_self else self._transport(address, request))
            except RegionUnreachable as error:
                if error.may_have_happened:
                    return pb.RegionAnswer(lost=f"{address}: {error.message}")
                response = pb.RegionAnswer(passed=error.message)
            if not response.HasField("passed"):
                return response
            reasons.append(f"{address}: {response.passed}")
        if request.is_from_elsewhere:
            return pb.RegionAnswer(refused="; ".join(reasons))
        return await self._serve_here(request)

    async def _serve_here(self, request: pb.RegionRequest) -> pb.RegionAnswer:
        if request.method not in self._methods:
            return pb.RegionAnswer(refused=f"its Trizone version does not support the method {request.method[:64]!r}")
        call = RegionCall(request.source, request.target, request.body)
        try:
            with self._served.holding(call.source, len(call.body)):
                async with asyncio.timeout(request.timeout_ms / 1000):
                    await self._require_link(request, call.target)
                    return await self._run(request.method, call)
        except RegionUnreachable as error:
            return pb.RegionAnswer(refused=error.message)
        except TimeoutError:
            return pb.RegionAnswer(lost=_TIMED_OUT)

    async def _run(self, method: str, call: RegionCall) -> pb.RegionAnswer:
        try:
            return pb.RegionAnswer(body=await self._methods[method](call))
        except DynamoError as error:
            return _error_response(error)
        except Exception as error:
            log.error("region_call_failed", method=method, source=call.source, exc_info=error)
            return _error_response(internal_server_error())


def _check_names(*regions: str) -> None:
    for region in regions:
        if not REGION_NAME.fullmatch(region):
            raise validation(f"Invalid region {region[:64]!r}; expected {REGION_NAME_RULE}")


def _error_response(error: DynamoError) -> pb.RegionAnswer:
    if isinstance(error, RegionUnreachable) and error.may_have_happened:
        # A nested call had an unknown outcome. A plain ServiceUnavailable would claim that nothing happened.
        return pb.RegionAnswer(lost=error.message)
    return pb.RegionAnswer(
        error=pb.RegionError(code=error.code, message=error.message, status=error.status, members=error.members)
    )


def _body_of(response: pb.RegionAnswer) -> bytes:
    match response.WhichOneof("outcome"):
        case "body":
            return response.body
        case "error":
            error = response.error
            raise DynamoError(error.code, error.message, status=error.status, members=dict(error.members))
        case "refused":
            raise RegionUnreachable(response.refused)
        case _:
            raise RegionUnreachable(response.lost, may_have_happened=True)
