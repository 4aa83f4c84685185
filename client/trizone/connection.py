"""The gRPC stream to one router. It packs the calls of one loop iteration into a frame and matches responses to calls.

trizone.routers reconnects when the stream breaks. Invariants: no task is created per call. Every call ends with a
response, a timeout or the end of the stream. A call that was never written to the stream is reported as not sent,
because it cannot have had an effect.
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Any

import grpc
import grpc.aio

from trizone.errors import TrizoneError
from trizone.stubs import api_pb2 as pb

SESSION = "/trizone.api.v1.Database/Session"
# A new frame is started when the calls in the current one reach this size.
FRAME_BYTES_MAX = 1024 * 1024
# Added to each request's size to limit the calls per frame. Over 4,096 calls make the router close the session.
CALL_BYTES = 512
MESSAGE_BYTES_MAX = 64 * 1024 * 1024
# The margin that is added to a router's timeout, and the timeout that is assumed if the router reports none.
ANSWER_MARGIN_MS = 500
OPERATION_MS = 3000
SWEEP_S = 0.05
# A router that has calls in flight and sends nothing for this long gets no new calls while another is available.
SILENCE_S_MAX = 1.0
OPTIONS: tuple[tuple[str, int], ...] = (
    ("grpc.max_send_message_length", MESSAGE_BYTES_MAX),
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    # Use a fixed flow control window, because estimating its size costs one ping per frame.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 4 * 1024 * 1024),
    # Detect a dead or frozen router within seconds.
    ("grpc.keepalive_time_ms", 2000),
    ("grpc.keepalive_timeout_ms", 2000),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.enable_http_proxy", 0),
    ("grpc.use_local_subchannel_pool", 1),
)
BROKEN = (grpc.aio.AioRpcError, grpc.aio.UsageError, asyncio.InvalidStateError, OSError, TimeoutError, EOFError)


class NotAnswered(TrizoneError):
    """The stream broke or the attempt timed out. If `was_sent` is true, the router may have received the call."""

    def __init__(self, reason: str, *, was_sent: bool) -> None:
        super().__init__(reason)
        self.was_sent = was_sent


Answered = asyncio.Future[pb.Answer]


class Connection:
    """A session with one router, created from the router's greeting."""

    def __init__(self, address: str, greeting: pb.AnswerFrame, stream: Any) -> None:
        self.address = address
        self.router_id = greeting.greeting.router_id
        self.az = greeting.greeting.az
        # The timestamp for new writes. Any log entry that such a write creates has a later timestamp.
        self.cluster_time = greeting.cluster_time
        # Exceeds the router's own timeout, so that a rejection arrives in time to prove that nothing happened.
        self.try_s = ((greeting.greeting.operation_ms or OPERATION_MS) + ANSWER_MARGIN_MS) / 1000
        self._request_bytes_max = greeting.greeting.request_bytes_max or MESSAGE_BYTES_MAX
        # A closed session gets no new calls. A silent one gets them only if there is no alternative.
        self.is_open = True
        self.is_silent = False
        self._stream = stream
        self._calls: dict[int, tuple[Answered, float]] = {}
        self._last_id = 0
        self._sent_id = 0
        self._frame = pb.CallFrame()
        self._frame_bytes = 0
        self._full_frames: deque[tuple[pb.CallFrame, int]] = deque()
        self._has_calls = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        self._expiry_timer: asyncio.TimerHandle | None = None
        # The time of the router's last frame, or of the first call after an idle period.
        self._silent_since_s = 0.0

    def ask(
        self, operation: str, request: bytes, answered: Answered, until_s: float, write: pb.WriteIdentity | None = None
    ) -> None:
        """Queue a call. The future `answered` receives the response, or fails with NotAnswered. Hot path."""
        if len(request) > self._request_bytes_max:
            # The router would close the stream, which would fail all other calls as well.
            answered.set_result(_too_large(len(request), self._request_bytes_max))
            return
        self._last_id = number = self._last_id + 1
        self._calls[number] = (answered, until_s)
        self._frame.calls.add(id=number, operation=operation, request=request, write=write)
        self._frame_bytes += len(request) + CALL_BYTES
        if self._frame_bytes >= FRAME_BYTES_MAX:
            self._close_frame()
        self._has_calls.set()
        if self._expiry_timer is None:
            self._silent_since_s = self._loop.time()
            self._expiry_timer = self._loop.call_later(SWEEP_S, self._expire_calls)

    def _close_frame(self) -> None:
        self._full_frames.append((self._frame, self._last_id))
        self._frame, self._frame_bytes = pb.CallFrame(), 0

    def _expire_calls(self) -> None:
        """Fail the calls that have timed out, and update `is_silent`."""
        self._expiry_timer = None
        now_s = self._loop.time()
        late = [number for number, (_, until_s) in self._calls.items() if until_s <= now_s]
        for number in late:
            # Even a call that is still queued counts as sent, because its frame may be written later.
            self._fail_call(number, f"router {self.router_id} did not respond in time", was_sent=True)
        self.is_silent = bool(self._calls) and now_s - self._silent_since_s > SILENCE_S_MAX
        if self._calls:
            self._expiry_timer = self._loop.call_later(SWEEP_S, self._expire_calls)

    def _fail_call(self, number: int, reason: str, *, was_sent: bool) -> None:
        answered, _ = self._calls.pop(number)
        if not answered.done():
            answered.set_exception(NotAnswered(reason, was_sent=was_sent))

    # --- stream I/O ---------------------------------------------------------------------------------------------------

    async def serve(self) -> None:
        """Send and receive frames until the stream ends, then fail the remaining calls."""
        writer = asyncio.create_task(self._write(), name=f"trizone-write:{self.address}")
        # Cancelling the stream is the only way to wake the reader after a write has failed.
        writer.add_done_callback(lambda _: self._stream.cancel())
        reason = "the router closed the session"
        try:
            await self._read()
        except BROKEN as error:
            reason = str(error.details() if isinstance(error, grpc.aio.AioRpcError) else error) or repr(error)
        except asyncio.CancelledError:
            # A cancelled stream also raises CancelledError. Propagate it only if this task was cancelled.
            if is_cancelled():
                raise
        finally:
            self.is_open = False
            writer.cancel()
            await asyncio.gather(writer, return_exceptions=True)
            if self._expiry_timer is not None:
                self._expiry_timer.cancel()
            for number in list(self._calls):
                self._fail_call(
                    number, f"disconnected from router {self.router_id}: {reason}", was_sent=number <= self._sent_id
                )

    async def _write(self) -> None:
        while True:
            await self._has_calls.wait()
            if not self._full_frames:
                self._close_frame()
                self._has_calls.clear()
            frame, last_id = self._full_frames.popleft()
            if frame.calls:
                # Set before writing, because the frame may arrive even if the write fails partway.
                self._sent_id = last_id
                await self._stream.write(frame)

    async def _read(self) -> None:
        calls = self._calls
        while True:
            frame = await self._stream.read()
            if not isinstance(frame, pb.AnswerFrame):  # grpc.aio.EOF
                return
            self._silent_since_s = self._loop.time()
            self.is_silent = False
            if frame.cluster_time:
                self.cluster_time = frame.cluster_time
            if frame.is_leaving:
                self.is_open = False
            for answer in frame.answers:
                waiting = calls.pop(answer.id, None)
                if waiting is not None and not waiting[0].done():
                    waiting[0].set_result(answer)


