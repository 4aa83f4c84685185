"""Raft messages over gRPC. Each ordered pair of nodes has one stream, which carries all groups.

The dialing side only sends, and the accepting side only responds to the hello.

Invariants: a stream is first-in-first-out and fenced. Each connection has a higher epoch than its predecessor, and the
acceptor drops anything that arrives on an older connection. Both ends are notified when a connection breaks. Messages
are never carried over to the next connection. The groups resume by probing.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Container, Mapping
from functools import partial
from typing import Any, Protocol

import grpc
import grpc.aio

from replication.messages import CorruptMessage, PeerMessage, UnknownKind, decode, encode_into
from runtime.logs import get_logger
from runtime.pacing import Pacer
from wire import replication_pb2, services
from wire.http2 import direct
from wire.http2.client import TLS_ERROR
from wire.levels import LEVEL, join_refusal
from wire.tls import Certificates

log = get_logger()

# The limit on frames waiting to be written. A peer that stops reading is disconnected when it is reached.
QUEUED_BYTES_MAX = 48 * 1024 * 1024
# A frame is closed at this size, because both ends hold several copies of it in transit.
FRAME_BYTES_MAX = 1024 * 1024
_HELLO_TIMEOUT_S = 2.0
# The errors with which the network or the peer can end a stream. InvalidStateError is included because a writer gets it
# if it wakes up after the call has ended but before the reader notices.
_BROKEN = (
    grpc.aio.AioRpcError,
    grpc.aio.UsageError,
    asyncio.InvalidStateError,
    TimeoutError,
    OSError,
    EOFError,
)
_RECONNECT_DELAY_S = 0.1
# The longer reconnect delay after a TLS error, because each attempt costs both nodes a handshake.
_TLS_ERROR_DELAY_S = 0.5


class PeerEvents(Protocol):
    """The events that the links report to the node."""

    def message_arrived(self, sender: str, group_id: int, message: PeerMessage) -> None:
        """Handle one message from the sender's current stream."""
        ...

    def peer_connected(self, peer: str) -> None:
        """The stream to `peer` is up."""
        ...

    def peer_disconnected(self, peer: str) -> None:
        """The stream to `peer` is down."""
        ...

    def peer_lost(self, peer: str) -> None:
        """The stream from `peer` ended."""
        ...


