"""The SDK and boto3 behind nginx, with the configuration of examples/nginx.conf."""

import asyncio
import re
import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace

import boto3
import grpc.aio
import pytest
import trizone
from botocore.config import Config

from local.settings.ports import is_free
from testbed.harness.clients import CREDENTIALS
from testbed.harness.settings import HOST, free_http_port
from testbed.harness.waiting import wait_until
from wire import api_pb2, services

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating("router/http", "tests/clients/conftest.py", "client", "examples/nginx.conf"),
]

EXAMPLE = Path(__file__).parents[2] / "examples" / "nginx.conf"
# The timeouts stand in for nginx's defaults of 60 s, and the last server shows what they do to a session.
MAIN = """
daemon off;
user {user};
master_process off;
pid {directory}/nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path {directory}/body;
    proxy_temp_path {directory}/proxy;
    fastcgi_temp_path {directory}/fastcgi;
    scgi_temp_path {directory}/scgi;
    uwsgi_temp_path {directory}/uwsgi;
    client_body_timeout 2s;
    grpc_read_timeout 2s;
    grpc_send_timeout 2s;
    {documented}
    server {{ listen {default}; http2 on; location / {{ grpc_pass {router}; }} }}
}}
"""
TEXT = "x" * 300_000


@pytest.fixture(scope="module")
def proxy(program, shared_cluster, tmp_path_factory):
    nginx, directory = program("nginx"), tmp_path_factory.mktemp("nginx")
    openssl = shutil.which("openssl") or shutil.which("openssl", path=nginx.parent) or pytest.skip("needs openssl")
    certificate = f"req -x509 -newkey rsa:2048 -nodes -subj /CN=proxy -addext subjectAltName=IP:{HOST}".split()
    files = ["-keyout", "trizone.key", "-out", "trizone.crt"]
    subprocess.run([openssl, *certificate, *files], cwd=directory, check=True, capture_output=True)
    router, port = shared_cluster.settings.routers[0], free_http_port(directory, 3)
    https, sdk, default = (f"{HOST}:{port + offset}" for offset in range(3))
    addresses = {
        "listen 8443": f"listen {https}",
        "listen 9100": f"listen {sdk}",
        "127.0.0.1:8000": f"{HOST}:{router.http_port}",
        "127.0.0.1:8100": router.grpc_address,
        "10.0.0.0/8": HOST,
    }
    documented = re.sub("|".join(map(re.escape, addresses)), lambda found: addresses[found[0]], EXAMPLE.read_text())
    config = directory / "nginx.conf"
    values = {"user": f"{directory.owner()} {directory.group()}", "default": default, "router": router.grpc_address}
    config.write_text(MAIN.format(directory=directory, documented=documented, **values))
    with subprocess.Popen([nginx, "-e", "stderr", "-c", config]) as process:
        try:
            wait_until(lambda: process.poll() or not is_free(HOST, port + 2), timeout_s=30, what="nginx listens")
            assert process.poll() is None
            yield SimpleNamespace(https=https, sdk=sdk, default=default, certificate=str(directory / "trizone.crt"))
        finally:
            process.terminate()


def test_boto3_sends_and_receives_multi_megabyte_batches_through_nginx(proxy, new_table) -> None:
    table, config = new_table(), Config(retries={"total_max_attempts": 1})
    endpoint = {"endpoint_url": f"https://{proxy.https}", "verify": proxy.certificate}
    client = boto3.client("dynamodb", region_name="us-east-1", config=config, **endpoint, **CREDENTIALS)
    keys = [{"pk": {"S": str(number)}} for number in range(8)]
    items = [key | {"text": {"S": TEXT}} for key in keys]
    written = client.batch_write_item(RequestItems={table: [{"PutRequest": {"Item": item}} for item in items]})
    assert written["UnprocessedItems"] == {}
    read = client.batch_get_item(RequestItems={table: {"Keys": keys, "ConsistentRead": True}})
    assert read["Responses"][table] == items
    assert client.describe_endpoints()["Endpoints"][0]["Address"] == proxy.https


def test_sdk_sends_megabytes_through_nginx_without_reconnecting(proxy, new_table, shared_cluster) -> None:
    def sessions() -> int:
        return shared_cluster.log_text("r1").count('"client_connected"')

    table, before = new_table(), sessions()
    with trizone.Client(proxy.sdk) as db:
        for number in range(20):
            db.put_item(table, {"pk": str(number), "text": TEXT})
        assert [item["text"] == TEXT for item in db.scan(table, consistent=True)] == [True] * 20
    assert sessions() == before + 1


def test_documented_timeouts_keep_an_idle_session_open(proxy) -> None:
    async def open_session(channel):
        stream = channel.stream_stream(services.CLIENT_SESSION)()
        await stream.write(b"")
        await stream.read()
        return stream

    async def run() -> None:
        async with services.open_channel(proxy.sdk) as first, services.open_channel(proxy.default) as second:
            documented, default = await open_session(first), await open_session(second)
            with pytest.raises(grpc.aio.AioRpcError):
                await default.read()
            call = api_pb2.Call(id=1, operation="ListTables", request=b"{}")
            await documented.write(api_pb2.CallFrame(calls=[call]).SerializeToString())
            assert b"TableNames" in await documented.read()

    asyncio.run(run())
