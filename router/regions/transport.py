"""The client side of the streams to other routers. Each address has one stream, opened by the first call.

No request is written until the router has accepted the hello, so a hung router leaves few calls in doubt. Calls to a
router that is known to be down fail immediately, while a background task reconnects.
"""

import asyncio
import itertools
from typing import Final

import grpc
import grpc.aio
from google.protobuf.message import DecodeError

from router.regions.calls import RegionUnreachable
from runtime.logs import get_logger
from runtime.tasks import TaskOwner
from wire import regions_pb2 as pb
from wire import services
from wire.http2.client import PipeCall, PipeChannel
from wire.tls import Certificates
from wire.tls_roles import ROUTER

log = get_logger()

HELLO_S_MAX: Final = 3.0
REDIAL_PAUSE_S: Final = 0.25


class PipeTransport:
    """Implements RegionTransport over gRPC. The streams are closed when `tasks` stops."""

    def __init__(self, hello: pb.RegionHello, tasks: TaskOwner, certificates: Certificates | None = None) -> None:
        self._certificates = certificates
        self._hello = hello
        self._tasks = tasks
        # Bounded, because addresses come only from the settings.
        self._connections: dict[str, _Connection] = {}

    async def __call__(self, address: str, request: pb.RegionRequest, /) -> pb.RegionAnswer:
        """Send `request` to the router at `address` and return its response. Sets `request.id`."""
        connection = self._connections.get(address)
        if connection is None:
            connection = self._connections[address] = _Connection(address, self._hello, self._certificates)
            self._tasks.start(f"region:{address}", connection.run())
        return await connection.call(request)


class _Connection:
    """Multiplexes the calls to one router over a stream, and reconnects when the stream ends."""

    def __init__(self, address: str, hello: pb.RegionHello, certificates: Certificates | None) -> None:
        self._certificates = certificates
        self._address = address
        self._hello = hello
        self._ids = itertools.count(1)
        self._awaited: dict[int, asyncio.Future[pb.RegionAnswer]] = {}
        self._unsent: dict[int, pb.RegionRequest] = {}
        self._has_unsent = asyncio.Event()
        # The reason why the router is unreachable. Empty while connected, and during the first connection attempt.
        self._problem = ""

    async def call(self, request: pb.RegionRequest) -> pb.RegionAnswer:
        if self._problem:
            raise RegionUnreachable(self._problem)
        number = request.id = next(self._ids)
        self._awaited[number] = asyncio.get_running_loop().create_future()
        self._unsent[number] = request
        self._has_unsent.set()
        try:
            return await self._awaited[number]
        finally:
            del self._awaited[number]
            self._unsent.pop(number, None)

    async def run(self) -> None:
        while True:
            async with PipeChannel(self._address, certificates=self._certificates, server_role=ROUTER) as channel:
                self._fail_calls(await self._run_stream(services.region_pipe(channel)))
            await asyncio.sleep(REDIAL_PAUSE_S)

    async def _run_stream(self, pipe: PipeCall) -> str:
        """Run one stream until it ends, and return the reason. Keepalive pings end the stream to a hung router."""
        try:
            async with asyncio.timeout(HELLO_S_MAX):
                await pipe.write(pb.RegionRequest(hello=self._hello))
                accepted = await pipe.read()
            if accepted is not grpc.aio.EOF:
                log.info("region_router_connected", address=self._address)
                self._problem = ""
                await self._exchange(pipe)
        except TimeoutError:
            return "the router is not responding"
        except DecodeError:
            return "the router's response cannot be decoded"
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.UNIMPLEMENTED:
                return "this is not the grpc_port of a router that supports global tables"
            return error.details() or error.code().name
        return "the router has stopped"

    async def _exchange(self, pipe: PipeCall) -> None:
        writer = asyncio.create_task(self._write(pipe), name=f"requests:{self._address}")
        try:
            while (response := await pipe.read()) is not grpc.aio.EOF:
                awaited = self._awaited.get(response.id)
                if awaited is not None and not awaited.done():
                    awaited.set_result(response)
        finally:
            writer.cancel()
            # The writer's exception can be ignored, because whatever caused it has also ended the reading.
            await asyncio.gather(writer, return_exceptions=True)

    async def _write(self, pipe: PipeCall) -> None:
        while True:
            await self._has_unsent.wait()
            self._has_unsent.clear()
            while self._unsent:
                await pipe.write(self._unsent.pop(next(iter(self._unsent))))

    def _fail_calls(self, problem: str) -> None:
        if problem != self._problem:
            log.warning("region_router_away", address=self._address, reason=problem)
        self._problem = problem
        for number, awaited in self._awaited.items():
            if not awaited.done():
                awaited.set_exception(RegionUnreachable(problem, may_have_happened=number not in self._unsent))
        self._unsent.clear()
