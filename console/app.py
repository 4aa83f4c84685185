"""The admin port's WSGI application: `/metrics` for Prometheus, the console at `/`, and its API under `/api/`.

Invariants: only the page's files and the sign-in route are served without authorization. Every request except
`/metrics` passes console.guard first. The console's responses carry headers that block other sites.
"""

from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing, suppress
from http import HTTPStatus
from pathlib import Path
from typing import Any, Protocol

import orjson

from access.callers import Caller
from console import guard, limits, routes
from console.dax import DaxBridge
from console.keys import KeysBridge
from console.peers import SocketAddress
from console.replies import Refusal, Reply
from console.request_faults import RequestFaultBridge
from console.requests import RequestsBridge
from console.reset import ResetBridge
from console.rights import Rights, SnapshotFilter
from console.sign_in import SignIn, Visitor
from console.splits import SplitBridge
from console.throttling import ThrottlingBridge
from console.watcher import TooManyViewers
from console.write_hold import WriteHoldBridge
from runtime import origins
from runtime.clock import SystemClock
from runtime.wsgi import UnreadableBody, read_body
from topology.base.faults import table_json

PAGE = Path(__file__).parent / "page"
TOKEN_MARK = b"{{token}}"
REGION_MARK = b"{{region}}"
SIGN_IN_MARK = b"{{sign-in}}"
_TYPES = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}
# The key in the WSGI environment under which console.server stores the peer's address and the local one.
CONNECTION_ENDS = "trizone.connection_ends"
# The page may load only from its own origin, and no other page may frame it.
_HEADERS = [
    (
        "Content-Security-Policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self';"
        " base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ),
    ("X-Content-Type-Options", "nosniff"),
    ("Referrer-Policy", "no-referrer"),
    ("Cross-Origin-Resource-Policy", "same-origin"),
    ("Cross-Origin-Opener-Policy", "same-origin"),
    ("Cache-Control", "no-store"),
]

Environ = dict[str, Any]
StartResponse = Callable[..., Any]
Wsgi = Callable[[Environ, StartResponse], Iterable[bytes]]


class Console(Protocol):
    """The backend of the application, implemented in console.router_console. Reports are returned as JSON."""

    token: str
    cluster_id: str
    own_region: str
    host_names: frozenset[str]
    allowed_origins: tuple[str, ...]
    sign_in: SignIn
    rights: Rights
    dax: DaxBridge
    keys: KeysBridge
    request_faults: RequestFaultBridge
    requests: RequestsBridge
    resets: ResetBridge
    splits: SplitBridge
    throttling: ThrottlingBridge
    write_hold: WriteHoldBridge

    def snapshots(self) -> Generator[bytes]:
        """Yield snapshots of the cluster as they are taken. Raises TooManyViewers."""
        ...

    def counters(self) -> bytes:
        """Return this router's request counters, for the console of another router."""
        ...

    def transactions(self) -> bytes: ...

    def raft(self, request: dict[str, Any]) -> bytes: ...

    def triggers(self) -> bytes: ...

    def archive(self) -> bytes:
        """Return the fingerprint of the archive, as this router sees it."""
        ...

    def backups(self, caller: Caller) -> bytes:
        """Return the backups, recovery windows, jobs and schedules."""
        ...

    def access(self, caller: Caller) -> bytes:
        """Return the error that kept the access file from being reloaded, if any, and the policy warnings."""
        ...

    def regions(self) -> bytes:
        """Return the regions, global tables, links and replication lags."""
        ...

    def encryption(self) -> bytes:
        """Return the root key in use, the KMS and the encrypted tables."""
        ...

    def rotate_root_key(self, request: dict[str, Any]) -> bytes:
        """Switch to another version of the root key."""
        ...

    def link(self, body: bytes) -> bytes:
        """Delay, pause or resume the link between two regions."""
        ...

    def schedule(self, caller: Caller, request: dict[str, Any], region: str) -> bytes:
        """Add, change or remove a backup schedule."""
        ...

    def call(self, caller: Caller, name: str, body: bytes, region: str, host: str) -> Reply:
        """Run the DynamoDB operation `name`."""
        ...

    def set_load(self, visitor: Visitor, request: dict[str, Any]) -> bytes: ...

    def inject_fault(self, request: dict[str, Any], token: str, ends: tuple[SocketAddress, SocketAddress]) -> Reply:
        """Inject the fault in `request`. `ends` holds the peer's socket address and the local one."""
        ...


class Application:
    def __init__(self, console: Console, metrics: Wsgi, metrics_without_tables: Wsgi) -> None:
        self._console = console
        self._metrics = metrics
        self._metrics_without_tables = metrics_without_tables
        # The files are read once, so that an upgrade on disk cannot mix a page with scripts of another version.
        self._files = {f"/{path.name}": path.read_bytes() for path in PAGE.iterdir() if path.suffix in _TYPES}
        self._files["/fault_table.js"] = b"export const FAULTS = %b;" % orjson.dumps(table_json())
        index = self._files.pop("/index.html")
        index = index.replace(REGION_MARK, console.own_region.encode())
        index = index.replace(SIGN_IN_MARK, b"required" if console.sign_in.is_required else b"")
        self._files["/"] = index.replace(TOKEN_MARK, console.token.encode())

    def __call__(self, environ: Environ, start_response: StartResponse) -> Iterable[bytes]:
        try:
            # The API has a stricter rule, which no setting relaxes.
            is_other_page = not (environ["PATH_INFO"].startswith("/api/") or guard.is_own_page(environ))
            if is_other_page and (reason := origins.refusal(environ.get("HTTP_ORIGIN"), self._console.allowed_origins)):
                raise Refusal(HTTPStatus.FORBIDDEN, reason)
            if environ["PATH_INFO"].rstrip("/") == routes.METRICS:
                _, caller = self._authorize(environ, routes.METRICS, b"")
                sees_tables = self._console.rights.sees_table_metrics(caller)
                return (self._metrics if sees_tables else self._metrics_without_tables)(environ, start_response)
            if environ["PATH_INFO"] == routes.STATE:
                return self._stream(environ, start_response)
            reply = self._respond(environ)
        except Refusal as refusal:
            reply = Reply(orjson.dumps({"error": refusal.text}), status=refusal.status)
        return self._send(reply, start_response)

    @staticmethod
    def _send(reply: Reply, start_response: StartResponse) -> Iterable[bytes]:
        status = HTTPStatus(reply.status)
        length = ("Content-Length", str(len(reply.body)))
        start_response(f"{status.value} {status.phrase}", [*reply.headers, length, *_HEADERS])
        return [reply.body]

    def _respond(self, environ: Environ) -> Reply:
        self._require_host(environ)
        path, method = environ["PATH_INFO"], environ["REQUEST_METHOD"]
        if path in self._files:
            _require_method(method, "GET")
            suffix = Path(path).suffix or ".html"
            return Reply(self._files[path], content_type=_TYPES[suffix])
        if not path.startswith("/api/"):
            raise Refusal(HTTPStatus.NOT_FOUND, f"{path} not found; use / for the console or /metrics for metrics")
        self._require_own_page(environ)
        name = routes.route_name(path)
        if name not in routes.ROUTES:
            raise Refusal(HTTPStatus.NOT_FOUND, f"{path} not found")
        _require_method(method, routes.ROUTES[name].method)
        if method == "POST" and not guard.has_token(environ, self._console.token):
            raise Refusal(
                HTTPStatus.FORBIDDEN, "console token is missing or predates a router restart; reload the page"
            )
        # Read the body even if it is unused: closing with unread bytes resets the connection and truncates the
        # response.
        body = _body(environ) if method == "POST" else b""
        if name == routes.SIGN_IN:
            return Reply(b"{}", headers=[self._console.sign_in.start_session(str(_object(body).get("code")))])
        self._console.resets.wait()
        result = self._run(name, *self._authorize(environ, name, body), environ, body)
        return result if isinstance(result, Reply) else Reply(result)

    def _authorize(self, environ: Environ, name: str, body: bytes) -> tuple[Visitor, Caller]:
        visitor = self._console.sign_in.identify(environ, name, body)
        caller = self._console.sign_in.caller_of(visitor)
        self._console.rights.require_route(caller, name)
        return visitor, caller

    def _run(self, name: str, visitor: Visitor, caller: Caller, environ: Environ, body: bytes) -> Reply | bytes:
        """Serve a route that the caller may use."""
        console, region = self._console, environ.get("HTTP_X_TRIZONE_REGION", "")
        operation, fault_token = environ["PATH_INFO"].rpartition("/")[2], environ.get("HTTP_X_TRIZONE_FAULT_TOKEN", "")
        handlers: dict[str, Callable[[], Reply | bytes]] = {
            routes.COUNTERS: console.counters,
            routes.DYNAMODB: lambda: console.call(caller, operation, body, region, environ["HTTP_HOST"]),
            "/api/access": lambda: console.access(caller),
            "/api/archive": console.archive,
            "/api/backups": lambda: console.backups(caller),
            "/api/console-link": lambda: self._link(visitor, caller),
            "/api/dax": lambda: console.dax.report(),
            "/api/dax-flush": lambda: console.dax.flush(),
            "/api/dax-ttls": lambda: console.dax.set_ttls(_object(body)),
            "/api/encryption": console.encryption,
            "/api/faults": lambda: console.inject_fault(_object(body), fault_token, environ[CONNECTION_ENDS]),
            "/api/hold-write": lambda: console.write_hold.command(_object(body)),
            "/api/key-hash": lambda: console.splits.key_hash(_object(body), region or console.own_region),
            "/api/keys": lambda: console.keys.report(caller, _object(body), region),
            "/api/links": lambda: console.link(body),
            routes.LOAD: lambda: console.set_load(visitor, _object(body)),
            "/api/raft": lambda: console.raft(_object(body)),
            "/api/regions": console.regions,
            "/api/request-faults": lambda: console.request_faults.command(_object(body)),
            "/api/requests": lambda: console.requests.read(caller, _object(body)),
            routes.RESET: lambda: console.resets.reset(caller, _object(body)),
            "/api/reset-result": lambda: console.resets.result(caller),
            "/api/root-key": lambda: console.rotate_root_key(_object(body)),
            "/api/schedules": lambda: console.schedule(caller, _object(body), region),
            "/api/session": lambda: self._session(caller),
            "/api/sign-out": lambda: Reply(b"{}", headers=[console.sign_in.end_session(visitor)]),
            "/api/split": lambda: console.splits.split(_object(body)),
            "/api/table-revisions": lambda: console.resets.revisions(),
            "/api/throttle": lambda: console.throttling.switch(_object(body)),
            "/api/throttling": lambda: console.throttling.report(),
            # For CLI commands. A caller that gets this far could also read the token from the page.
            "/api/token": lambda: orjson.dumps({"token": console.token, "cluster_id": console.cluster_id}),
            "/api/transactions": console.transactions,
            "/api/triggers": console.triggers,
        }
        return handlers[name]()

    def _link(self, visitor: Visitor, caller: Caller) -> bytes:
        code = self._console.sign_in.new_link(visitor)
        return orjson.dumps({"code": code, "principal": caller.principal.arn, "expires_in_s": limits.LINK_S})

    def _session(self, caller: Caller) -> bytes:
        """Return the caller's principal and, if it may not read the cluster's state, the reason.

        The page needs this route because a browser cannot read the error response of a refused event stream.
        """
        denial = self._console.rights.denial(caller, routes.STATE)
        return orjson.dumps({"principal": caller.principal.arn, "state_denial": denial})

    def _stream(self, environ: Environ, start_response: StartResponse) -> Iterable[bytes]:
        """Stream snapshots of the cluster as server-sent events."""
        self._require_host(environ)
        self._require_own_page(environ)
        _require_method(environ["REQUEST_METHOD"], "GET")
        visitor, _ = self._authorize(environ, routes.STATE, b"")
        try:
            snapshots = self._console.snapshots()
        except TooManyViewers:
            text = f"too many console pages are open on this router (limit {limits.VIEWERS_MAX}); close one"
            raise Refusal(HTTPStatus.SERVICE_UNAVAILABLE, text) from None
        start_response("200 OK", [("Content-Type", "text/event-stream"), *_HEADERS])
        return self._events(visitor, snapshots)

    def _events(self, visitor: Visitor, snapshots: Generator[bytes]) -> Iterator[bytes]:
        """Yield the events of a stream until the visitor's session ends or its permission is revoked."""
        visible = SnapshotFilter(self._console.rights, SystemClock.monotonic)
        with closing(snapshots), suppress(Refusal):
            # Send something immediately, so that the browser reports the stream as open.
            yield b"retry: 500\n\n"
            for unfiltered in snapshots:
                snapshot = visible.apply(self._console.sign_in.caller_of(visitor), unfiltered)
                yield b"data: %b\n\n" % snapshot if snapshot else b": nothing new\n\n"

    def _require_host(self, environ: Environ) -> None:
        host = environ.get("HTTP_HOST", "")
        if not guard.is_known_host(host, self._console.host_names):
            text = f"unknown host name {host!r}; open the console at the router's IP address or at localhost"
            raise Refusal(HTTPStatus.MISDIRECTED_REQUEST, text)

    @staticmethod
    def _require_own_page(environ: Environ) -> None:
        if not guard.is_own_page(environ):
            raise Refusal(HTTPStatus.FORBIDDEN, "cross-origin requests are not allowed")


def _require_method(method: str, wanted: str) -> None:
    if method != wanted:
        raise Refusal(HTTPStatus.METHOD_NOT_ALLOWED, f"method not allowed; use {wanted}")


def _body(environ: Environ) -> bytes:
    try:
        return read_body(environ, limits.BODY_BYTES_MAX)
    except UnreadableBody as error:
        raise Refusal(*error.args) from error


def _object(body: bytes) -> dict[str, Any]:
    try:
        value = orjson.loads(body)
    except orjson.JSONDecodeError as error:
        raise Refusal(HTTPStatus.BAD_REQUEST, f"the request body is not valid JSON: {error}") from error
    if not isinstance(value, dict):
        raise Refusal(HTTPStatus.BAD_REQUEST, "the request body must be a JSON object")
    return value
