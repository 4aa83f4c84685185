"""Checks the linearizability of counters and append-only lists, whose values reveal the order of the calls.

The k-th addition starts stage k. A call that saw the number k, or a list of k elements, took effect in stage k. The
order of the stages is therefore fixed, and the only choice is which additions with an unknown result fill the gaps. The
invariant of testbed.histories.search applies.
"""

import bisect
import heapq
import itertools
import math
from collections.abc import Sequence
from dataclasses import dataclass, field

from testbed.histories.records import Action, Call, elements_of
from testbed.histories.results import NoValidOrder


@dataclass(slots=True)
class Stages:
    """The calls of each stage. Stage k is the addition `adders[k]`, if known, then the calls that saw its result.

    Those calls are `observers[k]`. `unplaced` holds the additions whose stage is unknown. If `allows_gaps`, these
    additions may fill the stages that have no known adder.
    """

    adders: list[Call | None] = field(default_factory=lambda: [None])
    observers: list[list[Call]] = field(default_factory=lambda: [[]])
    unplaced: list[Call] = field(default_factory=list)
    allows_gaps: bool = True

    def extend_to(self, stage: int) -> None:
        while len(self.adders) <= stage:
            self.adders.append(None)
            self.observers.append([])

    def calls_of(self, stage: int) -> list[Call]:
        """Return the stage's adder, if known, followed by its observers."""
        adder = self.adders[stage]
        return self.observers[stage] if adder is None else [adder, *self.observers[stage]]


def counter_stages(calls: Sequence[Call]) -> Stages:
    """Assign the calls on a counter that initially has no value to stages. Raises NoValidOrder."""
    stages = Stages()
    attempts = sum(call.action is Action.ADD for call in calls)
    for call in calls:
        if call.action is Action.ADD and (call.is_open or call.observed is None):
            stages.unplaced.append(call)
            continue
        stage = int(call.observed or "0")
        if not 0 <= stage <= attempts or (call.observed == "0"):
            raise NoValidOrder(f"a call saw {stage}, which cannot result from {attempts} attempted additions", [call])
        stages.extend_to(stage)
        if call.action is Action.READ:
            stages.observers[stage].append(call)
            continue
        other = stages.adders[stage]
        if other is not None or stage == 0:
            raise NoValidOrder(f"two additions produced the same sum {stage}", [one for one in (other, call) if one])
        stages.adders[stage] = call
    return stages


def list_stages(calls: Sequence[Call]) -> Stages:
    """Assign each call on a list to a stage. The list starts empty and has unique elements. Raises NoValidOrder."""
    seen = [call for call in calls if call.action is Action.READ or (call.sees_new and not call.is_open)]
    longest = max(seen, key=lambda call: len(call.observed or ""), default=None)
    elements = elements_of(longest.observed) if longest is not None else []
    appended = {call.value: call for call in calls if call.action is Action.APPEND}
    stages = Stages(allows_gaps=False)
    stages.extend_to(len(elements))
    whole = longest.observed or "" if longest is not None else ""
    for number, element in enumerate(elements, start=1):
        adder = appended.pop(element, None)
        if adder is None:
            assert longest is not None
            why = "appears twice in a list" if element in elements[: number - 1] else "was never appended"
            raise NoValidOrder(f"the element {element!r} {why}", [longest])
        stages.adders[number] = adder
    # The text length of each prefix, which gives the stage of an observed list without splitting it.
    lengths = [0, *itertools.accumulate(len(element) + 1 for element in elements)]
    for call in seen:
        text = call.observed or ""
        stage = bisect.bisect_left(lengths, len(text) + 1) if text else 0
        if not whole.startswith(text) or (text and (stage >= len(lengths) or lengths[stage] != len(text) + 1)):
            assert longest is not None
            raise NoValidOrder("two calls saw different lists, and neither is a prefix of the other", [call, longest])
        if call.action is Action.READ:
            stages.observers[stage].append(call)
        elif stages.adders[stage] is not call:
            raise NoValidOrder("an append saw a list that does not end with its element", [call])
    stages.unplaced = [call for call in appended.values() if not call.is_open]
    return stages


def check_stages(stages: Stages) -> None:
    """Raise NoValidOrder if the order of the stages contradicts real time."""
    count = len(stages.adders)
    # For each stage, the last call invoked in an earlier stage. The stage's calls must return after it began.
    latest: list[Call | None] = [None] * (count + 1)
    current: Call | None = None
    for stage in range(count):
        latest[stage] = current
        adder = stages.adders[stage]
        for call in stages.calls_of(stage):
            before = current if adder is None or call is adder else _later(current, adder)
            if before is not None and call.returned_at < before.invoked_at:
                raise NoValidOrder(
                    f"the second call returned before the first was invoked, but took effect after it, at stage "
                    f"{stage}",
                    [before, call],
                )
        for call in stages.calls_of(stage):
            current = _later(current, call)
    latest[count] = current
    _fill_gaps(stages, latest)


def _later(one: Call | None, other: Call) -> Call:
    return other if one is None or other.invoked_at > one.invoked_at else one


def _fill_gaps(stages: Stages, latest: Sequence[Call | None]) -> None:
    """Check that each stage without a known addition can be started by an unplaced one. Raises NoValidOrder.

    Among the additions that were invoked early enough for a stage, the one that returned first is chosen.
    """
    count = len(stages.adders)
    # For each stage, the first call to return in that or a later stage. The stage's adder must be invoked by then.
    first: list[Call | None] = [None] * (count + 1)
    for stage in range(count - 1, -1, -1):
        first[stage] = min(
            (call for call in [first[stage + 1], *stages.calls_of(stage)] if call is not None),
            key=lambda call: call.returned_at,
            default=None,
        )
    waiting = sorted(stages.unplaced, key=lambda call: call.invoked_at, reverse=True)
    ready: list[tuple[float, float, int, Call]] = []
    number = itertools.count()
    for stage in range(1, count):
        if stages.adders[stage] is not None:
            continue
        deadline = first[stage]
        limit = math.inf if deadline is None else deadline.returned_at
        while stages.allows_gaps and waiting and waiting[-1].invoked_at <= limit:
            call = waiting.pop()
            heapq.heappush(ready, (call.returned_at, call.invoked_at, next(number), call))
        if not ready:
            raise NoValidOrder(
                f"the sum {stage} is impossible: fewer additions were invoked before this call returned",
                [deadline] if deadline is not None else [],
            )
        _check_not_late(heapq.heappop(ready)[3], latest[stage])
    for call in [*waiting, *(one[3] for one in ready)]:
        if not call.is_open:
            _check_not_late(call, latest[count])


def _check_not_late(call: Call, before: Call | None) -> None:
    if before is not None and call.returned_at < before.invoked_at:
        raise NoValidOrder(
            "a call did not see an addition that had returned before the call was invoked", [call, before]
        )
