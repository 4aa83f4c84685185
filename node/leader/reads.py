"""Serves strongly consistent reads, without a full turn if the partition has no other work.

A strong read needs only a lease or a quorum's confirmation, not a Raft step or a write batch. All groups share the
confirmation rounds (replication.batching.read_rounds). Invariant: a round starts after the reads that it confirms have
arrived, and the state that those reads need was written to the store in an earlier turn.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from node.evaluation.split_ranges import is_moved
from node.evaluation.writes import OK
from node.leader.admission import QueuedOperation
from node.leader.recordings import recording_state
from node.machine.state import PartitionState
from node.reads.disk_reads import DiskReads
from node.reads.range_slices import RangeSlices
from node.sessions.router import RouterSession
from replication.batching.read_rounds import ReadRounds
from replication.messages import Kind, Message
from replication.raft.replica import RaftReplica
from wire import data_pb2


def read_when_confirmed(
    group: RaftReplica,
    state: PartitionState,
    range_slices: RangeSlices,
    disk_reads: DiskReads,
    reads: list[QueuedOperation],
    respond_to_watch: Callable[[RouterSession, data_pb2.Operation], None],
) -> None:
    """Respond to `reads` once a quorum has confirmed the leader, or with NOT_LEADER if that fails.

    `respond_to_watch` serves the second round of a read-only transaction.
    """

    def confirmed(index: int | None) -> None:
        if index is None:
            for session, operation, _ in reads:
                session.refuse(operation.id, data_pb2.NOT_LEADER, group.leader_id)
            return
        # The read index is the commit index of an earlier turn. That turn's batch is written, so the store is current.
        dropped_tables, strong_tables = state.dropped_tables, state.history.strong_tables
        lineage = state.lineage
        has_split = lineage.splits > 0
        for session, operation, _ in reads:
            kind, table_id = operation.kind, operation.table_id
            if kind == data_pb2.CATALOG_READ:
                session.respond(operation.id, OK, state.get_catalog(int.from_bytes(operation.key)))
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
                disk_reads.get_item(state, session, operation)

    group.read_barrier(confirmed)


class ReadablePartition(Protocol):
    """The part of a replica that StrongReads uses."""

    def begin_reads(self, now: float) -> bool:
        """Start a read barrier for the queued reads. Returns False if the partition needs a full turn instead."""
        ...


class StrongReads:
    def __init__(self, partitions: Mapping[int, ReadablePartition], rounds: ReadRounds) -> None:
        self._partitions = partitions
        self._rounds = rounds
        # The partitions with strong reads that have just arrived or are waiting for the next round.
        self.waiting: set[int] = set()

    def begin(self, dirty: set[int], now: float) -> list[int]:
        """Start the reads of the partitions that get no full turn, and return those partitions.

        `dirty` holds the partitions that get a full turn. A partition that cannot serve reads now is added to `dirty`,
        and the full turn then rejects the reads or keeps them waiting.
        """
        if not self.waiting:
            return []
        waiting, self.waiting = self.waiting, set()
        begun: list[int] = []
        # Sorted, so that the order of effects does not depend on hashing.
        for group_id in sorted(waiting - dirty):
            partition = self._partitions.get(group_id)
            if partition is None:
                continue  # the replica was removed, which rejected its reads
            if partition.begin_reads(now):
                begun.append(group_id)
            else:
                dirty.add(group_id)
        return begun

    def send_rounds(self, group_ids: Sequence[int], now: float) -> None:
        """Send the confirmation rounds that the reads of these groups are waiting for."""
        self._rounds.begin(group_ids, now)

    def receive(self, sender: str, message: Message, now: float) -> bool:
        """Handle another node's READ_ROUNDS request or its confirmation. Returns whether more reads need a turn."""
        if message.kind is Kind.READ_ROUNDS:
            self._rounds.on_request(sender, message)
            return False
        others = self._rounds.on_response(sender, message, now)
        self.waiting.update(others)
        return bool(others)
