"""Sends the workloads' requests to the routers, and classifies the responses.

A request is sent at most once. As with a load balancer, the next router is tried only if no byte has been sent. This is
the only module that decides what a response means.
"""

import asyncio
import json
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from access.signing import Credentials
from chaos.clients.log import CallOutcome, ClientLog, Operation
from chaos.clients.placement import keys_for_partitions, partition_of_key
from dynamo.throttling import THROTTLING_CODES
from load.throttling import throttling_reason
from router.http.authorization import DEFAULT_REGION
from testbed.harness.connection import Lost, Pool, Reply, Routers, Unsent, short_reason
from testbed.harness.http import request_bytes
from testbed.histories import stream_writer
from testbed.histories.records import Outcome

TABLE = "chaos"
TRACE_HEADER = "x-trizone-trace: 1\r\n"
# A running router responds within timeouts.operation_ms, but a paused one never responds.
RESPONSE_TIMEOUT_S = 6.0
UNEXPECTED_MAX = 100
CONDITION_FAILED = "ConditionalCheckFailedException"
CANCELLED = "TransactionCanceledException"
# The reasons for which a transaction can be cancelled in a healthy cluster.
CANCELLATIONS = frozenset(
    ("ConditionalCheckFailed", "TransactionConflict", "ThrottlingError", "ProvisionedThroughputExceeded")
)
# An earlier request with the same token is still in flight, so the outcome is unknown.
IN_PROGRESS = "TransactionInProgressException"
# A transaction has locked the item.
CONFLICT = "TransactionConflictException"
STREAM_OPERATIONS = frozenset(("DescribeStream", "GetShardIterator", "GetRecords"))
# The request kind of writes to a hot partition (chaos.workloads.hot).
HOT = "hot"
# The request kinds that modify data.
WRITES = frozenset(("write", "transfer", HOT))
# Errors that guarantee that the request had no effect.
REFUSED = frozenset({(503, "ServiceUnavailable"), *((400, code) for code in THROTTLING_CODES)})


@dataclass(frozen=True, slots=True)
class CallResult:
    outcome: CallOutcome
    # The response's JSON body. Empty if there was none.
    document: Mapping[str, Any]
    condition_failed: bool
    began_s: float
    ended_s: float
    router_az: str
    served_by: str

    @property
    def ok(self) -> bool:
        """Whether the request was executed and its condition, if any, held."""
        return self.outcome is CallOutcome.OK and not self.condition_failed

    @property
    def item(self) -> Mapping[str, Any] | None:
        """The item returned by GetItem, or with a failed condition."""
        item: Mapping[str, Any] | None = self.document.get("Item")
        return item


