"""The context in which a leader evaluates writes, and helpers shared by the handlers of all kinds of write."""

from collections.abc import Callable

from node.evaluation.writes import OK, Decision
from node.indexing.changes import Effects, collection_row, effects_of_changes
from node.indexing.partition_map import ClusterView
from node.leader.admission import WriteQueue
from node.leader.evaluator import Evaluator
from node.leader.indexes import IndexLeader
from node.leader.pending import Draft, PendingValues
from node.leader.proposals import Proposal
from node.leader.transactions import Transactions
from node.machine.state import PartitionState
from node.sessions.router import RouterSession
from node.storage import keyspace
from wire import data_pb2, log_pb2


class WriteContext:
    __slots__ = ("cluster", "evaluator", "guards", "indexing", "pending", "state", "transactions", "writes")

    def __init__(
        self,
        state: PartitionState,
        pending: PendingValues,
        cluster: ClusterView,
        indexing: IndexLeader,
        transactions: Transactions,
        writes: WriteQueue,
        evaluator: Evaluator,
    ) -> None:
        self.state = state
        self.pending = pending
        self.cluster = cluster
        self.indexing = indexing
        self.transactions = transactions
        self.writes = writes
        self.evaluator = evaluator
        # Every write tests this dictionary. It is empty unless transactions lock or watch items.
        self.guards = transactions.locks.guards

    def require_old_image(self, table_id: int, key: bytes) -> None:
        """Raise NotCached if applying a write would wait for the disk, because a stream needs the replaced item."""
        if self.state.history.reads_old_items(table_id):
            self.pending.newest(key)


OperationHandler = Callable[[WriteContext, Proposal, RouterSession, data_pb2.Operation], None]


def resolve_changes(context: WriteContext, operation: data_pb2.Operation, key: bytes, decision: Decision) -> bool:
    """Return whether a write must be logged. In a global table, first turn a successful no-op into a change.

    An update or delete that changes nothing still needs a version, to win over an older write from another region.
    """
    if decision.changes:
        return True
    is_global = operation.table_id in context.state.history.outboxes
    if is_global and decision.status == OK and operation.kind in (data_pb2.UPDATE, data_pb2.DELETE):
        decision.changes, decision.item = True, context.pending.newest(key)
    return decision.changes


def unconditional_effects(
    context: WriteContext, draft: Draft, table_id: int, key: bytes, old: bytes, new: bytes
) -> Effects | None:
    """Compute the index effects of a write that can no longer be rejected. An empty record means no item."""
    indexes = context.state.indexes.get(table_id)
    if indexes is None or table_id in context.state.dropped_tables or not (old or new):
        return None
    effects = effects_of_changes(
        context.evaluator.changes(indexes, key, old or None, new or None),
        locate=context.cluster.locate,
        collection_bytes_before=draft.collection_bytes,
        may_exceed=True,
    )
    draft.add(effects)
    return effects


def add_effects(
    pending: PendingValues, proposal: Proposal, target: log_pb2.Mutation | log_pb2.IndexEffects, effects: Effects
) -> None:
    """Add a write's index effects to `target`, and its new collection size to the pending values."""
    target.local_writes.extend(effects.local_writes)
    target.index_changes.extend(effects.changes)
    if effects.collection is not None:
        # Several writes to one item collection can be in flight, and each must see the size after the previous write.
        index_id, collection_key, size = effects.collection
        key = keyspace.item_key(index_id, collection_key)
        proposal.keys.append(key)
        pending.in_flight[key] = (collection_row(size) if size else None, proposal)
