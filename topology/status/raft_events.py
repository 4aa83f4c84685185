"""Merges the Raft events of all nodes into one history, for the console, the commands and the reports. Pure.

A node loses its events when it stops, so the history keeps what it has seen. Events are ordered by their nodes' clocks.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from wire import data_pb2 as pb

# A longer pause between two events of a partition separates two incidents, unless an election is still undecided.
_INCIDENT_GAP_S: Final = 1.5


@dataclass(frozen=True, slots=True)
class EventLine:
    at_s: float  # Unix time
    partition: int
    node: str
    kind: str  # replication.events.EventKind
    term: int
    text: str


class RaftHistory:
    def __init__(self, partitions: Sequence[int] = (), events_max: int = 5000) -> None:
        """Keep the newest `events_max` events for each of `partitions`, or for every partition if none is given."""
        self._partitions = partitions
        self._events_max = events_max
        self._lines: dict[int, dict[tuple[float, str, str], EventLine]] = {}
        self._replied_at: dict[str, float] = {}

    def request_for(self, node: str) -> pb.RaftRequest:
        """Return a request for the node's replicas, with only the events that are new since its last reply."""
        return pb.RaftRequest(partitions=self._partitions, since_s=self._replied_at.get(node, 0.0))

    def add(self, reply: pb.RaftReply | str) -> None:
        """Add the events of a reply. A string, which is the reason why a node did not reply, is ignored."""
        if isinstance(reply, str):
            return
        node = reply.node_id
        self._replied_at[node] = reply.now_s
        for replica in reply.replicas:
            lines = self._lines.setdefault(replica.partition, {})
            for one in replica.events:
                text = f"{node} {one.text}" + (f" ({one.count:,} times)" if one.count > 1 else "")
                lines[one.at_s, node, one.text] = EventLine(one.at_s, replica.partition, node, one.kind, one.term, text)
            if len(lines) > self._events_max:
                for key in sorted(lines)[: -self._events_max]:
                    del lines[key]

    def lines(self, partition: int | None = None) -> list[EventLine]:
        """Return the events of one partition, or of all, oldest first."""
        found = [line for number, own in self._lines.items() if partition in (None, number) for line in own.values()]
        return sorted(found, key=lambda line: line.at_s)


def incidents(lines: Iterable[EventLine]) -> list[list[EventLine]]:
    """Group one partition's events, so that an election stays together with its cause and its consequences."""
    groups: list[list[EventLine]] = []
    kinds: set[str] = set()
    for line in lines:
        # A winner that was killed has lost its events, so only its followers show that the election ended.
        is_decided = not kinds.isdisjoint(("elected", "following"))
        is_cause = line.kind in ("leader_lost", "transfer")
        awaits_leader = not (is_decided or is_cause or kinds.isdisjoint(("leader_lost", "stepped_down", "vote")))
        is_later = not groups or line.at_s - groups[-1][-1].at_s > _INCIDENT_GAP_S
        if (is_decided and is_cause) or (is_later and not awaits_leader):
            groups.append([])
            kinds = set()
        groups[-1].append(line)
        kinds.add(line.kind)
    return groups
