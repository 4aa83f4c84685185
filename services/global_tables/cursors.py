"""How far each partition of a member has been sent to each peer, as its job keeps it. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from services.jobs.client import Json
from wire import catalog_pb2, data_pb2


@dataclass(slots=True)
class Cursor:
    """Of one partition and one peer. Stored as the list of its fields."""

    # topology.members.epoch_of when the last copy began; -1: none has.
    epoch: int = -1
    # The outbox up to here is sent, or part of the copy.
    position: int = 0
    # The copy goes on behind this hash, in hexadecimal; None: it is done.
    copied_hash: str | None = ""
    # Since when something waits, by the wall clock; 0: nothing does.
    behind_since_ms: int = 0

    def has_sent(self, epoch: int, position: int) -> bool:
        """Whether the peer has a copy of this epoch, and the outbox up to a position."""
        return self.epoch == epoch and self.copied_hash is None and self.position >= position


def peer_key(member: catalog_pb2.Member) -> str:
    """What `progress["peers"]` calls a member."""
    return f"{member.id:016x}"


def saved_cursor(progress: Json, member: catalog_pb2.Member, partition: int) -> Cursor:
    """That in a job's progress, or a new one."""
    return Cursor(*progress.get("peers", {}).get(peer_key(member), {}).get("cursors", {}).get(str(partition), ()))


def last_written(state: data_pb2.RecordingState) -> int:
    """The position of the last write in an outbox, trimmed or not."""
    return max(state.newest_position, state.trimmed_position)
