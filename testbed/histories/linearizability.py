"""Whether one key's history could have come from a single copy. Pure.

Called by simulation.run and by testbed.histories.check for every key: linearizability is local, so a history is
linearizable when that of each key is. Registers with unique values, counters and lists have methods of their own that
hardly search (testbed.histories.chains, testbed.histories.stages); whatever else there is goes to the search of Wing,
Gong and Lowe (testbed.histories.search), which is also what those methods are compared with. Invariant: a call takes
effect once, between its invocation and its return; an open call takes effect at any time after its invocation or never.
"""

from __future__ import annotations

from collections.abc import Sequence

from testbed.histories import blocks, chains, search, stages
from testbed.histories.model import step
from testbed.histories.records import Action, Call
from testbed.histories.results import CheckResult, NoValidOrder, Verdict, surrounding_calls

__all__ = ["STATES_MAX", "CheckResult", "Verdict", "check_linearizability", "step", "verdict_of"]

# States after which a key's history is called undecided rather than searched for hours.
STATES_MAX = search.STATES_MAX


def verdict_of(calls: Sequence[Call]) -> Verdict:
    """The verdict alone of `check_linearizability`."""
    return check_linearizability(calls).verdict


def check_linearizability(calls: Sequence[Call], states_max: int = STATES_MAX) -> CheckResult:
    """Judge the calls of one key, which begins without a value; eventual reads and refused calls are left out.

    Raises ValueError for insertions into a set, which testbed.histories.sets judges.
    """
    strong = [
        call for call in calls if not call.is_eventual and not (call.failed and call.action is not Action.SWAP_IF)
    ]
    actions = {call.action for call in strong} - {Action.READ}
    method = "chains"
    try:
        if chains.is_unique_register(strong):
            return blocks.order_blocks(chains.make_blocks(strong))
        completed = [call for call in strong if not (call.is_open and call.action is Action.READ)]
        if actions == {Action.ADD}:
            method = "stages"
            stages.check_stages(stages.counter_stages(completed))
        elif actions == {Action.APPEND} and _are_unique(completed):
            method = "stages"
            stages.check_stages(stages.list_stages(completed))
        else:
            return search.search(strong, states_max)
    except NoValidOrder as found:
        return CheckResult(
            verdict=Verdict.VIOLATED,
            method=method,
            reason=found.reason,
            calls=found.calls,
            around=surrounding_calls(strong, found.calls),
        )
    return CheckResult(verdict=Verdict.LINEARIZABLE, method=method)


def _are_unique(calls: Sequence[Call]) -> bool:
    """Whether no element is appended twice, and none would be taken for two."""
    elements = [call.value for call in calls if call.action is Action.APPEND]
    return len(set(elements)) == len(elements) and all(element and " " not in element for element in elements)
