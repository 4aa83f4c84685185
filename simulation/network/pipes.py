"""Simulated grpc.aio channels, which carry the streams from routers to nodes and the calls between nodes.

The real links and handlers run on these channels. The only guarantee is that each stream is FIFO (invariant 3 of
docs/development/architecture.md). When a stream breaks, its two ends notice at different times, and only a prefix of
the messages in flight arrives. A network cut blocks one direction, and is noticed only if it outlasts the keepalive.
Every message is serialized.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from typing import Any, cast

import grpc
import grpc.aio

from simulation.base.incarnation import Incarnation
from simulation.base.world import World
from simulation.network.cuts import Cuts
from simulation.network.peers import NOTICED_AT_ONCE_S, NOTICED_LATE_S, Network
from wire import services
from wire.http2.client import rpc_error

Decode = Callable[[bytes], Any]
StreamHandler = Callable[[AsyncIterator[Any], Any], AsyncIterator[Any]]
CallHandler = Callable[[Any, Any], Awaitable[Any]]
_LONG_LATENCY_PROBABILITY = 0.02
_LONG_LATENCY_S = 0.05
_ORDERING_GAP_S = 1e-7


@dataclass(frozen=True, slots=True)
class Server:
    """The handlers that a process serves at its address, keyed by method path."""

    incarnation: Incarnation
    streams: dict[str, tuple[Decode, StreamHandler]]
    calls: dict[str, tuple[Decode, CallHandler]]


class _Inbox:
    def __init__(self, incarnation: Incarnation) -> None:
        self.incarnation = incarnation
        self.is_ended = False
        self._arrived: deque[bytes] = deque()
        self._reader: asyncio.Future[None] | None = None

    def arrive(self, data: bytes) -> None:
        """Queue a message, unless this end has already noticed that the stream ended."""
        if not self.is_ended:
            self._arrived.append(data)
            self._wake()

    def end(self) -> None:
        self.is_ended = True
        self._wake()

    def cancel(self) -> None:
        """Discard the unread messages and cancel a waiting reader, as grpc.aio does when a call is cancelled."""
        self.is_ended = True
        self._arrived.clear()
        if self._reader is not None:
            self._reader.cancel()

    def _wake(self) -> None:
        if self._reader is not None and not self._reader.done():
            self._reader.set_result(None)

    async def next(self) -> bytes | None:
        """Return the next message, or None once the stream has ended."""
        while not self._arrived:
            if self.is_ended:
                return None
            self._reader = asyncio.get_running_loop().create_future()
            try:
                await self._reader
            finally:
                self._reader = None
        return self._arrived.popleft()


class _Flow:
    """One direction of a stream."""

    __slots__ = ("delivered", "inbox", "last_arrival", "lost_from", "sent", "source", "stalled")

    def __init__(self, source: Incarnation, inbox: _Inbox) -> None:
        self.source = source
        self.inbox = inbox
        self.sent = 0
        self.delivered = 0
        # Set when the stream breaks: messages with this number or a higher one are lost.
        self.lost_from = -1
        self.last_arrival = 0.0
        self.stalled: list[bytes] = []

    @property
    def pair(self) -> tuple[str, str]:
        return self.source.name, self.inbox.incarnation.name


class _Connection:
    """A bidirectional stream between a client and a server."""

    def __init__(self, pipes: Pipes, client: Incarnation, server: Server) -> None:
        self.client = client
        self.server = server.incarnation
        self.outbound = _Flow(client, _Inbox(server.incarnation))
        self.inbound = _Flow(server.incarnation, _Inbox(client))
        self.is_broken = False
        self.handler: asyncio.Task[None] | None = None
        self.pipes = pipes

    async def serve(self, decode: Decode, handler: StreamHandler) -> None:
        """Run the server's handler and then close the stream. Must run on the server's loop."""
        async for message in handler(_Requests(self.outbound.inbox, decode), None):
            self.pipes.send(self, self.inbound, message.SerializeToString())
        self.pipes.break_stream(self, 0.0, 0.0, in_order=True)

    def ended_at_client(self) -> None:
        self.inbound.inbox.end()

    def ended_at_server(self) -> None:
        self.outbound.inbox.end()
        if self.handler is not None and not self.handler.done():
            self.handler.cancel()


class _Context:
    """The subset of grpc.aio.ServicerContext that unary handlers use."""

    async def abort(self, code: grpc.StatusCode, details: str) -> None:
        raise rpc_error(code, details)


class _Requests:
    def __init__(self, inbox: _Inbox, decode: Decode) -> None:
        self._inbox = inbox
        self._decode = decode

    def __aiter__(self) -> _Requests:
        return self

    async def __anext__(self) -> Any:
        data = await self._inbox.next()
        if data is None:
            raise StopAsyncIteration
        return self._decode(data)


class _Call:
    """The client's end of a stream: the subset of grpc.aio.StreamStreamCall that links use."""

    def __init__(self, connection: _Connection | None, encode: Callable[[Any], bytes], decode: Decode) -> None:
        self._connection = connection
        self._encode = encode
        self._decode = decode

    async def write(self, message: Any) -> None:
        """Send one message. Raises AioRpcError if the client has noticed that the stream ended."""
        connection = self._connection
        if connection is None or connection.inbound.inbox.is_ended:
            raise rpc_error(grpc.StatusCode.UNAVAILABLE, "connection reset")
        connection.pipes.send(connection, connection.outbound, self._encode(message))

    async def read(self) -> Any:
        """Return the next message, or EOF if the server ended the stream. Raises AioRpcError if the stream broke."""
        connection = self._connection
        data = await connection.inbound.inbox.next() if connection is not None else None
        if data is not None:
            return self._decode(data)
        if connection is not None and connection.handler is not None and connection.handler.done():
            return grpc.aio.EOF
        raise rpc_error(grpc.StatusCode.UNAVAILABLE, "connection reset")

    async def code(self) -> grpc.StatusCode:
        return grpc.StatusCode.OK

    def cancel(self) -> None:
        if self._connection is not None:
            self._connection.inbound.inbox.cancel()
            self._connection.pipes.cancelled(self._connection)


