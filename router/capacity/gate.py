"""Admits and counts the reads and writes of API operations.

Invariants: a throttled operation is never sent, and completes with the status THROTTLED. An operation is counted when
it has succeeded or its condition has failed. A client's retry of a write is never throttled, because its first attempt
may have been applied.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

from mypy_extensions import mypyc_attr

from dynamo.capacity import read_units, write_units
from dynamo.errors import DynamoError
from dynamo.records import record_size
from dynamo.throttling import throttling_error
from router.capacity.meter import Meter
from router.capacity.throttle import TableAccounts, Throttle
from router.capacity.tickets import Ticket
from router.counts import Subject
from router.routing.catalog_copy import CatalogCopy
from router.routing.pending import Failure, Pending
from router.routing.port import SubmitPort
from topology.catalog.tables import TableInfo
from wire import data_pb2

_PUT: Final = data_pb2.PUT
_GET_STRONG: Final = data_pb2.GET_STRONG
_GET_EVENTUAL: Final = data_pb2.GET_EVENTUAL
_MEASURE: Final = data_pb2.MEASURE
# In the form of router.counts.Subject.dimension.
_VECTOR_DIMENSION: Final = " VectorIndexName="

OnLoop = Callable[[Callable[[], None]], None]


@mypyc_attr(allow_interpreted_subclasses=True)
class Metered(Pending):
    """An operation that is submitted through the gate."""

    __slots__ = ("ticket",)

    # None if its table is not throttled.
    ticket: Ticket | None


class Access(NamedTuple):
    """The table or index, partition and key that a request reads or writes."""

    table_id: int
    # The id of the table, or of one of its global indexes.
    resource_id: int
    partition: int
    # As in router.capacity.usage.Sample. For a Scan, `key` is the start key and `attributes_json` is None.
    key: bytes
    attributes_json: bytes | None


class Gate:
    def __init__(self, port: SubmitPort, copy: CatalogCopy, meter: Meter, throttle: Throttle | None = None) -> None:
        self._port = port
        self._submit = port.submit
        self._copy = copy
        self._meter = meter
        self._throttle = throttle

    def unthrottled(self, port: SubmitPort) -> Gate:
        """Return a gate to `port` that never throttles. It touches no shared state until an operation completes."""
        return Gate(port, self._copy, self._meter)

    def through(self, port: SubmitPort) -> Gate:
        """Return a gate to `port` that shares this gate's meter and throttle."""
        return Gate(port, self._copy, self._meter, self._throttle)

    def for_thread(self, on_loop: OnLoop) -> Gate:
        """Return a gate for operations that run in a thread. `on_loop` runs a function on the event loop."""
        return _ThreadGate(self, on_loop)

    def is_throttled(self, table: TableInfo) -> bool:
        return self.accounts_of(table.table_id) is not None

    def accounts_of(self, table_id: int) -> TableAccounts | None:
        return None if self._throttle is None else self._throttle.accounts_of(table_id)

    # --- admission ----------------------------------------------------------------------------------------------

    def submit(self, pending: Metered) -> None:
        """Submit a single-item operation, or a multi-row write to an unthrottled table. Hot path."""
        accounts = None if self._throttle is None else self._throttle.accounts_of(pending.table_id)
        if accounts is None:
            pending.ticket = None
            self._submit(pending)
            return
        table, kind = accounts.table, pending.kind
        if kind in (_GET_STRONG, _GET_EVENTUAL):
            account, units = accounts.reads.get(table.table_id), 1.0 if kind == _GET_STRONG else 0.5
            ticket = Ticket(table, account, (), pending.partition, pending.key, units)
        else:
            units = write_units(0, record_size(pending.item)) if kind == _PUT and not accounts.has_vectors else 1.0
            ticket = Ticket(table, accounts.writes, accounts.index_writes, pending.partition, pending.key, units)
            pending.flags |= _MEASURE
        pending.ticket = ticket
        if pending.is_repeat or ticket.try_admit():
            self._submit(pending)
        else:
            access = Access(table.table_id, table.table_id, pending.partition, pending.key, b"")
            ticket.claim(partial(self._decided, pending, ticket, access))

    def submit_page(self, pending: Metered, access: Access) -> None:
        """Submit the first read of a Query, Scan or search."""
        accounts = self.accounts_of(access.table_id)
        if accounts is None:
            pending.ticket = None
            self._submit(pending)
            return
        # A read of a global index is charged as eventually consistent, even if it has to go to the leader.
        is_eventual = pending.is_eventual or access.resource_id != access.table_id
        account, units = accounts.reads.get(access.resource_id), 0.5 if is_eventual else 1.0
        ticket = pending.ticket = Ticket(accounts.table, account, (), access.partition, access.key, units)
        ticket.claim(partial(self._decided, pending, ticket, access))

    def _decided(self, pending: Metered, ticket: Ticket, access: Access) -> None:
        if ticket.is_admitted:
            pending.exhausted_indexes = ticket.exhausted_indexes()
            self._submit(pending)
            return
        pending.done = True
        if ticket.refusals:
            self.count_throttled(ticket, access)
            pending.complete(data_pb2.Result(status=data_pb2.THROTTLED))
        else:
            pending.give_up(Failure.NOT_DONE)

    # --- outcomes -----------------------------------------------------------------------------------------------

    def count_read(self, pending: Metered, result: data_pb2.Result, size_bytes: int) -> float:
        """Count a single-item read with any result and its item's billed size, and return its units. Hot path."""
        if not size_bytes and result.status != data_pb2.OK:
            self.count_refusal(pending, result)
            return 0.0
        units = read_units(size_bytes, pending.kind == _GET_STRONG)
        usage = self._meter.usage(pending.table_id, pending.table_id, False)
        if usage is not None:
            usage.add(pending.partition, pending.key, b"", units)
        if pending.ticket is not None:
            pending.ticket.settle(units)
        return units

    def count_write(self, pending: Metered, table: TableInfo, result: data_pb2.Result) -> float:
        """Count a single-item write with any result, and return its units. Hot path."""
        status = result.status
        if status != data_pb2.OK:
            if status != data_pb2.CONDITION_FAILED:
                self.count_refusal(pending, result)
                return 0.0
            self._meter.sample(pending.table_id, "ConditionalCheckFailedRequests", "", 1.0)
        # For a plain put, the leader does not read the old item and reports no sizes. With indexes it does, and its
        # sizes count vectors as packed.
        uses_record = pending.kind == _PUT and status == data_pb2.OK and not (table.indexes and result.new_size)
        units = write_units(result.old_size, record_size(pending.item) if uses_record else result.new_size)
        ticket = pending.ticket
        if table.indexes:
            access = Access(table.table_id, table.table_id, pending.partition, pending.key, b"")
            return self.count_indexed_write(table, access, units, result.index_units[:], ticket)
        usage = self._meter.usage(pending.table_id, pending.table_id, True)
        if usage is not None:
            usage.add(pending.partition, pending.key, b"", units)
        if ticket is not None:
            ticket.settle(units)
        return units

    def count_indexed_write(
        self,
        table: TableInfo,
        access: Access,
        units: float,
        consumed: Sequence[data_pb2.IndexUnits],
        ticket: Ticket | None,
    ) -> float:
        """Count a write and the units that it consumed in indexes, and return the total."""
        partition_map = self._copy.partition_map
        assert partition_map is not None, "a table and the map come from the same catalog"
        total = units
        for taken in consumed:
            index_units = taken.units
            total += index_units
            if not index_units:
                self._count_vector_write(table, taken)
            elif ring_hash := taken.ring_hash:
                usage = self._meter.usage(table.table_id, taken.index_id, True)
                if usage is not None:
                    usage.add(partition_map.locate(ring_hash), ring_hash, taken.key_json, float(index_units))
            elif any(index.index_id == taken.index_id for index in table.local_indexes):
                units += index_units
        self.count(access, units, ticket, is_write=True)
        if ticket is not None:
            ticket.settle_indexes(consumed, partition_map.locate)
        return total

    def _count_vector_write(self, table: TableInfo, taken: data_pb2.IndexUnits) -> None:
        for index in table.indexes:
            if index.index_id == taken.index_id:
                dimension = _VECTOR_DIMENSION + index.name
                self._meter.sample(table.table_id, "VectorWriteRequestBytes", dimension, float(taken.vector_bytes))

    def count_search(self, table_id: int, index_name: str, size_bytes: float, ticket: Ticket | None) -> None:
        """Count the bytes that a search examined, and settle its ticket."""
        self._meter.sample(table_id, "VectorSearchRequestBytes", _VECTOR_DIMENSION + index_name, size_bytes)
        if ticket is not None:
            ticket.settle(size_bytes)

    def count(self, access: Access, units: float, ticket: Ticket | None, *, is_write: bool) -> None:
        """Count one read or write, and settle its ticket."""
        usage = self._meter.usage(access.table_id, access.resource_id, is_write)
        if usage is not None:
            usage.add(access.partition, access.key, access.attributes_json, units)
        if ticket is not None:
            ticket.settle(units)

    def count_rows(self, table_id: int, partition: int, keys: Sequence[bytes], records: Sequence[bytes]) -> float:
        """Count puts and deletes that were written without reading the old items, and return their units."""
        usage, total = self._meter.usage(table_id, table_id, True), 0.0
        for key, record in zip(keys, records, strict=True):
            units = write_units(0, record_size(record) if record else 0)
            total += units
            if usage is not None:
                usage.add(partition, key, b"", units)
        return total

    def count_refusal(self, pending: Metered, result: data_pb2.Result) -> None:
        """Record a rejected operation, which consumes no capacity, and release its ticket."""
        if result.status == data_pb2.TRANSACTION_CONFLICT:
            self.count_conflicts([pending.table_id])
        ticket = pending.ticket
        if ticket is None or ticket.refusals:
            return
        if result.status == data_pb2.THROTTLED:
            self.count_back_pressure(ticket, result)
        else:
            ticket.release()

    def count_conflicts(self, table_ids: list[int]) -> None:
        """Count one request's transaction conflicts. `table_ids` has one entry for each locked item."""
        for table_id in sorted(set(table_ids)):
            self._meter.sample(table_id, "TransactionConflict", "", float(table_ids.count(table_id)))

    def count_request(self, operation: str, subject: Subject, error_code: str, elapsed_s: float) -> None:
        """Count a client's request that came through neither the HTTP port nor the SDK port."""
        self._meter.count_request(operation, subject, error_code, elapsed_s)

    def count_failure(self, pending: Metered, failure: Failure) -> None:
        """Release the ticket of an operation that got no result, unless the operation may have been applied."""
        if pending.ticket is not None and failure is not Failure.UNKNOWN:
            pending.ticket.release()

    def count_throttled(self, ticket: Ticket, access: Access) -> None:
        """Count one throttled event for each table or index that rejected `ticket` on this router."""
        for account, limits in ticket.refusals:
            usage = self._meter.usage(access.table_id, account.resource_id, account.terms.capacity.is_write)
            if usage is not None:
                attributes_json = access.attributes_json if account.resource_id == access.resource_id else None
                usage.add_throttled(list(limits), access.key, attributes_json, ticket.units)

    def count_back_pressure(self, ticket: Ticket, result: data_pb2.Result) -> None:
        """Count a write that a leader throttled because of exhausted global indexes, and release its ticket."""
        ticket.refused_by_leader(result)
        by_id = {taken.index_id: taken for taken in result.index_units}
        for account, limits in ticket.refusals:
            usage, taken = (
                self._meter.usage(ticket.table.table_id, account.resource_id, True),
                by_id[account.resource_id],
            )
            if usage is not None:
                usage.add_throttled(list(limits), taken.ring_hash, taken.key_json, float(taken.units))

    def count_throttled_request(self, operation: str, tickets: Sequence[Ticket]) -> None:
        """Count a request that failed as a whole, once for each table that throttled a part of it."""
        refused = {one.table.table_id: one.refusals[0][0].terms.capacity.is_write for one in tickets if one.refusals}
        for table_id, is_write in refused.items():
            usage = self._meter.usage(table_id, table_id, is_write)
            if usage is not None:
                usage.throttled_requests[operation] = usage.throttled_requests.get(operation, 0) + 1

    def throttled_request(self, operation: str, parts: Sequence[Metered]) -> DynamoError:
        """Count a request whose operations were all throttled, and return its error."""
        tickets = [part.ticket for part in parts if part.ticket is not None]
        self.count_throttled_request(operation, tickets)
        return throttling_error([reason for ticket in tickets for reason in ticket.reasons])


class _ThreadGate(Gate):
    """A gate for use in a thread. It forwards calls to the event loop, which owns the accounts, meter and port.

    The inherited methods are only called when an operation completes, which happens on the event loop.
    """

    def __init__(self, gate: Gate, on_loop: OnLoop) -> None:
        super().__init__(gate._port, gate._copy, gate._meter, gate._throttle)
        self._gate = gate
        self._on_loop = on_loop

    def is_throttled(self, table: TableInfo) -> bool:
        return self._throttle is not None and self._throttle.is_on(table)

    def submit(self, pending: Metered) -> None:
        self._on_loop(partial(self._gate.submit, pending))

    def submit_page(self, pending: Metered, access: Access) -> None:
        self._on_loop(partial(self._gate.submit_page, pending, access))

    def count(self, access: Access, units: float, ticket: Ticket | None, *, is_write: bool) -> None:
        self._on_loop(partial(self._gate.count, access, units, ticket, is_write=is_write))

    def count_throttled_request(self, operation: str, tickets: Sequence[Ticket]) -> None:
        self._on_loop(partial(self._gate.count_throttled_request, operation, tickets))
