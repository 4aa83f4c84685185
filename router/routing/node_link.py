"""The stream to one node: connects, handshakes, sends operations in frames, delivers results, and reconnects.

Routing and batching decisions are made in router.routing.state and router.routing.batching. Invariants: the operations
of one batch share a frame, and frames are sent in order. An operation is marked as sent before its frame is written, so
a failed write is never mistaken for an operation that was not sent.
"""

import asyncio
import random
from collections.abc import Callable
from typing import Protocol

import grpc.aio
from google.protobuf.message import DecodeError

from router import limits
from router.counts import StreamCounts
from router.routing.batch_sender import BatchSender
from router.routing.link_queue import LinkQueue
from runtime.logs import get_logger
from wire import data_pb2 as pb
from wire.detours import DetourChannel, Detours
from wire.http2 import direct
from wire.http2.stream import Stream
from wire.levels import join_refusal
from wire.services import OpenPipeChannel, data_pipe, open_pipe_channel

log = get_logger()

# The exceptions with which the network or the peer can end a stream.
_BROKEN = (
    grpc.aio.AioRpcError,
    grpc.aio.UsageError,
    asyncio.InvalidStateError,
    DecodeError,
    OSError,
    TimeoutError,
    EOFError,
)

_Call = grpc.aio.StreamStreamCall[pb.RouterFrame, pb.NodeFrame]


class LinkOwner(Protocol):
    def link_up(self, node_id: str, hybrid_time: int) -> None:
        """Called after the handshake, with the node's hybrid time. Operations may be sent from now on."""
        ...

    def link_down(self, node_id: str) -> None:
        """Called when an established stream is lost."""
        ...

    def frame_received(self, node_id: str, frame: pb.NodeFrame) -> None:
        """Called for every frame, including the one that carried the handshake."""
        ...


class WrongPeer(Exception):
    """The peer is not the expected node of this cluster, or its protocol level is too old."""


