"""Builds the response to `Admin.Raft`. It has the indexes and terms of log entries, but none of their contents."""

from bisect import bisect_left
from collections.abc import Sequence
from typing import Final

from replication.messages import LogEntry
from replication.raft.replica import RaftReplica
from wire import data_pb2

TERMS_MAX: Final = 16


def term_starts(entries: Sequence[LogEntry]) -> dict[int, int]:
    """Map the first index of each of the log's newest terms to that term. `entries[0]` is the base, not an entry."""
    starts: dict[int, int] = {}
    end = len(entries)
    while end > 1 and len(starts) < TERMS_MAX:
        end = bisect_left(entries, entries[end - 1].term, 1, end, key=lambda entry: entry.term)
        starts[entries[end].index] = entries[end].term
    return starts


def replica_state(group: RaftReplica, since_s: float = 0.0) -> data_pb2.RaftState:
    """Describe a replica, with the events that have occurred or recurred since `since_s`."""
    state = data_pb2.RaftState(
        partition=group.group_id,
        role=group.status().role,
        term=group.term,
        voted_for=group.journal.getVotedForNodeId(),
        commit_index=group.commit_index,
        last_index=group.journal.last_index,
        term_starts=term_starts(group.journal.entries),
    )
    for event in group.engine.events.recent:
        if event.last_at_s >= since_s:
            state.events.add(at_s=event.at_s, kind=event.kind, term=event.term, text=event.text, count=event.count)
    return state