def _too_large(size: int, size_max: int) -> pb.Answer:
    message = f"The request is {size} bytes, which exceeds the router's limit of {size_max} bytes"
    return pb.Answer(failure=pb.Failure(code="RequestEntityTooLargeException", message=message, status=413))


def is_cancelled() -> bool:
    """Whether cancellation of the current task has been requested."""
    current = asyncio.current_task()
    return current is not None and bool(current.cancelling())


async def open_session(
    channel: grpc.aio.Channel,
    address: str,
    hello: pb.ClientHello,
    within_s: float,
    metadata: tuple[tuple[str, str], ...] = (),
) -> Connection:
    """Open a stream, send `hello` and wait for the router's greeting. Raises one of BROKEN."""
    method: Any = channel.stream_stream(
        SESSION, request_serializer=pb.CallFrame.SerializeToString, response_deserializer=pb.AnswerFrame.FromString
    )
    stream = method(metadata=metadata)
    try:
        async with asyncio.timeout(within_s):
            await stream.write(pb.CallFrame(hello=hello))
            greeting = await stream.read()
    except BaseException:
        stream.cancel()
        raise
    if not isinstance(greeting, pb.AnswerFrame):
        raise EOFError(f"the router at {address} closed the session during the handshake")
    return Connection(address, greeting, stream)
