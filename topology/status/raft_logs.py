"""Aligns the logs of one partition's replicas, for the console and `trizone inspect raft`. Pure.

Under load, the ends of the logs can be thousands of entries apart. A row is therefore a range of indexes within which
nothing changes on any replica, so that the point at which two logs diverge always stays in view.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict
from itertools import pairwise
from typing import Any, Final

from topology.status.raft_events import EventLine, incidents
from wire import data_pb2 as pb

# The newest entries get a row each.
_SINGLE_ROWS: Final = 4
# Rows that every replica has committed are dropped beyond this total.
_ROWS: Final = 10


def _term_at(state: pb.RaftState, index: int) -> int | None:
    start = max((first for first in state.term_starts if first <= index), default=None)
    return None if start is None or index > state.last_index else state.term_starts[start]


def _cell(state: pb.RaftState, index: int, leader: pb.RaftState | None) -> dict[str, Any] | None:
    """Describe an entry, or return None if the log ends before it. The term of a compacted entry is None."""
    if index > state.last_index:
        return None
    term = _term_at(state, index)
    if index <= state.commit_index:
        return {"term": term, "state": "committed"}
    conflicts = False
    if leader is not None and term is not None and term < leader.term:
        conflicts = index > leader.last_index or _term_at(leader, index) not in (term, None)
    return {"term": term, "state": "conflicting" if conflicts else "uncommitted"}


def log_rows(states: Mapping[str, pb.RaftState]) -> list[dict[str, Any]]:
    """Return the ends of the logs as rows with a `first` and a `last` index, and `cells` keyed by node."""
    replicas = list(states.values())
    starts = {first for one in replicas for first in one.term_starts}
    if not starts:
        return []
    end = max(one.last_index for one in replicas)
    marks = {index + 1 for one in replicas for index in (one.commit_index, one.last_index)}
    cuts = sorted(cut for cut in {*starts, *marks, *range(end + 1 - _SINGLE_ROWS, end + 1)} if cut >= min(starts))
    leader = max((one for one in replicas if one.role == "leader"), key=lambda one: one.term, default=None)
    return [
        {"first": first, "last": after - 1, "cells": {node: _cell(one, first, leader) for node, one in states.items()}}
        for position, (first, after) in enumerate(pairwise(cuts), 1)
        if after >= min(marks) or position >= len(cuts) - _ROWS
    ]


def partition_view(
    partition: int, members: Iterable[str], replies: Mapping[str, pb.RaftReply | str], lines: Sequence[EventLine]
) -> dict[str, Any]:
    """Return a partition's replicas, logs and events as JSON. `members` are the nodes that should have a replica."""
    states = {
        node: state
        for node, reply in sorted(replies.items())
        if not isinstance(reply, str)
        for state in reply.replicas
        if state.partition == partition
    }
    replicas: list[dict[str, Any]] = []
    for node in sorted({*members, *states}):
        if node in states:
            fields = ("role", "term", "voted_for", "commit_index", "last_index")
            replicas.append({"node": node} | {name: getattr(states[node], name) for name in fields})
        else:
            reply = replies.get(node, "no response")
            replicas.append({"node": node, "problem": reply if isinstance(reply, str) else "has no replica yet"})
    events = [[asdict(line) for line in group] for group in incidents(lines)]
    return {"partition": partition, "replicas": replicas, "log": log_rows(states), "incidents": events}