class PeerLink:
    def __init__(
        self,
        *,
        node_id: str,
        cluster_id: str,
        peer: str,
        address: str,
        first_epoch: int,
        pacer: Pacer,
        events: PeerEvents,
        count_frame: Callable[[], None],
        open_call: Callable[[Any], Any] = services.peer_pipe,
        cluster_level: Callable[[], int] = lambda: 0,
        own_address: str = "",
        certificates: Certificates | None = None,
        first_directories: Mapping[str, int] | None = None,
    ) -> None:
        """`open_call` opens the stream on a channel. With fault injection, it returns a shaped stream."""
        self._cluster_level = cluster_level
        self.peer = peer
        self.is_up = False
        self._node_id = node_id
        self._cluster_id = cluster_id
        self.address = address
        self._own_address = own_address
        self._certificates = certificates
        self._first_directories = first_directories
        self._epoch = first_epoch
        self._pacer = pacer
        self._events = events
        self._count_frame = count_frame
        self._open_call = open_call
        self._frame = replication_pb2.PeerFrame()
        self._frame_bytes = 0
        # The frames that have reached their size limit, each with its size.
        self._full_frames: deque[tuple[replication_pb2.PeerFrame, int]] = deque()
        self._queued_bytes = 0
        self._overflowed = False
        self._wake = asyncio.Event()
        # Set while frames can be sent directly, bypassing the writer task (wire.http2.direct).
        self._direct: direct.Sender | None = None
        self._is_flush_due = False
        self._call_soon = asyncio.get_running_loop().call_soon

    def send(self, group_id: int, message: PeerMessage) -> None:
        """Queue one message. It is dropped if the link is down."""
        if not self.is_up or self._overflowed:
            return
        size = encode_into(self._frame, group_id, message)
        self._frame_bytes += size
        self._queued_bytes += size
        if self._frame_bytes >= FRAME_BYTES_MAX:
            self._full_frames.append((self._frame, self._frame_bytes))
            self._frame, self._frame_bytes = replication_pb2.PeerFrame(), 0
        if self._queued_bytes > QUEUED_BYTES_MAX:
            # Dropping a single message would leave a gap in the stream, so the whole connection is closed.
            self._overflowed = True
        if not self._is_flush_due:
            self._is_flush_due = True
            self._call_soon(self.flush)

    def flush(self) -> None:
        """Send the queued messages directly if possible, and otherwise wake the writer task."""
        if not self._is_flush_due:
            return
        self._is_flush_due = False
        stream = self._direct
        if stream is None or self._full_frames or self._overflowed or not stream.can_send:
            self._wake.set()
        elif self._frame.messages:
            stream.send(self._take_frame().SerializeToString())
            self._count_frame()

    async def run(self) -> None:
        """Connect, send and reconnect until cancelled."""
        logged_tls_error = ""
        while True:
            delay_s = _RECONNECT_DELAY_S
            try:
                await self._connect_and_send()
            except _BROKEN as error:
                reason = error.code().name if isinstance(error, grpc.aio.AioRpcError) else type(error).__name__
                was_up = self.is_up
                self._down()
                if was_up:
                    log.info("peer_link_down", peer=self.peer, reason=reason)
                    logged_tls_error = ""
                details = str(error.details()) if isinstance(error, grpc.aio.AioRpcError) else ""
                if details.startswith(TLS_ERROR):
                    delay_s = _TLS_ERROR_DELAY_S
                    if details != logged_tls_error:
                        log.warning("peer_unreachable", peer=self.peer, address=self.address, reason=details)
                    logged_tls_error = details
            finally:
                self._down()
            await asyncio.sleep(delay_s)

    def _down(self) -> None:
        was_up, self.is_up = self.is_up, False
        self._direct = None
        self._frame = replication_pb2.PeerFrame()
        self._full_frames.clear()
        self._frame_bytes = self._queued_bytes = 0
        self._overflowed = False
        if was_up:
            self._events.peer_disconnected(self.peer)

    async def _connect_and_send(self) -> None:
        async with services.open_pipe_channel(self.address, self._certificates) as channel:
            call = self._open_call(channel)
            try:
                await self._greet(call)
                self.is_up = True
                self._direct = None if self._pacer.is_on else direct.stream_of(call)
                log.info("peer_link_up", peer=self.peer, epoch=self._epoch)
                self._events.peer_connected(self.peer)
                # The acceptor sends nothing more, so this read detects the end of the stream even when it is idle.
                ended = asyncio.ensure_future(call.read())
                ended.add_done_callback(self._stream_ended)
                try:
                    await self._send_until(call, ended)
                finally:
                    ended.cancel()
            finally:
                call.cancel()

    def _stream_ended(self, ended: asyncio.Future[Any]) -> None:
        if not ended.cancelled():
            # Retrieve the exception, or asyncio logs it as never retrieved.
            ended.exception()
        self._wake.set()

    async def _greet(self, call: Any) -> None:
        self._epoch += 1
        hello = replication_pb2.PeerHello(
            node_id=self._node_id, cluster_id=self._cluster_id, epoch=self._epoch, target=self.peer, level=LEVEL
        )
        hello.address = self._own_address
        hello.first_directories.update(self._first_directories or {})
        async with asyncio.timeout(_HELLO_TIMEOUT_S):
            await call.write(replication_pb2.PeerFrame(hello=hello))
            response = await call.read()
        if not isinstance(response, replication_pb2.PeerAck):
            raise ConnectionError("the peer closed the stream")
        # Epochs start from the wall clock. If the clock was set back, continue above the peer's last epoch.
        self._epoch = max(self._epoch, response.epoch)
        reason = join_refusal(response.level, self._cluster_level()) if response.accepted else response.reason
        if reason:
            log.error("peer_refused", peer=self.peer, address=self.address, reason=reason)
            raise ConnectionError(reason)

    def _take_frame(self) -> replication_pb2.PeerFrame:
        """Remove and return the oldest frame. The writer is woken again if more may be waiting."""
        if self._full_frames:
            full_frame, size = self._full_frames.popleft()
            self._queued_bytes -= size
            self._wake.set()
            return full_frame
        frame, self._frame = self._frame, replication_pb2.PeerFrame()
        self._queued_bytes -= self._frame_bytes
        self._frame_bytes = 0
        return frame

    async def _send_until(self, call: Any, ended: asyncio.Future[Any]) -> None:
        while True:
            await self._wake.wait()
            self._wake.clear()
            if ended.done():
                raise ConnectionError("the stream ended")
            if self._overflowed:
                raise ConnectionError("the peer is not reading from the stream")
            frame = self._take_frame()
            count = len(frame.messages)
            if not count:
                continue
            await call.write(frame)
            self._count_frame()
            # Pause on a busy stream, so that each frame carries more messages. A single message is never delayed.
            if count > 1:
                await self._pacer.pause()