class NodeLink:
    """The stream to one node, which is reopened whenever it breaks."""

    def __init__(
        self,
        *,
        node_id: str,
        address: str,
        hello: pb.RouterHello,
        owner: LinkOwner,
        batch_sender: BatchSender,
        counts: StreamCounts,
        connect_ms: int,
        rng: random.Random,
        open_channel: OpenPipeChannel = open_pipe_channel,
        cluster_level: Callable[[], int] = lambda: 0,
        is_encrypting: Callable[[], bool] = lambda: False,
        detours: Detours | None = None,
    ) -> None:
        self.node_id = node_id
        self.address = address
        # A copy, because each link sets its own stream number in the hello.
        self._hello = pb.RouterHello()
        self._hello.CopyFrom(hello)
        # A node closes older streams with the same process id, so make the id unique per link. Otherwise, if node A
        # took over node B's address, attempts to reach B would close the stream to A.
        self._hello.process_id += node_id.encode()
        self._owner = owner
        self._counts = counts
        self._connect_s = connect_ms / 1000
        self._rng = rng
        self._open_channel = open_channel
        self._cluster_level = cluster_level
        self._is_encrypting = is_encrypting
        self._detours = detours
        self._call: _Call | None = None
        self._catalog_version = 0
        self._wants_whole_catalog = False
        self._acknowledge = False
        self._ping: pb.Ping | None = None
        self._wake = asyncio.Event()
        # Set while frames can be written directly, bypassing the writer task (wire.http2.direct).
        self._direct: Stream | None = None
        self._call_soon = asyncio.get_running_loop().call_soon
        self.queue = LinkQueue(node_id, batch_sender, self._wake_writer)
        self._first_frame = pb.NodeFrame()

    # --- called by the dispatcher -------------------------------------------------------------------------------

    def acknowledge(self, catalog_version: int) -> None:
        """Report to the node which catalog version this router is using."""
        self._catalog_version = catalog_version
        self._acknowledge = True
        self._wake.set()

    def request_whole_catalog(self) -> None:
        self._wants_whole_catalog = self._acknowledge = True
        self._wake.set()

    def ping(self, ping: pb.Ping) -> None:
        self._ping = ping
        self._wake_writer()

    @property
    def via(self) -> str:
        """The node that relays the current stream or connection attempt, or "" if it is direct."""
        return self._hello.via

    def reconnect(self) -> None:
        """End the current stream or connection attempt. The next one takes the route that is current then."""
        if self._call is not None:
            self._call.cancel()

    async def run(self) -> None:
        """Keep the stream connected until cancelled.

        No error ends this loop, because the router could then not reach the node again until it is restarted.
        """
        attempt = 0
        while True:
            wait_ms = 0.0
            try:
                await self._connect_and_serve()
                attempt = 0
            except WrongPeer as error:
                log.error("wrong_node", node=self.node_id, address=self.address, reason=str(error))
                wait_ms = limits.MISMATCH_RETRY_MS
            except _BROKEN as error:
                if attempt == 0:
                    # Log once per outage, or a node that stays down would fill the log.
                    reason = error.details() if isinstance(error, grpc.aio.AioRpcError) else repr(error)
                    log.warning("node_unreachable", node=self.node_id, address=self.address, reason=reason)
            except asyncio.CancelledError:
                # A cancelled gRPC call raises this too. Only the task's own cancellation ends the link.
                if _is_cancelled():
                    raise
                log.warning(
                    "node_unreachable", node=self.node_id, address=self.address, reason="the call was cancelled"
                )
            except Exception as error:
                log.error("link_failed", node=self.node_id, address=self.address, exc_info=error)
            if _is_cancelled():
                # An error during cleanup replaced the cancellation. Raise it again, or shutdown would hang.
                raise asyncio.CancelledError
            if not wait_ms:
                if self._detours is not None:
                    self._detours.suspect(self.node_id)
                ceiling = min(limits.RECONNECT_MS_MAX, limits.RECONNECT_MS_MIN << min(attempt, 6))
                wait_ms = ceiling * (0.5 + self._rng.random() / 2)
            attempt += 1
            await asyncio.sleep(wait_ms / 1000)

    # --- one connection -----------------------------------------------------------------------------------------

    async def _connect_and_serve(self) -> None:
        """Run one connection. Returns when an established stream ends, and raises if none could be established."""
        detours = self._detours
        self._hello.via = detours.via.get(self.node_id, "") if detours is not None else ""
        # Use a new channel for each attempt, because a failed channel applies its own backoff.
        opened = DetourChannel(detours, self.node_id) if detours and self.via else self._open_channel(self.address)
        # A probe that has returned slowly shows that the node is up, and that the handshake needs more time.
        timeout_s = self._connect_s + (detours.round_trip_s.get(self.node_id, 0.0) if detours else 0.0)
        async with opened as channel:
            call = self._call = data_pipe(channel)
            try:
                async with asyncio.timeout(timeout_s):
                    await self._handshake(call)
                try:
                    self._up()
                    await self._serve(call)
                finally:
                    self._down()
            finally:
                self._call = None
                call.cancel()

    async def _handshake(self, call: _Call) -> None:
        # A higher number makes the node close older streams. Operations that are still buffered in them must not run
        # after their retries on this stream.
        self._hello.stream += 1
        first = pb.RouterFrame(hello=self._hello, catalog_version=self._catalog_version)
        await call.write(first)
        frame = await self._read(call)
        if not frame.HasField("hello"):
            raise WrongPeer("the peer's first frame is not a handshake")
        hello = frame.hello
        if hello.cluster_id != self._hello.cluster_id:
            raise WrongPeer(f"the peer belongs to cluster {hello.cluster_id}; expected {self._hello.cluster_id}")
        if hello.node_id != self.node_id:
            raise WrongPeer(f"the peer is node {hello.node_id}")
        if too_old := join_refusal(hello.level, self._cluster_level()):
            raise WrongPeer(too_old)
        self._first_frame = frame

    async def _read(self, call: _Call) -> pb.NodeFrame:
        received = await call.read()
        if not isinstance(received, pb.NodeFrame):  # grpc.aio.EOF
            # Report the gRPC status with which the stream ended.
            code = await call.code()
            raise EOFError(f"the node closed the stream ({code.name})")
        return received

    def _up(self) -> None:
        self._counts.connected = 1
        self._counts.connects += 1
        self.queue.clear()
        if self._catalog_version > 0:
            self._acknowledge = True
            self._wake.set()
        self._owner.link_up(self.node_id, self._first_frame.hybrid_time)
        log.info("node_connected", node=self.node_id, address=self.address)
        self._owner.frame_received(self.node_id, self._first_frame)

    def _down(self) -> None:
        self._counts.connected, self._ping = 0, None
        self.queue.lost()
        # Notify the owner first, so that operations are rerouted or failed even if logging raises.
        self._owner.link_down(self.node_id)
        log.warning("node_disconnected", node=self.node_id, address=self.address)

    async def _serve(self, call: _Call) -> None:
        """Read frames until the stream breaks or the writer fails."""
        writer = asyncio.create_task(self._write(call), name=f"write:{self.node_id}")
        # Cancel the call when the writer ends, because a blocked reader would not notice a failed write otherwise.
        writer.add_done_callback(lambda _: call.cancel())
        try:
            if (inbox := direct.inbox_of(call)) is not None:
                self._direct = inbox.stream
                # After the last frame, the read below reports how the stream ended.
                await inbox.for_each(self._received)
            while True:
                self._received(await self._read(call))
        except _BROKEN as error:
            log.info("stream_ended", node=self.node_id, reason=repr(error))
        except asyncio.CancelledError:
            # A cancelled gRPC call raises this too. Propagate only the task's own cancellation.
            if _is_cancelled():
                raise
        finally:
            self._direct = None
            writer.cancel()
            await asyncio.gather(writer, return_exceptions=True)

    def _received(self, frame: pb.NodeFrame) -> None:
        self._counts.frames_received += 1
        self._owner.frame_received(self.node_id, frame)
        results = frame.results
        if results:
            self._counts.received_batches.observe(len(results))
            self.queue.completed(results, frame.waiting_for_disk)

    def _wake_writer(self) -> None:
        if self._direct is None:
            self._wake.set()
        else:
            self._call_soon(self._write_now)

    def _write_now(self) -> None:
        stream = self._direct
        if stream is None or not stream.can_send:
            self._wake.set()
        elif (frame := self._next_frame()) is not None:
            stream.send(frame.SerializeToString())

    async def _write(self, call: _Call) -> None:
        while True:
            await self._wake.wait()
            self._wake.clear()
            if (frame := self._next_frame()) is not None:
                await call.write(frame)

    def _next_frame(self) -> pb.RouterFrame | None:
        frame = pb.RouterFrame()
        taken = self.queue.fill(frame)
        if taken:
            self._counts.sent_batches.observe(taken)
            if self._is_encrypting():
                frame.is_encrypting = True
        elif not self._acknowledge and self._ping is None:
            return None
        if self._ping is not None:
            frame.ping.CopyFrom(self._ping)
            self._ping = None
        if self._acknowledge:
            self._acknowledge = False
            frame.catalog_version = self._catalog_version
            frame.wants_whole_catalog, self._wants_whole_catalog = self._wants_whole_catalog, False
        self._counts.frames_sent += 1
        return frame


def _is_cancelled() -> bool:
    current = asyncio.current_task()
    return current is not None and bool(current.cancelling())
