"""Presents the incoming messages of a call as an asynchronous iterator, as grpc.aio does for its handlers."""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any

from wire.http2.frames import PREFIX_BYTES
from wire.http2.stream import Stream


class Inbox:
    """The queue of messages that have arrived on a stream and have not been read yet."""

    __slots__ = ("_decode", "_error", "_is_over", "_messages", "_waiter", "stream")

    def __init__(self, stream: Stream, decode: Callable[[bytes], Any]) -> None:
        self.stream = stream
        self._decode = decode
        self._messages: deque[bytes] = deque()
        self._is_over = False
        self._error: Exception | None = None
        self._waiter: asyncio.Future[None] | None = None
        stream.arrived = self._arrived
        stream.half_closed = self.end

    def _arrived(self, message: bytes) -> None:
        self._messages.append(message)
        self.stream.unread_bytes += PREFIX_BYTES + len(message)
        self._wake()

    def end(self) -> None:
        """Mark the end of the messages. Those already queued can still be read."""
        self._is_over = True
        self._wake()

    def fail(self, error: Exception) -> None:
        """Mark the end of the messages, and raise `error` in the reader after the queued ones."""
        self._error = error
        self.end()

    def _wake(self) -> None:
        waiter, self._waiter = self._waiter, None
        if waiter is not None and not waiter.done():
            waiter.set_result(None)

    def __aiter__(self) -> Inbox:
        return self

    async def __anext__(self) -> Any:
        while not self._messages:
            if self._is_over:
                raise self._error or StopAsyncIteration
            self._waiter = asyncio.get_running_loop().create_future()
            await self._waiter
        message = self._messages.popleft()
        self.stream.mark_read(PREFIX_BYTES + len(message))
        return self._decode(message)

    def bypass_reader(
        self, is_allowed: Callable[[], bool], handle: Callable[[Any], None], fail: Callable[[Exception], None]
    ) -> None:
        """Pass a message to `handle` instead of queueing it, if the reader is waiting for one and `is_allowed`.

        The exceptions of `handle` are passed to `fail`.
        """

        def arrived(message: bytes) -> None:
            if self._waiter is None or not is_allowed():
                self._arrived(message)
                return
            try:
                handle(self._decode(message))
            except Exception as error:
                fail(error)

        self.stream.arrived = arrived

    async def for_each(self, handle: Callable[[Any], None]) -> None:
        """Call `handle` for each message as soon as it arrives, until the stream ends. Its exceptions propagate."""
        while self._messages:
            handle(await anext(self))
        if not self._is_over:
            await self._handle_on_arrival(handle)
        if self._error is not None:
            raise self._error

    async def _handle_on_arrival(self, handle: Callable[[Any], None]) -> None:
        over = self._waiter = asyncio.get_running_loop().create_future()
        decode = self._decode

        def arrived(message: bytes) -> None:
            # After a cancellation or failure, ignore the messages that arrive before the waiting task runs.
            if not over.done():
                try:
                    handle(decode(message))
                except Exception as error:
                    over.set_exception(error)

        self.stream.arrived = arrived
        await over


async def until_writable(stream: Stream, is_over: Callable[[], bool]) -> None:
    """Wait until the stream is no longer blocked or the call has ended."""
    while stream.is_blocked and not is_over():
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        def wake(one: asyncio.Future[None] = waiter) -> None:
            if not one.done():
                one.set_result(None)

        stream.writable = wake
        await waiter
