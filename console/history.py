"""The console's history: events, chart samples and the start times of outages. Pure.

The history is recorded even while no page is open. It is bounded and kept in memory, so it is lost at a restart.
"""

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from console import limits
from console.cluster_view import UP
from runtime.json_type import Json
from topology.base.ring import PARTITIONS_MAX
from topology.placement.partition_tree import CAUSES, REASONS
from topology.status import node_progress
from topology.status.faults import REQUEST, ActiveFault
from topology.status.health import describe_partitions
from topology.status.problems import Problem
from wire.catalog_pb2 import Catalog

GOOD, BAD, LEADER = "good", "bad", "leader"
_STATE_TEXTS = {
    "active": "is active and has its share of the replicas",
    "joining": "is rejoining",
    "draining": "is draining",
    "drained": "is drained",
    "leaving": "is leaving the cluster",
    "lost": "is lost",
}


@dataclass(frozen=True, slots=True)
class Observation:
    """The cluster at one moment. Nodes and partitions are as console.cluster_view describes them."""

    at_ms: int
    nodes: Sequence[Json]
    partitions: Sequence[Json]
    traffic: Json
    # The other routers whose admin port does not respond.
    silent_routers: frozenset[str] = frozenset()
    problems: Mapping[str, Problem] = field(default_factory=dict)
    # The newest catalog seen so far. It is empty until a node reports one.
    layout: Catalog = field(default_factory=Catalog)
    # The active faults, except for processes that do not respond.
    faults: Sequence[ActiveFault] = ()


class Change(NamedTuple):
    """An event without its time. The kind selects its colour."""

    kind: str
    text: str
    # Marks a problem's event, whose text may name a table.
    is_problem: bool = False
    partition: int | None = None  # its page explains the event


class History:
    def __init__(self, router_id: str) -> None:
        self._router_id = router_id
        self._before: Observation | None = None
        self._events: deque[Json] = deque(maxlen=limits.EVENTS_MAX)
        self._event_count = 0
        self._samples: deque[tuple[Any, ...]] = deque(maxlen=limits.SAMPLES_MAX)
        self._terms: dict[int, int] = {}
        # A partition that a split has created inherits its first term and leader from its parent.
        self._inherited_terms: dict[int, int] = {}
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
        last_founder = max((one.id for one in now.layout.partitions if not one.parent), default=PARTITIONS_MAX)
        for partition in now.partitions:
            if partition["id"] > last_founder and partition["term"]:
                self._inherited_terms.setdefault(partition["id"], partition["term"])
            # Term 0: no replica has responded.
            known = self._terms.get(partition["id"]) or partition["term"]
            elections += max(0, partition["term"] - known)
            self._terms[partition["id"]] = max(known, partition["term"])
        followers = [replica for partition in now.partitions for replica in partition["replicas"] if replica["lag"]]
        behind_ms = max((replica["behind_ms"] for replica in followers), default=0)
        rates = (now.traffic[name] for name in ("per_s", "errors_per_s", "p50_ms", "p99_ms"))
        self._samples.append((now.at_ms, *rates, behind_ms, elections, now.traffic["throttled_per_s"]))
        while self._samples[0][0] < now.at_ms - limits.CHART_MS:
            self._samples.popleft()

    def to_json(self) -> Json:
        return {
            "events": list(self._events),
            # Each: time, requests/s, errors/s, median and 99th percentile latency, staleness, elections, throttled/s.
            "samples": list(self._samples),
            "chart_ms": limits.CHART_MS,
            # Each election starts a term, and the first term is 1.
            "elections": sum(self._terms.values()) - sum(self._inherited_terms.values()),
            "outages": self._outages,
        }


def _changes(before: Observation | None, now: Observation) -> Iterator[Change]:
    if before is None:
        # Compare the first observation with a healthy cluster, so that existing problems are reported.
        healthy = [node | {"state": UP} for node in now.nodes]
        before = Observation(now.at_ms, healthy, now.partitions, now.traffic)
    yield from _node_changes(before, now)
    if now.layout.version != before.layout.version:
        yield from _membership_changes(before.layout, now.layout)
        yield from _moves(before.layout, now.layout)
        yield from _splits(before.layout, now.layout)
    yield from (Change(BAD, f"router {name} is not responding") for name in now.silent_routers - before.silent_routers)
    yield from (Change(GOOD, f"router {name} is responding") for name in before.silent_routers - now.silent_routers)
    yield from _fault_changes(before, now)
    yield from _leader_changes(before, now)
    yield from (
        Change(BAD, one.text, is_problem=True)
        for subject, one in now.problems.items()
        if subject not in before.problems
    )
    yield from (
        Change(GOOD, f"resolved: {subject}", is_problem=True)
        for subject in before.problems
        if subject not in now.problems
    )


