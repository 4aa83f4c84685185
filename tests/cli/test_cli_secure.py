"""`trizone up --secure` as an operator uses it, and a search of all its output for secrets."""

import json
import shutil
import ssl
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import yaml
from in_process_cli import run_trizone
from refusals import refusal

from access.accounts import new_access_file
from access.signing import Credentials
from console import routes
from local.clients.router_client import RouterClient
from local.data_dir.folder import ClusterFolder
from local.security.credentials import ca_file_of, client_tls, credentials_of, read_accounts
from testbed.harness.clients import client_of
from testbed.harness.settings import free_http_port, settings_text
from testbed.harness.waiting import wait_until
from topology.settings.certificates import certificates_of
from topology.settings.cluster import ClusterSettings
from wire.http_client import HttpClient, Response

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(300),
    pytest.mark.rotating("cli", "access", "local", "router/access"),
]

TIMEOUT_S = 30.0
ALICE = Credentials("ALICE", "the-secret-key-of-alice")
ACCESS = """
users:
  alice:
    access_keys: [{id: ALICE, secret: the-secret-key-of-alice}]
    policies:
      - Version: "2012-10-17"
        Statement:
          - {Effect: Allow, Action: "*", Resource: "*"}
          - {Effect: Deny, Action: "dynamodb:*", Resource: "arn:aws:dynamodb:*:*:table/Salaries"}
roles:
  helper:
    trust_policy:
      Version: "2012-10-17"
      Statement: [{Effect: Allow, Action: "sts:AssumeRole", Principal: {AWS: "arn:aws:iam::000000000000:user/alice"}}]
"""


@dataclass
class SecureCluster:
    """A running cluster. `outputs` collects text that must not contain any of `secrets`."""

    folder: ClusterFolder
    outputs: list[str] = field(default_factory=list)
    secrets: list[str] = field(default_factory=list)

    @property
    def settings(self) -> ClusterSettings:
        return self.folder.settings()

    def run(self, *arguments: object, code: int = 0) -> str:
        result = run_trizone(*arguments, "--data", self.folder.path)
        self.outputs += [result.out, result.err]
        assert result.code == code, result
        return result.out + result.err

    def client(self, service: str, credentials: Credentials) -> Any:
        endpoint = self.settings.endpoint_of(self.settings.routers[0])
        return client_of(endpoint, service=service, credentials=credentials, ca_file=ca_file_of(self.settings))

    def tls(self, role: str) -> ssl.SSLContext | None:
        certificates = certificates_of(self.settings, role)
        return certificates.client_context("http/1.1") if role and certificates else client_tls(self.settings)

    def admin(self, path: str, body: object = None, *, role: str = "", **headers: str) -> Response:
        client = HttpClient(self.settings.console_of(self.settings.routers[0]), TIMEOUT_S, tls=self.tls(role))
        data = None if body is None else json.dumps(body).encode()
        response = client.request("GET" if data is None else "POST", path, data, headers)
        self.outputs.append(response.body.decode())
        return response

    def sign_in(self, user: str) -> dict[str, str]:
        """The headers of a browser that has opened the link of `trizone console`."""
        code = run_trizone("console", "--user", user, "--data", self.folder.path).out.strip().rpartition("=")[2]
        headers = {"X-Trizone-Console": json.loads(self.admin("/api/token", role="operator").body)["token"]}
        cookie = self.admin("/api/sign-in", {"code": code}, **headers).headers["Set-Cookie"].partition(";")[0]
        self.secrets += [code, cookie.partition("=")[2]]
        return headers | {"Cookie": cookie}

    def snapshot(self, headers: dict[str, str]) -> Any:
        client = HttpClient(self.settings.console_of(self.settings.routers[0]), TIMEOUT_S, tls=self.tls(""))
        with closing(client.connect()) as connection:
            connection.request("GET", "/api/state", headers=headers)
            with connection.getresponse() as events:
                self.outputs.append(next(line for line in events if line.startswith(b"data:")).decode())
        return json.loads(self.outputs[-1].removeprefix("data:"))


