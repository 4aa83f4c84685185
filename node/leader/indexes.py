"""A leader's background work for indexes: sending the outbox and running backfills.

Invariant: progress is taken only from applied state, and is recorded only through log entries. What is kept in memory
is discarded when the term ends, because the last proposals may not have been committed.
"""

import math
from collections.abc import Callable

from dynamo.indexes import IndexDefinition
from node.indexing.backfill import next_step, units_of
from node.indexing.backfill_pace import STEP_S, BackfillDebts
from node.indexing.feeder import FeedBatch, Feeder
from node.indexing.held_responses import HeldResponses
from node.indexing.pace import IndexPace
from node.indexing.partition_map import ClusterView
from node.leader.proposals import EntryCallback
from node.machine.state import PartitionState
from node.storage import keyspace
from node.storage.errors import StoreError
from replication.ports import NotCached
from replication.raft.replica import RaftReplica
from runtime.logs import get_logger
from topology.status.waiting import BUILDING_AN_INDEX
from wire import data_pb2, log_pb2
from wire.partition_messages import PartitionKind, PartitionMessage

log = get_logger()

# When a partition's outbox reaches either limit, writes to tables with global indexes are rejected, just as DynamoDB
# throttles a table whose index cannot keep up.
OUTBOX_RECORDS_MAX = 100_000
# Records of large items would fill the disk long before there are OUTBOX_RECORDS_MAX of them.
OUTBOX_BYTES_MAX = 256 * 1024 * 1024
# Backfills pause at these lower limits, which leaves the rest of the outbox for client writes.
BACKFILL_OUTBOX_RECORDS_MAX = 5_000
BACKFILL_OUTBOX_BYTES_MAX = 32 * 1024 * 1024
# The backoff after a failed backfill step. It doubles with each consecutive failure.
STEP_RETRY_MIN_S, STEP_RETRY_MAX_S = 0.5, 60.0

# The backoff with which a new child asks its parent whether the parent's outbox is delivered. It doubles each time.
ASK_PARENT_MIN_S, ASK_PARENT_MAX_S = 0.02, 0.32

# Queues an entry for the partition's next turn.
ProposeOwn = Callable[[log_pb2.LogEntry, EntryCallback | None], None]


