"""The server side of the streams from other regions, and from this cluster's other routers and workers.

No call runs before the hello is accepted. Streams, calls and unsent responses are all bounded. During shutdown, calls
in flight still get their responses, and new calls are told to try the next router.
"""

import asyncio
import hmac
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, Final

import grpc

from router import limits
from router.regions.calls import BYTES_MAX, CALLS_MAX, MESSAGE_BYTES_MAX
from topology.settings.account import account_in
from wire import regions_pb2 as pb
from wire.http2.server import CallAborted, PipeContext, PipeServer
from wire.services import REGION_PIPE, stream_handler

STREAMS_MAX: Final = 1024

Serve = Callable[[pb.RegionRequest], Awaitable[pb.RegionAnswer]]


def _refusal(own: pb.RegionHello, caller: pb.RegionHello) -> str:
    if account_in(own.cluster_id) != account_in(caller.cluster_id):
        return "the router has a different account_id"
    if own.token:
        return (
            ""
            if hmac.compare_digest(own.token.encode(), caller.token.encode())
            else "the router has a different regions.token"
        )
    return (
        ""
        if caller.cluster_id == own.cluster_id
        else "the router has no regions.token, so it rejects calls from other clusters"
    )


class RegionStreams:
    """Accepts the region streams of one router. Each caller's hello is checked against `own`."""

    def __init__(self, own: pb.RegionHello, serve: Serve) -> None:
        self._own = own
        self._serve = serve
        self._streams: set[_Stream] = set()
        self._is_leaving = False

    def add_to(self, server: PipeServer) -> None:
        """Register the region stream on `server`, with a message size limit independent of the one for clients."""
        handler: Any = self._serve_stream
        server.add_generic_rpc_handlers((stream_handler(REGION_PIPE, pb.RegionRequest.FromString, handler),))
        server.limit_messages(REGION_PIPE, MESSAGE_BYTES_MAX)

    def leave(self) -> None:
        """Start shutting down: end each stream as soon as its calls have their responses."""
        self._is_leaving = True
        for stream in self._streams:
            stream.leave()

    async def _serve_stream(self, requests: AsyncIterator[pb.RegionRequest], context: PipeContext) -> None:
        if self._is_leaving or len(self._streams) >= STREAMS_MAX:
            raise CallAborted(grpc.StatusCode.UNAVAILABLE, "the router is not accepting more connections")
        stream = _Stream(self._serve)
        self._streams.add(stream)
        try:
            async with asyncio.timeout(limits.HEADER_READ_MS_MAX / 1000):
                first = await anext(requests, pb.RegionRequest())
            if refusal := _refusal(self._own, first.hello):
                raise CallAborted(grpc.StatusCode.UNAUTHENTICATED, refusal)
            await context.write(pb.RegionAnswer())
            await stream.run(requests, context)
        finally:
            self._streams.discard(stream)


class _Stream:
    def __init__(self, serve: Serve) -> None:
        self._serve = serve
        self._call_slots = asyncio.Semaphore(CALLS_MAX)
        self._unanswered = 0
        self._responses: deque[tuple[pb.RegionAnswer, int]] = deque()
        self._response_bytes = 0
        self._has_changed = asyncio.Event()
        self._is_leaving = False

    def leave(self) -> None:
        self._is_leaving = True
        self._has_changed.set()

    async def run(self, requests: AsyncIterator[pb.RegionRequest], context: PipeContext) -> None:
        try:
            async with asyncio.TaskGroup() as tasks:
                reader = tasks.create_task(self._read(requests, tasks))
                await self._write(context)
                reader.cancel()
        except ExceptionGroup as errors:
            # Unwrap the group, because the server maps individual exceptions to gRPC statuses.
            raise errors.exceptions[0] from None

    async def _read(self, requests: AsyncIterator[pb.RegionRequest], tasks: asyncio.TaskGroup) -> None:
        async for request in requests:
            await self._call_slots.acquire()
            self._unanswered += 1
            tasks.create_task(self._respond(request))
        self.leave()

    async def _respond(self, request: pb.RegionRequest) -> None:
        response = pb.RegionAnswer(passed="the router is stopping") if self._is_leaving else await self._serve(request)
        size_bytes = response.ByteSize()
        if size_bytes > min(MESSAGE_BYTES_MAX, BYTES_MAX - self._response_bytes):
            response, size_bytes = pb.RegionAnswer(lost="the router has no buffer space for the response"), 0
        response.id = request.id
        self._responses.append((response, size_bytes))
        self._response_bytes += size_bytes
        self._has_changed.set()

    async def _write(self, context: PipeContext) -> None:
        while self._unanswered or not self._is_leaving:
            await self._has_changed.wait()
            self._has_changed.clear()
            while self._responses:
                response, size_bytes = self._responses.popleft()
                async with asyncio.timeout(limits.WRITE_STALL_MS_MAX / 1000):
                    await context.write(response)
                self._response_bytes -= size_bytes
                self._unanswered -= 1
                self._call_slots.release()
