"""The stream to one router: calls of one loop turn leave in one frame, answers find their callers.

Owned by trizone.routers, which makes it again when it breaks. Invariants: no task for a call; every call ends with an
answer, by its time or with the stream; one that was never handed to the stream is told apart, for nothing became of it.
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
# One frame is closed when its calls have as much.
FRAME_BYTES_MAX = 1024 * 1024
# What each call counts beyond its request: a router ends a session for a frame of more than 4,096 calls.
CALL_BYTES = 512
MESSAGE_BYTES_MAX = 64 * 1024 * 1024
# How long a router is waited for beyond its own time-out, and the time-out of one that does not tell it.
ANSWER_MARGIN_MS = 500
OPERATION_MS = 3000
SWEEP_S = 0.05
# A router that owes answers and has said nothing for so long gets no further calls while there is another one.
SILENCE_S_MAX = 1.0
OPTIONS: tuple[tuple[str, int], ...] = (
    ("grpc.max_send_message_length", MESSAGE_BYTES_MAX),
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    # A fixed window: measuring it costs a ping for a frame.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 4 * 1024 * 1024),
    # A router that vanished or stands still is noticed within seconds.
    ("grpc.keepalive_time_ms", 2000),
    ("grpc.keepalive_timeout_ms", 2000),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.enable_http_proxy", 0),
    ("grpc.use_local_subchannel_pool", 1),
)
BROKEN = (grpc.aio.AioRpcError, grpc.aio.UsageError, asyncio.InvalidStateError, OSError, TimeoutError, EOFError)


class NotAnswered(TrizoneError):
    """The stream broke, or the time of one try is over. `was_sent`: the router may have the call."""

    def __init__(self, reason: str, *, was_sent: bool) -> None:
        super().__init__(reason)
        self.was_sent = was_sent


Answered = asyncio.Future[pb.Answer]


class Connection:
    """One session with one router, from its greeting to its end."""

    def __init__(self, address: str, greeting: pb.AnswerFrame, stream: Any) -> None:
        self.address = address
        self.router_id = greeting.greeting.router_id
        self.az = greeting.greeting.az
        # What writes are dated by: whatever they leave in a log is stamped later.
        self.cluster_time = greeting.cluster_time
        # Longer than the router takes at most, or its refusals would come too late to say that nothing happened.
        self.try_s = ((greeting.greeting.operation_ms or OPERATION_MS) + ANSWER_MARGIN_MS) / 1000
        self._request_bytes_max = greeting.greeting.request_bytes_max or MESSAGE_BYTES_MAX
        # New calls go elsewhere when it is not open, and when it is silent and there is another one.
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
        # When it last said something, or began to owe something.
        self._silent_since_s = 0.0

    def ask(
        self, operation: str, request: bytes, answered: Answered, until_s: float, write: pb.WriteIdentity | None = None
    ) -> None:
        """Send a call; `answered` gets its answer, or NotAnswered. Hot path."""
        if len(request) > self._request_bytes_max:
            # The router would end the stream, and every other call with it.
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
        """End the calls whose time is over."""
        self._expiry_timer = None
        now_s = self._loop.time()
        late = [number for number, (_, until_s) in self._calls.items() if until_s <= now_s]
        for number in late:
            # Perhaps it waits in a frame that is yet to leave.
            self._fail_call(number, f"router {self.router_id} did not respond in time", was_sent=True)
        self.is_silent = bool(self._calls) and now_s - self._silent_since_s > SILENCE_S_MAX
        if self._calls:
            self._expiry_timer = self._loop.call_later(SWEEP_S, self._expire_calls)

    def _fail_call(self, number: int, reason: str, *, was_sent: bool) -> None:
        answered, _ = self._calls.pop(number)
        if not answered.done():
            answered.set_exception(NotAnswered(reason, was_sent=was_sent))

    # --- life ---------------------------------------------------------------------------------------------------------

    async def serve(self) -> None:
        """Write and read until the stream ends; then every call that is left ends too."""
        writer = asyncio.create_task(self._write(), name=f"trizone-write:{self.address}")
        # A reader that waits learns of a failed write only from its stream.
        writer.add_done_callback(lambda _: self._stream.cancel())
        reason = "the router closed the session"
        try:
            await self._read()
        except BROKEN as error:
            reason = str(error.details() if isinstance(error, grpc.aio.AioRpcError) else error) or repr(error)
        except asyncio.CancelledError:
            # A stream that was cancelled beneath this task raises it too: only the task's own ends the client.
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
                # Before the write begins: one that fails half-way may have arrived.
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
    """Is the running task itself asked to end?"""
    current = asyncio.current_task()
    return current is not None and bool(current.cancelling())


async def open_session(
    channel: grpc.aio.Channel,
    address: str,
    hello: pb.ClientHello,
    within_s: float,
    metadata: tuple[tuple[str, str], ...] = (),
) -> Connection:
    """Greet the router at the other end. Raises one of BROKEN."""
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
