"""Checks whether the history of one key is linearizable.

Linearizability is a local property: a history is linearizable if the history of each key is. Registers with unique
values, counters and lists have specialized methods that need almost no search (testbed.histories.chains,
testbed.histories.stages). Everything else uses the search of Wing, Gong and Lowe (testbed.histories.search), which is
also the reference for testing those methods.

Invariant: a call takes effect once, between its invocation and its return. An open call takes effect at any time after
its invocation, or never.
"""

from collections.abc import Sequence

from testbed.histories import blocks, chains, search, stages
from testbed.histories.model import step
from testbed.histories.records import Action, Call
from testbed.histories.results import CheckResult, NoValidOrder, Verdict, surrounding_calls

__all__ = ["STATES_MAX", "CheckResult", "Verdict", "check_linearizability", "step", "verdict_of"]

STATES_MAX = search.STATES_MAX


def verdict_of(calls: Sequence[Call]) -> Verdict:
    return check_linearizability(calls).verdict


def check_linearizability(calls: Sequence[Call], states_max: int = STATES_MAX) -> CheckResult:
    """Check the calls on one key that initially has no value. Eventually consistent and rejected calls are ignored.

    Raises ValueError for insertions into a set, which testbed.histories.sets checks.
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
    """Whether all appended elements are distinct and nonempty, and none contains the separator (a space)."""
    elements = [call.value for call in calls if call.action is Action.APPEND]
    return len(set(elements)) == len(elements) and all(element and " " not in element for element in elements)
