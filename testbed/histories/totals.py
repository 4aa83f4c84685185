"""Checks that a bank's total is constant, and that a counter stays within its bounds.

Every read is checked, not only the last. A counter's lower bound is the number of additions acknowledged before the
read began, and its upper bound is the number invoked before the read ended.
"""

import bisect
from collections.abc import Sequence

from testbed.histories.records import Action, Call, amounts_of

PROBLEMS_MAX = 20


def check_total(calls: Sequence[Call], total: int) -> list[str]:
    """Return up to PROBLEMS_MAX snapshots of a bank (`records.totals_text`) with a wrong total or a negative balance.

    Eventually consistent reads are checked too, because a stale snapshot has the same total.
    """
    problems = []
    for call in calls:
        if call.action is not Action.READ or call.is_open:
            continue
        try:
            amounts = amounts_of(call.observed)
        except ValueError:
            problems.append(f"not a valid snapshot of the bank's accounts: {call.describe()}")
            continue
        if sum(amounts.values()) != total:
            problems.append(f"the total is {sum(amounts.values())} instead of {total}: {call.describe()}")
        elif min(amounts.values(), default=0) < 0:
            problems.append(f"an account is overdrawn: {call.describe()}")
    return problems[:PROBLEMS_MAX]


def check_bounds(calls: Sequence[Call]) -> list[str]:
    """Return the problems with a counter's reads. Every write must add one, with or without a condition.

    A strong read must include all acknowledged additions, and no read may exceed the number of attempted additions.
    """
    additions = [call for call in calls if call.action is not Action.READ and not call.failed]
    acknowledged = sorted(call.returned_at for call in additions if not call.is_open)
    attempted = sorted(call.invoked_at for call in additions)
    problems = []
    for call in calls:
        if call.action is not Action.READ or call.is_open:
            continue
        value = int(call.observed or "0")
        least = bisect.bisect_left(acknowledged, call.invoked_at)
        most = bisect.bisect_right(attempted, call.returned_at)
        if call.is_strong and value < least:
            problems.append(f"{least} additions were acknowledged before this read: {call.describe()}")
        elif value > most:
            problems.append(f"only {most} additions had been attempted: {call.describe()}")
    return problems[:PROBLEMS_MAX]
