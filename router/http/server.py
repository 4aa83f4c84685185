"""What the connections of the HTTP door share.

Owned by server.client_ports. Invariant: connections, buffered body bytes and waiting times are bounded; one timer
sweeps all connections, and one call a loop turn flushes all answers.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, Protocol

from access.callers import NOBODY, UNRESTRICTED, Caller
from dynamo.errors import DynamoError, internal_server_error
from router import limits
from router.access.gate import Gate
from router.access.rate_limit import RateLimit, rate_exceeded
from router.access.recordings import Recordings
from router.access.sts import Sts, action_of
from router.counts import Counts
from router.http import refusals
from router.http.answers import TEXT_TYPE, XML_TYPE, AnswerWriter
from router.http.authentication import respond_with_error
from router.http.cloudwatch import query_refusal
from router.http.codings import decompress, request_codings
from router.http.exchange import Exchange
from router.http.protocol import HttpConnection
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

# Operations that one node answers.
_TRACED_METRICS: Final = frozenset(
    CORE_OPERATIONS.metric_names.index(name) for name in ("GetItem", "PutItem", "UpdateItem", "DeleteItem", "Query")
)


class Dispatching(Protocol):
    """The operations (router.operations.registry), as the server sees them."""

    def dispatch(self, target: bytes, call: Call) -> None:
        """Begin the operation that `target` names; `call` is answered when it ends."""
        ...


class Hold(Protocol):
    """Delays requests and responses for a test (router.http.write_hold), and later hands them back to the server."""

    def holds_request(self, exchange: Exchange) -> bool: ...

    def holds_response(self, exchange: Exchange) -> bool: ...


class HttpServer:
    """Accepts connections and hands whole requests to the operations.

    `ready` says whether the router can serve (health check), `reaches_majority` whether it is connected to nodes of
    most AZs, `write_check` calls back with why writes fail, or with an empty text. `identity`: the router's id and its
    cluster's.
    `body_bytes_max` is the limit of one body.
    `sdk_address`: the door for the SDK, named to clients that take this one for it.
    `answering` says whose verdict is being handled now (`n1;az-a`), for answers that are traced.
    `rest` is offered requests to other paths than `/` and those with another service's target, with method and path,
    and says whether it will answer.
    `gate` checks signatures; without one, every request is accepted. `rate_limit` is that of a private link.
    `shared_region` and `rejects_ping` come from the settings' section `dynamodb_local`.
    `keeps_heads`: whether exchanges keep their header lines, for the request log.
    """

    def __init__(
        self,
        *,
        operations: Dispatching,
        counts: Counts,
        clock: Clock,
        answers: AnswerWriter,
        ready: Callable[[], bool],
        reaches_majority: Callable[[], bool],
        write_check: Callable[[Callable[[str], None]], None],
        identity: tuple[str, str],
        body_bytes_max: int,
        connections_max: int,
        memory: MemoryBudget | None = None,
        sdk_address: str = "",
        answering: Callable[[], str] = lambda: "",
        rest: Callable[[Exchange, bytes, bytes], bool] | None = None,
        gate: Gate | None = None,
        recordings: Recordings | None = None,
        rate_limit: RateLimit | None = None,
        shared_region: str = "",
        rejects_ping: bool = False,
        keeps_heads: bool = False,
    ) -> None:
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
        self.answers = answers
        self.body_bytes_max = body_bytes_max
        self.body_bytes_buffered = 0
        # Coarse clock of the sweeper: connections stamp their activity with it instead of asking the time.
        self.now_s = clock.monotonic()
        self.sdk_address = sdk_address
        self._clock = clock
        self._operations = operations
        self._ready = ready
        self._reaches_majority = reaches_majority
        self._write_check = write_check
        self._identity = identity
        self._answering = answering
        self._connections_max = connections_max
        self._memory = MemoryBudget(2 * limits.BODY_BYTES_BUFFERED_MAX) if memory is None else memory
        self.body_bytes_buffered_max = min(limits.BODY_BYTES_BUFFERED_MAX, self._memory.bytes_max // 2)
        # Strangers may take only a part of that.
        self.unverified_bytes_buffered = 0
        self.unverified_bytes_buffered_max = min(
            limits.UNVERIFIED_BYTES_BUFFERED_MAX, max(body_bytes_max, self.body_bytes_buffered_max // 2)
        )
        # Connections that have not sent a correct signature yet, oldest first.
        self._unverified: dict[HttpConnection, None] = {}
        # Answers that their clients do not take, in bytes.
        self._unread: dict[HttpConnection, int] = {}
        self._connections: set[HttpConnection] = set()
        # What this loop turn has brought, and what it has answered.
        self._arrived: list[Exchange] = []
        self._answered: list[Exchange] = []
        # What earlier turns have brought and not begun.
        self._waiting: deque[Exchange] = deque()
        self._sweep_timer: asyncio.TimerHandle | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._drained: asyncio.Event | None = None
        self._draining = False

    # --- life ---------------------------------------------------------------------------------------------------

    def attach(self, loop: asyncio.AbstractEventLoop) -> None:
        """Use `loop` for flushes and the sweeper."""
        self._loop = loop
        self._sweep_timer = loop.call_later(limits.SWEEP_INTERVAL_MS / 1000, self._sweep)
        self.offload = Offload(loop, "codings", waiting_max=limits.CODINGS_WAITING_MAX)

    def drain(self) -> asyncio.Event:
        """Take no more connections and end those there are behind their answers; the event says that all have ended."""
        self._draining = True
        self._drained = drained = asyncio.Event()
        for connection in list(self._connections):
            connection.drain()
        if not self._connections:
            drained.set()
        return drained

    def close(self) -> None:
        """End everything at once."""
        for connection in list(self._connections):
            connection.abort()
        if self._sweep_timer is not None:
            self._sweep_timer.cancel()
        self.offload.close()

    # --- called by connections ----------------------------------------------------------------------------------

    def admit(self, connection: HttpConnection) -> bool:
        """Whether there is room for one more connection. Strangers who fill the server do not keep clients out."""
        if len(self._connections) >= self._connections_max and self._unverified:
            oldest = next(iter(self._unverified))
            self.forget(oldest)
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
        """A TLS connection waits for its peer to confirm the close, which an idle client never does."""
        if self._draining and self._loop is not None:
            self._loop.call_later(limits.TLS_CLOSE_MS_MAX / 1000, stop_waiting)

    def trust(self, connection: HttpConnection) -> None:
        """The connection has sent a correct signature."""
        self._unverified.pop(connection, None)

    def first_caller(self, access_key: str) -> Caller:
        """The caller of a request with this key, before any signature has been checked."""
        if self.checks_signatures:
            return NOBODY
        return UNRESTRICTED if self._recordings is None else self._recordings.unchecked_caller(access_key)

    def is_within_rate(self, exchange: Exchange, service: str) -> bool:
        """Count an authenticated request against the rate limit, and respond to it if it exceeds the limit."""
        if self._rate_limit is None or self._rate_limit.take():
            return True
        self.counts.rate_limited += 1
        respond_with_error(exchange, service, rate_exceeded())
        return False

    def forget(self, connection: HttpConnection) -> None:
        """The connection has ended."""
        self.writing_goes_on(connection)
        self._connections.discard(connection)
        self._unverified.pop(connection, None)
        self.counts.connections = len(self._connections)
        if self._drained is not None and not self._connections:
            self._drained.set()

    def writing_stalls(self, connection: HttpConnection, unread_bytes: int) -> None:
        """A client does not take its answer as fast as it comes: what is left of it is held here."""
        self._unread[connection] = unread_bytes
        self._memory.take(unread_bytes)

    def writing_goes_on(self, connection: HttpConnection) -> None:
        """It has taken most of it, or is gone."""
        self._memory.take(-self._unread.pop(connection, 0))

    def answered(self, exchange: Exchange) -> None:
        """`exchange` has its answer; it leaves when the current batch of results has been handled."""
        if self.hold is not None and self.hold.holds_response(exchange):
            return
        answered = self._answered
        answered.append(exchange)
        if len(answered) == 1:
            assert self._loop is not None, "attach comes before connections"
            self._loop.call_soon(self._flush)

    def encode(self, exchange: Exchange, body: bytes) -> bool:
        """Make a large answer ready in the thread; false: it has too much to do."""

        def encoded(result: bytes | Exception) -> None:
            if isinstance(result, Exception):
                log.error("answer_not_encoded", exc_info=result)
                exchange.connection.abort()
                return
            exchange.encoded = result
            self.answered(exchange)

        return self.offload.run(partial(self.answers.ok, body), encoded)

    def _flush(self) -> None:
        answered, self._answered = self._answered, []
        now_s = self._clock.monotonic()
        counts = self.counts
        for exchange in answered:
            if exchange.received_at:
                counts.in_flight -= 1
                counts.observe(exchange.metric, exchange.error_code, now_s - exchange.received_at, exchange.subject)
        # After all that: a write runs through the kernel's network code, and what follows it finds cold caches.
        for exchange in answered:
            exchange.connection.flush()

    def decompress(self, exchange: Exchange, content_encoding: bytes, proceed: Callable[[], None]) -> None:
        """Replace the request's body by its plain form and call `proceed`, or respond with an error."""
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
        """The plain body, or None if it is too large to be decompressed on the event loop."""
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

    def answer_query(self, exchange: Exchange, form: bytes) -> bool:
        """Answer a request in the AWS query protocol, which STS uses; False if `form` names no action."""
        if refusal := query_refusal(form):
            respond_with_error(exchange, "sts", refusal)
            return True
        action = action_of(form)
        if action:
            request_id = self.answers.new_request_id()
            status, body = self._sts.response(action, form, exchange.caller, exchange.region, request_id)
            exchange.respond(status, body, content_type=XML_TYPE)
        return bool(action)

    def _answer_other_service(self, exchange: Exchange) -> bool:
        if not exchange.target:
            return self.answer_query(exchange, exchange.body)
        if self._recordings is not None and self._recordings.take(exchange):
            return True
        return self.rest is not None and self.rest(exchange, b"POST", b"/")

    def handle_operation(self, exchange: Exchange) -> None:
        """A POST / has arrived."""
        if not exchange.target.startswith(b"DynamoDB") and self._answer_other_service(exchange):
            return
        if self.hold is None or not self.hold.holds_request(exchange):
            self.enqueue(exchange)

    def enqueue(self, exchange: Exchange) -> None:
        """Begin an operation once everything that has arrived by now has been read."""
        arrived = self._arrived
        arrived.append(exchange)
        if len(arrived) == 1 and not self._waiting:
            assert self._loop is not None, "attach comes before connections"
            self._loop.call_soon(self._begin)

    def _begin(self) -> None:
        """Begin some of what has arrived, one after the other: between reads from sockets each finds cold caches."""
        arrived, self._arrived = self._arrived, []
        now_s = self._clock.monotonic()
        self.counts.in_flight += len(arrived)
        for exchange in arrived:
            exchange.received_at = now_s
        waiting = self._waiting
        waiting.extend(arrived)
        for _ in range(min(len(waiting), limits.REQUESTS_PER_TURN_MAX)):
            exchange = waiting.popleft()
            try:
                self._operations.dispatch(exchange.target, exchange)
            except Exception as error:
                # A defect of ours. Without an answer the client would wait, and all that it asks behind this.
                log.error("operation_failed", exc_info=error)
                exchange.fail(internal_server_error())
        if waiting:
            assert self._loop is not None, "attach comes before connections"
            # Behind the frame that these have asked for.
            self._loop.call_soon(self._begin)

    def served_by(self, exchange: Exchange) -> str:
        """`node;az` while that node's verdict answers this request; "" for requests that several nodes may answer."""
        return self._answering() if exchange.metric in _TRACED_METRICS else ""

    def tell_health(self, exchange: Exchange, path: bytes, *, head_only: bool) -> bool:
        """Answer a GET that asks how the router is; False: nothing is asked at this path.

        `/` is the service's ping: can anything be served? `/majority` is for balancers: a router that is cut off with
        its AZ could only read eventually; by its connections, so that an election takes no router from them.
        HEALTH_PATH is for people and health checks: would every write succeed?
        """
        # A private link reveals nothing about the cluster.
        if path == HEALTH_PATH.encode() and not (self.gate is not None and self.gate.link):
            self._tell_writes(exchange, head_only=head_only)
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
        """200 with `healthy: host ` when the router can serve, else 503."""
        if not self._ready() or self._draining:
            return 503, b"unavailable: no catalog or no reachable node yet\n"
        if needs_majority and not self._reaches_majority():
            return 503, b"unavailable: most availability zones cannot be reached\n"
        return 200, f"healthy: dynamodb.{exchange.region}.amazonaws.com ".encode()

    def _tell_writes(self, exchange: Exchange, *, head_only: bool) -> None:
        def told(reason: str) -> None:
            health = RouterHealth(self._ready(), reason, *self._identity, compiled=compiled.form() == compiled.COMPILED)
            status = 200 if health.takes_writes else 503
            exchange.respond(status, health.to_json(), content_type=TEXT_TYPE, head_only=head_only)

        if self._draining:
            told(STOPPING)
        elif not self._ready():
            told(NO_CATALOG)
        else:
            self._write_check(told)

    def _sweep(self) -> None:
        assert self._loop is not None, "the sweeper runs on the attached loop"
        self.now_s = now_s = self._clock.monotonic()
        self.answers.set_time(self._clock.wall_ms())
        for connection in list(self._connections):
            connection.sweep(now_s)
        self._sweep_timer = self._loop.call_later(limits.SWEEP_INTERVAL_MS / 1000, self._sweep)
