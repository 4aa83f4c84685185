"""Handlers for strongly consistent global tables: they run the Paxos acceptors and evaluate the proposers' writes.

Invariant: an acceptor responds only after every row that it read or changed is committed.
"""

from base64 import b64decode, b64encode

import orjson

from dynamo.records import encode_record, record_json
from node.evaluation.acceptor import Acceptor
from node.evaluation.writes import OK, Decision
from node.leader.indexed_writes import evaluate_indexed
from node.leader.proposals import Proposal
from node.leader.write_context import WriteContext
from node.sessions.router import RouterSession
from node.storage import keyspace
from replication.ports import Miss, NotCached
from topology.base.journals import SCHEMA, row_key
from wire import data_pb2, journal_pb2


def handle_journal(
    context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Handle JOURNAL: run the acceptor on its stored rows, and add the rows that it changes to the entry."""
    request = journal_pb2.JournalRequest.FromString(operation.item)
    misses: list[Miss] = []

    def stored(name: str) -> bytes:
        key = SCHEMA.item_key_of_key(row_key(request.member_id, name))
        try:
            record = context.pending.newest(keyspace.item_key(operation.table_id, key))
        except NotCached as error:
            # Carry on as if the row were absent, to find the other rows that must be loaded. The result is discarded.
            misses.extend(error.misses)
            return b""
        return b64decode(orjson.loads(record_json(record))["value"]["B"]) if record else b""

    acceptor = Acceptor(stored)
    decision = Decision(OK, returned=acceptor.handle(request).SerializeToString())
    if misses:
        raise NotCached(misses)
    if not acceptor.changes:
        proposal.readers.append((session, operation.id, decision))
        return
    rows = data_pb2.Rows()
    for name, value in acceptor.changes.items():
        attributes = row_key(request.member_id, name)
        rows.keys.append(SCHEMA.item_key_of_key(attributes))
        rows.items.append(encode_record(attributes | {"value": {"B": b64encode(value).decode()}}) if value else b"")
    operation.item = rows.SerializeToString()
    context.pending.in_flight.update(proposal.add_rows(session, operation, decision))


def handle_try_writes(
    context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Handle TRY_WRITES: evaluate the writes in order and return their results, without storing anything."""
    trial, answer = journal_pb2.Trial.FromString(operation.item), journal_pb2.TrialAnswer()
    written: dict[bytes, bytes | None] = {}
    size_bytes = 0
    for write in trial.writes:
        key = keyspace.item_key(operation.table_id, write.key)
        old = written[key] if key in written else context.pending.newest(key)
        decision = _decide(context, operation.table_id, write, old)
        tried = answer.writes.add()
        decision.fill(tried.result)
        tried.result.id = write.id
        if decision.changes:
            written[key], tried.item = decision.item, decision.item or b""
        # The bytes read count towards the limit too, because reading them blocks the event loop.
        size_bytes += max(tried.ByteSize(), len(old or b""))
        if size_bytes >= trial.bytes_max:
            break
    proposal.readers.append((session, operation.id, Decision(OK, returned=answer.SerializeToString())))


def _decide(context: WriteContext, table_id: int, write: data_pb2.Operation, old: bytes | None) -> Decision:
    if context.state.history.refuses(table_id):
        return Decision(data_pb2.HISTORY_FULL)
    indexes = context.state.indexes.get(table_id)
    if indexes is None:
        return context.evaluator.decide(write, old)
    newest, locate, is_overloaded = context.pending.newest, context.cluster.locate, context.indexing.is_overloaded
    return evaluate_indexed(
        write, old, indexes, context.evaluator, newest=newest, locate=locate, is_overloaded=is_overloaded
    )[0]
