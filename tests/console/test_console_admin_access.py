"""Access to each route of the admin port: the real application, gate and authorizer in front of a stub console."""

import io
import json
import socket
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from access.callers import Caller
from access.signing import Credentials, sign
from console import limits, routes
from console.app import CONNECTION_ENDS, Application
from console.logins import SecretStore, StoreFull
from console.replies import Refusal, Reply
from console.rights import Rights
from console.server import AdminServer
from console.sign_in import ROUTER_HEADER, SignIn, router_proof
from dynamo.arns import table_arn
from router.access.authorizer import Authorizer
from router.access.files import AccessFiles
from router.access.gate import Gate
from router.routing.catalog_copy import CatalogCopy
from runtime.clock import ManualClock, SystemClock
from runtime.wsgi import CERTIFICATE_S_LEFT, ROLE

pytestmark = pytest.mark.integration

ALICE = Credentials("ALICE", "the-secret-key-of-alice")
CERTIFICATE_S = 600
SALARIES = table_arn("us-east-1", "Salaries")
EVERYTHING = {"Effect": "Allow", "Action": "*", "Resource": "*"}
SNAPSHOT = {
    "problems": [{"page": "backups", "subject": "backup of Salaries"}, {"page": "cluster", "subject": "disk of n1"}],
    "history": {"events": [{"text": "resolved: backup of Salaries", "is_problem": True}, {"text": "n1 is up"}]},
    "active_faults": [{"kind": "request", "text": "every request on table Salaries will be throttled"}],
    "streams": {"largest": [{"table": "Salaries"}], "node_bytes": {}},
}
ACTIONS = {
    "/metrics": "trizone:GetMetrics",
    "/api/counters": "trizone:GetMetrics",
    "/api/state": "trizone:DescribeCluster",
    "/api/access": "trizone:DescribeCluster",
    "/api/archive": "trizone:DescribeBackups",
    "/api/console-link": "trizone:SignInToConsole",
    "/api/backups": "trizone:DescribeBackups",
    "/api/encryption": "trizone:DescribeEncryption",
    "/api/regions": "trizone:DescribeRegions",
    "/api/raft": "trizone:DescribeCluster",
    "/api/transactions": "trizone:DescribeTransactions",
    "/api/triggers": "trizone:DescribeTriggers",
    "/api/dax": "trizone:DescribeDax",
    "/api/dax-flush": "trizone:FlushDax",
    "/api/dax-ttls": "trizone:UpdateDaxTtls",
    "/api/faults": "trizone:InjectFault",
    "/api/load": "trizone:RunLoad",
    "/api/hold-write": "trizone:InjectFault",
    "/api/request-faults": "trizone:InjectFault",
    "/api/key-hash": "trizone:SplitPartition",
    "/api/keys": "trizone:DescribeHotKeys",
    "/api/links": "trizone:UpdateRegionLink",
    "/api/requests": "trizone:DescribeRequests",
    "/api/reset": "trizone:ResetCluster",
    "/api/root-key": "trizone:RotateRootKey",
    "/api/schedules": "trizone:UpdateBackupSchedule",
    "/api/split": "trizone:SplitPartition",
    "/api/reset-result": "trizone:ResetCluster",
    "/api/table-revisions": "trizone:ResetCluster",
    "/api/throttle": "trizone:UpdateThrottling",
    "/api/throttling": "trizone:DescribeThrottling",
}
FOR_ANY_PRINCIPAL = ("/api/dynamodb/", "/api/session", "/api/sign-out", "/api/token")
MODES = {"both": (True, True), "access file only": (True, False), "TLS only": (False, True)}


def deny(action: str, resource: str = "*", **more: Any) -> dict[str, Any]:
    return {"Effect": "Deny", "Action": action, "Resource": resource, **more}


@dataclass
class Response:
    status: int
    headers: dict[str, str]
    chunks: Iterator[bytes]

    @property
    def json(self) -> Any:
        return json.loads(b"".join(self.chunks))


