"""The state that all connections of the HTTP endpoint share.

Invariant: connections, buffered body bytes and waiting times are bounded. One timer sweeps all connections, and one
callback per event loop turn flushes all responses.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple, Protocol

from access.callers import NOBODY, UNRESTRICTED, Caller
from dynamo.errors import DynamoError, internal_server_error
from router import limits
from router.access.gate import Gate
from router.access.rate_limit import RateLimit, rate_exceeded
from router.access.recordings import Recordings
from router.access.sts import Sts, action_of
from router.counts import Counts
from router.http import refusals
from router.http.authentication import respond_with_error
from router.http.cloudwatch import query_refusal
from router.http.codings import decompress, request_codings
from router.http.exchange import Exchange
from router.http.protocol import HttpConnection
from router.http.responses import TEXT_TYPE, XML_TYPE, ResponseWriter
from router.http.special import OriginCheck
from router.operations.call import Call
from router.operations.registry import CORE_OPERATIONS
from runtime import compiled
from runtime.clock import Clock
from runtime.compression import TooLarge
from runtime.logs import get_logger
from runtime.memory import MemoryBudget
from runtime.offload import Offload
from wire.router_health import HEALTH_PATH, NO_CATALOG, STOPPING, RouterHealth

log = get_logger()

# The operations that a single node serves.
_TRACED_METRICS: Final = frozenset(
    CORE_OPERATIONS.metric_names.index(name) for name in ("GetItem", "PutItem", "UpdateItem", "DeleteItem", "Query")
)


class Dispatching(Protocol):
    """The server's interface to router.operations.registry."""

    def dispatch(self, target: bytes, call: Call) -> None:
        """Start the operation that `target` names. The operation responds through `call`."""
        ...


class Hold(Protocol):
    """Delays requests and responses for a test (router.http.write_hold), and later hands them back to the server."""

    def holds_request(self, exchange: Exchange) -> bool: ...

    def holds_response(self, exchange: Exchange) -> bool: ...


class HealthSource(NamedTuple):
    """What the health checks report."""

    ready: Callable[[], bool]
    reaches_majority: Callable[[], bool]
    # Calls back with the reason why writes fail, or with "".
    write_check: Callable[[Callable[[str], None]], None]
    # The router's id and the cluster's.
    identity: tuple[str, str]


