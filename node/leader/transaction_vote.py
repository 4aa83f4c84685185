"""Evaluates a transaction's actions in one partition against the latest item values, to determine its vote.

Invariant: the actions are evaluated in order, by the same rules as single writes, and nothing is added to the log entry
until all of them have been evaluated.
"""

from typing import Final

from node.evaluation.writes import OK, Decision, depends_on_item
from node.indexing.changes import Effects
from node.leader.indexed_writes import evaluate_indexed, measure_unchanged
from node.leader.pending import Draft
from node.leader.transactions import OpenVote
from node.leader.write_context import WriteContext, resolve_changes
from node.storage import keyspace
from wire import data_pb2, log_pb2

# With these statuses no vote is recorded, and a retry may succeed.
_TRANSIENT_STATUSES: Final = frozenset((data_pb2.OVERLOADED, data_pb2.UNAVAILABLE))
# Limit on the index changes of one transaction. They must fit into one frame together with its items.
CHANGES_BYTES_MAX: Final = 16 * 1024 * 1024


class Ballot:
    """The result of evaluating each of a transaction's actions in this partition, and the vote that follows from it."""

    __slots__ = (
        "_changes_bytes",
        "_checked",
        "_conflicts",
        "_context",
        "_draft",
        "answer",
        "effects",
        "is_single_partition",
        "status",
        "vote",
        "votes_no",
        "yes",
    )

    def __init__(self, context: WriteContext, request: data_pb2.Transaction, time: int) -> None:
        self._context = context
        self._draft = Draft(context.pending)
        self._changes_bytes = 0
        self._conflicts: list[tuple[int, bytes]] = []
        partitions = request.partitions[:]
        self.is_single_partition = len(partitions) == 1
        self.vote = log_pb2.TransactionVote(id=request.id, partitions=partitions)
        # The state that the leader keeps for the vote if it is a yes.
        self.yes = OpenVote([], [], time, None, partitions[0] == context.state.group_id)
        self._checked: list[bytes] = []
        if request.HasField("token"):
            token = request.token
            self.vote.token.CopyFrom(token)
            if self.yes.is_first:
                self.yes.token = token.key, token.digest
        self.answer = self.vote.answer
        # The index effects of `vote.writes`, in the same order.
        self.effects: list[Effects | None] = []
        self.votes_no = False
        # OK, or a transient status if the transaction cannot be evaluated now.
        self.status: data_pb2.ResultStatus = OK
        for action in request.actions[:]:
            self._evaluate(action)
        self.yes.keys += self._checked
        # Conflicts are counted last, because a deferred transaction is evaluated again from its first action.
        for table_id, item_key in self._conflicts:
            context.transactions.statistics.note_conflict(table_id, item_key)
        if self.votes_no:
            del self.vote.writes[:]
            del self.vote.checks[:]

    def _evaluate(self, action: data_pb2.Operation) -> None:
        table_id, item_key = action.table_id, action.key
        key = keyspace.item_key(table_id, item_key)
        decision, effects = self._decide(action, table_id, item_key, key)
        if decision.status in _TRANSIENT_STATUSES:
            self.status = decision.status
        elif decision.status != OK:
            self.votes_no = True
        if decision.status != OK or action.flags:
            decision.fill(self.answer.actions.add(id=action.id))
        if not (decision.changes or resolve_changes(self._context, action, key, decision)):
            self._checked.append(key)
            self.vote.checks.add(table_id=table_id, key=item_key)
            return
        item = decision.item
        if item is None:
            self.vote.writes.add(table_id=table_id, key=item_key, deleted=True)
        else:
            self.vote.writes.add(table_id=table_id, key=item_key, item=item)
        self.yes.keys.append(key)
        self.yes.items.append(item)
        self.effects.append(effects)

    def _decide(
        self, action: data_pb2.Operation, table_id: int, item_key: bytes, key: bytes
    ) -> tuple[Decision, Effects | None]:
        context, kind = self._context, action.kind
        if table_id in context.state.dropped_tables:
            return Decision(data_pb2.TABLE_GONE), None
        if table_id in context.state.history.closed_tables:
            return Decision(data_pb2.UNAVAILABLE), None
        if context.transactions.locks.announce_write(key):
            self._conflicts.append((table_id, item_key))
            return Decision(data_pb2.TRANSACTION_CONFLICT), None
        if kind != data_pb2.CHECK and context.state.history.refuses(table_id):
            return Decision(data_pb2.HISTORY_FULL), None
        indexes = context.state.indexes.get(table_id)
        if indexes is not None and kind != data_pb2.CHECK:
            return self._decide_indexed(action, context.evaluator.newest(key))
        if depends_on_item(action) or kind == data_pb2.CHECK:
            old = context.evaluator.newest(key)
            decision = context.evaluator.decide(action, old)
            if indexes is not None:
                measure_unchanged(decision, item_key, old, indexes, context.evaluator)
            return decision, None
        context.require_old_image(table_id, key)
        item = action.item if kind == data_pb2.PUT else None
        return Decision(OK, changes=True, item=item), None

    def _decide_indexed(self, action: data_pb2.Operation, old: bytes | None) -> tuple[Decision, Effects | None]:
        context = self._context
        decision, effects = evaluate_indexed(
            action,
            old,
            context.state.indexes[action.table_id],
            context.evaluator,
            newest=self._draft.newest,
            locate=context.cluster.locate,
            owner_of=context.cluster.owner_of,
            is_overloaded=context.indexing.is_overloaded,
            is_behind=context.indexing.is_behind,
        )
        if effects is None:
            return decision, None
        self._changes_bytes += effects.size
        if self._changes_bytes > CHANGES_BYTES_MAX:
            return Decision(data_pb2.VALIDATION_FAILED, message="Too many index changes in one transaction"), None
        self._draft.add(effects)
        return decision, effects