class StubConsole:
    """Every report is empty, and a DynamoDB call returns its principal."""

    token, cluster_id, own_region, host_names = "token", "cluster", "us-east-1", frozenset[str]()
    allowed_origins = ()

    def __init__(self, sign_in: SignIn, rights: Rights) -> None:
        self.sign_in, self.rights, self.dax, self.resets = sign_in, rights, self, self
        self.keys = self.requests = self.request_faults = self.splits = self.throttling = self.write_hold = self

    def snapshots(self) -> Generator[bytes]:
        while True:
            yield json.dumps(SNAPSHOT).encode()

    def call(self, caller: Caller, *_: object) -> Reply:
        return Reply(json.dumps(caller.principal.arn).encode())

    def __getattr__(self, _name: str) -> Callable[..., bytes]:
        return lambda *_: b"{}"


class AdminPort:
    def __init__(self, directory: Path, has_file: bool = True, is_tls: bool = True) -> None:
        self.clock, self._path = ManualClock(), directory / "access.yaml"
        self._write([EVERYTHING], ALICE.secret)
        self.gate = Gate(AccessFiles(str(self._path)), SystemClock(), is_tls=is_tls)
        sign_in = SignIn(self.gate if has_file else None, "session", self.clock, is_tls=is_tls)
        tables: Any = SimpleNamespace(by_name={("us-east-1", "Orders"): None, ("us-east-1", "Salaries"): None})
        self.rights = Rights(Authorizer(CatalogCopy(), self.clock, bool).require, lambda: tables, "us-east-1")
        console: Any = StubConsole(sign_in, self.rights)
        self.application = Application(console, partial(self._metrics, b'"all"'), partial(self._metrics, b"{}"))

    @staticmethod
    def _metrics(body: bytes, _environ: object, start_response: Callable[..., Any]) -> Iterable[bytes]:
        start_response("200 OK", [])
        return [body]

    def _write(self, statements: list[dict[str, Any]], secret: str) -> None:
        policy = {"Version": "2012-10-17", "Statement": statements}
        alice = {"access_keys": [{"id": ALICE.access_key, "secret": secret}], "policies": [policy]}
        self._path.write_text(json.dumps({"session_secret": "s" * 32, "users": {"alice": alice}}))

    def change_alice(self, *statements: dict[str, Any], secret: str = ALICE.secret) -> None:
        self._write(list(statements), secret)
        self.gate.access.poll()
        assert self.gate.access.poll(), self.gate.access.problem
        self.gate.access.changed()

    def request(
        self,
        path: str,
        body: object = None,
        *,
        key: Credentials | None = None,
        role: str = "",
        ip: str = "10.0.0.1",
        **headers: str,
    ) -> Response:
        route = routes.ROUTES.get(routes.route_name(path))
        method = route.method if route else "GET"
        data = json.dumps(body or {}).encode() if method == "POST" else b""
        sent = {"Host": "localhost", "X-Trizone-Console": "token", **headers}
        if key is not None:
            sent = sign(
                key, method, path, sent, data, region="us-east-1", service="dynamodb", now_ms=SystemClock.wall_ms()
            )
        environ: dict[str, Any] = {f"HTTP_{name.upper().replace('-', '_')}": value for name, value in sent.items()}
        environ |= {"PATH_INFO": path, "REQUEST_METHOD": method, "REMOTE_ADDR": ip, ROLE: role, CONNECTION_ENDS: ()}
        environ |= {"CONTENT_LENGTH": str(len(data)), "wsgi.input": io.BytesIO(data)}
        environ |= {CERTIFICATE_S_LEFT: CERTIFICATE_S} if role else {}
        started: list[Any] = []
        chunks = self.application(environ, lambda *head: started.extend(head))
        return Response(int(started[0][:3]), dict(started[1]), iter(chunks))

    def cookie(self) -> str:
        code = self.request("/api/console-link", key=ALICE).json["code"]
        return self.request("/api/sign-in", {"code": code}).headers["Set-Cookie"].partition(";")[0]

    def alice(self) -> Caller:
        headers = sign(
            ALICE, "GET", "/", {"Host": "h"}, b"", region="us-east-1", service="dynamodb", now_ms=SystemClock.wall_ms()
        )
        pairs = [(name.lower().encode(), value.encode()) for name, value in headers.items()]
        return self.gate.caller_of(self.gate.verify(b"GET", b"/", pairs, b"", service="dynamodb", source_ip=""))


