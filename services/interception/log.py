"""A router's in-memory log of recent requests.

Invariants: every logged request adds exactly one record, when its response is sent. The oldest records are evicted
beyond RECORDS_MAX or BYTES_MAX. The event loop only stores bytes; `entries` decodes them in other threads.
"""

import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

import orjson

from dynamo.errors import DynamoError
from router.counts import RequestNotes
from router.http.server import Dispatching
from router.limits import LIGHT_TEXTS_BYTES_MAX
from router.operations.call import Call
from router.operations.large import has_much_to_parse, is_large
from runtime.clock import Clock
from services.interception.calls import LoggedCall
from services.interception.facts import INVOKE_FUNCTION, digest_of
from services.interception.parts import as_object, parts_of
from services.jobs.delivery_reports import DeliveryReport
from topology.catalog.tables import SYSTEM_REGION, TableInfo, TablesByName
from wire.callers import OWN_CALLER

RECORDS_MAX: Final = 20_000
BYTES_MAX: Final = 32 << 20
# Longer requests and responses are not kept. A full page of a Query fits.
BODY_BYTES_MAX: Final = 1 << 20
RESPONSE_BYTES_MAX: Final = 2 << 20
PAGE_RECORDS_MAX: Final = 1000
PAGE_BYTES_MAX: Final = 4 << 20
# A record's memory use in addition to its payload.
_OVERHEAD_BYTES: Final = 700


class Record(NamedTuple):
    operation: str
    region: str
    time_ms: int
    duration_ms: float
    outcome: str
    # The request's tables as they were when it ended.
    tables: tuple[TableInfo, ...]
    calling_line: str
    fault: str
    notes: RequestNotes
    # None if too large to keep. For a cancelled transaction, `response` is the list of cancellation reasons.
    body: bytes | None = b""
    response: bytes | None = b""
    digest: str = ""
    invocation_id: str = ""
    attempt: int = 1
    changed: bool | None = None
    # Whether this is a delivery to a stream function that could have been duplicated.
    may_repeat: bool = False

    @property
    def size(self) -> int:
        size = _OVERHEAD_BYTES + len(self.calling_line) + len(self.notes.hint) + len(self.notes.stored or b"")
        size += len(self.body or b"") + len(self.response or b"")
        # Count the tables too, because a record can hold the last reference to their settings.
        return size + sum([len(table.settings_json) for table in self.tables])


class Page(NamedTuple):
    records: list[Record]
    # The number of the last record. Records are numbered from 1.
    cursor: int
    has_more: bool
    dropped: int


class RequestLog:
    """Logs client calls and dispatches them to `operations`. Trizone's own requests go to `unlogged` instead."""

    def __init__(
        self,
        operations: Callable[[bytes, LoggedCall], None],
        unlogged: Dispatching,
        tables: Callable[[], TablesByName],
        clock: Clock,
    ) -> None:
        self._operations = operations
        self._unlogged = unlogged
        self._tables = tables
        self._clock = clock
        self._lock = threading.Lock()
        self._records: deque[Record] = deque()
        self._bytes = self._evicted = 0

    def dispatch(self, target: bytes, call: Call) -> None:
        notes, clock = RequestNotes(), self._clock
        logged = LoggedCall(call, partial(self._ended, clock.wall_ms(), clock.monotonic(), notes))
        if logged.calling_line == OWN_CALLER:
            self._unlogged.dispatch(target, call)
        else:
            call.subject.notes = notes
            self._operations(target, logged)

    def add_delivery(self, report: DeliveryReport, *, is_match: bool) -> None:
        """Log a delivery to a stream function. `is_match` is true if a `duplicate` rule could select it."""
        notes, found = RequestNotes(), self._tables().find(report.region, report.table)
        notes.items_read = report.records
        tables, body = () if found is None else (found,), orjson.dumps({"TableName": report.table})
        call = report.region, report.started_ms, report.duration_ms, report.outcome
        fault = "duplicate" if report.is_duplicate else ""
        self._add(Record(INVOKE_FUNCTION, *call, tables, report.function, fault, notes, body, may_repeat=is_match))

    def page(self, after: int = 0, last: int | None = None) -> Page:
        """Return the records after number `after`, or only the newest `last` of them. Thread-safe."""
        with self._lock:
            end = self._evicted + len(self._records)
            after = min(end, after if last is None else max(after, end - last))
            start = max(after, self._evicted)
            newest = list(islice(reversed(self._records), end - start))
        records: list[Record] = []
        size = 0
        while newest and len(records) < PAGE_RECORDS_MAX and size < PAGE_BYTES_MAX:
            records.append(newest.pop())
            size += records[-1].size
        return Page(records, start + len(records), bool(newest), start - after)

    def _ended(
        self,
        time_ms: int,
        started_s: float,
        notes: RequestNotes,
        call: LoggedCall,
        outcome: str,
        response: bytes,
        error: DynamoError | None,
    ) -> None:
        body = call.body
        if error is not None:
            response = error.members.get("CancellationReasons", b"")
        record = Record(
            call.operation[:64],
            call.region[:64],
            time_ms,
            (self._clock.monotonic() - started_s) * 1000,
            outcome,
            self._tables_of(call, is_ok=outcome == "ok"),
            call.calling_line,
            call.fault,
            notes,
            body if len(body) <= BODY_BYTES_MAX else None,
            response if len(response) <= RESPONSE_BYTES_MAX else None,
            digest_of(body[:BODY_BYTES_MAX]),
            call.invocation_id,
            call.attempt,
            call.changed,
        )
        self._add(record)

    def _tables_of(self, call: LoggedCall, *, is_ok: bool) -> tuple[TableInfo, ...]:
        """Return the tables that the call used, plus those that its request names if it may have failed before using
        them.
        """
        tables, ids, body = self._tables(), call.subject.table_ids, call.body
        found = {table_id: tables.by_id[table_id] for table_id in ids if table_id in tables.by_id}
        if (not ids or (not is_ok and len(found) == len(ids))) and _is_quick_to_parse(call.target, body):
            with suppress(orjson.JSONDecodeError):
                for part in parts_of(call.operation, as_object(orjson.loads(body))):
                    table = tables.find(part.region or call.region, part.table)
                    if table is not None and table.region != SYSTEM_REGION:
                        found[table.table_id] = table
        return tuple(found.values())

    def _add(self, record: Record) -> None:
        record = record._replace(body=_compact(record.body), response=_compact(record.response))
        with self._lock:
            self._records.append(record)
            self._bytes += record.size
            while len(self._records) > RECORDS_MAX or self._bytes > BYTES_MAX:
                self._bytes -= self._records.popleft().size
                self._evicted += 1


def _compact(data: bytes | None) -> bytes | None:
    """Copy `data` to an exact-size buffer. Output from orjson retains its whole buffer, however short it is."""
    return bytes(memoryview(data)) if data else data


def _is_quick_to_parse(target: bytes, body: bytes) -> bool:
    if len(body) <= LIGHT_TEXTS_BYTES_MAX:
        return True
    return len(body) <= BODY_BYTES_MAX and not is_large(body) and not has_much_to_parse(target, body)
