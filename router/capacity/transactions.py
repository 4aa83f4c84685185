"""Admits and counts the actions of transactions.

Invariants: a transaction runs only if all its actions are admitted, and otherwise costs nothing. One that is cancelled
for another reason is charged in full, as in DynamoDB. A transaction that has committed under its token is never
reported as throttled when the client retries it.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import orjson

from dynamo.capacity import read_units, write_units
from dynamo.records import record_size
from dynamo.throttling import cancellation_reason
from dynamo.vectors import billed_size
from router.capacity.gate import Access, Gate
from router.capacity.tickets import Ticket
from router.routing.catalog_copy import CatalogCopy
from router.routing.pending import Failure
from router.transactions.outcome import Ending, TransactionOutcome
from wire import data_pb2

Ended = Callable[[TransactionOutcome], None]
Actions = Sequence[data_pb2.Operation]
# Keyed by the action's position in the transaction. Only actions on throttled tables have a ticket.
Tickets = dict[int, Ticket]

_FALSE: Final = orjson.dumps({"condition": "attribute_exists(a) AND attribute_not_exists(a)"})
_NO_RESULT: Final = data_pb2.Result()


def _put_size(action: data_pb2.Operation) -> int:
    return record_size(action.item) if action.kind == data_pb2.PUT else 0


def _access(action: data_pb2.Operation) -> Access:
    return Access(action.table_id, action.table_id, action.partition, action.key, b"")


class MeteredTransactions:
    """Adds admission and metering to the transaction coordinators of router.transactions.

    In a THROTTLED result, `item` holds the action's CancellationReason as JSON.
    """

    def __init__(
        self,
        gate: Gate,
        copy: CatalogCopy,
        write: Callable[[Actions, data_pb2.TokenClaim | None, Ended], None],
        read: Callable[[Actions, Ended], None],
    ) -> None:
        self._gate = gate
        self._copy = copy
        self._write = write
        self._read = read

    def write(self, actions: Actions, token: data_pb2.TokenClaim | None, ended: Ended) -> None:
        tickets: Tickets = {}
        for action in actions:
            accounts, kind = self._gate.accounts_of(action.table_id), action.kind
            if accounts is not None:
                indexes = () if kind == data_pb2.CHECK else accounts.index_writes
                units = write_units(0, 0 if accounts.has_vectors else _put_size(action), transactional=True)
                tickets[action.id] = Ticket(
                    accounts.table, accounts.writes, indexes, action.partition, action.key, units
                )
            table = self._copy.tables.by_id.get(action.table_id)
            if accounts is not None or kind != data_pb2.PUT or (table is not None and table.indexes):
                action.flags |= data_pb2.MEASURE
        if tickets:
            _claim_all(tickets, partial(self._write_decided, actions, token, tickets, ended))
        else:
            self._write(actions, token, partial(self._written, actions, tickets, ended))

    def read(self, actions: Actions, ended: Ended) -> None:
        tickets: Tickets = {}
        for action in actions:
            if (accounts := self._gate.accounts_of(action.table_id)) is not None:
                account, units = accounts.reads.get(action.table_id), read_units(0, True, transactional=True)
                tickets[action.id] = Ticket(accounts.table, account, (), action.partition, action.key, units)
        _claim_all(tickets, partial(self._read_decided, actions, tickets, ended))

    def _read_decided(self, actions: Actions, tickets: Tickets, ended: Ended) -> None:
        if all(ticket.is_admitted for ticket in tickets.values()):
            self._read(actions, partial(self._was_read, actions, tickets, ended))
        else:
            ended(self._refused("TransactGetItems", actions, tickets))

    def _write_decided(
        self, actions: Actions, token: data_pb2.TokenClaim | None, tickets: Tickets, ended: Ended
    ) -> None:
        if all(ticket.is_admitted for ticket in tickets.values()):
            for position, ticket in tickets.items():
                actions[position].exhausted_indexes.extend(ticket.exhausted_indexes())
            self._write(actions, token, partial(self._written, actions, tickets, ended))
            return
        _release(tickets)
        if token is None:
            ended(self._refused("TransactWriteItems", actions, tickets))
            return

        def token_checked(outcome: TransactionOutcome) -> None:
            is_new = outcome.ending is Ending.CANCELLED
            ended(self._refused("TransactWriteItems", actions, tickets) if is_new else outcome)

        # The partition of the smallest key stores the token. An always-false check reveals whether it was used.
        first = min(actions, key=lambda action: action.key)
        check = data_pb2.Operation(
            partition=first.partition, kind=data_pb2.CHECK, table_id=first.table_id, key=first.key, expressions=_FALSE
        )
        self._write([check], token, token_checked)

    def _refused(self, operation: str, actions: Actions, tickets: Tickets) -> TransactionOutcome:
        _release(tickets)
        if not any(ticket.refusals for ticket in tickets.values()):
            return TransactionOutcome(Ending.FAILED, {}, Failure.NOT_DONE)
        for position, ticket in tickets.items():
            self._gate.count_throttled(ticket, _access(actions[position]))
        return self._cancelled(operation, tickets, {})

    def _cancelled(self, operation: str, tickets: Tickets, others: dict[int, data_pb2.Result]) -> TransactionOutcome:
        self._gate.count_throttled_request(operation, list(tickets.values()))
        for position, ticket in tickets.items():
            if ticket.refusals:
                reason = orjson.dumps(cancellation_reason(ticket.reasons[0]))
                others[position] = data_pb2.Result(id=position, status=data_pb2.THROTTLED, item=reason)
        return TransactionOutcome(Ending.CANCELLED, others)

    def _count_conflicts(self, actions: Actions, outcome: TransactionOutcome) -> None:
        if outcome.ending is Ending.CANCELLED:
            locked = [
                position for position, one in outcome.results.items() if one.status == data_pb2.TRANSACTION_CONFLICT
            ]
            self._gate.count_conflicts([actions[position].table_id for position in locked])

    def _was_read(self, actions: Actions, tickets: Tickets, ended: Ended, outcome: TransactionOutcome) -> None:
        self._count_conflicts(actions, outcome)
        if outcome.failure is not None:
            _release(tickets)
        else:
            for action in actions:
                record = outcome.results.get(action.id, _NO_RESULT).item
                table = self._copy.tables.by_id.get(action.table_id)
                size_bytes = billed_size(record, table.vector_dimensions if table else {})
                units = read_units(size_bytes, True, transactional=True)
                self._gate.count(_access(action), units, tickets.get(action.id), is_write=False)
                outcome.units += units
        ended(outcome)

    def _written(self, actions: Actions, tickets: Tickets, ended: Ended, outcome: TransactionOutcome) -> None:
        self._count_conflicts(actions, outcome)
        throttled = [result for result in outcome.results.values() if result.status == data_pb2.THROTTLED]
        if throttled:
            for result in throttled:
                self._gate.count_back_pressure(tickets[result.id], result)
            _release(tickets)
            outcome = self._cancelled("TransactWriteItems", tickets, dict(outcome.results))
        elif outcome.ending is Ending.COMMITTED or outcome.ending is Ending.CANCELLED:
            for action in actions:
                self._count_write(action, outcome, tickets.get(action.id))
        elif outcome.failure is not Failure.UNKNOWN:
            _release(tickets)
        if outcome.ending is Ending.REPEATED:
            for action in actions:
                units = read_units(_put_size(action), True, transactional=True)
                self._gate.count(_access(action), units, None, is_write=False)
                outcome.units += units
        ended(outcome)

    def _count_write(self, action: data_pb2.Operation, outcome: TransactionOutcome, ticket: Ticket | None) -> None:
        if (table := self._copy.tables.by_id.get(action.table_id)) is None:
            return
        result = outcome.results.get(action.id, _NO_RESULT)
        new_size, put_size = result.new_size, _put_size(action)
        # The size of a record does not count its vectors as packed.
        if put_size > new_size and not (table.indexes and table.vector_indexes):
            new_size = put_size
        units = write_units(result.old_size, new_size, transactional=True)
        consumed = result.index_units[:] if table.indexes and outcome.ending is Ending.COMMITTED else []
        outcome.units += self._gate.count_indexed_write(table, _access(action), units, consumed, ticket)


def _release(tickets: Tickets) -> None:
    for ticket in tickets.values():
        ticket.release()


def _claim_all(tickets: Tickets, decided: Callable[[], None]) -> None:
    undecided = len(tickets) + 1

    def one_decided() -> None:
        nonlocal undecided
        undecided -= 1
        if not undecided:
            decided()

    for ticket in tickets.values():
        ticket.claim(one_decided)
    one_decided()
