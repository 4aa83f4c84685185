"""The general linearizability check: a search for a valid order of any mix of calls on one key.

It follows Wing and Gong, "Testing and Verifying Concurrent Objects" (1993), with the memoization and just-in-time
ordering of Lowe, "Testing for linearizability" (2017). Calls are ordered only when one of them returns and so must have
taken effect. Whenever no call is in flight, the state is just the value, which splits the history automatically.

Invariant: a call takes effect once, between its invocation and its return. An open call takes effect at any time after
its invocation, or never.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field

from testbed.histories.model import is_observer, required_value, step
from testbed.histories.records import Action, Call
from testbed.histories.results import SURROUNDING_CALLS_MAX, CheckResult, Verdict, surrounding_calls

# After visiting this many states, the search returns UNDECIDED instead of running for hours.
STATES_MAX = 400_000

# (number of events processed, mask of the calls in flight that have taken effect, value)
State = tuple[int, int, str | None]


@dataclass(slots=True)
class _Timeline:
    """A history as a sequence of invocation and return events, with data that is precomputed for the search.

    A call occupies a slot from its invocation until its return. A mask has one bit per slot.
    """

    calls: list[Call]
    bits: list[int] = field(default_factory=list)
    is_observer: list[bool] = field(default_factory=list)
    # A blind write overwrites any value. An unseen write is a blind put whose value no call observed.
    is_blind: list[bool] = field(default_factory=list)
    is_unseen: list[bool] = field(default_factory=list)
    # (whether the event is a return, index of the call)
    events: list[tuple[bool, int]] = field(default_factory=list)
    # The calls that are in flight just before each event.
    in_flight: list[tuple[int, ...]] = field(default_factory=list)
    # The value that each completed call requires, if that value is written only once.
    needs: list[str | None] = field(default_factory=list)
    # For each value in `needs`, the last event that invokes a call that requires it.
    needed_until: dict[str, int] = field(default_factory=dict)


def search(calls: Sequence[Call], states_max: int = STATES_MAX) -> CheckResult:
    """Search for a valid order of the calls on one key that initially has no value."""
    timeline = _build_timeline(relevant(calls))
    furthest = _advance(timeline, (0, 0, None))
    stack = [furthest]
    visited = {furthest}
    while stack:
        state = stack.pop()
        if state[0] == len(timeline.events):
            return CheckResult(verdict=Verdict.LINEARIZABLE, method="search", states=len(visited))
        if state[0] > furthest[0]:
            furthest = state
        for following in _successors(timeline, state):
            advanced = _advance(timeline, following)
            if advanced not in visited:
                visited.add(advanced)
                stack.append(advanced)
        if len(visited) > states_max:
            reason = f"the search visited more than STATES_MAX = {states_max} states"
            return CheckResult(verdict=Verdict.UNDECIDED, method="search", reason=reason, states=len(visited))
    return _violation(timeline, furthest, len(visited))


def relevant(calls: Sequence[Call]) -> list[Call]:
    """Return the calls that can affect the result, in order of invocation.

    Open reads and rejected calls constrain nothing. An open write whose value no call observed can be removed from any
    valid order. If the same value is written several times, an observation of it keeps all those writes.
    """
    seen = {call.observed for call in calls} | {call.expected for call in calls}
    kept = []
    for call in calls:
        if call.is_open and (
            call.action is Action.READ or (call.action in (Action.PUT, Action.SWAP_IF) and call.value not in seen)
        ):
            continue
        if call.failed and call.action is not Action.SWAP_IF:
            continue
        kept.append(call)
    return sorted(kept, key=lambda call: call.invoked_at)


def _build_timeline(calls: list[Call]) -> _Timeline:
    timeline = _Timeline(calls)
    timeline.is_observer = [is_observer(call) for call in calls]
    seen = {required_value(call)[1] for call in calls}
    once = _written_once(calls)
    for call in calls:
        timeline.is_blind.append(call.action in (Action.PUT, Action.DELETE) and not required_value(call)[0])
        timeline.is_unseen.append(timeline.is_blind[-1] and call.action is Action.PUT and call.value not in seen)
        value = required_value(call)[1]
        timeline.needs.append(value if value in once and not call.is_open else None)
    # At equal times, invocations sort before returns, so calls that merely touch count as concurrent.
    timed = [(call.invoked_at, False, position) for position, call in enumerate(calls)]
    timed += [(call.returned_at, True, position) for position, call in enumerate(calls) if not call.is_open]
    timeline.events = [(is_return, position) for _, is_return, position in sorted(timed)]
    timeline.bits = [0] * len(calls)
    free: list[int] = []
    in_flight: dict[int, None] = {}
    for number, (is_return, position) in enumerate(timeline.events):
        timeline.in_flight.append(tuple(in_flight))
        if is_return:
            del in_flight[position]
            free.append(timeline.bits[position])
            continue
        timeline.bits[position] = free.pop() if free else 1 << len(in_flight)
        in_flight[position] = None
        value = timeline.needs[position]
        if value is not None:
            timeline.needed_until[value] = number
    return timeline


def _written_once(calls: Sequence[Call]) -> set[str | None]:
    if any(call.action in (Action.ADD, Action.APPEND) for call in calls):
        return set()  # these actions compute their values, so `value` does not identify them
    writers = Counter(call.value for call in calls if call.value is not None and not call.failed)
    return {value for value, count in writers.items() if count == 1}


def _advance(timeline: _Timeline, state: State) -> State:
    """Process events up to the first return of a call that has not taken effect.

    A read-only call that matches the current value takes effect immediately. This is safe because a valid order stays
    valid when such a call is moved to the earliest point at which it fits.
    """
    number, mask, value = state
    for position in timeline.in_flight[number] if number < len(timeline.events) else ():
        if timeline.is_observer[position] and step(value, timeline.calls[position])[0]:
            mask |= timeline.bits[position]
    while number < len(timeline.events):
        is_return, position = timeline.events[number]
        bit = timeline.bits[position]
        if is_return:
            if not mask & bit:
                break
            mask &= ~bit
        elif timeline.is_observer[position] and step(value, timeline.calls[position])[0]:
            mask |= bit
        number += 1
    return number, mask, value


def _successors(timeline: _Timeline, state: State) -> list[State]:
    """Return the states that result from applying one more of the calls in flight.

    This is needed when the next event is the return of a call that has not been applied yet. The most promising state
    is last, so that it is tried first. Applying the returning call is best, then a call that writes the value which the
    returning call requires, then the other calls by earliest return.
    """
    number, mask, value = state
    returning = timeline.events[number][1]
    is_required, wanted = required_value(timeline.calls[returning])
    untaken = [position for position in timeline.in_flight[number] if not mask & timeline.bits[position]]
    # A value that is written only once must survive until every call that requires it has been invoked.
    if value is not None and timeline.needed_until.get(value, -1) > number:
        return []
    needing = [position for position in untaken if value is not None and timeline.needs[position] == value]
    # Unobserved writes can be ordered immediately before any blind write.
    unseen = sum(timeline.bits[position] for position in untaken if timeline.is_unseen[position])
    found: list[tuple[int, float, State]] = []
    alike: set[tuple[Action, str | None, str | None]] = set()
    for position in untaken:
        call = timeline.calls[position]
        if timeline.is_observer[position] or (needing and needing != [position]):
            continue
        if call.is_open:
            # Among identical open calls, it is enough to try the one that was invoked first.
            kind = (call.action, call.value, call.expected)
            if kind in alike:
                continue
            alike.add(kind)
        fits, after = step(value, call)
        if fits:
            guess = 2 if position == returning else int(is_required and after == wanted)
            taken = mask | timeline.bits[position] | (unseen if timeline.is_blind[position] else 0)
            found.append((guess, -call.returned_at, (number, taken, after)))
    found.sort(key=lambda one: one[:2])
    return [following for _, _, following in found]


def _violation(timeline: _Timeline, furthest: State, states: int) -> CheckResult:
    number, mask, value = furthest
    stuck = timeline.calls[timeline.events[number][1]]
    others = [
        timeline.calls[position]
        for position in timeline.in_flight[number]
        if timeline.calls[position] is not stuck and not mask & timeline.bits[position]
    ]
    shown = "nothing" if value is None else repr(value)
    return CheckResult(
        verdict=Verdict.VIOLATED,
        method="search",
        reason=f"no order fits all calls; in the longest valid order, the value is {shown} and this "
        "call cannot take effect before it returns",
        calls=(stuck,),
        around=tuple(others[:SURROUNDING_CALLS_MAX]) or surrounding_calls(timeline.calls, [stuck]),
        states=states,
    )
