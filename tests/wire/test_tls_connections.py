"""TLS connections: how a client verifies a server's certificate, and the limits on handshakes."""

import asyncio
import select
import socket
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, closing, suppress
from functools import wraps
from pathlib import Path
from typing import Any

import pytest
import uvloop
from certificate_files import issue, new_directory

from router.regions.calls import RegionUnreachable
from router.regions.transport import PipeTransport
from router.rpc.region_streams import RegionStreams
from runtime.tasks import TaskOwner
from runtime.wsgi import CERTIFICATE_S_LEFT, HANDSHAKES_MAX, ROLE, ThreadedServer, requiring_role
from wire import data_pb2 as pb
from wire import services
from wire.channels import BlockingChannel, node_reply
from wire.http2.server import PipeServer
from wire.regions_pb2 import RegionAnswer, RegionHello, RegionRequest
from wire.tls import CertificateProblem, Certificates, ServerTls
from wire.tls_listener import HandshakeLimits

pytestmark = pytest.mark.integration

HOST = "127.0.0.1"
TIMEOUT_S = 30
REFUSAL = b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n"


def on_loop(test: Callable[..., Any]) -> Callable[..., None]:
    return wraps(test)(lambda **fixtures: uvloop.run(asyncio.wait_for(test(**fixtures), TIMEOUT_S)))


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return new_directory(tmp_path_factory.mktemp("certificates"))


def tls_of(certificates: Certificates, **options: Any) -> ServerTls:
    """Server TLS that skips the startup checks, so that it can present a wrong certificate."""
    files = certificates.cert_file, certificates.key_file, certificates.ca_file
    return ServerTls(*files, alpn="h2", client_certificate="required", **options)


@asynccontextmanager
async def serving(tls: ServerTls | None, **options: Any) -> AsyncIterator[int]:
    async def status(_request: Any, _context: Any) -> pb.NodeStatus:
        return pb.NodeStatus(node_id="n1", cluster_id="c")

    server = PipeServer(tls=tls, **options)
    server.add_generic_rpc_handlers(services.unary_handlers({services.ADMIN_STATUS: (bytes, status)}))
    port = server.add_insecure_port(f"{HOST}:0")
    await server.start()
    try:
        yield port
    finally:
        await server.stop(0)


async def failure_of(port: int, certificates: Certificates) -> str:
    """The error that `trizone status` would report for the node at this port, or an empty string."""

    def request_status() -> str:
        with closing(BlockingChannel(f"{HOST}:{port}", certificates)) as channel:
            call = channel.start(services.ADMIN_STATUS, pb.StatusRequest(), pb.NodeStatus, TIMEOUT_S)
            reply = node_reply(call, "n1", "c")
        return reply if isinstance(reply, str) else ""

    return await asyncio.to_thread(request_status)


