"""Private links: a company's hosts reach their tables over a listener of their own, and nothing else.

If this machine can create network namespaces, the link `office` is on a network that connects the cluster to one such
host. The link `lab` is on the loopback interface.
"""

import json
import os
import ssl
import subprocess
import sys
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

import boto3
import grpc
import pytest
import trizone
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from refusals import refused
from table_builder import create_table
from trizone import errors

from local.security.certificates import ensure_link_authority, issue_link_client
from local.security.credentials import signed_headers
from testbed.harness.cluster import LocalCluster
from testbed.harness.settings import HOST, free_http_port
from testbed.harness.waiting import wait_until
from topology.settings.certificates import operator_certificates
from wire import services
from wire.http_client import HttpClient, HttpError

pytestmark = pytest.mark.cluster

# From the range that is reserved for benchmarks, so that no real network is hidden.
SUBNET = f"198.18.{os.getpid() % 256}"
CLUSTER_SIDE, COMPANY_SIDE = f"{SUBNET}.1", f"{SUBNET}.2"
DENIED = "AccessDeniedException"
KEY = {"pk": {"S": "a"}}
ORDERS = "arn:aws:dynamodb:*:*:table/orders"
ACCESS = f"""
users:
  company:
    access_keys: [{{id: AKIACOMPANY, secret: the-secret-of-the-company}}]
    policies:
      - Version: "2012-10-17"
        Statement:
          - {{Effect: Allow, Action: "*", Resource: "*", Condition: {{StringEquals: {{"aws:SourceVpce": lab}}}}}}
          - Effect: Allow
            Action: "*"
            Resource: "*"
            Condition: {{StringEquals: {{"aws:SourceVpce": office}}, IpAddress: {{"aws:VpcSourceIp": {COMPANY_SIDE}}}}}
  guest:
    access_keys: [{{id: AKIAGUEST, secret: the-secret-of-the-guest}}]
"""
COMPANY_HOST = """
import json, socket, sys, boto3
from botocore.config import Config
endpoint, cert_file, key_file, host, *ports = sys.argv[1:]
client = boto3.client("dynamodb", endpoint_url=endpoint, config=Config(client_cert=(cert_file, key_file)))
key = {"pk": {"S": "from the office"}}
client.put_item(TableName="orders", Item=key)
seen = {"orders": client.get_item(TableName="orders", Key=key, ConsistentRead=True)["Item"]}
try:
    client.scan(TableName="salaries")
except client.exceptions.ClientError as error:
    seen["salaries"] = error.response["Error"]["Code"]
seen["open"] = [[address, port] for address in (host, "127.0.0.1") for port in map(int, ports)
                if socket.socket().connect_ex((address, port)) == 0]
print(json.dumps(seen))
"""


def endpoint_policy(resource: str) -> str:
    statement = {"Effect": "Allow", "Principal": "*", "Action": "dynamodb:*", "Resource": resource}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def ip(*words: str) -> None:
    subprocess.run(["ip", *words], check=True, capture_output=True, timeout=30)


def company_network(cleanup: ExitStack) -> str:
    """The name of a namespace with one interface, connected to this one. Empty if it cannot be created."""
    name = f"tz{os.getpid()}"
    try:
        ip("netns", "add", name)
        cleanup.callback(ip, "netns", "delete", name)
        ip("link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", name)
    except OSError, subprocess.CalledProcessError:
        return ""
    for where, device, address in (((), name, CLUSTER_SIDE), (("-n", name), "eth0", COMPANY_SIDE)):
        ip(*where, "address", "add", f"{address}/30", "dev", device)
        ip(*where, "link", "set", device, "up")
    ip("-n", name, "link", "set", "lo", "up")
    return name