class _Channel:
    """A channel to one address: the subset of grpc.aio.Channel that links and daemons use."""

    def __init__(self, pipes: Pipes, client: Incarnation, address: str) -> None:
        self._pipes = pipes
        self._client = client
        self._address = address

    async def __aenter__(self) -> _Channel:
        return self

    async def __aexit__(self, *_: object) -> None:
        return

    async def close(self) -> None:
        """Do nothing: the channel holds no resources."""

    def stream_stream(
        self, path: str, request_serializer: Callable[[Any], bytes], response_deserializer: Decode
    ) -> Callable[[], _Call]:
        return lambda: _Call(
            self._pipes.connect(self._client, self._address, path), request_serializer, response_deserializer
        )

    def unary_unary(
        self, path: str, request_serializer: Callable[[Any], bytes], response_deserializer: Decode
    ) -> Callable[..., Awaitable[Any]]:
        async def call(request: Any, timeout: float) -> Any:  # noqa: ASYNC109 - the name that grpc.aio gives it
            response: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
            self._pipes.call(self._client, self._address, path, request_serializer(request), response)
            try:
                async with asyncio.timeout(timeout):
                    return response_deserializer(await response)
            except TimeoutError as error:
                raise rpc_error(grpc.StatusCode.DEADLINE_EXCEEDED, "no answer") from error

        return call


