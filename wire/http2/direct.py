"""Frames without a coroutine between the socket and who acts on them: that costs as much as the frame itself.

Used by both ends of the long-lived streams. Invariant: streams of any other kind (grpcio's, shaped, simulated) get the
same frames in the same order through their coroutines.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from typing import Any

from wire.http2.client import PipeCall
from wire.http2.inbox import Inbox
from wire.http2.stream import Stream


def inbox_of(end: object) -> Inbox | None:
    """That of a call, or of the frames that a handler was given; None for a stream of another kind."""
    if isinstance(end, PipeCall):
        return end.inbox
    return end if isinstance(end, Inbox) else None


def stream_of(end: object) -> Stream | None:
    """Where the same end may send serialized messages, while `can_send`."""
    inbox = inbox_of(end)
    return None if inbox is None else inbox.stream


async def for_each(frames: AsyncIterator[Any], handle: Callable[[Any], None]) -> None:
    """Hand every frame to `handle` until they end. Raises what it raises."""
    if isinstance(frames, Inbox):
        await frames.for_each(handle)
        return
    async for frame in frames:
        handle(frame)
