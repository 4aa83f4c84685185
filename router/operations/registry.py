"""Dispatches calls: finds the operation, parses and validates the request, and runs it.

Every call gets a response. An exception that is not a client error is logged and returned as a 500, and never reaches
the event loop.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, Final, Protocol

import orjson

from access.callers import UNRESTRICTED, Caller
from dynamo.errors import DynamoError, internal_server_error, serialization, unknown_operation
from dynamo.json_pieces import loads as loads_in_pieces
from dynamo.requests import RequestValidator, validator_for
from router import limits
from router.operations.admission import LARGE_READS, Admission
from router.operations.batch_get import batch_get_item
from router.operations.batch_write import batch_write_item
from router.operations.bodies import parse_body
from router.operations.call import Authorize, Call, NeedsCatalog, Services, refuse_checked_callers
from router.operations.control_plane import CONTROL_OPERATIONS
from router.operations.create_table import create_table
from router.operations.delete_item import delete_item
from router.operations.delete_table import delete_table
from router.operations.describe_table import describe_table, list_tables
from router.operations.get_item import get_item
from router.operations.large import LargeCalls, has_long_text, has_much_to_parse, is_large, release, too_large
from router.operations.put_item import put_item
from router.operations.query import query
from router.operations.scan import scan
from router.operations.search_vectors import search_vectors
from router.operations.statements import batch_execute_statement, execute_statement, execute_transaction
from router.operations.statements.running import InnerCall
from router.operations.streams import STREAM_OPERATIONS
from router.operations.transact_get import transact_get_items
from router.operations.transact_write import transact_write_items
from router.operations.update_item import update_item
from router.routing.catalog_reader import Confirmed
from runtime.logs import get_logger
from runtime.memory import LARGE_BYTES_MIN

log = get_logger()

Run = Callable[[Services, Call, dict[str, Any]], None]

TARGET_PREFIX: Final = "DynamoDB_20120810."
STREAMS_TARGET_PREFIX: Final = "DynamoDBStreams_20120810."
_RUNS: Final[dict[str, Run]] = {
    "BatchExecuteStatement": batch_execute_statement,
    "BatchGetItem": batch_get_item,
    "BatchWriteItem": batch_write_item,
    "CreateTable": create_table,
    "DeleteItem": delete_item,
    "DeleteTable": delete_table,
    "DescribeTable": describe_table,
    "ExecuteStatement": execute_statement,
    "ExecuteTransaction": execute_transaction,
    "GetItem": get_item,
    "ListTables": list_tables,
    "PutItem": put_item,
    "Query": query,
    "Scan": scan,
    "SearchVectors": search_vectors,
    "TransactGetItems": transact_get_items,
    "TransactWriteItems": transact_write_items,
    "UpdateItem": update_item,
    **CONTROL_OPERATIONS,
    **STREAM_OPERATIONS,
}


class OperationSet:
    """The operations that a router serves."""

    def __init__(self, runs: Mapping[str, Run]) -> None:
        self.runs = runs
        # Index 0 counts unknown targets, because client input must not become a metric label.
        self.metric_names = ("unknown", *runs)

    def extended(self, runs: Mapping[str, Run]) -> OperationSet:
        """Return a copy of this set with more operations. The existing ones keep their metric indexes."""
        if twice := self.runs.keys() & runs.keys():
            raise ValueError(f"operations registered twice: {', '.join(sorted(twice))}")
        return OperationSet({**self.runs, **runs})


# server.features adds the operations of the features.
CORE_OPERATIONS: Final = OperationSet(_RUNS)


def target_of(name: str) -> bytes:
    return ((STREAMS_TARGET_PREFIX if name in STREAM_OPERATIONS else TARGET_PREFIX) + name).encode()


class _Entry:
    __slots__ = ("is_large_read", "metric", "name", "run", "validator")

    def __init__(self, metric: int, name: str, run: Run) -> None:
        self.metric = metric
        self.name = name
        self.run = run
        self.validator: RequestValidator = validator_for(name)
        self.is_large_read = name in LARGE_READS


class _NativeCall:
    """The call for a native operation that a PartiQL statement runs. A retry repeats only this operation."""

    __slots__ = ("body", "catalog_confirmed", "client_write", "inner", "metric", "name", "request", "subject", "target")

    def __init__(self, name: str, inner: Call, request: dict[str, Any]) -> None:
        self.name = name
        self.inner = inner
        self.request = request
        self.body = inner.body
        self.target = inner.target
        self.metric = inner.metric
        self.subject = inner.subject
        self.catalog_confirmed = inner.catalog_confirmed
        # A statement is not a single write, so its operations have no client-assigned write ID.
        self.client_write = inner.client_write if inner.client_write and inner.target == target_of(name) else None

    @property
    def caller(self) -> Caller:
        return self.inner.caller

    @property
    def region(self) -> str:
        return self.inner.region

    @property
    def host(self) -> str:
        return self.inner.host

    def succeed(self, body: bytes) -> None:
        self.inner.succeed(body)

    def fail(self, error: DynamoError) -> None:
        self.inner.fail(error)


class Reader(Protocol):
    def confirm(self, callback: Confirmed) -> None:
        """Call back after a strong catalog read that begins now or later."""
        ...


def _log_defect(call: Call, error: Exception) -> None:
    log.error("operation_failed", target=call.target.decode("latin-1"), exc_info=error)


class Operations:
    def __init__(
        self,
        served: OperationSet,
        reader: Reader,
        make_services: Callable[[Operations], Services],
        admission: Admission | None = None,
        authorize: Authorize = refuse_checked_callers,
    ) -> None:
        """`make_services` is called once with this object, to bind its `retry`, `run_guarded` and `run_native`.

        `admission` may be used only on the event loop. Without it, every request starts immediately. `authorize` is
        called for every request whose caller is not UNRESTRICTED, just before its operation runs.
        """
        # Called when an operation raises an exception that is not a client error.
        self.on_defect: Callable[[Call, Exception], None] = _log_defect
        self._served = served
        self._admission = admission
        self._authorize = authorize
        self._reader = reader
        self._loads: Callable[[bytes], Any] = parse_body
        self._large: Callable[[Call], None] | None = None
        self._large_calls: LargeCalls | None = None
        self._entries = {
            target_of(name): _Entry(metric, name, run)
            for metric, (name, run) in enumerate(served.runs.items(), start=1)
        }
        self.services = replace(make_services(self), authorize=authorize)
        if self.services.accepts_empty_parameters:
            entry = self._entries[target_of("ExecuteStatement")]
            entry.validator = validator_for("ExecuteStatement", "Parameters")

    def read_in_threads(self, calls: LargeCalls) -> None:
        """Make `calls` parse large requests on its threads from now on. Call this only once."""
        services, self._large_calls = self.services, calls

        def services_of(inner: Operations) -> Services:
            return replace(
                services,
                port=calls.port(services.port),
                capacity=services.capacity.for_thread(calls.on_loop),
                table_counts=calls.counts(services.table_counts),
                retry=inner.retry,
                run_guarded=inner.run_guarded,
                run_native=inner.run_native,
                write_together=calls.deferred(services.write_together),
                read_together=calls.deferred(services.read_together),
                run_task=None if services.run_task is None else calls.deferred(services.run_task),
            )

        inner = _ThreadOperations(self._served, self._reader, services_of, calls, self._authorize)
        self._large = lambda call: calls.submit(call, lambda large: inner.dispatch(large.target, large))

    def variant(self, change: Callable[[Services], Services]) -> Operations:
        """Return a copy that runs on modified services, for injecting a fault into a request."""

        def services_of(new: Operations) -> Services:
            return replace(
                change(self.services), retry=new.retry, run_guarded=new.run_guarded, run_native=new.run_native
            )

        variant = Operations(self._served, self._reader, services_of, self._admission, self._authorize)
        if self._large_calls is not None:
            variant.read_in_threads(self._large_calls)
        return variant

    def dispatch(self, target: bytes, call: Call) -> None:
        """Run one call. Never raises. Hot path."""
        entry = self._entries.get(target)
        if entry is None:
            call.fail(unknown_operation(""))
            return
        call.metric = entry.metric
        if len(call.body) > limits.LIGHT_TEXTS_BYTES_MAX:
            if len(call.body) > limits.LIGHT_BODY_BYTES_MAX and has_long_text(target, call.body):
                call.fail(too_large())
                return
            if self._large is not None and (is_large(call.body) or has_much_to_parse(target, call.body)):
                self._large(call)
                return
        try:
            # The parser itself rejects hundreds of nested brackets as invalid JSON.
            request = entry.validator.validate(self._loads(call.body))
            admission = self._admission
            if admission is not None and (entry.is_large_read or len(call.body) >= LARGE_BYTES_MIN):
                admission.admit(entry.name, call, request, lambda counted: self._run(entry, counted, request))
            else:
                if call.caller is not UNRESTRICTED:
                    self._authorize(entry.name, call, request)
                entry.run(self.services, call, request)
        except orjson.JSONDecodeError:
            call.fail(serialization())
        except Exception as error:
            self.failed(call, self._serialization_first(entry.validator, call.body, error))

    def _serialization_first(self, validator: RequestValidator, body: bytes, error: Exception) -> Exception:
        """Return the body's JSON type error if it has one, otherwise `error`. Type errors take precedence."""
        if isinstance(error, DynamoError) and error.code == "ValidationException":
            try:
                # Parse the body again, because operations normalize values in place.
                validator.check_types(self._loads(body))
            except DynamoError as found:
                return found
        return error

    def _run(self, entry: _Entry, call: Call, request: dict[str, Any]) -> None:
        """Run a large request that was admitted."""
        try:
            if call.caller is not UNRESTRICTED:
                self._authorize(entry.name, call, request)
            entry.run(self.services, call, request)
        except Exception as error:
            self.failed(call, self._serialization_first(entry.validator, call.body, error))

    def run_native(self, name: str, call: Call, request: dict[str, Any]) -> None:
        """Run the operation `name` for an inner call. `request` must satisfy the service model. Never raises.

        `call` gets exactly one response. If a catalog read is needed, only this operation is retried.
        """
        self._run_native(_NativeCall(name, call, request))

    def _run_native(self, call: _NativeCall) -> None:
        try:
            if isinstance(call.inner, InnerCall):
                call.inner.permit.renew(self.services, call)
            # Pass a copy, because operations delete request members that they no longer need.
            self._served.runs[call.name](self.services, call, dict(call.request))
        except Exception as error:
            self.failed(call, error)

    def failed(self, call: Call, error: Exception) -> None:
        """Turn an operation's exception into the call's error response, or into a retry for NeedsCatalog."""
        if isinstance(error, DynamoError):
            call.fail(error)
        elif isinstance(error, NeedsCatalog):
            self.retry(call)
        else:
            self.on_defect(call, error)
            call.fail(internal_server_error())

    def retry(self, call: Call) -> None:
        """Run the call again after a strong catalog read."""

        def confirmed(error: DynamoError | None) -> None:
            if error is not None:
                call.fail(error)
                return
            call.catalog_confirmed = True
            if isinstance(call, _NativeCall):
                self._run_native(call)
            else:
                self.dispatch(call.target, call)

        self._reader.confirm(confirmed)

    def run_guarded(self, call: Call, work: Callable[[], None]) -> None:
        """Run a later step of a call, and turn any exception into the call's response."""
        try:
            work()
        except Exception as error:
            self.failed(call, error)


