"""Detects replica moves that make no progress, from the reports of the partitions' leaders.

Invariant: a move is marked as stalled only after the current catalog leader has seen no progress for `stall_timeout_s`.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from replication.group import ReplicationSettings
from replication.raft.replica import RaftReplica
from topology.placement.moves import yields_to_split
from wire import catalog_pb2 as pb
from wire import data_pb2

# Much longer than an election, or than the wait before a snapshot is sent again.
STALL_S: Final = 30.0
# A copy may restart this many times, for example under a new leader. After that, it counts as progressing only once it
# passes its best position so far.
RESTARTS_MAX: Final = 5
# If a repair has stalled on every candidate node, all candidates are tried again after this time.
RETRY_S: Final = 300.0
# A snapshot chunk can exceed its size limit by one row.
_ROW_BYTES_MAX: Final = 1 << 20


def stall_timeout_s(settings: ReplicationSettings) -> float:
    """How long a move may show no progress, allowing for the pause that the speed limit puts between two chunks."""
    bytes_per_s = settings.learner_bytes_per_s
    return STALL_S + ((settings.snapshot_chunk_bytes + _ROW_BYTES_MAX) / bytes_per_s if bytes_per_s else 0.0)


def describe(group: RaftReplica, partition: pb.Partition) -> data_pb2.LedPartition:
    led = data_pb2.LedPartition(partition=partition.id)
    if not partition.target_replicas:
        return led
    status, copies = group.status(), group.snapshot_progress()
    led.membership_index = status.membership.index
    led.has_new_voter = not set(status.membership.voters) <= set(partition.replicas)
    for learner in status.membership.learners[:1]:
        if learner in copies:
            led.copied_bytes = copies[learner][0]
        elif acknowledged_index := status.match_index.get(learner):
            led.entries_behind = max(0, status.last_index - acknowledged_index)
    return led


class _Position(NamedTuple):
    """The progress of a move. A greater position means more progress."""

    membership_index: int
    follows_log: bool
    # The bytes copied, or the learner's lag in entries as a negative number. A constant lag is not progress.
    amount: int

    @staticmethod
    def of(led: data_pb2.LedPartition) -> _Position:
        if led.HasField("entries_behind"):
            return _Position(led.membership_index, True, -led.entries_behind)
        return _Position(led.membership_index, False, led.copied_bytes)


@dataclass(slots=True)
class _Move:
    target: tuple[str, ...]
    is_stalled: bool
    # The target nodes of this move and of the stalled or retargeted moves that it replaced.
    tried: set[str] = field(default_factory=set)
    best: _Position | None = None
    last: _Position | None = None
    restarts: int = 0
    # The time since the last progress, and the part of it in which a leader was waiting for the new replica.
    idle_s: float = 0.0
    waited_s: float = 0.0

    def take(self, led: data_pb2.LedPartition | None, step_s: float) -> None:
        self.idle_s += step_s
        self.waited_s = 0.0 if led is None or led.has_new_voter else self.waited_s + step_s
        if led is None:
            return
        position = _Position.of(led)
        if self.best is None or self.last is None:
            self.best = position
        elif position > self.best:
            self.best, self.is_stalled = position, False
            self.idle_s = self.waited_s = 0.0
        elif position < self.last and not position.follows_log and self.restarts < RESTARTS_MAX:
            self.best = position
            self.restarts += 1
        self.last = position


class StallWatch:
    """Tracks the progress of all moves during one term of the catalog's leader."""

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._moves: dict[int, _Move] = {}

    def marks(
        self, catalog: pb.Catalog, led: Mapping[int, data_pb2.LedPartition], step_s: float
    ) -> list[pb.CatalogCommand]:
        """Record the leaders' latest reports, and return the commands that mark moves as stalled or as resumed."""
        before, self._moves, commands = self._moves, {}, []
        for partition in (one for one in catalog.partitions if one.target_replicas):
            move, target = before.get(partition.id), tuple(partition.target_replicas)
            if move is None or move.target != target:
                move = _Move(target, partition.is_move_stalled, {*target, *(move.tried if move else ())})
            else:
                report = led.get(partition.id)
                # The removal of the learner, which makes way for a split, is not progress.
                if report is None or report.has_new_voter or not yields_to_split(partition):
                    move.take(report, step_s)
            self._moves[partition.id] = move
            move.is_stalled |= move.idle_s >= self._timeout_s
            if move.waited_s >= self._timeout_s + RETRY_S:
                move.tried = set(target)
            if move.is_stalled != partition.is_move_stalled:
                mark = pb.MovePartition(partition=partition.id, target_replicas=target, is_stalled=move.is_stalled)
                commands.append(pb.CatalogCommand(move_partition=mark))
        return commands

    def failed_receivers(self) -> dict[int, set[str]]:
        """Return the nodes tried so far, by partition, for each move whose new replica is not responding."""
        return {one: move.tried for one, move in self._moves.items() if move.waited_s >= self._timeout_s}
