"""The retry loop of both clients. It selects a router for each attempt and determines the outcome of the call.

Invariants: a write that may have been applied is resent only with its original request id or token, so it is applied at
most once. If the outcome is still unknown at the end, the call raises OutcomeUnknown. Retries stay within their budget.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from enum import Enum, auto
from itertools import count
from typing import Any, Protocol

import orjson

from trizone.connection import Answered, NotAnswered
from trizone.errors import (
    AuthenticationError,
    DeadlineExceeded,
    NoRouter,
    OutcomeUnknown,
    ServiceError,
    ThrottlingError,
    TlsError,
    TrizoneError,
    error_of,
)
from trizone.retries import Budget, SlowRead, backoff_s
from trizone.stubs import api_pb2 as pb

IN_FLIGHT_MAX = 2048
# Large enough to retry every call in flight, because all of them fail together when a router is lost.
RETRY_TOKENS_MAX = IN_FLIGHT_MAX
REFUSALS = frozenset(
    ("ThrottlingException", "ProvisionedThroughputExceededException", "RequestLimitExceeded", "ServiceUnavailable")
)
# Rejections that the partition records under the request id, so that no earlier attempt can take effect afterwards.
# Other rejections leave earlier attempts in doubt, because they may come from a router with a newer table definition.
VERDICTS = frozenset(("ConditionalCheckFailedException", "ItemCollectionSizeLimitExceededException"))
# The item is locked by a transaction or is being written by another region, usually for a few milliseconds.
_CONFLICTS = frozenset(("TransactionConflictException", "ReplicatedWriteConflictException"))
# Marks the ThrottlingException for lack of space for stream records, the only one that is a partition's final result.
_HISTORY_FULL = "streams.node_bytes_max"
_IN_PROGRESS = "TransactionInProgressException"
_CANCELED = "TransactionCanceledException"
_THROTTLED_ACTION = frozenset(("ProvisionedThroughputExceeded", "ThrottlingError"))
# These errors promise that the call had no effect, so they must not be raised once an attempt is in doubt.
_NOT_CONNECTED = (NoRouter, AuthenticationError, TlsError)

OnThrottled = Callable[[ThrottlingError], object]


class Kind(Enum):
    """How a call may be retried when the outcome of an attempt is unknown."""

    READ = auto()  # retry
    EVENTUAL_READ = auto()  # retry, and also send to a second router if the first is slow
    WRITE = auto()  # retry with the same request id
    TRANSACTION = auto()  # retry with the same token
    OTHER = auto()  # do not retry


_SINGLE_WRITES = frozenset(("PutItem", "UpdateItem", "DeleteItem"))
_TRANSACTIONS = frozenset(("TransactWriteItems", "ExecuteTransaction"))
_READS = ("Get", "BatchGet", "Query", "Scan", "Search", "Describe", "List", "TransactGet")


def kind_of(operation: str, request: dict[str, Any]) -> Kind:
    """Classify an operation by its name and, for GetItem, by its consistency."""
    if operation in _SINGLE_WRITES:
        return Kind.WRITE
    if operation in _TRANSACTIONS:
        return Kind.TRANSACTION
    # Queries and scans are not hedged: their duration varies, and two routers would duplicate the work.
    if operation == "GetItem" and not request.get("ConsistentRead"):
        return Kind.EVENTUAL_READ
    return Kind.READ if operation.startswith(_READS) else Kind.OTHER


class Session(Protocol):
    """An open session with a router. Implemented by trizone.connection."""

    @property
    def cluster_time(self) -> int:
        """The latest cluster time that the router reported. Writes use it as their timestamp."""
        ...

    @property
    def try_s(self) -> float:
        """The timeout of one attempt on this router, in seconds."""
        ...

    def ask(
        self, operation: str, request: bytes, answered: Answered, until_s: float, write: pb.WriteIdentity | None = None
    ) -> None:
        """Send a call. The future `answered` receives the response, or fails with NotAnswered."""
        ...


class Sessions(Protocol):
    """The sessions with all routers. Implemented by trizone.routers."""

    def choose(self, avoid: object = None) -> Session | None:
        """Return the session for the next attempt, if any is open. Returns `avoid` only if there is no other."""
        ...

    async def wait(self, until_s: float) -> Session:
        """Wait for an open session.

        Raises NoRouter at loop time `until_s`, or an error immediately if the routers refuse the client.
        """
        ...


class RequestIds:
    """Generates unique 16-byte request ids: 8 random bytes for the client, followed by an 8-byte counter."""

    def __init__(self, rng: random.Random) -> None:
        self._prefix = rng.randbytes(8)
        self._count = count()

    def next(self) -> bytes:
        return self._prefix + next(self._count).to_bytes(8, "big")


class Caller:
    """Sends and retries the calls of one client. Must be created on the event loop that uses it."""

    def __init__(
        self, routers: Sessions, rng: random.Random, *, hedges: bool, on_throttled: OnThrottled | None = None
    ) -> None:
        """With `hedges`, a slow eventually consistent read is also sent to a second router."""
        self._on_throttled = on_throttled
        self._routers = routers
        self._rng = rng
        self._loop = asyncio.get_running_loop()
        self._request_ids = RequestIds(rng)
        self._cluster_time = 0
        self._slots = asyncio.Semaphore(IN_FLIGHT_MAX)
        self._retries = Budget(tokens_max=RETRY_TOKENS_MAX, per_success=0.1, per_second=20.0)
        self._hedges = Budget(tokens_max=20.0, per_success=0.05, per_second=0.0) if hedges else None
        self._slow_read = SlowRead()

    async def call(self, operation: str, request: bytes, kind: Kind, timeout_s: float) -> bytes:
        """Run a call with retries and return the JSON body of the response. Raises TrizoneError. Hot path."""
        until_s = self._loop.time() + timeout_s
        if self._slots.locked():
            await self._wait_for_slot(until_s)
        else:
            await self._slots.acquire()
        try:
            if kind is Kind.WRITE:
                return await self._write(operation, request, until_s)
            if kind is Kind.TRANSACTION:
                return await self._transact(operation, request, until_s)
            return await self._read(operation, request, kind, until_s)
        finally:
            self._slots.release()

    async def _wait_for_slot(self, until_s: float) -> None:
        try:
            async with asyncio.timeout_at(until_s):
                await self._slots.acquire()
        except TimeoutError:
            raise NoRouter(f"not sent: the client had {IN_FLIGHT_MAX} calls in flight until the timeout") from None

    async def _read(self, operation: str, request: bytes, kind: Kind, until_s: float) -> bytes:
        """Run a read, or an operation without a request id, which is retried only if it certainly had no effect."""
        attempt = 0
        avoid: Session | None = None
        while True:
            attempt += 1
            connection = self._routers.choose(avoid) or await self._routers.wait(until_s)
            error: TrizoneError
            try:
                answer = await self._attempt(connection, operation, request, kind, until_s)
                if not answer.HasField("failure"):
                    self._retries.succeeded()
                    return answer.body
                error = _service_error(answer.failure)
                if error.code not in REFUSALS and (kind is Kind.OTHER or error.status < 500):
                    raise error if error.status < 500 else OutcomeUnknown(str(error)) from error
            except NotAnswered as lost:
                if kind is Kind.OTHER and lost.was_sent:
                    raise OutcomeUnknown(str(lost)) from lost
                error = lost
            avoid = connection
            if not await self._may_retry(attempt, until_s, error):
                raise DeadlineExceeded(str(error)) if isinstance(error, NotAnswered) else error

    async def _write(self, operation: str, request: bytes, until_s: float) -> bytes:
        """Run a single-item write. While its outcome is unknown, retry it with the same request id."""
        attempt = 0
        avoid: Session | None = None
        identity: pb.WriteIdentity | None = None  # set while the write is in doubt
        while True:
            attempt += 1
            try:
                connection = self._routers.choose(avoid) or await self._routers.wait(until_s)
            except _NOT_CONNECTED as unreachable:
                raise OutcomeUnknown(str(unreachable)) if identity else unreachable from None
            # An idle session has a stale cluster time, so use the latest time that any router has reported.
            self._cluster_time = max(self._cluster_time, connection.cluster_time)
            write = identity or pb.WriteIdentity(request_id=self._request_ids.next(), issued_at=self._cluster_time)
            answered: Answered = self._loop.create_future()
            connection.ask(operation, request, answered, self._attempt_deadline(connection, until_s), write)
            error: TrizoneError
            try:
                answer = await answered
                # Record this router's time, so that a write rejected as too old can succeed on any router.
                self._cluster_time = max(self._cluster_time, connection.cluster_time)
                if not answer.HasField("failure"):
                    self._retries.succeeded()
                    return answer.body
                error = _service_error(answer.failure)
                is_known = error.code in REFUSALS
                if error.code in _CONFLICTS or (is_known and _HISTORY_FULL in error.message):
                    # The partition recorded this rejection, so nothing is in doubt, and a retry needs a new request id.
                    identity, is_known = None, True
                elif error.status < 500 and not is_known:
                    if identity and error.code not in VERDICTS:
                        raise OutcomeUnknown(f"{operation} outcome unknown; a retry was rejected: {error}") from error
                    raise error
            except NotAnswered as lost:
                error, is_known = lost, not lost.was_sent
            if not is_known:
                identity = write
                identity.is_repeat = True
            avoid = connection
            if not await self._may_retry(attempt, until_s, error):
                if identity:
                    raise OutcomeUnknown(f"{operation} outcome unknown: {error}") from error
                raise NoRouter(str(error)) if isinstance(error, NotAnswered) else error

    async def _transact(self, operation: str, request: bytes, until_s: float) -> bytes:
        """Run a transaction. While its outcome is unknown, retry it with the token in its request.

        An attempt with an unknown outcome may still be running on its router. It can commit even after a retry was
        cancelled, because the conditions may become true later. So a cancellation is final only if the retry was sent
        after that router's timeout. A cancellation for throttling says nothing about earlier attempts, because it comes
        from a router and not from the items' partitions.
        """
        attempt = 0
        avoid: Session | None = None
        doubt_until_s: float | None = None
        while True:
            attempt += 1
            try:
                connection = self._routers.choose(avoid) or await self._routers.wait(until_s)
            except _NOT_CONNECTED as unreachable:
                raise OutcomeUnknown(str(unreachable)) if doubt_until_s else unreachable from None
            sent_at_s = self._loop.time()
            answered: Answered = self._loop.create_future()
            connection.ask(operation, request, answered, self._attempt_deadline(connection, until_s))
            error: TrizoneError
            try:
                answer = await answered
                if not answer.HasField("failure"):
                    self._retries.succeeded()
                    return answer.body
                error = _service_error(answer.failure)
                is_known = error.status < 500 or error.code in REFUSALS
                if is_known and error.code not in REFUSALS and error.code != _IN_PROGRESS:
                    if doubt_until_s is None or (_is_final_cancellation(error) and sent_at_s >= doubt_until_s):
                        raise error
                    if error.code != _CANCELED:
                        raise OutcomeUnknown(f"{operation} outcome unknown; a retry was rejected: {error}") from error
            except NotAnswered as lost:
                error, is_known = lost, not lost.was_sent
            if not is_known:
                doubt_until_s = sent_at_s + connection.try_s
            avoid = connection
            if not await self._may_retry(attempt, until_s, error):
                if doubt_until_s is not None:
                    raise OutcomeUnknown(f"{operation} outcome unknown: {error}") from error
                raise NoRouter(str(error)) if isinstance(error, NotAnswered) else error

    def _attempt_deadline(self, connection: Session, until_s: float) -> float:
        return min(until_s, self._loop.time() + connection.try_s)

    async def _may_retry(self, attempt: int, until_s: float, error: TrizoneError) -> bool:
        """Back off before the next attempt. Returns False if the deadline or the retry budget does not allow one."""
        now_s = self._loop.time()
        if now_s >= until_s or not self._retries.take(now_s):
            return False
        if attempt == 1 and isinstance(error, NotAnswered):
            return True  # fail over to another router immediately
        pause_s = backoff_s(attempt, self._rng)
        if now_s + pause_s >= until_s:
            return False
        if self._on_throttled is not None and isinstance(error, ThrottlingError):
            self._on_throttled(error)
        await asyncio.sleep(pause_s)
        return True

    # --- reads --------------------------------------------------------------------------------------------------------

    async def _attempt(
        self, connection: Session, operation: str, request: bytes, kind: Kind, until_s: float
    ) -> pb.Answer:
        answered: Answered = self._loop.create_future()
        if kind is Kind.OTHER:
            connection.ask(operation, request, answered, until_s)
            return await answered
        attempt_until_s = self._attempt_deadline(connection, until_s)
        connection.ask(operation, request, answered, attempt_until_s)
        if kind is not Kind.EVENTUAL_READ or self._hedges is None:
            return await answered
        began_at_s = self._loop.time()
        timer = self._loop.call_later(
            self._slow_read.delay_s, self._hedge, connection, operation, request, answered, attempt_until_s
        )
        try:
            return await answered
        finally:
            timer.cancel()
            self._slow_read.took(self._loop.time() - began_at_s)
            self._hedges.succeeded()

    def _hedge(self, slow: Session, operation: str, request: bytes, answered: Answered, until_s: float) -> None:
        """Send a slow read to a second router, if the budget allows. The first response wins."""
        other = self._routers.choose(slow)
        if other is None or other is slow or answered.done() or self._hedges is None:
            return
        if self._hedges.take(self._loop.time()):
            other.ask(operation, request, answered, until_s)


def _is_final_cancellation(error: ServiceError) -> bool:
    """Whether the partitions cancelled the transaction. If so, no earlier attempt with its token had committed.

    A cancellation because of throttling proves nothing about earlier attempts.
    """
    return error.code == _CANCELED and not any(
        reason["Code"] in _THROTTLED_ACTION and _HISTORY_FULL not in reason.get("Message", "")
        for reason in error.members.get("CancellationReasons", ())
    )


def _service_error(failure: pb.Failure) -> ServiceError:
    members = {name: orjson.loads(encoded) for name, encoded in failure.members.items()}
    return error_of(failure.code, failure.message, failure.status, members)
