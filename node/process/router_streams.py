"""Serves the streams of routers, which carry their operations and the responses.

Invariant: frames carry batches of operations and responses, and no coroutine waits for a single operation.
"""

import asyncio
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

import grpc
import grpc.aio

from node.background.control_loop import ControlLoop
from node.hosting.host import NodeHost
from node.sessions.router import QUEUED_BYTES_MAX, RouterSession, has_content
from runtime.logs import get_logger
from runtime.pacing import Pacer
from wire import data_pb2
from wire.http2 import direct
from wire.levels import LEVEL, join_refusal

log = get_logger()


class RouterStreams:
    def __init__(self, host: NodeHost, control: ControlLoop, *, az: str, pacer: Pacer, in_flight_max: int) -> None:
        self._host = host
        self._control = control
        self._load = control.split_watch.meter
        self._az = az
        self._cluster_id = host.settings.cluster_id
        self._pacer = pacer
        self._in_flight_max = in_flight_max

    async def pipe(
        self, frames: AsyncIterator[data_pb2.RouterFrame], context: grpc.aio.ServicerContext[Any, Any]
    ) -> AsyncIterator[data_pb2.NodeFrame]:
        """Serve one router until its stream ends."""
        first = await anext(aiter(frames), None)
        if first is None:
            return
        node_hello = data_pb2.NodeHello(node_id=self._host.settings.node_id, az=self._az, cluster_id=self._cluster_id)
        node_hello.level = LEVEL
        if too_old := join_refusal(first.hello.level, self._host.level):
            log.error("router_too_old", router=first.hello.router_id, reason=too_old)
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, too_old)
        if first.hello.cluster_id != self._cluster_id:
            log.error("router_of_another_cluster", router=first.hello.router_id, cluster=first.hello.cluster_id)
            # Identify this node, but hide the cluster id, which would let the router connect.
            node_hello.cluster_id = "another"
            yield data_pb2.NodeFrame(hello=node_hello)
            return
        session = RouterSession(self._host.session_dirty, self._host.memory)
        session.router_id = first.hello.router_id
        session.az, session.via = first.hello.az, first.hello.via
        session.process_id = first.hello.process_id
        session.stream = first.hello.stream
        session.level = first.hello.level
        session.is_only_router = partial(self._control.is_only_router, session.router_id)
        yield data_pb2.NodeFrame(hello=node_hello, hybrid_time=self._host.hybrid_clock.reading())
        log.info("router_connected", router=session.router_id, az=first.hello.az)
        stream = direct.stream_of(frames)
        if stream is not None and not self._pacer.is_on:
            session.send_now = partial(self._send_now, session, stream)
        self._host.session_opened(session)
        self._take(session, first)
        reader = asyncio.ensure_future(self._read(session, frames))
        try:
            while not session.closed:
                await session.ready.wait()
                frame = session.take_frame()
                self._host.frame_taken(session)
                if self._stamp(session, frame):
                    yield frame
                # Pace a busy stream, so that each frame carries more responses. A single client never waits.
                if len(frame.results) > 1:
                    await self._pacer.pause()
        finally:
            reader.cancel()
            self._host.session_closed(session)
            self._control.changed()
            log.info("router_disconnected", router=session.router_id)

    def _stamp(self, session: RouterSession, frame: data_pb2.NodeFrame) -> bool:
        """Complete an outgoing frame and count it. Return False if it is empty and need not be sent."""
        if not has_content(frame):
            return False
        frame.hybrid_time = self._host.hybrid_clock.reading()
        if session.waiting_for_disk:
            frame.waiting_for_disk = session.waiting_for_disk
        self._host.metrics.router_frames_out.inc()
        return True

    def _send_now(self, session: RouterSession, stream: direct.Sender) -> bool:
        if not stream.can_send:
            return False
        frame = session.take_frame()
        if self._stamp(session, frame):
            stream.send(frame.SerializeToString())
        return True

    async def _read(self, session: RouterSession, frames: AsyncIterator[data_pb2.RouterFrame]) -> None:
        def take(frame: data_pb2.RouterFrame) -> None:
            self._host.metrics.router_frames_in.inc()
            self._take(session, frame)

        try:
            await direct.for_each(frames, take)
        except grpc.aio.AioRpcError as error:
            log.info("router_stream_failed", router=session.router_id, code=error.code().name)
        finally:
            session.closed = True
            session.ready.set()

    def _take(self, session: RouterSession, frame: data_pb2.RouterFrame) -> None:
        if frame.catalog_version > session.catalog_version:
            self._control.router_advanced(session.catalog_version, frame.catalog_version)
            session.catalog_version = frame.catalog_version
        if frame.wants_whole_catalog:
            self._host.resend_catalog(session)
        if frame.HasField("ping"):
            session.pong(frame.ping, self._host.latency_watch.lag.seconds)
        # Copy to a list, because iterating over a protobuf repeated field ends with a costly exception.
        operations = frame.operations[:]
        if not operations:
            return
        if frame.is_encrypting:
            self._host.expect_encryption()
        self._host.metrics.frame_operations.observe(len(operations))
        self._load.countdown -= len(operations)
        if self._load.countdown < 0:
            self._load.sample(operations)
        is_full = session.queued_bytes >= QUEUED_BYTES_MAX or not self._host.memory.has_capacity(0)
        capacity = 0 if is_full else self._in_flight_max - session.in_flight
        if len(operations) <= capacity:
            self._host.operations_arrived(session, operations)
            return
        self._host.operations_arrived(session, operations[: max(0, capacity)])
        self._host.memory.pushed_back += is_full
        for operation in operations[max(0, capacity) :]:
            session.in_flight += 1
            session.refuse(operation.id, data_pb2.OVERLOADED)
