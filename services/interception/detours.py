"""Detours inject a fault into one request, by rejecting or redirecting what its operation sends to the partitions.

Invariant: the operation still validates and authorizes the whole request and renders its own response. A bad request
therefore gets its usual error, and an injected fault looks exactly like a real one.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

import orjson

from dynamo.errors import service_unavailable
from dynamo.throttling import cancellation_reason
from router.operations.batch import Batch, BatchPart
from router.operations.call import Call, Services
from router.routing.pending import Failure, Pending
from router.transactions.outcome import Ending, TransactionOutcome
from services.interception.errors import throttling_reasons
from services.interception.facts import RequestFacts
from wire import data_pb2


class Detour:
    """A SubmitPort that injects a fault into one request. `was_taken` is set if the request reached the fault."""

    def __init__(self, services: Services) -> None:
        self._port = services.port
        self.new_deadline_s, self.call_later = self._port.new_deadline_s, self._port.call_later
        self._copy = services.copy
        self.was_taken = False

    def change(self, services: Services) -> Services:
        return replace(services, port=self, capacity=services.capacity.through(self))

    def submit(self, pending: Pending) -> None:
        """Fail the operation without sending it, as if the partition had no leader."""
        self.was_taken = pending.done = True
        pending.give_up(Failure.NOT_DONE)


class ToFollowers(Detour):
    def submit(self, pending: Pending) -> None:
        if pending.is_eventual:
            self.was_taken = pending.avoids_leader = True
        self._port.submit(pending)


class Skipping(Detour):
    """A detour that leaves the last `entries` of a batch unprocessed, but never the first entry."""

    def __init__(self, services: Services, entries: int) -> None:
        super().__init__(services)
        self._entries = entries
        # Keyed by batch, because an operation that finds its table replaced starts another batch.
        self._skipped: dict[Batch, list[BatchPart]] = {}

    def change(self, services: Services) -> Services:
        return replace(super().change(services), shares_rows=False)

    def submit(self, pending: Pending) -> None:
        assert isinstance(pending, BatchPart), "the fault applies only to batches"
        if pending in self._skipped.setdefault(pending.batch, pending.batch.parts[1:][-self._entries :]):
            super().submit(pending)
        else:
            self._port.submit(pending)


class Refusing(Detour):
    """A detour that blocks all reads, writes and tasks. The caller replaces the response."""

    def change(self, services: Services) -> Services:
        return replace(
            super().change(services),
            write_together=lambda actions, _token, ended: self._cancel(actions, ended),
            read_together=self._cancel,
            run_task=self._refuse_task,
        )

    def _refuse_task(self, _name: str, call: Call, _request: dict[str, Any]) -> None:
        self.was_taken = True
        call.fail(service_unavailable())

    def _cancel(self, actions: Sequence[data_pb2.Operation], ended: Callable[[TransactionOutcome], None]) -> None:
        self.was_taken = True
        ended(TransactionOutcome(Ending.CANCELLED, {0: self._action_result(actions[0])}))

    def _action_result(self, _action: data_pb2.Operation) -> data_pb2.Result:
        return data_pb2.Result(status=data_pb2.TRANSACTION_CONFLICT)


class Conflicting(Refusing):
    """A detour that fails a request as if a transaction had locked its item, or the item of its first action."""

    def submit(self, pending: Pending) -> None:
        self.was_taken = pending.done = True
        # A strongly consistent global table has no transactions, but another region can write the same item.
        is_strong = pending.table_id in self._copy.strong_tables
        status = data_pb2.REPLICATED_CONFLICT if is_strong else data_pb2.TRANSACTION_CONFLICT
        pending.complete(data_pb2.Result(status=status))


class Throttling(Refusing):
    """A detour that cancels a transaction as if its first action had been throttled."""

    def __init__(self, services: Services, facts: RequestFacts) -> None:
        super().__init__(services)
        self._facts = facts

    def _action_result(self, action: data_pb2.Operation) -> data_pb2.Result:
        if (table := self._copy.tables.by_id.get(action.table_id)) is None:
            return data_pb2.Result(status=data_pb2.TABLE_GONE)
        (reason,) = throttling_reasons([table], self._facts)
        return data_pb2.Result(status=data_pb2.THROTTLED, item=orjson.dumps(cancellation_reason(reason)))
