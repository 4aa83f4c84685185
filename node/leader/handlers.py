"""Evaluates writes against the latest item values, and adds a mutation or a read-only response to the turn's proposal.

node.leader.leadership calls a handler for each write, in order. Write handlers read no clock, send no response and do
not write to the store. A feature with its own operations adds a module with its handlers, and lists them in HANDLERS.
Invariant: every step that can fail, be deferred (node.leader.evaluator) or raise NotCached runs before the log entry is
modified.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from node.evaluation.writes import FINAL_STATUSES, RESPONSE_FLAGS, Decision, depends_on_item, measure_put
from node.indexing.changes import Effects
from node.leader.evaluator import Deferred
from node.leader.indexed_writes import evaluate_indexed
from node.leader.journals import handle_journal, handle_try_writes
from node.leader.merges import handle_merge
from node.leader.pending import PendingValues
from node.leader.proposals import Proposal
from node.leader.recordings import handle_recording_mark
from node.leader.transaction_handlers import TRANSACTION_HANDLERS
from node.leader.write_context import OperationHandler, WriteContext, add_effects, resolve_changes
from node.machine.requests import REQUEST_ID_BYTES
from node.sessions.router import RouterSession
from node.storage import keyspace
from replication.ports import NotCached
from wire import catalog_pb2, data_pb2


def handle_item_write(
    context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Handle a PUT, UPDATE, DELETE or EXPIRE of one item."""
    table_id, item_key, request_id = operation.table_id, operation.key, operation.request_id
    key = keyspace.item_key(table_id, item_key)
    pending = context.pending
    if table_id in context.state.history.closed_tables:
        _finish_without_write(pending, proposal, session, operation, Decision(data_pb2.UNAVAILABLE))
        return
    if context.guards and key in context.guards and context.transactions.locks.announce_write(key):
        context.transactions.statistics.note_conflict(table_id, item_key)
        _finish_without_write(pending, proposal, session, operation, Decision(data_pb2.TRANSACTION_CONFLICT))
        return
    if context.state.history.refuses(table_id):
        _finish_without_write(pending, proposal, session, operation, Decision(data_pb2.HISTORY_FULL))
        return
    item: bytes | None
    decision: Decision | None = None
    effects: Effects | None = None
    indexes = context.state.indexes.get(table_id)
    if indexes is not None:
        decision, effects = evaluate_indexed(
            operation,
            pending.newest(key),
            indexes,
            context.evaluator,
            newest=pending.newest,
            locate=context.cluster.locate,
            owner_of=context.cluster.owner_of,
            is_overloaded=context.indexing.is_overloaded,
            is_behind=context.indexing.is_behind,
        )
        if not resolve_changes(context, operation, key, decision):
            _finish_without_write(pending, proposal, session, operation, decision)
            return
        item = decision.item
    elif not depends_on_item(operation):
        item = operation.item if operation.kind == data_pb2.PUT else None
        context.require_old_image(table_id, key)
    elif operation.flags == data_pb2.MEASURE and operation.kind == data_pb2.PUT and not operation.expressions:
        item, decision = operation.item, measure_put(pending.newest(key))
    else:
        decision = context.evaluator.decide(operation, pending.newest(key))
        if not resolve_changes(context, operation, key, decision):
            _finish_without_write(pending, proposal, session, operation, decision)
            return
        item = decision.item
    if item is None:
        _charge_old_images(context, proposal, table_id, [key])
        mutation = proposal.mutations.add(table_id=table_id, key=item_key, deleted=True, request_id=request_id)
        mutation.is_expiry = operation.kind == data_pb2.EXPIRE
    else:
        mutation = proposal.mutations.add(table_id=table_id, key=item_key, item=item, request_id=request_id)
        proposal.size += len(item)
    # A response is stored for retries only if the write has a request id under which a retry can look it up.
    if decision is not None and operation.flags & RESPONSE_FLAGS and len(request_id) == REQUEST_ID_BYTES:
        decision.fill(proposal.entry.answers.add(place=len(proposal.writers)).answer)
        proposal.size += len(decision.returned)
    if effects is not None:
        add_effects(pending, proposal, mutation, effects)
        proposal.size += effects.size
    proposal.size += len(key)
    proposal.keys.append(key)
    proposal.writers.append((session, operation.id, decision))
    pending.in_flight[key] = (item, proposal)