def _node_changes(before: Observation, now: Observation) -> Iterator[Change]:
    states = {node["id"]: node["state"] for node in before.nodes}
    for node in now.nodes:
        name, state = node["id"], node["state"]
        if states.get(name, UP) != state:
            yield Change(GOOD, f"{name} is up") if state == UP else Change(BAD, f"{name} is {state}: {node['reason']}")


def _membership_changes(before: Catalog, now: Catalog) -> Iterator[Change]:
    old, new = node_progress.node_states(before), node_progress.node_states(now)
    for node in now.nodes:
        state = new[node.id]
        # When the first layout arrives, only nodes that are still joining count as new.
        is_new = node.id not in old and (bool(old) or state == "joining")
        if is_new:
            yield Change(GOOD, f"{node.id} joined in {node.az}")
        if state != old.get(node.id, "joining" if is_new else "active"):
            yield Change(BAD if state == "lost" else GOOD, f"{node.id} {_STATE_TEXTS[state]}")
    yield from (Change(GOOD, f"{name} was removed from the cluster") for name in old if name not in new)


def _moves(before: Catalog, now: Catalog) -> Iterator[Change]:
    """Yield events for replica moves that have started, stopped or finished.

    Finished moves are found by comparing the replica sets, because a small move can start and end between two samples.
    """
    zones = {node.id: node.az for node in (*before.nodes, *now.nodes)}
    earlier = {partition.id: partition for partition in before.partitions}
    for partition in now.partitions:
        old = earlier.get(partition.id, partition)
        moved = list(node_progress.routes(old.replicas, partition.replicas, zones))
        was_moving = list(node_progress.routes(old.replicas, old.target_replicas, zones))
        moving = list(node_progress.routes(partition.replicas, partition.target_replicas, zones))
        for verb, found in (
            ("moved", moved),
            ("stopped moving", [route for route in was_moving if route not in (*moved, *moving)]),
            ("started moving", [route for route in moving if route not in was_moving]),
        ):
            yield from (
                Change(GOOD, f"{describe_partitions([partition.id])} {verb} from {one} to {other}")
                for one, other in found
            )


def _splits(before: Catalog, now: Catalog) -> Iterator[Change]:
    """Yield events for splits that have started or finished. Most splits do both between two samples.

    If `before` is empty, the splits that have already finished are not reported.
    """
    earlier = {partition.id: partition for partition in before.partitions}
    for one in now.partitions:
        if earlier and one.parent and one.id not in earlier:
            cause = CAUSES[REASONS[one.reason]]
            yield Change(GOOD, f"partition {one.parent} was split {cause}, creating partition {one.id}")
        if one.split.child and (one.id not in earlier or earlier[one.id].split != one.split):
            yield Change(GOOD, f"partition {one.id} is being split {CAUSES[REASONS[one.split.reason]]}")


def _fault_changes(before: Observation, now: Observation) -> Iterator[Change]:
    # A fault's text can change while it lasts, because a node that does not respond reports no rules.
    old = {fault.id for fault in before.faults}
    new = [one for one in now.faults if one.id not in old and one.text not in now.problems]
    yield from (Change(BAD, one.text, is_problem=one.kind == REQUEST) for one in new)
    if old and not now.faults and any(node["state"] == UP for node in now.nodes):
        yield Change(GOOD, "all injected faults have ended")


def _leader_changes(before: Observation, now: Observation) -> Iterator[Change]:
    """Yield one event for all partitions whose leadership moved between the same two nodes."""
    leaders = {partition["id"]: partition["leader"] for partition in before.partitions}
    moves: dict[tuple[str, str], dict[int, int]] = {}
    for partition in now.partitions:
        old, new = leaders.get(partition["id"], ""), partition["leader"]
        # A partition that a split has just created had no leader to take over from.
        if old != new and partition["id"] in leaders:
            moves.setdefault((old, new), {})[partition["id"]] = partition["term"]
    for (old, new), terms in moves.items():
        if not new:
            yield Change(BAD, f"no leader for {describe_partitions(terms)}", partition=max(terms))
            continue
        previous = f" from {old}" if old else ""
        term = f" (term {max(terms.values())})" if len(set(terms.values())) == 1 else ""
        yield Change(LEADER, f"{new} took over {describe_partitions(terms)}{previous}{term}", partition=max(terms))
