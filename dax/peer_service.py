"""The gRPC service at a cache node's `peer_port`: the streams of replicas, and requests from routers and commands."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import grpc

from dax.cache.node import CacheNode
from dax.cache.pipes import PipeLink
from dax.control.parameters import effective_ttls
from dynamo.errors import DynamoError
from services.jobs.table import JobTable
from topology.settings.dax import DaxSettings
from wire import services
from wire.dax_pb2 import DaxAdminRequest, DaxFrame, DaxStatus
from wire.http2.inbox import Inbox
from wire.http2.server import CallAborted

# Polling covers a missed Reload call.
PARAMETERS_POLL_S: Final = 1.0


class PeerService:
    """Handles the peer RPCs. `add_counts` adds the client port's counters to a status."""

    def __init__(
        self, node: CacheNode, jobs: JobTable, settings: DaxSettings, add_counts: Callable[[DaxStatus], None]
    ) -> None:
        self._node = node
        self._jobs = jobs
        self._settings = settings
        self._add_counts = add_counts
        # A slow read must not overwrite the result of a later one.
        self._reloading = asyncio.Lock()
        self._has_parameters = False

    def handlers(self) -> list[grpc.GenericRpcHandler]:
        pipe: Any = self._pipe
        calls = {services.DAX_STATUS: self._status, services.DAX_FLUSH: self._flush, services.DAX_RELOAD: self._reload}
        return [
            services.stream_handler(services.DAX_PIPE, DaxFrame.FromString, pipe),
            *services.unary_handlers({path: (DaxAdminRequest.FromString, call) for path, call in calls.items()}),
        ]

    def status(self) -> DaxStatus:
        status = self._node.status()
        status.is_caching &= self._has_parameters
        self._add_counts(status)
        return status

    async def watch_parameters(self) -> None:
        """Keep the TTLs up to date until cancelled."""
        while True:
            with suppress(DynamoError):
                await self._read_parameters()
            await asyncio.sleep(PARAMETERS_POLL_S)

    async def _read_parameters(self) -> None:
        async with self._reloading:
            self._node.caches.set_ttls(*await effective_ttls(self._jobs, self._settings))
            self._has_parameters = True

    async def _pipe(self, frames: Inbox, _context: object) -> None:
        await self._node.accept(PipeLink(frames))

    async def _status(self, _request: DaxAdminRequest, _context: object) -> DaxStatus:
        """Return the status to any caller. It includes the cluster id, so that the caller can detect a mismatch."""
        return self.status()

    async def _flush(self, request: DaxAdminRequest, _context: object) -> DaxStatus:
        return await self._run(request, self._node.flush)

    async def _reload(self, request: DaxAdminRequest, _context: object) -> DaxStatus:
        return await self._run(request, self._read_parameters)

    async def _run(self, request: DaxAdminRequest, action: Callable[[], Any]) -> DaxStatus:
        if request.cluster_id != self._node.state.cluster_id:
            raise CallAborted(grpc.StatusCode.FAILED_PRECONDITION, "this cache node belongs to another cluster")
        try:
            await action()
        except DynamoError as error:
            raise CallAborted(grpc.StatusCode.ABORTED, error.message) from None
        return self.status()
