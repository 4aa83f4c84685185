"""The SDK's choice of plaintext or TLS, its signatures, and its errors. The fake router only opens sessions."""

import asyncio
import random
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest
import trizone
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import ReadOnlyCredentials
from trizone import errors
from trizone.connection import SESSION
from trizone.credentials import signed_metadata
from trizone.dialer import Security
from trizone.routers import Routers

from local.security.certificates import ensure_certificates, ensure_link_authority, issue_link_client
from local.settings.config_file import SHIPPED_CONFIG, read_settings
from wire import api_pb2, services
from wire.http2.server import PipeContext, PipeServer
from wire.tls import ServerTls

pytestmark = pytest.mark.integration

KEY = trizone.Credentials("AKIDEXAMPLE", "the-secret-key", "the-session-token")
VARIABLES = {"AWS_ACCESS_KEY_ID": "FROMVARIABLES", "AWS_SECRET_ACCESS_KEY": "secret"}
# The SDK treats this address as another host, although it reaches the test's own server.
OTHER_HOST = "0.0.0.0"


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("certificates")
    ensure_certificates(read_settings(SHIPPED_CONFIG), directory)
    ensure_link_authority(directory, "office")
    issue_link_client(directory, "office", "laptop")
    return directory


def server_tls(files: Path, *, alpn: str = "h2", is_link: bool = False) -> ServerTls:
    pair = files / "router/tls.crt", files / "router/tls.key"
    mode: Any = "required" if is_link else "none"
    return ServerTls(*pair, files / "links/office/ca.pem", alpn=alpn, client_certificate=mode)


class Router:
    """Records the access key of each new session, and refuses the keys in `expired`."""

    def __init__(self) -> None:
        self.port = 0
        self.opened = asyncio.Event()
        self.keys: list[str] = []
        self.expired: set[str] = set()

    async def serve(self, frames: AsyncIterator[Any], context: PipeContext) -> None:
        await anext(frames)
        key = dict(context.invocation_metadata()).get("authorization", "").partition("=")[2].partition("/")[0]
        self.keys.append(key)
        self.opened.set()
        if key in self.expired:
            await context.abort(grpc.StatusCode.UNAUTHENTICATED, "ExpiredTokenException: it has expired")
        await context.write(api_pb2.AnswerFrame())
        await anext(frames, None)


@asynccontextmanager
async def running(tls: ServerTls | None = None) -> AsyncIterator[Router]:
    router, server = Router(), PipeServer(message_bytes_max=4096, http1_refusal=b"HTTP/1.1 400 \r\n\r\n", tls=tls)
    server.add_generic_rpc_handlers([services.stream_handler(SESSION, api_pb2.CallFrame.FromString, router.serve)])
    router.port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        yield router
    finally:
        await server.stop(0)


@asynccontextmanager
async def connecting(address: str, **options: Any) -> AsyncIterator[Routers]:
    security = Security(**{"environment": {}, **options})
    routers = Routers([address], az="", region="us-east-1", client="", rng=random.Random(1), security=security)
    try:
        yield routers
    finally:
        await routers.close()


async def session_of(routers: Routers) -> Any:
    return await routers.wait(asyncio.get_running_loop().time() + 20)


def keys_sent(tls: ServerTls | None, host: str = "127.0.0.1", /, **options: Any) -> list[str]:
    async def connect() -> list[str]:
        async with running(tls) as router, connecting(f"{host}:{router.port}", **options) as routers:
            await session_of(routers)
            return router.keys

    return asyncio.run(connect())


def test_signature_matches_botocore() -> None:
    metadata = dict(signed_metadata(KEY, "db.example:8100", "eu-west-1", 1_800_000_000.5))
    assert (metadata["x-amz-date"], metadata["x-trizone-host"]) == ("20270115T080000Z", "db.example:8100")
    headers = {name: value for name, value in metadata.items() if name.startswith("x-amz-")}
    request = AWSRequest("POST", f"https://db.example:8100{SESSION}", headers)
    request.context["timestamp"] = metadata["x-amz-date"]
    signer = SigV4Auth(KEY, "dynamodb", "eu-west-1")
    expected = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
    assert metadata["authorization"].endswith(f"=host;x-amz-date;x-amz-security-token, Signature={expected}")


@pytest.mark.parametrize(
    ("host", "variables", "sent"),
    [
        pytest.param("127.0.0.1", VARIABLES, "FROMVARIABLES", id="loopback is signed"),
        pytest.param(OTHER_HOST, VARIABLES, "", id="another host gets no signature"),
        pytest.param("127.0.0.1", VARIABLES | {"AWS_SESSION_TOKEN": "two\nlines"}, "", id="unusable variables"),
    ],
)
def test_aws_environment_variables_do_not_break_connecting_to_an_insecure_cluster(
    host: str, variables: dict[str, str], sent: str
) -> None:
    assert keys_sent(None, host, environment=variables | {"AWS_CA_BUNDLE": "/missing.pem"}) == [sent]


def test_aws_environment_variables_suffice_to_connect_with_tls_and_credentials(files: Path) -> None:
    variables = VARIABLES | {"AWS_CA_BUNDLE": str(files / "ca.pem")}
    assert keys_sent(server_tls(files), environment=variables) == ["FROMVARIABLES"]


