"""Checks that multi-key transactions and single-item reads and writes are serializable.

Every write appends a unique element to lists. The final lists therefore give the order of the writes to each key, and
each observed list places its reader in that order. Together with the times of the calls, this yields a dependency
graph, and a serial order exists if and only if the graph has no cycle. See Adya, "Weak Consistency" (1999), and
Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies" (2020).

Invariant: only what clients observed is used. Real-time order applies between all calls except single-item reads. Such
a read never waits, so it may precede a transaction that is still being applied. For these reads, real-time order
applies only among the calls on the same key.
"""

import bisect
import itertools
import math
from collections import defaultdict, deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

Elements = Sequence[str]
# The maximum number of calls from which to search for the shortest cycle.
_STARTS_MAX = 300


@dataclass(slots=True, kw_only=True)
class Transaction:
    """One atomic client request: a transaction, or a read or write of a single item.

    Its outcome is unknown until `returned_at` is set. Rejected requests are not recorded.
    """

    name: str
    invoked_at: float
    returned_at: float = math.inf
    # The unique element that the request appends to each key.
    appends: dict[str, str] = field(default_factory=dict)
    # For each key, the list that the request read or that its condition required, before its own append.
    reads: dict[str, Elements] = field(default_factory=dict)
    is_single_read: bool = False
    # If lists move between items, the item in which a single read found its list. During a move, both items hold it.
    item: str = ""
    # An eventually consistent read may return any older list.
    is_eventual: bool = False

    def describe(self) -> str:
        end = "never returned" if self.returned_at == math.inf else f"{self.returned_at:.6f}"
        parts = [f"{key} + {element}" for key, element in self.appends.items()]
        parts += [f"{key} seen up to {seen[-1]}" if seen else f"{key} seen empty" for key, seen in self.reads.items()]
        return f"{self.name} [{self.invoked_at:.6f} .. {end}] {', '.join(parts)}"


def check_transactions(calls: Sequence[Transaction], final: Mapping[str, Elements]) -> str:
    """Return a description of the first violation, or "" if the calls have a serial order.

    `final` holds each key's list after all activity has stopped.
    """
    writers = {(key, element): call for call in calls for key, element in call.appends.items()}
    return (
        _wrong_lists(writers, final)
        or _wrong_writes(calls, final)
        or _wrong_reads(calls, final)
        or _describe_cycle(_DependencyGraph(calls, writers, final))
    )


# --- checks that need no ordering -------------------------------------------------------------------------------------
def _wrong_lists(writers: Mapping[tuple[str, str], Transaction], final: Mapping[str, Elements]) -> str:
    for key, elements in final.items():
        unknown = [element for element in elements if (key, element) not in writers]
        if unknown:
            return f"{key} holds elements that were never appended: {unknown}"
        twice = sorted({element for element in elements if elements.count(element) > 1})
        if twice:
            return f"{key} holds {twice} more than once: {writers[key, twice[0]].describe()}"
    return ""


def _wrong_writes(calls: Iterable[Transaction], final: Mapping[str, Elements]) -> str:
    for call in calls:
        missing = [key for key, element in call.appends.items() if element not in final.get(key, ())]
        if missing and call.returned_at < math.inf:
            return f"lost at {missing}, although it was acknowledged: {call.describe()}"
        if missing and len(missing) < len(call.appends):
            return f"partially applied transaction, missing at {missing}: {call.describe()}"
    return ""


def _wrong_reads(calls: Iterable[Transaction], final: Mapping[str, Elements]) -> str:
    for call in calls:
        for key, seen in call.reads.items():
            if list(seen) != list(final.get(key, ())[: len(seen)]):
                return f"{key} was read as {list(seen)}, not a prefix of {list(final.get(key, ()))}: {call.describe()}"
            if call.appends.get(key) in seen:
                return f"{key} had the element before it was appended: {call.describe()}"
    return ""


def _happened(call: Transaction, final: Mapping[str, Elements]) -> bool:
    """Whether the call is known to have taken effect: it returned, or a final list has an element that it appended."""
    return call.returned_at < math.inf or any(element in final.get(key, ()) for key, element in call.appends.items())