async def until_closed(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bytes:
    with closing(writer), suppress(ConnectionResetError):
        return await reader.read()
    return b""


@on_loop
async def test_client_reports_the_reason_for_a_tls_failure(directory: Path, tmp_path: Path) -> None:
    operator, foreign = Certificates(directory, "operator"), new_directory(tmp_path / "foreign")
    servers = {
        "": issue(directory, tmp_path / "any", "node", hosts=("*",)),
        "its certificate has the role router; expected node": Certificates(directory, "router"),
        "its certificate is not valid for '127.0.0.1'": issue(directory, tmp_path / "name", "node", hosts=("n1",)),
        "its certificate is signed by an authority that is not in the trust bundle": Certificates(foreign, "node"),
        f"it closed the connection after the handshake, and may not trust {operator.cert_file}": issue(
            directory, tmp_path / "distrusting", "node", trusts=foreign
        ),
        "it does not use TLS": None,
    }
    for reason, certificates in servers.items():
        async with serving(certificates and tls_of(certificates)) as port:
            assert await failure_of(port, operator) == (reason and f"TLS error: {reason}")


@on_loop
async def test_peer_in_a_trusted_region_is_accepted_only_with_a_router_certificate(tmp_path: Path) -> None:
    async def serve(_request: RegionRequest) -> RegionAnswer:
        return RegionAnswer(passed="served")

    east, west = new_directory(tmp_path / "east"), new_directory(tmp_path / "west")
    bundle = (east / "ca.pem").read_text() + (west / "ca.pem").read_text()
    for region in (east, west):
        (region / "ca.pem").write_text(bundle)
    hello, tasks = RegionHello(token="shared"), TaskOwner(lambda error: pytest.fail(repr(error)))
    transport = PipeTransport(hello, tasks, Certificates(east, "router"))
    async with AsyncExitStack() as stack:
        addresses = {}
        for role in ("router", "node"):
            server = PipeServer(tls=Certificates(west, role).server("h2", "optional"))
            RegionStreams(hello, serve).add_to(server)
            addresses[role] = f"{HOST}:{server.add_insecure_port(f'{HOST}:0')}"
            await server.start()
            stack.push_async_callback(server.stop, 0)
        stack.push_async_callback(tasks.close)
        assert (await transport(addresses["router"], RegionRequest())).passed == "served"
        with pytest.raises(RegionUnreachable, match="its certificate has the role node; expected router"):
            await transport(addresses["node"], RegionRequest())


@on_loop
@pytest.mark.slow
async def test_connections_end_when_a_certificate_expires(directory: Path, tmp_path: Path) -> None:
    node, operator = (issue(directory, tmp_path, role, expires_in_s=3) for role in ("node", "operator"))
    context, ended = operator.client_context("h2"), asyncio.Event()

    class Watched(asyncio.Protocol):
        def connection_lost(self, _error: Exception | None) -> None:
            ended.set()

    with closing(await tls_of(node).listen(Watched, HOST, 0)) as listener:
        port = listener.sockets[0].getsockname()[1]
        await until_closed(*await asyncio.open_connection(HOST, port, ssl=context))
        await ended.wait()
        with pytest.raises(CertificateProblem, match="expired on"):
            operator.client_context("h2")
        assert await failure_of(port, Certificates(directory, "operator")) == "TLS error: its certificate has expired"


@on_loop
async def test_silent_peer_is_disconnected_after_the_handshake_timeout(directory: Path) -> None:
    async with serving(tls_of(Certificates(directory, "node"), limits=HandshakeLimits(duration_s_max=0.05))) as port:
        assert await until_closed(*await asyncio.open_connection(HOST, port)) == b""


@on_loop
async def test_silent_peers_are_evicted_at_the_limit_on_concurrent_handshakes(directory: Path) -> None:
    limits = HandshakeLimits(count_max=2, duration_s_max=10 * TIMEOUT_S, evict_after_s=0.05)
    async with serving(tls_of(Certificates(directory, "node"), limits=limits)) as port:
        silent = [await asyncio.open_connection(HOST, port) for _ in range(4)]
        assert await failure_of(port, Certificates(directory, "operator")) == ""
        # Only the limit on concurrent handshakes can have closed these.
        for reader, writer in silent[:3]:
            await until_closed(reader, writer)
        assert not silent[3][0].at_eof()
    await until_closed(*silent[3])


@on_loop
async def test_burst_of_handshakes_above_the_limit_is_queued_and_not_refused(directory: Path) -> None:
    context = Certificates(directory, "operator").client_context("h2")
    limits = HandshakeLimits(count_max=2, evict_after_s=TIMEOUT_S)
    async with serving(tls_of(Certificates(directory, "node"), limits=limits)) as port:
        for reader, writer in await asyncio.gather(
            *(asyncio.open_connection(HOST, port, ssl=context) for _ in range(20))
        ):
            with closing(writer):
                assert await reader.read(1)


@on_loop
async def test_refused_http1_client_counts_toward_the_connection_limit_until_it_disconnects(directory: Path) -> None:
    operator = Certificates(directory, "operator")
    async with serving(tls_of(Certificates(directory, "node")), http1_refusal=REFUSAL, connections_max=1) as port:
        reader, writer = await asyncio.open_connection(HOST, port, ssl=operator.client_context("http/1.1"))
        writer.write(b"GET / HTTP/1.1\r\n\r\n")
        assert await reader.readexactly(len(REFUSAL)) == REFUSAL
        assert await failure_of(port, operator) != ""
        writer.close()
        await writer.wait_closed()
        assert await failure_of(port, operator) == ""


def threaded_server(stack: ExitStack, directory: Path, handshake_s_max: float) -> int:
    def application(environ: dict[str, Any], start_response: Callable[..., Any]) -> list[bytes]:
        assert environ[CERTIFICATE_S_LEFT] > 0
        start_response("200 OK", [])
        return [f"{environ['wsgi.url_scheme']} {environ[ROLE]}".encode()]

    tls = Certificates(directory, "node").server("http/1.1", "optional")
    server = ThreadedServer(HOST, 0, requiring_role(application), tls=tls, handshake_s_max=handshake_s_max)
    server.socket.listen(2 * HANDSHAKES_MAX)
    server.start()
    stack.callback(server.stop)
    return server.server_port


def get(port: int, context: ssl.SSLContext) -> bytes:
    with context.wrap_socket(socket.create_connection((HOST, port), TIMEOUT_S), server_hostname=HOST) as connection:
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        return b"".join(iter(lambda: connection.recv(4096), b""))


def test_server_limits_stalled_tls_handshakes_and_keeps_serving_other_clients(directory: Path) -> None:
    with ExitStack() as stack:
        port = threaded_server(stack, directory, handshake_s_max=10 * TIMEOUT_S)
        silent = [stack.enter_context(socket.create_connection((HOST, port)))]
        assert get(port, Certificates(directory, "monitor").client_context("http/1.1")).endswith(b"https monitor")
        assert get(port, ssl.create_default_context(cafile=directory / "ca.pem")).startswith(b"HTTP/1.0 403")
        silent += [stack.enter_context(socket.create_connection((HOST, port))) for _ in range(HANDSHAKES_MAX)]
        closed, _, _ = select.select(silent, [], [], TIMEOUT_S)
        assert len(closed) == 1
        assert get(port, Certificates(directory, "monitor").client_context("http/1.1")).endswith(b"https monitor")


def test_the_threaded_server_disconnects_a_silent_peer(directory: Path) -> None:
    with ExitStack() as stack:
        silent = socket.create_connection((HOST, threaded_server(stack, directory, handshake_s_max=0.05)), TIMEOUT_S)
        assert stack.enter_context(silent).recv(1) == b""