@pytest.fixture(scope="module")
def secure(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecureCluster]:
    directory = tmp_path_factory.mktemp("secure")
    cluster, config = SecureCluster(ClusterFolder(directory / "data")), directory / "cluster.yaml"
    overrides = {"logging": {"level": "debug"}, "partitions": {"count": 2, "leaders": "one_az"}}
    config.write_text(settings_text(nodes=3, routers=2, overrides=overrides, data_folders={}))
    path = directory / "data.secrets" / "access.yaml"
    path.parent.mkdir(parents=True)
    path.write_text(yaml.safe_dump(yaml.safe_load(new_access_file()) | yaml.safe_load(ACCESS)))
    try:
        port = free_http_port(directory, 2)
        cluster.run("up", "--secure", "--detach", "--fault-injection", "--config", config, "--http-port", port)
        (directory / "items.json").write_text('{"Item": {"id": {"S": "a"}}}\n')
        cluster.run("import", "Salaries", directory / "items.json", "--key", "id")
        yield cluster
    finally:
        run_trizone("down", "--data", cluster.folder.path)
        shutil.rmtree(cluster.folder.path / "nodes")


def test_secure_up_prints_working_connection_settings(secure: SecureCluster) -> None:
    variables = json.loads(run_trizone("env", "--json", "--data", secure.folder.path).out)
    assert f"export AWS_ENDPOINT_URL={variables['AWS_ENDPOINT_URL']}\n" in "".join(secure.outputs)
    root = Credentials(variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"])
    assert secure.client("dynamodb", root).scan(TableName="Salaries", ConsistentRead=True)["Count"] == 1
    assert "while the cluster is running" in secure.run(
        "up", "--no-secure", "--detach", "--config", secure.folder.settings_path, code=2
    )


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("status", "https://127.0.0.1"),
        ("health r2", "r2 is healthy"),
        ("health n1", "n1 is healthy"),
        ("node list", "n3"),
        ("transactions", "0 open"),
        ("ttl sweep", "0 expired items"),
        ("index lag", "n1"),
        ("fault list", "no active faults"),
        ("stream list", "no streams"),
        ("trigger list", "no triggers"),
        ("backup list", "no backups"),
        ("region list", "no global tables"),
        ("encryption status", "root key"),
        ("upgrade finish", "the cluster is at level"),
    ],
)
def test_commands_work_on_a_secure_cluster(secure: SecureCluster, command: str, expected: str) -> None:
    output = secure.run(*command.split())
    assert expected in output
    assert "cannot get" not in output


def test_stream_tail_authenticates_to_a_secure_cluster(secure: SecureCluster) -> None:
    assert "'Salaries' has no stream" in secure.run("stream", "tail", "Salaries", "--no-follow", code=1)


def test_admin_port_authorizes_requests_by_the_role_in_the_client_certificate(secure: SecureCluster) -> None:
    statuses = {
        role: [secure.admin(path, role=role).status for path in ("/metrics", "/api/counters")]
        for role in ("", "monitor", "router")
    }
    assert statuses == {"": [401, 401], "monitor": [200, 401], "router": [200, 200]}


def test_console_enforces_an_explicit_deny(secure: SecureCluster) -> None:
    alice = secure.sign_in("alice")
    assert secure.admin("/api/dynamodb/ListTables", {}, **alice).status == 200
    schedule = {"table": "Salaries", "name": "nightly", "cron": "0 3 * * *"}
    requests = {"dynamodb/Scan": {"TableName": "Salaries"}, "schedules": schedule}
    for path, body in (requests | {name: {} for name in ("transactions", "backups", "encryption", "triggers")}).items():
        assert b"explicit deny" in secure.admin(f"/api/{path}", body, **alice).body, path
    snapshot = secure.snapshot(alice)
    assert snapshot["streams"]["is_hidden"]
    assert "Salaries" not in json.dumps(snapshot)