def test_client_connects_to_a_private_link_endpoint_with_a_client_certificate(files: Path) -> None:
    own = files / "links/office/clients/laptop"
    options = {"ca_file": own / "ca.crt", "cert_file": own / "tls.crt", "key_file": own / "tls.key"}
    credentials = ReadOnlyCredentials("FROMBOTOCORE", "secret", None)
    assert keys_sent(server_tls(files, is_link=True), credentials=credentials, **options) == ["FROMBOTOCORE"]


TRUST = {"ca_file": "ca.pem"}
NODE = {"cert_file": "node/tls.crt", "key_file": "node/tls.key"}


@pytest.mark.parametrize(
    ("port", "host", "options", "message"),
    [
        ("plaintext", OTHER_HOST, {"credentials": KEY}, "does not use TLS; credentials are only sent .* over TLS"),
        ("plaintext", "127.0.0.1", {"environment": {"TRIZONE_TLS": "1"}}, "does not use TLS"),
        ("tls", "127.0.0.1", {"tls": False}, "requires TLS"),
        ("tls", "127.0.0.1", {"ca_file": "links/office/ca.pem"}, "cannot verify .* issuer"),
        ("tls", OTHER_HOST, TRUST, "cannot verify .* mismatch"),
        ("tls", "127.0.0.1", {"ca_file": "missing.pem"}, "missing.pem: No such file"),
        ("tls", "127.0.0.1", TRUST | NODE | {"key_file": "router/tls.key"}, "cannot load the certificate"),
        ("link", "127.0.0.1", TRUST, "requires `cert_file`"),
        ("link", "127.0.0.1", TRUST | NODE, "rejects the certificate"),
    ],
)
def test_a_tls_problem_is_reported_with_its_cause(
    files: Path, port: str, host: str, options: dict[str, Any], message: str
) -> None:
    tls = None if port == "plaintext" else server_tls(files, is_link=port == "link")
    options = {name: files / value if name.endswith("_file") else value for name, value in options.items()}
    with pytest.raises(errors.TlsError, match=message):
        keys_sent(tls, host, **options)


def test_sdk_reports_a_wrong_address_when_pointed_at_the_https_port(files: Path) -> None:
    with pytest.raises(errors.NoRouter, match="not the SDK address"):
        keys_sent(server_tls(files, alpn="http/1.1"), ca_file=files / "ca.pem")


def test_corrected_ca_file_takes_effect_without_a_new_client(files: Path, tmp_path: Path) -> None:
    async def run() -> None:
        bundle = shutil.copy(files / "links/office/ca.pem", tmp_path)
        async with running(server_tls(files)) as router, connecting(f"localhost:{router.port}", ca_file=bundle) as sdk:
            with pytest.raises(errors.TlsError):
                await session_of(sdk)
            shutil.copy(files / "ca.pem", bundle)
            await asyncio.wait_for(router.opened.wait(), 20)

    asyncio.run(run())


def test_credentials_callback_is_called_again_only_when_credentials_are_rejected() -> None:
    keys = iter(["FIRST", "SECOND", "THIRD"])

    async def reconnect(routers: Routers) -> None:
        session = await session_of(routers)
        lost = asyncio.get_running_loop().create_future()
        # The router ends the session at its second frame.
        session.ask("ListTables", b"{}", lost, float("inf"))
        await asyncio.gather(lost, return_exceptions=True)
        await session_of(routers)

    async def run() -> None:
        async with (
            running() as router,
            connecting(f"127.0.0.1:{router.port}", credentials=lambda: trizone.Credentials(next(keys), "x")) as routers,
        ):
            await reconnect(routers)
            router.expired = {"FIRST"}
            await reconnect(routers)
            assert router.keys == ["FIRST", "FIRST", "FIRST", "SECOND"]
            router.expired = {"SECOND", "THIRD"}
            with pytest.raises(errors.ExpiredTokenException, match="it has expired"):
                await reconnect(routers)

    asyncio.run(run())


def test_secrets_do_not_appear_in_reprs_or_error_messages() -> None:
    def failing() -> trizone.Credentials:
        raise KeyError(KEY.secret_key)

    with pytest.raises(errors.AuthenticationError, match="cannot get credentials: KeyError") as raised:
        keys_sent(None, credentials=failing)
    shown = f"{raised.value} {raised.value!r} {KEY!r} {Security(credentials=KEY, environment={'A': KEY.secret_key})!r}"
    assert KEY.secret_key not in shown
    assert "session-token" not in shown


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"credentials": KEY, "tls": False}, "only sent to another host over TLS"),
        ({"credentials": ("id", "secret")}, "expected trizone.Credentials, not tuple"),
        ({"ca_file": "ca.pem", "tls": False}, "cannot be combined"),
        ({"key_file": "tls.key"}, "requires cert_file"),
    ],
)
def test_client_rejects_invalid_tls_and_credential_arguments(options: dict[str, Any], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        trizone.Client(f"{OTHER_HOST}:1", **options)
