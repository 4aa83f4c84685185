"""A node's requests to the current leader, which may be the node itself."""

import asyncio
from collections.abc import Callable

from wire.dax_pb2 import DaxReply, DaxRequest


class Session:
    """Matches replies to requests on one link to one leader. Tickets are valid only within their session."""

    def __init__(self, send: Callable[[DaxRequest], None]) -> None:
        self._send = send
        self._last_id = 0
        self._awaited: dict[int, asyncio.Future[DaxReply]] = {}
        self._is_closed = False

    def post(self, request: DaxRequest) -> None:
        """Send a request whose reply does not matter."""
        self._last_id = request.id = self._last_id + 1
        if not self._is_closed:
            self._send(request)

    async def call(self, request: DaxRequest, timeout_s: float) -> DaxReply:
        """Set the request's id, send it, and return the reply. On a timeout, return an unconfirmed reply."""
        if self._is_closed:
            return DaxReply()
        awaited_id = self._last_id + 1
        reply: asyncio.Future[DaxReply] = asyncio.get_running_loop().create_future()
        self._awaited[awaited_id] = reply
        try:
            self.post(request)
            if reply.done():
                return reply.result()
            async with asyncio.timeout(timeout_s):
                return await reply
        except TimeoutError:
            return DaxReply()
        finally:
            del self._awaited[awaited_id]

    def take_reply(self, reply: DaxReply) -> None:
        awaited = self._awaited.get(reply.id)
        if awaited is not None and not awaited.done():
            awaited.set_result(reply)

    def close(self) -> None:
        self._is_closed = True
        for awaited_id in self._awaited:
            self.take_reply(DaxReply(id=awaited_id))