@dataclass
class World:
    cluster: LocalCluster
    namespace: str
    policy_file: Path
    # By link: the certificate and key of a client.
    pairs: dict[str, tuple[str, str]]

    def link(self, name: str):
        return next(link for link in self.cluster.settings.private_links if link.name == name)

    def endpoint(self, name: str) -> str:
        return f"https://{self.link(name).host}:{self.link(name).http_port}"

    def client(self, user="company", link="lab", certificate_of: str | None = None, service="dynamodb"):
        keys = self.cluster.credentials(user)
        config = Config(client_cert=self.pairs.get(certificate_of or link), retries={"total_max_attempts": 1})
        return boto3.client(
            service,
            "us-east-1",
            endpoint_url=self.endpoint(link),
            verify=str(self.cluster.ca_file),
            aws_access_key_id=keys.access_key,
            aws_secret_access_key=keys.secret,
            config=config,
        )

    def sdk(self, user: str = "company") -> trizone.Client:
        keys, (cert_file, key_file) = self.cluster.credentials(user), self.pairs["lab"]
        return trizone.Client(
            f"{HOST}:{self.link('lab').grpc_port}",
            credentials=trizone.Credentials(keys.access_key, keys.secret),
            ca_file=self.cluster.ca_file,
            cert_file=cert_file,
            key_file=key_file,
        )

    def get(self, url: str, context: ssl.SSLContext):
        return HttpClient(url, 10, tls=context).request("GET")

    def company_tls(self, link: str = "lab") -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.cluster.ca_file)
        context.load_cert_chain(*self.pairs[link])
        return context


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    directory = tmp_path_factory.mktemp("links")
    policy_file, port = directory / "endpoint.json", free_http_port(directory, 4)
    policy_file.write_text(endpoint_policy(ORDERS))
    with ExitStack() as cleanup:
        namespace = company_network(cleanup)
        links = [
            {"name": "lab", "host": HOST, "http_port": port, "grpc_port": port + 1},
            {"name": "office", "host": CLUSTER_SIDE if namespace else HOST, "http_port": port + 2},
            {"name": "slow", "host": HOST, "http_port": port + 3, "requests_per_s": 1},
        ]
        pairs = {}
        for link in links:
            link["client_ca_file"] = str(ensure_link_authority(directory, link["name"]))
            link["policy_file"] = str(policy_file)
            home = issue_link_client(directory, link["name"], "host")
            pairs[link["name"]] = str(home / "tls.crt"), str(home / "tls.key")
        overrides = {"private_links": links, "partitions": {"count": 1}}
        cluster = LocalCluster(directory / "cluster", overrides=overrides, secure=True, access=ACCESS)
        cleanup.enter_context(closing(cluster)).start()
        for table in ("orders", "salaries"):
            create_table(cluster.dynamodb(retries=True), table)
        yield World(cluster, namespace, policy_file, pairs)


def test_private_link_client_cannot_reach_other_tables_or_ports(world) -> None:
    if not world.namespace:
        pytest.skip("creating a network namespace needs root and iproute2")
    settings, office = world.cluster.settings, world.link("office")
    ports = [port for router in settings.routers for port in (router.http_port, router.grpc_port, router.metrics_port)]
    ports += [port for node in settings.nodes for port in (node.port, node.metrics_port)]
    ports += [port for link in settings.private_links for port in (link.http_port, link.grpc_port) if port]
    arguments = [world.endpoint("office"), *world.pairs["office"], office.host, *map(str, ports)]
    command = ["ip", "netns", "exec", world.namespace, sys.executable, "-c", COMPANY_HOST, *arguments]
    environment = world.cluster.environment("company") | {"PATH": os.environ["PATH"]}
    ended = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)
    assert ended.returncode == 0, ended.stderr
    assert json.loads(ended.stdout) == {
        "orders": {"pk": {"S": "from the office"}},
        "salaries": "AccessDeniedException",
        "open": [[office.host, office.http_port]],
    }
    # The same key and certificate from another address. boto3 would close its connection only when it is collected,
    # after that address is gone, and .ci/offline would count the packet as an attempt to leave this machine.
    url, body = world.endpoint("office"), json.dumps({"TableName": "orders", "Key": KEY}).encode()
    target = {"X-Amz-Target": "DynamoDB_20120810.GetItem"}
    headers = signed_headers(world.cluster.credentials("company"), url, "POST", "/", body, target)
    error = json.loads(HttpClient(url, 10, tls=world.company_tls("office")).request("POST", "/", body, headers).body)
    assert error["__type"].endswith("#AccessDeniedException")
    assert "no identity-based policy" in error["Message"]


