"""Applies link faults to a node's peer streams, router streams, relayed streams and reports.

node.process.wiring wraps the handlers and calls with these functions, so the wrapped code does not depend on them.

Invariant: every frame passes through a shaped pipe unless that pipe is clear, so no traffic bypasses a cut. Management
calls such as status and faults are not shaped, like a machine's out-of-band console.
"""

import asyncio
import random
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import contextmanager
from typing import Any

import grpc
import grpc.aio

from node.faults.plan import FaultPlan, LinkEnd, matches
from replication.transport.shaped import LinkBroken, ShapedCall, ShapedPipe, TwoWayShapedCall, bypass_of, feed
from replication.transport.shaping import NO_EFFECTS, Direction
from runtime.clock import Clock
from runtime.logs import get_logger
from wire import faults_pb2, replication_pb2, services
from wire.http2 import direct
from wire.http2.client import rpc_error

log = get_logger()

NameOf = Callable[[Any], str]


class FaultyLinks:
    """Creates a shaped pipe for each direction of each stream, and keeps the open pipes in line with the fault plan."""

    def __init__(self, plan: FaultPlan, clock: Clock, randomness: random.Random) -> None:
        self._plan = plan
        self._clock = clock
        self._randomness = randomness
        self._pipes: dict[ShapedPipe[Any], LinkEnd] = {}

    def rules_changed(self, new: list[faults_pb2.FaultRule]) -> None:
        """Update the effects of every open pipe, and break the pipes that match a reset rule in `new`."""
        resets = [rule.link for rule in new if rule.HasField("link") and rule.link.reset]
        for pipe, end in self._pipes.items():
            pipe.change(self._plan.link_effects(end))
            if any(matches(fault, end) for fault in resets):
                pipe.reset()

    def _open(self, end: LinkEnd) -> ShapedPipe[Any]:
        effects = self._plan.link_effects(end)
        pipe: ShapedPipe[Any] = ShapedPipe(effects, self._clock.monotonic, self._randomness.random)
        self._pipes[pipe] = end
        return pipe

    def _close(self, *pipes: ShapedPipe[Any]) -> None:
        for pipe in pipes:
            self._pipes.pop(pipe, None)
            pipe.close()

    @contextmanager
    def _opened(self, end: LinkEnd) -> Any:
        pipe = self._open(end)
        try:
            yield pipe
        finally:
            self._close(pipe)

    # ------------------------------------------------------------------ streams between nodes
    def dial_peer(self, peer: str) -> Callable[[grpc.aio.Channel], ShapedCall]:
        """Return a replacement for wire.services.peer_pipe that shapes the outgoing stream to `peer`."""

        def dial(channel: grpc.aio.Channel) -> ShapedCall:
            pipe = self._open(LinkEnd(False, peer, Direction.OUT))
            return ShapedCall(services.peer_pipe(channel), pipe, lambda: self._close(pipe))

        return dial

    def accept_peers(self, handler: services.StreamHandler) -> services.StreamHandler:
        """Wrap PeerService.pipe to shape an incoming peer stream. The opposite direction is a separate stream."""

        async def pipe(frames: AsyncIterator[replication_pb2.PeerFrame], context: Any) -> AsyncIterator[Any]:
            first = await anext(aiter(frames), None)
            if first is None:
                return
            with self._opened(LinkEnd(False, first.hello.node_id, Direction.IN)) as incoming:
                await incoming.put(first, first.ByteSize())
                feeder = asyncio.ensure_future(feed(frames, incoming))
                try:
                    async for response in handler(_ShapedFrames(frames, first.hello.node_id, incoming), context):
                        yield response
                finally:
                    await _end(feeder)

        return pipe

    # ------------------------------------------------------------------ router streams and relayed streams
    def accept_routers(self, handler: services.StreamHandler) -> services.StreamHandler:
        """Wrap RouterStreams.pipe to shape both directions of a router's stream."""
        return self._accept(handler, lambda first: str(first.hello.router_id), is_router=True)

    def accept_relays(self, path: str, handler: services.StreamHandler) -> services.StreamHandler:
        """Wrap a relay method to shape both directions of the hop that ends here."""
        return self._accept(handler, lambda first: str(first.hello.sender), is_router=path == services.RELAY_ROUTER)

    def dial_relay(self, peer: str, call: Any) -> ShapedCall:
        """Wrap a relayed stream to `peer`, shaping both directions."""
        outgoing, incoming = (self._open(LinkEnd(False, peer, way)) for way in (Direction.OUT, Direction.IN))
        return TwoWayShapedCall(call, outgoing, incoming, lambda: self._close(outgoing, incoming))

    def _accept(self, handler: services.StreamHandler, name_of: NameOf, *, is_router: bool) -> services.StreamHandler:
        async def pipe(frames: AsyncIterator[Any], context: Any) -> AsyncIterator[Any]:
            first = await anext(aiter(frames), None)
            if first is None:
                return
            name = name_of(first)
            with (
                self._opened(LinkEnd(is_router, name, Direction.IN)) as incoming,
                self._opened(LinkEnd(is_router, name, Direction.OUT)) as outgoing,
            ):
                await incoming.put(first, first.ByteSize())
                feeder = asyncio.ensure_future(feed(frames, incoming))
                shaped = _ShapedFrames(frames, name, incoming, outgoing)
                pump = asyncio.ensure_future(feed(handler(shaped, context), outgoing))
                try:
                    async for response in _drain(outgoing, name):
                        yield response
                finally:
                    await _end(feeder, pump)

        return pipe

    # ------------------------------------------------------------------ unary calls between nodes
    async def _pass_once(self, end: LinkEnd) -> None:
        if self._plan.link_effects(end) != NO_EFFECTS:
            with self._opened(end) as pipe:
                await pipe.put(end, 0)
                await pipe.get()

    def dial_report(self, peer: str, call: Callable[..., Awaitable[Any]]) -> Callable[..., Awaitable[Any]]:
        """Wrap a unary call to `peer`, shaping both the request and the response."""

        async def shaped(request: Any, **options: float) -> Any:
            try:
                async with asyncio.timeout(options["timeout"]):
                    await self._pass_once(LinkEnd(False, peer, Direction.OUT))
                    response = await call(request, **options)
                    await self._pass_once(LinkEnd(False, peer, Direction.IN))
                    return response
            except (TimeoutError, LinkBroken) as error:
                raise rpc_error(grpc.StatusCode.DEADLINE_EXCEEDED, f"injected by a fault rule: {error}") from error

        return shaped

    def accept_reports(self, handler: services.UnaryHandler, name_of: NameOf) -> services.UnaryHandler:
        """Wrap a unary handler, shaping both directions. `name_of` returns the id of the node that sent a request."""

        async def shaped(request: Any, context: grpc.aio.ServicerContext[Any, Any]) -> Any:
            try:
                await self._pass_once(LinkEnd(False, name_of(request), Direction.IN))
                response = await handler(request, context)
                await self._pass_once(LinkEnd(False, name_of(request), Direction.OUT))
                return response
            except LinkBroken as error:
                await context.abort(grpc.StatusCode.UNAVAILABLE, str(error))

        return shaped