class PeerLinks:
    """All streams from this node; implements node.base.interfaces.Links."""

    def __init__(self) -> None:
        self.links: dict[str, PeerLink] = {}

    def add(self, link: PeerLink) -> None:
        self.links[link.peer] = link

    def send(self, target: str, group_id: int, message: PeerMessage) -> None:
        """Queue a message for `target`. It is dropped if that node is not known yet or has been removed."""
        link = self.links.get(target)
        if link is not None:
            link.send(group_id, message)

    def flush(self) -> None:
        for link in self.links.values():
            link.flush()


class _Superseded(Exception):
    """A newer connection from the same peer has replaced this one."""


class PeerService:
    """Accepts the streams from other nodes."""

    def __init__(
        self,
        *,
        node_id: str,
        cluster_id: str,
        peers: Container[str],
        events: PeerEvents,
        count_frame: Callable[[], None],
        broken: Callable[[BaseException], None],
        count_unknown: Callable[[], None] = lambda: None,
        cluster_level: Callable[[], int] = lambda: 0,
        on_peer_address: Callable[[str, str], None] = lambda _peer, _address: None,
        compare_directories: Callable[[str, Mapping[str, int]], str] = lambda _peer, _ids: "",
    ) -> None:
        """`peers` is a live collection. `count_unknown` is called for each message of a kind from a newer release.

        `on_peer_address` gets the id and address of every node of this cluster that connects, even if it is not in
        `peers`. `compare_directories` gets a peer and its `first_directories`, and returns a reason to refuse it or "".
        """
        self._compare_directories = compare_directories
        self._on_peer_address = on_peer_address
        self._count_unknown = count_unknown
        self._cluster_level = cluster_level
        self._node_id = node_id
        self._cluster_id = cluster_id
        self._peers = peers
        self._events = events
        self._count_frame = count_frame
        self._broken = broken
        self._epochs: dict[str, int] = {}

    def _refusal(self, hello: replication_pb2.PeerHello) -> str:
        if hello.cluster_id != self._cluster_id:
            return f"this node belongs to cluster {self._cluster_id}, not {hello.cluster_id}"
        if hello.target != self._node_id:
            return f"this node is {self._node_id}, not {hello.target}"
        if hello.node_id not in self._peers:
            return f"node {hello.node_id} is not part of the cluster"
        if hello.epoch <= self._epochs.get(hello.node_id, 0):
            return f"epoch {hello.epoch} is not newer than the last one seen"
        too_old = join_refusal(hello.level, self._cluster_level())
        return too_old or self._compare_directories(hello.node_id, hello.first_directories)

    async def pipe(
        self, frames: AsyncIterator[replication_pb2.PeerFrame], _context: grpc.aio.ServicerContext[Any, Any]
    ) -> AsyncIterator[replication_pb2.PeerAck]:
        """Serve one incoming stream until it ends."""
        first = await anext(aiter(frames), None)
        if first is None:
            return
        hello = first.hello
        if hello.cluster_id == self._cluster_id and hello.address:
            self._on_peer_address(hello.node_id, hello.address)
        reason = self._refusal(hello)
        sender, epoch = hello.node_id, hello.epoch
        if reason:
            yield replication_pb2.PeerAck(accepted=False, reason=reason, epoch=self._epochs.get(sender, 0))
            return
        # Set this before any await, so that the newer of two simultaneous connections wins.
        self._epochs[sender] = epoch
        try:
            yield replication_pb2.PeerAck(accepted=True, epoch=epoch, level=LEVEL)
            await direct.for_each(frames, partial(self._deliver, sender, epoch))
        except _Superseded:
            return
        except CorruptMessage as error:
            log.error("corrupt_message", peer=sender, reason=str(error))
        finally:
            if self._epochs[sender] == epoch:
                self._events.peer_lost(sender)

    def _deliver(self, sender: str, epoch: int, frame: replication_pb2.PeerFrame) -> None:
        if self._epochs[sender] != epoch:
            raise _Superseded
        self._count_frame()
        arrived = self._events.message_arrived
        try:
            for raw in frame.messages[:]:
                try:
                    message = decode(raw)
                except UnknownKind:
                    self._count_unknown()
                    continue
                arrived(sender, raw.group, message)
        except CorruptMessage:
            raise
        except Exception as error:
            # A broken invariant in a group must stop the process, not only this stream.
            self._broken(error)
            raise