@pytest.fixture
def port(tmp_path: Path) -> AdminPort:
    return AdminPort(tmp_path)


def test_every_admin_route_has_the_expected_iam_action(port: AdminPort) -> None:
    expected = ACTIONS | dict.fromkeys((*FOR_ANY_PRINCIPAL, "/api/sign-in"), "")
    assert {path: route.action for path, route in routes.ROUTES.items()} == expected
    assert port.request("/api/other", role="operator").status == 404
    manual = (Path(__file__).parents[2] / "docs" / "operations" / "admin_port.md").read_text(encoding="utf-8")
    assert [action for action in ACTIONS.values() if f"`{action}`" not in manual] == []


@pytest.mark.parametrize("mode", MODES)
def test_unauthenticated_request_gets_only_the_sign_in_page(tmp_path: Path, mode: str) -> None:
    port = AdminPort(tmp_path, *MODES[mode])
    assert {port.request(path, Cookie="session=guess").status for path in routes.ROUTES} == {401}
    assert b'name="sign-in" content="required"' in next(port.request("/").chunks)


def test_cluster_without_authentication_serves_admin_routes_to_anyone(tmp_path: Path) -> None:
    port = AdminPort(tmp_path, has_file=False, is_tls=False)
    assert {port.request(path).status for path in (*ACTIONS, *FOR_ANY_PRINCIPAL)} == {200}


@pytest.mark.parametrize("mode", ["both", "TLS only"])
@pytest.mark.parametrize("role", ["operator", "router", "node", "monitor"])
def test_certificate_role_determines_the_allowed_routes(tmp_path: Path, mode: str, role: str) -> None:
    port, paths = AdminPort(tmp_path, *MODES[mode]), {*ACTIONS, *FOR_ANY_PRINCIPAL}
    allowed = {path for path in paths if port.request(path, role=role).status == 200}
    assert allowed == (paths if role in ("operator", "router") else {"/metrics"})


@pytest.mark.parametrize("is_tls", [True, False])
def test_each_route_is_forbidden_if_its_iam_action_is_denied(tmp_path: Path, is_tls: bool) -> None:
    port = AdminPort(tmp_path, is_tls=is_tls)
    for action in set(ACTIONS.values()):
        port.change_alice(EVERYTHING, deny(action))
        statuses = {path: port.request(path, key=ALICE).status for path in ACTIONS}
        assert statuses == {path: 403 if needed == action else 200 for path, needed in ACTIONS.items()}


def test_request_signature_takes_precedence_over_a_client_certificate(port: AdminPort) -> None:
    assert port.request("/api/dynamodb/Scan", key=ALICE, role="operator").json.endswith(":user/alice")
    assert port.request("/api/dynamodb/Scan", key=Credentials("ALICE", "wrong"), role="operator").status == 401


def test_router_without_tls_can_access_only_the_counters_endpoint(tmp_path: Path) -> None:
    port = AdminPort(tmp_path, is_tls=False)
    proof: dict[str, Any] = {ROUTER_HEADER: router_proof(port.gate)}
    assert [path for path in routes.ROUTES if port.request(path, **proof).status == 200] == ["/api/counters"]


@pytest.mark.parametrize(
    ("path", "denial"),
    [
        ("/api/transactions", deny("dynamodb:Scan", SALARIES)),
        (
            "/api/transactions",
            deny("dynamodb:Scan", SALARIES, Condition={"StringNotEqualsIfExists": {"dynamodb:Select": "COUNT"}}),
        ),
        ("/api/triggers", deny("dynamodb:GetRecords", f"{SALARIES}/stream/*")),
        ("/api/triggers", deny("lambda:ListEventSourceMappings")),
        ("/api/backups", deny("dynamodb:ListBackups", f"{SALARIES}/backup/*")),
        ("/api/backups", deny("dynamodb:DescribeContinuousBackups", SALARIES)),
        ("/api/encryption", deny("dynamodb:DescribeTable", SALARIES)),
        ("/api/regions", deny("dynamodb:DescribeTable", SALARIES)),
    ],
)
def test_cluster_wide_report_is_denied_if_access_to_any_table_is_denied(
    port: AdminPort, path: str, denial: dict[str, Any]
) -> None:
    port.change_alice(EVERYTHING, denial)
    response = port.request(path, key=ALICE)
    assert response.status == 403
    assert denial["Action"] in response.json["error"]


