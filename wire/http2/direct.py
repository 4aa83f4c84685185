"""Passes frames from the socket directly to their handler: waking a coroutine costs as much as handling a frame.

Both ends of the long-lived streams use this module. Invariant: other kinds of streams (grpcio, shaped or simulated) go
through a coroutine instead, but deliver the same frames in the same order.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from typing import Any

from wire.http2.client import PipeCall
from wire.http2.inbox import Inbox
from wire.http2.stream import Stream


def inbox_of(end: object) -> Inbox | None:
    """Return the inbox of a client's call or a handler's request iterator, or None for another kind of stream."""
    if isinstance(end, PipeCall):
        return end.inbox
    return end if isinstance(end, Inbox) else None


def stream_of(end: object) -> Stream | None:
    """Return the HTTP/2 stream behind a call or request iterator, or None. Send on it only while `can_send` holds."""
    inbox = inbox_of(end)
    return None if inbox is None else inbox.stream


async def for_each(frames: AsyncIterator[Any], handle: Callable[[Any], None]) -> None:
    """Call `handle` for each frame until the stream ends. Exceptions from `handle` propagate."""
    if isinstance(frames, Inbox):
        await frames.for_each(handle)
        return
    async for frame in frames:
        handle(frame)
