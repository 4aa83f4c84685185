"""The interfaces between an operation and the rest of the router: the request (`Call`) and `Services`.

The HTTP and gRPC endpoints both implement `Call`. An operation must respond to its call exactly once.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import count
from typing import Any, NamedTuple, Protocol

from access.callers import Caller
from dynamo.errors import DynamoError
from router.capacity.gate import Gate
from router.counts import Subject
from router.operations.search_limit import SearchLimit
from router.routing.catalog_copy import CatalogCopy
from router.routing.port import SubmitPort
from router.transactions.outcome import TransactionOutcome
from runtime.clock import Clock
from topology.catalog.tables import TableInfo
from wire import data_pb2


@dataclass(frozen=True, slots=True)
class ClientWrite:
    """A client-assigned identity for a write, so that it is applied once even if retried through other routers."""

    request_id: bytes
    # A hybrid time that the client received from a router before its first attempt.
    issued_at: int
    is_repeat: bool


class Call(Protocol):
    body: bytes
    target: bytes
    metric: int
    # Whether a strong catalog read has run since the request arrived. Only then can a table be reported as missing.
    catalog_confirmed: bool

    @property
    def caller(self) -> Caller:
        """The sender of the request. The cluster's own calls use UNRESTRICTED."""
        ...

    @property
    def subject(self) -> Subject:
        """The details that the operation records about this request, for metrics and the request log."""
        ...

    @property
    def client_write(self) -> ClientWrite | None:
        """The identity that the client assigned to this write, if any."""
        ...

    @property
    def region(self) -> str: ...

    @property
    def host(self) -> str:
        """The host that the client connected to, as given in its Host header."""
        ...

    def succeed(self, body: bytes) -> None: ...

    def fail(self, error: DynamoError) -> None: ...


def operation_of(call: Call) -> str:
    """Return the call's operation name, such as "PutItem"."""
    return call.target.rpartition(b".")[2].decode("latin-1")


def refuse_checked_callers(name: str, call: Call, _request: dict[str, Any]) -> None:
    """Deny every caller whose permissions must be checked. This is the default for a router without an authorizer."""
    if call.caller.is_checked:
        raise DynamoError("AccessDeniedException", f"This router cannot authorize {name}")


def owner_of(call: Call) -> str:
    """Return the owner of a write's stored result: the user or role, or "" if callers are not authenticated.

    The owner is not the session, because a client may retry a write after it has renewed its credentials.
    """
    caller = call.caller
    return (caller.principal.role_arn or caller.principal.arn) if caller.is_checked else ""


class ItemCounts(NamedTuple):
    items: int
    size_bytes: int


# Keyed by table ID or index ID. A table or index that was never counted has no entry.
Counts = Mapping[int, ItemCounts]


class CountsPort(Protocol):
    def known(self, table_id: int) -> Counts:
        """Return the last counts, without starting a new count."""
        ...

    def refresh(self, table: TableInfo, callback: Callable[[Counts], None]) -> None:
        """Recount the table unless it was counted recently, and pass the newest counts to `callback` promptly."""
        ...


# Takes an operation name, a call and its validated request. Raises DynamoError, or NeedsCatalog to force a retry.
Authorize = Callable[[str, Call, dict[str, Any]], None]
WriteTogether = Callable[
    [Sequence[data_pb2.Operation], data_pb2.TokenClaim | None, Callable[[TransactionOutcome], None]], None
]
ReadTogether = Callable[[Sequence[data_pb2.Operation], Callable[[TransactionOutcome], None]], None]


class WriteIds:
    """Generates unique 16-byte write IDs: a random 8-byte prefix per process, followed by an 8-byte counter."""

    __slots__ = ("_count", "_prefix")

    def __init__(self, random_bytes: bytes) -> None:
        if len(random_bytes) != 8:
            raise ValueError("the process's part of a write id is 8 bytes")
        self._prefix = random_bytes
        self._count = count()

    def next(self) -> bytes:
        return self._prefix + next(self._count).to_bytes(8, "big")


@dataclass(frozen=True, slots=True)
class Services:
    """The dependencies that every operation receives. Created once, at startup.

    `retry` restarts a call after a strong catalog read. `run_guarded` runs a later step of a call, and turns any
    exception into the call's response. `run_native` runs the named operation for an inner call, with a request that
    already satisfies the service model. Its exceptions and retries affect only that inner call.
    """

    port: SubmitPort
    # Item reads and writes for clients are submitted here instead of to `port`.
    capacity: Gate
    copy: CatalogCopy
    clock: Clock
    table_counts: CountsPort
    write_ids: WriteIds
    new_uuid: Callable[[], str]
    table_activation_ms: int
    tables_max: int
    retry: Callable[[Call], None]
    run_guarded: Callable[[Call, Callable[[], None]], None]
    run_native: Callable[[str, Call, dict[str, Any]], None]
    # Run a transaction (router.transactions). They take the actions, a token (writes only) and an outcome callback.
    write_together: WriteTogether
    read_together: ReadTogether
    search_limit: SearchLimit = field(default_factory=SearchLimit)
    # Whether a Kinesis endpoint is configured.
    has_kinesis: bool = False
    # Starts a feature's task by name (services.jobs.task_runner). None if this process runs no tasks.
    run_task: Callable[[str, Call, dict[str, Any]], None] | None = None
    # Whether `security.encryption` is `all`.
    encrypts_all: bool = False
    accepts_empty_parameters: bool = False
    # Whether the writes of a batch may be sent as one operation, and so share one result.
    shares_rows: bool = True
    # Whether this is the only process that serves clients, in a temporary cluster that does not sync.
    # Creating or deleting a table then need not wait for other routers (docs/decisions/0040).
    is_lone_test_router: bool = False
    # Set by Operations, for operations that authorize the parts of a request one by one.
    authorize: Authorize = refuse_checked_callers

    @property
    def must_start_encryption(self) -> bool:
        """Whether the settings say to encrypt all tables but the catalog does not yet. New tables wait until it
        does.
        """
        return self.encrypts_all and not self.copy.tables.encryption.encrypts_all


class NeedsCatalog(Exception):
    """Raised to retry the call after a strong catalog read, because the router's copy may be stale or missing."""


def note_units(call: Call, units: float) -> None:
    """Add consumed capacity to the call's request log entry, if it has one. Hot path."""
    if (notes := call.subject.notes) is not None:
        notes.units += units


def note_stored(call: Call, result: data_pb2.Result, flags: int) -> None:
    """Record the item that failed a condition in the call's request log entry, if it has one.

    The item is then removed from the result unless the client's `flags` request it.
    """
    if (notes := call.subject.notes) is None or result.status != data_pb2.CONDITION_FAILED:
        return
    if notes.stored is None:
        notes.stored = result.item
    if not flags & data_pb2.RETURN_OLD_ON_CONDITION_FAILURE:
        result.ClearField("item")


def guarded(
    services: Services, call: Call, callback: Callable[[TransactionOutcome], None]
) -> Callable[[TransactionOutcome], None]:
    """Wrap `callback` to record the transaction's consumed capacity and turn exceptions into the call's response."""

    def ended(outcome: TransactionOutcome) -> None:
        note_units(call, outcome.units)
        services.run_guarded(call, lambda: callback(outcome))

    return ended
