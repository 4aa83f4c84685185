"""Serves relayed streams: passes them on to their target, or hands them to a method if this node is the target.

Invariants: a stream is relayed at most once, and its frames stay in order. A relay holds only what flow control
admits. When either half of a stream ends, so does the other, which the two ends treat like any broken stream.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import aclosing, suppress
from typing import Any, Final

from wire import services
from wire.data_pb2 import RelayFrame
from wire.detours import BROKEN, Detours

# Further streams are refused, and their senders try another node.
RELAYED_STREAMS_MAX: Final = 256

# By method path, the decoder of its requests and its handler.
Methods = Mapping[str, tuple[Callable[[bytes], Any], services.StreamHandler]]


class RelayService:
    def __init__(self, node_id: str, cluster_id: str, detours: Detours) -> None:
        self._node_id = node_id
        self._cluster_id = cluster_id
        self._detours = detours
        self._relayed = 0

    def handler(self, methods: Methods) -> services.StreamHandler:
        """Return a handler whose callers can reach these methods, and no others."""

        async def serve(frames: AsyncIterator[RelayFrame], context: Any) -> AsyncIterator[RelayFrame]:
            first = await anext(aiter(frames), None)
            if first is None or first.hello.cluster_id != self._cluster_id or first.hello.method not in ("", *methods):
                return
            responses: Any
            if first.hello.target != self._node_id:
                responses = self._pass_on(first, frames)
            elif first.hello.method:
                decode, handler = methods[first.hello.method]
                responses = handler(_Requests(first, frames, decode), context)
            else:
                yield RelayFrame()
                return
            async with aclosing(responses):
                async for response in responses:
                    is_wrapped = isinstance(response, RelayFrame)
                    yield response if is_wrapped else RelayFrame(body=response.SerializeToString())

        return serve

    async def _pass_on(self, first: RelayFrame, frames: AsyncIterator[RelayFrame]) -> AsyncIterator[RelayFrame]:
        if first.hello.is_relayed or self._relayed >= RELAYED_STREAMS_MAX:
            return
        first.hello.sender, first.hello.is_relayed = self._node_id, True
        with suppress(*BROKEN):
            call = self._detours.dial(first.hello.target)
            writer = asyncio.ensure_future(_copy(first, frames, call))
            self._relayed += 1
            try:
                while isinstance(frame := await call.read(), RelayFrame):
                    yield frame
            finally:
                self._relayed -= 1
                writer.cancel()
                call.cancel()


async def _copy(first: RelayFrame, frames: AsyncIterator[RelayFrame], call: Any) -> None:
    with suppress(*BROKEN):
        await call.write(first)
        async for frame in frames:
            await call.write(frame)
    call.cancel()


class _Requests:
    """The requests in the frames of a relayed stream."""

    def __init__(self, first: RelayFrame, frames: AsyncIterator[RelayFrame], decode: Callable[[bytes], Any]) -> None:
        self._first: RelayFrame | None = first
        self._frames = frames
        self._decode = decode

    def __aiter__(self) -> _Requests:
        return self

    async def __anext__(self) -> Any:
        first, self._first = self._first, None
        return self._decode((await anext(self._frames) if first is None else first).body)