class IndexLeader:
    """Sends a partition's feeds and runs its backfills during one term."""

    def __init__(
        self,
        group: RaftReplica,
        state: PartitionState,
        cluster: ClusterView,
        wall_ms: Callable[[], int],
        propose_own: ProposeOwn,
        pace: IndexPace,
    ) -> None:
        self._group = group
        self._state = state
        self._cluster = cluster
        self._wall_ms = wall_ms
        self._propose_own = propose_own
        self._pace = pace
        # The size of this partition's outbox as last reported to `pace`.
        self._counted_bytes = 0
        # Whether writes with very large global index changes are rejected in this turn.
        self.is_behind = False
        self._feeder: Feeder | None = None
        self._backfilling = False
        # By index id, the log index that must be applied before its first backfill step in this term.
        self._gates: dict[int, int] = {}
        # The number of consecutive failed steps, by index id.
        self._failures: dict[int, int] = {}
        # By index id, when the next backfill step may be tried. Infinite until `_retry_steps` computes the backoff.
        self._retry_at: dict[int, float] = {}
        self._debts = BackfillDebts(cluster.backfill_rate)
        # When a new partition next queries its parent for permission to send its own outbox.
        self._ask_parent_at = 0.0 if state.lineage.waits_for_parent else math.inf
        self._ask_parent_s = ASK_PARENT_MIN_S
        self._target_splits = state.feed_targets.splits

    @property
    def is_overloaded(self) -> bool:
        """Whether the outbox is full, so that writes to tables with global indexes must be rejected."""
        state = self._state
        return state.outbox_count >= OUTBOX_RECORDS_MAX or state.outbox_bytes >= OUTBOX_BYTES_MAX

    @property
    def next_event_at(self) -> float:
        feeder_at = self._feeder.next_event_at if self._feeder is not None else math.inf
        at = min(feeder_at, self._debts.next_event_at, self._ask_parent_at)
        return min([at, *self._retry_at.values()]) if self._retry_at else at

    def turn_begins(self, now: float) -> None:
        self.is_behind = self._pace.is_behind(now)

    def trim_soon(self) -> None:
        """Remove the applied changes from the outbox in the next turn."""
        if self._feeder is not None:
            self._feeder.trim_soon()

    def close(self) -> None:
        """Remove this outbox from the node's backlog when the term ends. The next leader delivers the outbox."""
        self._pace.forget(self._counted_bytes)

    # ------------------------------------------------------------------ sending the outbox
    def batch_written(self, now: float) -> bool:
        """At the end of a turn, send the feeds that are due. Returns whether the partition needs another turn."""
        if (outbox_bytes := self._state.outbox_bytes) != self._counted_bytes:
            self._pace.count(outbox_bytes - self._counted_bytes, now)
            self._counted_bytes = outbox_bytes
        may_step = self._retry_steps(now) if self._retry_at else False
        if self._debts.units and self._debts.repay(now):
            may_step = True
        if self._state.lineage.waits_for_parent:
            # Send nothing yet: an older change still in the parent's outbox would overwrite a newer one from here.
            if now >= self._ask_parent_at:
                self._ask_parent(now)
            return may_step
        if self._state.outbox:
            return self._feed(now) or may_step
        if self._feeder is not None:
            # The feeder is kept because it caches the leaders of the targets.
            self._feeder.pause()
        return may_step

    def release_responses(self, responses: HeldResponses, now: float) -> None:
        """Send each held response once the target partitions have applied its index changes, or its wait times out."""
        if self._target_splits != self._state.feed_targets.splits:
            self._target_splits = self._state.feed_targets.splits
            responses.readdress(self._state.outbox)
        feeder = self._feeder
        responses.release(now, self._cluster.index_wait_s, feeder.applied_by if feeder is not None else lambda _: 0)

    def _ask_parent(self, now: float) -> None:
        self._ask_parent_at = now + self._ask_parent_s
        self._ask_parent_s = min(ASK_PARENT_MAX_S, 2 * self._ask_parent_s)
        parent = self._state.lineage.parent
        query = PartitionMessage(PartitionKind.DELIVERY_QUERY, self._group.term, partition=self._state.group_id)
        for node_id in self._cluster.replicas_of(parent):
            self._cluster.send(node_id, parent, query)

    def parent_delivered(self) -> None:
        """Propose an entry to record that the parent has delivered all index changes from before the split."""
        if self._ask_parent_at != math.inf:
            self._ask_parent_at = math.inf
            self._propose_own(log_pb2.LogEntry(parent_delivered=True), None)

    def _feed(self, now: float) -> bool:
        feeder = self._feeder
        if feeder is None:
            feeder = self._feeder = Feeder(self._cluster.replicas_of, self._cluster.leader_of)
        delay_ms = self._cluster.index_delay_ms
        # Without a delay, timestamps are ignored, so that clock skew cannot hold records back.
        newest_ms = self._wall_ms() - delay_ms if delay_ms else None
        feeder.delay_ms = delay_ms
        trims = feeder.take_trims(self._state.outbox, now)
        if trims:
            self._propose_own(log_pb2.LogEntry(outbox_trims=trims), None)
        for batch in feeder.due(self._state.outbox, now, newest_ms):
            feed = self._feed_of(batch)
            # Record this before sending, because a target that this node leads may respond synchronously.
            feeder.sent(batch.target, batch.node, feed.index_changes[-1].sequence, now)
            message = PartitionMessage(PartitionKind.FEED, self._group.term, body=feed.SerializeToString())
            self._cluster.send(batch.node, batch.target, message)
        return bool(trims)

    def _feed_of(self, batch: FeedBatch) -> log_pb2.IndexFeed:
        feed = log_pb2.IndexFeed(source=self._state.group_id)
        size = 0
        for sequence in batch.sequences:
            change = self._state.waiting_change(batch.target, sequence)
            feed.index_changes.append(log_pb2.IndexChange.FromString(change))
            size += len(change)
            if size >= self._cluster.feed_bytes_max:
                break
        return feed

    def handle_feed_response(self, sender: str, message: PartitionMessage, now: float) -> None:
        """Handle a FEED_DONE or FEED_MOVED from a replica of the target."""
        if self._feeder is None:
            return
        if message.kind is PartitionKind.FEED_MOVED:
            children = data_pb2.Moved.FromString(message.body).children
            split = log_pb2.TargetSplit(target=message.partition, children=children)
            if self._state.feed_targets.has_new_children(split):
                self._propose_own(log_pb2.LogEntry(target_splits=[split]), None)
            self._feeder.refused(message.partition, sender, sender, now)
        elif message.is_accepted:
            self._feeder.accepted(message.partition, sender, message.sequence, now)
        else:
            self._feeder.refused(message.partition, sender, message.body.decode(), now)

    # ------------------------------------------------------------------ backfill
    def wants_step(self) -> bool:
        return bool(self._state.unfinished_backfills) and self._next_to_fill() is not None

    def _next_to_fill(self) -> int | None:
        if self._backfilling or not self._cluster.is_known:
            return None
        state = self._state
        if state.outbox_count >= BACKFILL_OUTBOX_RECORDS_MAX or state.outbox_bytes >= BACKFILL_OUTBOX_BYTES_MAX:
            return None
        for index_id in sorted(self._state.unfinished_backfills):
            # Writes evaluated before the index began carry no index change, so the scan waits until they are applied.
            gate = self._gates.setdefault(index_id, self._group.journal.last_index)
            if (
                self._group.applied_index >= gate
                and index_id not in self._retry_at
                and index_id not in self._debts.units
            ):
                return index_id
        return None

    def add_step(
        self, entry: log_pb2.LogEntry, newest: Callable[[bytes, bytes | None], bytes | None]
    ) -> EntryCallback | None:
        """Add a backfill step to the turn's last entry. Returns the entry's callback, or None if no step was added.

        `newest` maps a logical key and its stored value to its latest value. After NotCached, the backfill pauses until
        `rows_loaded` is called.
        """
        index_id = self._next_to_fill() if self._state.unfinished_backfills else None
        if index_id is None:
            return None
        try:
            step = self._next_step(index_id, newest)
        except NotCached:
            self._backfilling = True
            raise
        except StoreError:
            raise
        except Exception as error:
            # An item that cannot be indexed must not crash this node, and then every later leader.
            log.error("backfill_step_failed", partition=self._state.group_id, index=index_id, exc_info=error)
            self._failures[index_id] = self._failures.get(index_id, 0) + 1
            self._retry_at[index_id] = math.inf
            return None
        self._failures.pop(index_id, None)
        space = self._cluster.space
        if step.index_changes and not space.admit(BUILDING_AN_INDEX, space.cluster_shortage()):
            self._retry_at[index_id] = math.inf
            return None
        if not step.done and step.index_changes and self._cluster.backfill_rate(index_id) is not None:
            self._debts.units[index_id] = sum(map(units_of, step.index_changes))
        entry.backfill_steps.append(step)
        self._backfilling = True
        return self._step_ended

    def _next_step(self, index_id: int, newest: Callable[[bytes, bytes | None], bytes | None]) -> log_pb2.BackfillStep:
        table_id = self._state.table_of_index(index_id)
        cursor = self._state.backfills[index_id].cursor
        rate = self._cluster.backfill_rate(index_id)
        return next_step(
            self._definition(table_id, index_id),
            self._state.rows_after(table_id, cursor, cached=True),
            lambda key, stored: newest(keyspace.item_key(table_id, key), stored),
            cursor,
            self._cluster.locate,
            math.inf if rate is None else rate * STEP_S,
        )

    def _retry_steps(self, now: float) -> bool:
        """Allow one postponed backfill step to run again if its backoff is over, and return whether there was one.

        Newly postponed steps get their retry time here.
        """
        for index_id, at in list(self._retry_at.items()):
            if at == math.inf:
                doubled = STEP_RETRY_MIN_S * 2 ** min(self._failures.get(index_id, 1) - 1, 16)
                self._retry_at[index_id] = now + min(STEP_RETRY_MAX_S, doubled)
            elif now >= at:
                del self._retry_at[index_id]
                return True
        return False

    def _definition(self, table_id: int, index_id: int) -> IndexDefinition:
        return next(index for index in self._state.indexes[table_id] if index.index_id == index_id)

    def rows_loaded(self) -> None:
        self._backfilling = False

    def _step_ended(self, _committed: bool) -> None:
        self._backfilling = False