@pytest.mark.parametrize("denial", [deny("dynamodb:ListTables"), deny("dynamodb:DescribeTable", SALARIES)])
def test_metrics_hide_table_names_from_callers_without_describe_permission(
    port: AdminPort, denial: dict[str, Any]
) -> None:
    assert port.request("/metrics", key=ALICE).json == "all"
    port.change_alice(EVERYTHING, denial)
    assert port.request("/metrics", key=ALICE).json == {}
    assert port.request("/metrics", role="monitor").json == "all"


def test_access_denied_error_hides_table_names_from_a_caller_without_list_tables(port: AdminPort) -> None:
    port.change_alice(EVERYTHING, deny("dynamodb:*", SALARIES), deny("dynamodb:ListTables"))
    assert "Salaries" not in port.request("/api/encryption", key=ALICE).json["error"]


@pytest.mark.parametrize(
    "needs",
    [
        routes.schedule_needs({"table": "Salaries"}, "us-east-1"),
        list(routes.backup_needs({"backups": [{"arn": f"{SALARIES}/backup/1"}], "jobs": []})),
        list(routes.backup_needs({"backups": [], "jobs": [{"kind": "export", "id": "1", "table_arn": SALARIES}]})),
    ],
    ids=["schedule", "backup", "export"],
)
def test_deny_on_table_subresources_also_applies_to_backups_and_exports(port: AdminPort, needs: list[Any]) -> None:
    port.rights.require(port.alice(), needs)
    port.change_alice(EVERYTHING, deny("dynamodb:*", f"{SALARIES}/*"))
    with pytest.raises(Refusal, match="explicit deny"):
        port.rights.require(port.alice(), needs)


def test_permission_changes_apply_to_an_open_event_stream(port: AdminPort) -> None:
    events = port.request("/api/state", Cookie=port.cookie()).chunks
    next(events)
    assert next(events).count(b"Salaries") == 4
    port.change_alice(EVERYTHING, deny("dynamodb:DescribeTable", SALARIES))
    shown = next(events)
    assert (b"Salaries" in shown, b"disk of n1" in shown, b"n1 is up" in shown) == (False, True, True)
    port.change_alice(EVERYTHING, deny("trizone:DescribeCluster"))
    assert next(events, None) is None


@pytest.mark.parametrize("mode", MODES)
def test_sign_in_link_starts_exactly_one_session(tmp_path: Path, mode: str) -> None:
    has_file, is_tls = MODES[mode]
    port = AdminPort(tmp_path, has_file, is_tls)
    link = port.request("/api/console-link", key=ALICE if has_file else None, role="" if has_file else "operator").json
    cookie, *attributes = port.request("/api/sign-in", link).headers["Set-Cookie"].split("; ")
    assert {"HttpOnly", "SameSite=Strict"} <= set(attributes)
    assert ("Secure" in attributes) == is_tls
    assert port.request("/api/sign-in", link).status == 401
    assert port.request("/api/dynamodb/Scan", Cookie=f"other=1; {cookie}").json == link["principal"]
    assert port.request("/api/console-link", Cookie=cookie).status == 403
    assert port.request("/api/dynamodb/Scan", Cookie=cookie, Origin="https://other.example").status == 403


def test_sign_in_link_expires(port: AdminPort) -> None:
    link = port.request("/api/console-link", key=ALICE).json
    port.clock.advance(limits.LINK_S)
    assert port.request("/api/sign-in", link).status == 401


@pytest.mark.parametrize("ending", ["sign out", "expiry", "machine sleep", "new secret"])
def test_admin_event_stream_closes_when_the_login_session_ends(port: AdminPort, ending: str) -> None:
    cookie = port.cookie()
    events = port.request("/api/state", Cookie=cookie).chunks
    next(events)
    assert next(events).startswith(b"data:")
    if ending == "sign out":
        port.request("/api/sign-out", Cookie=cookie)
    elif ending == "expiry":
        port.clock.advance(limits.SESSION_S)
    elif ending == "machine sleep":
        port.clock.slept_s += limits.SESSION_S
    else:
        port.change_alice(EVERYTHING, secret="another-secret-key-of-alice")
    assert next(events, None) is None
    assert port.request("/api/session", Cookie=cookie).status == 401


