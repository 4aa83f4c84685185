"""Passes frames from the socket directly to their handler: waking a coroutine costs as much as handling a frame.

Both ends of the long-lived streams use this module. Invariant: other kinds of streams (grpcio or simulated) go
through a coroutine instead, but deliver the same frames in the same order.
"""

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable
from typing import Any, Protocol

from wire.http2.client import PipeCall
from wire.http2.inbox import Inbox


class Sender(Protocol):
    """Sends encoded frames without waiting. Send only while `can_send` holds."""

    @property
    def can_send(self) -> bool: ...

    def send(self, message: bytes) -> None: ...


class WrappedEnd(ABC):
    """A wrapper of a call or a request iterator, which decides when frames may take the direct path."""

    @abstractmethod
    def sender(self) -> Sender | None: ...


class WrappedFrames(WrappedEnd):
    @abstractmethod
    async def for_each(self, handle: Callable[[Any], None]) -> None: ...


def inbox_of(end: object) -> Inbox | None:
    """Return the inbox of a client's call or a handler's request iterator, or None for another kind of stream."""
    if isinstance(end, PipeCall):
        return end.inbox
    return end if isinstance(end, Inbox) else None


def stream_of(end: object) -> Sender | None:
    """Return the HTTP/2 stream behind a call or request iterator, or None."""
    if isinstance(end, WrappedEnd):
        return end.sender()
    inbox = inbox_of(end)
    return None if inbox is None else inbox.stream


async def for_each(frames: AsyncIterator[Any], handle: Callable[[Any], None]) -> None:
    """Call `handle` for each frame until the stream ends. Exceptions from `handle` propagate."""
    if isinstance(frames, Inbox | WrappedFrames):
        await frames.for_each(handle)
        return
    async for frame in frames:
        handle(frame)
