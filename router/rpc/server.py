"""The gRPC server for SDK clients. Each client has one stream, with one reader task and one writer task.

This is a thin I/O layer around `Session`, and awaits nothing per call. The number of sessions is bounded, and a client
that does not read is disconnected. At shutdown, clients are notified first and pending responses are sent.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from functools import partial
from typing import Any

import grpc

from access.callers import UNRESTRICTED, Caller
from dynamo.errors import DynamoError
from router import limits
from router.access.gate import Gate
from router.access.rate_limit import RateLimit
from router.access.recordings import Recordings
from router.counts import Counts
from router.http.authorization import DEFAULT_REGION
from router.http.server import Dispatching
from router.operations.tables import SYSTEM_REGION
from router.rpc.authentication import access_key_of, is_authentic, log_in, wrong_region
from router.rpc.region_streams import RegionStreams
from router.rpc.session import FrameRefused, Session
from router.rpc.standard_services import Health, reflection_handlers
from runtime.clock import Clock
from runtime.logs import get_logger
from wire import api_pb2, services
from wire.http2.server import CallAborted, PipeContext, PipeServer
from wire.tls import ServerTls

log = get_logger()

# gRPC's default. A client may be busy for a long time, as Node.js is during a long computation.
PING_TIMEOUT_S = 20.0


class RpcServer:
    """Accepts sessions and passes their calls to the operations.

    `greeting` identifies this router. `cluster_time` returns the newest hybrid time reported by a node. `http1_refusal`
    is the response to HTTP/1 clients that use this port by mistake. `regions` and `health` share the port. `gate`
    checks signatures, and without it every session is accepted. `shared_region` overrides every session's region.
    """

    def __init__(
        self,
        *,
        operations: Dispatching,
        counts: Counts,
        clock: Clock,
        greeting: api_pb2.Greeting,
        cluster_time: Callable[[], int],
        request_bytes_max: int,
        sessions_max: int,
        health: Health,
        http1_refusal: bytes = b"",
        regions: RegionStreams | None = None,
        gate: Gate | None = None,
        recordings: Recordings | None = None,
        rate_limit: RateLimit | None = None,
        tls: ServerTls | None = None,
        shared_region: str = "",
    ) -> None:
        self._shared_region = shared_region
        self._tls = tls
        self._gate = gate
        self._recordings = recordings
        self._rate_limit = rate_limit
        self._regions = regions
        self._health = health
        self._http1_refusal = http1_refusal
        self._operations = operations
        self._counts = counts
        self._clock = clock
        self._greeting = greeting
        self._cluster_time = cluster_time
        self._frame_bytes_max = request_bytes_max + limits.CALL_FRAME_OVERHEAD_BYTES
        self._sessions_max = sessions_max
        self._sessions: set[Session] = set()
        # The number of streams that have not sent their first frame. They are limited separately from sessions.
        self._opening = 0
        self._server: PipeServer | None = None
        self._address = ""
        self._is_leaving = False

    async def start(self, host: str, port: int) -> None:
        """Start listening. Raises OSError if the port is in use."""
        server = PipeServer(
            message_bytes_max=self._frame_bytes_max,
            http1_refusal=self._http1_refusal,
            ping_timeout_s=PING_TIMEOUT_S,
            tls=self._tls,
            connections_max=None if self._gate is None else self._sessions_max + limits.OTHER_SDK_CONNECTIONS_MAX,
            is_authentic=None if self._gate is None else partial(is_authentic, self._gate, self._tls is not None),
        )
        handler: Any = self._serve
        server.add_generic_rpc_handlers(
            (services.stream_handler(services.CLIENT_SESSION, api_pb2.CallFrame.FromString, handler),)
        )
        server.add_generic_rpc_handlers([self._health.handler(), *reflection_handlers()])
        if self._regions is not None:
            self._regions.add_to(server)
        services.listen(server, host, port)
        await server.start()
        self._server = server
        self._address = f"{host}:{port}"

    async def stop(self, drain_ms: int) -> None:
        """Tell clients to switch routers, wait up to `drain_ms` for pending responses, then close all connections."""
        self._is_leaving = True
        if self._server is None:
            return
        self._health.leave()
        for session in self._sessions:
            session.leave()
        if self._regions is not None:
            self._regions.leave()
        await self._server.stop(drain_ms / 1000)

    async def _serve(self, frames: AsyncIterator[api_pb2.CallFrame], context: PipeContext) -> None:
        """Authenticate one client and serve it until its stream ends."""
        # Authenticate first, so that unauthenticated peers cannot use up the session limits. wire.http2 limits them.
        try:
            identify, signed_region = self._authenticate(context)
        except CallAborted:
            # Wait for the first frame. A gRPC client that is still writing would report a write error, not the status.
            with suppress(CallAborted):
                await _first_frame(frames)
            raise
        self._require_capacity(self._opening)
        self._opening += 1
        try:
            first = await _first_frame(frames)
        finally:
            self._opening -= 1
        if first is None:
            return
        if first.hello.region == SYSTEM_REGION:
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, f"{SYSTEM_REGION} is not a region")
        if signed_region and signed_region != (first.hello.region or DEFAULT_REGION):
            raise self._refusal(wrong_region())
        self._require_capacity(len(self._sessions))
        await self._serve_session(first, frames, context, identify)

    def _require_capacity(self, count: int) -> None:
        if self._is_leaving or count >= self._sessions_max:
            self._counts.connections_refused += 1
            raise CallAborted(grpc.StatusCode.UNAVAILABLE, "this router is not accepting more sessions")

    def _authenticate(self, context: PipeContext) -> tuple[Callable[[], Caller], str]:
        """Return a function that yields the session's current caller, and the signed region ("" if not checked).

        The function raises DynamoError once the session's key has expired or been revoked.
        """
        gate, metadata = self._gate, context.invocation_metadata()
        if gate is None:
            recordings = self._recordings
            caller = UNRESTRICTED if recordings is None else recordings.unchecked_caller(access_key_of(metadata))
            return (lambda: caller), ""
        try:
            login = log_in(gate, context)
        except DynamoError as error:
            raise self._refusal(error) from None
        return partial(gate.caller_of, login), login.region

    def _refusal(self, error: DynamoError) -> CallAborted:
        self._counts.count_authentication_failure(error.code)
        return _unauthenticated(error)

    async def _serve_session(
        self,
        first: api_pb2.CallFrame,
        frames: AsyncIterator[api_pb2.CallFrame],
        context: PipeContext,
        identify: Callable[[], Caller],
    ) -> None:
        session = Session(
            self._operations,
            self._counts,
            self._clock.monotonic,
            region=self._shared_region or first.hello.region or DEFAULT_REGION,
            host=self._address,
            cluster_time=self._cluster_time,
            rate_limit=self._rate_limit,
        )
        log.info("client_connected", peer=context.peer(), client=first.hello.client)
        self._sessions.add(session)
        self._counts.sdk_sessions = len(self._sessions)
        reader = asyncio.create_task(self._read(session, first, frames, identify), name=f"session:{context.peer()}")
        writer = asyncio.create_task(self._write(session, context), name=f"answers:{context.peer()}")
        tasks = [reader, writer]
        if self._gate is not None:
            tasks.append(asyncio.create_task(_watch_key(session, reader, identify), name=f"key:{context.peer()}"))
        try:
            # After a half-close or an invalid frame, the calls in flight still get their responses.
            reader.add_done_callback(lambda _: session.finish())
            await asyncio.wait((writer,))
        finally:
            log.info("client_disconnected", peer=context.peer())
            self._sessions.discard(session)
            self._counts.sdk_sessions = len(self._sessions)
            for task in tasks:
                task.cancel()
            session.end()
            endings = await asyncio.gather(*tasks, return_exceptions=True)
        for ended in endings:
            if isinstance(ended, Exception):
                raise _status_of(ended, context.peer())

    async def _read(
        self,
        session: Session,
        first: api_pb2.CallFrame,
        frames: AsyncIterator[api_pb2.CallFrame],
        identify: Callable[[], Caller],
    ) -> None:
        _update_caller(session, identify)
        session.handle_frame(first)
        async for frame in frames:
            _update_caller(session, identify)
            session.handle_frame(frame)
            # Backpressure: while nothing is read, gRPC's flow-control window fills and the client has to wait.
            await session.has_capacity.wait()

    async def _write(self, session: Session, context: PipeContext) -> None:
        frame = api_pb2.AnswerFrame(greeting=self._greeting)
        while True:
            if frame.answers or frame.is_leaving or frame.HasField("greeting"):
                frame.cluster_time = self._cluster_time()
                async with asyncio.timeout(limits.WRITE_STALL_MS_MAX / 1000):
                    await context.write(frame)
            if session.is_over:
                return
            await session.has_responses.wait()
            frame = session.next_frame()


async def _first_frame(frames: AsyncIterator[api_pb2.CallFrame]) -> api_pb2.CallFrame | None:
    """Return the stream's first frame, or None if the stream is empty. Raises CallAborted on timeout."""
    try:
        async with asyncio.timeout(limits.HEADER_READ_MS_MAX / 1000):
            return await anext(aiter(frames), None)
    except TimeoutError:
        raise CallAborted(grpc.StatusCode.DEADLINE_EXCEEDED, "the first frame did not arrive in time") from None