def test_sessions_and_streams_end_when_their_certificate_expires(port: AdminPort) -> None:
    link = port.request("/api/console-link", role="operator").json
    cookie = port.request("/api/sign-in", link).headers["Set-Cookie"].partition(";")[0]
    streams = [port.request("/api/state", Cookie=cookie).chunks, port.request("/api/state", role="operator").chunks]
    port.clock.advance(CERTIFICATE_S - 1)
    assert all(next(events) and next(events) for events in streams)
    port.clock.advance(1)
    assert [next(events, None) for events in streams] == [None, None]
    assert port.request("/api/session", Cookie=cookie).status == 401


def test_a_malformed_origin_is_refused(port: AdminPort) -> None:
    assert port.request("/api/session", Origin="http://[").status == 403


def test_source_ip_condition_is_checked_against_the_browser_address(port: AdminPort) -> None:
    port.change_alice(EVERYTHING, deny("*", Condition={"NotIpAddress": {"aws:SourceIp": "10.0.0.1/32"}}))
    cookie = port.cookie()
    assert [port.request("/api/counters", Cookie=cookie, ip=ip).status for ip in ("10.0.0.1", "10.0.0.2")] == [200, 403]


def test_policy_conditions_use_the_user_agent_of_the_browser(port: AdminPort) -> None:
    port.change_alice(EVERYTHING, deny("*", Condition={"StringLike": {"aws:UserAgent": "*Old*"}}))
    cookie = port.cookie()
    assert [port.request("/api/counters", Cookie=cookie, User_Agent=agent).status for agent in ("New", "Old")] == [
        200,
        403,
    ]


def test_user_with_too_many_secrets_loses_the_oldest() -> None:
    store: SecretStore[int] = SecretStore(lambda: 0.0, 1, total_max=3, per_owner_max=2)
    secrets = [store.add(owner, number) for number, owner in enumerate(("bob", "alice", "alice", "alice"))]
    assert [store.get(secret) for secret in secrets] == [0, None, 2, 3]
    with pytest.raises(StoreFull):
        store.add("carol", 4)


def test_slowly_sent_request_is_disconnected_after_the_timeout(port: AdminPort) -> None:
    server = AdminServer("127.0.0.1", 0, port.application, tls=None, request_s_max=0.1)
    server.start()
    try:
        with closing(socket.create_connection(("127.0.0.1", server.server_port), timeout=0.02)) as client:
            client.sendall(b"GET / HTTP/1.1\r\nX-Slow: ")
            for _ in range(250):
                with suppress(TimeoutError):
                    assert client.recv(1) == b""
                    return
                client.sendall(b"x")
            pytest.fail("the connection is still open")
    finally:
        server.stop()


def test_idle_connections_are_evicted_to_admit_a_request(port: AdminPort) -> None:
    server = AdminServer("127.0.0.1", 0, port.application, tls=None, request_s_max=600)
    server.start()
    with ExitStack() as stack:
        stack.callback(server.stop)
        for _ in range(limits.CONNECTIONS_MAX + 1):
            client = stack.enter_context(socket.create_connection(("127.0.0.1", server.server_port), timeout=10))
        client.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
        assert client.recv(12) == b"HTTP/1.0 401"


def test_oversized_headers_close_the_connection(port: AdminPort) -> None:
    server = AdminServer("127.0.0.1", 0, port.application, tls=None, request_s_max=600)
    server.start()
    with ExitStack() as stack:
        stack.callback(server.stop)
        client = stack.enter_context(socket.create_connection(("127.0.0.1", server.server_port), timeout=10))
        client.sendall(b"GET /metrics HTTP/1.0\r\n" + b"X: %b\r\n" % (b"x" * 60_000) * 40 + b"\r\n")
        assert client.recv(12) == b""