def _finish_without_write(
    pending: PendingValues,
    proposal: Proposal,
    session: RouterSession,
    operation: data_pb2.Operation,
    decision: Decision,
) -> None:
    """Add to the proposal the response for a write that changes nothing.

    If the write is a client's retry and its result is final, it is logged as a write of the unchanged item. Another
    router may still hold an earlier attempt, which must get the same response from this leader or any later leader.
    """
    if operation.owner != data_pb2.CLIENT_AGAIN or decision.status not in FINAL_STATUSES:
        proposal.readers.append((session, operation.id, decision))
        return
    # Keep this write out of the pending values, or a merge would take it for a local write that beats the remote row.
    proposal.add_unchanged_write(
        operation, pending.newest(keyspace.item_key(operation.table_id, operation.key)), decision
    )
    proposal.writers.append((session, operation.id, decision))


def handle_rows(
    context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Handle WRITE_ROWS: log the unconditional puts and deletes of a batch as one mutation.

    If the table has indexes or an item is locked or watched, respond TABLE_INDEXED, and the router writes item by item.
    """
    if operation.table_id in context.state.history.closed_tables:
        proposal.readers.append((session, operation.id, Decision(data_pb2.UNAVAILABLE)))
    elif operation.table_id in context.state.indexes or (context.guards and _is_guarded(context, operation)):
        proposal.readers.append((session, operation.id, Decision(data_pb2.TABLE_INDEXED)))
    elif context.state.history.refuses(operation.table_id):
        proposal.readers.append((session, operation.id, Decision(data_pb2.HISTORY_FULL)))
    else:
        _charge_old_images(context, proposal, operation.table_id, _keys_of(operation))
        context.pending.in_flight.update(proposal.add_rows(session, operation))


def _charge_old_images(context: WriteContext, proposal: Proposal, table_id: int, keys: Iterable[bytes]) -> None:
    """Add the size of the old items to the proposal's size, if a stream records old images.

    Otherwise one proposal of small deletes could produce gigabytes of stream records.
    """
    if context.state.history.reads_old_items(table_id):
        proposal.size += sum([len(context.pending.newest(key) or b"") for key in keys])


def _is_guarded(context: WriteContext, operation: data_pb2.Operation) -> bool:
    return any(key in context.guards for key in _keys_of(operation))


def _keys_of(operation: data_pb2.Operation) -> Iterator[bytes]:
    table = keyspace.item_key(operation.table_id, b"")
    for key in data_pb2.Rows.FromString(operation.item).keys:
        yield table + key


def handle_load(
    context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Handle a write of a restore or import. Reject it once the load is over, because a deposed worker may be late."""
    if context.cluster.is_loading(operation.table_id):
        kind = operation.kind
        operation.kind = data_pb2.WRITE_ROWS if kind == data_pb2.LOAD_ROWS else data_pb2.PUT
        try:
            HANDLERS[operation.kind](context, proposal, session, operation)
        except Deferred, NotCached:
            operation.kind = kind
            raise
    else:
        proposal.readers.append((session, operation.id, Decision(data_pb2.UNAVAILABLE)))


def handle_disk_shortage(
    context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Handle DISK_SHORTAGE: respond with the reason why background jobs must not write now, or with an empty string."""
    shortage = context.cluster.space.cluster_shortage()
    proposal.readers.append((session, operation.id, Decision(data_pb2.OK, returned=shortage.encode())))


def handle_catalog_command(
    _context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Add a catalog command to the entry. The catalog validates it when the entry is applied."""
    command = catalog_pb2.CatalogCommand.FromString(operation.item)
    for change in (command.create_table, command.delete_table, command.reset):
        # The router's settings are from its start, and someone may have started another router by hand.
        if change.has_one_router and not session.is_only_router():
            change.has_one_router = False
    proposal.entry.catalog_commands.append(command)
    proposal.catalog_waiters.append((session, operation.id))


# The handler for each kind of operation that the leader evaluates (wire.operation_kinds).
HANDLERS: Final[Mapping[int, OperationHandler]] = {
    data_pb2.PUT: handle_item_write,
    data_pb2.UPDATE: handle_item_write,
    data_pb2.DELETE: handle_item_write,
    data_pb2.EXPIRE: handle_item_write,
    data_pb2.WRITE_ROWS: handle_rows,
    data_pb2.CATALOG_COMMAND: handle_catalog_command,
    data_pb2.LOAD_ROWS: handle_load,
    data_pb2.LOAD_ITEM: handle_load,
    data_pb2.DISK_SHORTAGE: handle_disk_shortage,
    data_pb2.RECORDING_MARK: handle_recording_mark,
    data_pb2.MERGE: handle_merge,
    data_pb2.JOURNAL: handle_journal,
    data_pb2.TRY_WRITES: handle_try_writes,
    **TRANSACTION_HANDLERS,
}
