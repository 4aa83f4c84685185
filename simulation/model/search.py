"""Visits every state of the model breadth first, and then searches the stored graph backward for stuck states."""

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import pairwise

from simulation.model.events import steps_from
from simulation.model.properties import is_recoverable, is_serving, violation_in
from simulation.model.rules import Rules
from simulation.model.state import GROUP_NAMES, Bounds, State, first_state

STATES_MAX = 200_000
# A pair has several searches if a single search with all of their events would be too large.
PAIRS = {
    "move+lost": [Bounds(moves=1, losses=1, leader_changes=1), Bounds(moves=2, losses=1)],
    "move+cut": [Bounds(moves=1, cuts=1)],
    "move+split": [Bounds(moves=1, splits=1, leader_changes=1)],
    "move+lease": [Bounds(moves=1, leases=1, leader_changes=1), Bounds(moves=2, leader_changes=1)],
    "move+outage": [Bounds(moves=1, outages=1, leader_changes=1), Bounds(moves=2, outages=1)],
    "move+upgrade": [
        Bounds(moves=2, upgrades=1, leader_changes=1),
        Bounds(moves=1, upgrades=1, losses=1),
        Bounds(moves=1, upgrades=1, cuts=1),
        Bounds(moves=1, upgrades=1, splits=1),
    ],
    "lost+cut": [Bounds(losses=1, cuts=1, leader_changes=1)],
    "lost+split": [Bounds(losses=1, splits=1, leader_changes=1)],
    "lost+lease": [Bounds(losses=1, leases=1, leader_changes=2)],
    "cut+split": [Bounds(cuts=1, splits=1)],
    "cut+lease": [Bounds(cuts=1, leases=1, leader_changes=1)],
    "split+lease": [Bounds(splits=1, leases=1, leader_changes=1)],
    "split+outage": [Bounds(splits=1, outages=1, leader_changes=1), Bounds(splits=1, outages=1, moves=1)],
}


@dataclass(frozen=True, slots=True)
class SearchResult:
    states: int
    failure: str | None = None  # the violation, followed by the shortest trace that leads to it


def search(bounds: Bounds, rules: Rules, states_max: int = STATES_MAX) -> SearchResult:
    """Check all properties. Stops at the first violation, or after `states_max` states."""
    states = [first_state(bounds)]
    numbers = {states[0]: 0}
    # For each state: the state from which it was first reached, and all states that lead to it without a fault.
    found_from = [0]
    sources: list[list[int]] = [[]]
    for number, state in enumerate(states):
        if violation := violation_in(state, rules):
            return SearchResult(len(states), _trace(violation, number, states, found_from, rules))
        if len(states) > states_max:
            return SearchResult(
                len(states), f"the search is incomplete: it stopped at the limit of {states_max:,} states"
            )
        for _, after, is_fault in steps_from(state, rules):
            target = numbers.setdefault(after, len(states))
            if target == len(states):
                states.append(after)
                found_from.append(number)
                sources.append([])
            if not is_fault:
                sources[target].append(number)
    can_serve = _leading_to((number for number, state in enumerate(states) if is_serving(state)), sources)
    stuck = [number for number, state in enumerate(states) if number not in can_serve and not state.undecided]
    # A stuck, unrecoverable state is also a violation if a recoverable state leads to it without a fault.
    recoverable = {number for number in _leading_to(stuck, sources) if is_recoverable(states[number])}
    if not recoverable:
        return SearchResult(len(states))
    first = next(number for number in stuck if not recoverable.isdisjoint(_leading_to([number], sources)))
    violation = "decision 0012 promises a recovery, but no steps lead to a state in which all keys are served"
    if states[first].down:
        violation = "with one AZ down, no steps lead to a state in which all keys are served and no move is pending"
    return SearchResult(len(states), _trace(violation, first, states, found_from, rules))


def _leading_to(targets: Iterable[int], sources: list[list[int]]) -> set[int]:
    pending = list(targets)
    reached = set(pending)
    while pending:
        new = set(sources[pending.pop()]) - reached
        reached |= new
        pending += new
    return reached


def _trace(violation: str, number: int, states: list[State], found_from: list[int], rules: Rules) -> str:
    path = [states[number]]
    while number:
        number = found_from[number]
        path.insert(0, states[number])
    lines = [violation, "   0. a leads the parent in term 1, and b and c follow"]
    for count, (before, after) in enumerate(pairwise(path), 1):
        lines.append(f"{count:4}. " + next(step.text for step in steps_from(before, rules) if step.state == after))
    for name, group in zip(GROUP_NAMES, path[-1].groups, strict=True):
        for node, replica in group.by_node().items():
            if log := replica.log:
                mark, voters = replica.mark.name.lower().replace("_", " "), ", ".join(log.membership.voters)
                end = f"its log ends at {log.index} (term {log.term}); voters: {voters or 'unknown'}"
                lines.append(f"      {node}'s {name} ({mark}) is in term {replica.term}; {end}")
    return "\n".join(lines)
