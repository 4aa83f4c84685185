"""Strong reads from their arrival to their answer, and turns of partitions in which nothing else arrived.

Used by node.replica and, for the turns, by node.turns. Such a read changes nothing: it needs the word of a majority
that this leader still leads, and neither a step of the engine nor a place in the batch. The rounds that get that word
are shared by all groups (replication.batching.read_rounds).

Invariant: a round begins after the reads that it confirms arrived, and what they see was written by an earlier turn.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from node.evaluate import OK
from node.leader.admission import QueuedOperation
from node.leader.recordings import recording_state
from node.machine.state import PartitionState
from node.range_slices import RangeSlices
from node.sessions import RouterSession
from node.splitting.range_rule import is_moved
from node.storage import keyspace
from replication.batching.read_rounds import ReadRounds
from replication.messages import Kind, Message
from replication.raft.replica import RaftReplica
from wire import data_pb2


def read_when_confirmed(
    group: RaftReplica,
    state: PartitionState,
    range_slices: RangeSlices,
    reads: list[QueuedOperation],
    respond_to_watch: Callable[[RouterSession, data_pb2.Operation], None],
) -> None:
    """Answer reads that arrived as soon as a majority has confirmed their leader.

    `respond_to_watch` answers the second round of a transaction that reads.
    """

    def confirmed(index: int | None) -> None:
        if index is None:
            for session, operation, _ in reads:
                session.refuse(operation.id, data_pb2.NOT_LEADER, group.leader_id)
            return
        # The index was the commit index of an earlier turn: that turn's batch is written, so the store shows it.
        dropped_tables, strong_tables = state.dropped_tables, state.history.strong_tables
        lineage = state.lineage
        has_split = lineage.splits > 0
        for session, operation, _ in reads:
            kind, table_id = operation.kind, operation.table_id
            if kind == data_pb2.CATALOG_READ:
                session.respond(operation.id, OK, state.get_catalog())
            elif has_split and is_moved(lineage, operation):
                session.respond(operation.id, data_pb2.MOVED, lineage.moved)
            elif table_id in dropped_tables:
                session.refuse(operation.id, data_pb2.TABLE_GONE)
            elif table_id in strong_tables and not operation.flags & data_pb2.BEHIND_JOURNAL:
                session.refuse(operation.id, data_pb2.UNAVAILABLE)
            elif kind == data_pb2.RANGE_STRONG:
                range_slices.read(state, session, operation)
            elif kind == data_pb2.STREAM_SHARDS:
                session.respond(operation.id, OK, state.history.describe(table_id))
            elif kind == data_pb2.RECORDING_STATE:
                session.respond(operation.id, OK, recording_state(state, table_id).SerializeToString())
            elif kind == data_pb2.READ_UNCHANGED:
                respond_to_watch(session, operation)
            else:
                session.respond_to_read(state, operation, state.get(keyspace.item_key(table_id, operation.key)))

    group.read_barrier(confirmed)


class ReadablePartition(Protocol):
    """A partition that such reads wait in."""

    def begin_reads(self, now: float) -> bool:
        """Let them wait for a round; False: they need a whole turn."""
        ...


class StrongReads:
    def __init__(self, partitions: Mapping[int, ReadablePartition], rounds: ReadRounds) -> None:
        self._partitions = partitions
        self._rounds = rounds
        # Partitions in which such reads arrived, or wait for the next round.
        self.waiting: set[int] = set()

    def begin(self, dirty: set[int], now: float) -> list[int]:
        """Begin with the reads of partitions that have no whole turn, and return these partitions.

        `dirty` are those that have one. Those that can answer no reads now join them: such a turn refuses the reads or
        lets them wait.
        """
        if not self.waiting:
            return []
        waiting, self.waiting = self.waiting, set()
        begun: list[int] = []
        # Sorted, as the host's: the order of effects must not depend on hashing.
        for group_id in sorted(waiting - dirty):
            partition = self._partitions.get(group_id)
            if partition is None:
                continue  # it left this node, and its reads were refused
            if partition.begin_reads(now):
                begun.append(group_id)
            else:
                dirty.add(group_id)
        return begun

    def send_rounds(self, group_ids: Sequence[int], now: float) -> None:
        """Send the rounds that reads of these groups wait for."""
        self._rounds.begin(group_ids, now)

    def receive(self, sender: str, message: Message, now: float) -> bool:
        """Take the READ_ROUNDS of leaders on another node, or what it confirmed. True: other reads want a turn."""
        if message.kind is Kind.READ_ROUNDS:
            self._rounds.asked(sender, message)
            return False
        others = self._rounds.confirmed(sender, message, now)
        self.waiting.update(others)
        return bool(others)