# --- the dependency graph ---------------------------------------------------------------------------------------------
class _DependencyGraph:
    """The required order of the calls, as a graph whose nodes are calls and points in time."""

    def __init__(
        self,
        calls: Sequence[Transaction],
        writers: Mapping[tuple[str, str], Transaction],
        final: Mapping[str, Elements],
    ) -> None:
        self.calls = [call for call in calls if not call.is_eventual and _happened(call, final)]
        self._numbers = {id(call): number for number, call in enumerate(self.calls)}
        # For each node, its successors and the reason for each edge. The time nodes are numbered after the calls.
        self.later: list[dict[int, str]] = [{} for _ in self.calls]
        self._add_appends(writers, final)
        self._add_reads(writers, final)
        self._add_real_time_order()

    def _add(self, before: Transaction, after: Transaction, why: str) -> None:
        if before is not after:
            self.later[self._numbers[id(before)]].setdefault(self._numbers[id(after)], why)

    def _add_appends(self, writers: Mapping[tuple[str, str], Transaction], final: Mapping[str, Elements]) -> None:
        for key, elements in final.items():
            for one, other in itertools.pairwise(elements):
                self._add(writers[key, one], writers[key, other], f"in {key}, {one} precedes {other}")

    def _add_reads(self, writers: Mapping[tuple[str, str], Transaction], final: Mapping[str, Elements]) -> None:
        for call in self.calls:
            for key, seen in call.reads.items():
                elements, count = final.get(key, ()), len(seen)
                if count:
                    self._add(writers[key, seen[-1]], call, f"{seen[-1]} was seen in {key}")
                if count < len(elements):
                    self._add(call, writers[key, elements[count]], f"{elements[count]} was not yet in {key}")

    def _add_real_time_order(self) -> None:
        """Order each call before the calls that were invoked after it returned.

        The edges go through time nodes, because direct edges would be quadratic in the number of calls.
        """
        by_key: dict[str, list[int]] = defaultdict(list)
        for number, call in enumerate(self.calls):
            for key in {**call.appends, **call.reads}:
                by_key[key].append(number)
        globally_ordered = [number for number, call in enumerate(self.calls) if not call.is_single_read]
        self._add_time_nodes(range(len(self.calls)), globally_ordered)
        for own in by_key.values():
            others = [number for number in own if not self.calls[number].is_single_read]
            by_item: dict[str, list[int]] = defaultdict(list)
            for number in own:
                if self.calls[number].is_single_read:
                    by_item[self.calls[number].item].append(number)
            for reads in by_item.values():
                self._add_time_nodes(others + reads, reads)

    def _add_time_nodes(self, earlier: Iterable[int], later: Iterable[int]) -> None:
        returned = sorted(
            (self.calls[one].returned_at, one) for one in earlier if self.calls[one].returned_at < math.inf
        )
        first = len(self.later)
        for place, (_, number) in enumerate(returned):
            self.later[number][first + place] = ""
            self.later.append({first + place + 1: ""} if place + 1 < len(returned) else {})
        for number in later:
            place = bisect.bisect_left(returned, (self.calls[number].invoked_at, -1))
            if place:
                self.later[first + place - 1][number] = ""


def _describe_cycle(graph: _DependencyGraph) -> str:
    """Describe the shortest cycle that is found, or return "" if there is none."""
    left = _cycle_candidates(graph.later)
    starts = [node for node in sorted(left) if node < len(graph.calls)][:_STARTS_MAX]
    paths = [path for path in (_shortest_cycle(graph.later, start, left) for start in starts) if path]
    if not paths:
        return ""
    lines = ["no serial order: each of these transactions must precede the next, and the last the first"]
    shortest = min(paths, key=lambda path: sum(node < len(graph.calls) for node in path))
    shown = [node for node in shortest if node < len(graph.calls)]
    for node, following in zip(shown, [*shown[1:], shown[0]], strict=True):
        why = graph.later[node].get(following) or "it had returned before the next was invoked"
        lines += [f"  {graph.calls[node].describe()}", f"    precedes the next because {why}"]
    return "\n".join(lines)


def _cycle_candidates(later: Sequence[Mapping[int, str]]) -> set[int]:
    """Repeatedly remove nodes without predecessors or successors. The rest is empty if the graph has no cycle."""
    earlier: list[dict[int, str]] = [{} for _ in later]
    for node, others in enumerate(later):
        for other in others:
            earlier[other][node] = ""
    left = set(range(len(later)))
    for before, after in ((earlier, later), (later, earlier)):
        counts = {node: sum(other in left for other in before[node]) for node in left}
        free = [node for node in sorted(left) if not counts[node]]
        while free:
            node = free.pop()
            left.discard(node)
            for other in after[node]:
                if other in left:
                    counts[other] -= 1
                    if not counts[other]:
                        free.append(other)
    return left


def _shortest_cycle(later: Sequence[Mapping[int, str]], start: int, allowed: set[int]) -> list[int]:
    """Return the nodes of the shortest cycle through `start`, or an empty list if there is none."""
    came_from: dict[int, int] = {}
    waiting = deque([start])
    while waiting:
        node = waiting.popleft()
        for other in later[node]:
            if other == start:
                path = [node]
                while path[-1] != start:
                    path.append(came_from[path[-1]])
                return path[::-1]
            if other in allowed and other not in came_from:
                came_from[other] = node
                waiting.append(other)
    return []
