"""Streams whose frames pass through fault rules: the asyncio shell around replication.transport.shaping.

It is used only when fault injection is enabled.

Invariants: a pipe holds a bounded number of bytes and then blocks its writer, like a full socket. A change of the rules
wakes a waiting reader. A frame bypasses a pipe only if no rule affects it and all earlier frames have been handled.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from typing import Any

import grpc.aio

from replication.transport.shaping import LinkEffects, Shaper
from wire.http2 import direct

# The writer waits once this many bytes are in flight in one direction of a stream.
PIPE_BYTES_MAX = 16 * 1024 * 1024


class LinkBroken(ConnectionError):
    """A fault rule broke the stream."""


class ShapedPipe[Frame]:
    """One direction of one stream."""

    def __init__(self, effects: LinkEffects, monotonic: Callable[[], float], sample: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._sample = sample
        self._shaper: Shaper[Frame] = Shaper(monotonic(), effects)
        # Pending only while the reader is waiting and nothing has changed.
        self._changed: asyncio.Future[None] | None = None
        self._blocked_writers = 0
        self._has_capacity = asyncio.Event()
        self._has_capacity.set()
        self._ended = False
        self._error: Exception | None = None
        self._closed = False

    def is_clear(self) -> bool:
        """Whether a frame may bypass the pipe now."""
        is_reader_idle = self._changed is not None and not self._changed.done()
        return is_reader_idle and self._shaper.is_clear and not (self._blocked_writers or self._closed)

    def _wake_reader(self) -> None:
        if self._changed is not None and not self._changed.done():
            self._changed.set_result(None)

    def change(self, effects: LinkEffects) -> None:
        self._shaper.change(self._monotonic(), effects)
        self._wake_reader()

    def reset(self) -> None:
        self.fail(LinkBroken("reset by a fault rule"))

    def fail(self, error: Exception) -> None:
        """Raise `error` in the reader."""
        self._error = self._error or error
        self._wake_reader()

    async def put(self, frame: Frame, size: int) -> None:
        """Add a frame, waiting while the pipe is full. Raises LinkBroken if the reader has closed the pipe."""
        self._blocked_writers += 1
        try:
            await self._has_capacity.wait()
        finally:
            self._blocked_writers -= 1
        if self._closed:
            raise LinkBroken("the stream has ended")
        self._shaper.push(frame, size, self._monotonic(), self._sample)
        if self._shaper.queued_bytes > PIPE_BYTES_MAX:
            self._has_capacity.clear()
        self._wake_reader()

    def end(self) -> None:
        """End the stream. The reader sees the end after the last frame, and not while the link is cut."""
        self._ended = True
        self._wake_reader()

    def close(self) -> None:
        """Note that the reader has stopped, and release any writer that is waiting for capacity."""
        self._closed = True
        self._has_capacity.set()

    async def get(self) -> Frame | None:
        """Return the next frame as soon as it may pass, or None at the end of the stream. Raises LinkBroken."""
        shaper = self._shaper
        while True:
            now = self._monotonic()
            if self._error is not None:
                raise self._error
            if shaper.breaks_at <= now:
                raise LinkBroken("keepalive timed out because of a fault rule")
            frame = shaper.pop(now)
            if frame is not None:
                if shaper.queued_bytes <= PIPE_BYTES_MAX:
                    self._has_capacity.set()
                return frame
            if self._ended and not len(shaper) and not shaper.is_cut:
                return None
            await self._until_changed(shaper.next_at() - now)

    async def _until_changed(self, at_most_s: float) -> None:
        self._changed = asyncio.get_running_loop().create_future()
        try:
            async with asyncio.timeout(None if at_most_s == math.inf else at_most_s):
                await self._changed
        except TimeoutError:
            return


async def feed(frames: AsyncIterator[Any], pipe: ShapedPipe[Any]) -> None:
    """Copy all frames into the pipe, and then end it, even if reading them fails."""
    try:
        async for frame in frames:
            await pipe.put(frame, frame.ByteSize())
    finally:
        pipe.end()


class Bypass:
    """Sends frames directly on a stream while the pipe in front of it is clear."""

    def __init__(self, stream: direct.Sender, pipe: ShapedPipe[Any]) -> None:
        self._stream = stream
        self._pipe = pipe

    @property
    def can_send(self) -> bool:
        return self._pipe.is_clear() and self._stream.can_send

    def send(self, message: bytes) -> None:
        self._stream.send(message)


def bypass_of(end: object, pipe: ShapedPipe[Any]) -> Bypass | None:
    stream = direct.stream_of(end)
    return None if stream is None else Bypass(stream, pipe)


class ShapedCall(direct.WrappedEnd):
    """Wraps the dialing side of a gRPC call, so that the frames it writes pass through a shaped pipe."""

    def __init__(self, call: Any, pipe: ShapedPipe[Any], closed: Callable[[], None]) -> None:
        self._call = call
        self._pipe = pipe
        self._closed = closed
        self._broken: LinkBroken | None = None
        self._pump = asyncio.ensure_future(self._send())

    def sender(self) -> direct.Sender | None:
        return bypass_of(self._call, self._pipe)

    async def _send(self) -> None:
        try:
            while (frame := await self._pipe.get()) is not None:
                await self._call.write(frame)
        except LinkBroken as error:
            self._broken = error
            self._call.cancel()
        except Exception:
            # The reader gets the same failure, with its reason.
            self._call.cancel()
        finally:
            self._pipe.close()

    async def write(self, frame: Any) -> None:
        await self._pipe.put(frame, frame.ByteSize())

    async def read(self) -> Any:
        """Return the peer's next message. Raises LinkBroken if a fault rule broke the stream."""
        try:
            return await self._call.read()
        except asyncio.CancelledError:
            current = asyncio.current_task()
            # Cancelling the call raises CancelledError in its reader, which would end the link's task.
            if self._broken is not None and current is not None and not current.cancelling():
                raise self._broken from None
            raise

    def cancel(self) -> None:
        self._pump.cancel()
        self._call.cancel()
        self._closed()


class TwoWayShapedCall(ShapedCall):
    """A ShapedCall whose responses pass through a shaped pipe too."""

    def __init__(
        self, call: Any, outgoing: ShapedPipe[Any], incoming: ShapedPipe[Any], closed: Callable[[], None]
    ) -> None:
        super().__init__(call, outgoing, closed)
        self.code = call.code
        self._incoming = incoming
        self._reader = asyncio.ensure_future(self._receive())

    async def _receive(self) -> None:
        # However the call ends, the caller sees the end of the stream.
        with suppress(Exception):
            while (frame := await self._call.read()) is not grpc.aio.EOF:
                await self._incoming.put(frame, frame.ByteSize())
        self._incoming.end()

    async def read(self) -> Any:
        frame = await self._incoming.get()
        return grpc.aio.EOF if frame is None else frame

    def cancel(self) -> None:
        self._reader.cancel()
        self._incoming.reset()
        super().cancel()
