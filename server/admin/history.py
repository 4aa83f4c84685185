"""What the console remembers while no page is open: events, the samples of its charts, and since when a node is down.

Fed by server.admin.snapshots. Pure: time is an argument. It is kept in memory and bounded, so it starts again with the
router's process.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from server.admin import limits
from server.admin.cluster_view import UP
from topology.condition import named
from topology.problems import Problem

Json = dict[str, Any]
GOOD, BAD, LEADER = "good", "bad", "leader"


@dataclass(frozen=True, slots=True)
class Observation:
    """The cluster at one moment. Nodes and partitions are as server.admin.cluster_view describes them."""

    at_ms: int
    nodes: Sequence[Json]
    partitions: Sequence[Json]
    traffic: Json
    # The other routers whose admin port does not respond.
    silent_routers: frozenset[str] = frozenset()
    problems: Mapping[str, Problem] = field(default_factory=dict)


class Change(NamedTuple):
    """An event without its time. The kind selects its colour."""

    kind: str
    text: str


class History:
    def __init__(self, router_id: str) -> None:
        self._router_id = router_id
        self._before: Observation | None = None
        self._events: deque[Json] = deque(maxlen=limits.EVENTS_MAX)
        self._event_count = 0
        self._samples: deque[tuple[Any, ...]] = deque(maxlen=limits.SAMPLES_MAX)
        self._terms: dict[int, int] = {}
        self._outages: dict[str, Json] = {}

    def add(self, now: Observation) -> None:
        """Record a sample, and what has changed since the last observation."""
        before, self._before = self._before, now
        began = [Change(GOOD, f"router {self._router_id} started recording")] if before is None else []
        for change in (*began, *_changes(before, now)):
            self._event_count += 1
            self._events.append({"number": self._event_count, "at_ms": now.at_ms, **change._asdict()})
        self._outages = {
            node["id"]: self._outages.get(node["id"], {"since_ms": now.at_ms, "may_be_older": before is None})
            for node in now.nodes
            if node["state"] != UP
        }
        self._sample(now)

    def _sample(self, now: Observation) -> None:
        elections = 0
        for partition in now.partitions:
            # Term 0: no replica has responded.
            known = self._terms.get(partition["id"]) or partition["term"]
            elections += max(0, partition["term"] - known)
            self._terms[partition["id"]] = max(known, partition["term"])
        followers = [replica for partition in now.partitions for replica in partition["replicas"] if replica["lag"]]
        behind_ms = max((replica["behind_ms"] for replica in followers), default=0)
        rates = (now.traffic[name] for name in ("per_s", "errors_per_s", "p50_ms", "p99_ms"))
        self._samples.append((now.at_ms, *rates, behind_ms, elections))
        while self._samples[0][0] < now.at_ms - limits.CHART_MS:
            self._samples.popleft()

    def to_json(self) -> Json:
        """Everything, for the page."""
        return {
            "events": list(self._events),
            # Each: time, requests/s, errors/s, median and 99th percentile of latency, staleness, elections.
            "samples": list(self._samples),
            "chart_ms": limits.CHART_MS,
            # Each election starts a term, and the first term is 1.
            "elections": sum(self._terms.values()),
            "outages": self._outages,
        }


def _changes(before: Observation | None, now: Observation) -> Iterator[Change]:
    if before is None:
        # Compared with a healthy cluster, so that whatever is already wrong is reported.
        healthy = [node | {"state": UP, "faults": []} for node in now.nodes]
        before = Observation(now.at_ms, healthy, now.partitions, now.traffic)
    yield from _node_changes(before, now)
    yield from (Change(BAD, f"router {name} is not responding") for name in now.silent_routers - before.silent_routers)
    yield from (Change(GOOD, f"router {name} is responding") for name in before.silent_routers - now.silent_routers)
    yield from _fault_changes(before, now)
    yield from _leader_changes(before, now)
    yield from (Change(BAD, one.text) for subject, one in now.problems.items() if subject not in before.problems)
    yield from (Change(GOOD, f"resolved: {subject}") for subject in before.problems if subject not in now.problems)


def _node_changes(before: Observation, now: Observation) -> Iterator[Change]:
    states = {node["id"]: node["state"] for node in before.nodes}
    for node in now.nodes:
        name, state = node["id"], node["state"]
        if name not in states:
            yield Change(GOOD, f"{name} joined in {node['az']}")
        elif states[name] != state:
            yield Change(GOOD, f"{name} is up") if state == UP else Change(BAD, f"{name} is {state}: {node['reason']}")


def _faults(nodes: Sequence[Json]) -> set[str]:
    """Injected faults in words. The many rules that cut off or delay an AZ count as one fault."""
    zone_faults = {
        f"{prefix}-{node['az']}-": f"{node['az']} is {effect}"
        for node in nodes
        for prefix, effect in (("az", "cut off"), ("slow", "delayed"))
    }
    found = set()
    for node in nodes:
        for fault in node["faults"]:
            if text := next((text for prefix, text in zone_faults.items() if fault.startswith(prefix)), ""):
                found.add(text)
            # A process that pauses or kills itself is reported by its change of state.
            elif ": the process " not in fault:
                found.add(f"fault on {node['id']}: {fault.partition(': ')[2] or fault}")
    return found


def _fault_changes(before: Observation, now: Observation) -> Iterator[Change]:
    old, new = _faults(before.nodes), _faults(now.nodes)
    yield from (Change(BAD, text) for text in sorted(new - old))
    if old and not new and any(node["state"] == UP for node in now.nodes):
        yield Change(GOOD, "all injected faults have ended")


def _leader_changes(before: Observation, now: Observation) -> Iterator[Change]:
    """Partitions whose leadership moved between the same two nodes share an event."""
    leaders = {partition["id"]: partition["leader"] for partition in before.partitions}
    moves: dict[tuple[str, str], dict[int, int]] = {}
    for partition in now.partitions:
        old, new = leaders.get(partition["id"], ""), partition["leader"]
        if old != new:
            moves.setdefault((old, new), {})[partition["id"]] = partition["term"]
    for (old, new), terms in moves.items():
        if not new:
            yield Change(BAD, f"no leader for {named(terms)}")
            continue
        previous = f" from {old}" if old else ""
        term = f" (term {max(terms.values())})" if len(set(terms.values())) == 1 else ""
        yield Change(LEADER, f"{new} took over {named(terms)}{previous}{term}")