class HttpServer:
    """Admits connections and dispatches their complete requests to the operations.

    - `sdk_address` is reported to SDK clients that connect to this port by mistake.
    - `responding_node` returns the node whose result is being handled, such as `n1;az-a`, for traced responses.
    - `rest` is offered requests for other paths or services, with method and path. It returns whether it will respond.
    - `gate` checks signatures. Without one, every request is accepted. `rate_limit` is set for a private link.
    - `shared_region` and `rejects_ping` come from the `dynamodb_local` section of the settings.
    - `keeps_heads` makes exchanges keep their header lines for the request log.
    - `origins` decides which web pages may send requests. By default, only those on this machine may.
    """

    def __init__(
        self,
        *,
        operations: Dispatching,
        counts: Counts,
        clock: Clock,
        responses: ResponseWriter,
        health: HealthSource,
        body_bytes_max: int,
        connections_max: int,
        memory: MemoryBudget | None = None,
        sdk_address: str = "",
        responding_node: Callable[[], str] = lambda: "",
        rest: Callable[[Exchange, bytes, bytes], bool] | None = None,
        gate: Gate | None = None,
        recordings: Recordings | None = None,
        rate_limit: RateLimit | None = None,
        shared_region: str = "",
        rejects_ping: bool = False,
        keeps_heads: bool = False,
        origins: OriginCheck | None = None,
    ) -> None:
        self.origins = origins or OriginCheck(())
        self.keeps_heads = keeps_heads
        self.shared_region = shared_region
        self._rejects_ping = rejects_ping
        self.rest = rest
        self.hold: Hold | None = None
        self.gate = gate
        self.checks_signatures = gate is not None
        self._recordings = recordings
        self._rate_limit = rate_limit
        self._sts = Sts(gate, clock.wall_ms)
        self.counts = counts
        self.responses = responses
        self.body_bytes_max = body_bytes_max
        self.body_bytes_buffered = 0
        # A coarse clock, updated by the sweep. Connections timestamp their activity with it to avoid clock calls.
        self.now_s = clock.monotonic()
        self.sdk_address = sdk_address
        self._clock = clock
        self._operations = operations
        self._health_source = health
        self._responding_node = responding_node
        self._connections_max = connections_max
        self._memory = MemoryBudget(2 * limits.BODY_BYTES_BUFFERED_MAX) if memory is None else memory
        self.body_bytes_buffered_max = min(limits.BODY_BYTES_BUFFERED_MAX, self._memory.bytes_max // 2)
        # Unauthenticated peers may use only a part of the body buffer.
        self.unverified_bytes_buffered = 0
        self.unverified_bytes_buffered_max = min(
            limits.UNVERIFIED_BYTES_BUFFERED_MAX, max(body_bytes_max, self.body_bytes_buffered_max // 2)
        )
        # Connections that have not sent a correct signature yet, oldest first.
        self._unverified: dict[HttpConnection, None] = {}
        # The response bytes buffered for each client that is not reading them.
        self._unread: dict[HttpConnection, int] = {}
        self._connections: set[HttpConnection] = set()
        # The requests that arrived in this event loop turn, and those that got their responses in it.
        self._arrived: list[Exchange] = []
        self._completed: list[Exchange] = []
        # Requests from earlier turns that have not been started yet.
        self._waiting: deque[Exchange] = deque()
        self._sweep_timer: asyncio.TimerHandle | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._drained: asyncio.Event | None = None
        self._draining = self._shedding = False

    # --- lifecycle -------------------------------------------------------------------------------------------------

    def attach(self, loop: asyncio.AbstractEventLoop) -> None:
        """Bind the server to `loop`, and start the sweep timer."""
        self._loop = loop
        self._sweep_timer = loop.call_later(limits.SWEEP_INTERVAL_MS / 1000, self._sweep)
        self.offload = Offload(loop, "codings", waiting_max=limits.CODINGS_WAITING_MAX)

    def shed_connections(self) -> None:
        """Close each connection after its next operation, so that its client reconnects through the load balancer.

        This prepares for `drain`, which closes idle connections although a request may be on its way.
        """
        self._shedding = True

    def drain(self) -> asyncio.Event:
        """Refuse new connections, and close each open one after its responses. The event is set when none is left."""
        self._draining = True
        self._drained = drained = asyncio.Event()
        for connection in list(self._connections):
            connection.drain()
        if not self._connections:
            drained.set()
        return drained

    def close(self) -> None:
        """Abort all connections, and stop the sweep timer and the compression thread."""
        for connection in list(self._connections):
            connection.abort()
        if self._sweep_timer is not None:
            self._sweep_timer.cancel()
        self.offload.close()

    # --- called by connections ----------------------------------------------------------------------------------

    def admit(self, connection: HttpConnection) -> bool:
        """Register a connection, or return False if the server is full or draining.

        A full server evicts its oldest unauthenticated connection, so that such peers cannot lock clients out.
        """
        if len(self._connections) >= self._connections_max and self._unverified:
            oldest = next(iter(self._unverified))
            self.remove(oldest)
            oldest.abort()
            self.counts.connections_refused += 1
        if self._draining or len(self._connections) >= self._connections_max:
            return False
        self._connections.add(connection)
        if self.checks_signatures:
            self._unverified[connection] = None
        self.counts.connections = len(self._connections)
        return True

    def closing_tls(self, stop_waiting: Callable[[], None]) -> None:
        """While draining, limit the wait for a TLS peer to confirm the close, which an idle client never does."""
        if self._draining and self._loop is not None:
            self._loop.call_later(limits.TLS_CLOSE_MS_MAX / 1000, stop_waiting)

    def mark_verified(self, connection: HttpConnection) -> None:
        self._unverified.pop(connection, None)

    def initial_caller(self, access_key: str) -> Caller:
        """Return the caller of a request with this access key, before any signature has been checked."""
        if self.checks_signatures:
            return NOBODY
        return UNRESTRICTED if self._recordings is None else self._recordings.unchecked_caller(access_key)

    def is_within_rate(self, exchange: Exchange, service: str) -> bool:
        """Count an authenticated request against the rate limit. If it exceeds it, send an error and return False."""
        if self._rate_limit is None or self._rate_limit.take():
            return True
        self.counts.rate_limited += 1
        respond_with_error(exchange, service, rate_exceeded())
        return False

    def remove(self, connection: HttpConnection) -> None:
        self.writing_resumed(connection)
        self._connections.discard(connection)
        self._unverified.pop(connection, None)
        self.counts.connections = len(self._connections)
        if self._drained is not None and not self._connections:
            self._drained.set()

    def writing_paused(self, connection: HttpConnection, unread_bytes: int) -> None:
        """Charge the buffered responses of a slow client to the memory budget."""
        self._unread[connection] = unread_bytes
        self._memory.take(unread_bytes)

    def writing_resumed(self, connection: HttpConnection) -> None:
        """Stop counting a connection's unsent responses against the memory budget: they were sent, or it has closed."""
        self._memory.take(-self._unread.pop(connection, 0))

    def send(self, exchange: Exchange) -> None:
        """Schedule the exchange's encoded response to be written after the current batch of results."""
        if self.hold is not None and self.hold.holds_response(exchange):
            return
        completed = self._completed
        completed.append(exchange)
        if len(completed) == 1:
            assert self._loop is not None, "attach comes before connections"
            self._loop.call_soon(self._flush)

    def encode(self, exchange: Exchange, body: bytes) -> bool:
        """Encode a large response in the compression thread, then send it. Returns False if its queue is full."""

        def encoded(result: bytes | Exception) -> None:
            if isinstance(result, Exception):
                log.error("answer_not_encoded", exc_info=result)
                exchange.connection.abort()
                return
            exchange.encoded = result
            self.send(exchange)

        return self.offload.run(partial(self.responses.ok, body), encoded)

    def _flush(self) -> None:
        completed, self._completed = self._completed, []
        now_s = self._clock.monotonic()
        counts = self.counts
        for exchange in completed:
            if exchange.received_at:
                counts.in_flight -= 1
                counts.observe(exchange.metric, exchange.error_code, now_s - exchange.received_at, exchange.subject)
        # Write in a separate loop: a write runs the kernel's network code, which leaves the CPU caches cold.
        for exchange in completed:
            exchange.connection.flush()

    def decompress(self, exchange: Exchange, content_encoding: bytes, proceed: Callable[[], None]) -> None:
        """Decompress the request's body and call `proceed`, or respond with an error."""
        try:
            codings = request_codings(content_encoding)
            plain = self._decompress_small(exchange.body, codings)
        except DynamoError as error:
            exchange.fail(error)
            return
        ended = partial(self._decompressed, exchange, proceed)
        if plain is not None:
            ended(plain)
        elif not self.offload.run(partial(decompress, exchange.body, codings, self.body_bytes_max), ended):
            exchange.respond(503, refusals.BUSY)

    def _decompress_small(self, body: bytes, codings: list[bytes]) -> bytes | None:
        """Return the decompressed body, or None if it is too large to decompress on the event loop."""
        bytes_max = min(limits.CODED_ON_LOOP_BYTES_MAX, self.body_bytes_max)
        if codings and len(body) > bytes_max:
            return None
        try:
            return decompress(body, codings, bytes_max)
        except TooLarge:
            return None

    def _decompressed(self, exchange: Exchange, proceed: Callable[[], None], body: bytes | Exception) -> None:
        if isinstance(body, bytes):
            exchange.body = body
            proceed()
        elif isinstance(body, TooLarge):
            self.counts.refuse(413)
            exchange.respond(413, refusals.BODY_TOO_LARGE)
        elif isinstance(body, DynamoError):
            exchange.fail(body)
        else:
            log.error("body_not_unpacked", exc_info=body)
            exchange.fail(internal_server_error())

    def serve_query(self, exchange: Exchange, form: bytes) -> bool:
        """Serve a request in the AWS query protocol, which STS uses. Returns False if `form` names no action."""
        if refusal := query_refusal(form):
            respond_with_error(exchange, "sts", refusal)
            return True
        action = action_of(form)
        if action:
            request_id = self.responses.new_request_id()
            status, body = self._sts.response(action, form, exchange.caller, exchange.region, request_id)
            exchange.respond(status, body, content_type=XML_TYPE)
        return bool(action)

    def _serve_other_service(self, exchange: Exchange) -> bool:
        if not exchange.target:
            return self.serve_query(exchange, exchange.body)
        if self._recordings is not None and self._recordings.take(exchange):
            return True
        return self.rest is not None and self.rest(exchange, b"POST", b"/")

    def handle_operation(self, exchange: Exchange) -> None:
        """Route a `POST /` to a DynamoDB operation, or to another service if its target is not DynamoDB's."""
        if not exchange.target.startswith(b"DynamoDB") and self._serve_other_service(exchange):
            return
        if self.hold is None or not self.hold.holds_request(exchange):
            self.enqueue(exchange)

    def enqueue(self, exchange: Exchange) -> None:
        """Queue an operation, to be started after this event loop turn has read all its input."""
        arrived = self._arrived
        arrived.append(exchange)
        if len(arrived) == 1 and not self._waiting:
            assert self._loop is not None, "attach comes before connections"
            self._loop.call_soon(self._begin)

    def _begin(self) -> None:
        """Start a batch of requests back to back. Starting each right after its socket read would hit cold caches."""
        arrived, self._arrived = self._arrived, []
        now_s = self._clock.monotonic()
        self.counts.in_flight += len(arrived)
        for exchange in arrived:
            exchange.received_at = now_s
            if self._shedding:
                exchange.connection.drain()
        waiting = self._waiting
        waiting.extend(arrived)
        for _ in range(min(len(waiting), limits.REQUESTS_PER_TURN_MAX)):
            exchange = waiting.popleft()
            try:
                self._operations.dispatch(exchange.target, exchange)
            except Exception as error:
                # A bug. Without a response, the client and all its pipelined requests would wait forever.
                log.error("operation_failed", exc_info=error)
                exchange.fail(internal_server_error())
        if waiting:
            assert self._loop is not None, "attach comes before connections"
            # Continue after the frame for the operations just started has been sent.
            self._loop.call_soon(self._begin)

    def served_by(self, exchange: Exchange) -> str:
        """Return `node;az` for the node whose result is being handled, or "" for a multi-node operation."""
        return self._responding_node() if exchange.metric in _TRACED_METRICS else ""

    def serve_health(self, exchange: Exchange, path: bytes, *, head_only: bool) -> bool:
        """Serve a health check. Returns False if `path` is none of these:

        - `/` is DynamoDB's ping. It checks whether the router can serve anything.
        - `/majority` lets a load balancer avoid a router whose AZ is cut off, and which can therefore serve only
          eventually consistent reads. It checks only connections, so an election does not take routers out of rotation.
        - HEALTH_PATH checks whether every write would succeed.
        """
        # A private link reveals nothing about the cluster.
        if path == HEALTH_PATH.encode() and not (self.gate is not None and self.gate.link):
            self._serve_write_check(exchange, head_only=head_only)
        elif path in (b"/", b"/majority"):
            status, body = self._health(exchange, needs_majority=path != b"/")
            if status == 200 and path == b"/" and self._rejects_ping:
                # Health checks that were written for DynamoDB Local wait for this status.
                exchange.respond(400, refusals.MISSING_TOKEN, head_only=head_only)
            else:
                exchange.respond(status, body, content_type=TEXT_TYPE, head_only=head_only)
        else:
            return False
        return True

    def _health(self, exchange: Exchange, *, needs_majority: bool) -> tuple[int, bytes]:
        """Return the status and body of the ping: 200 if the router can serve requests, otherwise 503."""
        if not self._health_source.ready() or self._draining:
            return 503, b"unavailable: no catalog or no reachable node yet\n"
        if needs_majority and not self._health_source.reaches_majority():
            return 503, b"unavailable: most availability zones cannot be reached\n"
        return 200, f"healthy: dynamodb.{exchange.region}.amazonaws.com ".encode()

    def _serve_write_check(self, exchange: Exchange, *, head_only: bool) -> None:
        def report(reason: str) -> None:
            is_compiled = compiled.form() == compiled.COMPILED
            health = RouterHealth(
                self._health_source.ready(), reason, *self._health_source.identity, compiled=is_compiled
            )
            status = 200 if health.takes_writes else 503
            exchange.respond(status, health.to_json(), content_type=TEXT_TYPE, head_only=head_only)

        if self._draining:
            report(STOPPING)
        elif not self._health_source.ready():
            report(NO_CATALOG)
        else:
            self._health_source.write_check(report)

    def _sweep(self) -> None:
        assert self._loop is not None, "the sweeper runs on the attached loop"
        self.now_s = now_s = self._clock.monotonic()
        self.responses.set_time(self._clock.wall_ms())
        for connection in list(self._connections):
            connection.sweep(now_s)
        self._sweep_timer = self._loop.call_later(limits.SWEEP_INTERVAL_MS / 1000, self._sweep)