def _update_caller(session: Session, identify: Callable[[], Caller]) -> None:
    """Apply the current access file to a session. Raises CallAborted if its key is no longer valid."""
    try:
        session.caller = identify()
    except DynamoError as error:
        session.revoke()
        raise _unauthenticated(error) from None


async def _watch_key(session: Session, reader: asyncio.Task[None], identify: Callable[[], Caller]) -> None:
    """Check the session's key periodically, so that even an idle session ends when its key becomes invalid."""
    try:
        while True:
            await asyncio.sleep(limits.SESSION_CHECK_MS / 1000)
            _update_caller(session, identify)
    finally:
        reader.cancel()


def _unauthenticated(error: DynamoError) -> CallAborted:
    return CallAborted(grpc.StatusCode.UNAUTHENTICATED, f"{error.code}: {error.message}")


def _status_of(error: Exception, peer: str) -> CallAborted:
    """Return the gRPC status for a session whose reader or writer failed."""
    if isinstance(error, FrameRefused | CallAborted):
        log.warning("session_refused", peer=peer, reason=str(error))
        return error if isinstance(error, CallAborted) else CallAborted(grpc.StatusCode.RESOURCE_EXHAUSTED, str(error))
    if isinstance(error, TimeoutError):
        return CallAborted(grpc.StatusCode.RESOURCE_EXHAUSTED, "the client did not read its responses in time")
    log.error("session_failed", peer=peer, exc_info=error)
    return CallAborted(grpc.StatusCode.INTERNAL, "the session failed; the router's log has the details")