class _ShapedFrames(direct.WrappedFrames):
    """The frames that leave `incoming`, which is fed from `source`. The responses pass through `outgoing`."""

    def __init__(
        self, source: AsyncIterator[Any], name: str, incoming: ShapedPipe[Any], outgoing: ShapedPipe[Any] | None = None
    ) -> None:
        self._source = source
        self._incoming = incoming
        self._outgoing = outgoing
        self._frames = _drain(incoming, name)

    def __aiter__(self) -> AsyncIterator[Any]:
        return self._frames

    async def __anext__(self) -> Any:
        return await anext(self._frames)

    def sender(self) -> direct.Sender | None:
        return None if self._outgoing is None else bypass_of(self._source, self._outgoing)

    async def for_each(self, handle: Callable[[Any], None]) -> None:
        if (inbox := direct.inbox_of(self._source)) is not None:
            inbox.bypass_reader(self._incoming.is_clear, handle, self._incoming.fail)
        async for frame in self._frames:
            handle(frame)


async def _drain(pipe: ShapedPipe[Any], name: str) -> AsyncIterator[Any]:
    """Yield the frames that leave `pipe`. If a fault breaks the pipe, the stream simply ends."""
    try:
        while (frame := await pipe.get()) is not None:
            yield frame
    except LinkBroken as error:
        log.info("stream_broken_by_fault", name=name, reason=str(error))


async def _end(*tasks: asyncio.Future[None]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
