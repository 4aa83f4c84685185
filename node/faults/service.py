"""The gRPC service for fault injection.

It is registered only if `fault_injection.enabled` is set; otherwise calls fail with UNIMPLEMENTED. Invariant: no call
changes or reveals anything before its token has been checked, in constant time.
"""

import hmac
from typing import Any

import grpc
import grpc.aio

from node.faults.injector import FaultInjector
from node.faults.plan import InvalidRule
from runtime.logs import get_logger
from wire import faults_pb2 as pb
from wire import services

log = get_logger()


class FaultService:
    def __init__(self, injector: FaultInjector, token: str) -> None:
        self._injector = injector
        self._token = token.encode()

    def handlers(self) -> list[grpc.GenericRpcHandler]:
        return services.unary_handlers(
            {
                services.FAULTS_SET: (pb.SetFaultsRequest.FromString, self.set_rules),
                services.FAULTS_CLEAR: (pb.ClearFaultsRequest.FromString, self.clear_rules),
                services.FAULTS_DESCRIBE: (pb.DescribeFaultsRequest.FromString, self.describe),
            }
        )

    async def _authenticate(self, context: grpc.aio.ServicerContext[Any, Any]) -> None:
        metadata: Any = context.invocation_metadata() or ()
        given = next((value for key, value in metadata if key == services.FAULT_TOKEN_METADATA), "")
        if not hmac.compare_digest(str(given).encode(), self._token):
            log.warning("fault_call_refused", peer=context.peer())
            await context.abort(grpc.StatusCode.UNAUTHENTICATED, "the fault token is missing or invalid")

    async def set_rules(
        self, request: pb.SetFaultsRequest, context: grpc.aio.ServicerContext[Any, Any]
    ) -> pb.FaultsReply:
        await self._authenticate(context)
        try:
            self._injector.set(request.rules, keep=request.keep)
        except InvalidRule as error:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
        return self._injector.describe()

    async def clear_rules(
        self, request: pb.ClearFaultsRequest, context: grpc.aio.ServicerContext[Any, Any]
    ) -> pb.FaultsReply:
        await self._authenticate(context)
        self._injector.clear(request.ids)
        return self._injector.describe()

    async def describe(
        self, _request: pb.DescribeFaultsRequest, context: grpc.aio.ServicerContext[Any, Any]
    ) -> pb.FaultsReply:
        await self._authenticate(context)
        return self._injector.describe()
