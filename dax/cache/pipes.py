"""Links between cache nodes as gRPC streams. The messages of one turn of the event loop share a frame."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import grpc.aio
from google.protobuf.message import DecodeError

from wire.dax_pb2 import DaxFrame, DaxMessage
from wire.http2.client import PipeChannel
from wire.http2.inbox import Inbox
from wire.services import DAX_PIPE
from wire.tls import Certificates
from wire.tls_roles import ROUTER

CONNECT_S_MAX: Final = 2.0
# A frame is sent as soon as it has this size.
_FRAME_BYTES: Final = 256 * 1024


class PipeLink:
    """A Link over an open gRPC stream."""

    def __init__(self, inbox: Inbox | None) -> None:
        self._inbox = inbox
        self._unsent: list[DaxMessage] = []
        self._is_closed = False

    @property
    def is_congested(self) -> bool:
        return self._inbox is None or self._inbox.stream.is_blocked

    def send(self, message: DaxMessage) -> None:
        if not self._is_closed:
            if not self._unsent:
                asyncio.get_running_loop().call_soon(self._flush)
            self._unsent.append(message)

    def close(self) -> None:
        self._flush()
        self._is_closed = True
        if self._inbox is not None:
            self._inbox.end()

    async def run(self, take: Callable[[DaxMessage], None]) -> None:
        def take_frame(frame: DaxFrame) -> None:
            for message in frame.messages:
                if not self._is_closed:
                    take(message)

        if self._inbox is not None and not self._is_closed:
            self._flush()
            with suppress(DecodeError):
                await self._inbox.for_each(take_frame)

    def _flush(self) -> None:
        if self._inbox is None or self._is_closed or self._inbox.stream.is_over:
            return
        # Protobuf merges concatenated messages.
        parts, size_bytes = [], 0
        for message in self._unsent:
            parts.append(DaxFrame(messages=(message,)).SerializeToString())
            size_bytes += len(parts[-1])
            if size_bytes >= _FRAME_BYTES:
                self._inbox.stream.send(b"".join(parts))
                parts, size_bytes = [], 0
        if parts:
            self._inbox.stream.send(b"".join(parts))
        self._unsent.clear()


class DialedLink(PipeLink):
    """A replica's end, which connects when it is run."""

    def __init__(self, address: str, certificates: Certificates | None) -> None:
        super().__init__(None)
        self._channel = PipeChannel(address, certificates=certificates, server_role=ROUTER)

    async def run(self, take: Callable[[DaxMessage], None]) -> None:
        async with self._channel as channel:
            call = channel.stream_stream(
                DAX_PIPE, request_serializer=DaxFrame.SerializeToString, response_deserializer=DaxFrame.FromString
            )()
            with suppress(grpc.aio.AioRpcError, TimeoutError):
                async with asyncio.timeout(CONNECT_S_MAX):
                    await call.write(DaxFrame())
                self._inbox = call.inbox
            await super().run(take)