class Session:
    """The clients' connections to the routers of one region. It must be used from a single event loop."""

    def __init__(
        self,
        pools: Sequence[Pool],
        log: ClientLog,
        partitions: int,
        region: str = DEFAULT_REGION,
        credentials: Credentials | None = None,
        table: str = TABLE,
    ) -> None:
        self.table = table
        self._credentials = credentials
        self.region = region
        self.pools = tuple(pools)
        self.log = log
        self.partitions = partitions
        self.stopping = asyncio.Event()
        self.zero_s = time.monotonic()
        # False during the setup and the final checks, whose requests must not appear in the figures.
        self.is_measuring = False
        self._routers = Routers(pools)
        self._partition_of: dict[str, int] = {}
        # A blocking lookup of a key's partition. It is set during setup if the table's hash is secret.
        self.locate: Callable[[str], int] | None = None
        self._chosen: dict[str, int] = {}

    def begin(self, zero_s: float) -> None:
        """Make the monotonic time `zero_s` the origin of the run's clock, and start measuring."""
        self.zero_s, self.is_measuring = zero_s, True

    def now_s(self) -> float:
        """Return the seconds since the load began."""
        return time.monotonic() - self.zero_s

    async def pause(self, seconds: float) -> None:
        """Sleep, but wake up as soon as the load is stopped."""
        try:
            async with asyncio.timeout(seconds):
                await self.stopping.wait()
        except TimeoutError:
            return

    def used_keys(self) -> list[str]:
        """Return every key that has been used so far."""
        return sorted(self._partition_of)

    def choose_keys(self, prefix: str, each: int) -> list[str]:
        """Generate `each` keys for every partition."""
        chosen = keys_for_partitions(self.partitions, each, prefix, self.locate)
        self._chosen |= chosen
        return list(chosen)

    def partition(self, key: str) -> int:
        """Return the initial partition of a key.

        If the table hashes its keys with a secret, the result is correct only for keys from `choose_keys`.
        """
        known = self._partition_of.get(key)
        if known is None:
            known = self._partition_of[key] = self._chosen.get(key) or partition_of_key(key, self.partitions)
        return known

    async def call(
        self,
        operation: str,
        key: str,
        request: Mapping[str, Any],
        *,
        kind: str,
        client: int,
        due_s: float | None = None,
        is_probe: bool = False,
        may_conflict: bool = False,
    ) -> CallResult:
        """Send and log a request for the item `key`. `client` selects the router.

        An open loop passes `due_s`, the time from which the request's latency is measured. `may_conflict` means
        that a transaction may have locked the item.
        """
        # In a transaction or a batch, each action names its own table.
        body = request if request.keys() & {"TransactItems", "RequestItems"} else {"TableName": self.table, **request}
        # Probes omit the trace header, so that they measure what an ordinary client gets.
        headers = "" if is_probe else TRACE_HEADER
        data = request_bytes(
            operation, json.dumps(body).encode(), region=self.region, headers=headers, credentials=self._credentials
        )
        began_s = self.now_s() if due_s is None else due_s
        outcome, label, condition_failed = CallOutcome.FAILED, "", False
        document: dict[str, Any] = {}
        pool, served_by, was_sent = self.pools[client % len(self.pools)], "", True
        try:
            pool, reply = await self._routers.call(client, data, RESPONSE_TIMEOUT_S)
            served_by = reply.served_by
            outcome, label, document, condition_failed = classify_reply(reply, kind, self.log.injected_errors)
            if document.get("UnprocessedItems"):
                outcome, label = CallOutcome.UNKNOWN, "unprocessed items"
            elif may_conflict and label == f"unexpected 400 {CONFLICT}":
                outcome, label, condition_failed = CallOutcome.OK, "cancelled: TransactionConflict", True
        except Unsent as error:
            label, was_sent = f"not sent: {short_reason(error)}", False
        except Lost as error:
            outcome, label = _without_result(kind), f"no answer: {short_reason(error)}"
        ended_s = self.now_s()
        if label.startswith("unexpected") and len(self.log.unexpected) < UNEXPECTED_MAX:
            self.log.unexpected.append(f"{began_s:.3f} s {operation} {key}: {label} {document}")
        partition = self.partition(key)
        if self.is_measuring:
            if label:
                self.log.errors[f"{kind} {label}"] += 1
            is_throttled = bool(throttling_reason(_code_of(document), document))
            is_cancelled = outcome is CallOutcome.OK and bool(label)
            details = is_probe, was_sent, key, is_throttled, is_cancelled
            self.log.add(Operation(kind, partition, began_s, ended_s, outcome, pool.name, *details))
        return CallResult(outcome, document, condition_failed, began_s, ended_s, pool.az, served_by)

    async def send(self, operation: str, request: Mapping[str, Any], *, client: int) -> stream_writer.Reply:
        """Send an arbitrary request without logging it. The caller must handle the errors."""
        target = f"DynamoDBStreams_20120810.{operation}" if operation in STREAM_OPERATIONS else operation
        data = request_bytes(target, json.dumps(request).encode(), region=self.region, credentials=self._credentials)
        try:
            _, reply = await self._routers.call(client, data, RESPONSE_TIMEOUT_S)
        except Unsent:
            return stream_writer.Reply(Outcome.FAILED, {})
        except Lost:
            return stream_writer.Reply(Outcome.UNKNOWN, {})
        outcome, label, document, condition_failed = classify_reply(reply, "write", self.log.injected_errors)
        code = _code_of(document)
        if condition_failed or code == CONFLICT:
            return stream_writer.Reply(Outcome.FAILED, document)
        error = f"{code or label}: {document}" if label.startswith("unexpected") else ""
        return stream_writer.Reply(Outcome(outcome.value), document, error)

    def skipped(self, kind: str, key: str, due_s: float) -> None:
        """Log an open-loop request that was not sent because too many earlier ones are still in flight."""
        self.log.errors[f"{kind} not sent: too many before it have no answer"] += 1
        partition, now_s = self.partition(key), self.now_s()
        self.log.add(
            Operation(
                kind, partition, due_s, now_s, CallOutcome.FAILED, "", is_probe=kind != HOT, was_sent=False, key=key
            )
        )


def classify_reply(
    reply: Reply, kind: str, injected: frozenset[str] = frozenset()
) -> tuple[CallOutcome, str, dict[str, Any], bool]:
    """Return the outcome of a response, its error label, its JSON body, and whether a condition failed."""
    try:
        document: dict[str, Any] = json.loads(reply.body) if reply.body else {}
    except ValueError:
        return CallOutcome.UNKNOWN, f"unexpected body {reply.body[:80]!r}", {}, False
    if reply.status == 200:
        return CallOutcome.OK, "", document, False
    code = _code_of(document)
    if code == CONDITION_FAILED:
        return CallOutcome.OK, "", document, True
    if code == CANCELLED:
        return _classify_cancellation(document)
    label = f"{reply.status} {code}"
    if code == IN_PROGRESS:
        return CallOutcome.UNKNOWN, label, document, False
    if (reply.status, code) in REFUSED or (reply.status == 400 and code in injected):
        return CallOutcome.FAILED, label, document, False
    if (reply.status, code) == (500, "InternalServerError"):
        return _without_result(kind), label, document, False
    return CallOutcome.UNKNOWN, f"unexpected {label}", document, False


def _without_result(kind: str) -> CallOutcome:
    """Return the outcome of a request that may have been executed. A read has no effect, so it is never unknown."""
    return CallOutcome.UNKNOWN if kind in WRITES else CallOutcome.FAILED


def _code_of(document: Mapping[str, Any]) -> str:
    return str(document.get("__type", "")).rpartition("#")[2]


def _classify_cancellation(document: dict[str, Any]) -> tuple[CallOutcome, str, dict[str, Any], bool]:
    """Treat a cancelled transaction like a failed condition, unless it was throttled or its reasons are unexpected."""
    reasons = sorted({str(reason["Code"]) for reason in document.get("CancellationReasons", ())} - {"None"})
    label = f"cancelled: {', '.join(reasons)}"
    if not reasons or not CANCELLATIONS.issuperset(reasons):
        return CallOutcome.UNKNOWN, f"unexpected {label}", document, False
    if throttling_reason(CANCELLED, document):
        return CallOutcome.FAILED, label, document, False
    return CallOutcome.OK, "" if reasons == ["ConditionalCheckFailed"] else label, document, True
