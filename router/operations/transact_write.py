"""TransactWriteItems: applies up to 100 writes and condition checks atomically. ExecuteTransaction also uses `write`.

Errors are reported in DynamoDB's order: request structure, expressions, tables, then items.
"""

from collections.abc import Collection, Sequence
from typing import Any

import orjson

from dynamo.errors import validation
from dynamo.limits import TRANSACTION_BYTES_MAX
from router.operations.actions import Action, Part, claim_token, find_tables, make_parts, read_action
from router.operations.call import Call, Services, guarded, note_stored
from router.operations.cancellation import fail
from router.operations.metering import CAPACITY_MODES, Consumed, collection_metrics_json, wants_collection_metrics
from router.transactions.outcome import Ending, TransactionOutcome
from wire import data_pb2


def transact_write_items(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Validate and start a transaction. The response is sent when all partitions have applied it, or one rejects it."""
    given: list[dict[str, Any]] = request["TransactItems"]
    if any(len(members) > 1 for members in given):
        raise validation("TransactItems can only contain one of Check, Put, Update or Delete")
    token = claim_token(call, request, given, services.copy.catalog.resets)
    actions = [read_action(call, name, action) for members in given for name, action in members.items()]
    check_payload(actions)
    tables = find_tables(services, call, actions)
    write(services, call, request, make_parts(services, actions, tables), token)


def check_payload(actions: Sequence[Action]) -> None:
    """Raise ValidationException if the items, keys and values total more than 4 MB."""
    size = sum(action.payload_bytes for action in actions)
    if size > TRANSACTION_BYTES_MAX:
        raise validation(f"Transaction payload size cannot exceed 4MB. Payload Size: {size}")


def write(
    services: Services,
    call: Call,
    request: dict[str, Any],
    parts: Sequence[Part],
    token: data_pb2.TokenClaim | None,
    *,
    members: dict[str, Any] | None = None,
    inserts: Collection[int] = (),
) -> None:
    """Apply all parts atomically, and respond with `members` plus the capacity and metrics that were requested.

    `inserts` has the positions of the PartiQL INSERTs, whose failed condition is reported as DuplicateItem.
    """
    mode = request.get("ReturnConsumedCapacity")
    client_flags = [part.operation.flags for part in parts] if call.subject.notes is not None else []
    for part in parts:
        if client_flags and part.operation.expressions:
            part.operation.flags |= data_pb2.RETURN_OLD_ON_CONDITION_FAILURE
        if mode in CAPACITY_MODES:
            part.operation.flags |= data_pb2.RETURN_SIZES
        if wants_collection_metrics(request, part.table) and part.operation.kind != data_pb2.CHECK:
            part.operation.flags |= data_pb2.RETURN_COLLECTION_SIZE
    shown = members or {}

    def respond(outcome: TransactionOutcome) -> None:
        if outcome.ending not in (Ending.COMMITTED, Ending.REPEATED):
            for position, flags in enumerate(client_flags):
                if position in outcome.results:
                    note_stored(call, outcome.results[position], flags)
            fail(services, call, outcome, len(parts), inserts)
            return
        reported = _consumed(parts, mode, outcome) | (_metrics(parts, outcome) if outcome.results else {})
        call.succeed(orjson.dumps(shown | reported))

    operations = [part.operation for part in parts]
    services.write_together(operations, token, guarded(services, call, respond))


def _consumed(parts: Sequence[Part], mode: str | None, outcome: TransactionOutcome) -> dict[str, Any]:
    if mode not in CAPACITY_MODES:
        return {}
    consumed: dict[str, Consumed] = {}
    for part in parts:
        of_table = consumed.setdefault(part.table_name, Consumed(transactional=True))
        if outcome.ending is Ending.REPEATED:
            of_table.add_read(part.size)
        else:
            of_table.add_write(part.table, outcome.results[part.operation.id])
    return {"ConsumedCapacity": [of.as_json(mode, name) for name, of in consumed.items()]}


def _metrics(parts: Sequence[Part], outcome: TransactionOutcome) -> dict[str, Any]:
    """Return ItemCollectionMetrics with one entry per collection, taken from the last write to it."""
    metrics: dict[str, dict[bytes, dict[str, Any]]] = {}
    for part in parts:
        operation = part.operation
        if operation.flags & data_pb2.RETURN_COLLECTION_SIZE:
            size = outcome.results[operation.id].collection_bytes
            found = collection_metrics_json(part.table, part.partition_key, size)
            metrics.setdefault(part.table_name, {})[orjson.dumps(part.partition_key)] = found
    shown = {name: list(of_table.values()) for name, of_table in metrics.items()}
    return {"ItemCollectionMetrics": shown} if shown else {}
