"""What an operation sees of a request, and what it needs to work.

`Call` is implemented by router.http.exchange; nothing here knows HTTP. Invariant: an operation answers its call exactly
once.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import count
from typing import Any, NamedTuple, Protocol

from access.callers import Caller
from dynamo.errors import DynamoError
from router.capacity.gate import Gate
from router.counts import Subject
from router.routing.catalog_copy import CatalogCopy
from router.routing.port import SubmitPort
from router.transactions.outcome import TransactionOutcome
from runtime.clock import Clock
from topology.catalog.tables import TableInfo
from wire import data_pb2


@dataclass(frozen=True, slots=True)
class ClientWrite:
    """The name that a client gave a write: whatever router it is sent to again, it happens once."""

    request_id: bytes
    # A hybrid time that a router told the client before it sent this the first time.
    issued_at: int
    is_repeat: bool


class Call(Protocol):
    body: bytes
    target: bytes
    metric: int
    # A strong catalog read that began after this request has ended: the copy may be believed when it denies a table.
    catalog_confirmed: bool

    @property
    def caller(self) -> Caller:
        """Who sent the request. The cluster's own calls name UNRESTRICTED."""
        ...

    @property
    def subject(self) -> Subject:
        """Where the operation notes what the request was about."""
        ...

    @property
    def client_write(self) -> ClientWrite | None:
        """The write as the client named it, if it did."""
        ...

    @property
    def region(self) -> str:
        """The region the request is addressed to."""
        ...

    @property
    def host(self) -> str:
        """The endpoint that the client came to, as it calls it (its Host header)."""
        ...

    def succeed(self, body: bytes) -> None:
        """Answer with this JSON."""
        ...

    def fail(self, error: DynamoError) -> None:
        """Answer an error."""
        ...


def operation_of(call: Call) -> str:
    """The name of the operation that the client asked for."""
    return call.target.rpartition(b".")[2].decode("latin-1")


def refuse_checked_callers(name: str, call: Call, _request: dict[str, Any]) -> None:
    """The default for a router without an authorizer, which fails closed."""
    if call.caller.is_checked:
        raise DynamoError("AccessDeniedException", f"This router cannot authorize {name}")


def owner_of(call: Call) -> str:
    """Who owns the remembered result of a write: the user or role, or nobody where callers are not checked.

    It is not the session, because a client may retry a write after it has renewed its credentials.
    """
    caller = call.caller
    return (caller.principal.role_arn or caller.principal.arn) if caller.is_checked else ""


class ItemCounts(NamedTuple):
    """What a table or an index holds."""

    items: int
    size_bytes: int


# By the id of a table and of its indexes; what was never counted is missing.
Counts = Mapping[int, ItemCounts]


class CountsPort(Protocol):
    """The counts of tables (router.operations.table_counts), as other operations see them."""

    def known(self, table_id: int) -> Counts:
        """The last count, without asking for another."""
        ...

    def refresh(self, table: TableInfo, callback: Callable[[Counts], None]) -> None:
        """`callback` gets the newest counts that there are soon."""
        ...


# Takes the name of an operation and a validated request. Raises DynamoError, or NeedsCatalog to be asked again.
Authorize = Callable[[str, Call, dict[str, Any]], None]
WriteTogether = Callable[
    [Sequence[data_pb2.Operation], data_pb2.TokenClaim | None, Callable[[TransactionOutcome], None]], None
]
ReadTogether = Callable[[Sequence[data_pb2.Operation], Callable[[TransactionOutcome], None]], None]


class WriteIds:
    """16 bytes that name one write for ever: 8 random ones for the process, 8 that count."""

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
    """What every operation is given once, at start.

    `retry` runs a call from its beginning after a strong catalog read; `run_guarded` runs a callback of a call so that
    whatever it raises becomes the call's answer; `run_native` runs the operation of a name for an inner call with a
    request that satisfies the service model: whatever is raised becomes that call's answer, and a catalog read that it
    needs repeats that call alone.
    """

    port: SubmitPort
    # Reads and writes for clients are submitted here instead.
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
    # Those of router.transactions: actions, the token of a write, and who gets the outcome.
    write_together: WriteTogether
    read_together: ReadTogether
    # Whether the settings name an endpoint of Kinesis.
    has_kinesis: bool = False
    # Starts a feature's task by name (services.jobs.task_runner). None if this process runs no tasks.
    run_task: Callable[[str, Call, dict[str, Any]], None] | None = None
    # Whether `security.encryption` is `all`.
    encrypts_all: bool = False
    # Whether the writes of a batch may travel as one operation, and so share their verdict.
    shares_rows: bool = True
    # Set by Operations, for operations that authorize the parts of a request one by one.
    authorize: Authorize = refuse_checked_callers

    @property
    def must_start_encryption(self) -> bool:
        """Whether the settings encrypt all tables and the catalog does not yet. Until then, none may be created."""
        return self.encrypts_all and not self.copy.tables.encryption.encrypts_all


class NeedsCatalog(Exception):
    """The copy shows no active table of this name, or is not there yet, and no strong read has confirmed that."""


def note_units(call: Call, units: float) -> None:
    """Tell the request log, if there is one, of capacity that was charged for the call. Hot path."""
    if (notes := call.subject.notes) is not None:
        notes.units += units


def note_stored(call: Call, result: data_pb2.Result, flags: int) -> None:
    """Tell the request log of an item that has failed a condition.

    The item is removed from the result unless the client's `flags` ask for it.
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
    """`callback` as a callback whose exceptions become the call's answer."""

    def ended(outcome: TransactionOutcome) -> None:
        note_units(call, outcome.units)
        services.run_guarded(call, lambda: callback(outcome))

    return ended