def test_request_needs_both_the_endpoint_policy_and_the_identity_policy(world) -> None:
    world.client().put_item(TableName="orders", Item=KEY)
    for user in ("company", ""):
        with refused(DENIED, "no VPC endpoint policy"):
            world.client(user).get_item(TableName="salaries", Key=KEY)
    with refused(DENIED, "no identity-based policy"):
        world.client("guest").get_item(TableName="orders", Key=KEY)
    with refused(DENIED, "kms:ListKeys"):
        world.client(service="kms").list_keys()
    with pytest.raises(ClientError, match="no VPC endpoint policy allows the cloudwatch:ListMetrics action"):
        world.client(service="cloudwatch").list_metrics()


def test_access_key_restricted_to_a_private_link_is_denied_on_the_main_http_port(world) -> None:
    with refused(DENIED, "no identity-based"):
        world.cluster.dynamodb(user="company").get_item(TableName="orders", Key=KEY)


@pytest.mark.parametrize("certificate_of", ["no link", "office"])
def test_private_link_refuses_clients_without_a_certificate_for_that_link(world, certificate_of: str) -> None:
    with pytest.raises(BotoCoreError):
        world.client(certificate_of=certificate_of).get_item(TableName="orders", Key=KEY)


def test_private_link_client_certificate_is_rejected_on_the_metrics_ports(world) -> None:
    settings = world.cluster.settings
    for port in (settings.routers[0].metrics_port, settings.nodes[0].metrics_port):
        with pytest.raises(HttpError):
            world.get(f"https://{HOST}:{port}/metrics", world.company_tls())


def test_link_does_not_expose_internal_endpoints(world) -> None:
    statuses = [world.get(world.endpoint("lab") + path, world.company_tls()).status for path in ("/", "/writes")]
    assert statuses == [200, 404]
    files = (world.cluster.ca_file, *reversed(world.pairs["lab"]))
    credentials = grpc.ssl_channel_credentials(*(Path(file).read_bytes() for file in files))
    with grpc.secure_channel(f"{HOST}:{world.link('lab').grpc_port}", credentials, services.CHANNEL_OPTIONS) as channel:
        with pytest.raises(grpc.RpcError) as caught:
            next(channel.stream_stream(services.REGION_PIPE)(iter([b""]), timeout=10))
        assert caught.value.code() == grpc.StatusCode.UNIMPLEMENTED


def test_policy_and_access_file_changes_apply_to_an_open_sdk_session(world) -> None:
    def outcome(client: trizone.Client, table: str) -> str:
        try:
            client.call("GetItem", {"TableName": table, "Key": KEY})
        except errors.ServiceError as error:
            return error.code
        return "allowed"

    with world.sdk() as client:
        assert (outcome(client, "orders"), outcome(client, "salaries")) == ("allowed", "AccessDeniedException")
        try:
            world.policy_file.write_text(endpoint_policy("*"))
            wait_until(lambda: outcome(client, "salaries") == "allowed", timeout_s=20, what="the new policy applies")
            world.cluster.write_access(ACCESS.replace("AKIACOMPANY", "AKIANEW"))
            wait_until(lambda: outcome(client, "orders") != "allowed", timeout_s=20, what="the key is removed")
            assert outcome(client, "orders") == "UnrecognizedClientException"
        finally:
            world.cluster.write_access(ACCESS)
            world.policy_file.write_text(endpoint_policy(ORDERS))
        restored = ("allowed", "AccessDeniedException")
        wait_until(
            lambda: (outcome(client, "orders"), outcome(client, "salaries")) == restored,
            timeout_s=20,
            what="the files are restored",
        )


def test_each_private_link_has_a_separate_rate_limit_and_metrics(world) -> None:
    slow, lab, codes = world.client(user="", link="slow"), world.client(), []
    while "ThrottlingException" not in codes and len(codes) < 100:
        try:
            codes.append(slow.get_item(TableName="orders", Key=KEY) and "")
        except ClientError as error:
            codes.append(error.response["Error"]["Code"])
        lab.get_item(TableName="orders", Key=KEY)
    assert set(codes) == {"", "ThrottlingException"}
    settings = world.cluster.settings
    context = operator_certificates(settings).client_context("http/1.1")
    metrics = world.get(f"https://{HOST}:{settings.routers[0].metrics_port}/metrics", context).body.decode()
    assert f'trizone_link_requests_total{{error="",link="slow",operation="GetItem"}} {codes.count("")}.0' in metrics
    assert 'trizone_link_rate_limited_total{link="slow"} 1.0' in metrics
    assert 'trizone_link_rate_limited_total{link="lab"} 0.0' in metrics