class Pipes:
    def __init__(self, world: World, network: Network, latency_s: float) -> None:
        self._world = world
        self._network = network
        self._latency_s = latency_s
        self._randomness = world.random_stream("pipes")
        self._servers: dict[str, Server] = {}
        self._connections: dict[_Connection, None] = {}
        self._cuts = Cuts(world, self._release)
        network.on_healed = self._release

    # ------------------------------------------------------------------ processes
    def serve(self, address: str, server: Server) -> None:
        self._servers[address] = server

    def died(self, incarnation: Incarnation) -> None:
        """Unregister the servers of a dead process and break all its streams."""
        self._servers = {
            address: server for address, server in self._servers.items() if server.incarnation is not incarnation
        }
        for connection in list(self._connections):
            if connection.client is incarnation or connection.server is incarnation:
                self.break_stream(connection, self._notice_delay(), self._notice_delay())

    def open_channel(self, client: Incarnation) -> services.OpenChannel:
        """Return the function with which `client` opens a channel to an address."""
        return lambda address: cast(grpc.aio.Channel, _Channel(self, client, address))

    def _notice_delay(self) -> float:
        bounds = NOTICED_AT_ONCE_S if self._randomness.random() < 0.7 else NOTICED_LATE_S
        return self._randomness.uniform(*bounds)

    # ------------------------------------------------------------------ streams
    def is_cut(self, source: str, target: str) -> bool:
        return (source, target) in self._cuts or self._network.is_cut(source, target)

    def _latency(self, source: str, target: str) -> float:
        latency = self._randomness.uniform(0.2, 1.8) * self._latency_s
        if self._randomness.random() < _LONG_LATENCY_PROBABILITY:
            latency += self._randomness.uniform(0.0, _LONG_LATENCY_S)
        return latency + self._network.delay_message(source, target)

    def connect(self, client: Incarnation, address: str, path: str) -> _Connection | None:
        """Open a stream, or return None if no server is listening at the address."""
        server = self._servers.get(address)
        if server is None:
            return None
        connection = _Connection(self, client, server)
        self._connections[connection] = None
        decode, handler = server.streams[path]

        def accept() -> None:
            # Start the handler now rather than at the first message, because the server may restart in between.
            connection.handler = server.incarnation.loop.create_task(connection.serve(decode, handler))

        delay_s = self._latency(client.name, server.incarnation.name)
        connection.outbound.last_arrival = self._world.now + delay_s
        self._world.at(delay_s, lambda: server.incarnation.post(accept))
        return connection

    def send(self, connection: _Connection, flow: _Flow, data: bytes) -> None:
        """Send a message. It is lost if the stream is broken, even if the sender has not noticed yet."""
        if connection.is_broken:
            return
        number = flow.sent
        flow.sent += 1
        arrival = max(self._world.now + self._latency(*flow.pair), flow.last_arrival + _ORDERING_GAP_S)
        flow.last_arrival = arrival
        self._world.at(arrival - self._world.now, lambda: self._arrive(connection, flow, number, data))

    def _arrive(self, connection: _Connection, flow: _Flow, number: int, data: bytes) -> None:
        if connection.is_broken and number >= flow.lost_from:
            return
        # A message must not overtake one that is stalled.
        if flow.stalled or self.is_cut(*flow.pair):
            flow.stalled.append(data)
        else:
            self._deliver(flow, data)

    def _deliver(self, flow: _Flow, data: bytes) -> None:
        flow.delivered += 1
        flow.inbox.incarnation.post(lambda: flow.inbox.arrive(data))

    def cancelled(self, connection: _Connection) -> None:
        """Break a stream that the client cancelled. If the link is cut, the server notices only later."""
        is_cut = self.is_cut(*connection.outbound.pair)
        self.break_stream(connection, 0.0, self._notice_delay() if is_cut else self._latency(*connection.outbound.pair))

    def break_stream(
        self, connection: _Connection, client_delay_s: float, server_delay_s: float, *, in_order: bool = False
    ) -> None:
        """Break a stream. Each end notices after its own delay.

        A random prefix of the messages in flight still arrives, or all of them if `in_order` is set.
        """
        if connection.is_broken:
            return
        connection.is_broken = True
        del self._connections[connection]
        for flow in (connection.outbound, connection.inbound):
            in_flight = 0 if flow.stalled else flow.sent - flow.delivered
            flow.stalled.clear()
            flow.lost_from = flow.delivered + (in_flight if in_order else self._randomness.randint(0, in_flight))
        if in_order:
            client_delay_s = max(client_delay_s, connection.inbound.last_arrival - self._world.now + _ORDERING_GAP_S)
        # The server must not see the end before it has accepted the stream, or the handler would outlive the stream.
        server_delay_s = max(server_delay_s, connection.outbound.last_arrival - self._world.now + _ORDERING_GAP_S)
        self._world.at(client_delay_s, lambda: connection.client.post(connection.ended_at_client))
        self._world.at(server_delay_s, lambda: connection.server.post(connection.ended_at_server))

    # ------------------------------------------------------------------ unary calls
    def call(self, client: Incarnation, address: str, path: str, data: bytes, response: asyncio.Future[bytes]) -> None:
        """Make a unary call and resolve `response` with the reply. If either direction is cut, it is never resolved."""
        server = self._servers.get(address)

        def refuse() -> None:
            if not response.done():
                response.set_exception(rpc_error(grpc.StatusCode.UNAVAILABLE, "connection refused"))

        if server is None:
            self._world.at(self._latency_s, lambda: client.post(refuse))
            return
        names = client.name, server.incarnation.name

        def resolve(reply: bytes) -> None:
            if not response.done():
                response.set_result(reply)

        async def handle() -> None:
            decode, handler = server.calls[path]
            try:
                reply = (await handler(decode(data), _Context())).SerializeToString()
            except grpc.aio.AioRpcError:
                # The handler aborted the call. The caller treats that like a timeout, so no reply is sent.
                return
            if not self.is_cut(*reversed(names)):
                delay_s = self._latency(*reversed(names))
                self._world.at(delay_s, lambda: client.post(lambda: resolve(reply)))

        def begin() -> None:
            server.incarnation.loop.create_task(handle())

        def arrive() -> None:
            if not self.is_cut(*names):
                server.incarnation.post(begin)

        self._world.at(self._latency(*names), arrive)

    # ------------------------------------------------------------------ faults
    def reset(self, one: str, other: str) -> None:
        """Break the streams between two processes, as a TCP reset does."""
        for connection in self._between(one, other):
            self.break_stream(connection, self._notice_delay(), self._notice_delay())

    def cut(self, source: str, target: str, seconds: float) -> None:
        """Block traffic in one direction for `seconds`. Streams break if the cut outlasts their keepalive."""
        pair = (source, target)
        self._cuts.add(pair, seconds)
        self._world.at(self._randomness.uniform(*NOTICED_LATE_S), lambda: self._keepalive_missed(pair))

    def _keepalive_missed(self, pair: tuple[str, str]) -> None:
        if self.is_cut(*pair):
            for connection in self._between(*pair):
                self.break_stream(connection, self._notice_delay(), self._notice_delay())

    def _release(self, pair: tuple[str, str]) -> None:
        if self.is_cut(*pair):
            return
        for connection in self._between(*pair):
            for flow in (connection.outbound, connection.inbound):
                if flow.pair == pair:
                    stalled, flow.stalled = flow.stalled, []
                    for data in stalled:
                        self._deliver(flow, data)

    def _between(self, one: str, other: str) -> list[_Connection]:
        names = {one, other}
        return [found for found in self._connections if {found.client.name, found.server.name} == names]

    def heal_all(self) -> None:
        self._cuts.heal_all()
