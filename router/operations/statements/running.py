"""Runs the native operations of one planned statement.

A run ends exactly once, with a result or an error. Its reads are sequential, so it holds only one native page at a
time.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import orjson

from dynamo.errors import DynamoError, validation
from dynamo.limits import PAGE_BYTES_MAX
from dynamo.partiql import Position, Read, SelectPlan, Write, select_columns, unprefixed
from dynamo.partiql.error_texts import INVALID_NEXT_TOKEN, duplicate_item
from dynamo.throttling import THROTTLING_CODES
from dynamo.values import Item
from router.counts import Subject
from router.operations.call import Call, Services
from router.operations.statements.preparation import Permit


class InnerCall:
    """The call that a statement passes to a native operation. Its response goes to callbacks, not to the client."""

    __slots__ = (
        "_fail",
        "_succeed",
        "body",
        "caller",
        "catalog_confirmed",
        "host",
        "metric",
        "permit",
        "region",
        "subject",
        "target",
    )

    client_write = None

    def __init__(
        self, outer: Call, permit: Permit, succeed: Callable[[bytes], None], fail: Callable[[DynamoError], None]
    ) -> None:
        self.permit = permit
        self.body = outer.body
        self.caller = outer.caller
        self.target = outer.target
        self.metric = outer.metric
        # A separate Subject keeps this call out of the metrics, which count only the client's request.
        self.subject = Subject()
        self.subject.notes = outer.subject.notes
        self.catalog_confirmed = outer.catalog_confirmed
        self.region = outer.region
        self.host = outer.host
        self._succeed = succeed
        self._fail = fail

    def succeed(self, body: bytes) -> None:
        self._succeed(body)

    def fail(self, error: DynamoError) -> None:
        self._fail(error)


@dataclass(slots=True)
class StatementResult:
    """The rows that a statement returned, the capacity that it consumed, and the start of its next page."""

    items: list[Item]
    capacity: dict[str, Any] | None = None
    position: Position | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    consistent: bool = False
    capacity: str | None = None
    limit: int | None = None


class SelectRun:
    """Runs the reads of one SELECT in sequence, until the page is full or all reads are done."""

    def __init__(
        self,
        services: Services,
        outer: Call,
        permit: Permit,
        plan: SelectPlan,
        options: Options,
        done: Callable[[StatementResult], None],
        failed: Callable[[DynamoError], None],
    ) -> None:
        self._services = services
        self._inner = InnerCall(outer, permit, self._succeeded, self._read_failed)
        self._plan = plan
        self._options = options
        self._done = done
        self._failed = failed
        self._result = StatementResult([])
        self._at = 0
        self._limit_left = options.limit
        self._bytes = 0

    def start(self, position: Position | None) -> None:
        """Start reading, at `position` if the request continues an earlier page. Raises ValidationException."""
        if position is None:
            self._run(None)
            return
        if position.read >= len(self._plan.reads):
            raise validation(INVALID_NEXT_TOKEN)
        self._at = position.read
        self._run(position.start_key)

    def _run(self, start_key: Item | None) -> None:
        read = self._plan.reads[self._at]
        self._inner.permit.begin_read(read)
        request = dict(read.request)
        if self._options.consistent:
            request["ConsistentRead"] = True
        if self._options.capacity is not None:
            request["ReturnConsumedCapacity"] = self._options.capacity
        if read.operation != "GetItem":
            if self._limit_left is not None:
                request["Limit"] = self._limit_left
            if start_key is not None:
                request["ExclusiveStartKey"] = start_key
        self._services.run_native(read.operation, self._inner, request)

    def _succeeded(self, body: bytes) -> None:
        # Guarded, so that a bug fails only this statement and not the node stream that delivered the result.
        self._services.run_guarded(self._inner, lambda: self._handle_page(body))

    def _read_failed(self, error: DynamoError) -> None:
        # End the page early. The earlier reads have been charged, and discarding them could make every retry fail at
        # the same point. A denied read also ends the page, as in DynamoDB. The request for the next page gets the
        # error.
        if self._bytes and (error.code in THROTTLING_CODES or error.code == "AccessDeniedException"):
            self._result.position = Position(self._at, None)
            self._done(self._result)
        else:
            self._failed(error)

    def _handle_page(self, body: bytes) -> None:
        page = orjson.loads(body)
        read = self._plan.reads[self._at]
        self._bytes += len(body)
        items: list[Item]
        if read.operation == "GetItem":
            items = [page["Item"]] if "Item" in page else []
            scanned = len(items)
        else:
            items, scanned = page["Items"], page["ScannedCount"]
        self._result.items += self._rows(read, items)
        if "ConsumedCapacity" in page:
            self._result.capacity = added_capacity(self._result.capacity, page["ConsumedCapacity"])
        if self._limit_left is not None:
            self._limit_left -= scanned
        last_key = page.get("LastEvaluatedKey")
        self._at += last_key is None
        if last_key is None and self._at < len(self._plan.reads) and not self._is_full():
            self._run(None)
            return
        if self._at < len(self._plan.reads):
            self._result.position = Position(self._at, last_key)
        self._done(self._result)

    def _is_full(self) -> bool:
        return self._bytes >= PAGE_BYTES_MAX or (self._limit_left is not None and self._limit_left <= 0)

    def _rows(self, read: Read, items: list[Item]) -> list[Item]:
        residual = read.residual
        if residual is not None:
            items = [item for item in items if residual.holds(item)]
        columns = self._plan.columns
        return items if columns is None else [select_columns(item, columns) for item in items]


def run_write(
    services: Services,
    outer: Call,
    permit: Permit,
    write: Write,
    done: Callable[[StatementResult], None],
    failed: Callable[[DynamoError], None],
) -> None:
    """Run a statement's native write. Its returned Attributes, if any, become the only row of the result."""

    def on_response(body: bytes) -> None:
        page = orjson.loads(body)
        attributes = page.get("Attributes")
        done(StatementResult([attributes] if attributes else [], page.get("ConsumedCapacity")))

    inner = InnerCall(
        outer,
        permit,
        lambda body: services.run_guarded(inner, lambda: on_response(body)),
        lambda error: failed(_write_error(write, error)),
    )
    services.run_native(write.operation, inner, write.request)


def _write_error(write: Write, error: DynamoError) -> DynamoError:
    """Convert the error of a native write to the error that PartiQL reports."""
    if write.duplicate and error.code == "ConditionalCheckFailedException":
        return duplicate_item()
    return unprefixed(error)


def added_capacity(left: dict[str, Any] | None, right: dict[str, Any]) -> dict[str, Any]:
    if left is None:
        return right
    total = dict(left)
    for name, value in right.items():
        if isinstance(value, dict):
            total[name] = added_capacity(left.get(name), value)
        elif isinstance(value, float | int):
            total[name] = left.get(name, 0.0) + value
    return total