class _ThreadOperations(Operations):
    """Operations for large calls: parses on a thread, and defers changes of router state to the event loop."""

    def __init__(
        self,
        served: OperationSet,
        reader: Reader,
        make_services: Callable[[Operations], Services],
        calls: LargeCalls,
        authorize: Authorize,
    ) -> None:
        super().__init__(served, self, make_services, None, authorize)
        self._catalog_reader = reader
        self._calls = calls
        self._loads = self._load
        self._loaded: object = None

    def _load(self, body: bytes) -> Any:
        self._loaded = loaded = loads_in_pieces(body)
        return loaded

    def confirm(self, callback: Confirmed) -> None:
        """Request a strong catalog read. May be called on the event loop or on the parsing thread."""
        self._calls.on_loop(partial(self._catalog_reader.confirm, callback))

    def dispatch(self, target: bytes, call: Call) -> None:
        """Run a call on the parsing thread, including a retry after a catalog read. Never raises."""
        if self._calls.is_parsing_thread:
            version = self.services.copy.version
            super().dispatch(target, call)
            if call.caller.is_checked and self.services.copy.version != version:
                self._authorize_again(target, call)
            loaded, self._loaded = self._loaded, None
            if target.endswith(b".BatchWriteItem"):
                # Only BatchWriteItem is done with its parsed request here. Other operations keep using parts of theirs.
                release(loaded)
        else:
            self._calls.run(call, partial(super().dispatch, target, call))

    def _authorize_again(self, target: bytes, call: Call) -> None:
        """Repeat the authorization after a concurrent catalog change, which may have replaced the request's table."""
        entry = self._entries.get(target)
        if entry is None:
            return
        try:
            self._authorize(entry.name, call, entry.validator.validate(loads_in_pieces(call.body)))
        except orjson.JSONDecodeError:
            pass  # the call has already failed with this error
        except Exception as error:
            self._calls.discard_effects()
            self.failed(call, error)

    def run_guarded(self, call: Call, work: Callable[[], None]) -> None:
        """Run a later step of a call. BatchWriteItem may parse its body again, so it runs on the parsing thread."""
        if call.target.endswith(b".BatchWriteItem"):
            self._calls.run(call, partial(super().run_guarded, call, work), may_refuse=False)
        else:
            super().run_guarded(call, work)