def test_console_shows_the_traffic_of_other_routers(secure: SecureCluster) -> None:
    alice = secure.sign_in("alice")
    second = RouterClient(secure.settings, secure.settings.routers[1], TIMEOUT_S)

    def counts_second_router() -> bool:
        second.request("POST", "/", b"{}", {"X-Amz-Target": "DynamoDB_20120810.DescribeLimits"})
        snapshot = secure.snapshot(alice)
        is_counted = any(operation["name"] == "DescribeLimits" for operation in snapshot["traffic"]["operations"])
        return is_counted and all(router["is_up"] for router in snapshot["routers"])

    wait_until(counts_second_router, timeout_s=TIMEOUT_S, what="r1 to show the requests of r2")


def test_status_warns_when_a_router_rejects_an_invalid_access_file(secure: SecureCluster) -> None:
    path = Path(secure.settings.security.access_file)
    valid = path.read_text()
    try:
        # The line with the mistake has a secret in it.
        path.write_text(valid.replace(f"secret: {ALICE.secret}", f"secret {ALICE.secret}: ["))
        wait_until(lambda: "r2 refused a change" in secure.run("status"), timeout_s=TIMEOUT_S, what="the warning")
        assert "access.yaml:" in secure.run("upgrade", code=2)
    finally:
        path.write_text(valid)


def test_status_reports_an_unknown_state_if_the_operator_key_is_missing(secure: SecureCluster) -> None:
    key = Path(secure.settings.security.certificates, "operator", "tls.key")
    aside = key.rename(key.with_name("aside"))
    try:
        output = secure.run("status", code=1)
    finally:
        aside.rename(key)
    assert "the state of the cluster is unknown" in output
    assert "cannot write" not in output


def test_no_secret_is_in_logs_metrics_errors_or_the_console(secure: SecureCluster) -> None:
    """This test comes last, so that it also searches the output of the other tests."""
    settings = secure.settings
    role = secure.client("sts", ALICE).assume_role(
        RoleArn="arn:aws:iam::000000000000:role/helper", RoleSessionName="me"
    )
    session = Credentials(*(role["Credentials"][name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")))
    wrong_secret = Credentials("ALICE", session.secret)
    wrong_token = Credentials(session.access_key, session.secret, session.token + "x")
    wrong_session_secret = Credentials(session.access_key, "wrong", session.token)
    for credentials in (ALICE, session, wrong_secret, wrong_token, wrong_session_secret):
        denial = refusal(secure.client("dynamodb", credentials).scan, TableName="Salaries")
        secure.outputs.append(str(denial.error.response))
    alice = secure.sign_in("alice")
    for path, route in routes.ROUTES.items():
        if path not in (routes.STATE, "/api/console-link", "/api/root-key"):
            body = {} if route.method == "POST" else None
            secure.admin(path, body, role="operator", **{"X-Trizone-Console": alice["X-Trizone-Console"]})
            secure.admin(path, body, **alice)
    secure.admin("/")
    for port in (member.metrics_port for member in (*settings.nodes, *settings.routers)):
        client = HttpClient(f"https://127.0.0.1:{port}/metrics", TIMEOUT_S, tls=secure.tls("monitor"))
        secure.outputs.append(client.request("GET").body.decode())
        assert "trizone_" in secure.outputs[-1]
    files = [path for path in secure.folder.path.rglob("*") if path.is_file()]
    assert sum(path.suffix == ".log" for path in files) >= 5
    keys = [path.read_text().splitlines()[1] for path in Path(settings.security.certificates).rglob("*.key")]
    secrets = [credentials_of(settings).secret, read_accounts(settings).session_secret, ALICE.secret]
    everything = "\n".join([*secure.outputs, *(path.read_text(errors="replace") for path in files)])
    secrets.append(secure.folder.fault_token())
    found = [
        secret for secret in (*secrets, session.secret, session.token, *keys, *secure.secrets) if secret in everything
    ]
    assert found == []
