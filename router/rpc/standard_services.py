"""gRPC's standard health and reflection services, for load balancers, probes and tools such as grpcurl.

Health is evaluated on each request, so it always agrees with the HTTP health checks.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import grpc
from google.protobuf import descriptor_pool
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse  # type: ignore[import-untyped]
from grpc_reflection.v1alpha import reflection, reflection_pb2  # type: ignore[import-untyped]

from wire import api_pb2, services
from wire.http2.server import CallAborted

DATABASE_SERVICE: Final = api_pb2.DESCRIPTOR.services_by_name["Database"].full_name
# Further Watch calls are refused.
WATCHES_MAX: Final = 1024
WATCH_INTERVAL_S: Final = 0.5


class Health:
    """grpc.health.v1. `ready` and `reaches_majority` are the checks behind HTTP's `GET /` and `GET /majority`."""

    def __init__(self, ready: Callable[[], bool], reaches_majority: Callable[[], bool]) -> None:
        self._checks = {"": ready, DATABASE_SERVICE: ready, "majority": reaches_majority}
        self._leaving = asyncio.Event()
        self._watches = 0

    def handler(self) -> grpc.GenericRpcHandler:
        coding = (HealthCheckRequest.FromString, HealthCheckResponse.SerializeToString)
        methods: dict[str, Any] = {
            "Check": grpc.unary_unary_rpc_method_handler(self._check, *coding),
            "Watch": grpc.unary_stream_rpc_method_handler(self._watch, *coding),
        }
        return grpc.method_handlers_generic_handler(services.HEALTH_SERVICE, methods)

    def leave(self) -> None:
        """The router is stopping: report NOT_SERVING, and end every Watch so that it does not delay the stop."""
        self._leaving.set()

    def _status(self, service: str) -> Any:
        check = self._checks.get(service)
        if check is None:
            return HealthCheckResponse.SERVICE_UNKNOWN
        is_serving = not self._leaving.is_set() and check()
        return HealthCheckResponse.SERVING if is_serving else HealthCheckResponse.NOT_SERVING

    async def _check(self, request: Any, _context: object) -> Any:
        if request.service not in self._checks:
            known = ", ".join(map(repr, self._checks))
            raise CallAborted(grpc.StatusCode.NOT_FOUND, f"unknown service; expected one of {known}")
        return HealthCheckResponse(status=self._status(request.service))

    async def _watch(self, request: Any, context: Any) -> None:
        if self._watches >= WATCHES_MAX:
            raise CallAborted(
                grpc.StatusCode.RESOURCE_EXHAUSTED, f"a router allows at most {WATCHES_MAX} health watches"
            )
        self._watches += 1
        try:
            reported = None
            while True:
                is_last, status = self._leaving.is_set(), self._status(request.service)
                if status != reported:
                    await context.write(HealthCheckResponse(status=status))
                    reported = status
                if is_last:
                    raise CallAborted(grpc.StatusCode.UNAVAILABLE, "this router is stopping")
                with suppress(TimeoutError):
                    await asyncio.wait_for(self._leaving.wait(), WATCH_INTERVAL_S)
        finally:
            self._watches -= 1


class _Descriptors:
    """Wraps protobuf's default descriptor pool to also find methods by name, which reflection requires."""

    def __getattr__(self, name: str) -> Any:
        return getattr(descriptor_pool.Default(), name)

    def FindFileContainingSymbol(self, symbol: str) -> Any:
        pool: Any = descriptor_pool.Default()
        try:
            return pool.FindFileContainingSymbol(symbol)
        except KeyError:
            return pool.FindMethodByName(symbol).containing_service.file


def reflection_handlers() -> list[grpc.GenericRpcHandler]:
    """Return handlers for both versions of server reflection. Only the public services are listed."""
    listed = [DATABASE_SERVICE, services.HEALTH_SERVICE, reflection.SERVICE_NAME]
    servicer = reflection.aio.ReflectionServicer(listed, _Descriptors())
    parse = reflection_pb2.ServerReflectionRequest.FromString
    return [
        services.stream_handler(f"/{service}/ServerReflectionInfo", parse, servicer.ServerReflectionInfo)
        for service in services.REFLECTION_SERVICES
    ]
